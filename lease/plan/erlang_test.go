package plan_test

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// These tests simulate random requests without using code of the ledger or the capacity planner. They give the resulting
// usage records to the planner, and compare its predictions with the Erlang formulas.

// erlangB returns the percentage of requests that find no free seat if refused requests leave.
func erlangB(erlangs float64, seats int) float64 {
	b := 1.0
	for n := 1; n <= seats; n++ {
		b = erlangs * b / (float64(n) + erlangs*b)
	}
	return 100 * b
}

// erlangC returns the percentage of requests that find no free seat if refused requests wait.
func erlangC(erlangs float64, seats int) float64 {
	b := erlangB(erlangs, seats) / 100
	return 100 * b / (1 - erlangs/float64(seats)*(1-b))
}

var unshared = lease.ShareRule{MaxSessions: 1}

type arrival struct {
	at, length date
	who        lease.Principal
	instance   string
	wait       time.Duration
}

// jobs returns n requests of one user that arrive as a Poisson process. Each holds a seat for 10 minutes on average.
func jobs(seed uint64, n int, erlangs float64, hosts int, instanceIDs bool) []arrival {
	rnd, list, at := rand.New(rand.NewPCG(seed, 1)), make([]arrival, n), monday
	for i := range list {
		at += 1 + date(rnd.ExpFloat64()*float64(10*minute)/erlangs)
		list[i] = arrival{at: at, length: 1 + date(rnd.ExpFloat64()*float64(10*minute)), who: lease.Principal{User: "ci", Host: fmt.Sprint("build", rnd.IntN(hosts))}}
		if instanceIDs {
			list[i].instance = fmt.Sprint("job", i)
		}
	}
	return list
}

// record simulates a pool that serves the arrivals in order, and returns its usage records and denials. Arrivals that ask
// to wait never give up.
func record(seats int, arrivals []arrival) input {
	in, freeAt := inputOf(seats), make([]date, seats)
	in.Pools[0].Share = unshared
	for i, a := range arrivals {
		d := usage.Denial{Date: a.at, Count: 1, Principal: a.who, InstanceID: a.instance, Wait: a.wait}
		binary.BigEndian.PutUint64(d.Session[:], uint64(i+1))
		seat := slices.Index(freeAt, slices.Min(freeAt))
		start := max(a.at, freeAt[seat])
		if start > a.at && a.wait == 0 {
			d.Reason = lease.NoSeats
			in.Denials = append(in.Denials, d)
			continue
		}
		if start > a.at {
			d.Queued, d.Date = a.at, start
			in.Denials = append(in.Denials, d)
		}
		freeAt[seat] = start + a.length
		in.Usage = append(in.Usage, lease.UsageRecord{Count: 1, Session: d.Session, Principal: a.who, InstanceID: a.instance, Wait: a.wait,
			StartDate: start, EndDate: freeAt[seat], Reason: lease.ReleasedNormal})
	}
	in.To = slices.Max(freeAt) + 1
	return in
}

func TestPlanAgreesWithErlang(t *testing.T) {
	const requests = 20_000
	people := func(list []arrival) {
		for i := range list {
			list[i].who.User = fmt.Sprint("user", i%5000)
		}
	}
	queueing := func(list []arrival) {
		for i := range list {
			list[i].wait = 24 * time.Hour
		}
	}
	for name, c := range map[string]struct {
		erlangs         float64
		hosts, recordOn int
		instanceIDs     bool
		change          func([]arrival)
		formula         func(float64, int) float64
		// few is a seat count at which many requests are refused. needed is the smallest seat count at which under 1% are
		// refused. off is the number of seats by which chance can make the recommendation differ from needed.
		few, needed, off int
	}{
		"independent people":           {20, 1, 20, false, people, erlangB, 15, 30, 1},
		"jobs on one host":             {20, 1, 10, false, nil, erlangB, 11, 30, 1},
		"jobs on one host with IDs":    {20, 1, 10, true, nil, erlangB, 11, 30, 1},
		"jobs on eight hosts":          {20, 8, 15, false, nil, erlangB, 20, 30, 1},
		"jobs on eight hosts with IDs": {20, 8, 15, true, nil, erlangB, 20, 30, 1},
		// Waits come in long bursts, so the estimate is less exact with a queue than without one, and the tolerance is 3 seats.
		"queueing jobs on ample seats": {40, 1, 80, false, queueing, erlangC, 48, 57, 3},
		"queueing jobs on few seats":   {40, 8, 45, true, queueing, erlangC, 48, 57, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if c.formula(c.erlangs, c.needed) >= 1 || c.formula(c.erlangs, c.needed-1) < 1 {
				t.Fatalf("the formula does not need %d seats", c.needed)
			}
			var mean float64
			for s := range uint64(3) {
				arrivals := jobs(*seed+s, requests, c.erlangs, c.hosts, c.instanceIDs)
				if c.change != nil {
					c.change(arrivals)
				}
				in := record(c.recordOn, arrivals)
				in.Counts = []int{c.few, c.needed - 1, c.needed}
				r := mustPlan(t, in)
				got := 100 * float64(r.Outcomes[0].Refused) / float64(r.Requests)
				t.Logf("seed %d: recommended %d (formula %d); %d seats refuse %.1f%% (formula %.1f%%)", *seed+s, r.Recommended, c.needed, c.few, got, c.formula(c.erlangs, c.few))
				// Jobs without IDs that start within a second look like a burst of retries, and the plan must count them as ambiguous.
				if mean += got / 3; r.Requests+r.AmbiguousRetries != requests || r.Recommended < c.needed-c.off || r.Recommended > c.needed+c.off {
					t.Errorf("seed %d: %d requests, %d seats", *seed+s, r.Requests, r.Recommended)
				}
			}
			if math.Abs(mean-c.formula(c.erlangs, c.few)) > 1.5*float64(c.off) {
				t.Errorf("%d seats refuse %.1f%% on average", c.few, mean)
			}
		})
	}
}

func TestTargetRefusalRateDeterminesTheRecommendedSeatCount(t *testing.T) {
	in := record(10, jobs(*seed, 20_000, 20, 1, true))
	in.Target, in.Counts = 10, []int{22, 23}
	if r := mustPlan(t, in); r.Recommended < 22 || r.Recommended > 24 { // Erlang B gives 10.7% for 22 seats and 8.5% for 23
		t.Errorf("%d seats", r.Recommended)
	}
}

// By day, 60 people generate a load of about 16 erlangs (seats in use on average). By night, 1,000 short jobs need only a
// few seats.
func TestNightlyJobsDoNotHideTheDemandOfInteractiveUsers(t *testing.T) {
	for s := range uint64(3) {
		rnd := rand.New(rand.NewPCG(*seed+s, 2))
		var arrivals []arrival
		for d := range date(30) {
			for i := range 60 {
				arrivals = append(arrivals, arrival{at: monday + d*day + 8*hour + date(rnd.Int64N(int64(8*hour))), length: hour + date(rnd.Int64N(int64(140*minute))),
					who: lease.Principal{User: fmt.Sprint("user", i), Host: "desk"}})
			}
			for range 1000 {
				arrivals = append(arrivals, arrival{at: monday + d*day + date(rnd.Int64N(int64(6*hour))), length: minute, who: lease.Principal{User: "ci", Host: "build"}})
			}
		}
		slices.SortFunc(arrivals, func(a, b arrival) int { return cmp.Compare(a.at, b.at) })
		peopleRefused := func(seats int) float64 {
			return 100 * float64(len(slices.DeleteFunc(record(seats, arrivals).Denials, func(d usage.Denial) bool { return d.Principal.User == "ci" }))) / (30 * 60)
		}
		needed := 17
		for peopleRefused(needed) >= 1 {
			needed++
		}
		in := record(20, arrivals)
		in.Counts = []int{17, needed - 1, needed}
		r := mustPlan(t, in)
		t.Logf("seed %d: recommended %d, needed %d", *seed+s, r.Recommended, needed)
		if r.Recommended < needed-1 || r.Recommended > needed+1 {
			t.Errorf("seed %d: recommended %d, needed %d", *seed+s, r.Recommended, needed)
		}
		checkPeople(t, r, peopleRefused(17))
	}
}

// checkPeople checks the plan's first prediction against refused, the true percentage of people who were refused. The history
// has 61 users per day: 60 people with one request each, and one user who runs the batch jobs.
func checkPeople(t *testing.T, r result, refused float64) {
	t.Helper()
	if o := r.Outcomes[0]; math.Abs(o.InteractiveRefusedPercent()-refused) > 2 || math.Abs(o.UserDaysRefusedPercent()-refused*60/61) > 2 || o.UserDays != 30*61 {
		t.Errorf("%+v, but %.1f%% of the people are refused", o, refused)
	}
	wantNote(t, r, fmt.Sprintf("Interactive users need %d seats. A count of", r.Recommended))
}
