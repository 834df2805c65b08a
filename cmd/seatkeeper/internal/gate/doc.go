// Package gate holds Kubernetes pods back until their seats are there.
//
// Each pod has one booking, named after its UID, so the gate keeps no state and may be killed at any
// step, or run twice. Two rules make that safe. A pod's scheduling gate is lifted only after the cluster
// has confirmed its booking. From then on that is cancelled only if the pod was seen to end, or is missing
// from a list of pods that was made after the booking was seen.
package gate
