package usage

import (
	"cmp"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// ServedWithin is how soon a retry must succeed for the earlier denial not to count. Users and job schedulers regard
// their retries as a single request. The window is an hour because build farms wait minutes between retries.
const ServedWithin = time.Hour

// DenialID identifies a denial by the index of its log entry and its position among the entry's events.
type DenialID struct {
	Index uint64
	Place uint32
}

// maxUnserved limits how many denials are tracked at once, which keeps memory use to a few MiB.
const maxUnserved = 16384

// Unserved tracks recent denials, so that reports can discount a denial if a retry succeeds within ServedWithin. The
// zero value is ready to use.
type Unserved struct {
	waiting map[requesterKey][]DenialID
	order   []unservedDenial // in arrival order, which is also the order of dates and IDs
}

type unservedDenial struct {
	id      DenialID
	date    lease.Calendar
	count   int
	version string
	keys    [2]requesterKey
	gone    bool // a retry succeeded; the record is removed once it is the oldest
}

// requesterKey identifies a feature and the client that requested it. The client is identified either by session or by
// user and host.
type requesterKey struct {
	tenant, feature, user, host string
	session                     lease.SessionID
}

// keysOf returns the keys that identify the requester of an event. A requester without a user name is
// identified only by its session.
func keysOf(e *lease.Event) (keys [2]requesterKey) {
	if !e.Session.IsZero() {
		keys[0] = requesterKey{tenant: e.Tenant, feature: e.Feature, session: e.Session}
	}
	if e.Principal.User != "" {
		keys[1] = requesterKey{tenant: e.Tenant, feature: e.Feature, user: e.Principal.User, host: e.Principal.Host}
	}
	return keys
}

// Denied starts tracking a denial. Denials that a retry cannot fix are not tracked.
func (u *Unserved) Denied(e *lease.Event, id DenialID) {
	u.forget(e.Date)
	if e.Final {
		return
	}
	if u.waiting == nil {
		u.waiting = map[requesterKey][]DenialID{}
	}
	d := unservedDenial{id: id, date: e.Date, count: e.Count, version: e.Version, keys: keysOf(e)}
	for _, k := range d.keys {
		if k != (requesterKey{}) {
			u.waiting[k] = append(u.waiting[k], id)
		}
	}
	u.order = append(u.order, d)
}

// maxCompared limits how many of a client's most recent denials are compared with each grant. The limit is needed
// because a client that keeps requesting more seats than it gets can accumulate many denials.
const maxCompared = 256

// Granted returns the client's earlier denials that a successful checkout makes up for, oldest first and without
// duplicates. The checkout must have at least as many seats and at least as high a version as the denied request.
func (u *Unserved) Granted(e *lease.Event) (served []DenialID) {
	u.forget(e.Date)
	for _, k := range keysOf(e) {
		if k == (requesterKey{}) {
			continue
		}
		list := u.waiting[k]
		for _, id := range list[max(0, len(list)-maxCompared):] {
			if d := u.find(id); d != nil && d.count <= e.Count && lease.CompareVersions(d.version, e.Version) <= 0 && !slices.Contains(served, id) {
				served = append(served, id)
			}
		}
	}
	for _, id := range served {
		u.drop(id)
	}
	slices.SortFunc(served, DenialID.Compare)
	return served
}

func (u *Unserved) find(id DenialID) *unservedDenial {
	i, found := slices.BinarySearchFunc(u.order, id, func(d unservedDenial, id DenialID) int { return d.id.Compare(id) })
	if !found || u.order[i].gone {
		return nil
	}
	return &u.order[i]
}

func (u *Unserved) drop(id DenialID) {
	if d := u.find(id); d != nil {
		u.unlist(d)
		d.gone = true
	}
}

// unlist removes a denial from the lists for its session and its user. The lists are sorted by age, so a denial that
// has become too old is always the first element.
func (u *Unserved) unlist(d *unservedDenial) {
	for _, k := range d.keys {
		list := u.waiting[k]
		i, found := slices.BinarySearchFunc(list, d.id, DenialID.Compare)
		switch {
		case !found:
		case len(list) == 1:
			delete(u.waiting, k)
		case i == 0:
			u.waiting[k] = list[1:]
		default:
			u.waiting[k] = slices.Delete(list, i, i+1)
		}
	}
}

// forget stops tracking denials that are too old, and drops the oldest ones if there are more than maxUnserved. The
// method runs for every event, so it avoids copying.
func (u *Unserved) forget(now lease.Calendar) {
	n := 0
	for n < len(u.order) && (u.order[n].gone || u.order[n].date+lease.Calendar(ServedWithin/time.Millisecond) < now || len(u.order)-n >= maxUnserved) {
		if d := &u.order[n]; !d.gone {
			u.unlist(d)
		}
		u.order[n] = unservedDenial{}
		n++
	}
	u.order = u.order[n:]
}

// Denial is the record of one denied request, as shown in reports.
type Denial struct {
	ID               DenialID
	At               lease.Time
	Date             lease.Calendar
	Tenant, Vendor   string
	Feature, Version string
	Count            int
	Session          lease.SessionID
	Principal        lease.Principal
	Reason           lease.Reason
	Final            bool
	// Served is when the client later got the seat, or 0 if that did not happen within ServedWithin. Reports count a
	// denial as a true denial only if Served is 0.
	Served lease.Calendar
	// Queued is nonzero if the record describes a wait in the queue. The Queued field is then the start of the wait,
	// and the Date field is its end. If Reason is empty, the wait ended with a grant.
	Queued lease.Calendar
	// InstanceID identifies the workload, and Wait is how long the request was willing to wait in the queue.
	InstanceID string
	Wait       time.Duration
	// Retry is true if the attempt repeats an earlier denied attempt of the same request.
	Retry bool
}

// Compare orders IDs chronologically.
func (d DenialID) Compare(o DenialID) int {
	return cmp.Or(cmp.Compare(d.Index, o.Index), cmp.Compare(d.Place, o.Place))
}

// Served stops tracking a denial. Call it if the client is already known to have got its seats on a retry.
func (u *Unserved) Served(id DenialID) { u.drop(id) }
