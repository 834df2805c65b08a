package history

import (
	"fmt"
	"runtime"
	"testing"
	"weak"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestConverterDoesNotKeepAReplacedPolicy(t *testing.T) {
	ld := lease.NewLedger()
	var c converter
	var applied []weak.Pointer[lease.Policy]
	for i := range uint64(6) {
		tenant := []string{"a", "b"}[i%2]
		group := lease.PolicyGroup{Name: fmt.Sprint("group-", i), Members: []string{"ann"}}
		if r := ld.Apply(i+1, lease.ApplyPolicy{Policy: lease.Policy{Tenant: tenant, Groups: []lease.PolicyGroup{group}}, Expected: lease.AnyVersion}); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
		policies := ld.AllPolicies()
		applied = append(applied, weak.Make(policies.Of(tenant)))
		if h := c.holderOf(&lease.Event{Tenant: tenant, Principal: lease.Principal{User: "ann"}}, policies); fmt.Sprint(h.Groups) != "["+group.Name+"]" {
			t.Errorf("the groups are %v, want %s", h.Groups, group.Name)
		}
	}

	runtime.GC()
	for i, policy := range applied[:len(applied)-2] {
		if policy.Value() != nil {
			t.Errorf("policy %d is still in memory", i)
		}
	}
	runtime.KeepAlive(&c)
}

// applyPolicy gives a tenant a new policy, and returns the tenant's name.
func applyPolicy(t *testing.T, ld *lease.Ledger, number int) string {
	t.Helper()
	tenant := fmt.Sprint("t", number)
	policy := lease.Policy{Tenant: tenant, Groups: []lease.PolicyGroup{{Name: "staff", Members: []string{"ann"}}}}
	if r := ld.Apply(uint64(number+1), lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion}); r.Refusal != nil {
		t.Fatal(r.Refusal)
	}
	return tenant
}

func TestConverterCompilesEachPolicyOnceIfManyTenantsAlternate(t *testing.T) {
	ld := lease.NewLedger()
	var events []lease.Event
	for i := range 600 {
		events = append(events, lease.Event{Tenant: applyPolicy(t, ld, i)})
	}

	var c converter
	pass := func() {
		for i := range events {
			c.holderOf(&events[i], ld.AllPolicies())
		}
	}
	pass()
	allocations := testing.AllocsPerRun(1, pass)
	if allocations >= float64(len(events)) {
		t.Errorf("another pass over %d tenants made %.0f allocations, so it compiled their policies again", len(events), allocations)
	}
}

func TestConverterDoesNotCollectThePoliciesOfFormerTenants(t *testing.T) {
	var c converter
	var first weak.Pointer[lease.Policy]
	for i := range 600 {
		ld := lease.NewLedger()
		tenant := applyPolicy(t, ld, i)
		c.holderOf(&lease.Event{Tenant: tenant}, ld.AllPolicies())
		if i == 0 {
			first = weak.Make(ld.AllPolicies().Of(tenant))
		}
	}

	runtime.GC()
	if first.Value() != nil {
		t.Error("the first tenant's policy is still in memory")
	}
	runtime.KeepAlive(&c)
}
