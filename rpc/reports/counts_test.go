package reports

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var smallShare = history.Retention{DenialsMiB: 1}

// newSharedSite returns a node with a small share of denials, on which two tenants have 10 seats each of cad and mesh.
// The cluster starts within a quarter of an hour.
func newSharedSite(t *testing.T, keep history.Retention) *site {
	s := (&site{Site: simulated.NewSite("c1", sunday.Add(7*time.Minute)), t: t}).addNode(keep)
	for _, tenant := range []string{lease.DefaultTenant, "other"} {
		l := lease.License{ID: "l", Vendor: "acme", Tenant: tenant}
		for _, feature := range []string{"cad", "mesh"} {
			l.Entitlements = append(l.Entitlements, lease.Entitlement{Feature: feature, Version: "1.0", Serial: tenant + feature, Count: 10})
		}
		if refusal := s.Install(l); refusal != nil {
			t.Fatal(refusal)
		}
	}
	return s
}

func (s *site) deny(after time.Duration, tenant, feature, user string) {
	c := s.Checkout(feature, 11, lease.Principal{User: user})
	c.Tenant = tenant
	if s.ApplyAfter(after, c).Refusal == nil {
		s.t.Fatalf("%s of %s was granted", feature, tenant)
	}
}

func (s *site) denialTotals(tenant, feature string) *pb.DenialTotals {
	return must(s.api.Denials(s.t.Context(), &pb.DenialsRequest{Tenant: tenant, Feature: feature, Totals: true, PageSize: 1})).Totals
}

func (s *site) deniedAttempts(tenant, feature string) (attempts uint32, incomplete bool) {
	answer := must(s.api.UsageSums(s.t.Context(), &pb.UsageSumsRequest{Tenant: tenant, Feature: feature, By: "user"}))
	for _, sum := range answer.Sums {
		attempts += sum.DeniedAttempts
	}
	return attempts, answer.Truncated
}

func TestDenialsBeyondAShareAreCountedAndMakeOnlyTheirOwnReportsIncomplete(t *testing.T) {
	s := newSharedSite(t, history.Retention{DenialsMiB: 1, RecordDays: 30})
	for i := range 3000 {
		s.deny(time.Millisecond, lease.DefaultTenant, "cad", fmt.Sprint("u", i))
		s.deny(0, lease.DefaultTenant, fmt.Sprint("made-up-", i), "ann")
		s.deny(0, fmt.Sprint("made-up-", i), "cad", "ann")
		if i%10 == 0 {
			s.deny(0, "other", "cad", "bob")
		}
	}
	reports := []struct {
		tenant, feature string
		attempts        uint32
		incomplete      bool
	}{
		{"", "", 9300, true}, {lease.DefaultTenant, "", 6000, true}, {lease.DefaultTenant, "cad", 3000, true},
		{lease.DefaultTenant, "made-up-2999", 0, true}, {"made-up-2999", "", 0, true},
		{lease.DefaultTenant, "mesh", 0, false}, {"other", "", 300, false}, {"other", "cad", 300, false},
	}
	for _, r := range reports {
		if totals := s.denialTotals(r.tenant, r.feature); totals.Denials != r.attempts || totals.Truncated != r.incomplete {
			t.Errorf("%+v: the totals have %d denials, incomplete: %t", r, totals.Denials, totals.Truncated)
		}
	}
	all := s.denialTotals("", "")
	if stored := all.Denials - all.ByReason[0].Denials; all.ByReason[0].Key != history.NotStored || stored > 2*(history.SharePerMiB+2)+300 {
		t.Errorf("%d denials are stored: %v", stored, all.ByReason)
	}

	for _, source := range []string{"records", "summaries", "summaries without records"} {
		for _, r := range reports {
			if attempts, incomplete := s.deniedAttempts(r.tenant, r.feature); attempts != r.attempts || incomplete != r.incomplete {
				t.Errorf("%+v: the %s have %d attempts, incomplete: %t", r, source, attempts, incomplete)
			}
		}
		for range 20 {
			s.Pass(24 * time.Hour)
		}
		s.maintain()
	}
}

func TestRenewalPromisesNoSavingThatDependsOnCountedDenials(t *testing.T) {
	s := newSharedSite(t, smallShare)
	for _, feature := range []string{"cad", "mesh"} {
		s.price(feature, 100_00)
		release := s.hold(feature, "ann", "")
		s.Pass(time.Hour)
		release()
	}
	s.Pass(48 * time.Hour)
	for range 600 {
		s.deny(0, lease.DefaultTenant, "unlicensed", "loop")
	}
	s.deny(0, lease.DefaultTenant, "cad", "bob")
	s.Pass(fourWeeks)
	s.maintain()

	rows, answer := s.renewal(&pb.RenewalRequest{Tenant: lease.DefaultTenant})
	cad, mesh := rows["acme/cad/1.0"], rows["acme/mesh/1.0"]
	if !answer.Truncated || cad.AnnualSaving != nil || !strings.Contains(fmt.Sprint(cad.Warnings), "share of the history") || mesh.GetAnnualSaving() == 0 {
		t.Errorf("incomplete: %t\n%v\n%v", answer.Truncated, cad, mesh)
	}
	for feature, incomplete := range map[string]bool{"cad": true, "mesh": false} {
		if planned := s.plan(&pb.PlanRequest{Tenant: lease.DefaultTenant, Feature: feature}); planned.Truncated != incomplete {
			t.Errorf("the plan of %s has the coverage %v", feature, planned.Coverage)
		}
	}
	if _, other := s.renewal(&pb.RenewalRequest{Tenant: "other"}); other.Truncated {
		t.Errorf("the other tenant's report has the coverage %v", other.Coverage)
	}
}

func TestNodesAgreeOnTheNumberOfDenialsWhicheverTheyStored(t *testing.T) {
	for seed := range uint64(6) {
		r := rand.New(rand.NewPCG(seed, 0))
		keep := []history.Retention{smallShare, {}}
		steady := newSharedSite(t, keep[seed%2])
		dir := t.TempDir()
		restarted := &site{Site: steady.Site, t: t}
		restarted.api = New(restarted)
		var denied, ofCAD uint32
		flood := func() {
			for range 300 + r.IntN(900) {
				tenant, feature := lease.DefaultTenant, []string{"cad", "cad", "plugin"}[r.IntN(3)]
				if r.IntN(4) == 0 {
					tenant = "unknown"
				} else if feature == "cad" {
					ofCAD++
				}
				steady.deny(time.Duration(r.IntN(600))*time.Millisecond, tenant, feature, "loop")
				denied++
			}
		}

		for round := range 4 {
			if round > 0 {
				steady.Close(restarted.store)
			}
			flood()
			restarted.store = steady.Open(history.Config{Dir: dir, Retention: smallShare})
			flood()
			if r.IntN(2) == 0 {
				restarted.fetch(steady)
			}
		}
		t.Cleanup(restarted.store.Close)
		steady.Pass(15 * time.Minute)
		restarted.fetch(steady)
		joined := steady.addNode(smallShare)
		joined.fetch(restarted)

		for name, n := range map[string]*site{"steady": steady, "restarted": restarted, "joined": joined} {
			if all, cad := n.denialTotals("", "").Denials, n.denialTotals(lease.DefaultTenant, "cad").Denials; all != denied || cad != ofCAD {
				t.Errorf("seed %d: node %s has %d and %d denials, want %d and %d", seed, name, all, cad, denied, ofCAD)
			}
			n.maintain()
			if wanted := must(n.store.Wanted(t.Context(), must(steady.store.Inventory(t.Context())))); len(wanted) > 0 || len(n.store.Status().Missing) > 0 {
				t.Errorf("seed %d: node %s still wants %v, and lacks %v", seed, name, wanted, n.store.Status().Missing)
			}
		}
	}
}

func TestPostponedDenialsAreStillWantedBeforeTheirNodeLeaves(t *testing.T) {
	old := newSharedSite(t, smallShare)
	for range 700 {
		old.deny(time.Millisecond, lease.DefaultTenant, "cad", "loop")
	}
	joined := old.addNode(smallShare)
	joined.fetch(old)
	lacking := func() int { return len(must(joined.store.Wanted(t.Context(), must(old.store.Inventory(t.Context()))))) }
	if lacking() == 0 {
		t.Error("the new node wants nothing, although it lacks the denials of this quarter of an hour")
	}

	old.Pass(15 * time.Minute)
	joined.fetch(old)
	if denials := joined.denialTotals("", "").Denials; lacking() > 0 || denials != 700 {
		t.Errorf("the new node has %d denials, and lacks %d parts", denials, lacking())
	}
}
