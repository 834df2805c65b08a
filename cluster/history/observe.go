package history

import (
	"maps"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// minOutage is how far the date must advance without cluster time for the difference to count as an outage. Elections
	// and the differences between the nodes' clocks are shorter.
	minOutage lease.Date = 10_000
	// maxSkippedDays limits the days that get records when one entry advances the date, as a wrong clock can.
	maxSkippedDays = 4000
)

// observer holds what the store remembers about the previous log entry. A node can derive all of it from a snapshot, so
// all nodes produce the same records.
type observer struct {
	cluster  string
	at       Position
	now      lease.Time
	settled  lease.Date // see lease.Header.SettledDate
	rewind   lease.Rewind
	queued   Position // the end of the range that has been passed to the writer or given up
	policies lease.Policies
	ledger   *lease.Ledger // only compared, to notice that a restore has replaced the ledger
	capacity map[string][]lease.Capacity
	polling  map[string]pollingStates
	imports  []*lease.LogImport
	shares   shares
	// restate is true if the next entry must record all capacities, because the record at midnight may be missing.
	restate bool
	// recording is true if the log version lets entries carry changes.
	recording bool
}

// entry is the work that one log entry causes for the writer.
type entry struct {
	cluster string
	covers  Range // ends at the entry
	starts  bool  // the first entry of the cluster
	events  []lease.Event
	changes []*Change
	counted map[int]poolKey // see chargeShares
	// recording is true if the range covers the stream of changes too.
	recording bool
	// rewind is the ledger's last rewind of the calendar. If rewinds is true, this entry has made it.
	rewind  lease.Rewind
	rewinds bool
	// policies were in force before the entry. If regrouped is set, the entry changed them to the given ones.
	policies   lease.Policies
	regrouped  *lease.Policies
	midnights  []lease.Date
	live       *lease.View // the ledger after the entry; set if there is a midnight or regrouped is set
	capacities []capacityAt
	outages    []*hv1.Outage
	pollings   []*hv1.Polling
	imports    []*lease.LogImport // all that the ledger has after the entry
}

type capacityAt struct {
	at   Position
	list []lease.Capacity
}

// Entry is a log entry that has taken effect.
type Entry struct {
	Cluster string // the cluster ID after the entry
	Index   uint64
	Events  []lease.Event
	// Recounted lists the tenants whose numbers of seats may have changed.
	Recounted []string
	// Changes lists the administrative changes that the entry has made. Their dates and indexes are ignored.
	Changes []*Change
}

// Observe records a log entry, given the ledger after it. The caller holds the state machine's write lock, and must not
// modify the events afterward. Observe does no I/O.
func (s *Store) Observe(applied Entry, ld *lease.Ledger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &s.observer
	at := Position{ld.Calendar(), int64(applied.Index)}
	cluster, events := applied.Cluster, applied.Events
	if at.Date == 0 {
		return // no entry has had a date yet
	}
	starts := o.at.Date == 0
	if cluster != o.cluster || starts {
		if !starts { // another cluster's backup was restored, and the events end the leases of the replaced cluster
			s.enqueue(entry{cluster: o.cluster, covers: Range{o.queued, at}, events: events, changes: applied.Changes, policies: o.policies})
			events = nil
		}
		first := Position{at.Date, at.Index - 1}
		if starts {
			first = Before(at.Date)
		}
		o.reset(cluster, first, ld)
	}
	if ld.Rewind != o.rewind {
		events = s.observeRewind(ld, events)
	}
	if !o.recording && ld.LogVersion >= fsm.ChangesVersion {
		s.enqueueProgress()
		o.recording = true
	}
	e := entry{cluster: cluster, covers: Range{o.queued, at}, starts: starts, events: events, changes: applied.Changes, policies: o.policies}
	if at.Date-o.at.Date >= minOutage || DayOf(at.Date) != DayOf(o.at.Date) {
		o.passTime(&e, ld.Now().Sub(o.now))
	}
	o.noteCapacities(&e, ld, applied.Recounted)
	e.counted = s.chargeShares(events, at, ld.Now())
	policies := ld.AllPolicies()
	if policies.Regroups(o.policies) {
		e.regrouped = new(policies)
	}
	if e.regrouped != nil || len(e.midnights) > 0 {
		e.live = ld.Freeze()
	}
	o.at = at
	o.now = ld.Now()
	o.settled = ld.SettledDate()
	o.policies = policies
	o.ledger = ld
	importsChanged := !sameImports(o.imports, ld.LogImports())
	o.imports = ld.LogImports()
	if starts || importsChanged || e.live != nil || len(e.capacities)+len(e.outages)+len(e.pollings)+len(e.changes) > 0 || slices.ContainsFunc(events, isRecorded) {
		s.enqueue(e)
	}
}

func isRecorded(e lease.Event) bool { return e.Kind != lease.Granted && e.Kind != lease.Queued }

// Restored records that a snapshot has replaced the state. The entries that led to the snapshot are missing unless the
// database already has them.
func (s *Store) Restored(cluster string, index uint64, ld *lease.Ledger) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueueProgress()
	s.observer.reset(cluster, Position{ld.Calendar(), int64(index)}, ld)
	s.enqueueProgress() // opens the database
	s.revision.Add(1)
}

func (o *observer) reset(cluster string, at Position, ld *lease.Ledger) {
	*o = observer{cluster: cluster, at: at, queued: at, now: ld.Now(), settled: ld.SettledDate(), rewind: ld.Rewind, policies: ld.AllPolicies(), ledger: ld, capacity: map[string][]lease.Capacity{}, restate: true,
		polling: pollingStatesOf(ld, ""), imports: ld.LogImports(), shares: shares{paidUntil: map[string]byStream[lease.Time]{}, counting: map[poolKey]bool{}}}
	o.recording = ld.LogVersion >= fsm.ChangesVersion
	if at.Index == lastIndex {
		o.at.Date++
	}
	for _, c := range ld.Capacities("") {
		o.capacity[c.Tenant] = append(o.capacity[c.Tenant], c)
	}
}

// passTime notes the midnights and the outage since the previous entry. The argument is the cluster time that has passed.
func (o *observer) passTime(e *entry, served time.Duration) {
	at := e.covers.Through
	down := o.at.Date + lease.Date(max(served.Milliseconds(), 0)) // when the outage began
	if at.Date-down < minOutage {
		down = at.Date
	}
	for day, n := DayOf(o.at.Date), 0; day <= at.Date; day, n = day+Day, n+1 {
		if n == maxSkippedDays {
			day = DayOf(at.Date)
		}
		if from, to := max(down, day), min(at.Date, day+Day); from < to {
			e.outages = append(e.outages, &hv1.Outage{Date: int64(from), Index: at.Index, End: int64(to)})
		}
		if day > down && day+Day <= at.Date {
			continue // the cluster was down all day
		}
		if day > o.at.Date {
			o.recordAll(e, Position{day, 0})
		}
		if day+Day <= at.Date {
			e.midnights = append(e.midnights, day+Day)
		}
	}
}

func (o *observer) recordAll(e *entry, at Position) {
	for _, list := range o.capacity {
		e.capacities = append(e.capacities, capacityAt{at, list})
	}
	for _, states := range o.polling {
		e.pollings = append(e.pollings, states.changesFrom(nil, at)...)
	}
}

// noteCapacities records the capacities and the polling states that the entry has changed.
func (o *observer) noteCapacities(e *entry, ld *lease.Ledger, tenants []string) {
	if ld != o.ledger {
		tenants = slices.AppendSeq(slices.Clip(tenants), maps.Keys(o.capacity))
		tenants = slices.AppendSeq(tenants, maps.Keys(o.polling))
	}
	for _, tenant := range tenants {
		list := ld.Capacities(tenant)
		if changed := capacityChanges(o.capacity[tenant], list); len(changed) > 0 {
			e.capacities = append(e.capacities, capacityAt{e.covers.Through, changed})
		}
		o.capacity[tenant] = list
		if len(list) == 0 {
			delete(o.capacity, tenant)
			delete(o.shares.paidUntil, tenant)
		}
		states := pollingStatesOf(ld, tenant)[tenant]
		e.pollings = append(e.pollings, states.changesFrom(o.polling[tenant], e.covers.Through)...)
		o.polling[tenant] = states
		if len(states) == 0 {
			delete(o.polling, tenant)
		}
	}
	if o.restate {
		o.recordAll(e, e.covers.Through)
		for _, list := range o.capacity {
			e.capacities = append(e.capacities, capacityAt{e.covers.Through, formerTotals(list)})
		}
		o.restate = false
	}
}

// formerTotals returns records that end the capacities of an earlier release, which added up all servers and editions of a
// version. Without them, the seats would count twice on the day of the upgrade.
func formerTotals(list []lease.Capacity) (ended []lease.Capacity) {
	for _, c := range list {
		total := lease.Capacity{Tenant: c.Tenant, Vendor: c.Vendor, Feature: c.Feature, Version: c.Version}
		if _, found := slices.BinarySearchFunc(list, total, lease.Capacity.Compare); !found {
			ended = append(ended, total)
		}
	}
	return ended
}

// capacityChanges compares two sorted lists. A pool that has disappeared has 0 seats.
func capacityChanges(was, is []lease.Capacity) (changed []lease.Capacity) {
	for _, c := range is {
		if i, found := slices.BinarySearchFunc(was, c, lease.Capacity.Compare); !found || was[i].Seats != c.Seats {
			changed = append(changed, c)
		}
	}
	for _, c := range was {
		if _, found := slices.BinarySearchFunc(is, c, lease.Capacity.Compare); !found {
			c.Seats = 0
			changed = append(changed, c)
		}
	}
	return changed
}
