// Package model is a small, unoptimized reference model of the service. The model is written from the documented
// guarantees and shares no code with the server. The model executes the commands in a node's log and reports every
// result that differs from the result that the node logged.
//
// A pool has numbered seats. A seat group is a single lease, or several leases that share the same seats.
//
// The model cannot predict lease identifiers, seat numbers or the date, so it reads them from the log and validates
// them. Lease IDs must be new, and the chosen seat must be free and licensed. The date used for license
// validity must not go backward. The model predicts everything else, including grants, refusal reasons, fencing tokens,
// deadlines, session revision numbers, released leases and their reasons, which entries take effect, and the cluster
// time. When the server's result is wrong, the model continues from that result, so that one bug does not cause a
// cascade of reports.
//
// The type House implements the model for sessions, seats, sharing, expiry, crashed sessions and restores. The type
// Account covers the wait queue, bookings, borrowing and policies. Account takes the grants from the log and computes
// how many seats each user holds, has booked or has reserved. House and Account have no logic in common.
package model
