package fsm_test

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// judge checks the invariants after every command of a mixture. It predicts no answer: that is for
// the model in package lease.
type judge struct {
	is       view
	err      error
	ledger   *lease.Ledger
	foretold *foretold                // what the next checkout must come to
	foreign  bool                     // the next restore is of another cluster's backup
	tokens   map[string]lease.Token   // L3: the last one of each seat
	beliefs  map[lease.Ref]belief     // L2: what clients were told, and until when
	open     map[lease.ID]lease.Event // U1: granted and not ended
	waiting  map[uint64]bool          // U1: tickets that were queued and not dequeued
	handles  map[lease.Handle]string  // what each ever named
	done     map[string]bool          // kinds of commands: whether one was carried out
}

type belief struct {
	who   lease.Principal
	pool  string
	seats []int
	end   lease.Time
}

// view is what can be seen.
type view struct {
	now      lease.Time
	leases   map[lease.ID]held
	sessions map[lease.SessionID]bool
	features map[feature]load
	bookings []lease.Booking
	pools    []lease.PoolStatus
}

// exceeds reports whether a pool of one of the features has more seats in use than it is licensed for.
func (v view) exceeds(tenant, vendor string, features ...string) bool {
	return slices.ContainsFunc(v.pools, func(p lease.PoolStatus) bool {
		return p.Tenant == tenant && p.Vendor == vendor && slices.Contains(features, p.Feature) && p.InUse > p.Total
	})
}

// feature is what seats are counted for, whichever pools they fall into.
type feature struct {
	tenant, vendor, name string
	suite                bool
}

type held struct {
	lease.Lease
	pool string
	by   lease.Mask // who shares its seats
	end  lease.Time // when it may be reclaimed
}

// load is how many seats are in use, and how many there are.
type load struct{ used, most int }

func newJudge() judge {
	return judge{tokens: map[string]lease.Token{}, beliefs: map[lease.Ref]belief{}, open: map[lease.ID]lease.Event{}, waiting: map[uint64]bool{}, handles: map[lease.Handle]string{}, done: map[string]bool{}}
}

func viewOf(b *lease.Ledger) view {
	v := view{now: b.Now(), leases: map[lease.ID]held{}, sessions: map[lease.SessionID]bool{}, features: map[feature]load{}, bookings: b.ListBookings("", 10)}
	v.pools = b.Pools("")
	for _, p := range v.pools {
		k := feature{p.Tenant, p.Vendor, p.Feature, p.Suite}
		v.features[k] = load{v.features[k].used + p.InUse, v.features[k].most + p.Total + p.OverdraftAllowed}
	}
	f := b.Freeze()
	names, charges, by := map[uint32]string{}, map[uint32]string{}, map[string]lease.Mask{}
	f.Pools(func(i uint32, p *lease.PoolRecord) bool {
		names[i] = fmt.Sprint(p.Tenant, "/", p.Vendor, "/", p.Feature, "/", p.Version, p.Profile, p.Share, p.Terms)
		by[names[i]] = p.Share.By
		return true
	})
	f.Charges(func(i uint32, g *lease.ChargeRecord) bool { charges[i] = names[g.Pool]; return true })
	f.Sessions(func(_ uint32, s *lease.SessionRecord) bool { v.sessions[s.ID] = !s.Closed; return true })
	all, _ := b.Leases(lease.Filter{}, 0, 10_000)
	for _, l := range all {
		h := held{Lease: l, pool: charges[l.Charge], by: by[charges[l.Charge]], end: l.Deadline.Add(l.Grace)}
		if l.State == lease.Expiring {
			h.end = v.now.Add(l.Grace)
		}
		v.leases[l.ID] = h
	}
	return v
}

func (j *judge) fail(format string, args ...any) {
	if j.err == nil {
		j.err = fmt.Errorf(format, args...)
	}
}

// saw is called after each command.
func (j *judge) saw(cmd lease.Command, r lease.Reply, b *lease.Ledger, events []lease.Event) {
	if j.err != nil {
		return
	}
	j.ledger = b
	kind := fmt.Sprintf("%T", cmd)
	j.done[kind] = j.done[kind] || r.Refusal == nil
	if err := b.Check(); err != nil {
		j.fail("%T: %w", cmd, err)
		return
	}
	was := j.is
	j.is = viewOf(b)
	_, restored := cmd.(fsm.Restore)
	restored = restored && r.Refusal == nil
	j.records(events, b, restored && j.foreign)
	j.named(b, restored && j.foreign)
	j.ends(cmd, was, events)
	if restored {
		j.lent(was)
	} else {
		j.deadlines(was)
		j.room(was)
	}
	j.previewed(r)
	j.believe(cmd, r, was)
	j.granted(events)
	j.served(b)
	if c, ok := cmd.(lease.HoldBooking); ok {
		cmd = c.MakeBooking
	}
	if c, ok := cmd.(lease.MakeBooking); ok && r.Refusal == nil && !r.Replayed {
		j.booked(c, b)
	}
}

// records wants each lease and each place to begin once and to end once. Of the leases that
// another cluster's backup brings nothing was told here.
func (j *judge) records(events []lease.Event, b *lease.Ledger, foreign bool) {
	for _, e := range events {
		_, open := j.open[e.Lease.ID]
		switch e.Kind {
		case lease.Granted:
			if open && !foreign {
				j.fail("U1: lease %d was granted twice", e.Lease.ID)
			}
			j.open[e.Lease.ID] = e
		case lease.Ended:
			if !open && !foreign {
				j.fail("U1: lease %d of %s ended and was not open", e.Lease.ID, e.Feature)
			}
			delete(j.open, e.Lease.ID)
		case lease.Queued:
			j.waiting[e.Ticket] = true
		case lease.Dequeued:
			if !j.waiting[e.Ticket] {
				j.fail("U1: place %d (%s) was dequeued, and was not queued or had been dequeued before", e.Ticket, e.Feature)
			}
			delete(j.waiting, e.Ticket)
		}
	}
	if foreign {
		clear(j.open)
		for id, l := range j.is.leases {
			j.open[id] = lease.Event{Lease: l.Ref}
		}
	}
	for id := range j.open {
		if _, live := j.is.leases[id]; !live {
			j.fail("U1: lease %d has no end in the records and is gone", id)
		}
	}
	if len(j.open) != len(j.is.leases) {
		j.fail("U1: %d leases granted and not ended, %d live", len(j.open), len(j.is.leases))
	}
	places := b.Queue("", "", lease.MaxQueueEntries)
	for _, p := range places {
		if !j.waiting[p.Ticket] {
			j.fail("U1: place %d waits and was never queued", p.Ticket)
		}
	}
	if len(places) != len(j.waiting) {
		j.fail("U1: %d places queued and not dequeued, %d there", len(j.waiting), len(places))
	}
}

// named wants a handle to name one lease or one place, and nothing else afterwards. It does not
// for what another cluster's backup brings, nor before log version 2.
func (j *judge) named(b *lease.Ledger, foreign bool) {
	if foreign {
		clear(j.handles)
	}
	if b.LogVersion < 2 {
		return
	}
	name := func(h lease.Handle, what string) {
		if was := j.handles[h]; was != "" && was != what {
			j.fail("handle %d named %s, and now %s", h, was, what)
		}
		j.handles[h] = what
	}
	for id, l := range j.is.leases {
		name(l.Handle, fmt.Sprint("lease ", id))
	}
	for _, p := range b.Queue("", "", lease.MaxQueueEntries) {
		name(p.Handle, fmt.Sprint("place ", p.Ticket))
	}
}

// ends wants no lease to end before its time but by a command that may end it (L4).
func (j *judge) ends(cmd lease.Command, was view, events []lease.Event) {
	switch c := cmd.(type) {
	case lease.CheckIn, lease.Leave, lease.ReturnEarly, lease.Kill, lease.RevokeBorrow, fsm.Restore:
		return
	case lease.Renew:
		if c.Idle > 0 {
			return
		}
	}
	for _, e := range events {
		l, known := was.leases[e.Lease.ID]
		if e.Kind != lease.Ended || !known || l.end <= j.is.now {
			continue
		}
		if _, renews := cmd.(lease.Renew); renews && e.Release == lease.ReleasedLicenseExpired && was.exceeds(e.Tenant, e.Vendor, e.Feature, e.Payment.Feature) {
			continue
		}
		again := slices.ContainsFunc(events, func(g lease.Event) bool {
			return g.Kind == lease.Granted && g.Feature == e.Feature && g.Principal.User == e.Principal.User
		})
		if (l.State != lease.Lingering || !again) && !j.stoodFor(l) {
			j.fail("L4: %T ended lease %d of %s (%s, %v) %v before its time", cmd, l.ID, l.Feature, e.Release, l.State, l.end.Sub(j.is.now))
		}
	}
}

// stoodFor says whether a lease that was not heard ended because another session took its place, while one that
// nobody uses keeps the seats for as long as somebody may believe in them.
func (j *judge) stoodFor(l held) bool {
	for id, x := range j.is.leases {
		if id != l.ID && x.Charge == l.Charge && x.State == lease.Lingering && x.Count >= l.Count && x.end >= l.end && (l.Deadline <= j.is.now || l.State == lease.Lingering) {
			return true
		}
	}
	return false
}

// deadlines wants none to come forward (L5).
func (j *judge) deadlines(was view) {
	for id, l := range j.is.leases {
		if old, known := was.leases[id]; known && l.Deadline < old.Deadline && l.State != lease.Lingering {
			j.fail("L5: lease %d of %s had until %v, and now until %v", id, l.Feature, old.Deadline, l.Deadline)
		}
	}
}

// lent wants a restore to keep what is borrowed for as long as its holder may believe in it.
func (j *judge) lent(was view) {
	for id, l := range was.leases {
		if l.State != lease.Borrowed && l.State != lease.Quarantined || l.end <= j.is.now {
			continue
		}
		kept := false
		for _, x := range j.is.leases {
			kept = kept || x.pool == l.pool && x.Principal == l.Principal && x.Count >= l.Count && (x.State == lease.Borrowed || x.State == lease.Quarantined) && x.end >= l.end
		}
		if !kept {
			j.fail("L2: lease %d of %s is borrowed for %v more, and a restore forgot it", id, l.Feature, l.end.Sub(j.is.now))
		}
	}
}

// room wants nothing to be charged that is not there (L1).
func (j *judge) room(was view) {
	for k, x := range j.is.features {
		if x.used > max(x.most, was.features[k].used) {
			j.fail("L1: %d seats of %s in use of %d, and %d were before", x.used, k.name, x.most, was.features[k].used)
		}
	}
}

// granted wants the tokens of a seat to grow (L3), and no seat that somebody else still
// believes in (L2).
func (j *judge) granted(events []lease.Event) {
	for _, e := range events {
		l, live := j.is.leases[e.Lease.ID]
		if e.Kind != lease.Granted || !live {
			continue
		}
		for _, n := range l.Seats {
			seat := fmt.Sprint(l.pool, "#", n)
			if l.Token <= j.tokens[seat] {
				j.fail("L3: %s was granted with token %d after %d", seat, l.Token, j.tokens[seat])
			}
			j.tokens[seat] = l.Token
		}
		for ref, x := range j.beliefs {
			if x.end <= j.is.now {
				delete(j.beliefs, ref)
				continue
			}
			if ref == l.Ref || x.pool != l.pool || l.State == lease.Quarantined || j.shared(l, x.who) {
				continue
			}
			if slices.ContainsFunc(l.Seats, func(n int) bool { return slices.Contains(x.seats, n) }) {
				j.fail("L2: lease %d of %s got seats %v, and the holder of lease %d may believe in %v for %v more", l.ID, l.Feature, l.Seats, ref.ID, x.seats, x.end.Sub(j.is.now))
			}
		}
	}
}

// shared says whether a lease is on its seats by the right of somebody too: it is one of several of which
// another is theirs, after a restore perhaps under another id than they were told; or they share a key, and
// somebody has their place.
func (j *judge) shared(l held, who lease.Principal) bool {
	if l.by&lease.MaskUser != 0 && who.User == l.Principal.User && (l.by&lease.MaskHost == 0 || who.Host == l.Principal.Host) {
		return true
	}
	for id, x := range j.is.leases {
		if id != l.ID && x.Charge == l.Charge && x.Principal == who {
			return true
		}
	}
	return false
}

// believe notes what clients were told, and what they gave back or heard to be lost.
func (j *judge) believe(cmd lease.Command, r lease.Reply, was view) {
	for _, x := range r.Lost {
		delete(j.beliefs, x.Ref)
	}
	switch cmd.(type) {
	case lease.CheckIn, lease.Leave, lease.ReturnEarly, lease.Kill, lease.RevokeBorrow:
		for _, l := range r.Leases {
			if l.State == lease.Lingering { // reclaimed, and kept in use by its license
				delete(j.beliefs, l.Ref)
			}
		}
		for _, x := range r.Released {
			delete(j.beliefs, x.Ref)
			for ref, y := range j.beliefs { // a restore may have kept it under another name
				if l := was.leases[x.ID]; l.State == lease.Quarantined && l.pool == y.pool && slices.ContainsFunc(l.Seats, func(n int) bool { return slices.Contains(y.seats, n) }) {
					delete(j.beliefs, ref)
				}
			}
		}
	case lease.Checkout, lease.Renew, lease.Borrow, lease.RenewBorrow:
		for _, l := range r.Leases {
			h := j.is.leases[l.ID]
			j.beliefs[l.Ref] = belief{l.Principal, h.pool, l.Seats, max(h.end, j.beliefs[l.Ref].end)}
		}
	}
}

// booked wants the job of a booking that was just made to get its seats, as far as it is known
// whose it is.
func (j *judge) booked(c lease.MakeBooking, b *lease.Ledger) {
	if c.Only.User == "" || c.Only.Host == "" || len(c.Items) == 0 {
		return
	}
	if said, ok := b.Preview(lease.Checkout{Tenant: c.Tenant, Principal: c.Only, Items: c.Items, Booking: c.ID}); !ok && !slices.ContainsFunc(said, func(x lease.PreviewItem) bool {
		return x.Refusal != nil && (x.Refusal.Reason == lease.NotIncluded || x.Refusal.Reason == lease.MaxReached)
	}) {
		j.fail("Q3: %+v was accepted, and its job would get %+v", c, said)
	}
}

// served wants nobody to wait for what could be had.
func (j *judge) served(b *lease.Ledger) {
	if b.FenceLeft("") > 0 || len(b.Freeze().QueueMarks()) > 0 || j.err != nil { // the next command serves them
		return
	}
	due := map[uint64]bool{}
	for _, c := range b.Due(10_000) {
		if d, ok := c.(lease.Dequeue); ok {
			due[d.Ticket] = true
		}
	}
	for _, p := range b.Queue("", "", lease.MaxQueueEntries) {
		if due[p.Ticket] || j.silent(p) || p.Books != "" && j.onlyCheckoutsServed(p, b) {
			continue
		}
		if _, ok := b.Preview(lease.Checkout{Tenant: p.Tenant, Session: lease.SessionRef{ID: p.Session}, Items: p.Items, Booking: p.Booking}); ok {
			j.fail("Q2: place %+v waits for what it could have", p)
		}
	}
}

// onlyCheckoutsServed says whether a checkout might get what the booking at a place cannot: seats of
// a suite, seats that its user shares or left lingering, or what other bookings keep of a cap.
func (j *judge) onlyCheckoutsServed(p lease.QueueEntry, b *lease.Ledger) bool {
	wants := func(feature string) bool {
		return slices.ContainsFunc(p.Items, func(it lease.Item) bool { return it.Feature == feature })
	}
	for _, l := range j.is.leases {
		if wants(l.Feature) && (l.Principal.User == p.Principal.User || l.Principal.Host == p.Principal.Host) {
			return true
		}
	}
	return slices.ContainsFunc(b.Pools(p.Tenant), func(x lease.PoolStatus) bool { return x.Draw.Suite && wants(x.Feature) }) ||
		p.Aside && len(j.is.bookings) > 0
}

// silent says whether somebody with whom a place's client may share was not heard: it gets that place when it
// asks again, which it does as often as it would send a heartbeat.
func (j *judge) silent(p lease.QueueEntry) bool {
	for _, l := range j.is.leases {
		if l.State == lease.Expiring && l.Tenant == p.Tenant && l.Principal.User == p.Principal.User {
			return true
		}
	}
	return false
}

// foretold is what a preview said.
type foretold struct {
	items []lease.PreviewItem
	ok    bool
}

// previewed compares it with what the checkout came to. Who asks is not judged by a preview.
func (j *judge) previewed(r lease.Reply) {
	f := j.foretold
	j.foretold = nil
	if f == nil || r.Refusal != nil && slices.Contains([]lease.Reason{lease.SessionUnknown, lease.Forbidden, lease.Fenced}, r.Refusal.Reason) {
		return
	}
	if f.ok != (r.Refusal == nil) {
		j.fail("P: a preview said %v (%+v), and the checkout came to %v", f.ok, f.items, r.Refusal)
	}
}
