// Package plan answers how many seats of a feature would have been enough. It turns usage, denials
// and waits back into requests, and replays them through a ledger of its own on virtual time, so
// sharing, queue and policy are judged by the real rules.
//
// A request is one need for seats; a try is one checkout for it, which may wait in the queue. The
// records do not say how long a request that gave up would have worked, nor what a served one would
// have done if refused. Both are drawn from the habits that the same person, or else everybody, has
// shown. The draws are seeded by the request, so the same records give the same plan.
package plan
