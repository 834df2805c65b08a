package sim

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// promises is the monitor's model of the earliest and latest time at which each lease and queue entry may end. The
// model is built from commands, responses and events. From the policy, it uses only the time limits and the overdraft.
// The model does not check which client gets a seat; see checkQueueOrder.
type promises struct {
	policy lease.Policy
	seats  map[string]int // licensed seats by feature
	over   map[string]int // licensed overdraft
	terms  map[lease.ID]term
	fences map[string]lease.Time // end of the fence after a restore, by feature
	// waiting holds the bookings in the wait queue, by ticket.
	waiting map[uint64]waitingBooking
	// The lived field sums how long the seats of each feature were in use, according to the log entries. The used field
	// holds the same sums according to the usage records.
	lived, used map[string]time.Duration
	// idle maps the ticket of each overdue queue entry to the time when the monitor first saw it past its deadline.
	idle map[uint64]lease.Time
	now  commandEffects
}

// waitingBooking is the request of a booking in the wait queue.
type waitingBooking struct {
	id   string
	item lease.Item
}

// term describes when a lease expires. A lease expires either after its session stops sending heartbeats, or at a fixed
// time.
type term struct {
	profile lease.Profile
	kind    termKind
	end     lease.Time
	revoked bool
}

type termKind int

const (
	ordinary  termKind = iota
	offered            // granted from the wait queue, but not yet collected by the client
	lingering          // checked in
	borrowed
	replaced // the lease missed its heartbeats, and another session took its place on a shared seat
)

// commandEffects holds what the monitor knows about the current command.
type commandEffects struct {
	ahead    []lease.Event           // all events of the command
	dues     map[lease.ID]lease.Time // expiration times before the command
	may      map[lease.ID]bool       // leases that the command may end early
	gaveUp   map[lease.SessionID]bool
	used     map[string]int        // seats in use before the command, by feature
	kept     map[uint32]lease.Time // by group of seats: how long a replaced lease keeps its seats in use
	restored bool
}

func newPromises() promises {
	return promises{
		seats: map[string]int{}, over: map[string]int{}, terms: map[lease.ID]term{},
		lived: map[string]time.Duration{}, used: map[string]time.Duration{}, idle: map[uint64]lease.Time{},
		fences: map[string]lease.Time{}, waiting: map[uint64]waitingBooking{},
	}
}

// begin prepares the model for a command. At the first command of an entry, begin also advances the model's cluster
// time.
func (m *monitor) begin(s *step) {
	dt := s.now.Sub(m.now)
	m.now = s.now
	h := commandEffects{dues: map[lease.ID]lease.Time{}, may: map[lease.ID]bool{}, gaveUp: map[lease.SessionID]bool{}, used: map[string]int{}}
	for id, x := range m.live {
		h.dues[id] = m.due(x)
		h.used[x.Feature] += x.Count
		m.promised.lived[x.Feature] += time.Duration(x.Count) * dt
	}
	m.promised.now = h
}

// ruleCommand updates the model's policy, license and lease terms from a command.
func (m *monitor) ruleCommand(l *raft.Log, pb *logv1.Command, r lease.Reply) {
	done := r.Refusal == nil
	h := &m.promised.now
	switch k := pb.Kind.(type) {
	case *logv1.Command_Checkout:
		if !done && r.Refusal.Reason == lease.InQueue {
			m.w.report.Queued++
			m.heard(k.Checkout.Session)
		}
		m.collected(r.Leases)
		for _, crashed := range k.Checkout.Replaces {
			m.succeeded(crashed, done && !r.Replayed)
		}
	case *logv1.Command_Borrow:
		m.borrowed(l, k.Borrow, r)
	case *logv1.Command_RenewBorrow:
		if done {
			m.lent(lease.ID(k.RenewBorrow.Ref.Id), time.Duration(k.RenewBorrow.Term))
		}
	case *logv1.Command_ReturnEarly:
		h.may[lease.ID(k.ReturnEarly.Ref.Id)] = done
	case *logv1.Command_RevokeBorrow:
		if id := lease.ID(k.RevokeBorrow.Id); done {
			h.may[id] = k.RevokeBorrow.AtOnce
			m.revoke(id)
		}
	case *logv1.Command_Kill:
		for _, ref := range k.Kill.Refs {
			id := lease.ID(ref.Id)
			h.may[id] = h.may[id] || done && m.promised.terms[id].kind != borrowed
			if done {
				m.revoke(id)
			}
		}
	case *logv1.Command_Requeue:
		m.requeued(l, k.Requeue, done)
	case *logv1.Command_Renew:
		if done {
			m.collected(r.Leases)
		}
	case *logv1.Command_Leave:
		h.gaveUp[sessionID(k.Leave.Session)] = done
	case *logv1.Command_MakeBooking:
		if done && !r.Replayed {
			m.w.report.Booked++
		}
	case *logv1.Command_HoldBooking:
		if c := k.HoldBooking.Booking; r.Place != nil && len(c.Items) > 0 {
			m.promised.waiting[r.Place.Ticket] = waitingBooking{c.Id, lease.Item{Feature: c.Items[0].Feature, Count: int(c.Items[0].Count)}}
		}
	case *logv1.Command_ApplyPolicy:
		if done && !r.PolicySame {
			m.w.report.Policies++
			m.promised.policy = policyOf(k.ApplyPolicy.Policy)
		}
	case *logv1.Command_InstallLicence:
		if done {
			if m.w.cfg.Ruled {
				m.w.report.Policies++
			}
			for _, x := range k.InstallLicence.Licence.Entitlements {
				m.promised.seats[x.Feature] = int(x.Count)
				m.promised.over[x.Feature] = int(x.Overdraft)
			}
		}
	case *logv1.Command_Restore:
		if done {
			h.restored = true
			m.forgetRequestsAfter(k.Restore.BackupIndex)
			m.w.report.Restored++
			m.epochIndex = l.Index
			m.epochTerm = l.Term
			m.epochStart = m.now
		}
	}
}

// policyOf extracts the seat counts and times of a policy's rules from a log entry.
func policyOf(x *logv1.Policy) (p lease.Policy) {
	for _, r := range x.Rules {
		p.Rules = append(p.Rules, lease.Rule{
			Kind: lease.RuleKind(r.Kind), Feature: r.Feature,
			Seats: int(r.Seats), Time: time.Duration(r.Time), Grace: time.Duration(r.Grace),
		})
	}
	return p
}

// find returns the first rule of kind k for a feature, or nil.
func (r *promises) find(k lease.RuleKind, feature string) *lease.Rule {
	for i := range r.policy.Rules {
		if x := &r.policy.Rules[i]; x.Kind == k && x.Feature == feature {
			return x
		}
	}
	return nil
}

// most returns how many seats of a feature may be in use, including overdraft.
func (r *promises) most(feature string) int {
	allowed := 0
	if x := r.find(lease.RuleMaxOverdraft, feature); x != nil {
		allowed = min(x.Seats, r.over[feature])
	}
	return r.seats[feature] + allowed
}

// newTerm returns the expiry conditions of a lease that is granted now.
func (m *monitor) newTerm(feature string) term {
	t := term{profile: m.profiles[feature]}
	if x := m.promised.find(lease.RuleProfile, feature); x != nil {
		t.profile = lease.Profile{Lifespan: x.Time, Grace: x.Grace}
	}
	return t
}

// heard records a heartbeat from a session.
func (m *monitor) heard(s *logv1.SessionRef) {
	a := m.account(s)
	a.renewed = m.now
	a.rev++
}

// collected records that a client has received the leases that were granted to it while it waited in the queue.
func (m *monitor) collected(list []lease.Lease) {
	for _, x := range list {
		if t, ok := m.promised.terms[x.ID]; ok && t.kind == offered {
			t.kind = ordinary
			m.promised.terms[x.ID] = t
		}
	}
}

func (m *monitor) borrowed(l *raft.Log, c *logv1.Borrow, r lease.Reply) {
	if r.Refusal != nil || r.Replayed || len(r.Leases) == 0 {
		return
	}
	m.w.report.Borrowed++
	id := r.Leases[0].ID
	_, held := m.live[id]
	m.numbered(l, c.Session).renewed = m.now
	m.collected(r.Leases)
	m.granted(l, r)
	if t := m.promised.terms[id]; held && t.kind == ordinary { // the holder already relies on the current TTL and grace period
		t.end = m.now.Add(t.profile.Lifespan + t.profile.Grace)
		m.promised.terms[id] = t
	}
	m.lent(id, time.Duration(c.Term))
}

// lent records that a borrower was told that it may use a lease for the given
// duration.
func (m *monitor) lent(id lease.ID, d time.Duration) {
	t := m.promised.terms[id]
	t.kind = borrowed
	t.end = max(t.end, m.now.Add(d))
	m.promised.terms[id] = t
}

func (m *monitor) revoke(id lease.ID) {
	if t, ok := m.promised.terms[id]; ok && t.kind == borrowed {
		t.revoked = true
		m.promised.terms[id] = t
	}
}

// checkedIn records the leases that a check-in releases. A released lease may keep its seat in use for the policy's
// linger time.
func (m *monitor) checkedIn(c *logv1.CheckIn) {
	s := sessionID(c.Session)
	named := func(id lease.ID) bool {
		return slices.ContainsFunc(c.Refs, func(r *logv1.Ref) bool { return r.Id == uint64(id) })
	}
	for id, x := range m.live {
		t := m.promised.terms[id]
		if x.Session != s {
			continue
		}
		mine := c.Close || len(c.Refs) == 0 || named(id)
		if t.kind == offered && mine {
			t.kind = ordinary
		}
		if t.kind == ordinary && mine { // a borrowed lease is returned with its borrow token instead
			m.returned = append(m.returned, id)
			linger := m.promised.find(lease.RuleLinger, x.Feature)
			if t.kind == ordinary && linger != nil && linger.Time > 0 {
				t.kind = lingering
				t.end = m.now.Add(linger.Time)
			} else {
				m.promised.now.may[id] = true
			}
		}
		m.promised.terms[id] = t
	}
}

// succeeded records that a checkout names a session as crashed. The leases that the session would have to renew may end at once,
// without lingering. They must end if the checkout was granted, unless a restore has made the cluster forget the session's last run.
func (m *monitor) succeeded(crashed *logv1.SessionRef, granted bool) {
	s := sessionID(crashed)
	for id, x := range m.live {
		if kind := m.promised.terms[id].kind; x.Session != s || kind != ordinary && kind != offered {
			continue
		}
		m.promised.now.may[id] = true
		if granted && (m.w.report.Restored == 0 || crashed.Incarnation == m.session(s).incarnation) {
			m.w.report.Succeeded++
			m.returned = append(m.returned, id)
		}
	}
}

// grantedFromQueue records a lease that was granted from the wait queue instead of in response to a request.
func (m *monitor) grantedFromQueue(l *raft.Log, e lease.Event, v *view) {
	x := lease.Lease{Ref: e.Lease, Feature: e.Feature, Count: e.Count, Session: e.Session, Principal: e.Principal}
	if i := slices.IndexFunc(v.leases, func(y lease.Lease) bool { return y.ID == x.ID }); i >= 0 {
		x = v.leases[i]
		m.session(x.Session).rev = x.Rev
	}
	x.Deadline = 0 // the client has not been told a deadline yet
	m.fresh(l, x)
	m.live[x.ID] = x
	t := m.promised.terms[x.ID]
	if t.revoked {
		return // a restore kept the lease for a borrower
	}
	m.w.report.Offered++
	t.kind = offered
	t.end = m.now.Add(t.profile.Lifespan)
	m.promised.terms[x.ID] = t
}

// checkLeaseEnd checks that a lease ended for a valid reason: it expired, or a command was allowed to end it.
func (m *monitor) checkLeaseEnd(e lease.Event) {
	h := &m.promised.now
	t := m.promised.terms[e.Lease.ID]
	m.promised.used[e.Feature] += time.Duration(e.Count) * e.At.Sub(e.Start)
	due, known := h.dues[e.Lease.ID]
	switch {
	case !known, h.restored, h.may[e.Lease.ID], m.now >= min(due, m.dueOf(e.Session, t)):
	case t.kind == offered && h.gaveUp[e.Session]:
	case t.kind == lingering && m.regranted(e):
	case t.kind == lingering && h.used[e.Feature] > m.promised.seats[e.Feature]+m.promised.over[e.Feature]: // the license has shrunk
	case e.Release == lease.ReleasedMissedHeartbeat && m.coveredByOther(e, due):
	default:
		m.w.fail("L4", "lease %d of %s ended (%s) %v too early; kind %d", e.Lease.ID, e.Feature, e.Release, due.Sub(m.now), t.kind)
	}
}

// checkReplaced checks the leases whose place on a shared seat was taken by another session of the same user and host.
// A lease may be replaced only after it has missed its heartbeats. The seat must then stay in use for as long as the
// old holder may still rely on it.
func (m *monitor) checkReplaced(s *step) {
	m.promised.now.kept = map[uint32]lease.Time{}
	for _, x := range s.view.leases {
		t, known := m.promised.terms[x.ID]
		mayLinger := known && (t.kind == ordinary || t.kind == replaced)
		if x.State != lease.Lingering || !mayLinger {
			continue
		}
		if t.kind == ordinary {
			deadline := m.session(x.Session).renewed.Add(t.profile.Lifespan)
			joined := slices.ContainsFunc(s.events, func(e lease.Event) bool {
				return e.Kind == lease.Granted && e.Feature == x.Feature && sameClient(e.Principal, x.Principal)
			})
			t.end = m.due(x)
			if m.now < deadline || !joined || x.Deadline < t.end {
				m.w.fail("L4", "lease %d of %s was replaced %v before its deadline; its seat is kept until %v, but its holder may rely on it until %v",
					x.ID, x.Feature, deadline.Sub(m.now), x.Deadline, t.end)
			}
			m.w.report.Replaced++
		}
		t.kind = replaced
		t.end = max(t.end, x.Deadline)
		m.promised.terms[x.ID] = t
		m.promised.now.kept[x.Charge] = t.end
	}
}

// coveredByOther reports whether the event's lease may end early because another replaced lease keeps the same seat in
// use until the given time.
func (m *monitor) coveredByOther(e lease.Event, due lease.Time) bool {
	return m.promised.now.kept[e.Charge] >= due
}

// regranted reports whether a lease ended during its linger time because the same user checked out the seat again from
// the same host.
func (m *monitor) regranted(e lease.Event) bool {
	return slices.ContainsFunc(m.promised.now.ahead, func(g lease.Event) bool {
		return g.Kind == lease.Granted && g.Feature == e.Feature && sameClient(g.Principal, e.Principal)
	})
}

// afterRestore loads the policy, license and leases of a restored backup into the model. A lease that
// has ended must not reappear, unless it keeps the seats of an offline borrower in use.
func (m *monitor) afterRestore(s *step) {
	m.promised.policy = s.policy
	for _, p := range s.view.pools {
		m.promised.seats[p.Feature] = p.Total
		m.promised.over[p.Feature] = p.LicensedOverdraft
	}
	fence := func(feature string, p lease.Profile) {
		m.promised.fences[feature] = max(m.promised.fences[feature], m.now.Add(p.Lifespan+p.Grace))
	}
	for feature, p := range m.profiles {
		fence(feature, p)
	}
	for id, x := range m.live {
		fence(x.Feature, m.promised.terms[id].profile)
	}
	m.promised.fences["draft"] = max(m.promised.fences["draft"], m.promised.fences["units"])
	m.promised.fences["units"] = m.promised.fences["draft"]
	for _, x := range s.view.leases {
		t := m.promised.terms[x.ID]
		if _, known := m.live[x.ID]; !known {
			if x.State != lease.Quarantined {
				m.w.fail("U1", "a restore revived lease %d of %s, which had ended", x.ID, x.Feature)
			}
			t = term{kind: borrowed, end: x.Deadline, revoked: true}
		}
		if t.kind == offered {
			t.kind = ordinary
		}
		m.promised.terms[x.ID] = t
		if t.kind == ordinary {
			a := m.session(x.Session)
			a.renewed = m.now
		}
		m.session(x.Session).rev = x.Rev
	}
	clear(m.promised.idle)
}

// late returns how much time has passed since a deadline, counting only the time under the current leader. Time under
// earlier leaders does not count, because a leader's pending proposals are lost when its leadership ends.
func (m *monitor) late(due lease.Time) time.Duration { return m.now.Sub(max(due, m.epochStart)) }

// maxReclaimDelay is how long a leader may take to remove an expired lease or queue entry, in cluster time. In the
// worst case, the leader has just proposed other expirations and waits three tick intervals for them to commit. The
// leader then waits one interval for its timer, and up to three more to commit a Tick command. Only after these waits
// does the leader propose the new expiration. Cluster time never runs faster than the leader's clock, so the waits add
// up to at most seven tick intervals. Committing the expiration advances cluster time by at most MaxStep more. A new
// leader looks for expirations one tick after it takes over.
const maxReclaimDelay = 7*cluster.DefaultTick + cluster.MaxStep

// fenceHolds checks invariant D1: after a restore, no lease is granted while checkouts are blocked. The check ignores
// leases that the restore creates to protect borrowed seats.
func (m *monitor) fenceHolds(l *raft.Log, s *step) {
	for _, e := range s.events {
		if end := m.promised.fences[e.Feature]; e.Kind == lease.Granted && m.now < end && !m.promised.terms[e.Lease.ID].revoked {
			m.w.fail("D1", "entry %d: lease %d was granted %v before checkouts were allowed again after a restore", l.Index, e.Lease.ID, end.Sub(m.now))
		}
	}
}

// bookingsServed checks invariant Q1: a booking that leaves the wait queue without a refusal has the seats that it
// requested.
func (m *monitor) bookingsServed(l *raft.Log, s *step) {
	for _, e := range s.events {
		asked, waited := m.promised.waiting[e.Ticket]
		if e.Kind != lease.Dequeued || !waited {
			continue
		}
		delete(m.promised.waiting, e.Ticket)
		if e.Reason != "" {
			continue
		}
		m.w.report.BookedAfterWait++
		if !slices.ContainsFunc(s.view.bookings, func(x lease.Booking) bool {
			return x.ID == asked.id && x.Lines[0].Feature == asked.item.Feature && x.Lines[0].Count == asked.item.Count
		}) {
			m.w.fail("Q1", "entry %d: booking %s was served from the queue and does not have %+v", l.Index, asked.id, asked.item)
		}
	}
}

// checkQueueDeadlines checks that each queue entry is removed soon after its deadline.
func (m *monitor) checkQueueDeadlines(l *raft.Log, v *view) {
	for _, x := range v.places {
		since, known := m.promised.idle[x.Ticket]
		switch {
		case x.Remaining > 0:
			delete(m.promised.idle, x.Ticket)
		case !known:
			m.promised.idle[x.Ticket] = m.now
		case m.late(since) > maxReclaimDelay:
			m.w.fail("L7", "entry %d: queue entry %d is %v past its deadline", l.Index, x.Ticket, m.now.Sub(since))
		}
	}
}
