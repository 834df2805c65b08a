// Package mirrors defines the data that mirrors store in the replicated state. Both nodes and mirror processes use this
// package. The state machine has no concept of a mirror, so mirrors build on two existing features:
//
//   - Reservations in the tenant's policy withhold the seats that are in use on the third-party server. These
//     reservations take precedence over the wait queue, take seats as soon as the seats are released, and remain if the
//     mirror stops. The reservations change constantly, so they are hidden from administrators who read or replace the
//     policy.
//   - A note in the replicated state (the Pulse) records the active mirror process, the age of its last report and any
//     problems. The note's age is measured in cluster time, so nodes can raise an alarm even if every mirror process
//     has stopped.
package mirrors
