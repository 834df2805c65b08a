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
// A booking's ID also contains the gate ID, which is made of the gate's name and the UID of its election's Lease. The gate
// touches a booking with any other gate ID only after it has seen the pod or Job in its own Kubernetes cluster.
//
// The second rule holds only while no other process admits pods, because a booking and a pod cannot be changed in one
// transaction. Replicas therefore elect a leader. If two processes are active anyway, a pod can briefly lack its booking,
// and the next pass books its seats again as soon as they are free.
//
// # The order of queue entries
//
// When a pod with a higher priority arrives, the gate moves its entries of lower priority to the end of the queue. Each
// moved entry appears as a denial in reports. If more than three seats become free at once, another user's entry can be
// served before the fourth pod, even if its priority is lower.
//
// # Jobs that change
//
// When fewer pods remain to run than the Job has seats for, the gate releases the other seats. If parallelism is raised
// while the Job runs, each additional pod has its own booking. If a Job has no pod that could run for one minute, the gate
// releases its seats.
//
// # The start timeout
//
// If no pod of a Job has started, the Job loses its booking and its new pods join the end of the queue. A pod that is
// deleted before it has started loses its booking immediately. A pod that has started loses its booking if it is still in
// Terminating when its termination grace period and the timeout have passed. A program that is still running keeps the
// seats that it has checked out.
//
// # Changed settings
//
// After a change of its name or Lease, the gate takes over the bookings and queue entries of existing pods and Jobs. They keep
// their IDs. After a namespace is removed, the gate cancels the bookings of that namespace's finished pods and Jobs once a
// minute. This requires the permission to list them, which the chart removes. Without it, the gate logs a warning.
//
// A booking is orphaned if the gate lacks access to its tenant or namespace, if its pod finishes while the gate restarts
// with a new name, Lease or tenant, or if the gate is uninstalled.
package gate
