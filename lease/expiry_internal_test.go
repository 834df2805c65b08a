package lease

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"
)

// ledgerWithSessions returns a ledger with n sessions that hold one lease each.
func ledgerWithSessions(t *testing.T, n int) *Ledger {
	ld := NewLedger()
	ld.Apply(1, InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: n, Serial: "1", Profile: DefaultProfile},
		{Feature: "cam", Version: "1", Count: 1, Serial: "2", Profile: Profiles["wan"]},
	}}})
	for i := range n {
		if r := ld.Apply(2, Checkout{Session: testSession(i), Items: []Item{{Feature: "cad", Count: 1}}}); r.Refusal != nil {
			t.Fatal(r.Refusal)
		}
	}
	ld.TakeEvents()
	return ld
}

func testSession(i int) SessionRef { return SessionRef{ID: SessionID{byte(i), byte(i >> 8), 1}} }

// The expiry index caches lease deadlines, and a heartbeat makes a cached deadline outdated. Each log entry refreshes a
// bounded number of outdated deadlines, even on a node that never searches for expired leases.
func TestEachLogEntryRefreshesABoundedNumberOfCachedLeaseDeadlines(t *testing.T) {
	const n = 3 * correctStep
	ld := ledgerWithSessions(t, n)
	ld.Advance(Time(100*time.Second), 0)
	for i := range n {
		ld.Apply(3, Renew{Session: testSession(i)})
	}
	stale := func() (stale int) {
		ld.leaseIndex.due.Walk(1<<62, func(slot leaseSlot) bool {
			if key, ok := ld.leaseIndex.due.KeyOf(ld.poolAt(slot), slot); !ok || key != ld.leaseDue(slot) {
				stale++
			}
			return true
		})
		return stale
	}
	for _, want := range []int{n - correctStep, n - 2*correctStep, 0, 0} {
		ld.Advance(Time(250*time.Second), 0)
		if got := stale(); got != want {
			t.Fatalf("%d keys are outdated, %d expected", got, want)
		}
	}
	if err := ld.Check(); err != nil {
		t.Error(err)
	}
}

// DueStep does a bounded amount of work per call, and repeated calls still find the expired lease.
func TestSearchForExpiredLeasesDoesBoundedWorkPerCall(t *testing.T) {
	const n = 4 * dueStep
	ld := ledgerWithSessions(t, n)
	ld.Advance(Time(100*time.Second), 0)
	for i := 1; i < n; i++ {
		ld.Apply(3, Renew{Session: testSession(i)})
	}
	// Advance the time without correcting outdated deadlines in the expiry index, as if no log entry had been applied.
	ld.Header.Now = Time(250 * time.Second)
	steps := 0
	for ; ; steps++ {
		due, done := ld.DueStep(10)
		if done {
			if len(due) != 1 || due[0].(Expire).ID != ld.leases.At(1).id(1) {
				t.Errorf("due: %v", due)
			}
			break
		}
	}
	if steps < 3 || steps > 5 {
		t.Errorf("%d steps", steps)
	}
}

// Before it denies a request, the ledger reclaims expired leases in the requested pools. It starts with the lease that
// expired first, whoever holds it, and stops when the request fits. Expired leases in other pools are left alone.
func TestCheckoutReclaimsOldestExpiredLeasesOnlyInRequestedPools(t *testing.T) {
	ld := ledgerWithSessions(t, 50)
	ld.Advance(Time(10*time.Second), 0)
	for i := range 50 {
		if i != 30 {
			ld.Apply(3, Renew{Session: testSession(i)})
		}
	}
	ld.Apply(3, Checkout{Session: testSession(100), Items: []Item{{Feature: "cam", Count: 1}}})
	ld.Advance(Time(700*time.Second), 0)
	for i := 40; i < 50; i++ {
		ld.Apply(4, Renew{Session: testSession(i)})
	}
	r := ld.Apply(5, Checkout{Session: testSession(101), Items: []Item{{Feature: "cam", Count: 1}}})
	if r.Refusal != nil || len(r.Leases) != 1 {
		t.Fatalf("%+v", r)
	}
	if _, leases := ld.Counts(); leases != 51 {
		t.Errorf("%d leases are left; want only the lease of cam to be replaced", leases)
	}
	ld.TakeEvents()
	if r := ld.Apply(6, Checkout{Session: testSession(102), Items: []Item{{Feature: "cad", Count: 3}}}); r.Refusal != nil {
		t.Fatal(r.Refusal)
	}
	var ended []SessionID
	for _, e := range ld.TakeEvents() {
		if e.Kind == Ended {
			ended = append(ended, e.Session)
		}
	}
	want := []SessionID{testSession(30).ID, testSession(0).ID, testSession(1).ID}
	if !slices.Equal(ended, want) {
		t.Errorf("reclaimed %v; want only those that expired first, %v", ended, want)
	}
	if err := ld.Check(); err != nil {
		t.Error(err)
	}
}

// If a checkout needs more expired leases than one command may reclaim, the client is told to retry and no denial is
// recorded. A retry with the same sequence number continues the work.
func TestOneCommandReclaimsABoundedNumberOfLeases(t *testing.T) {
	const n = 2*maxReclaim + 1
	ld := ledgerWithSessions(t, n)
	ld.Advance(Time(700*time.Second), 0)
	ask := Checkout{Session: testSession(n), Items: []Item{{Feature: "cad", Count: n}}}
	ask.Session.Seq = 1
	for _, left := range []int{n - maxReclaim, n - 2*maxReclaim} {
		r := ld.Apply(3, ask)
		if r.Refusal == nil || r.Refusal.Reason != Overloaded || r.Refusal.Final || r.Refusal.RetryAfter <= 0 {
			t.Fatalf("%+v, want a temporary Overloaded refusal", r.Refusal)
		}
		if _, leases := ld.Counts(); leases != left {
			t.Fatalf("%d leases are left, want %d", leases, left)
		}
	}
	for _, e := range ld.TakeEvents() {
		if e.Kind == Denied {
			t.Errorf("recorded as a denial: %+v", e)
		}
	}
	if r := ld.Apply(3, ask); r.Refusal != nil || len(r.Leases) != 1 {
		t.Fatalf("%+v", r)
	}
	if err := ld.Check(); err != nil {
		t.Error(err)
	}
}

// A checkout can reclaim an expired lease of its own session. The response must be the same whether or not a snapshot was
// just taken.
func TestSnapshotDoesNotChangeHowACheckoutReclaimsAnExpiredLease(t *testing.T) {
	run := func(freeze bool) Reply {
		ld := NewLedger()
		ld.Apply(1, InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
			{Feature: "cad", Version: "1", Count: 1, Serial: "1", Profile: Profiles["lan"]},
			{Feature: "cad", Version: "2", Count: 1, Serial: "2", Profile: Profiles["lan"]},
			{Feature: "solver", Version: "1", Count: 5, Serial: "3", Profile: Profiles["wan"]},
		}}})
		take := func(i int, items ...Item) Reply { return ld.Apply(2, Checkout{Session: testSession(i), Items: items}) }
		solver := Item{Feature: "solver", Count: 1}
		take(1, Item{Feature: "cad", Version: "1", Count: 1}, solver)
		ld.Advance(Time(time.Second), 0)
		take(2, Item{Feature: "cad", Version: "2", Count: 1})
		ld.Advance(Time(100*time.Second), 0)
		if freeze {
			ld.Freeze()
		}
		r := take(1, Item{Feature: "cad", Version: "2", Count: 1}, solver)
		if err := ld.Check(); err != nil {
			t.Error(err)
		}
		if _, leases := ld.Counts(); leases != 2 {
			t.Errorf("%d leases, want 2: the solver is held already", leases)
		}
		return r
	}
	if plain, frozen := run(false), run(true); !reflect.DeepEqual(plain, frozen) {
		t.Errorf("%+v after a snapshot, %+v without", frozen, plain)
	}
}

// A checkout must never be denied while reclaiming an expired lease could help. That lease may be in a requested pool, in
// the license token pool that pays for a requested pool, or in any other pool that spends those license tokens.
func TestCheckoutIsNeverDeniedWhileReclaimingAnExpiredLeaseCouldHelp(t *testing.T) {
	seeds, enough, refused := uint64(40), 1000, 0
	if testing.Short() { // "make test-e2e" runs the test with all 40 seeds
		seeds, enough = 12, 300
	}
	for seed := range seeds {
		rnd := rand.New(rand.NewPCG(seed, 1))
		ld := NewLedger()
		tokens := func(feature string, cost int, p Profile) Entitlement {
			return Entitlement{Feature: feature, Version: "1", Serial: feature, Profile: p, Share: ShareRule{MaxSessions: 1},
				Terms: Terms{Uncounted: true, Draw: Draw{Of: "units", Cost: cost, Per: 1}}}
		}
		for _, tenant := range []string{"default", "other"} {
			ld.Apply(1, InstallLicense{License: License{ID: "L-" + tenant, Vendor: "v", Tenant: tenant, Entitlements: []Entitlement{
				{Feature: "cad", Version: "1", Count: 3, Serial: "1", Profile: Profiles["lan"]},
				{Feature: "cad", Version: "2", Count: 2, Serial: "2", Profile: DefaultProfile},
				{Feature: "cam", Version: "1", Count: 2, Serial: "3", Profile: Profiles["wan"], Share: DefaultShareRule},
				{Feature: "units", Version: "1", Count: 12, Serial: "4", Profile: DefaultProfile},
				tokens("mesh", 3, Profiles["lan"]), tokens("solver", 5, DefaultProfile),
			}}})
		}
		features := []string{"cad", "cam", "units", "mesh", "solver"}
		for i := range 400 {
			ld.Advance(ld.Now().Add(time.Duration(rnd.IntN(40))*time.Second), 0)
			if rnd.IntN(4) == 0 {
				ld.Freeze()
			}
			c := Checkout{Tenant: []string{"default", "other"}[rnd.IntN(2)], Session: testSession(rnd.IntN(12)), Principal: Principal{User: "u", Host: "h"}}
			c.Session.ID[3] = c.Tenant[0]
			for _, k := range rnd.Perm(len(features))[:1+rnd.IntN(2)] {
				c.Items = append(c.Items, Item{Feature: features[k], Count: 1 + rnd.IntN(2)})
			}
			r := ld.Apply(uint64(i+2), c)
			if err := ld.Check(); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, i, err)
			}
			if r.Refusal == nil || !reclaimHelps(r.Refusal) {
				continue
			}
			refused++
			if l := ld.findReclaimable(&c); l != 0 {
				t.Fatalf("seed %d, step %d: %v of %v, and lease %d of %s is due", seed, i, r.Refusal, c.Items, l, ld.pools.At(ld.poolAt(l)).Feature)
			}
		}
	}
	if refused < enough {
		t.Errorf("only %d refusals occurred, too few for a meaningful test", refused)
	}
}

// findReclaimable scans all leases for an expired one whose seats might help the checkout.
func (ld *Ledger) findReclaimable(c *Checkout) (found leaseSlot) {
	ld.eachLease(func(slot leaseSlot, _ *leaseRow) bool {
		x := ld.pools.At(ld.poolAt(slot))
		for _, it := range c.Items {
			helps := x.Feature == it.Feature || x.Draw.Of == it.Feature
			ld.pools.All(func(_ poolSlot, p *PoolRecord) bool {
				if p.Tenant == c.Tenant && p.Feature == it.Feature && p.Draw.Of != "" {
					helps = helps || p.Draw.Of == x.Feature || p.Draw.Of == x.Draw.Of
				}
				return true
			})
			if helps && x.Tenant == c.Tenant && ld.leaseDue(slot) <= ld.Now() {
				found = slot
			}
		}
		return found == 0
	})
	return found
}
