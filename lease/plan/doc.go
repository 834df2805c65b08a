// Package plan estimates how many seats of a feature would have been enough. It reconstructs requests from
// recorded usage, denials and queue waits, and replays them through a private ledger in simulated time.
// Sharing, queuing and policy therefore follow the real rules.
//
// A request is one need for seats. A try is one checkout made for a request, and it may wait in the queue.
//
// The records do not show how long an abandoned request would have held its seats, or how a successful request
// would have reacted to a denial. The replay samples both from the recorded behavior of the same user, or of
// all users if there is none. The random generator is seeded per request, so the same records always produce
// the same plan.
package plan
