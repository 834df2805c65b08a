//go:build mutants

package lease_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Every guard of this room is taken away in turn: some program must then go wrong.
func TestWithoutAGuardSomeProgramGoesWrong(t *testing.T) {
	t.Cleanup(func() { lease.Break("") })
	for _, g := range []lease.Guard{
		lease.GuardExpireTime, lease.GuardExpireRev, lease.GuardExpireToken, lease.GuardSeq, lease.GuardStaleSeq, lease.GuardIncarnation,
		lease.GuardReattach, lease.GuardCapacity, lease.GuardToken, lease.GuardRelease, lease.GuardClosed, lease.GuardCalendar,
		lease.GuardHeard, lease.GuardSilent,
	} {
		t.Run(string(g), func(t *testing.T) {
			lease.Break(g)
			defer lease.Break("")
			for _, by := range []struct {
				name string
				run  func(seed uint64) error
			}{
				{"model", func(seed uint64) error { return newProgram(seed).run(propertySteps) }},
				{"invariants", func(seed uint64) error { return newBlindProgram(seed).run(propertySteps) }},
			} {
				var err error
				for seed := range uint64(20) {
					if err = by.run(seed); err != nil {
						break
					}
				}
				switch {
				case err != nil:
					t.Logf("%s: %.150v", by.name, err)
				case by.name == "model":
					t.Errorf("%s is gone and no program noticed", g)
				default:
					t.Logf("%s: found by the model only", g)
				}
			}
			lease.Break("")
			if err := newProgram(1).run(propertySteps); err != nil {
				t.Errorf("the guard is back: %v", err)
			}
		})
	}
}

// newBlindProgram judges by the invariants alone, to show that these see a fault too.
func newBlindProgram(seed uint64) *program {
	p := newProgram(seed)
	p.blind = true
	return p
}

// Without the quarantine, or where a check-in gives back what is borrowed, some program
// grants a seat that its borrower may still use.
func TestWithoutQuarantineSomeProgramGoesWrong(t *testing.T) {
	for _, g := range []lease.Guard{lease.GuardQuarantine, lease.GuardLentKept} {
		t.Run(string(g), func(t *testing.T) {
			lease.Break(g)
			defer lease.Break("")
			for seed := range uint64(20) {
				if _, err := lend(seed, 3000); err != nil {
					t.Logf("%.200v", err)
					return
				}
			}
			t.Errorf("%s is gone and no program noticed", g)
		})
	}
}

// Without the carry some program has more seats of a feature out than are licensed.
func TestWithoutCarrySomeProgramGoesWrong(t *testing.T) {
	t.Cleanup(func() { lease.Break("") })
	lease.Break(lease.GuardCarry)
	for seed := range uint64(20) {
		if _, err := shift(seed, 600); err != nil {
			t.Logf("%.150v", err)
			return
		}
	}
	t.Errorf("%s is gone and no program noticed", lease.GuardCarry)
}

func TestWithoutDrawSomeProgramGoesWrong(t *testing.T) {
	t.Cleanup(func() { lease.Break("") })
	lease.Break(lease.GuardDraw)
	var err error
	for seed := uint64(0); seed < 20 && err == nil; seed++ {
		err = newRichProgram(seed).runRich(propertySteps)
	}
	if err == nil {
		t.Errorf("%s is gone and no program noticed", lease.GuardDraw)
	}
	t.Logf("%.150v", err)
}

// Every rule of a policy is taken away in turn: some random program must then go wrong.
func TestWithoutARuleOfPolicySomeProgramGoesWrong(t *testing.T) {
	t.Cleanup(func() { lease.Break("") })
	for _, g := range []lease.Guard{
		lease.GuardReserve, lease.GuardReserveFirst, lease.GuardExclude, lease.GuardMax, lease.GuardInclude, lease.GuardCapacity, lease.GuardHeld,
	} {
		t.Run(string(g), func(t *testing.T) {
			lease.Break(g)
			defer lease.Break("")
			var err error
			for seed := range uint64(20) {
				if err = newRuler(seed).run(rulerSteps); err != nil {
					break
				}
			}
			if err == nil {
				t.Fatalf("%s is gone and no program noticed", g)
			}
			t.Logf("%.150v", err)
		})
	}
	lease.Break("")
	if err := newRuler(1).run(rulerSteps); err != nil {
		t.Errorf("the guards are back: %v", err)
	}
}

func TestWithoutLingerAReturnGoesWrong(t *testing.T) {
	lease.Break(lease.GuardLinger)
	defer lease.Break("")
	w := ruled(t, lease.Policy{Rules: []lease.Rule{span(lease.RuleLinger, "cad", lease.Subject{}, lease.MaxLinger)}}, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("charged", w.used("cad"), 0)
}

// Every rule of queue, bookings and policy is taken away in turn: the random programs
// must see it.
func TestWithoutAQueueGuardSomeProgramGoesWrong(t *testing.T) {
	t.Cleanup(func() { lease.Break("") })
	for _, g := range []lease.Guard{
		lease.GuardOvertake, lease.GuardServe, lease.GuardOffer, lease.GuardBooked, lease.GuardLack,
		lease.GuardReserve, lease.GuardReserveFirst, lease.GuardExclude, lease.GuardMax, lease.GuardInclude,
	} {
		t.Run(string(g), func(t *testing.T) {
			lease.Break(g)
			defer lease.Break("")
			var err error
			for seed := uint64(0); seed < 20 && err == nil; seed++ {
				err = newQueueProgram(seed).run(600)
			}
			if err == nil {
				t.Fatalf("%s is gone and no program noticed", g)
			}
			t.Logf("%.150v", err)
		})
	}
}
