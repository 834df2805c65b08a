package lease_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func nthTenant(n int) string { return fmt.Sprint("customer-", n) }

// hostedLicense returns a final license with one feature.
func hostedLicense(tenant, id string) lease.InstallLicense {
	c := install(tenant, id, features("f", 1)...)
	c.License.Final = true
	c.License.Issued = startDate
	return c
}

func hostedPolicy(tenant string) lease.ApplyPolicy {
	c := policyFor(tenant, rule(lease.RuleReserve, "f0", group("designers"), 1))
	c.Policy.Groups = []lease.PolicyGroup{designers}
	return c
}

// hostingLedger returns a ledger in which each customer has some licenses, a policy and a lease.
func hostingLedger(t *testing.T, customers, licenses int) *lease.Ledger {
	ld := ledgerAtStartDate()
	for n := range customers {
		for id := range licenses {
			apply(t, ld, hostedLicense(nthTenant(n), fmt.Sprint("L", id)))
		}
		apply(t, ld, hostedPolicy(nthTenant(n)))
		apply(t, ld, request(nthTenant(n), n, "ann", seatOf("f0")))
	}
	ld.TakeEvents()
	return ld
}

func tableUse(ld *lease.Ledger, name string) lease.TableUse {
	list := ld.SharedTables()
	return list[slices.IndexFunc(list, func(x lease.TableUse) bool { return x.Name == name })]
}

func wantFinalRefusal(t *testing.T, ld *lease.Ledger, c lease.Command, mention string) {
	t.Helper()
	if r := ld.Apply(1, c).Refusal; r == nil || !r.Final || !strings.Contains(r.Message, mention) {
		t.Fatalf("%T: got %v, want a final refusal that mentions %q", c, r, mention)
	}
}

func TestTenThousandCustomersLeaveRoomInEverySharedTable(t *testing.T) {
	ld := hostingLedger(t, 10_000, 3)
	want := map[string]int{"licenses": 30_000, "policies": 10_000, "final or revoked licenses": 30_000}
	for _, x := range ld.SharedTables() {
		if x.Used != want[x.Name] || x.Used > x.Limit*2/3 {
			t.Errorf("%d of %d %s are used, want %d and at most two thirds", x.Used, x.Limit, x.Name, want[x.Name])
		}
	}
}

func TestRequestsOfOneTenantAllocateNoMoreMemoryBesideThousandsOfTenants(t *testing.T) {
	// The slack covers deeper trees and longer lists of pages. It is half the size of one pointer for each tenant.
	const customers, slack = 9000, 36_000
	const tenantsMeasured = 9
	steps := []struct {
		name string
		do   func(ld *lease.Ledger, n int)
	}{
		{"check a license", func(ld *lease.Ledger, n int) {
			x := hostedLicense(nthTenant(n), "L").License
			ld.Freeze().TryLicense(x)
			ld.Freeze().InstallWarnings(&x)
		}},
		{"install a license", func(ld *lease.Ledger, n int) { apply(t, ld, hostedLicense(nthTenant(n), "L")) }},
		{"apply a policy", func(ld *lease.Ledger, n int) { apply(t, ld, hostedPolicy(nthTenant(n))) }},
		{"check out", func(ld *lease.Ledger, n int) { apply(t, ld, request(nthTenant(n), n, "ann", seatOf("f0"))) }},
		{"explain a policy", func(ld *lease.Ledger, n int) { ld.Freeze().ExplainPolicy(hostedPolicy(nthTenant(n)).Policy) }},
		{"send a heartbeat", func(ld *lease.Ledger, n int) {
			ld.Advance(ld.Now().Add(time.Second), ld.Calendar()+1000)
			apply(t, ld, lease.Renew{Session: nthSession(n)})
			apply(t, ld, lease.Tick{})
			ld.Due(100)
		}},
		{"read the status", func(ld *lease.Ledger, n int) {
			ld.Pools(nthTenant(n))
			ld.Raised(nthTenant(n))
			ld.CountsOf(nthTenant(n))
			ld.SharedTables()
		}},
		{"remove a license", func(ld *lease.Ledger, n int) { apply(t, ld, lease.RemoveLicense{Tenant: nthTenant(n), ID: "L"}) }},
	}
	few := hostingLedger(t, 10, 1)
	many := hostingLedger(t, customers, 1)
	for _, step := range steps {
		cheapest := func(ld *lease.Ledger) uint64 { // a single request may happen to grow a table
			least := uint64(math.MaxUint64)
			for n := range tenantsMeasured {
				least = min(least, allocated(func() { step.do(ld, customers+n) }))
			}
			return least
		}
		if want, got := cheapest(few), cheapest(many); got > want+slack {
			t.Errorf("%s: %d bytes allocated beside %d tenants, %d beside 10", step.name, got, customers, want)
		}
	}
}

// ledgerWithLicenses loads a ledger in which each customer has the same number of licenses. Loading is much faster than
// installing thousands of licenses for one tenant.
func ledgerWithLicenses(t *testing.T, version uint32, customers, licenses int) *lease.Ledger {
	load := lease.NewLoader(lease.Header{LogVersion: version, Calendar: startDate})
	for n := range customers {
		tenant := fmt.Sprintf("t%05d", n)
		e := feature("cad", 1)
		load.Pool(uint32(n+1), lease.PoolRecord{PoolKey: lease.PoolKey{Tenant: tenant, Vendor: "acme", Feature: e.Feature, Version: e.Version, Profile: lease.DefaultProfile}})
		for id := range licenses {
			load.License(new(install(tenant, fmt.Sprintf("L%05d", id), e).License))
		}
	}
	ld, err := load.Finish()
	if err != nil {
		t.Fatal(err)
	}
	return ld
}

func TestFullTableOfLicensesGivesAFinalRefusalAndAcceptsARenewalWithTheSameID(t *testing.T) {
	for _, c := range []struct {
		customers, licenses int
		mention             string
	}{
		{1000, 50, "the cluster has reached its limit of 50000 licenses"},
		{1, 10_000, "tenant t00000 has reached its limit of 10000 licenses"},
	} {
		ld := ledgerWithLicenses(t, lease.LatestLogVersion, c.customers, c.licenses)
		another := install("t00000", "another", feature("cad", 1))
		wantFinalRefusal(t, ld, another, c.mention)
		apply(t, ld, install("t00000", "L00000", feature("cad", 2)))
		apply(t, ld, lease.RemoveLicense{Tenant: "t00000", ID: "L00001"})
		apply(t, ld, another)
	}
}

func TestEmptyPolicyFreesItsPlaceInAFullTable(t *testing.T) {
	const limit = 50_000
	ld := ledgerAtStartDate()
	capped := func(n int) lease.ApplyPolicy {
		return policyFor(nthTenant(n), rule(lease.RuleSoftLimit, "cad", lease.Subject{}, 1))
	}
	for n := range limit {
		apply(t, ld, capped(n))
	}
	wantFinalRefusal(t, ld, capped(limit), "limit of 50000 policies")
	apply(t, ld, hostedPolicy(nthTenant(0)))

	apply(t, ld, policyFor(nthTenant(1)))
	if used := tableUse(ld, "policies").Used; used != limit-1 {
		t.Errorf("%d policies count toward the limit, want %d", used, limit-1)
	}
	if version := ld.Policy(nthTenant(1)).Version; version != 2 {
		t.Errorf("the empty policy has version %d, want 2 until its place is needed", version)
	}
	apply(t, ld, capped(limit))
	apply(t, ld, policyFor(nthTenant(limit+1)))
	wantFinalRefusal(t, ld, capped(1), "limit of 50000 policies")
	if stored := len(ld.Freeze().Policies()); stored != limit {
		t.Errorf("%d policies are stored, want %d", stored, limit)
	}
	if err := ld.Check(); err != nil {
		t.Fatal(err)
	}
}

func TestOnlyAThousandPoliciesCanBeLarge(t *testing.T) {
	comment := strings.Repeat("#", 17<<10)
	large := func(n int) lease.ApplyPolicy {
		c := hostedPolicy(nthTenant(n))
		c.Policy.Text = comment
		return c
	}
	ld := ledgerAtStartDate()
	for n := range 1000 {
		apply(t, ld, large(n))
	}
	apply(t, ld, hostedPolicy(nthTenant(1000)))
	wantFinalRefusal(t, ld, large(1000), "limit of 1000 policies that are larger than 16 KiB")
	changed := large(0)
	changed.Policy.FoldCase = true
	apply(t, ld, changed)
	apply(t, ld, hostedPolicy(nthTenant(0)))
	apply(t, ld, large(1000))
}

// Nodes of the previous release must get the same results during an upgrade.
func TestLogVersion6KeepsItsLimitsOnLicensesAndPolicies(t *testing.T) {
	ld := ledgerWithLicenses(t, 6, 1000, 10)
	for n := range 1000 {
		apply(t, ld, policyFor(nthTenant(n)))
	}
	for name, c := range map[string]lease.Command{"licenses": hostedLicense("new", "L"), "policies": hostedPolicy("new")} {
		if r := ld.Apply(1, c).Refusal; r == nil || r.Reason != lease.Overloaded {
			t.Errorf("%s: got %v, want the reason overloaded", name, r)
		}
	}
	if err := ld.SetLogVersion(7); err != nil {
		t.Fatal(err)
	}
	apply(t, ld, hostedLicense("new", "L"))
	apply(t, ld, hostedPolicy("new"))
}

func TestLogVersion7RaisesTheLimitOnFinalLicenses(t *testing.T) {
	for version, want := range map[uint32]int{6: 100_000, 7: 500_000} {
		ld := ledgerWithLicenses(t, version, 1, 1)
		if got := tableUse(ld, "final or revoked licenses").Limit; got != want {
			t.Errorf("log version %d has the limit %d, want %d", version, got, want)
		}
	}
}

func TestViewExplainsAPolicyWithOnlyTheHoldersOfItsTenant(t *testing.T) {
	w := newWorld(t)
	for n, tenant := range []string{"other", "default"} {
		w.must(install(tenant, "L", feature("units", 20), priced("render", 5, 3), shared("cad", 5, 2)))
		w.must(request(tenant, 3*n, tenant+"-ann", seatOf("render"), seatOf("cad")))
		w.must(request(tenant, 3*n+1, tenant+"-ann", seatOf("cad")))
		w.must(request(tenant, 3*n+2, tenant+"-bob", lease.Item{Feature: "cad", Count: 2}))
	}
	p := lease.Policy{Rules: []lease.Rule{
		rule(lease.RuleMax, "units", user("*-ann"), 2),
		rule(lease.RuleExclude, "cad", user("*-bob"), 0),
		rule(lease.RuleReserve, "cad", user("*-ann"), 2),
	}}
	got := w.Freeze().ExplainPolicy(p)
	for i, holder := range []string{"(default-ann@h)", "(default-bob@h)"} {
		if !strings.Contains(got[i].Now, holder) {
			t.Errorf("rule %d: got %q, want the holder %s", i, got[i].Now, holder)
		}
	}
}
