package invariants

import (
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A usageChecker verifies that each lease and each queue entry has exactly one start event and one end event, and that its
// lease.Handle is never reused.
type usageChecker struct {
	open    map[lease.ID]lease.Event // the grants of the leases that have not ended
	ended   map[lease.ID]bool
	waiting map[uint64]bool // keyed by the queue entry's ticket number
	handles map[lease.Handle]handleOwner
}

// A handleOwner identifies the lease or queue entry that a lease.Handle refers to.
type handleOwner struct {
	Lease  lease.ID
	Ticket uint64
}

func newUsageChecker() usageChecker {
	return usageChecker{open: map[lease.ID]lease.Event{}, ended: map[lease.ID]bool{}, waiting: map[uint64]bool{}, handles: map[lease.Handle]handleOwner{}}
}

func (k usageChecker) check(c *change) {
	if c.foreign {
		k.adoptLeases(c.after)
	} else {
		k.checkLeaseEvents(c)
	}
	k.checkQueueEvents(c)
	k.checkHandles(c.after)
	if !c.restored() {
		c.checkUsageAddsUp()
	}
}

// adoptLeases resets the checker to the leases that were restored from another cluster's backup. This cluster has emitted no
// grant events for those leases.
func (k usageChecker) adoptLeases(v *listing) {
	clear(k.open)
	clear(k.ended)
	clear(k.handles)
	for _, l := range v.leases {
		k.open[l.ID] = lease.Event{}
	}
}

func (k usageChecker) checkLeaseEvents(c *change) {
	for _, e := range c.events {
		id := e.Lease.ID
		grant, open := k.open[id]
		switch e.Kind {
		case lease.Granted:
			require(!open && !k.ended[id], "lease %v was granted twice", id)
			k.open[id] = e
		case lease.Moved:
			require(open, "lease %v moved but was not held", id)
		case lease.Ended:
			require(open, "lease %v ended but was not held", id)
			require(e.Release != 0 && e.Start <= e.At, "the end of a lease has no reason or precedes its start: %+v", e)
			matches := e.Start == grant.At && e.Count == grant.Count && e.Session == grant.Session && e.Feature == grant.Feature
			adopted := grant.Kind == 0
			require(matches || adopted, "the end %+v does not match the grant %+v", e, grant)
			delete(k.open, id)
			k.ended[id] = true
		}
	}
	_, mayRename := c.cmd.(lease.UpdateMirror) // a report can change the version of a pool
	for id := range k.open {
		require(c.after.byID[id] != nil, "lease %v disappeared without an event", id)
		if old := c.before.byID[id]; old != nil && !mayRename && !c.restored() && old.Version != c.after.byID[id].Version {
			at := slices.IndexFunc(c.events, func(e lease.Event) bool { return e.Kind == lease.Moved && e.Lease.ID == id })
			require(at >= 0 && c.events[at].Version == old.Version, "lease %v left version %s without an event", id, old.Version)
		}
	}
	require(len(k.open) == len(c.after.leases), "%d leases are listed, but only %d were granted and have not ended", len(c.after.leases), len(k.open))
}

func (k usageChecker) checkQueueEvents(c *change) {
	for _, e := range c.events {
		switch e.Kind {
		case lease.Queued:
			k.waiting[e.Ticket] = true
		case lease.Dequeued:
			require(k.waiting[e.Ticket], "ticket %d left the queue but was not in it", e.Ticket)
			delete(k.waiting, e.Ticket)
		}
	}
	for _, entry := range c.after.queue {
		require(k.waiting[entry.Ticket], "ticket %d joined the queue without an event", entry.Ticket)
	}
	require(len(k.waiting) == len(c.after.queue), "%d tickets left the queue without an event", len(k.waiting)-len(c.after.queue))
}

func (k usageChecker) checkHandles(v *listing) {
	claim := func(handle lease.Handle, owner handleOwner) {
		first, used := k.handles[handle]
		require(!used || first == owner, "handle %d referred to %+v, and now refers to %+v", handle, first, owner)
		k.handles[handle] = owner
	}
	for _, l := range v.leases {
		claim(l.Handle, handleOwner{Lease: l.ID})
	}
	for _, entry := range v.queue {
		claim(entry.Handle, handleOwner{Ticket: entry.Ticket})
	}
}

// checkUsageAddsUp verifies that the seat time in a command's usage records equals the increase of the pools' usage counters.
func (c *change) checkUsageAddsUp() {
	recorded := map[string]uint64{}
	for _, e := range c.events {
		if e.Kind == lease.Ended {
			u := e.Usage()
			recorded[fmt.Sprint(u.Tenant, "/", u.Feature, ":", u.Version)] += uint64(u.Count) * uint64(u.End.Sub(u.Start).Milliseconds())
		}
	}
	for pool := range c.before.seatMillis {
		if _, remains := c.after.seatMillis[pool]; !remains {
			return // the pool was removed or renamed, so its usage counter cannot be compared
		}
	}
	counted := map[string]uint64{}
	for pool, millis := range c.after.seatMillis {
		if added := millis - c.before.seatMillis[pool]; added != 0 {
			counted[fmt.Sprint(pool.Tenant, "/", pool.Feature, ":", pool.Version)] += added
		}
	}
	maps.DeleteFunc(recorded, func(_ string, millis uint64) bool { return millis == 0 })
	require(maps.Equal(counted, recorded), "the pools counted %v seat milliseconds, but the usage records have %v", counted, recorded)
}
