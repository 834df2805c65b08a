// Package gate keeps Kubernetes pods from being scheduled until their seats are booked.
//
// Each pod has one booking, whose ID contains the pod's UID. The gate therefore keeps no state of its own, and it can
// be killed at any point or run twice. Two rules make restarts and duplicate gates safe. First, a pod's scheduling
// gate is removed only after the cluster has confirmed its booking. Second, a booking is canceled only when its pod
// is known to be gone. Either the gate saw the pod finish, or a pod list fetched after the booking was seen lacks the
// pod.
package gate
