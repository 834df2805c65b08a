// Package mirrors defines the data that mirrors store in the replicated state. Both nodes and mirror processes use it.
// The state machine has no concept of a mirror, so mirrors build on two existing features:
//
//   - Reservations in the tenant's policy withhold the seats that are in use on the third-party server. They
//     take precedence over the wait queue, claim seats as those are released, and persist if the mirror stops.
//     They change constantly, so they are hidden from the site policy, which administrators read and replace.
//   - A status note, the Pulse, records the active process, the age of its last report and any problems.
//     The note's age is measured in cluster time, so nodes can raise an alarm when no mirror process is left.
package mirrors
