package plan_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// input is the planner's input, with the usage records and denials kept in slices so that a test can still change them.
type input struct {
	plan.Input
	Usage   []lease.UsageRecord
	Denials []usage.Denial
	Target  float64
}

// result is a capacity plan together with the seat count that is recommended for the plan's usage records.
type result struct {
	*plan.Result
	Recommended, RecommendedLow, RecommendedHigh int
}

func inputOf(seats int, used ...lease.UsageRecord) input {
	return input{Usage: used, Input: plan.Input{Feature: "cad", To: monday + 10*day, Counts: []int{seats},
		Rules: plan.Rules{Pools: []lease.PoolStatus{{Vendor: "acme", Feature: "cad", Version: "1", Total: seats, Share: lease.DefaultShareRule}}}}}
}

func (in input) withRecords() plan.Input {
	for i := range in.Usage {
		in.AddLease(&in.Usage[i])
	}
	for i := range in.Denials {
		in.AddDenial(&in.Denials[i])
	}
	return in.Input
}

func wantNote(t *testing.T, r result, want string) {
	t.Helper()
	if notes := strings.Join(r.Notes, "\n"); !strings.Contains(notes, want) {
		t.Errorf("no note says %q:\n%s", want, notes)
	}
}

func mustPlan(t *testing.T, in input) result {
	t.Helper()
	model, err := plan.NewModel(new(in.withRecords()))
	if err != nil {
		t.Fatal(err)
	}
	need, err := model.Need(t.Context(), plan.Selection{To: in.To})
	if err != nil {
		t.Fatal(err)
	}
	rec := need.Recommend(cmp.Or(in.Target, plan.DefaultTarget))
	in.Recommendation = rec
	made, err := plan.Make(t.Context(), in.withRecords(), func() {})
	if err != nil {
		t.Fatal(err)
	}
	return result{made, rec.Seats, rec.Low, rec.High}
}

// use returns the usage record of a lease. from and to are its start and end, in hours since the date monday.
func use(user string, from, to date) lease.UsageRecord {
	return lease.UsageRecord{Version: "1", Count: 1, Principal: lease.Principal{User: user, Host: "desk"},
		StartDate: monday + from*hour, EndDate: monday + to*hour, Reason: lease.ReleasedNormal}
}

func TestPlannerAppliesSeatSharingAndPolicyRulesWhenReplayingUsage(t *testing.T) {
	policy := func(rules ...lease.Rule) *lease.Policy { return &lease.Policy{Rules: rules} }
	ann := lease.Subject{Type: lease.SubjectUser, Name: "ann"}
	linger := policy(lease.Rule{Kind: lease.RuleLinger, Who: ann, Time: 2 * time.Hour})
	lingered := func(in *input) { in.Policy, in.Usage[0].Reason = *linger, lease.ReleasedLingerOver }
	shared := func(in *input) {
		in.Usage[1] = use("ann", 1, 2)
		in.Usage[0].Charge = 7
		in.Usage[1].Charge = 7
	}
	for name, c := range map[string]struct {
		change                                    func(*input)
		refused, byPolicy, recommended, hoursUsed int
	}{
		"unchanged":          {func(*input) {}, 0, 0, 1, 5},
		"a shared seat":      {shared, 0, 0, 1, 4},
		"a lease of days":    {func(in *input) { in.Usage[0], in.Usage[1] = use("ann", 0, 200), use("bob", 190, 191) }, 1, 0, 2, 200},
		"many seats at once": {func(in *input) { in.Usage[1].Count = 37 }, 1, 0, 37, 4},
		"a new exclusion":    {func(in *input) { in.Trial = policy(lease.Rule{Kind: lease.RuleExclude, Who: ann}) }, 0, 1, 1, 1},
		"a new reservation": {func(in *input) {
			in.Trial = policy()
			in.Reserved = []lease.Reserved{{Rule: lease.Rule{Kind: lease.RuleReserve, Who: ann, Seats: 1}, Held: []lease.HeldSeats{{Seats: 1}}}}
		}, 1, 0, 2, 4},
		"a new linger":          {func(in *input) { in.Trial = linger }, 1, 0, 2, 6},
		"a lease that expired":  {func(in *input) { in.Trial, in.Usage[0].Reason = linger, lease.ReleasedMissedHeartbeat }, 0, 0, 1, 5},
		"a recorded linger":     {lingered, 0, 0, 1, 5},
		"a removed linger rule": {func(in *input) { lingered(in); in.Trial = policy() }, 0, 0, 1, 3},
		"two versions": {func(in *input) {
			in.Pools = append(in.Pools, in.Pools[0])
			in.Pools[1].Version, in.Usage[1].Version = "2", "2"
		}, 0, 0, 1, 5},
	} {
		in := inputOf(1, use("ann", 0, 4), use("bob", 5, 6))
		c.change(&in)
		r := mustPlan(t, in)
		if o := r.Outcomes[0]; o.Refused != c.refused || o.RefusedByPolicy != c.byPolicy || r.Recommended != c.recommended || o.SeatHoursUnused != float64(240-c.hoursUsed) {
			t.Errorf("%s: %+v, recommended %d", name, o, r.Recommended)
		}
	}
}

func TestPlannerRefusesInvalidInputAndACanceledContext(t *testing.T) {
	for want, change := range map[string]func(*input){
		"no license has":                   func(in *input) { in.Feature = "cam" },
		"each from 1":                      func(in *input) { in.Counts = []int{0} },
		"at most 32":                       func(in *input) { in.Counts = slices.Repeat([]int{1}, 33) },
		"is a license token pool or suite": func(in *input) { in.Pools[0].Draw.Of = "cad" },
	} {
		in := inputOf(1, use("ann", 0, 1))
		change(&in)
		if _, err := plan.Make(t.Context(), in.withRecords(), func() {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := plan.Make(ctx, inputOf(1, use("ann", 0, 1)).withRecords(), func() {}); !errors.Is(err, context.Canceled) {
		t.Errorf("a canceled plan: %v", err)
	}
}

func TestCapacityPlanningStopsWhenItsContextIsCanceled(t *testing.T) {
	in := record(2, jobs(1, 100, 5, 1, false))
	in.Counts = []int{1}
	ctx, cancel := context.WithCancel(t.Context())
	replays := 0
	if _, err := plan.Make(ctx, in.withRecords(), func() { replays++; cancel() }); !errors.Is(err, context.Canceled) || replays > 2 {
		t.Errorf("after %d replays: %v", replays, err)
	}
}

func TestPlanningForAnUnusedFeatureIsNotAnError(t *testing.T) {
	in := inputOf(50)
	in.Denials = []usage.Denial{{Date: monday, Count: 1, Reason: lease.Invalid}}
	r := mustPlan(t, in)
	if r.Requests != 0 || r.Recommended != 0 || len(r.Outcomes) != 0 || r.Licensed != 50 {
		t.Errorf("%+v", r)
	}
	wantNote(t, r, "cad was not used")

	in.Denials[0].Reason = lease.NoSeats
	if r = mustPlan(t, in); r.Recommended != 1 {
		t.Errorf("one denial and no lease: %+v", r)
	}
	wantNote(t, r, "held its seats for 1 hour")
}

func TestPlanAddsUpTheSeatsThatTwoVendorsLicenseForOneFeature(t *testing.T) {
	in := inputOf(2)
	in.Pools, in.Counts = append(in.Pools, in.Pools[0]), []int{1, 4, 5, 7}
	in.Pools[1].Vendor, in.Pools[1].Total = "bolt", 3
	for i := range 6 {
		in.Usage = append(in.Usage, use(fmt.Sprint("user", i), 0, 1))
	}
	r := mustPlan(t, in)
	for _, o := range r.Outcomes {
		if o.Refused != max(0, 6-o.Seats) || r.Licensed != 5 || r.Recommended != 6 {
			t.Errorf("%+v; %d licensed, %d recommended", o, r.Licensed, r.Recommended)
		}
	}
}

func TestGapInTheUsageHistoryDoesNotCountAsUnusedSeatTime(t *testing.T) {
	in := inputOf(1, use("ann", 0, 4), use("bob", 100, 101))
	in.Gaps = []plan.Gap{{To: monday}, {From: monday + day, To: monday + 3*day}, {From: monday + 9*day, To: monday + 20*day}}
	r := mustPlan(t, in)
	if got := r.Outcomes[0].SeatHoursUnused; got != 7*24-5 {
		t.Errorf("%v unused hours", got)
	}
	wantNote(t, r, "no data for 3 days")
}

func TestPlannerAssumesThatARequestGivesUpAfterItsRecordedWaitLimit(t *testing.T) {
	for wait, want := range map[time.Duration]string{0: "1 0", time.Hour: "1 1", 5 * time.Hour: "0 3"} {
		in := inputOf(2, use("ann", 0, 4), use("bob", 1, 2))
		in.Usage[0].Wait, in.Usage[1].Wait, in.Counts = time.Minute, wait, []int{1}
		if o := mustPlan(t, in).Outcomes[0]; fmt.Sprint(o.GaveUp, o.HoursWaited) != want {
			t.Errorf("with a wait of %v: %+v, want %s", wait, o, want)
		}
	}
}

// Ann holds the only seat, and the user ci is denied five times in five minutes. The attempts may be retries or separate jobs.
func TestPlanRecommendsARangeOfSeatsIfDenialsMayBeRetriesOrSeparateRequests(t *testing.T) {
	for instances, want := range map[string]string{"": "2 4 4 2 6", "aaaaa": "2 4 0 2 2", "abcde": "6 0 0 6 6"} {
		in := inputOf(1, use("ann", 0, 4))
		in.Pools[0].Share = unshared
		for i := range 5 {
			d := usage.Denial{Date: monday + hour + date(i)*minute, Count: 1, Reason: lease.NoSeats, Session: lease.SessionID{byte(i + 1)},
				Principal: lease.Principal{User: "ci", Host: "build"}}
			if instances != "" {
				d.InstanceID = instances[i : i+1]
			}
			in.Denials = append(in.Denials, d)
		}
		r := mustPlan(t, in)
		if got := fmt.Sprint(r.Requests, r.Retries, r.AmbiguousRetries, r.Recommended, r.RecommendedHigh); got != want {
			t.Errorf("instances %q: got %s, want %s", instances, got, want)
		}
		wantNote(t, r, "Assumption: an attempt is a retry")
	}
}
