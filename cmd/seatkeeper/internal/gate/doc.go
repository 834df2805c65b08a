// Package gate keeps Kubernetes pods from being scheduled until their seats are booked.
//
// Each pod has one booking, whose ID contains the pod's UID. The gate therefore keeps no state of its own, and it can
// be killed at any point or run twice. Two rules make that safe. First, a pod's scheduling gate is removed only after
// the cluster has confirmed its booking. Second, that booking is canceled only if the gate saw the pod finish, or if
// the pod is missing from a pod list that was fetched after the booking was seen.
package gate
