package sim

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A simulation with Config.Ruled set (a "ruled world") exercises the license rules. The simulation then uses more
// complex licenses and a policy that changes while seats are in use. Clients queue, book, borrow and make partial
// checkouts. The simulated operator also revokes borrowed seats, cancels or requeues bookings and restores backups.

// ruledFeatures lists the items that clients request if Config.Ruled is set. Clients always request the same number of
// seats of a feature, so that a repeated checkout matches the lease that they already hold.
var ruledFeatures = []lease.Item{
	{Feature: "cad", Count: 1}, {Feature: "mesh", Count: 1}, {Feature: "shared", Count: 1}, {Feature: "solver", Count: 2},
	{Feature: "field", Count: 1}, {Feature: "units", Count: 2}, {Feature: "draft", Count: 1}, {Feature: "paint", Count: 1}, {Feature: "post", Count: 2},
	editionItem("basic"), editionItem("pro"),
}

// Parameters of a simulation with Config.Ruled set.
const (
	draftCost = 2 // license tokens (the feature "units") per seat of "draft"
	postPer   = 1 // seats of "post" that one suite seat covers; the same as for "paint"

	longestBorrow = time.Minute
	longestBooked = 30 * time.Second
	longestLinger = 15 * time.Second
	longestWait   = 40 * time.Second
)

// ruledEntitlements returns the additional licensed features that are used if Config.Ruled is set. The count
// decides the seats of the editions.
func ruledEntitlements(count int) []lease.Entitlement {
	field := lease.Entitlement{Feature: "field", Version: "1", Count: 3, Serial: "5", Profile: quick}
	field.BorrowHours = 24
	draft := lease.Entitlement{Feature: "draft", Version: "1", Serial: "7", Profile: usual}
	draft.Uncounted = true
	draft.Draw = lease.Draw{Of: "units", Cost: draftCost, Per: 1}
	return append([]lease.Entitlement{
		field,
		{Feature: "units", Version: "1", Count: 6, Serial: "6", Profile: usual},
		draft,
		{Feature: "studio", Version: "1", Count: 3, Serial: "8", Profile: usual, Package: lease.Package{
			Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}, {Feature: "post", Count: postPer}},
		}},
	}, editionEntitlements(count)...)
}

// license returns the simulation's license, with the given number of seats of
// the feature "cad".
func (w *world) license(count int) lease.License {
	l := simLicense(count)
	if w.cfg.Ruled {
		l.Entitlements[0].Overdraft = 1
		l.Entitlements = append(l.Entitlements, ruledEntitlements(count)...)
	}
	return l
}

// Groups that every policy defines. Members of the group "urgent" have priority in the
// wait queue.
var (
	urgent = lease.PolicyGroup{Name: "urgent", Members: []string{"user1"}, Priority: 2}
	even   = lease.PolicyGroup{Name: "even", Members: []string{"user0", "user2"}}
)

// plainPolicy returns a policy without any rules.
func plainPolicy() lease.Policy { return lease.Policy{Groups: []lease.PolicyGroup{urgent, even}} }

// drawPolicy returns a random policy. Each feature has at most one profile rule and one linger rule, and both rules
// apply to all users. The simulator does not test rule precedence, because package lease does.
func drawPolicy(rnd *rand.Rand) lease.Policy {
	p := plainPolicy()
	p.Groups[0].Priority = rnd.IntN(3) - 1
	counted := []string{"cad", "mesh", "solver", "field", "units"} // features whose seats are not shared
	subject := func() lease.Subject {
		switch rnd.IntN(4) {
		case 0:
			return lease.Subject{Type: lease.SubjectGroup, Name: "even"}
		case 1:
			return lease.Subject{Type: lease.SubjectGroup, Name: "urgent"}
		}
		return lease.Subject{Type: lease.SubjectUser, Name: fmt.Sprint("user", rnd.IntN(3))}
	}
	add := func(r lease.Rule) { p.Rules = append(p.Rules, r) }
	for range rnd.IntN(5) {
		f := counted[rnd.IntN(len(counted))]
		switch rnd.IntN(8) {
		case 0:
			add(lease.Rule{Kind: lease.RuleExclude, Feature: f, Who: subject()})
		case 1:
			add(lease.Rule{Kind: lease.RuleInclude, Feature: f, Who: subject()})
		case 2, 3:
			add(lease.Rule{Kind: lease.RuleMax, Feature: f, Who: subject(), Seats: rnd.IntN(4)})
		default:
			s := subject()
			add(lease.Rule{Kind: lease.RuleReserve, Feature: f, Who: s, Seats: 1 + rnd.IntN(2)})
			switch rnd.IntN(4) { // sometimes add a rule that must not block the reservation's owner
			case 0:
				add(lease.Rule{Kind: lease.RuleMax, Feature: f, Who: s})
			case 1:
				add(lease.Rule{Kind: lease.RuleInclude, Feature: f, Who: subject()})
			}
		}
	}
	if rnd.IntN(2) == 0 {
		add(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: rnd.IntN(3)})
	}
	for _, f := range []string{"cad", "solver", "units", "field"} {
		if rnd.IntN(6) == 0 {
			add(lease.Rule{Kind: lease.RuleProfile, Feature: f, Time: time.Duration(5+rnd.IntN(25)) * time.Second, Grace: time.Duration(rnd.IntN(10)) * time.Second})
		}
		if rnd.IntN(5) == 0 {
			add(lease.Rule{Kind: lease.RuleLinger, Feature: f, Time: time.Duration(1 + rnd.Int64N(int64(longestLinger)))})
		}
	}
	return p
}

// firstRules installs the borrow key and the initial policy if Config.Ruled is
// set.
func (w *world) firstRules() {
	key := lease.RotateBorrowKey{Kid: "first", Public: [32]byte{1}, Seed: [32]byte{2}, IfNone: true}
	for _, cmd := range []lease.Command{key, lease.ApplyPolicy{Policy: plainPolicy(), Expected: lease.AnyVersion}} {
		for !w.eventually(cmd) && w.real() < 2*time.Minute {
		}
	}
}

// rule simulates an operator if Config.Ruled is set. The operator changes the policy, revokes borrowed
// seats, cancels or requeues bookings and occasionally restores a backup.
func (w *world) rule(ctx context.Context) {
	rnd := stream(w.cfg.Seed, 5)
	var backup []byte
	restores := rnd.IntN(2) == 0
	for ctx.Err() == nil {
		time.Sleep(time.Duration(rnd.Int64N(int64(20 * time.Second))))
		list := w.leaders()
		if len(list) == 0 {
			continue
		}
		n := list[rnd.IntN(len(list))].current()
		if n == nil {
			continue
		}
		var borrowed []lease.Lease
		var booked []lease.Booking
		n.ReadStale(func(ld *lease.Ledger) {
			borrowed, _ = ld.Leases(lease.Filter{State: lease.Borrowed}, 0, 100)
			booked = ld.ListBookings("", 100)
		})
		short, cancel := context.WithTimeout(ctx, 3*time.Second)
		switch p := rnd.IntN(10); {
		case p < 5:
			n.Propose(short, lease.ApplyPolicy{Policy: drawPolicy(rnd), Expected: lease.AnyVersion})
		case p < 6 && len(borrowed) > 0:
			l := borrowed[rnd.IntN(len(borrowed))]
			atOnce := rnd.IntN(3) == 0
			if atOnce {
				w.mu.Lock()
				w.killed[l.ID] = true // the operator accepts that the seat may be used twice
				w.mu.Unlock()
			}
			n.Propose(short, lease.RevokeBorrow{ID: l.ID, AtOnce: atOnce, By: "operator"})
		case p < 7 && len(booked) > 0:
			n.Propose(short, lease.CancelBooking{ID: booked[rnd.IntN(len(booked))].ID, By: "operator"})
		case p < 8 && restores:
			backup = w.backup(short, n)
		case p < 9 && backup != nil:
			w.logf("a backup is restored")
			n.Restore(short, bytes.NewReader(backup), restoreByOperator)
			backup = nil
		case p == 9 && len(booked) > 0:
			job := booked[rnd.IntN(len(booked))].ID
			var held []lease.Lease
			n.ReadStale(func(ld *lease.Ledger) { held = leasesOfJob(ld, job) })
			n.Propose(short, lease.Kill{Refs: w.exempt(held...), By: "operator", Requeue: true, Booking: job})
		}
		cancel()
	}
}
