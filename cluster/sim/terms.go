package sim

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// promises is the monitor's account of when each lease and place may end and must have ended, made
// from commands, answers and events. Of a policy it reads only times and overdraft: who gets a seat
// does not depend on faults, and the model in package lease judges it.
type promises struct {
	policy lease.Policy
	seats  map[string]int // licensed
	over   map[string]int // licensed overdraft
	terms  map[lease.ID]term
	fences map[string]lease.Time // by feature: no grant before it, after a restore
	// waiting are the bookings that wait in the queue, by ticket.
	waiting map[uint64]waitingBooking
	// lived is the seat time of each feature as the entries show it, used what the usage
	// records say.
	lived, used map[string]time.Duration
	// idle are places whose deadline has passed, since when.
	idle map[uint64]lease.Time
	now  happened
}

// waitingBooking is what a booking in the queue has asked for.
type waitingBooking struct {
	id   string
	item lease.Item
}

// term is how a lease ends: by its session's silence, or at a fixed time.
type term struct {
	profile lease.Profile
	kind    termKind
	end     lease.Time
	revoked bool
}

type termKind int

const (
	ordinary  termKind = iota
	offered            // from the queue, and not collected
	lingering          // checked in
	borrowed
	replaced // not heard, and another has its place on a shared seat
)

// happened is what one command did.
type happened struct {
	ahead    []lease.Event           // all of the command
	dues     map[lease.ID]lease.Time // before the command
	may      map[lease.ID]bool       // leases that the command may end early
	gaveUp   map[lease.SessionID]bool
	kept     map[uint32]lease.Time // by charge: until when a lease that was replaced keeps its seats
	restored bool
}

func newPromises() promises {
	return promises{
		seats: map[string]int{}, over: map[string]int{}, terms: map[lease.ID]term{},
		lived: map[string]time.Duration{}, used: map[string]time.Duration{}, idle: map[uint64]lease.Time{},
		fences: map[string]lease.Time{}, waiting: map[uint64]waitingBooking{},
	}
}

// begin makes ready for a command, the first of an entry with the time that it moves.
func (m *monitor) begin(s *step) {
	dt := s.now.Sub(m.now)
	m.now = s.now
	h := happened{dues: map[lease.ID]lease.Time{}, may: map[lease.ID]bool{}, gaveUp: map[lease.SessionID]bool{}}
	for id, x := range m.live {
		h.dues[id] = m.due(x)
		m.promised.lived[x.Feature] += time.Duration(x.Count) * dt
	}
	m.promised.now = h
}

// ruleCommand notes what a command says about rules and about how leases end.
func (m *monitor) ruleCommand(l *raft.Log, pb *logv1.Command, r lease.Reply) {
	done, h := r.Refusal == nil, &m.promised.now
	switch k := pb.Kind.(type) {
	case *logv1.Command_Checkout:
		if !done && r.Refusal.Reason == lease.InQueue {
			m.w.report.Queued++
			m.heard(k.Checkout.Session)
		}
		m.collected(r.Leases)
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
				m.promised.seats[x.Feature], m.promised.over[x.Feature] = int(x.Count), int(x.Overdraft)
			}
		}
	case *logv1.Command_Restore:
		if done {
			h.restored = true
			m.w.report.Restored++
			m.epochIndex, m.epochTerm, m.looks = l.Index, l.Term, m.now
		}
	}
}

// policyOf reads the amounts of a policy from the log.
func policyOf(x *logv1.Policy) (p lease.Policy) {
	for _, r := range x.Rules {
		p.Rules = append(p.Rules, lease.Rule{
			Kind: lease.RuleKind(r.Kind), Feature: r.Feature,
			Seats: int(r.Seats), Time: time.Duration(r.Time), Grace: time.Duration(r.Grace),
		})
	}
	return p
}

// find gives the first rule of the kind about a feature; nil: none.
func (r *promises) find(k lease.RuleKind, feature string) *lease.Rule {
	for i := range r.policy.Rules {
		if x := &r.policy.Rules[i]; x.Kind == k && x.Feature == feature {
			return x
		}
	}
	return nil
}

// most is how many seats of a feature may be charged.
func (r *promises) most(feature string) int {
	allowed := 0
	if x := r.find(lease.RuleMaxOverdraft, feature); x != nil {
		allowed = min(x.Seats, r.over[feature])
	}
	return r.seats[feature] + allowed
}

// newTerm is how a lease ends that is granted now.
func (m *monitor) newTerm(feature string) term {
	t := term{profile: m.profiles[feature]}
	if x := m.promised.find(lease.RuleProfile, feature); x != nil {
		t.profile = lease.Profile{Lifespan: x.Time, Grace: x.Grace}
	}
	return t
}

// heard notes a heartbeat that shows no leases.
func (m *monitor) heard(s *logv1.SessionRef) {
	a := m.account(s)
	a.renewed = m.now
	a.rev++
}

// collected notes that leases are their session's from now on.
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
	if t := m.promised.terms[id]; held && t.kind == ordinary { // its holder believed that already
		t.end = m.now.Add(t.profile.Lifespan + t.profile.Grace)
		m.promised.terms[id] = t
	}
	m.lent(id, time.Duration(c.Term))
}

// lent notes that the holder of a lease was told that it may use it for so long.
func (m *monitor) lent(id lease.ID, d time.Duration) {
	t := m.promised.terms[id]
	t.kind, t.end = borrowed, max(t.end, m.now.Add(d))
	m.promised.terms[id] = t
}

func (m *monitor) revoke(id lease.ID) {
	if t, ok := m.promised.terms[id]; ok && t.kind == borrowed {
		t.revoked = true
		m.promised.terms[id] = t
	}
}

// checkedIn notes what a check-in gives back: it may linger.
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
		if t.kind == ordinary && mine { // what is borrowed its token gives back
			m.returned = append(m.returned, id)
			linger := m.promised.find(lease.RuleLinger, x.Feature)
			if t.kind == ordinary && linger != nil && linger.Time > 0 {
				t.kind, t.end = lingering, m.now.Add(linger.Time)
			} else {
				m.promised.now.may[id] = true
			}
		}
		m.promised.terms[id] = t
	}
}

// foundOut notes a lease that was granted while nobody asked: from the queue.
func (m *monitor) foundOut(l *raft.Log, e lease.Event, v *view) {
	x := lease.Lease{Ref: e.Lease, Feature: e.Feature, Count: e.Count, Session: e.Session, Principal: e.Principal}
	if i := slices.IndexFunc(v.leases, func(y lease.Lease) bool { return y.ID == x.ID }); i >= 0 {
		x = v.leases[i]
		m.session(x.Session).rev = x.Rev
	}
	x.Deadline = 0 // its client was shown none
	m.fresh(l, x)
	m.live[x.ID] = x
	t := m.promised.terms[x.ID]
	if t.revoked {
		return // a restore kept it for a borrower
	}
	m.w.report.Offered++
	t.kind, t.end = offered, m.now.Add(t.profile.Lifespan)
	m.promised.terms[x.ID] = t
}

// endedRightly judges the end of a lease by what may end it: its time, or a command.
func (m *monitor) endedRightly(e lease.Event) {
	h, t := &m.promised.now, m.promised.terms[e.Lease.ID]
	m.promised.used[e.Feature] += time.Duration(e.Count) * e.At.Sub(e.Start)
	due, known := h.dues[e.Lease.ID]
	switch {
	case !known, h.restored, h.may[e.Lease.ID], m.now >= min(due, m.dueOf(e.Session, t)):
	case t.kind == offered && h.gaveUp[e.Session]:
	case t.kind == lingering && m.takenUp(e):
	case e.Release == lease.ReleasedMissedHeartbeat && m.stoodFor(e, due):
	default:
		m.w.fail("L4", "lease %d of %s ended (%s) %v before its time; kind %d", e.Lease.ID, e.Feature, e.Release, due.Sub(m.now), t.kind)
	}
}

// silenced notes who lost the place on a shared seat to another session of the same user at the same host: only who was
// not heard in time. The seat stays charged for as long as somebody may believe in it.
func (m *monitor) silenced(s *step) {
	m.promised.now.kept = map[uint32]lease.Time{}
	for _, x := range s.view.leases {
		t, known := m.promised.terms[x.ID]
		if x.State != lease.Lingering || !known || t.kind != ordinary && t.kind != replaced {
			continue
		}
		if t.kind == ordinary {
			deadline := m.session(x.Session).renewed.Add(t.profile.Lifespan)
			joined := slices.ContainsFunc(s.events, func(e lease.Event) bool {
				return e.Kind == lease.Granted && e.Feature == x.Feature && e.Principal.User == x.Principal.User && e.Principal.Host == x.Principal.Host
			})
			if t.end = m.due(x); m.now < deadline || !joined || x.Deadline < t.end {
				m.w.fail("L4", "lease %d of %s was replaced %v before its deadline; its seat is kept until %v, and may be believed in until %v", x.ID, x.Feature, deadline.Sub(m.now), x.Deadline, t.end)
			}
			m.w.report.Replaced++
		}
		t.kind, t.end = replaced, max(t.end, x.Deadline)
		m.promised.terms[x.ID] = t
		m.promised.now.kept[x.Charge] = t.end
	}
}

// stoodFor says whether a lease that was replaced ended early because another one keeps its seat charged for as long.
func (m *monitor) stoodFor(e lease.Event, due lease.Time) bool {
	return m.promised.now.kept[e.Charge] >= due
}

// takenUp says whether a lingering seat ends by the command that grants it to the same
// principal again.
func (m *monitor) takenUp(e lease.Event) bool {
	return slices.ContainsFunc(m.promised.now.ahead, func(g lease.Event) bool {
		return g.Kind == lease.Granted && g.Feature == e.Feature && g.Principal == e.Principal
	})
}

// afterRestore takes over what a restored backup brought: policy, licence, and which
// leases there are. Nothing may come back that ended, but what is kept for borrowers.
func (m *monitor) afterRestore(s *step) {
	m.promised.policy = s.policy
	for _, p := range s.view.pools {
		m.promised.seats[p.Feature], m.promised.over[p.Feature] = p.Total, p.LicensedOverdraft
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
				m.w.fail("U1", "a restore brought lease %d of %s back, which had ended", x.ID, x.Feature)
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

// late is how long ago in the current epoch something was due. An epoch that ends takes with
// it what its leader proposed, and the next one looks anew.
func (m *monitor) late(due lease.Time) time.Duration { return m.now.Sub(max(due, m.looks)) }

// soon is how much of an epoch's time may pass until a thing that is due is ended. As it
// falls due, the leader's expirer may have just proposed what was due before, which it waits
// for no longer than three ticks; then its ticker comes, within a tick; if nothing was
// committed since, it lets time move, and waits for that as long; then it sees the thing and
// queues its end. Cluster time is not faster than the leader's clock, so that was at most
// seven ticks later. What is stamped before the thing's end was stamped by then; the stamp of
// its own entry is at most one step after the last one that was committed. An epoch's first
// look comes a tick after its beginning.
const soon = 7*cluster.DefaultTick + cluster.MaxStep

// fenceHolds checks D1: after a restore nothing is granted before the fence lifts, except what the
// restore itself keeps for borrowers.
func (m *monitor) fenceHolds(l *raft.Log, s *step) {
	for _, e := range s.events {
		if end := m.promised.fences[e.Feature]; e.Kind == lease.Granted && m.now < end && !m.promised.terms[e.Lease.ID].revoked {
			m.w.fail("D1", "entry %d: lease %d was granted %v before the fence lifts", l.Index, e.Lease.ID, end.Sub(m.now))
		}
	}
}

// bookingsServed checks Q1: a booking that leaves the queue without a refusal has the seats that it asked for.
func (m *monitor) bookingsServed(l *raft.Log, s *step) {
	for _, e := range s.events {
		asked, waited := m.promised.waiting[e.Ticket]
		if e.Kind != lease.Dequeued || !waited {
			continue
		}
		if delete(m.promised.waiting, e.Ticket); e.Reason != "" {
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

// placesEnd checks that a place does not outlive its deadline.
func (m *monitor) placesEnd(l *raft.Log, v *view) {
	for _, x := range v.places {
		since, known := m.promised.idle[x.Ticket]
		switch {
		case x.Remaining > 0:
			delete(m.promised.idle, x.Ticket)
		case !known:
			m.promised.idle[x.Ticket] = m.now
		case m.late(since) > soon:
			m.w.fail("L7", "entry %d: place %d in the queue is %v past its deadline", l.Index, x.Ticket, m.now.Sub(since))
		}
	}
}
