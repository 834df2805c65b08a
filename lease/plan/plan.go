package plan

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sort"

	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

const (
	// MaxCounts limits how many different seat counts one call of Make can simulate.
	MaxCounts = 32
	// replaysAtOnce is how many replays run in parallel. By default nine seat counts are replayed, which takes exactly
	// three rounds.
	replaysAtOnce = 3
	// A seat count is recommended only if the fraction of refused requests stays below the "tolerated" constant.
	tolerated = 0.01
	// If the records have fewer than fewRefusals refusals, the estimates of user behavior are unreliable.
	fewRefusals = 30
)

// Input holds the records of one tenant and feature, and the scenarios to replay.
type Input struct {
	Feature  string
	From, To lease.Calendar
	Usage    []lease.UsageRecord
	Denials  []usage.Denial // includes queue waits
	// Pools and Policy are the tenant's current pools and policy.
	Pools  []lease.PoolStatus
	Policy lease.Policy
	// Trial is an optional policy to simulate instead of the current one.
	Trial *lease.Policy
	// Counts lists the seat counts to simulate. If the list is empty, Make picks counts near the licensed number of
	// seats.
	Counts []int
}

// Outcome is the result of replaying the recorded requests with one seat count.
type Outcome struct {
	Seats, Peak int
	// Refused counts the requests whose first checkout found no free seat. GaveUp counts the refused requests that
	// never got a seat.
	Refused, GaveUp, PeopleRefused int
	// RefusedByPolicy counts the requests whose first checkout was denied by an EXCLUDE or MAX
	// rule.
	RefusedByPolicy              int
	HoursWaited, SeatHoursUnused float64
}

// Result is a capacity plan for one feature.
type Result struct {
	From, To                   lease.Calendar
	Requests, People, Licensed int
	// Recommended is the smallest seat count that refuses under 1% of the requests, or 0 if there is none.
	Recommended int
	// Recorded holds the refusals and waits that actually happened.
	Recorded Outcome
	// Outcomes holds the results for the requested and recommended seat counts, in ascending order.
	Outcomes []Outcome
	Notes    []string
}

// Make replays the recorded requests once for each seat count. It calls the progress callback after each replay,
// possibly from another goroutine. Make returns an error if the input is invalid or the context is canceled.
func Make(ctx context.Context, in Input, progress func()) (*Result, error) {
	if len(in.Counts) > MaxCounts || slices.ContainsFunc(in.Counts, func(n int) bool { return n < 1 || n > lease.MaxCount }) {
		return nil, fmt.Errorf("seats: give at most %d counts, each from 1 to %d", MaxCounts, lease.MaxCount)
	}
	s, err := stockOf(in.Feature, in.Pools)
	if err != nil {
		return nil, err
	}
	linger, err := s.lingering(in.Policy)
	if err != nil {
		return nil, err
	}
	d := newDemand(&in, s, linger)
	in.Usage, in.Denials = nil, nil // free the records, so that the garbage collector does not scan them during the replays
	if len(d.habits.all.works) == 0 {
		return nil, fmt.Errorf("this node has no usage records for %s in that time range: choose a longer range", in.Feature)
	}
	counts := slices.Compact(slices.Sorted(slices.Values(in.Counts)))
	if len(counts) == 0 {
		counts = countsAround(s.licensed())
	}
	run := func(seats int) (Outcome, error) {
		defer progress()
		return d.replay(ctx, s, seats, *cmp.Or(in.Trial, &in.Policy))
	}
	outcomes, err := replayAll(counts, run)
	enough := func(seats int) bool {
		if _, done := outcomes[seats]; !done && err == nil {
			outcomes[seats], err = run(seats)
		}
		return float64(outcomes[seats].Refused) < tolerated*float64(len(d.requests))
	}
	r := &Result{From: d.from, To: d.to, Requests: len(d.requests), People: d.people, Licensed: s.licensed(), Recorded: d.recorded()}
	r.Recommended = smallest(counts, enough)
	if err != nil {
		return nil, err
	}
	for _, seats := range slices.Sorted(maps.Keys(outcomes)) {
		if seats == r.Recommended || slices.Contains(counts, seats) {
			r.Outcomes = append(r.Outcomes, outcomes[seats])
		}
	}
	r.Notes = notes(&in, s, r)
	return r, nil
}

func replayAll(counts []int, run func(seats int) (Outcome, error)) (map[int]Outcome, error) {
	var group errgroup.Group
	group.SetLimit(replaysAtOnce)
	list := make([]Outcome, len(counts))
	for i, seats := range counts {
		group.Go(func() (err error) {
			defer func() { // a panic in this goroutine would otherwise crash the process
				if bug := recover(); bug != nil {
					err = fmt.Errorf("internal error in the replay (seat count %d): %v", seats, bug)
				}
			}()
			list[i], err = run(seats)
			return err
		})
	}
	err := group.Wait()
	outcomes := map[int]Outcome{}
	for _, o := range list {
		outcomes[o.Seats] = o
	}
	return outcomes, err
}

// countsAround returns seat counts from 40% below the licensed count to 40% above it.
func countsAround(licensed int) (counts []int) {
	for i := -4; i <= 4; i++ {
		if n := licensed + i*max(1, licensed/10); 1 <= n && n <= lease.MaxCount {
			counts = append(counts, n)
		}
	}
	return counts
}

// smallest returns the smallest seat count that the callback accepts, or 0 if there is none. The given counts must be
// sorted. They are tried first, and the search then continues between or above them.
func smallest(counts []int, enough func(seats int) bool) int {
	low, high := 0, 0 // low is too few seats; high is enough
	for _, n := range counts {
		if !enough(n) {
			low, high = n, 0
		} else if high == 0 {
			high = n
		}
	}
	for stride := max(1, low/10); high == 0; stride *= 2 {
		if low == lease.MaxCount {
			return 0
		}
		if n := min(low+stride, lease.MaxCount); enough(n) {
			high = n
		} else {
			low = n
		}
	}
	return low + 1 + sort.Search(high-low-1, func(i int) bool { return enough(low + 1 + i) })
}

func notes(in *Input, s stock, r *Result) (list []string) {
	if r.Recorded.Refused == 0 {
		list = append(list, "No request was refused for lack of seats in this period, so the plan assumes that refused requests give up immediately.")
	} else if r.Recorded.Refused < fewRefusals {
		list = append(list, "The records contain few refusals, so wait times and abandoned requests are rough estimates.")
	}
	if r.To-r.From < 7*day {
		list = append(list, "The records cover less than a week.")
	}
	if s[0].Version != s.newest().Version {
		list = append(list, fmt.Sprintf("Seats are added to version %s and taken from the oldest version first.", s.newest().Version))
	}
	if slices.ContainsFunc(s, func(p lease.PoolStatus) bool { return p.Draw.Of != "" || p.Uncounted }) {
		list = append(list, in.Feature+" is uncounted, or uses license tokens or a suite. The plan treats it as a feature with its own seats.")
	}
	if in.Trial != nil && slices.ContainsFunc(in.Trial.Rules, func(r lease.Rule) bool { return r.Kind == lease.RuleIdleTimeout }) {
		list = append(list, "Idle time is not recorded, so a changed idle_timeout has no effect here.")
	}
	return list
}
