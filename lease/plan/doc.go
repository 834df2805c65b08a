// Package plan estimates how many seats of a feature would have been enough. It reconstructs requests from recorded
// usage, denials and queue waits, and replays them against a separate ledger in simulated time. Because the replay
// uses the real ledger code, sharing, queuing and policy rules behave as they do in the cluster.
//
// In this package, a request is one occasion when a user needs seats. A request consists of one or more checkout
// attempts (tries), and each attempt may wait in the queue.
//
// The records do not show how long a user who gave up would have held a seat. They also do not show how a user who got
// a seat would have reacted to a denial. The replay fills these gaps by sampling the same user's recorded behavior, or
// the behavior of all users if that user has no records. The random generator has a fixed seed for each request, so
// the same records always produce the same estimate.
package plan
