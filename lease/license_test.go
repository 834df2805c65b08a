package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestInstallRefusesInvalidLicenses(t *testing.T) {
	set := func(f func(e *lease.Entitlement)) lease.License {
		l := license("L-2", feature("mesh", 1))
		f(&l.Entitlements[0])
		return l
	}
	top := func(f func(l *lease.License)) lease.License {
		l := license("L-2", feature("mesh", 1))
		f(&l)
		return l
	}
	many := make([]lease.Entitlement, lease.MaxEntitlements+1)
	for i := range many {
		many[i] = feature("mesh", 1)
		many[i].Serial = fmt.Sprint(i)
	}
	for name, l := range map[string]lease.License{
		"no id":                        top(func(l *lease.License) { l.ID = "" }),
		"no vendor":                    top(func(l *lease.License) { l.Vendor = "" }),
		"no tenant":                    top(func(l *lease.License) { l.Tenant = "" }),
		"long id":                      top(func(l *lease.License) { l.ID = strings.Repeat("x", 129) }),
		"no features":                  top(func(l *lease.License) { l.Entitlements = nil }),
		"too many features":            license("L-2", many...),
		"same id":                      license("L-1", feature("mesh", 1)),
		"serial of another license":    set(func(e *lease.Entitlement) { e.Serial = "L-1-cad-2026.0" }),
		"serial twice":                 top(func(l *lease.License) { l.Entitlements = append(l.Entitlements, l.Entitlements[0]) }),
		"no serial":                    set(func(e *lease.Entitlement) { e.Serial = "" }),
		"no feature name":              set(func(e *lease.Entitlement) { e.Feature = "" }),
		"space in the name":            set(func(e *lease.Entitlement) { e.Feature = "a b" }),
		"no seats":                     set(func(e *lease.Entitlement) { e.Count = 0 }),
		"absurd count":                 set(func(e *lease.Entitlement) { e.Count = lease.MaxCount + 1 }),
		"bad version":                  set(func(e *lease.Entitlement) { e.Version = "1.2.3" }),
		"expiry not after the start":   set(func(e *lease.Entitlement) { e.Start, e.Expiry = startDate, startDate }),
		"TTL too short":                set(func(e *lease.Entitlement) { e.Profile.Lifespan = lease.MinTTL - 1 }),
		"TTL too long":                 set(func(e *lease.Entitlement) { e.Profile.Lifespan = lease.MaxTTL + 1 }),
		"negative grace":               set(func(e *lease.Entitlement) { e.Profile.Grace = -1 }),
		"long grace":                   set(func(e *lease.Entitlement) { e.Profile.Grace = lease.MaxGrace + 1 }),
		"large share group":            set(func(e *lease.Entitlement) { e.Share = lease.ShareRule{By: 1, MaxSessions: 9} }),
		"share group of zero sessions": set(func(e *lease.Entitlement) { e.Share = lease.ShareRule{By: 1} }),
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 1))
			w.mustRefuse(lease.Invalid, lease.InstallLicense{License: l})
			if len(w.Pools("")) != 1 || len(w.Licenses("")) != 1 {
				t.Fatalf("a refused license left pools %+v", w.Pools(""))
			}
		})
	}
}

func TestLeasesSurviveAReducedOrRemovedLicenseUntilCheckIn(t *testing.T) {
	for name, shrink := range map[string]lease.Command{
		"replaced": lease.InstallLicense{License: license("L-1", feature("cad", 1)), Replace: true},
		"removed":  lease.RemoveLicense{Tenant: "default", ID: "L-1"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 3))
			w.must(checkout(1, "cad", 2))
			w.must(checkout(2, "cad", 1))
			w.must(shrink)
			w.equal("in use", w.used("cad"), 3)
			if a := w.Alarms(""); len(a) != 1 || !strings.Contains(a[0], "cad") {
				t.Fatalf("alarms %q", a)
			}
			w.equal("renewed", len(w.must(lease.Renew{Session: session(1)}).Leases), 1)
			want := lease.NoSeats
			if name == "removed" {
				want = lease.NoFeature
			}
			w.mustRefuse(want, checkout(3, "cad", 1))
			w.must(lease.CheckIn{Session: session(1)})
			w.mustRefuse(want, checkout(3, "cad", 1))
			w.must(lease.CheckIn{Session: session(2)})
			w.equal("alarms", len(w.Alarms("")), 0)
			if name == "replaced" {
				w.must(checkout(3, "cad", 1))
			}
		})
	}
}

// After a license is removed, its pool remains for the existing leases, but the feature is unlicensed. A request for a
// higher version is therefore refused with NoFeature, not BadVersion.
func TestCheckoutAfterLicenseRemovalIsRefusedWithNoFeatureForAnyVersion(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L-1"})
	c := checkout(2, "cad", 1)
	c.Items[0].Version = "2027"
	w.mustRefuse(lease.NoFeature, c)
	w.mustRefuse(lease.Invalid, lease.RemoveLicense{Tenant: "default", ID: "L-1"})
}

// Each tenant has its own licenses, seats, queues and bookings, even if the names are the same.
func TestTenantsHaveSeparateLicensesQueuesAndBookings(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	theirs := license("L-1", feature("cad", 2), feature("mesh", 1))
	theirs.Tenant = "other"
	w.mustRefuse(lease.Invalid, lease.InstallLicense{License: theirs}) // a serial may be installed only once across all tenants
	for i := range theirs.Entitlements {
		theirs.Entitlements[i].Serial += "-other"
	}
	w.must(lease.InstallLicense{License: theirs})
	in := func(c lease.Checkout, tenant string) lease.Checkout { c.Tenant = tenant; return c }
	w.must(checkout(1, "cad", 1))
	w.mustRefuse(lease.NoFeature, checkout(2, "mesh", 1))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
	w.must(in(checkout(3, "cad", 1), "other")) // the default tenant's full pool and its waiter do not block this request
	w.must(lease.MakeBooking{Tenant: "other", ID: "j", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour})
	w.wantQueuedAt(1, in(waiting(checkout(4, "cad", 1)), "other"))
	job := checkout(5, "cad", 1)
	job.Booking = "j"
	w.mustRefuse(lease.BookingUnknown, job)
	w.mustRefuse(lease.Forbidden, in(checkout(1, "cad", 1), "other")) // a session belongs to one tenant
	w.must(lease.CheckIn{Session: session(3)})
	w.wantQueue(2)
	w.must(lease.RemoveLicense{Tenant: "other", ID: "L-1"})
	w.equal("remaining licenses", len(w.Licenses("default")), 1)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantQueue()
}

func TestSeatsOfSeveralLicensesInOnePoolAddUp(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(lease.InstallLicense{License: license("L-2", feature("cad", 2))})
	w.equal("pools", len(w.Pools("")), 1)
	w.must(checkout(1, "cad", 3))
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L-1"})
	w.equal("total", w.Pools("")[0].Total, 2)
	l := w.Licenses("default")
	if len(l) != 1 || l[0].ID != "L-2" || len(w.Licenses("other")) != 0 {
		t.Fatalf("licenses %+v", l)
	}
}

// No single license entry exceeds the maximum number of seats in a pool, but their sum does, so the pool's total is capped.
func TestAPoolHasABoundedNumberOfSeats(t *testing.T) {
	var ents []lease.Entitlement
	for i := range lease.MaxSeats/lease.MaxCount + 2 {
		e := feature("cad", lease.MaxCount)
		e.Serial = fmt.Sprint(i)
		ents = append(ents, e)
	}
	w := newWorld(t, ents...)
	w.equal("total", w.Pools("")[0].Total, lease.MaxSeats)
}

func TestSeatsAreAvailableOnlyBetweenStartAndExpiry(t *testing.T) {
	soon, later := feature("cad", 2), feature("cad", 3)
	soon.Expiry = startDate + lease.Date(day/time.Millisecond)
	soon.Serial = "soon"
	later.Start = startDate + lease.Date(2*day/time.Millisecond)
	w := newWorld(t, soon, later)
	for _, c := range []struct {
		after time.Duration
		total int
		want  lease.Reason
	}{
		{0, 2, ""}, {day - time.Millisecond, 2, ""}, {time.Millisecond, 0, lease.NotStarted}, {day, 3, ""},
	} {
		w.wait(c.after)
		w.equal("total", w.Pools("")[0].Total, c.total)
		r := w.do(lease.Checkout{Session: session(1), Items: []lease.Item{{Feature: "cad", Count: 1}}, Ephemeral: true})
		if c.want == "" {
			w.equal("refused", r.Refusal == nil, true)
			w.must(lease.CheckIn{Session: session(1), Close: true})
		} else {
			w.equal("reason", r.Refusal.Reason, c.want)
		}
	}
}

// Two vendors may use the same license ID. Replacing or removing one of the licenses does not affect the other.
func TestVendorsMayUseTheSameLicenseID(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	theirs := func(n int) lease.License {
		x := license("L-1", feature("mesh", n))
		x.Vendor = "globex"
		return x
	}
	seats := func(what string, cad, mesh int) {
		t.Helper()
		got := map[string]int{}
		for _, p := range w.Pools("") {
			got[p.Feature] = p.Total
		}
		w.equal("seats of cad after "+what, got["cad"], cad)
		w.equal("seats of mesh after "+what, got["mesh"], mesh)
	}
	w.must(lease.InstallLicense{License: theirs(2)})
	seats("both are installed", 1, 2)
	w.mustRefuse(lease.Invalid, lease.InstallLicense{License: theirs(3)})
	w.must(lease.InstallLicense{License: theirs(3), Replace: true})
	seats("one is replaced", 1, 3)
	w.mustRefuse(lease.Invalid, lease.RemoveLicense{Tenant: "default", ID: "L-1"})
	w.mustRefuse(lease.Invalid, lease.RemoveLicense{Tenant: "default", ID: "L-1", Vendor: "initech"})
	seats("no vendor given", 1, 3)
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L-1", Vendor: "acme"})
	seats("one is removed", 0, 3)
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L-1"})
	seats("both are removed", 0, 0)
}

func TestFeatureWithoutASeatLimitIsAlwaysGrantedButStillTrackedByLeases(t *testing.T) {
	e := feature("viewer", 0)
	e.Uncounted = true
	w := newWorld(t, e)
	for n := range byte(40) {
		w.must(asUser(checkout(n+1, "viewer", 30), "ann", "ws"))
	}
	p := w.pool("viewer")
	w.equal("uncounted", p.Uncounted, true)
	w.equal("in use", p.InUse, 1200)
	all, _ := w.Leases(lease.Filter{Feature: "viewer", User: "ann"}, 0, 100)
	w.equal("listed", len(all), 40)
	w.mustRefuse(lease.TooManyRequested, asUser(checkout(60, "viewer", lease.MaxUncounted+1), "ann", "ws"))
	w.wait(10 * time.Minute)
	w.expireDue()
	w.equal("in use", w.used("viewer"), 0)
}

func TestLicenseInItsGraceDaysIsUsableAndRaisesAnAlarm(t *testing.T) {
	e := feature("cad", 2)
	e.Expiry, e.GraceDays = startDate+lease.Date(day/time.Millisecond), 3
	w := newWorld(t, e)
	w.equal("grace", w.pool("cad").InGrace, 0)
	w.wait(day + time.Hour)
	w.must(checkout(1, "cad", 1))
	w.equal("grace", w.pool("cad").InGrace, 2)
	w.equal("standing", w.Standings(&lease.License{Tenant: "default", Vendor: "acme", ID: "L-1"})[0], lease.InGrace)
	if a := w.Alarms(""); len(a) != 1 || !strings.Contains(a[0], "cad") || !strings.Contains(a[0], "2026-03-05") {
		t.Fatalf("alarms %q", a)
	}
	w.wait(3 * day)
	w.mustRefuse(lease.LicenseExpired, checkout(2, "cad", 1))
	w.equal("standing", w.Standings(&lease.License{Tenant: "default", Vendor: "acme", ID: "L-1"})[0], lease.Expired)
}

func TestSupersedingLicenseEntryReplacesOnlyEarlierEntriesOfTheSameVendor(t *testing.T) {
	hour := lease.Date(time.Hour / time.Millisecond)
	older, newer, same := license("L-1", feature("cad", 10), feature("mesh", 4)), license("L-2", feature("cad", 3)), license("L-3", feature("cad", 1))
	older.Issued, newer.Issued, same.Issued = startDate-2*hour, startDate-hour, startDate-hour
	newer.Entitlements[0].Supersedes = []string{"cad"}
	newer.Entitlements[0].Start = startDate + hour
	elsewhere := license("L-4", feature("cad", 7))
	elsewhere.Vendor, elsewhere.Issued = "other", startDate-2*hour
	w := newWorld(t)
	for _, l := range []lease.License{older, newer, same, elsewhere} {
		w.must(lease.InstallLicense{License: l})
	}
	w.equal("another vendor's", w.Pools("")[1].Total, 7)
	w.equal("before its start", w.pool("cad").Total, 11)
	w.wait(time.Hour)
	w.equal("cad", w.pool("cad").Total, 4)
	w.equal("mesh", w.pool("mesh").Total, 4)
	w.equal("another vendor's", w.Pools("")[1].Total, 7)
	w.equal("standing", w.Standings(&lease.License{Tenant: "default", Vendor: "acme", ID: "L-1"})[0], lease.Superseded)
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L-2"})
	w.equal("cad again", w.pool("cad").Total, 11)
}

// License entries share a pool if and only if they agree in vendor, feature, version and terms. Dates, serials, counts and
// overdraft may differ.
func TestLicenseEntriesWithDifferentTermsGetSeparatePools(t *testing.T) {
	for name, c := range map[string]struct {
		change func(l *lease.License, e *lease.Entitlement)
		pools  int
	}{
		"nothing":          {func(*lease.License, *lease.Entitlement) {}, 1},
		"expiry":           {func(_ *lease.License, e *lease.Entitlement) { e.Expiry = startDate + 1<<40 }, 1},
		"overdraft":        {func(_ *lease.License, e *lease.Entitlement) { e.Overdraft = 3 }, 1},
		"days of grace":    {func(_ *lease.License, e *lease.Entitlement) { e.Expiry, e.GraceDays = startDate+1<<40, 3 }, 1},
		"vendor":           {func(l *lease.License, _ *lease.Entitlement) { l.Vendor = "other" }, 2},
		"version":          {func(_ *lease.License, e *lease.Entitlement) { e.Version = "2027.0" }, 2},
		"profile":          {func(_ *lease.License, e *lease.Entitlement) { e.Profile = lease.Profiles["wan"] }, 2},
		"share rule":       {func(_ *lease.License, e *lease.Entitlement) { e.Share = lease.DefaultShareRule }, 2},
		"borrow hours":     {func(_ *lease.License, e *lease.Entitlement) { e.BorrowHours = 24 }, 2},
		"linger":           {func(_ *lease.License, e *lease.Entitlement) { e.LingerMin = time.Minute }, 2},
		"idle floor":       {func(_ *lease.License, e *lease.Entitlement) { e.IdleFloor = time.Hour }, 2},
		"minimum checkout": {func(_ *lease.License, e *lease.Entitlement) { e.MinCheckout = time.Hour }, 2},
		"variant":          {func(_ *lease.License, e *lease.Entitlement) { e.Variant = "VENDOR_STRING=eu" }, 2},
		"price":            {func(_ *lease.License, e *lease.Entitlement) { e.Draw = lease.Draw{Of: "units", Cost: 1, Per: 1} }, 2},
		"uncounted":        {func(_ *lease.License, e *lease.Entitlement) { e.Count, e.Uncounted = 0, true }, 2},
	} {
		w := newWorld(t, feature("cad", 1))
		l := license("L-2", feature("cad", 2))
		c.change(&l, &l.Entitlements[0])
		w.must(lease.InstallLicense{License: l})
		if got := len(w.Pools("")); got != c.pools {
			t.Errorf("%s differs: %d pools, want %d", name, got, c.pools)
		}
		if c.pools == 1 && w.pool("cad").Total != 3 {
			t.Errorf("%s differs: %d seats in all, want 3", name, w.pool("cad").Total)
		}
	}
}

func TestInstallRefusesInvalidLicenseTerms(t *testing.T) {
	set := func(e lease.Entitlement, f func(e *lease.Entitlement)) lease.Entitlement { f(&e); return e }
	cad := feature("cad", 1)
	for name, e := range map[string]lease.Entitlement{
		"uncounted with a count":            set(cad, func(e *lease.Entitlement) { e.Uncounted = true }),
		"negative overdraft":                set(cad, func(e *lease.Entitlement) { e.Overdraft = -1 }),
		"overdraft of an uncounted feature": set(tokens("cad", 1, "units"), func(e *lease.Entitlement) { e.Overdraft = 1 }),
		"a year of grace":                   set(cad, func(e *lease.Entitlement) { e.GraceDays = 365 }),
		"borrow period too long":            set(cad, func(e *lease.Entitlement) { e.BorrowHours = lease.MaxBorrowHours + 1 }),
		"negative linger":                   set(cad, func(e *lease.Entitlement) { e.LingerMin = -1 }),
		"feature is its own token pool":     tokens("cad", 1, "cad"),
		"token cost of zero":                tokens("cad", 0, "units"),
		"empty suite":                       set(cad, func(e *lease.Entitlement) { e.Package.Suite = true }),
		"package in itself":                 bundle("cad", 1, false, component("cad", 1)),
		"component twice":                   bundle("studio", 1, false, component("cad", 1), component("cad", 2)),
		"component count of zero":           bundle("studio", 1, false, component("cad", 0)),
		"Suite flag set directly":           set(cad, func(e *lease.Entitlement) { e.Suite = true }),
		"invalid UTC offset":                set(cad, func(e *lease.Entitlement) { e.Zone = 15 * 60 }),
	} {
		t.Run(name, func(t *testing.T) {
			newWorld(t).mustRefuse(lease.Invalid, lease.InstallLicense{License: license("L-1", e)})
		})
	}
}

func TestGraceAlarmNamesTheLastGraceDayInTheLicensesTimeZone(t *testing.T) {
	for _, zone := range []int{0, 9 * 60, -8 * 60} {
		e := feature("cad", 2)
		e.Expiry = lease.DateOf(time.Date(2027, 1, 1, 0, 0, 0, 0, time.FixedZone("", zone*60)))
		e.GraceDays = 9
		e.Zone = zone
		w := newWorld(t, e)
		w.turnTo("2027-01-05")
		if a := w.Alarms(""); len(a) != 1 || !strings.Contains(a[0], " 2027-01-09") {
			t.Errorf("with an offset of %d minutes, got the alarms %q", zone, a)
		}
	}
}
