package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// tokens returns an uncounted feature whose seats each cost n license tokens from the pool "of".
func tokens(name string, n int, of string) lease.Entitlement {
	e := feature(name, 0)
	e.Uncounted, e.Draw = true, lease.Draw{Of: of, Cost: n, Per: 1}
	return e
}

func bundle(name string, count int, suite bool, parts ...lease.Component) lease.Entitlement {
	e := feature(name, count)
	e.Package = lease.Package{Suite: suite, Components: parts}
	return e
}

func component(name string, n int) lease.Component { return lease.Component{Feature: name, Count: n} }

func (w *world) pool(feature string) lease.PoolStatus {
	w.t.Helper()
	for _, p := range w.Pools("") {
		if p.Feature == feature {
			return p
		}
	}
	w.t.Fatalf("no pool of %s", feature)
	return lease.PoolStatus{}
}

func TestFeaturesPricedInLicenseTokensUseACommonTokenPool(t *testing.T) {
	w := newWorld(t, feature("units", 20), tokens("cad", 5, "units"), tokens("mesh", 3, "units"))
	w.equal("cad at most", w.pool("cad").Total, 4)
	w.must(checkout(1, "cad", 2))
	w.equal("units", w.used("units"), 10)
	w.must(checkout(2, "mesh", 3))
	w.equal("units", w.used("units"), 19)
	w.mustRefuse(lease.NoSeats, checkout(3, "mesh", 1))
	w.mustRefuse(lease.TooManyRequested, checkout(3, "cad", 5))
	w.must(checkout(3, "units", 1))
	w.mustRefuse(lease.NoSeats, checkout(4, "units", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("units", w.used("units"), 10)
	w.equal("cad", w.used("cad"), 0)
}

// Individually licensed seats are used first, because license tokens and suite seats can also serve other features.
func TestIndividualSeatIsUsedBeforeTokensOrASuiteSeat(t *testing.T) {
	alone := shared("cad", 1, 2) // licensed individually, with a share rule that the suite and the license tokens lack
	alone.Serial = "alone"
	for other, costs := range map[string][]lease.Entitlement{
		"paint": {bundle("studio", 1, true, component("cad", 1), component("paint", 1))},
		"units": {feature("units", 5), tokens("cad", 5, "units")},
	} {
		w := newWorld(t, append(costs, alone)...)
		w.must(checkout(1, "cad", 1))
		w.must(checkout(2, other, 1))
	}
}

func TestSessionReusesItsSuiteSeatInsteadOfTakingAStandaloneSeat(t *testing.T) {
	w := newWorld(t, bundle("studio", 1, true, component("cad", 1), component("paint", 1)), feature("cad", 1))
	w.must(checkout(1, "paint", 1))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.CheckIn{Session: session(2)})
	w.must(withItem(checkout(3, "paint", 1), "cad", 1))
	w.must(checkout(4, "cad", 1))
}

func TestItemsOfOneRequestCannotSpendTheSameLicenseTokens(t *testing.T) {
	w := newWorld(t, feature("units", 9), tokens("cad", 5, "units"), tokens("mesh", 4, "units"))
	w.mustRefuse(lease.NoSeats, withItem(checkout(1, "cad", 1), "units", 5))
	w.mustRefuse(lease.NoSeats, withItem(checkout(1, "units", 5), "cad", 1))
	w.mustRefuse(lease.NoSeats, withItem(withItem(checkout(1, "cad", 1), "mesh", 1), "units", 1))
	_, ok := w.Preview(withItem(checkout(1, "units", 5), "cad", 1))
	w.equal("preview", ok, false)
	w.must(withItem(checkout(1, "cad", 1), "mesh", 1))
	w.equal("units", w.used("units"), 9)
}

func TestSessionsThatShareASeatPayItsLicenseTokensOnce(t *testing.T) {
	cad := tokens("cad", 2, "units")
	cad.Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: 3}
	w := newWorld(t, feature("units", 7), cad)
	ann := func(n byte, count int) lease.Checkout { return asUser(checkout(n, "cad", count), "ann", "ws") }
	w.must(ann(1, 1))
	w.must(ann(2, 1))
	w.equal("units", w.used("units"), 2)
	w.must(ann(3, 3))
	w.equal("units", w.used("units"), 6)
	w.must(lease.CheckIn{Session: session(3)})
	w.equal("units", w.used("units"), 2)
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.CheckIn{Session: session(2)})
	w.equal("units", w.used("units"), 0)
}

func TestCheckoutReclaimsTokensFromExpiredLeasesOfOtherFeatures(t *testing.T) {
	w := newWorld(t, feature("units", 5), tokens("cad", 5, "units"), tokens("mesh", 3, "units"))
	w.must(checkout(1, "cad", 1))
	w.wait(5 * time.Minute)
	w.must(checkout(2, "mesh", 1)) // the leader has not expired the first lease yet
	w.must(lease.CheckIn{Session: session(2)})
	w.must(checkout(3, "mesh", 1))
	w.wait(5 * time.Minute)
	w.must(checkout(4, "units", 5))
}

func TestTokenPricedFeatureIsRefusedWithoutATokenPool(t *testing.T) {
	w := newWorld(t, tokens("cad", 5, "units"))
	r := w.do(checkout(1, "cad", 1))
	if r.Refusal == nil || r.Refusal.Reason != lease.NoFeature || !strings.Contains(r.Refusal.Message, "units") {
		t.Fatalf("%+v", r.Refusal)
	}
}

func TestASuiteSeatCoversAllComponentsOfOneHolder(t *testing.T) {
	w := newWorld(t, bundle("studio", 2, true, component("cad", 1), component("mesh", 1), component("solver", 4)))
	w.equal("solver at most", w.pool("solver").Total, 8)
	w.must(withItem(checkout(1, "cad", 1), "mesh", 1))
	w.equal("studio", w.used("studio"), 1)
	w.must(checkout(1, "solver", 4))
	w.equal("studio", w.used("studio"), 1)
	w.must(checkout(2, "solver", 3))
	w.equal("studio", w.used("studio"), 2)
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
	w.must(checkout(2, "cad", 1))
	for _, l := range w.must(lease.Renew{Session: session(1)}).Leases[:2] {
		w.must(lease.CheckIn{Session: session(1), Refs: []lease.Ref{l.Ref}})
		w.equal("studio", w.used("studio"), 2)
	}
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("studio", w.used("studio"), 1)
	w.must(checkout(3, "cad", 1))
	w.mustRefuse(lease.NoFeature, checkout(4, "studio", 1))
}

func TestSessionsOfOneUserAndHostShareOneSuiteSeatAcrossComponents(t *testing.T) {
	e := bundle("studio", 1, true, component("cad", 1), component("mesh", 1))
	e.Share = lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: 2}
	w := newWorld(t, e)
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
	w.must(asUser(checkout(2, "mesh", 1), "ann", "ws"))
	w.equal("studio", w.used("studio"), 1)
	w.mustRefuse(lease.NoSeats, asUser(checkout(3, "mesh", 1), "ann", "ws"))
	w.mustRefuse(lease.NoSeats, asUser(checkout(4, "mesh", 1), "bob", "ws"))
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("studio", w.used("studio"), 1)
	w.must(lease.CheckIn{Session: session(2)})
	w.must(asUser(checkout(4, "mesh", 1), "bob", "ws"))
}

func TestPackageAddsSeatsToEachOfItsComponents(t *testing.T) {
	w := newWorld(t, feature("cad", 1), bundle("office", 3, false, component("cad", 1), component("mesh", 2), lease.Component{Feature: "old", Version: "1.5", Count: 1}))
	w.equal("cad", w.pool("cad").Total, 4)
	w.equal("mesh", w.pool("mesh").Total, 6)
	w.equal("old", w.pool("old").Version, "1.5")
	w.equal("packages", strings.Join(w.pool("mesh").Packages, " "), "office")
	w.must(checkout(1, "mesh", 6))
	r := w.do(checkout(2, "office", 1))
	if r.Refusal == nil || r.Refusal.Reason != lease.NoFeature || !strings.Contains(r.Refusal.Message, "cad, mesh, old") {
		t.Fatalf("%+v", r.Refusal)
	}
}

func TestTokensOfAnotherVendorCannotPayForAFeature(t *testing.T) {
	w := newWorld(t, tokens("cad", 5, "units"))
	l := license("L-2", feature("units", 50))
	l.Vendor = "other"
	w.must(lease.InstallLicense{License: l})
	w.mustRefuse(lease.NoFeature, checkout(1, "cad", 1))
}

func TestSmallerLicenseDoesNotRevokeTokensInUse(t *testing.T) {
	w := newWorld(t, feature("units", 20), tokens("cad", 5, "units"))
	first := w.must(checkout(1, "cad", 3)).Leases[0]
	w.must(lease.InstallLicense{Replace: true, License: license("L-1", feature("units", 8), tokens("cad", 4, "units"))})
	w.equal("renewed", len(w.must(lease.Renew{Session: session(1)}).Leases), 1)
	w.equal("units, at the new price", w.pool("units").OverUse, 4)
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("units", w.pool("units").OverUse, 0)
	second := w.must(checkout(2, "cad", 2)).Leases[0]
	if second.Token <= first.Token {
		t.Fatalf("token %d after %d", second.Token, first.Token)
	}
	w.equal("units", w.used("units"), 8)
}

func TestSnapshotWithCorruptLicenseTokenRecordsIsRejected(t *testing.T) {
	w := newWorld(t, feature("units", 20), tokens("cad", 5, "units"))
	w.must(checkout(1, "cad", 2))
	for name, damage := range map[string]func(d *lease.DrawRecord){
		"too small":      func(d *lease.DrawRecord) { d.Seats = d.Seats[:5] },
		"another seat":   func(d *lease.DrawRecord) { d.Seats = append([]uint32{19}, d.Seats[1:]...) },
		"no charge":      func(d *lease.DrawRecord) { d.Charges = nil },
		"unknown charge": func(d *lease.DrawRecord) { d.Charges = []uint32{7} },
		"no such pool":   func(d *lease.DrawRecord) { d.Pool = 9 },
		"its own payer":  func(d *lease.DrawRecord) { d.Pool = 3 - d.Pool },
	} {
		f := w.Freeze()
		load := lease.NewLoader(f.Header())
		loadRecords(f, load, damage)
		if _, err := load.Finish(); err == nil {
			t.Errorf("%s: it was loaded", name)
		}
	}
	f := w.Freeze()
	load := lease.NewLoader(f.Header())
	loadRecords(f, load, func(*lease.DrawRecord) {})
	if _, err := load.Finish(); err != nil {
		t.Error(err)
	}
}

func TestFeatureUsesTheOverdraftOfTheTokenPoolOrSuiteThatPaysForIt(t *testing.T) {
	units, suite := feature("units", 10), studioSuite(2)
	units.Overdraft, suite.Overdraft = 10, 1
	w := newWorld(t, units, tokenPriced("render", 5), tokenPriced("mesh", 5), suite)
	w.policy(rule(lease.RuleMaxOverdraft, "units", lease.Subject{}, 10), rule(lease.RuleMaxOverdraft, "studio", lease.Subject{}, 1))
	for i, step := range []struct {
		feature   string
		overdraft bool
	}{{"render", false}, {"render", false}, {"render", true}, {"mesh", true}, {"paint", false}, {"paint", false}, {"paint", true}} {
		w.equal(fmt.Sprint("overdraft of checkout ", i), w.must(checkout(byte(1+i), step.feature, 1)).Leases[0].Overdraft, step.overdraft)
	}
	w.mustRefuse(lease.NoSeats, checkout(20, "render", 1))
	w.mustRefuse(lease.NoSeats, checkout(20, "post", 1))
}

func TestLingeringTokensAndSuiteSeatsAreReused(t *testing.T) {
	for _, features := range [][]string{{"render", "render", "render"}, {"paint", "paint", "post", "paint"}} {
		w := newWorld(t, feature("units", 5), tokenPriced("render", 5), studioSuite(1))
		w.policy(timeRule(lease.RuleLinger, "", lease.Subject{}, 10*time.Minute))
		for i, name := range features {
			n := byte(1 + i)
			w.must(checkoutBy(n, "ann", name, 1))
			w.must(lease.CheckIn{Session: session(n), Close: true})
			w.mustRefuse(lease.NoSeats, checkoutBy(20, "bob", name, 1))
		}
	}
}

func TestFeatureInheritsTheLicenseTermsOfItsTokenPool(t *testing.T) {
	units := withLeaseTime(feature("units", 5), 30*time.Second)
	units.LingerMin, units.MaxLeaseTime, units.NoBorrowReclaim = 5*time.Minute, time.Minute, true
	w := newBorrowWorld(t, units, tokenPriced("render", 5))
	w.policy(lease.Rule{Kind: lease.RuleProfile, Feature: "render", Time: day, Grace: day})
	l := w.must(checkoutBy(1, "ann", "render", 1)).Leases[0]
	w.equal("TTL plus grace period", l.Remaining+l.Grace, time.Minute)

	w.must(lease.Kill{Refs: []lease.Ref{l.Ref}})
	w.mustRefuse(lease.NoSeats, checkoutBy(2, "bob", "render", 1))
	w.wait(5 * time.Minute)
	lent := w.must(borrow(3, "render", day)).Leases[0]
	w.mustRefuse(lease.Forbidden, lease.RevokeBorrow{ID: lent.ID, AtOnce: true})
}
