package license

import (
	"cmp"
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	maxTrialDays = 90
	// maxTrial is the longest term of a trial. The extra day is the last one, which an expiry date includes.
	maxTrial = (maxTrialDays + 1) * 24 * time.Hour
)

// IsTrial reports whether an entry of a machine license counts as a trial. Vendors choose the names of editions and files
// freely, so only the dates tell a trial from a purchase.
func IsTrial(l *lease.License, e lease.Entitlement) bool {
	begins := min(l.Issued, cmp.Or(e.Start, l.Issued))
	return e.Expiry != 0 && localEnd(e).Sub(begins.Time()) <= maxTrial
}

// localEnd returns the midnight at which an entry expires, as if its time zone were UTC.
func localEnd(e lease.Entitlement) time.Time {
	return e.Expiry.Time().UTC().Add(time.Duration(e.Zone) * time.Minute)
}

// TrialWarnings names each entry of a machine license that counts as a trial, and the start date that would prevent that.
func TrialWarnings(l *lease.License) (warnings []string) {
	for _, e := range l.Entitlements {
		if len(l.Machines) == 0 || !IsTrial(l, e) {
			continue
		}
		start := localEnd(e).Add(-maxTrial).AddDate(0, 0, -1).Format(time.DateOnly)
		warnings = append(warnings, fmt.Sprintf("the entry for %s (serial %s) counts as a trial, because it lasts at most %d days, "+
			"so programs may prefer a longer license; if it is a purchase, add \"start: %s\" or an earlier date to that entry, and sign it again", e.Feature, e.Serial, maxTrialDays, start))
	}
	return warnings
}
