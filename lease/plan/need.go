package plan

import (
	"maps"
	"slices"
)

// DefaultTarget is the percentage of refused requests that a recommendation stays below, unless the caller sets another.
const DefaultTarget = 1.0

// MinObservedDays is the least data that a renewal can rest on. Four working weeks exceed it even if a log begins on a
// Monday and ends on a Friday.
const MinObservedDays = 21

// Weight is how often a Curve counts each request. A request can have a different need each time, because the lengths of
// denied requests are drawn at random.
const Weight = 4

// Requests counts the requests of interactive users and of batch accounts.
type Requests struct{ Interactive, Batch int64 }

// Total returns the number of all requests.
func (r Requests) Total() int64 { return r.Interactive + r.Batch }

func (r Requests) interactive() int64 { return r.Interactive }

// Curve counts requests by their need, which is the smallest number of seats that would have served them immediately.
type Curve map[int]Requests

// Add counts more requests that have one need.
func (c Curve) Add(need int, more Requests) {
	c[need] = Requests{c[need].Interactive + more.Interactive, c[need].Batch + more.Batch}
}

// Sum returns the number of requests.
func (c Curve) Sum() (sum Requests) {
	for _, r := range c {
		sum.Interactive += r.Interactive
		sum.Batch += r.Batch
	}
	return sum
}

// smallest returns the fewest seats that refuse less than a percentage of some of the requests.
func (c Curve) smallest(target float64, counted func(Requests) int64) int {
	allowed := float64(counted(c.Sum())) * target / 100
	var refused int64
	for _, need := range slices.Backward(slices.Sorted(maps.Keys(c))) {
		refused += counted(c[need])
		if refused > 0 && float64(refused) >= allowed {
			return need
		}
	}
	return 0
}

// Seats returns the fewest seats that meet a target for all requests, and also for those of interactive users. Thousands
// of short jobs would otherwise hide the refusals of people.
func (c Curve) Seats(target float64) int {
	return max(c.smallest(target, Requests.Total), c.smallest(target, Requests.interactive))
}

// Need has one curve for each reading of the attempts that may be either retries or separate jobs.
type Need struct {
	Likely, Low, High Curve
	// Shared is Likely for the case that the leases without a sharing rule share a seat by user and host.
	Shared Curve
	// DeniedHolders counts the true denials that such a rule would have prevented, and that therefore speak against it.
	DeniedHolders int64
}

// manyDeniedHolders is how many DeniedHolders prove that seats are not shared.
const manyDeniedHolders = 3

// Add includes the requests of another period.
func (n *Need) Add(other Need) {
	if n.Likely == nil {
		*n = Need{Likely: Curve{}, Low: Curve{}, High: Curve{}, Shared: Curve{}}
	}
	n.DeniedHolders += other.DeniedHolders
	for _, pair := range [][2]Curve{{n.Likely, other.Likely}, {n.Low, other.Low}, {n.High, other.High}, {n.Shared, other.Shared}} {
		for need, requests := range pair[1] {
			pair[0].Add(need, requests)
		}
	}
}

// SeatsIfShared returns the seats for a target if sessions share seats, and whether that is possible and saves any.
func (n Need) SeatsIfShared(target float64) (seats int, matters bool) {
	seats = n.Shared.Seats(target)
	return seats, n.DeniedHolders < manyDeniedHolders && seats < n.Likely.Seats(target)
}

// Recommendation is the number of seats that keeps the refused requests below a target.
type Recommendation struct {
	// Target is a percentage.
	Target float64
	// Seats is for the likely reading of ambiguous attempts. Low and High are the range that the other readings allow.
	Seats, Low, High int
	// Interactive is the seats that the interactive users need, and Overall is the seats that meet the target for all requests
	// together. Both are 0 unless there are interactive users and batch accounts.
	Interactive, Overall int
}

// AtLeast raises the seats and their range to a minimum.
func (r *Recommendation) AtLeast(seats int) {
	r.Seats, r.Low, r.High = max(r.Seats, seats), max(r.Low, seats), max(r.High, seats)
}

// Recommend returns the recommendation for a target in percent.
func (n Need) Recommend(target float64) Recommendation {
	r := Recommendation{Target: target, Seats: n.Likely.Seats(target)}
	r.Low = min(r.Seats, n.Low.Seats(target))
	r.High = max(r.Seats, n.High.Seats(target))
	if sum := n.Likely.Sum(); sum.Interactive > 0 && sum.Batch > 0 {
		r.Interactive = n.Likely.smallest(target, Requests.interactive)
		r.Overall = n.Likely.smallest(target, Requests.Total)
	}
	return r
}
