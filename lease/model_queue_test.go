package lease_test

import (
	"fmt"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file is the part of the ledger's reference model that checks the wait queue. After each command, it checks that the
// queue is in order, that no waiter was wrongly overtaken or left waiting, that grants and refusals follow the policy, and
// that no more seats were handed out than exist.

// view is the ledger's state between two commands, as its query methods report it.
type view struct {
	now      lease.Time
	policy   lease.Policy
	entries  []lease.QueueEntry
	leases   []lease.Lease
	bookings []lease.Booking
	pools    map[string]*featureState // keyed by feature name, for each feature in queueFeatures
}

func viewOf(b *lease.Ledger) view {
	v := view{now: b.Now(), policy: b.Policy(""), entries: b.Queue("", "", 1000), bookings: b.ListBookings("", 1000), pools: map[string]*featureState{}}
	v.leases, _ = b.Leases(lease.Filter{}, 0, 1000)
	pools := b.Pools("")
	for _, f := range queueFeatures {
		s := featureStateOf(pools, v.leases, v.policy, f)
		v.pools[f] = &s
	}
	return v
}

// free returns how many seats of a pool are neither in use nor set aside for jobs. The result can be negative after a
// license was reduced.
func (v *view) free(pool string) int {
	n := v.pools[pool].capacity - v.pools[pool].heldBy(lease.Subject{})
	for _, x := range v.bookings {
		for _, l := range x.Lines {
			n -= cost(l.Feature, l.Count-l.Used, pool)
		}
	}
	return n
}

// unreserved returns how many free seats of a pool are not reserved.
func (v *view) unreserved(pool string) int {
	return v.free(pool) - v.pools[pool].unfilled(lease.Principal{}, 0)
}

// held returns how many seats of a feature a session holds.
func (v *view) held(id lease.SessionID, feature string) int {
	for _, l := range v.leases {
		if l.Session == id && l.Feature == feature && l.State != lease.Lingering {
			return l.Count
		}
	}
	return 0
}

// wants returns how many seats of a pool a queue entry still needs.
func (v *view) wants(x lease.QueueEntry, pool string) (n int) {
	for _, it := range x.Items {
		if v.held(x.Session, it.Feature) == 0 {
			n += cost(it.Feature, it.Count, pool)
		}
	}
	return n
}

func (v *view) entry(ticket uint64) (lease.QueueEntry, bool) {
	if i := slices.IndexFunc(v.entries, func(x lease.QueueEntry) bool { return x.Ticket == ticket }); i >= 0 {
		return v.entries[i], true
	}
	return lease.QueueEntry{}, false
}

func (v *view) priority(who lease.Principal) int {
	for _, g := range v.policy.Groups {
		if g.Priority != 0 && slices.Contains(g.Members, who.User) {
			return g.Priority
		}
	}
	return 0
}

func servedBefore(x, y lease.QueueEntry) bool {
	return x.Priority > y.Priority || x.Priority == y.Priority && x.Ticket < y.Ticket
}

// queueStep is one command with its response, its events, and the state before and after it.
type queueStep struct {
	cmd           lease.Command
	reply         lease.Reply
	events        []lease.Event
	before, after view
	ofJobs        map[lease.ID]bool
}

// check returns an error for each rule about queue order, policy and seat counts that the command broke.
func (s *queueStep) check() []error {
	errs := []error{s.checkOrder(), s.checkNoStarvation(), s.checkConservation(), s.checkRefusal()}
	for i, e := range s.events {
		if e.Kind != lease.Granted {
			continue
		}
		own := s.entryServedBy(i)
		s.ofJobs[e.Lease.ID] = own.Booking != ""
		for _, pool := range queueFeatures {
			if cost(e.Feature, 1, pool) > 0 {
				errs = append(errs, s.checkNoOvertaking(e, own, pool), s.checkPolicy(i, pool))
			}
		}
	}
	return errs
}

// checkOrder checks that the queue is sorted by priority and arrival. An entry keeps the priority with which it joined.
func (s *queueStep) checkOrder() error {
	for i, x := range s.after.entries {
		want := s.after.priority(x.Principal)
		if old, ok := s.before.entry(x.Ticket); ok {
			want = old.Priority
		}
		if x.Priority != want || i > 0 && !servedBefore(s.after.entries[i-1], x) {
			return fmt.Errorf("order: entry %d should have priority %d in %+v", x.Ticket, want, s.after.entries)
		}
	}
	return nil
}

// entryServedBy returns the queue entry of the request that was granted in events[i]. If the request never waited, it returns
// a made-up last entry with the request's priority. A request's Dequeued event directly follows its Granted events.
func (s *queueStep) entryServedBy(i int) lease.QueueEntry {
	g := s.events[i]
	c, _ := s.cmd.(lease.Checkout)
	if b, ok := s.cmd.(lease.Borrow); ok {
		c.Items = []lease.Item{b.Item}
	}
	direct := slices.ContainsFunc(s.reply.Leases, func(l lease.Lease) bool { return l.Ref == g.Lease })
	for _, e := range s.events[i:] {
		if e.Kind != lease.Dequeued || e.Session != g.Session || e.Reason != "" {
			continue
		}
		if x, ok := s.before.entry(e.Ticket); ok && (!direct || slices.Equal(x.Items, c.Items) && x.Booking == c.Booking) {
			return x
		}
		break
	}
	return lease.QueueEntry{Ticket: math.MaxUint64, Priority: s.after.priority(g.Principal), Booking: c.Booking}
}

// checkNoOvertaking checks that grant g leaves enough seats for all waiters ahead of the granted request, whose entry is own.
func (s *queueStep) checkNoOvertaking(g lease.Event, own lease.QueueEntry, pool string) error {
	lingered := slices.ContainsFunc(s.events, func(e lease.Event) bool {
		return e.Release == lease.ReleasedLingerOver && e.Feature == g.Feature && e.Principal == g.Principal
	})
	if own.Booking != "" || lingered || len(s.after.pools[pool].rulesFor(lease.RuleReserve, g.Principal)) > 0 {
		return nil // the grant may have used booked, lingering or reserved seats, which earlier queue entries cannot use
	}
	afterGrant := false
	for _, e := range s.events {
		// Granting seats to a session can cancel an earlier queued request of that session. The grant may then use the
		// canceled request's position in the queue. The same applies to a waiter that expired or was canceled only after it
		// was overtaken.
		x, waited := s.before.entry(e.Ticket)
		invalidated := waited && e.Kind == lease.Dequeued && e.Reason == lease.Invalid && e.Session == g.Session
		leftLater := waited && e.Kind == lease.Dequeued && (e.Reason == lease.NoSeats || e.Reason == lease.Invalid) && afterGrant
		if (invalidated || leftLater) && !x.Aside && servedBefore(x, own) && s.mayNeedSeatsOf(x, g) {
			own = x
		}
		afterGrant = afterGrant || e.Kind == lease.Granted && e.Lease.ID == g.Lease.ID
	}
	claimed := 0
	for _, x := range s.after.entries {
		if !servedBefore(x, own) {
			continue
		}
		old, waited := s.before.entry(x.Ticket)
		claimedBefore := waited && !old.Aside
		claims := !x.Aside && s.inReach(x, pool)
		// Free seats may have been kept for waiter x only before the command (if x can no longer be served in time) or only
		// after the command (if x has just joined the queue), so consider both.
		if (claims || claimedBefore) && s.mayNeedSeatsOf(x, g) {
			break
		}
		if claims && claimedBefore {
			claimed += s.after.wants(x, pool)
		}
	}
	if free := s.after.free(pool) + s.grantedBehind(g, own, pool); claimed > 0 && free < claimed {
		return fmt.Errorf("overtaken: session %d got %s; those ahead want %d of %s, %d are free; queue %+v", g.Session[0], g.Feature, claimed, pool, free, s.before.entries)
	}
	return nil
}

// grantedBehind returns how many seats the command granted, after grant g, to waiters that are behind the queue entry own.
// Those later grants are checked separately, because they may be allowed to overtake.
func (s *queueStep) grantedBehind(g lease.Event, own lease.QueueEntry, pool string) (seats int) {
	after := false
	for i, e := range s.events {
		if after && e.Kind == lease.Granted && servedBefore(own, s.entryServedBy(i)) {
			seats += cost(e.Feature, e.Count, pool)
		}
		after = after || e.Kind == lease.Granted && e.Lease == g.Lease
	}
	return seats
}

// inReach reports whether enough seats of a pool can be free before the deadline of a queue entry.
func (s *queueStep) inReach(x lease.QueueEntry, pool string) bool {
	left := s.after.pools[pool].capacity
	whole := 0 // the seats that the whole request needs, including the items that its session already holds
	for _, it := range x.Items {
		whole += cost(it.Feature, it.Count, pool)
	}
	reserved := 0 // "too many seats are borrowed, lingering or reserved for other users"
	for _, r := range s.after.policy.Rules {
		if r.Kind == lease.RuleReserve && r.Feature == pool && !matchesSubject(x.Principal, r.Who) {
			reserved += r.Seats
		}
	}
	if whole > left-reserved {
		return false
	}
	for _, l := range slices.Concat(s.before.leases, s.after.leases) {
		if (l.State == lease.Borrowed || l.State == lease.Lingering) && l.Deadline > s.after.now.Add(x.Remaining) {
			left -= cost(l.Feature, l.Count, pool)
		}
	}
	// Use the larger of the entry's needs before and after the command, because a grant to its session can reduce the need.
	return max(s.before.wants(x, pool), s.after.wants(x, pool)) <= left
}

// mayNeedSeatsOf reports whether waiter x needs seats of a pool in which the session g.Session holds or held a lease, other
// than the lease granted in g.
func (s *queueStep) mayNeedSeatsOf(x lease.QueueEntry, g lease.Event) bool {
	return slices.ContainsFunc(slices.Concat(s.before.leases, s.after.leases), func(l lease.Lease) bool {
		return l.Session == g.Session && l.ID != g.Lease.ID && slices.ContainsFunc(queueFeatures, func(pool string) bool {
			// If x belongs to the same session, a grant in this command can have reduced its need.
			return cost(l.Feature, 1, pool) > 0 && max(s.before.wants(x, pool), s.after.wants(x, pool)) > 0
		})
	})
}

// checkNoStarvation checks that no entry waits although there are enough seats for it and for all entries ahead of it.
func (s *queueStep) checkNoStarvation() error {
	v, left := &s.after, map[string]int{}
	for _, pool := range queueFeatures {
		left[pool] = v.unreserved(pool)
	}
	for _, x := range v.entries {
		if x.Aside {
			continue
		}
		fits := x.Booking == "" && v.blockedOnlyBySeats(x)
		for _, pool := range queueFeatures {
			n := v.wants(x, pool)
			fits = fits && n <= max(0, left[pool])
			left[pool] -= n
		}
		if fits {
			return fmt.Errorf("starved: entry %d could have %v, and %v would be left; queue %+v; policy %+v", x.Ticket, x.Items, left, v.entries, v.policy.Rules)
		}
	}
	return nil
}

// blockedOnlyBySeats reports whether a lack of seats is the only thing that can block a queue entry. That is not so if the
// entry lists a feature twice, or if its session holds a different number of seats of a requested feature. Such a request
// is refused when the client repeats it.
func (v *view) blockedOnlyBySeats(x lease.QueueEntry) bool {
	for i, it := range x.Items {
		held := v.held(x.Session, it.Feature)
		if held > 0 && held != it.Count || slices.ContainsFunc(x.Items[:i], func(y lease.Item) bool { return y.Feature == it.Feature }) {
			return false
		}
	}
	return true
}

// checkPolicy validates the grant at events[i], which may come from the queue, against the current policy.
func (s *queueStep) checkPolicy(i int, pool string) error {
	who, now := s.events[i].Principal, s.after.pools[pool]
	reserved := len(now.rulesFor(lease.RuleReserve, who)) > 0
	if len(now.rulesFor(lease.RuleExclude, who)) > 0 || now.notIncluded(who) && !reserved {
		return fmt.Errorf("policy: %v got %s and may not use it: %+v", who, pool, now.policy.Rules)
	}
	for _, limit := range now.rulesFor(lease.RuleMax, who) {
		held := now.heldBy(limit.Who)
		// Do not count seats that the command granted later. They may be reserved seats, to which the cap does not apply.
		for _, later := range s.events[i+1:] {
			if later.Kind == lease.Granted && matchesSubject(later.Principal, limit.Who) {
				held -= cost(later.Feature, later.Count, pool)
			}
		}
		if !reserved && held > max(limit.Seats, s.before.pools[pool].heldBy(limit.Who)) {
			return fmt.Errorf("policy: %v got %s, and %d are held in spite of %+v", who, pool, held, limit)
		}
	}
	return nil
}

// checkConservation checks that a pool is not overcommitted: its seats in use, set aside for jobs and reserved must fit in the
// pool. Only a license or policy change may cause or increase an overcommitment.
func (s *queueStep) checkConservation() error {
	switch s.cmd.(type) {
	case lease.InstallLicense, lease.ApplyPolicy:
		return nil
	}
	// When a job's lease ends, its seats are set aside for the job again, even if a policy reservation now needs them.
	rebooked := slices.ContainsFunc(s.events, func(e lease.Event) bool { return e.Kind == lease.Ended && s.ofJobs[e.Lease.ID] })
	for _, pool := range queueFeatures {
		if s.after.free(pool) < min(0, s.before.free(pool)) || !rebooked && s.after.unreserved(pool) < min(0, s.before.unreserved(pool)) {
			return fmt.Errorf("conservation: of %s %d seats are free and %d unreserved, before %d and %d", pool, s.after.free(pool), s.after.unreserved(pool), s.before.free(pool), s.before.unreserved(pool))
		}
	}
	return nil
}

// checkRefusal checks that a job is not refused the seats that were set aside for it, and that a cap or allow list refuses
// a request only if the reference model also refuses the request.
func (s *queueStep) checkRefusal() error {
	c, ok := s.cmd.(lease.Checkout)
	if !ok || s.reply.Refusal == nil || len(c.Items) != 1 || s.before.pools[c.Items[0].Feature] == nil {
		return nil
	}
	it, reason := c.Items[0], s.reply.Refusal.Reason
	pool := s.before.pools[it.Feature]
	claimed := slices.ContainsFunc(s.before.entries, func(x lease.QueueEntry) bool { return x.Aside && s.before.wants(x, it.Feature) > 0 })
	// Seats are set aside for jobs without naming a user, so the user's seat cap is checked only when the job starts. The job
	// may then have to wait until its user is below the cap.
	atCap := pool.expectedReason(c.Principal, it.Count) == lease.MaxReached || claimed && len(pool.rulesFor(lease.RuleMax, c.Principal)) > 0
	if reason == lease.InQueue && atCap {
		return nil
	}
	switch reason {
	case lease.NoSeats, lease.InQueue, lease.ReservedForOthers:
		for _, x := range s.before.bookings {
			l := x.Lines[0]
			kept := x.ID == c.Booking && s.before.now.Add(x.Remaining) > s.after.now && l.Feature == it.Feature && l.Count-l.Used >= it.Count
			if kept && !pool.notIncluded(c.Principal) && s.before.free(it.Feature) >= 0 {
				return fmt.Errorf("booking: the job of %+v was refused: %v", x, s.reply.Refusal)
			}
		}
	case lease.MaxReached, lease.NotIncluded:
		reclaimed := slices.ContainsFunc(s.events, func(e lease.Event) bool { return e.Kind == lease.Ended })
		capClaimed := reason == lease.MaxReached && claimed
		if want := pool.expectedReason(c.Principal, it.Count); want != reason && !reclaimed && !capClaimed {
			return fmt.Errorf("policy: %v, and the model says %q", s.reply.Refusal, want)
		}
	}
	return nil
}
