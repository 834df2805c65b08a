package reports

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var planRecords = flag.Int("records", 3000, "how many requests TestCapacityPlanReproducesTheRecordedRefusalsAndWaits records")

// A capacity plan simulates the recorded demand with different numbers of seats. With the licensed number, it must reproduce
// the recorded refusals and waits. The duration that the test logs covers the whole call, from reading the history files to the
// response.
func TestCapacityPlanReproducesTheRecordedRefusalsAndWaits(t *testing.T) {
	const seed, licensed = 1, 10
	s, rnd := newSite(t, licensed), rand.New(rand.NewPCG(seed, 0))
	leaving, refused := map[int][]func(){}, 0
	for i := range *planRecords {
		for _, leave := range leaving[i] {
			s.pass(time.Second)
			leave()
		}
		delete(leaving, i)
		s.pass(time.Minute)
		leave, granted := s.requestSeat(fmt.Sprint("user", i%200), "", time.Duration(i%2)*time.Hour)
		if !granted {
			refused++
		}
		end := i + 1 + rnd.IntN(17)
		leaving[end] = append(leaving[end], leave)
		if i%10_000 == 0 {
			s.store.Persist() // waits for the history to be written, so that a slow disk can keep up
		}
	}
	for _, end := range slices.Sorted(maps.Keys(leaving)) {
		for _, leave := range leaving[end] {
			s.pass(time.Second)
			leave()
		}
	}
	began := time.Now()
	var answer *pb.PlanResponse
	for !answer.GetDone() {
		answer = must(s.api.Plan(t.Context(), &pb.PlanRequest{Feature: "cad", Seats: []int32{6, 7, 8, 9, 10, 11, 12, 13, 14}, Price: 4000}))
	}
	t.Logf("seed %d: %d requests, 9 counts: %v", seed, answer.Requests, time.Since(began))
	same, fewer := answer.Outcomes[4], answer.Outcomes[3]
	s.want(fmt.Sprint(*planRecords, refused, refused, false), answer.Requests, same.Refused, answer.Recorded.Refused, answer.Truncated)
	s.want(fmt.Sprint(answer.Recorded.GaveUp, math.Round(answer.Recorded.HoursWaited)), same.GaveUp, math.Round(same.HoursWaited))
	s.want("36000 -4000", fewer.Cost, fewer.CostChange)
	for _, o := range answer.Outcomes {
		if (o.RefusedPercent < 1) != (o.Seats >= answer.Recommended) {
			t.Errorf("%d seats refuse %.1f %%, and %d are recommended", o.Seats, o.RefusedPercent, answer.Recommended)
		}
	}
}

func TestCapacityPlanSupportsAFeaturePaidWithLicenseTokens(t *testing.T) {
	s := newMixedSite(t)
	for i := range 7 { // seven users request a seat, but there are only enough license tokens for five
		s.Pass(time.Minute)
		s.hold("cfd", fmt.Sprint("u", i), "")
	}
	s.Pass(time.Hour)
	var answer *pb.PlanResponse
	for !answer.GetDone() {
		answer = must(s.api.Plan(t.Context(), &pb.PlanRequest{Feature: "cfd", Seats: []int32{5}}))
	}
	s.want("5 2 7", answer.Licensed, answer.Outcomes[0].Refused, answer.Recommended)
}

func TestOnlyOneCapacityPlanIsComputedAtATimeAndWithATimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p planner
		var started atomic.Int32
		endless := func(ctx context.Context, _ *pb.PlanRequest, _ func()) (*pb.PlanResponse, error) {
			started.Add(1)
			<-ctx.Done()
			return nil, ctx.Err()
		}
		cad, cam := &pb.PlanRequest{Feature: "cad"}, &pb.PlanRequest{Feature: "cam"}
		must(p.poll(cad, endless))
		if _, err := p.poll(cam, endless); err == nil {
			t.Fatal("two plans run at once")
		}
		time.Sleep(planIdleTimeout) // the server abandons the first capacity plan, because no client polls for its result
		began := time.Now()
		var err error
		for err == nil {
			_, err = p.poll(cam, endless)
		}
		if time.Since(began) != planTimeout || started.Load() != 2 {
			t.Errorf("%d plans were started; after %v: %v", started.Load(), time.Since(began), err)
		}
	})
}

func (s *site) plan(r *pb.PlanRequest) (answer *pb.PlanResponse) {
	for !answer.GetDone() {
		answer = must(s.api.Plan(s.t.Context(), r))
	}
	return answer
}

// submit requests a seat of the feature "sim" in a new session.
func (s *site) submit(user, instance string) {
	var session lease.SessionRef
	binary.BigEndian.PutUint64(session.ID[:], rand.Uint64())
	s.apply(lease.Checkout{Session: session, Ephemeral: true, Principal: lease.Principal{User: user, Host: "build"}, InstanceID: instance,
		Items: []lease.Item{{Feature: "sim", Count: 1}}})
	s.pass(50 * time.Millisecond)
}

func newSiteWithSim(t *testing.T) *site {
	s := newSite(t, 1)
	s.apply(lease.InstallLicense{License: lease.License{ID: "sim", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{
		{Feature: "sim", Version: "1", Serial: "sim", Count: 2, Share: lease.ShareRule{MaxSessions: 1}, Profile: lease.Profile{Lifespan: lease.MaxTTL}}}}})
	return s
}

func TestCapacityPlanRecommendsTwentySeatsForTwentyConcurrentJobs(t *testing.T) {
	s := newSiteWithSim(t)
	for i := range 20 {
		s.submit("ci", fmt.Sprint("j", i))
	}
	p := s.plan(&pb.PlanRequest{Feature: "sim"})
	s.want("20 18 20 20 1", p.Requests, p.Recorded.Refused, p.Recommended, p.RecommendedHigh, p.TargetPercent)
	s.want("11", s.plan(&pb.PlanRequest{Feature: "sim", TargetPercent: 50}).Recommended)
	unused := s.plan(&pb.PlanRequest{Feature: "cad"})
	s.want("0 0 1 0", unused.Requests, unused.Recommended, unused.Licensed, unused.Recorded.RefusedPercent)
	for _, target := range []float64{-1, 100, math.NaN()} {
		if _, err := s.api.Plan(t.Context(), &pb.PlanRequest{Feature: "sim", TargetPercent: target}); err == nil {
			t.Errorf("the target %v is accepted", target)
		}
	}
}

func TestCapacityPlanAgreesWithTheDenialsReport(t *testing.T) {
	s, rnd := newSiteWithSim(t), rand.New(rand.NewPCG(1, 0))
	s.submit("ci", "")
	s.submit("ci", "")
	for range 200 {
		s.submit([]string{"ci", "ann", "bob"}[rnd.IntN(3)], []string{"", "", "j1", "j2"}[rnd.IntN(4)])
		s.pass(time.Duration(rnd.IntN(6)) * time.Minute)
	}
	unmet := len(must(s.api.Denials(t.Context(), &pb.DenialsRequest{Feature: "sim", OnlyTrue: true, PageSize: 1000})).Denials)
	p := s.plan(&pb.PlanRequest{Feature: "sim"})
	s.want(fmt.Sprint(unmet, unmet, unmet, 200-unmet), p.TrueDenials, p.Recorded.Refused, p.Recorded.GaveUp, p.Retries)
	if p.AmbiguousRetries == 0 || p.AmbiguousRetries == p.Retries {
		t.Errorf("%d of %d retries are ambiguous; the test needs both kinds", p.AmbiguousRetries, p.Retries)
	}
}

func TestCapacityPlanForAProductLeavesOutTheGapsOfOtherVendors(t *testing.T) {
	s := newEmptySite(t)
	s.mirror("acme", "27000@one", map[string]int{"cad": 5})
	s.mirror("omega", "27000@two", map[string]int{"fea": 5})
	s.Apply(lease.SetProducts{Tenant: lease.DefaultTenant, Changes: []lease.ProductChange{{Vendor: "acme", Name: "Design", Features: []string{"cad"}}}})
	s.pass(30 * time.Minute)
	var vendors []string
	for _, gap := range s.plan(&pb.PlanRequest{Feature: "cad"}).Coverage.ExternalGaps {
		vendors = append(vendors, gap.Vendor)
	}
	s.want("[acme]", vendors)
}
