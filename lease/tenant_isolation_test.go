package lease_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// allocated returns how many bytes fn allocates. Unlike a duration, it does not depend on the machine's load.
func allocated(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func install(tenant, id string, lines ...lease.Entitlement) lease.InstallLicense {
	for i := range lines {
		lines[i].Serial = fmt.Sprint(tenant, "-", id, "-", i)
	}
	x := license(id, lines...)
	x.Tenant = tenant
	return lease.InstallLicense{License: x, Replace: true}
}

func policyFor(tenant string, rules ...lease.Rule) lease.ApplyPolicy {
	return lease.ApplyPolicy{Policy: lease.Policy{Tenant: tenant, Rules: rules}, Expected: lease.AnyVersion}
}

// features returns n license entries, for the features PREFIX0, PREFIX1 and so on.
func features(prefix string, n int) (lines []lease.Entitlement) {
	for i := range n {
		e := feature(fmt.Sprint(prefix, i), 10)
		e.Expiry = startDate + lease.Date(300*day/time.Millisecond)
		lines = append(lines, e)
	}
	return lines
}

// packageLines returns the given number of license entries for the package "pkg". Each entry has different components.
func packageLines(lines, components int) (list []lease.Entitlement) {
	for i := range lines {
		e := feature("pkg", 10)
		for k := range components {
			e.Package.Components = append(e.Package.Components, lease.Component{Feature: fmt.Sprint("c", i*components+k), Count: 1})
		}
		list = append(list, e)
	}
	return list
}

// rulesPerUser returns n policy rules with a count of one seat, one for each of the users u0, u1 and so on.
func rulesPerUser(kind lease.RuleKind, feature string, n int) (rules []lease.Rule) {
	for i := range n {
		rules = append(rules, rule(kind, feature, user(fmt.Sprint("u", i)), 1))
	}
	return rules
}

func request(tenant string, n int, user string, items ...lease.Item) lease.Checkout {
	return lease.Checkout{Tenant: tenant, Session: nthSession(n), Principal: lease.Principal{User: user, Host: "h"}, Items: items}
}

func seatOf(feature string) lease.Item { return lease.Item{Feature: feature, Count: 1} }

// mustQueue applies a request that must wait. Each such request begins a log entry, because an entry's work is limited.
func mustQueue(t testing.TB, b *lease.Ledger, c lease.Command) {
	t.Helper()
	b.EndEntry()
	if r := b.Apply(1, c); r.Refusal == nil || r.Refusal.Reason != lease.InQueue {
		t.Fatalf("%T does not wait: %v", c, r.Refusal)
	}
}

// addBusyTenant adds a tenant with 1,000 features, a policy, n leases, n/20 bookings of seats for jobs and n/100 queued
// checkouts. The tenant's session numbers start at the argument first.
func addBusyTenant(t testing.TB, b *lease.Ledger, tenant string, first, n int) {
	lines := append(features("f", 1000), feature("cad", 2*n), feature("rare", 1))
	for i := range lines {
		lines[i].Supersedes = []string{lines[i].Feature}
	}
	apply(t, b, install(tenant, "L", append(lines, packageLines(1, 100)...)...))
	rules := append(rulesPerUser(lease.RuleMax, "pkg", 1000), lease.Rule{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectUser, Seats: n})
	apply(t, b, policyFor(tenant, rules...))
	for i := range n {
		apply(t, b, request(tenant, first+i, fmt.Sprint("u", i%100), seatOf("cad")))
		b.TakeEvents()
	}
	for i := range n / 20 {
		apply(t, b, lease.MakeBooking{Tenant: tenant, ID: fmt.Sprint("job", i), Items: []lease.Item{seatOf("cad")}, For: day})
	}
	apply(t, b, request(tenant, first+n, "ann", seatOf("rare")))
	for i := range n / 100 {
		c := request(tenant, first+n+1+i, "bob", seatOf("rare"))
		c.Wait = time.Hour
		mustQueue(t, b, c)
	}
}

func ledgerAtStartDate() *lease.Ledger {
	b := lease.NewLedger()
	b.Advance(0, startDate)
	return b
}

func TestCommandsOfOneTenantAllocateNoMoreMemoryWhenAnotherTenantIsLarge(t *testing.T) {
	// The test tolerates this many extra allocated bytes, because a license change copies the list of all tenants' licenses,
	// and tables grow a page at a time.
	const slack = 64 << 10
	expiring := feature("cad", 5)
	expiring.Expiry = startDate + 1000
	small := install("small", "A", expiring, feature("solver", 5))
	steps := []struct {
		name string
		do   func(b *lease.Ledger)
	}{
		{"replace a license", func(b *lease.Ledger) { apply(t, b, small) }},
		{"apply a policy", func(b *lease.Ledger) { apply(t, b, policyFor("small", rulesPerUser(lease.RuleMax, "cad", 1)...)) }},
		{"pass an expiry date", func(b *lease.Ledger) { b.Advance(lease.Time(2*time.Second), startDate+2000) }},
		{"read standings", func(b *lease.Ledger) { b.Standings(&small.License) }},
		{"remove a license", func(b *lease.Ledger) { apply(t, b, lease.RemoveLicense{Tenant: "small", ID: "A"}) }},
	}
	alone, beside := ledgerAtStartDate(), ledgerAtStartDate()
	addBusyTenant(t, beside, "large", 0, 2000)
	apply(t, alone, small)
	apply(t, beside, small)
	for _, step := range steps {
		want, got := allocated(func() { step.do(alone) }), allocated(func() { step.do(beside) })
		if got > want+slack {
			t.Errorf("%s: %d bytes allocated beside a large tenant, %d alone", step.name, got, want)
		}
		if err := beside.Check(); err != nil {
			t.Fatal(err)
		}
	}
}

// The package in this license has more components than the current limit allows. An earlier release may have accepted such a
// license, so nodes must still apply it without using excessive memory.
func TestPolicyRulesForAHugePackageAreNotCopiedForEachComponent(t *testing.T) {
	b := ledgerAtStartDate()
	if err := b.SetLogVersion(4); err != nil {
		t.Fatal(err)
	}
	apply(t, b, policyFor("default", rulesPerUser(lease.RuleMax, "pkg", 4000)...))
	huge := install("default", "L", packageLines(15, 1000)...)
	if n := allocated(func() { apply(t, b, huge) }); n > 128<<20 {
		t.Fatalf("installing the license allocated %d MiB", n>>20)
	}
	for i, version := range []uint32{4, lease.LatestLogVersion} {
		if err := b.SetLogVersion(version); err != nil {
			t.Fatal(err)
		}
		who := fmt.Sprint("u", 3999-i)
		apply(t, b, request("default", 2*i, who, seatOf("c14999")))
		if r := b.Apply(1, request("default", 2*i+1, who, seatOf("c14999"))).Refusal; r == nil || r.Reason != lease.MaxReached {
			t.Errorf("log version %d: a second seat under a cap of one: %v", version, r)
		}
	}
	apply(t, b, huge) // an oversized license that is already installed can still be renewed at its current size
}

func (w *world) wantTooLarge(mention string, c lease.Command) {
	w.t.Helper()
	if r := w.do(c).Refusal; r == nil || r.Reason != lease.Invalid || !strings.Contains(r.Message, mention) {
		w.t.Errorf("%T: got %v, want a refusal that mentions %q", c, r, mention)
	}
}

func TestLicenseAndPolicySizeLimitsCountEachPackageComponent(t *testing.T) {
	w := newWorld(t)
	w.wantTooLarge("10001 entries", install("default", "L", append(packageLines(10, 1000), feature("cad", 1))...))
	w.must(install("default", "L", packageLines(1, 1000)...))
	w.wantTooLarge("1001000 license entries", policyFor("default", rulesPerUser(lease.RuleMax, "pkg", 1001)...))
	w.must(policyFor("default", rulesPerUser(lease.RuleMax, "pkg", 1000)...))
	w.wantTooLarge("does not fit the tenant's policy", install("default", "M", packageLines(1, 1)...))

	w = newWorld(t)
	for i := range 3 {
		apply(t, w.Ledger, install("default", fmt.Sprint("L", i), packageLines(10, 1000)...))
	}
	w.wantTooLarge("30001 license entries", install("default", "M", feature("cad", 1)))
	w.must(install("other", "M", feature("cad", 1)))
}

// addLargeSite gives the default tenant 5,000 features and returns a policy of 4,000 rules for them.
func addLargeSite(t testing.TB, b *lease.Ledger) lease.ApplyPolicy {
	for i := range 5 {
		apply(t, b, install("default", fmt.Sprint("L", i), features(fmt.Sprint("f", i, "-"), 1000)...))
	}
	var rules []lease.Rule
	for i := range 2000 {
		who := user(fmt.Sprint("u", i))
		rules = append(rules, rule(lease.RuleExclude, "", user(fmt.Sprint("x", i)), 0), rule(lease.RuleReserve, fmt.Sprint("f", i%5, "-", i/5), who, 1))
	}
	return policyFor("default", rules...)
}

func TestTenantWith5000FeaturesAnd4000PolicyRulesIsAccepted(t *testing.T) {
	w := newWorld(t)
	w.must(addLargeSite(t, w.Ledger))
	w.mustRefuse(lease.Excluded, request("default", 1, "x1999", seatOf("f4-999")))
}

func TestMoreThan256ReservationRulesForOneFeatureAreRefused(t *testing.T) {
	w := newWorld(t, feature("c0", 1000))
	w.wantTooLarge("257 reservations", policyFor("default", rulesPerUser(lease.RuleReserve, "c0", 257)...))
	w.must(policyFor("default", append(rulesPerUser(lease.RuleReserve, "c0", 256), rule(lease.RuleReserve, "pkg", user("ann"), 1))...))
	w.wantTooLarge("257 reservations", install("default", "P", packageLines(1, 1)...))
}

func TestPolicyCheckWarnsIfAReservationOmitsTheTokensOrSuiteThatItNeeds(t *testing.T) {
	render, suite := feature("render", 10), packageLines(1, 2)[0]
	render.Draw, suite.Package.Suite = lease.Draw{Of: "units", Cost: 5, Per: 1}, true
	w := newWorld(t, feature("units", 10), render, suite)
	for name, want := range map[string]string{"render": "also reserve 5 of units", "c0": "reserve pkg instead", "units": "", "pkg": ""} {
		f := w.Freeze().ExplainPolicy(lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, name, user("ann"), 1)}})[0]
		if (f.Severity == lease.FindingWarning) != (want != "") || !strings.Contains(f.Now, want) {
			t.Errorf("%s: got %s %q, want %q", name, f.Severity, f.Now, want)
		}
	}
}

func TestLimitsOnQueueEntriesAndJobBookingsApplyToEachTenantSeparately(t *testing.T) {
	const features = lease.MaxQueueEntries / lease.MaxQueue
	w := newWorld(t, feature("cad", 2))
	ents := []lease.Entitlement{feature("large", lease.MaxBookings+1)}
	for i := range features + 1 {
		ents = append(ents, feature(fmt.Sprint("f", i), 1))
	}
	lab := license("L-2", ents...)
	lab.Tenant = "lab"
	w.must(lease.InstallLicense{License: lab})
	ask := func(n, feature int) *lease.Refusal {
		c := waiting(nthCheckout(1000 + n))
		c.Tenant, c.Items = "lab", []lease.Item{{Feature: fmt.Sprint("f", feature), Count: 1}}
		return w.Apply(1, c).Refusal
	}
	book := func(n int) *lease.Refusal {
		c := bookingFor("", fmt.Sprint(n), "large", 1)
		c.Tenant = "lab"
		return w.Apply(1, c).Refusal
	}
	for n := range lease.MaxQueueEntries + features {
		ask(n, n%features)
	}
	for n := range lease.MaxBookings {
		book(n)
	}
	ask(-1, features)
	w.equal("one more waiter of the tenant", ask(-2, features).Reason, lease.Overloaded)
	w.equal("one more booking of the tenant", book(-1).Reason, lease.Overloaded)

	w.must(bookingFor("ann", "job", "cad", 2))
	w.wantQueuedAt(1, waiting(checkout(1, "cad", 1)))
}
