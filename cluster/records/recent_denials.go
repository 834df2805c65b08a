package records

import (
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// recentPeriod is how long a denial counts as recent.
const recentPeriod = lease.Date(time.Hour / time.Millisecond)

type featureKey struct{ tenant, feature string }

// recentDenials remembers when a request for each licensed feature was last denied. The history has the same facts, but
// the list of alarms is read too often to query a database.
type recentDenials struct {
	mu sync.Mutex
	// The maps are rotated every recentPeriod, which discards the features that are no longer denied.
	current, previous map[featureKey]lease.Date
	rotated           lease.Date
}

func (d *recentDenials) observe(events []lease.Event) {
	for i := range events {
		if e := &events[i]; e.Kind == lease.Denied && e.Vendor != "" {
			d.add(featureKey{e.Tenant, e.Feature}, e.Date)
		}
	}
}

func (d *recentDenials) add(key featureKey, date lease.Date) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.current == nil || date < d.rotated || date-d.rotated >= recentPeriod {
		d.previous = d.current
		d.current = map[featureKey]lease.Date{}
		d.rotated = date
	}
	d.current[key] = date
}

// DeniedRecently reports whether a request for a feature was denied in the hour before the given date.
func (r *Recorder) DeniedRecently(tenant, feature string, today lease.Date) bool {
	d := &r.denials
	d.mu.Lock()
	defer d.mu.Unlock()
	key := featureKey{tenant, feature}
	last := max(d.current[key], d.previous[key])
	return last != 0 && today-last < recentPeriod
}
