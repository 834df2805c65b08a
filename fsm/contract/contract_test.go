package contract

import (
	"flag"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

var avoidable = flag.Int("avoidable", 0, "print the share of avoidable denials in this many histories")

func TestProperties(t *testing.T) {
	proptest.Test(t, "make quick PKG=./fsm/contract", []proptest.Property{
		{Name: "NamedSeatsGoToTheUsersWithAPlace", Run: playNamedHistory, Seeds: 1500, Weight: 2,
			Cases: []string{"a grant from a named pool", "a denial of a user with a place", "a booking of a floating seat"}},
		{Name: "TheLedgerGrantsWhatWasSold", Run: setup{logVersion: lease.LatestLogVersion}.run, Seeds: 3000, Weight: 4},
		{Name: "WarningsAgreeWithWhatAFileDoes", Run: playChange, Seeds: 3000, Weight: 2, Cases: changeCases},
		{Name: "AHigherVersionChangesNoAnswer", Run: setup{logVersion: lease.LatestLogVersion}.runTwins, Seeds: 1500},
	})
}

// play runs the history of a seed, and fails the test if the history stops early.
func play(t *testing.T, u setup, seed int) {
	t.Helper()
	if failure := (proptest.Property{Run: u.run}).Try(uint64(seed)); failure != nil {
		t.Fatalf("seed %d: %s", seed, failure)
	}
}

func TestCheckerFindsFaults(t *testing.T) {
	for name, test := range map[string]struct {
		setup  setup
		broken []rule
	}{
		"log version 6":     {setup{logVersion: 6}, []rule{grantsFit, noNeedlessDeny, overdraftIsLast, seatsMove}},
		"log version 7":     {setup{logVersion: 7}, []rule{ownersReturn}},
		"one seat too many": {setup{logVersion: lease.LatestLogVersion, extraSeats: 1}, []rule{grantsFit}},
		"one seat too few":  {setup{logVersion: lease.LatestLogVersion, extraSeats: -1}, []rule{noNeedlessDeny, coveredContinue}},
	} {
		t.Run(name, func(t *testing.T) {
			missing := test.broken
			test.setup.onFault = func(broken rule) {
				missing = slices.DeleteFunc(missing, func(r rule) bool { return r == broken })
			}
			for seed := 1; seed <= 1000 && len(missing) > 0; seed++ {
				play(t, test.setup, seed)
			}
			if len(missing) > 0 {
				t.Errorf("no history broke these rules: %q", missing)
			}
		})
	}
}

func TestTwinsDifferAtLogVersion7(t *testing.T) {
	twins := proptest.Property{Run: setup{logVersion: 7}.runTwins}
	for seed := uint64(1); seed <= 1000; seed++ {
		if failure := twins.Try(seed); failure != nil && strings.Contains(failure.String(), twinsDiffer) {
			return
		}
	}
	t.Error("the twins agree in every history")
}

func TestTwinsMayDifferBecauseOfSeatNumbers(t *testing.T) {
	twins := proptest.Property{Run: setup{logVersion: lease.LatestLogVersion}.runTwins}
	for name, seed := range map[string]uint64{"a user has two suite seats": 7101131, "another lease is overdraft": 7204623} {
		if failure := twins.Try(seed); failure != nil {
			t.Errorf("%s: %s", name, failure)
		}
	}
}

func TestHistoriesHaveEveryKindOfEvent(t *testing.T) {
	missing := slices.Clone(events)
	for _, s := range sales {
		missing = append(missing, s.name)
	}
	u := setup{logVersion: lease.LatestLogVersion, onFault: func(rule) {}}
	u.onEvent = func(event string) {
		missing = slices.DeleteFunc(missing, func(name string) bool { return name == event })
	}
	for seed := 1; seed <= 300 && len(missing) > 0; seed++ {
		play(t, u, seed)
	}
	if len(missing) > 0 {
		t.Errorf("no history had these events: %q", missing)
	}
}

func TestAvoidableDenials(t *testing.T) {
	if *avoidable == 0 {
		t.Skip("this statistic needs the flag -avoidable")
	}
	for version := uint32(6); version <= lease.LatestLogVersion; version++ {
		var denials, avoided, faulty int
		var failed bool
		u := setup{logVersion: version, onFault: func(rule) { failed = true }}
		u.onDenial = func(c *checker, q request) {
			denials++
			if c.avoidable(q) {
				avoided++
			}
		}
		for seed := 1; seed <= *avoidable; seed++ {
			failed = false
			play(t, u, seed)
			if failed {
				faulty++
			}
		}
		t.Logf("log version %d: another assignment avoids %d of %d denials (%.1f%%); %d of %d histories break a rule",
			version, avoided, denials, 100*float64(avoided)/float64(denials), faulty, *avoidable)
	}
}

// In this history, other license tokens move into a pool while a lingering lease is reused. The reuse is not a new grant: "If several
// pools can serve a request, the cluster uses a seat that the request can share or reuse".
func TestLicenseTokensMayMoveWhileASeatIsReused(t *testing.T) {
	history := proptest.Property{Run: setup{logVersion: lease.LatestLogVersion}.run}
	if failure := history.Try(821002397); failure != nil {
		t.Error(failure)
	}
}
