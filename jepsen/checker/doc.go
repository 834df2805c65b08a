// Package checker validates a run of the chaos harness. Its inputs are the history, the logs that the nodes
// applied, and the parameters of the run (pools, limits and faults).
//
// Each checker is a function that takes a Run and returns a Verdict. A verdict is valid, invalid (with evidence), or
// unknown (if there was too little data). A run passes only if every verdict is valid, so a run without activity never
// passes. The checkers are deterministic. Every checker takes at most O(n log n) time, except for the linearizability
// check (C2), which has a step limit instead.
//
//	C0   the run had enough operations and effective faults, and was healthy before and after them
//	C1   replaying the log in an independent model gives the responses that clients received
//	C2   each pool is linearizable (checked with Porcupine), both with and without the log
//	C3   at any instant, at most one client or share group believes that it holds a seat
//	C4   fencing tokens increase for each seat, and a guarded resource never accepts an older one
//	C5   no seat leaks: only seats that clients hold are in use, and none after all sessions close
//	C6   a request takes effect once, despite retries and reconnections
//	C7   replicas have equal hashes at equal log indexes
//	C8   every acknowledged write is in the final logs of a quorum
//	C9   no outage exceeds its limit for clients that can reach a quorum
//	C10  no lease expires early
//	C11  cluster time advances, never goes backward, and never runs faster than real time
//	C12  a read reflects every operation that completed before it started
//	C13  a healthy holder never loses its seat (only in a run with Test.Steady)
//	C14  every node comes back after a fault (listed only if it fails)
//
// A run of the "rules" workload (Test.Ruled) has seven more checkers:
//
//	R1   the seats in use, booked and reserved never exceed the licensed count
//	R2   no request overtakes a waiter, and no waiter waits while seats are available to it
//	R3   a borrowed seat is not granted to anyone else until it expires or is returned
//	R4   a job gets its booked seats
//	R5   every grant complies with the current policy
//	R6   each edition of a feature is counted by itself, also after a renewal with fewer seats
//	R7   a checkout ends exactly the crashed sessions that it replaces, and their seats do not linger
//
// The verdicts rely on three assumptions. All clients share the harness's monotonic clock. An invocation is timestamped
// before the request is sent, and a completion after the response arrives. The audit logs show what the nodes really
// applied. The replica check (C7) compares the audit logs with the hashes that the running nodes reported.
package checker
