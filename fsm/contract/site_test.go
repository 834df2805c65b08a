package contract

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// A setup says how a history runs.
type setup struct {
	logVersion uint32
	// extraSeats is added to each count in the documents that the ledger gets. The checker does not know about it.
	extraSeats int
	// onFault, if set, gets each fault, and the history continues.
	onFault func(rule)
	// onEvent, if set, gets each kind of event that occurs.
	onEvent func(string)
	// onDenial, if set, gets each denied checkout.
	onDenial func(*checker, request)
}

// A site sends commands to a ledger, and shows the results to the checker.
type site struct {
	setup
	evaluator
	ledger  *lease.Ledger
	index   uint64
	now     lease.Time
	wall    time.Time
	refs    map[uint64]lease.Ref
	log     []string
	applied []applied
}

func (u setup) run(r *proptest.Run) {
	s := u.newSite(r)
	newHistory(r, s).play(80)
}

func (u setup) newSite(r *proptest.Run) *site {
	s := &site{setup: u, ledger: lease.NewLedger(), wall: day(0).time(), refs: map[uint64]lease.Ref{}}
	s.evaluator = newEvaluator(1, func(event string, occurred bool) {
		if occurred && u.onEvent != nil {
			u.onEvent(event)
		}
	})
	r.DescribeWith(s.describe)
	must(s.ledger.SetLogVersion(u.logVersion))
	s.ledger.Advance(s.now, lease.DateOf(s.wall))
	s.mustApply(lease.RotateBorrowKey{Kid: "key", Public: [32]byte{1}, Seed: [32]byte{2}})
	return s
}

func must(err error) { proptest.Require(err == nil, "unexpected error: %v", err) }

func (s *site) apply(cmd lease.Command) lease.Reply {
	s.index++
	s.applied = append(s.applied, applied{cmd, s.now, s.wall})
	return s.ledger.Apply(s.index, cmd)
}

func (s *site) mustApply(cmd lease.Command) lease.Reply {
	reply := s.apply(cmd)
	proptest.Require(reply.Refusal == nil, "%T was refused: %v", cmd, reply.Refusal)
	return reply
}

func (s *site) verify() { must(s.ledger.Check()) }

func (s *site) logf(format string, args ...any) {
	s.log = append(s.log, fmt.Sprintf(format, args...))
}

type keyPair struct{ private, public string }

var vendorKeys = sync.OnceValue(func() map[string]keyPair {
	keys := map[string]keyPair{}
	for _, name := range []string{"acme", "zeta"} {
		private, public, err := license.GenerateKey(name)
		must(err)
		keys[name] = keyPair{private, public}
	}
	return keys
})

func (s *site) install(event string, d *document) {
	s.logf("install %s: %s", event, d)
	given := d.clone()
	given.each(func(e *entry) { e.resize(s.extraSeats) })
	s.mustApply(lease.InstallLicense{License: given.signed(), Replace: slices.ContainsFunc(s.docs, d.sameLicense)})
	s.change(append(without(s.docs, d.sameLicense), d), s.today)
}

func (s *site) remove(d *document) {
	s.logf("remove %s", d.id)
	s.mustApply(lease.RemoveLicense{Tenant: d.tenant, Vendor: d.vendor, ID: d.id})
	s.change(without(s.docs, d.sameLicense), s.today)
}

func (s *site) change(docs []*document, today day) {
	s.show(func(c *contract) { c.update(docs, today) }, (*checker).changed)
	s.verify()
	s.sendHeartbeats()
}

func (s *site) applyPolicy(tenant string, overdraft int, linger bool) {
	s.logf("policy of %s: max_overdraft %d, linger %t", tenant, overdraft, linger)
	policy := lease.Policy{Tenant: tenant}
	for _, name := range slices.Concat(features, []string{"studio", "atelier", tokenFeature}) {
		if overdraft > 0 {
			policy.Rules = append(policy.Rules, lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: name, Seats: overdraft})
		}
	}
	if linger {
		policy.Rules = append(policy.Rules, lease.Rule{Kind: lease.RuleLinger, Time: time.Hour})
	}
	s.mustApply(lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion})
	s.show(func(c *contract) { c.maxOverdraft[tenant] = overdraft }, (*checker).unchanged)
}

func sessionRef(session int) lease.SessionRef {
	ref := lease.SessionRef{Digest: lease.SecretDigest{1}}
	binary.BigEndian.PutUint64(ref.ID[:], uint64(session))
	return ref
}

func (s *site) ask(q request) {
	who := s.principal(q.session, q.user, q.host)
	item := lease.Item{Feature: q.feature, Count: q.seats, Accept: lease.Accept{Keys: q.vendor, Variant: q.edition}}
	if q.version > 0 {
		item.Version = fmt.Sprintf("%d.0", q.version)
	}
	var cmd lease.Command = lease.Checkout{Tenant: q.tenant, Session: sessionRef(q.session), Principal: who, Items: []lease.Item{item}}
	if q.borrow {
		cmd = lease.Borrow{Tenant: q.tenant, Session: sessionRef(q.session), Principal: who, Item: item, For: 48 * time.Hour}
	}
	reply := s.apply(cmd)
	if reply.Refusal != nil {
		s.logf("%s: denied, %s", q, reply.Refusal.Message)
		if s.onDenial != nil && !q.borrow {
			s.onDenial(s.checker, q)
		}
		s.show(nil, func(c *checker, list []listing) { c.denied(q, list) })
		return
	}
	granted := listingOf(reply.Leases[0])
	s.logf("%s: granted %s", q, granted)
	s.refs[granted.id] = reply.Leases[0].Ref
	s.show(nil, func(c *checker, list []listing) { c.granted(q, granted.id, list) })
}

func (s *site) release(p *program) {
	s.logf("%s: released", p.request)
	id := p.listed.id
	if p.borrow {
		s.mustApply(lease.ReturnEarly{Ref: s.refs[id]})
	} else {
		s.mustApply(lease.CheckIn{Session: sessionRef(p.session), Refs: []lease.Ref{s.refs[id]}})
	}
	s.showEnd(func(other *program) bool { return other.listed.id == id })
}

// passTo moves to the first moment of a day. Cluster time advances by less than one TTL, as it does across an
// outage, so that one round of heartbeats keeps the programs alive.
func (s *site) passTo(today day) {
	s.logf("the date becomes %s", today)
	s.elapse(min(today.time().Sub(s.wall)-time.Second, 20*time.Hour))
	s.wall = today.time()
	s.ledger.Advance(s.now, lease.DateOf(s.wall))
	s.mustApply(lease.Tick{Agreed: lease.DateOf(s.wall)})
	proptest.Require(s.ledger.Calendar() == lease.DateOf(s.wall), "the ledger did not accept the date")
	s.change(s.docs, today)
}

func (s *site) passHours() {
	if s.wall.Hour() < 20 {
		s.logf("two hours pass")
		s.elapse(2 * time.Hour)
		s.sendHeartbeats()
	}
}

// elapse lets time pass within a day, so that lingering and borrowed leases can expire.
func (s *site) elapse(d time.Duration) {
	s.now = s.now.Add(d)
	s.wall = s.wall.Add(d)
	s.ledger.Advance(s.now, lease.DateOf(s.wall))
	for due := s.ledger.Due(100); len(due) > 0; due = s.ledger.Due(100) {
		for _, cmd := range due {
			s.apply(cmd)
			s.showEnd(func(p *program) bool { return p.borrow })
		}
	}
}

// sendHeartbeats repeats the heartbeats until no lease ends, because an end can move other leases to new terms.
func (s *site) sendHeartbeats() {
	for again := true; again; {
		again = s.sendOneHeartbeatEach()
	}
	s.show(nil, (*checker).renewed)
}

func (s *site) sendOneHeartbeatEach() (ended bool) {
	for _, p := range s.programs {
		if !p.runs() || s.gaveUp() {
			continue
		}
		var lost []uint64
		for _, l := range s.mustApply(lease.Renew{Session: sessionRef(p.session)}).Lost {
			if q := s.program(uint64(l.ID)); q != nil && q.runs() {
				s.logf("%s: ended at its heartbeat", q.request)
				lost = append(lost, uint64(l.ID))
			}
		}
		if lost != nil {
			ended = true
			s.show(nil, func(c *checker, list []listing) { c.ended(lost, list) })
		}
	}
	return ended
}

// show gives the checker the current list of leases, after an update of the contract that may be nil.
func (s *site) show(update func(*contract), check func(*checker, []listing)) {
	list := s.list()
	for _, f := range s.evaluate(step{update, func(c *checker) { check(c, list) }}) {
		proptest.Require(s.onFault != nil, string(f.broken)+": %s", f.detail)
		s.onFault(f.broken)
	}
}

// showEnd checks the list of leases after a command that may have ended some of them.
func (s *site) showEnd(mayEnd func(*program) bool) {
	s.show(nil, func(c *checker, list []listing) { c.observe(list, mayEnd, nil) })
}

func (s *site) list() (list []listing) {
	leases, _ := s.ledger.Leases(lease.Filter{}, 0, 1000)
	for _, l := range leases {
		list = append(list, listingOf(l))
	}
	return list
}

func listingOf(l lease.Lease) listing {
	row := listing{id: uint64(l.ID), state: l.State.String(), vendor: l.Vendor, version: year(l.Version), seats: l.Count,
		overdraft: l.Overdraft, charge: l.Charge, grace: l.Grace}
	if l.Origin != nil {
		row.edition = l.Origin.Variant
	}
	if l.Drawn != nil {
		row.draw = l.Drawn.ID
		row.payer = l.Drawn.Feature
		row.payerVersion = year(l.Drawn.Version)
		row.paid = l.Drawn.Seats
	}
	return row
}

func year(version string) int {
	n, err := strconv.Atoi(strings.TrimSuffix(version, ".0"))
	must(err)
	return n
}
