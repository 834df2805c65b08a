package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// inVersion returns a license entry with the given version instead of the default one.
func inVersion(e lease.Entitlement, version string) lease.Entitlement {
	e.Version = version
	return e
}

func replace(ents ...lease.Entitlement) lease.InstallLicense {
	return lease.InstallLicense{License: license("L-1", ents...), Replace: true}
}

// A replacement license may put its seats in other pools. Leases remain valid, and count against the new pools until they are
// checked in. Those that the new license does not cover stay in their pool, and are shown as overuse.
func TestLeasesOfAReplacedLicenseCountAgainstThePoolsOfTheReplacement(t *testing.T) {
	changed := func(change func(e *lease.Entitlement)) []lease.Entitlement {
		e := feature("cad", 3)
		change(&e)
		return []lease.Entitlement{e}
	}
	uncovered := map[string]int{"an older version": 3, "a vendor string": 3, "split into two versions": 1}
	for name, ents := range map[string][]lease.Entitlement{
		"a newer version":                 changed(func(e *lease.Entitlement) { e.Version = "2027.0" }),
		"an older version":                changed(func(e *lease.Entitlement) { e.Version = "2025.0" }),
		"another profile":                 changed(func(e *lease.Entitlement) { e.Profile = lease.Profiles["wan"] }),
		"a share rule":                    changed(func(e *lease.Entitlement) { e.Share = lease.DefaultShareRule }),
		"a vendor string":                 changed(func(e *lease.Entitlement) { e.Variant = "VENDOR_STRING=eu" }),
		"may be borrowed":                 changed(func(e *lease.Entitlement) { e.BorrowHours = 24 }),
		"as a package component":          {inVersion(bundle("office", 3, false, component("cad", 1)), "2027.0")},
		"as a suite component":            {bundle("office", 3, true, component("cad", 1))},
		"paid in tokens":                  {feature("units", 6), tokens("cad", 2, "units")},
		"split into two versions":         {inVersion(feature("cad", 1), "2025.0"), inVersion(feature("cad", 2), "2027.0")},
		"another version and other dates": changed(func(e *lease.Entitlement) { e.Version, e.Start, e.Expiry = "2027.0", startDate-1, startDate+1<<40 }),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 3))
			for n := byte(1); n <= 3; n++ {
				w.must(checkout(n, "cad", 1))
			}
			w.must(replace(ents...))
			w.equal("in use", w.used("cad"), 3)
			w.equal("renewed", len(w.must(lease.Renew{Session: session(1)}).Leases), 1)
			held, over := 0, 0
			for _, p := range w.Pools("") {
				if p.Feature == "cad" {
					held, over = held+p.HeldBack, over+p.OverUse
				}
			}
			w.equal("over", over, uncovered[name])
			w.equal("held back", held, uncovered[name])
			w.mustRefuse(lease.NoSeats, checkout(9, "cad", 1))
			message := w.do(checkout(9, "cad", 1)).Refusal.Message
			w.equal("the denial names the held-back seats", strings.Contains(message, "held back for seats still in use under an earlier license"), over > 0)
			alarms := strings.Join(w.Alarms(""), "; ")
			w.equal("an alarm is raised", alarms != "", over > 0)
			w.equal("it names the other pools", strings.Contains(alarms, "beyond the licensed count, so the feature's other pools hold back the same number"), over > 0)
			for n := byte(1); n <= 3; n++ {
				w.must(lease.CheckIn{Session: session(n)})
				w.must(checkout(10+n, "cad", 1))
				w.mustRefuse(lease.NoSeats, checkout(9, "cad", 1))
			}
			w.equal("alarms", len(w.Alarms("")), 0)
			w.equal("in use", w.used("cad"), 3)
		})
	}
}

func TestLargerReplacementLicenseFreesOnlyTheAdditionalSeats(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.must(checkout(1, "cad", 3))
	w.must(replace(inVersion(feature("cad", 5), "2027.0")))
	w.must(checkout(2, "cad", 2))
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
	// The customer buys one more seat under a separate license.
	w.must(lease.InstallLicense{License: license("L-2", inVersion(feature("cad", 1), "2028.0"))})
	w.must(checkout(3, "cad", 1))
	w.mustRefuse(lease.NoSeats, checkout(4, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(checkout(4, "cad", 3))
}

// Seats in use count against the new license whether the old license expired, was superseded or was removed.
func TestLeasesOfAFormerLicenseCountAgainstItsSuccessor(t *testing.T) {
	ending, next := feature("cad", 2), inVersion(feature("cad", 2), "2027.0")
	ending.Expiry = startDate + lease.Date(day/time.Millisecond)
	next.Start = ending.Expiry
	superseding := inVersion(feature("cad", 2), "2027.0")
	superseding.Supersedes, superseding.Issued = []string{"cad"}, startDate+1
	for name, c := range map[string]struct {
		first lease.Entitlement
		then  func(w *world)
	}{
		"expired, the next year's starts": {ending, func(w *world) {
			w.must(lease.InstallLicense{License: license("L-2", next)})
			w.wait(day)
			w.must(lease.Renew{Session: session(1)})
		}},
		"superseded": {feature("cad", 2), func(w *world) { w.must(lease.InstallLicense{License: license("L-2", superseding)}) }},
		"removed, another installed": {feature("cad", 2), func(w *world) {
			w.must(lease.RemoveLicense{Tenant: "default", ID: "L-1"})
			w.must(lease.InstallLicense{License: license("L-2", inVersion(feature("cad", 2), "2027.0"))})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c.first.Profile = lease.Profile{Lifespan: lease.MaxTTL, Grace: lease.MaxGrace}
			w := newWorld(t, c.first)
			w.must(checkout(1, "cad", 2))
			c.then(w)
			w.equal("in use", w.used("cad"), 2)
			w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
			w.must(lease.CheckIn{Session: session(1)})
			w.must(checkout(2, "cad", 2))
		})
	}
}

// For each seat in use beyond a pool's licensed count, one free seat in another pool of the same feature and vendor is
// withheld. Seats of the overused version are withheld first, then those of higher versions, then those of lower versions.
func TestOveruseOfOneVersionWithholdsFreeSeatsOfOtherVersions(t *testing.T) {
	w := newWorld(t, inVersion(feature("cad", 6), "3.0"))
	w.must(checkout(1, "cad", 6)) // no pool will have room for all of these seats, so they cannot move
	other := license("L-9", inVersion(feature("cad", 4), "3.5"))
	other.Vendor = "other"
	w.must(lease.InstallLicense{License: other})
	variant := inVersion(feature("cad", 1), "3") // version "3" equals version "3.0"
	variant.Profile = lease.Profiles["wan"]
	w.must(replace(inVersion(feature("cad", 1), "1"), inVersion(feature("cad", 1), "2"), variant, inVersion(feature("cad", 2), "4"), inVersion(feature("cad", 3), "5")))
	held := func() map[string]int {
		out := map[string]int{}
		for _, p := range w.Pools("") {
			out[p.Version] = p.HeldBack
		}
		return out
	}
	is := func(v1, v2, v3, v4, v5 int) {
		t.Helper()
		h := held()
		w.equal("held back", [5]int{h["1"], h["2"], h["3"], h["4"], h["5"]}, [5]int{v1, v2, v3, v4, v5})
		w.equal("of another vendor", h["3.5"], 0)
	}
	is(0, 0, 1, 2, 3)
	w.must(replace(inVersion(feature("cad", 1), "1"), inVersion(feature("cad", 1), "2"), variant, inVersion(feature("cad", 2), "4"), inVersion(feature("cad", 1), "5")))
	is(1, 1, 1, 2, 1)
	w.must(checkout(2, "cad", 4)) // gets the four seats of the second vendor, which are not withheld
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	is(0, 0, 0, 0, 0)
}

func TestWaiterIsServedWhenASeatOfAReplacedLicenseIsReleased(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "cad", 2))
	w.must(replace(inVersion(feature("cad", 3), "2027.0")))
	w.wantQueuedAt(1, waiting(checkout(3, "cad", 2)))
	w.wantQueuedAt(2, waiting(checkout(4, "cad", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("cad", 3, 4)
	w.wantQueue()
}

// Expired leases of the old license are reclaimed before a request for a seat of the new license is denied.
func TestCheckoutReclaimsExpiredLeasesOfAReplacedLicense(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.must(replace(inVersion(feature("cad", 1), "2027.0")))
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
	w.wait(5 * time.Minute)
	w.must(checkout(2, "cad", 1))
}

// Seats that are set aside for a job (a booking) but not yet checked out move to the pools of the replacement license.
func TestSeatsBookedForAJobMoveToTheReplacementLicense(t *testing.T) {
	cad := func(version string, n int) lease.Entitlement { return inVersion(feature("cad", n), version) }
	w := newWorld(t, cad("2026.0", 3), inVersion(feature("units", 9), "1"), priced("sim", 3, 2))
	w.must(checkout(1, "cad", 1))
	w.must(booking("job", lease.Item{Feature: "cad", Count: 2}, lease.Item{Feature: "sim", Count: 2}))
	w.must(replace(cad("2027.0", 3), inVersion(feature("units", 9), "2"), priced("sim", 3, 2)))
	for _, p := range w.Pools("") {
		if want := map[string]int{"cad 2027.0": 2, "units 2": 4, "sim 2026.0": 2}[p.Feature+" "+p.Version]; p.Reserved != want {
			t.Errorf("%s %s: %d seats are booked, want %d", p.Feature, p.Version, p.Reserved, want)
		}
	}
	// None of the new license's three seats is free: one covers a lease of the old license, and two are set aside for the job.
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
	w.must(withBooking(withItem(checkout(3, "cad", 2), "sim", 2), "job"))
	w.equal("units", w.used("units"), 4)
	// If the new license has too few seats, the seats set aside for a job do not move to it, and the job's checkout is treated
	// like any other request. Seats that are already checked out never move.
	w.must(booking("late", lease.Item{Feature: "sim", Count: 1}))
	w.must(replace(cad("2028.0", 3), inVersion(feature("units", 4), "3"), priced("sim", 3, 2)))
	w.mustRefuse(lease.NoSeats, withBooking(checkout(4, "sim", 1), "late"))
	w.must(lease.CheckIn{Session: session(3)})
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.CancelBooking{ID: "job"})
	w.must(withBooking(checkout(4, "sim", 1), "late"))
	w.must(lease.CancelBooking{ID: "late"})
	w.must(checkout(5, "cad", 3))
}

func TestLeasesOfAReplacedLicenseLeaveFewerSeatsToReserve(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "cad", user("zoe"), 2)}}, feature("cad", 4))
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
	w.must(asUser(checkout(2, "cad", 1), "bob", "ws"))
	w.must(replace(inVersion(feature("cad", 3), "2027.0")))
	w.wantReserved("cad", 1)
	w.mustRefuse(lease.ReservedForOthers, asUser(checkout(3, "cad", 1), "eve", "ws"))
	w.must(asUser(checkout(4, "cad", 1), "zoe", "ws"))
	w.mustRefuse(lease.NoSeats, asUser(checkout(5, "cad", 1), "zoe", "ws2"))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantReserved("cad", 1)
	w.must(asUser(checkout(5, "cad", 1), "zoe", "ws2"))
	w.equal("in use", w.used("cad"), 3)
}

// endingSoon returns a license entry that expires ten seconds after startDate and whose leases end at that expiry.
func endingSoon(name string, count int) lease.Entitlement {
	e := feature(name, count)
	e.EndAtExpiry, e.Expiry, e.LingerMin = true, startDate+10_000, time.Hour
	return e
}

// survivors renews the sessions, and returns how many still have a lease.
func (w *world) survivors(sessions ...byte) (n int) {
	for _, s := range sessions {
		r := w.must(lease.Renew{Session: session(s)})
		if n += len(r.Leases); len(r.Leases) == 0 {
			w.equal("reason", r.Lost[0].Reason.String(), "license_expired")
		}
	}
	return n
}

func TestLicenseChangeEndsOnlyTheLeasesOfTheEditionThatItDrops(t *testing.T) {
	edition := func(name, version string, count int) lease.Entitlement {
		e := variant(name, endingSoon("cad", count))
		e.Version = version
		e.Serial = name
		return e
	}
	for _, removedFirst := range []bool{false, true} {
		w := newWorld(t, edition("basic", "2", 3), edition("pro", "1", 1))
		w.must(checkout(1, "cad", 1))
		w.must(checkout(2, "cad", 3))
		if removedFirst {
			w.must(lease.RemoveLicense{Tenant: lease.DefaultTenant, ID: "L-1"})
		} else {
			w.replaceLicense(edition("basic", "2", 3))
		}
		w.replaceLicense(edition("pro", "2", 3))
		w.equal("leases of pro", w.survivors(1), 1)
		w.equal("leases of basic", w.survivors(2), 0)
	}
}

func TestBorrowedSeatOfADroppedEditionDoesNotEvictUsersOfAnotherEdition(t *testing.T) {
	pro := variant("pro", endingSoon("cad", 1))
	w := newBorrowWorld(t, pro)
	w.must(checkout(1, "cad", 1))
	w.replaceLicense(variant("basic", borrowable("cad", 2, 168)))
	w.must(borrow(2, "cad", day))
	w.replaceLicense(pro)
	w.equal("leases of pro", w.survivors(1), 1)
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
}

func TestLeasesSetToEndAtLicenseExpirySurviveIfARenewalCoversThem(t *testing.T) {
	renewal := func(count int, version, edition string) lease.Entitlement {
		e := variant(edition, endingSoon("cad", count))
		e.Version, e.Expiry = version, startDate+1000_000
		return e
	}
	for name, c := range map[string]struct {
		renewals []lease.Entitlement
		want     int
	}{
		"no renewal":      {nil, 0},
		"same pool":       {[]lease.Entitlement{renewal(3, "2026.0", "")}, 3},
		"fewer seats":     {[]lease.Entitlement{renewal(2, "2026.0", "")}, 2},
		"higher version":  {[]lease.Entitlement{renewal(2, "2027.0", "")}, 2},
		"lower version":   {[]lease.Entitlement{renewal(3, "2025.0", "")}, 0},
		"another edition": {[]lease.Entitlement{renewal(3, "2026.0", "basic")}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, endingSoon("cad", 3))
			for s := range byte(3) {
				w.must(checkout(s+1, "cad", 1))
			}
			if c.renewals != nil {
				w.replace(license("renewal", c.renewals...))
			}
			w.equal("leases before the expiry", w.survivors(1, 2, 3), 3)
			w.wait(time.Minute)
			w.equal("leases", w.survivors(3, 2, 1), c.want)
			if leases, _ := w.Leases(lease.Filter{}, 0, 9); c.want > 0 {
				w.equal("the license that a lease shows", leases[0].Origin.Licence, "renewal")
			}
		})
	}
}

func TestHeartbeatsAndCheckoutsDetectThatTheLicenseOfALeaseWasRemoved(t *testing.T) {
	solve := feature("solve", 9)
	solve.Draw = lease.Draw{Of: "units", Cost: 1, Per: 1}
	w := newWorld(t, endingSoon("units", 9), solve, feature("plain", 1))
	w.must(checkout(1, "solve", 1))
	w.must(checkout(2, "units", 1))
	w.must(checkout(3, "plain", 1))
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L-1"})
	s := session(1)
	batch := w.must(lease.RenewMany{Sessions: []lease.Heartbeat{{ID: s.ID, Digest: s.Digest, Incarnation: 1}}}).Renewed[0]
	w.equal("a batch asks for a full heartbeat", batch.News, true)
	w.mustRefuse(lease.LicenseExpired, checkout(2, "units", 1))
	w.equal("remaining leases, which lack EndAtExpiry", w.survivors(1, 2, 3), 1)
}
