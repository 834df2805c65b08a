package lease_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// ruler makes random policies, licences and programs, and compares each checkout with the model's
// verdict.
type ruler struct {
	rnd    *rand.Rand
	ledger *lease.Ledger
	index  uint64
	policy lease.Policy
	names  int // sessions so far
	held   map[byte]lease.Principal
	trace  []string
	seen   map[string]int
}

var ruledFeatures = []string{"cad", "mesh"}

func newRuler(seed uint64) *ruler {
	return &ruler{rnd: rand.New(rand.NewPCG(seed, 5)), ledger: lease.NewLedger(), held: map[byte]lease.Principal{}, seen: map[string]int{}}
}

func pick[T any](r *ruler, list ...T) T { return list[r.rnd.IntN(len(list))] }

func (r *ruler) principal() lease.Principal {
	return lease.Principal{User: fmt.Sprint("u", r.rnd.IntN(5)), Host: fmt.Sprint("h", r.rnd.IntN(3))}
}

// subject names a user, a host or one of the two groups, plainly.
func (r *ruler) subject() lease.Subject {
	switch r.rnd.IntN(4) {
	case 0:
		return lease.Subject{Type: lease.SubjectHost, Name: fmt.Sprint("h", r.rnd.IntN(3))}
	case 1:
		return group(pick(r, "odd", "low"))
	}
	return user(fmt.Sprint("u", r.rnd.IntN(5)))
}

func (r *ruler) newPolicy(features []string) lease.Policy {
	p := lease.Policy{Groups: []lease.PolicyGroup{{Name: "odd", Members: []string{"u1", "u3"}}, {Name: "low", Members: []string{"u0", "u1", "u2"}}}}
	for range r.rnd.IntN(9) {
		f := pick(r, features...)
		switch r.rnd.IntN(8) {
		case 0:
			p.Rules = append(p.Rules, rule(lease.RuleExclude, pick(r, f, ""), r.subject(), 0))
		case 1:
			p.Rules = append(p.Rules, rule(lease.RuleInclude, f, r.subject(), 0))
		case 2:
			p.Rules = append(p.Rules, rule(lease.RuleMax, f, r.subject(), r.rnd.IntN(4)))
		case 3:
			p.Rules = append(p.Rules, rule(lease.RuleMaxOverdraft, f, lease.Subject{}, r.rnd.IntN(3)))
		case 4:
			p.Rules = append(p.Rules, span(lease.RuleLinger, f, lease.Subject{}, time.Duration(r.rnd.IntN(30))*time.Second))
		default:
			p.Rules = append(p.Rules, rule(lease.RuleReserve, f, r.subject(), 1+r.rnd.IntN(3)))
		}
	}
	return p
}

func (r *ruler) license() lease.InstallLicense {
	cad, mesh := feature("cad", 2+r.rnd.IntN(6)), shared("mesh", 2+r.rnd.IntN(5), 3)
	cad.Overdraft = r.rnd.IntN(3)
	return lease.InstallLicense{Licence: license("L-1", cad, mesh), Replace: true}
}

func (r *ruler) standing(name string) standing {
	leases, _ := r.ledger.Leases(lease.Filter{Feature: name}, 0, 1000)
	return standingIn(r.ledger.Pools(""), leases, r.policy, name)
}

// conserved: what is charged and what is kept for somebody is never more than there is,
// unless what is charged alone is more already (a smaller licence came).
func (r *ruler) conserved() error {
	for _, name := range ruledFeatures {
		s := r.standing(name)
		charged := 0
		for _, c := range s.charges {
			charged += c.seats
		}
		if charged != s.status.InUse {
			return fmt.Errorf("%s: %d in use, the leases have %d", name, s.status.InUse, charged)
		}
		want := min(s.unfilled(lease.Principal{}, 0), max(0, s.most-charged))
		if s.status.Reserved != want {
			return fmt.Errorf("%s: %d seats are reserved, want %d", name, s.status.Reserved, want)
		}
		sum := 0
		for _, x := range s.status.ReservedFor {
			sum += x.Seats
		}
		if sum != s.status.Reserved {
			return fmt.Errorf("%s: reservations of %d seats are listed for %d reserved", name, sum, s.status.Reserved)
		}
	}
	return nil
}

func (r *ruler) do(c lease.Command) (lease.Reply, error) {
	r.index++
	r.trace = append(r.trace, fmt.Sprintf("%T %+v", c, c))
	reply := r.ledger.Apply(r.index, c)
	if reply.Refusal != nil {
		r.trace = append(r.trace, "  "+reply.Refusal.Error())
	}
	if err := r.ledger.Check(); err != nil {
		return reply, err
	}
	return reply, r.conserved()
}

func (r *ruler) run(steps int) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w\npolicy: %+v\nafter:\n%s", err, r.policy.Rules, strings.Join(r.trace[max(0, len(r.trace)-14):], "\n"))
		}
	}()
	r.ledger.Advance(0, launch)
	if _, err := r.do(r.license()); err != nil {
		return err
	}
	for range steps {
		if err := r.step(); err != nil {
			return err
		}
	}
	return nil
}

func (r *ruler) step() error {
	r.ledger.Advance(r.ledger.Now().Add(time.Duration(r.rnd.IntN(15))*time.Second), launch)
	for _, c := range r.ledger.Due(1000) { // else a denial reclaims them first
		if _, err := r.do(c); err != nil {
			return err
		}
	}
	switch n := byte(r.rnd.IntN(12) + 1); r.rnd.IntN(20) {
	case 0:
		p := r.newPolicy(ruledFeatures)
		r.policy = p // the conservation is judged by the new one at once
		_, err := r.do(lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion})
		return err
	case 1:
		_, err := r.do(r.license())
		return err
	case 2:
		twin, err := reloaded(r.ledger)
		if err != nil {
			return err
		}
		r.ledger = twin
		return r.conserved()
	case 3, 4, 5, 6, 7:
		_, err := r.do(lease.CheckIn{Session: session(n), Close: r.rnd.IntN(2) == 0})
		return err
	case 8:
		_, err := r.do(lease.Renew{Session: session(n), Idle: time.Duration(r.rnd.IntN(20)) * time.Minute})
		return err
	default:
		return r.checkout()
	}
}

// checkout judges a checkout by a session of its own where seats are not shared; where
// they are, only what is conserved is judged.
func (r *ruler) checkout() error {
	r.names++
	n := byte(r.rnd.IntN(12) + 1)
	name, count, who := pick(r, ruledFeatures...), 1+r.rnd.IntN(3), r.principal()
	cmd := checkout(n, name, count)
	cmd.Principal = who
	s := r.standing(name)
	reply, err := r.do(cmd)
	if err != nil || name != "cad" {
		return err
	}
	got := lease.Reason("")
	if reply.Refusal != nil {
		got = reply.Refusal.Reason
	}
	if got == lease.SessionUnknown {
		return nil // closed lately
	}
	if len(reply.Leases) == 1 {
		for _, l := range s.leases {
			if l.ID == reply.Leases[0].ID {
				return nil // it was held already
			}
		}
		who = reply.Leases[0].Principal // of the session, whatever the request said
	} else if l, _ := r.ledger.Leases(lease.Filter{Session: session(n).ID}, 0, 10); len(l) > 0 {
		who = l[0].Principal
		if got == lease.Invalid {
			return nil // it holds another number of seats
		}
	} else if r.known(n) {
		return nil // a session without leases: whose it is cannot be seen
	}
	r.seen[string(got)]++
	if want := s.verdict(who, count); got != want {
		return fmt.Errorf("%d of %s by %s@%s: %q, want %q", count, name, who.User, who.Host, got, want)
	}
	return nil
}

// known says whether the session exists: a heartbeat without effect tells.
func (r *ruler) known(n byte) bool {
	ref := session(n)
	return r.ledger.Apply(r.index, lease.Renew{Session: ref}).Refusal == nil
}

const rulerSteps = 400

func TestPoliciesOverRandomPrograms(t *testing.T) {
	seen := map[string]int{}
	for seed := range inFull[uint64](60, 8) {
		r := newRuler(seed)
		if err := r.run(rulerSteps); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for k, n := range r.seen {
			seen[k] += n
		}
	}
	for _, reason := range []lease.Reason{"", lease.NoSeats, lease.Excluded, lease.NotIncluded, lease.MaxReached, lease.ReservedForOthers, lease.TooManyRequested} {
		if seen[string(reason)] < inFull(50, 10) {
			t.Errorf("%q came up %d times: the programs do not try it", reason, seen[string(reason)])
		}
	}
	t.Logf("%v", seen)
}
