// Package gate keeps Kubernetes pods from being scheduled until their seats are booked.
//
// A workload is a pod or a whole Job. Each workload has one booking, whose ID contains the workload's UID. The gate
// process stores no state, so it can be killed at any time. Three rules keep the bookings correct:
//
//   - The gate lets a pod be scheduled only after the cluster has confirmed the booking.
//   - The gate cancels a booking only if none of its pods can run. Such a pod still has its scheduling gate, or is known
//     to be gone. A pod is known to be gone if the gate saw it finish, or if it is missing from a pod list that was
//     fetched after the gate saw its booking. The one exception is a pod that is stuck in Terminating.
//   - The gate revokes leases only if the pods are known to be gone.
//
// After a change of its name or tenant, the gate recognizes its earlier bookings by their UIDs, and keeps using them.
//
// The second rule holds only while no other process admits pods, because a booking and a pod cannot be changed in one
// transaction. Replicas therefore elect a leader. If two processes are active anyway, a pod can briefly lack its booking,
// and the next pass books its seats again as soon as they are free.
package gate
