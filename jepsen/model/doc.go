// Package model is a small, unoptimized reference model of the service. It is written from the documented
// guarantees and shares no code with the server. It takes the log that a node applied and the result of each
// command, executes the commands itself, and reports every result that differs from its own.
//
// A pool has numbered seats. A seat group is a set of leases that occupy the same seats: either a single
// lease, or several leases that share seats.
//
// The model takes lease identifiers, seat numbers and the date from the log, and validates them instead of
// predicting them. Lease IDs and handles must be new, the chosen seat must be free and licensed, and the
// license calendar (the date used for license validity) must not go backward. Everything else must match the
// prediction: the grant or the reason for the refusal, the fencing token, the deadline, the revision, which
// leases are released and why, which entries take effect, and the cluster time. After a wrong result the
// model adopts that result, so that one bug does not cause a cascade of reports.
//
// The type House implements the model for sessions, seats, sharing, expiry and restores. The type Account
// covers the wait queue, bookings, borrowing and policies. It takes the grants from the log and computes how
// many seats are committed to whom. No rule is implemented in both types.
package model
