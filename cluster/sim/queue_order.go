package sim

import (
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/lease"
)

// checkQueueOrder checks invariant Q2: a grant leaves enough free seats for the earlier waiters. The exceptions are
// those of the manual. The check covers each feature that has a single pool of unshared and unreserved seats.
func (m *monitor) checkQueueOrder(l *raft.Log, s *step) {
	before := m.previous
	m.previous = s.view
	if m.promised.now.restored || s.command.GetCheckout().GetBooking() != "" {
		return
	}
	for _, grant := range s.events {
		if grant.Kind != lease.Granted {
			continue
		}
		pool, plain := s.plainPool(grant.Feature)
		if !plain || s.reusesLingeringSeat(grant) {
			continue
		}
		claimed := s.claimedAhead(&before, grant, pool.Total+pool.OverdraftAllowed)
		if claimed == 0 {
			continue
		}
		if free := pool.Total + pool.OverdraftAllowed - pool.InUse - pool.Booked; free < claimed {
			m.w.fail("Q2", "entry %d: lease %d of %s overtook waiters that need %d seats, and left %d free; the queue was %+v",
				l.Index, grant.Lease.ID, grant.Feature, claimed, free, before.places)
		}
	}
}

// plainPool returns the pool of a feature, and whether checkQueueOrder covers the feature.
func (s *step) plainPool(feature string) (lease.PoolStatus, bool) {
	pools := slices.DeleteFunc(slices.Clone(s.view.pools), func(p lease.PoolStatus) bool { return p.Feature != feature })
	reserves := func(r lease.Rule) bool { return r.Kind == lease.RuleReserve && r.Feature == feature }
	if len(pools) != 1 || slices.ContainsFunc(s.policy.Rules, reserves) {
		return lease.PoolStatus{}, false
	}
	return pools[0], pools[0].Share.By == 0 && pools[0].Draw.Of == ""
}

func (s *step) reusesLingeringSeat(grant lease.Event) bool {
	return slices.ContainsFunc(s.events, func(e lease.Event) bool {
		return e.Release == lease.ReleasedLingerOver && e.Feature == grant.Feature && sameClient(e.Principal, grant.Principal)
	})
}

// claimedAhead returns how many seats a grant must leave for the requests that waited before and after the command.
func (s *step) claimedAhead(before *view, grant lease.Event, seats int) (claimed int) {
	own := s.turnOf(before, grant)
	leases := slices.Concat(before.leases, s.view.leases)
	for _, x := range s.view.places {
		old := slices.IndexFunc(before.places, func(y lease.QueueEntry) bool { return y.Ticket == x.Ticket })
		if !comesBefore(x, own) || s.needsSeatsOf(x, grant, leases) {
			break
		}
		if old < 0 || before.places[old].Aside || x.Aside {
			continue
		}
		if need := stillNeeded(x, grant.Feature, leases); need <= seats-keptPast(s.now.Add(x.Remaining), grant.Feature, leases) {
			claimed += need
		}
	}
	return claimed
}

// turnOf returns the earliest position in the queue from which a grant can have been made.
func (s *step) turnOf(before *view, grant lease.Event) lease.QueueEntry {
	own := lease.QueueEntry{Ticket: math.MaxUint64}
	for _, g := range s.policy.Groups {
		if g.Name == urgent.Name && slices.Contains(g.Members, personOf(grant.Principal.User)) {
			own.Priority = g.Priority
		}
	}
	for _, x := range before.places {
		if x.Session == grant.Session && comesBefore(x, own) {
			own = x
		}
	}
	return own
}

func comesBefore(x, y lease.QueueEntry) bool {
	return x.Priority > y.Priority || x.Priority == y.Priority && x.Ticket < y.Ticket
}

// needsSeatsOf reports whether a waiter may need other seats that the session of a grant holds. The session may then
// overtake that waiter and all later ones.
func (s *step) needsSeatsOf(x lease.QueueEntry, grant lease.Event, leases []lease.Lease) bool {
	return slices.ContainsFunc(leases, func(l lease.Lease) bool {
		competes := func(it lease.Item) bool { return s.payerOf(it.Feature) == s.payerOf(l.Feature) }
		return l.Session == grant.Session && l.ID != grant.Lease.ID && slices.ContainsFunc(x.Items, competes)
	})
}

// payerOf returns the license tokens or the suite that a feature costs, or else the feature itself.
func (s *step) payerOf(feature string) string {
	for _, p := range s.view.pools {
		if p.Feature == feature && p.Draw.Of != "" {
			return p.Draw.Of
		}
	}
	return feature
}

// stillNeeded returns how many seats of a feature a waiter asks for, or 0 if its session holds them.
func stillNeeded(x lease.QueueEntry, feature string, leases []lease.Lease) int {
	held := slices.ContainsFunc(leases, func(l lease.Lease) bool { return l.Session == x.Session && l.Feature == feature })
	at := slices.IndexFunc(x.Items, func(it lease.Item) bool { return it.Feature == feature })
	if held || at < 0 {
		return 0
	}
	return x.Items[at].Count
}

// keptPast returns how many seats of a feature are borrowed, quarantined or lingering beyond a deadline.
func keptPast(deadline lease.Time, feature string, leases []lease.Lease) (seats int) {
	counted := map[lease.ID]bool{}
	for _, l := range leases {
		fixed := l.State == lease.Borrowed || l.State == lease.Quarantined || l.State == lease.Lingering
		if !fixed || l.Deadline <= deadline || counted[l.ID] {
			continue
		}
		counted[l.ID] = true
		if l.Feature == feature {
			seats += l.Count
		} else if l.Drawn != nil && l.Drawn.Feature == feature {
			seats += l.Drawn.Seats
		}
	}
	return seats
}
