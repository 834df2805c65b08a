package lease_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

var policyCases = []string{
	"predicted ok", "predicted no_seats", "predicted excluded", "predicted not_included", "predicted max_reached",
	"predicted reserved_for_others", "predicted too_many_requested", "empty policy",
}

// policyFeatures are the features that the randomized policy test uses. Sessions can share the seats of "mesh".
var policyFeatures = []string{"cad", "mesh"}

// A policyProgram sends random checkouts under changing policies and licenses, and compares the responses with those of the
// reference model in model_policy_test.go.
type policyProgram struct {
	*modelRun
	policy lease.Policy
}

func runPolicyProgram(r *proptest.Run) {
	p := &policyProgram{modelRun: newModelRun(r)}
	p.do(install("neighbor", "L", feature("other", 1)))
	p.install()
	for range r.Steps(400) {
		p.wait(r.Seconds(0, 14))
		// Expire overdue leases first, because the model does not predict that a checkout reclaims expired leases before it
		// is denied.
		for _, cmd := range p.ledger.Due(1000) {
			p.do(cmd)
		}
		n := byte(r.Between(1, 12))
		switch x := r.IntN(20); {
		case x < 11:
			p.checkout(n)
		case x < 16:
			p.do(lease.CheckIn{Session: session(n), Close: r.OneIn(2)})
		case x < 17:
			p.do(lease.Renew{Session: session(n), Idle: time.Duration(r.IntN(20)) * time.Minute})
		case x < 18:
			p.applyPolicy()
		case x < 19:
			p.install()
		default:
			p.reload()
			p.compareCounts()
		}
	}
}

// randomPolicy returns overlapping rules for the users u0 to u4 and the hosts h0 to h2.
func randomPolicy(r *proptest.Run, features []string) lease.Policy {
	p := lease.Policy{Groups: []lease.PolicyGroup{{Name: "odd", Members: []string{"u1", "u3"}}, {Name: "low", Members: []string{"u0", "u1", "u2"}}}}
	for range r.IntN(9) {
		name := proptest.Pick(r, features...)
		someUser := user(fmt.Sprint("u", r.IntN(5)))
		who := proptest.Pick(r, someUser, someUser, group(proptest.Pick(r, "odd", "low")), lease.Subject{Type: lease.SubjectHost, Name: fmt.Sprint("h", r.IntN(3))})
		switch r.IntN(8) {
		case 0:
			p.Rules = append(p.Rules, rule(lease.RuleExclude, proptest.Pick(r, name, ""), who, 0))
		case 1:
			p.Rules = append(p.Rules, rule(lease.RuleInclude, name, who, 0))
		case 2:
			p.Rules = append(p.Rules, rule(lease.RuleMax, name, who, r.IntN(4)))
		case 3:
			p.Rules = append(p.Rules, rule(lease.RuleMaxOverdraft, name, lease.Subject{}, r.IntN(3)))
		case 4:
			p.Rules = append(p.Rules, timeRule(lease.RuleLinger, name, lease.Subject{}, r.Seconds(0, 29)))
		default:
			p.Rules = append(p.Rules, rule(lease.RuleReserve, name, who, r.Between(1, 3)))
		}
	}
	return p
}

// applyPolicy applies a random policy. Checking it first must change nothing.
func (p *policyProgram) applyPolicy() {
	p.policy = randomPolicy(p.Run, policyFeatures)
	places := 1
	if len(p.policy.Rules) == 0 {
		p.policy = lease.Policy{}
		places = 0
	}
	p.ledger.Freeze().ExplainPolicy(p.policy)
	p.do(lease.ApplyPolicy{Policy: p.policy, Expected: lease.AnyVersion})
	used := tableUse(p.ledger, "policies").Used
	proptest.Require(used == places, "%d policies count toward the limit, but the model expects %d", used, places)
	p.Note("empty policy", places == 0)
}

func (p *policyProgram) install() {
	cad := feature("cad", p.Between(2, 7))
	cad.Overdraft = p.IntN(3)
	p.do(lease.InstallLicense{License: license("L-1", cad, shared("mesh", p.Between(2, 6), 3)), Replace: true})
}

func (p *policyProgram) do(cmd lease.Command) lease.Reply {
	p.index++
	reply, _ := p.apply(cmd)
	p.compareCounts()
	return reply
}

func (p *policyProgram) stateOf(feature string) featureState {
	leases, _ := p.ledger.Leases(lease.Filter{Feature: feature}, 0, 1000)
	return featureStateOf(p.ledger.Pools(""), leases, p.policy, feature)
}

// compareCounts checks that the ledger and the reference model agree on the numbers of seats in use and of reserved seats.
func (p *policyProgram) compareCounts() {
	for _, name := range policyFeatures {
		s := p.stateOf(name)
		inUse := s.heldBy(lease.Subject{})
		proptest.Require(s.status.InUse == inUse, "%d seats of %s are in use, but its leases have %d", s.status.InUse, name, inUse)
		reserved := min(s.unfilled(lease.Principal{}, 0), max(0, s.capacity-inUse))
		proptest.Require(s.status.Reserved == reserved, "%d seats of %s are reserved, but the model expects %d", s.status.Reserved, name, reserved)
		listed := 0
		for _, reservation := range s.status.ReservedFor {
			listed += reservation.Seats
		}
		proptest.Require(listed == reserved, "%d seats of %s are reserved, but its reservations have %d", reserved, name, listed)
	}
}

// checkout sends a random checkout for session n. It compares the response with the reference model's prediction, unless
// the feature's seats are shared or the session already holds seats of the feature.
func (p *policyProgram) checkout(n byte) {
	name := proptest.Pick(p, policyFeatures...)
	count := p.Between(1, 3)
	cmd := asUser(checkout(n, name, count), fmt.Sprint("u", p.IntN(5)), fmt.Sprint("h", p.IntN(3)))
	before := p.stateOf(name)
	predictable := name == "cad" && !slices.ContainsFunc(before.leases, func(l lease.Lease) bool {
		return l.Session == cmd.Session.ID && l.State != lease.Lingering
	})
	who := cmd.Principal
	for _, s := range p.ledger.Freeze().Sessions {
		if s.ID == cmd.Session.ID {
			who = s.Principal // the ledger ignores the user and host in a session's later requests
			predictable = predictable && !s.Closed
		}
	}
	got := reasonOfReply(p.do(cmd))
	if predictable {
		want := before.expectedReason(who, count)
		proptest.Require(got == want, "%s@%s gets %s, but the model expects %s", who.User, who.Host, reasonOrOK(got), reasonOrOK(want))
		p.Note(fmt.Sprint("predicted ", reasonOrOK(want)), true)
	}
}
