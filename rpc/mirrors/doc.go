// Package mirrors is what mirrors leave in the ledger, as nodes and mirrors read it. The ledger knows
// nothing of mirrors, so they use two things that it has:
//
//   - Reservations in the tenant's policy keep seats for the holders of the foreign server. They pass
//     the queue, take seats as these come back, and outlive the mirror. They change all day, so
//     administrators see and replace the policy without them: the site's policy.
//   - A note, the pulse, says which process is active, how old its report is and what is wrong. Its age
//     is in cluster time, so nodes can raise the alarm when no mirror is left to do it.
package mirrors
