// Package plan is the model of demand. It reconstructs requests from recorded usage, denials and queue waits.
//
// A Model says how many seats each request needed. These needs add up over days, so the history stores them with each
// day's summary, and every recommendation is computed from them. Make replays the same requests against a separate ledger
// in simulated time, to show the waits and other effects of given seat counts.
//
// In this package, a request is one occasion when a user needs seats. A request consists of one or more checkout
// attempts (tries), and each attempt may wait in the queue.
//
// The records do not show how long a user who gave up would have held a seat. They also do not show how a user who got
// a seat would have reacted to a denial. The package fills these gaps by sampling the same user's recorded behavior, or
// the behavior of all users if that user has no records. The random generator has a fixed seed for each request, so
// the same records always produce the same estimate.
package plan
