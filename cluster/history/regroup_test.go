package history_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// policyOfStaff returns a policy whose group has the users u0, u1 and so on.
func policyOfStaff(tenant string, members int) lease.Policy {
	staff := lease.PolicyGroup{Name: "staff"}
	for i := range members {
		staff.Members = append(staff.Members, fmt.Sprint("u", i))
	}
	return lease.Policy{Tenant: tenant, Groups: []lease.PolicyGroup{staff}}
}

// The test counts work in allocations, of which compiling a policy needs far more than anything else.
func TestChangeOfAGroupCompilesOnlyTheChangedPolicyAndNotForEachLease(t *testing.T) {
	const members, otherTenants, leasesEach = 2000, 20, 10
	site := simulated.NewSite("c", monday)
	n := open(t, site, history.Config{})
	apply := func(cmd lease.Command) {
		t.Helper()
		if refusal := site.Apply(cmd).Refusal; refusal != nil {
			t.Fatal(refusal)
		}
	}
	for i := range 1 + otherTenants {
		tenant := fmt.Sprint("t", i)
		if refusal := site.Install(lease.License{ID: tenant, Vendor: "acme", Tenant: tenant,
			Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Serial: tenant, Count: leasesEach}}}); refusal != nil {
			t.Fatal(refusal)
		}
		apply(lease.ApplyPolicy{Policy: policyOfStaff(tenant, members), Expected: lease.AnyVersion})
		for user := range leasesEach {
			c := site.Checkout("cad", 1, lease.Principal{User: fmt.Sprint("u", members+user)})
			c.Tenant = tenant
			apply(c)
		}
	}
	site.Pass(time.Hour)
	n.Persist()

	var changes []lease.Policy // each adds one of the users who hold a seat
	for i := range 4 {
		changes = append(changes, policyOfStaff("t0", members+i+1))
	}
	compilation := testing.AllocsPerRun(1, func() { lease.NewGrouping(&changes[0], lease.CurrentNameRules) })
	next := 0
	change := testing.AllocsPerRun(len(changes)-1, func() {
		apply(lease.ApplyPolicy{Policy: changes[next], Expected: lease.AnyVersion})
		next++
		n.Persist()
	})
	// The ledger also validates and compiles the policy.
	if got := change / compilation; got > 8 {
		t.Errorf("a change costs as much as %.1f compilations, want at most 8", got)
	}

	// The four new members are in the group from the change on, and not for the hour before it.
	site.Pass(2 * time.Hour)
	totals := must(n.read(hv1.Part_PART_GROUP)).totals
	if got := time.Duration(totals["cad staff"].GetCharged()) * time.Millisecond; got.Round(time.Second) != 4*2*time.Hour {
		t.Errorf("the group is charged for %v, want 8h", got)
	}
}

func TestRecordsHaveTheGroupsOfEverySpellingExceptThatOfAGuest(t *testing.T) {
	site := simulated.NewSite("c", monday)
	n := open(t, site, history.Config{})
	installLicense(site)
	site.Apply(lease.ApplyPolicy{Policy: policyOfStaff(lease.DefaultTenant, 1), Expected: lease.AnyVersion})
	for login, verified := range map[string]bool{"U0": true, "u0@corp": false, "u0@partner": true} {
		c := site.Checkout("cad", 1, lease.Principal{User: login})
		c.UserVerified = verified
		site.Apply(c)
		site.ApplyAfter(time.Second, simulated.CheckIn(c))
	}
	if totals := must(n.read(hv1.Part_PART_GROUP)).totals; totals["cad staff"].GetCheckouts() != 2 {
		t.Errorf("the totals by group are %v", totals)
	}
}
