package license

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Check says whether a licence is of use to the cluster at calendar time now. It
// returns nil if at least one feature is valid or in its days of grace, and otherwise a *Error:
//
//	WrongCluster  it is bound to another cluster (also when clusterID is empty)
//	NotStarted    no feature is valid now, but at least one will be
//	Expired       no feature is valid now and none will be
//
// For a cluster that has a key, clusterID is what ClusterName picks.
func Check(l lease.Licence, clusterID string, now lease.Calendar) error {
	if l.Cluster != "" && l.Cluster != clusterID {
		return failf(WrongCluster, "licence %s is bound to cluster %q, this is %q: ask %s for one for this cluster, with the output of seatkeeper license request", l.ID, l.Cluster, clusterID, l.Vendor)
	}
	var first, last lease.Calendar
	for _, e := range l.Entitlements {
		switch e.StandingAt(now) {
		case lease.Expired:
			last = max(last, e.GraceEnd())
		case lease.NotYet:
			if first == 0 || e.Start < first {
				first = e.Start
			}
		default:
			return nil
		}
	}
	if first != 0 {
		return failf(NotStarted, "licence %s starts on %s (UTC): wait until then, or ask %s for an earlier start", l.ID, formatDay(first), l.Vendor)
	}
	return failf(Expired, "licence %s ended after %s (UTC): ask %s for a new one", l.ID, formatLastDay(last), l.Vendor)
}

// CheckInstall says whether a licence may be installed, as Check does, but for one thing: ahead of
// its time it may be, so that nobody has to be there when it begins. It may not take the place of
// one that is in use; current is how the lines of the licence with its id stand, if there is one.
func CheckInstall(l lease.Licence, clusterID string, now lease.Calendar, current []lease.Standing) error {
	err := Check(l, clusterID, now)
	if CodeOf(err) != NotStarted {
		return err
	}
	if slices.Contains(current, lease.Valid) || slices.Contains(current, lease.InGrace) {
		return failf(NotStarted, "licence %s has not begun, and would take the place of the one with its id, which is in use: install it on the day on which it begins, or ask %s for a file with another id", l.ID, l.Vendor)
	}
	return nil
}
