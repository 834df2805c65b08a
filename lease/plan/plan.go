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
)

const (
	// MaxCounts limits how many different seat counts one call of Make can simulate.
	MaxCounts = 32
	// DefaultTarget is the percentage of refused requests that a recommendation stays below, unless Input sets another.
	DefaultTarget = 1.0
	// replaysAtOnce is how many replays run in parallel. By default nine seat counts are replayed, which takes exactly
	// three rounds.
	replaysAtOnce = 3
)

// Result is a capacity plan for one feature. If Requests is 0, the feature was not used and there are no outcomes.
type Result struct {
	From, To                   lease.Date
	Requests, People, Licensed int
	// Target is the percentage of refused requests that the recommendations stay below.
	Target float64
	// Recommended is the smallest seat count that meets the target both for all requests and for those of interactive
	// users, or 0 if there is none. RecommendedHigh is the same if the ambiguous retries were separate jobs.
	Recommended, RecommendedHigh int
	// RecommendedInteractive is the smallest seat count that meets the target for interactive users. It is 0 unless
	// the records have both interactive users and batch accounts.
	RecommendedInteractive int
	// Retries counts the attempts that were joined to an earlier attempt. AmbiguousRetries counts those that have only
	// the user and host in common with it.
	Retries, AmbiguousRetries int
	// TrueDenials counts the true denials for lack of seats, as usage.Demand defines them.
	TrueDenials int
	// Recorded holds the refusals and waits that actually happened.
	Recorded Outcome
	// Outcomes holds the results for the requested and recommended seat counts, in ascending order.
	Outcomes []Outcome
	// Notes holds the findings and limitations of this plan, followed by its assumptions.
	Notes []string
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
	h, err := newHistory(&in, s)
	if err != nil {
		return nil, err
	}
	r := &Result{From: h.from, To: h.to, People: len(h.people), Licensed: s.licensed(), Target: cmp.Or(in.Target, DefaultTarget)}
	if h.tries == 0 {
		r.Notes = append([]string{in.Feature + " was not used in this period, so there is no demand to replay."}, coverageNotes(&in, r)...)
		return r, nil
	}
	in.records = records{dropped: in.records.dropped} // the history replaces the records, so their memory can be freed
	newSearch := func(d *demand) *search {
		return &search{target: r.Target, outcomes: map[int]Outcome{}, run: func(seats int) (Outcome, error) {
			defer progress()
			return d.replay(ctx, s, seats, *cmp.Or(in.Trial, &in.Policy))
		}}
	}

	d := h.demand(joinByUser)
	h.findBatchAccounts(d.requests)
	r.Requests = len(d.requests)
	r.Retries = h.tries - len(d.requests)
	r.TrueDenials = d.trueDenials
	r.Recorded = d.recorded()
	counts := slices.Compact(slices.Sorted(slices.Values(in.Counts)))
	if len(counts) == 0 {
		counts = countsAround(s.licensed())
	}
	x := newSearch(d)
	x.outcomes, x.err = replayAll(counts, x.run)
	if x.err != nil {
		return nil, x.err
	}
	r.Recommended = x.smallest(1, counts, Outcome.worstPercent)
	var overall Outcome // at the count that would be recommended if only the total mattered
	if n := r.Recorded.InteractiveRequests; 0 < n && n < r.Requests {
		r.RecommendedInteractive = x.smallest(1, counts, Outcome.InteractiveRefusedPercent)
		overall = x.outcomes[x.smallest(1, counts, Outcome.RefusedPercent)]
	}
	if x.err != nil {
		return nil, x.err
	}
	for _, seats := range slices.Sorted(maps.Keys(x.outcomes)) {
		if seats == r.Recommended || slices.Contains(counts, seats) {
			r.Outcomes = append(r.Outcomes, x.outcomes[seats])
		}
	}

	r.RecommendedHigh = r.Recommended
	if r.Retries > 0 {
		separate := h.demand(joinBySession)
		r.AmbiguousRetries = max(0, len(separate.requests)-r.Requests)
		if r.AmbiguousRetries > 0 && r.Recommended > 0 {
			x = newSearch(separate)
			r.RecommendedHigh = x.smallest(r.Recommended, nil, Outcome.worstPercent)
			if x.err != nil {
				return nil, x.err
			}
		}
	}
	r.Notes = slices.Concat(findings(r, overall), coverageNotes(&in, r), stockNotes(&in, s), assumptions(h, r))
	return r, nil
}

// search looks for the seat count that meets a target. It replays each count only once, and stops at the first error.
type search struct {
	target   float64
	run      func(seats int) (Outcome, error)
	outcomes map[int]Outcome
	err      error
}

func (x *search) smallest(least int, counts []int, percent func(Outcome) float64) int {
	return smallest(least, counts, func(seats int) bool {
		if _, done := x.outcomes[seats]; !done && x.err == nil {
			x.outcomes[seats], x.err = x.run(seats)
		}
		return percent(x.outcomes[seats]) < x.target
	})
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

// smallest returns the smallest seat count from "least" upward that the callback accepts, or 0 if there is none. The
// given counts must be sorted. They are tried first, and the search then continues between or above them.
func smallest(least int, counts []int, enough func(seats int) bool) int {
	low, high := least-1, 0 // low is too few seats; high is enough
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
