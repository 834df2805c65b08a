package usage

import (
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// ServedWithin is how soon a retry must succeed for the earlier denial not to count. Users and job schedulers regard
// their retries as a single request. The window is an hour because build farms wait minutes between retries.
const ServedWithin = time.Hour

// Denial is the record of one denied request, as shown in reports.
type Denial struct {
	At               lease.Time
	Date             lease.Date
	Tenant, Vendor   string
	Feature, Version string
	Count            int
	Session          lease.SessionID
	Principal        lease.Principal
	Reason           lease.Reason
	Final            bool
	// Served is when the client later got the seat, or 0 if that did not happen within ServedWithin. Reports count a
	// denial as a true denial only if Served is 0.
	Served lease.Date
	// Queued is nonzero if the record describes a wait in the queue. The Queued field is then the start of the wait,
	// and the Date field is its end. If Reason is empty, the wait ended with a grant.
	Queued lease.Date
	// InstanceID identifies the workload, and Wait is how long the request was willing to wait in the queue.
	InstanceID string
	Wait       time.Duration
	// Retry is true if the attempt repeats an earlier denied attempt of the same request.
	Retry bool
	// Variant is the requested edition, if any.
	Variant string
}
