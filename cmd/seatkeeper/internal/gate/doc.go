// Package gate keeps Kubernetes pods from being scheduled until their seats are booked.
//
// Each pod has one booking, and the booking's ID contains the pod's UID. The gate process stores no state, so killing
// it or running two copies is safe. Two rules keep the bookings correct when the gate restarts or runs twice. First,
// the gate lets a pod be scheduled only after the cluster has confirmed the pod's booking. Second, the gate cancels a
// booking only when the pod is known to be gone. A pod is known to be gone if the gate saw the pod finish. A pod is
// also known to be gone if it is missing from a pod list that was fetched after the gate saw its booking.
package gate
