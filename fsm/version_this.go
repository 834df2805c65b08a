//go:build !nextversion

package fsm

import (
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// LatestVersion of the log that this build understands; see FirstVersion.
//
//	1  everything up to the first release
//	2  the corrected rules of package lease, and licences that bound a user's sessions
//	3  the cluster key, and licences that name their customer
//	4  notes, bookings that wait, who changed a licence or policy, and the version that a lease was asked for with;
//	   rules for vendors, packages, attributes and each user; feature names with "/", ":" and "#"
//	5  one admission path, fences by feature, vendor bounds on lease time and reclaiming, cancelling a waiter
const LatestVersion = lease.LatestLogVersion

func toNext(lease.Command) *logv1.Command   { return nil }
func fromNext(*logv1.Command) lease.Command { return nil }
func isNext(lease.Command) bool             { return false }
