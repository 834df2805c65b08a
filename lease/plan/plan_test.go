package plan_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
)

func inputOf(seats int, used ...lease.UsageRecord) plan.Input {
	return plan.Input{Feature: "cad", To: monday + 10*day, Usage: used, Counts: []int{seats},
		Pools: []lease.PoolStatus{{Vendor: "acme", Feature: "cad", Version: "1", Total: seats, Share: lease.DefaultShareRule}}}
}

func mustPlan(t *testing.T, in plan.Input) *plan.Result {
	t.Helper()
	result, err := plan.Make(t.Context(), in, func() {})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// use is a lease between two hours.
func use(user string, from, to date) lease.UsageRecord {
	return lease.UsageRecord{Version: "1", Count: 1, Principal: lease.Principal{User: user, Host: "desk"},
		StartDate: monday + from*hour, EndDate: monday + to*hour, Reason: lease.ReleasedNormal}
}

func TestTheLedgersRulesJudgeAReplay(t *testing.T) {
	policy := func(rules ...lease.Rule) *lease.Policy { return &lease.Policy{Rules: rules} }
	ann := lease.Subject{Type: lease.SubjectUser, Name: "ann"}
	linger := policy(lease.Rule{Kind: lease.RuleLinger, Who: ann, Time: 2 * time.Hour})
	lingered := func(in *plan.Input) { in.Policy, in.Usage[0].Reason = *linger, lease.ReleasedLingerOver }
	for name, c := range map[string]struct {
		change                                    func(*plan.Input)
		refused, byPolicy, recommended, hoursUsed int
	}{
		"as it was":          {func(*plan.Input) {}, 0, 0, 1, 5},
		"a shared seat":      {func(in *plan.Input) { in.Usage[1] = use("ann", 1, 2) }, 0, 0, 1, 4},
		"a lease of days":    {func(in *plan.Input) { in.Usage[0], in.Usage[1] = use("ann", 0, 200), use("bob", 190, 191) }, 1, 0, 2, 200},
		"many seats at once": {func(in *plan.Input) { in.Usage[1].Count = 37 }, 1, 0, 37, 4},
		"a new exclusion":    {func(in *plan.Input) { in.Trial = policy(lease.Rule{Kind: lease.RuleExclude, Who: ann}) }, 0, 1, 1, 1},
		"a new reservation": {func(in *plan.Input) {
			in.Trial = policy(lease.Rule{Kind: lease.RuleReserve, Feature: "cad", Who: ann, Seats: 1})
		}, 1, 0, 2, 4},
		"a new linger":        {func(in *plan.Input) { in.Trial = linger }, 1, 0, 2, 6},
		"a lost lease":        {func(in *plan.Input) { in.Trial, in.Usage[0].Reason = linger, lease.ReleasedMissedHeartbeat }, 0, 0, 1, 5},
		"a recorded linger":   {lingered, 0, 0, 1, 5},
		"a linger taken away": {func(in *plan.Input) { lingered(in); in.Trial = policy() }, 0, 0, 1, 3},
		"two versions": {func(in *plan.Input) {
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

func TestWhatCannotBePlannedIsRefused(t *testing.T) {
	for want, change := range map[string]func(*plan.Input){
		"no license has":                   func(in *plan.Input) { in.Feature = "cam" },
		"no usage records":                 func(in *plan.Input) { in.Usage = nil },
		"each from 1":                      func(in *plan.Input) { in.Counts = []int{0} },
		"at most 32":                       func(in *plan.Input) { in.Counts = slices.Repeat([]int{1}, 33) },
		"is a license token pool or suite": func(in *plan.Input) { in.Pools[0].Draw.Of = "cad" },
	} {
		in := inputOf(1, use("ann", 0, 1))
		change(&in)
		if _, err := plan.Make(t.Context(), in, func() {}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := plan.Make(ctx, inputOf(1, use("ann", 0, 1)), func() {}); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled plan: %v", err)
	}
}
