package usage

import (
	"cmp"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// ServedWithin is how soon a grant to the same asker cancels a denial: people and job systems take
// their retries for one request. It is an hour because a build farm retries minutes apart.
const ServedWithin = time.Hour

// DenialID names a denial in a history: log index and place among the entry's events.
type DenialID struct {
	Index uint64
	Place uint32
}

// maxUnserved bounds how many denials are watched at once for being served after all: some MiB.
const maxUnserved = 16384

// Unserved watches denials for a grant to the same asker within ServedWithin, which cancels them.
// The zero value is ready.
type Unserved struct {
	waiting map[askerKey][]DenialID
	order   []unservedDenial // as they came, by date and by id
}

type unservedDenial struct {
	id      DenialID
	date    lease.Calendar
	count   int
	version string
	keys    [2]askerKey
	gone    bool // served; its place is kept until it is the first
}

// askerKey is one asker and feature: by session, or by who it runs for.
type askerKey struct {
	tenant, feature, user, host string
	session                     lease.SessionID
}

// keysOf are what an asker is known by. Somebody without a name is known by the session
// only.
func keysOf(e *lease.Event) (keys [2]askerKey) {
	if !e.Session.IsZero() {
		keys[0] = askerKey{tenant: e.Tenant, feature: e.Feature, session: e.Session}
	}
	if e.Principal.User != "" {
		keys[1] = askerKey{tenant: e.Tenant, feature: e.Feature, user: e.Principal.User, host: e.Principal.Host}
	}
	return keys
}

// Denied notes a denial; a final one is not watched.
func (u *Unserved) Denied(e *lease.Event, id DenialID) {
	u.forget(e.Date)
	if e.Final {
		return
	}
	if u.waiting == nil {
		u.waiting = map[askerKey][]DenialID{}
	}
	d := unservedDenial{id: id, date: e.Date, count: e.Count, version: e.Version, keys: keysOf(e)}
	for _, k := range d.keys {
		if k != (askerKey{}) {
			u.waiting[k] = append(u.waiting[k], id)
		}
	}
	u.order = append(u.order, d)
}

// maxCompared is how many of an asker's newest denials a grant is compared with. A client that keeps
// asking for more than it gets has many.
const maxCompared = 256

// Granted returns the denials that a grant cancels, oldest first and each once. The grant must have
// at least the count and version that were denied.
func (u *Unserved) Granted(e *lease.Event) (served []DenialID) {
	u.forget(e.Date)
	for _, k := range keysOf(e) {
		if k == (askerKey{}) {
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

// find is the denial that is watched; nil: it is not.
func (u *Unserved) find(id DenialID) *unservedDenial {
	i, found := slices.BinarySearchFunc(u.order, id, func(d unservedDenial, id DenialID) int { return d.id.Compare(id) })
	if !found || u.order[i].gone {
		return nil
	}
	return &u.order[i]
}

// drop stops watching a denial that was served.
func (u *Unserved) drop(id DenialID) {
	if d := u.find(id); d != nil {
		u.unlist(d)
		d.gone = true
	}
}

// unlist takes a denial out of its askers' lists. They are in the order of ids, so one that expires
// is the first.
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

// forget stops watching denials that are too old or too many. It copies nothing, because it runs for
// every event.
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

// Denial is one refused request, as it is kept for people.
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
	// Served is when the asker got the seat after all; 0: not within ServedWithin. Such a
	// denial is no true one.
	Served lease.Calendar
	// Queued is set in the record of a wait in the queue, which lasted from then until Date. Without
	// a Reason the wait ended with a seat.
	Queued lease.Calendar
}

// Compare orders ids as they came.
func (d DenialID) Compare(o DenialID) int {
	return cmp.Or(cmp.Compare(d.Index, o.Index), cmp.Compare(d.Place, o.Place))
}

// Served stops watching a denial that is known to be served.
func (u *Unserved) Served(id DenialID) { u.drop(id) }
