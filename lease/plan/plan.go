package plan

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// MaxCounts limits how many different seat counts one call of Make can simulate.
	MaxCounts = 32
	// replaysAtOnce is how many replays run in parallel. By default nine seat counts are replayed, which takes exactly
	// three rounds.
	replaysAtOnce = 3
)

// Result is a capacity plan for one feature. If Requests is 0, the feature was not used and there are no outcomes.
type Result struct {
	From, To                   lease.Date
	Requests, People, Licensed int
	// Retries counts the attempts that were joined to an earlier attempt. AmbiguousRetries counts those that may also
	// have been separate jobs.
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
	r := &Result{From: h.from, To: h.to, People: h.people, Licensed: s.licensed()}
	if h.tries == 0 {
		r.Notes = append([]string{in.Feature + " was not used in this period, so there is no demand to replay."}, coverageNotes(&in, r)...)
		return r, nil
	}
	in.records = records{dropped: in.records.dropped} // the history replaces the records, so their memory can be freed
	d := h.demand(likely)
	r.Requests = len(d.requests)
	r.Retries = h.tries - len(d.requests)
	r.TrueDenials = d.trueDenials
	r.Recorded = d.recorded()
	counts := slices.Compact(slices.Sorted(slices.Values(in.Counts)))
	if len(counts) == 0 {
		counts = countsAround(cmp.Or(s.licensed(), in.Recommendation.Seats))
	}
	if n := in.Recommendation.Seats; 0 < n && n <= lease.MaxCount && !slices.Contains(counts, n) {
		counts = append(counts, n)
		slices.Sort(counts)
	}
	r.Outcomes, err = replayAll(counts, func(seats int) (Outcome, error) {
		defer progress()
		return d.replay(ctx, s, seats, in.withReservations(in.Feature), nil)
	})
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	if r.Retries > 0 {
		r.AmbiguousRetries = max(0, len(h.demand(highest).requests)-r.Requests)
	}
	r.Notes = slices.Concat(findings(&in, r), coverageNotes(&in, r), stockNotes(&in, s), assumptions(h, r, in.Recommendation.Target))
	return r, nil
}

func replayAll(counts []int, run func(seats int) (Outcome, error)) ([]Outcome, error) {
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
	return list, group.Wait()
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
