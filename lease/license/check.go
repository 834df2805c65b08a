package license

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Check reports whether the cluster can use a license at calendar time now. It returns nil for a revocation, or if
// at least one feature is valid or in its grace days. Otherwise it returns an *Error with one of these codes:
//
//	MachineOnly   the license is a machine license
//	WrongCluster  the license is bound to another cluster (even if clusterID is empty)
//	NotStarted    no feature is valid now, but at least one will be
//	Expired       no feature is valid now and none will be
//
// If the cluster has a key, pass the result of ClusterName as clusterID.
func Check(l lease.License, clusterID string, now lease.Date) error {
	if err := CheckFloating(l); err != nil {
		return err
	}
	if l.Cluster != "" && l.Cluster != clusterID {
		return failf(WrongCluster, "license %s is bound to cluster %q, but this cluster is %q: send %s the output of seatkeeper license request to get a license for this cluster",
			l.ID, l.Cluster, clusterID, l.Vendor)
	}
	if l.Revoked {
		return nil
	}
	return checkDates(l, now)
}

func checkDates(l lease.License, now lease.Date) error {
	var first, last lease.Date
	for _, e := range l.Entitlements {
		switch e.StandingAt(now) {
		case lease.Expired:
			last = max(last, zoned(e.GraceEnd(), -e.Zone))
		case lease.NotYet:
			if start := zoned(e.Start, -e.Zone); first == 0 || start < first {
				first = start
			}
		default:
			return nil
		}
	}
	if first != 0 {
		return failf(NotStarted, "license %s starts on %s: wait until then, or ask %s for an earlier start date", l.ID, formatDay(first), l.Vendor)
	}
	return failf(Expired, "license %s expired after %s: ask %s for a new one", l.ID, formatLastDay(last), l.Vendor)
}

// CheckInstall reports whether a license may be installed. Unlike Check, it accepts a license that has not started
// yet, so that operators can install the license in advance. However, a license that has not started must not replace
// a valid license. The last argument holds the status of each entitlement in the installed license with the same ID,
// if there is one.
func CheckInstall(l lease.License, clusterID string, now lease.Date, current []lease.Standing) error {
	err := Check(l, clusterID, now)
	if CodeOf(err) != NotStarted {
		return err
	}
	if slices.Contains(current, lease.Valid) || slices.Contains(current, lease.InGrace) {
		return failf(NotStarted, "license %s has not started yet and would replace a valid license with the same ID: install it on its start date, or ask %s for a file with a different ID",
			l.ID, l.Vendor)
	}
	return nil
}
