package reports

import (
	"context"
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

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var planRecords = flag.Int("records", 3000, "how many requests TestPlanOfARealHistory records")

// The time that it logs is that of the whole call, from the files to the answer.
func TestPlanOfARealHistory(t *testing.T) {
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
		leave, granted := s.ask(fmt.Sprint("user", i%200), "", time.Duration(i%2)*time.Hour)
		if !granted {
			refused++
		}
		end := i + 1 + rnd.IntN(17)
		leaving[end] = append(leaving[end], leave)
		if i%10_000 == 0 {
			s.store.Persist() // lets a slow disk keep up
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

func TestANodeMakesOnePlanAtATimeAndNotForEver(t *testing.T) {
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
		time.Sleep(planIdleTimeout) // nobody asks for the first again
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
