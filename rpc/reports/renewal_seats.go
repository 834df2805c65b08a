package reports

import (
	"maps"
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// servedShare is the share of requests that the recommended seats would have served immediately, and servedSigmas is
	// the same quantile of the normal distribution.
	servedShare  = 0.99
	servedSigmas = 2.33
)

// poolUse adds up the timelines of a feature or of one version.
type poolUse struct {
	peak, charged, full, lastUse int64
	// usedUnrecorded is the start of the first piece in which seats were used before their number was recorded, or 0.
	usedUnrecorded lease.Date
	refused        bool
	capacity       capacityHistory
	// levels has the time for which each number of seats was in use. demand counts the requests by the number of seats
	// that was needed to serve them.
	levels, demand histogram
}

// histogram maps a number of seats to a weight.
type histogram map[int64]int64

func (h *histogram) add(seats, weight int64) {
	if *h == nil {
		*h = histogram{}
	}
	(*h)[seats] += weight
}

// quantile returns the smallest number of seats that covers a share of the weight.
func (h histogram) quantile(share float64) int64 {
	var total, covered int64
	for _, weight := range h {
		total += weight
	}
	for _, seats := range slices.Sorted(maps.Keys(h)) {
		covered += h[seats]
		if float64(covered) >= share*float64(total) {
			return seats
		}
	}
	return 0
}

func (u *poolUse) add(p *history.Piece, t *hv1.Timeline) {
	u.capacity.add(t.Capacity, p.To())
	u.full += t.Full
	u.lastUse = max(u.lastUse, t.LastUse)
	for i, level := range t.Levels {
		u.levels.add(level, t.LevelTimes[i])
	}
	if t.Peaks != nil {
		u.peak = max(u.peak, slices.Max(t.Peaks))
		if u.usedUnrecorded == 0 && len(u.capacity) == 0 {
			u.usedUnrecorded = p.From()
		}
	}
	charged := sum(t.Charged)
	u.charged += charged
	u.refused = u.refused || t.Refused != nil
	hold := float64(charged) / float64(max(sum(t.Granted), 1)) / float64(history.Quarter)
	for i, level := range t.GrantLevels {
		u.demand.add(level, t.GrantCounts[i])
	}
	for i, refused := range t.Refused {
		if refused > 0 {
			u.demand.add(needed(t, i, hold, licensedAt(t, p.Edges[i+1]-1)), refused)
		}
	}
}

// assumeCapacity applies a mirrored pool's current seats to the time before its capacity was recorded. It reports whether that
// has changed the timeline.
func assumeCapacity(t *hv1.Timeline, from lease.Date, seats int64) (changed bool) {
	if t.Capacity == nil {
		t.Capacity = []*hv1.Step{{Date: int64(from), Seats: seats}}
		changed = true
	}
	if len(t.Capacity) > 1 || t.Capacity[0].Seats != seats || seats == lease.Unlimited {
		return changed
	}
	first, _ := slices.BinarySearch(t.Levels, seats)
	full := sum(t.LevelTimes[first:])
	changed = changed || full != t.Full
	t.Full = full
	return changed
}

func sum(list []int64) (total int64) {
	for _, n := range list {
		total += n
	}
	return total
}

// licensedAt returns the licensed seats at a date, or 0 if they are unknown or unlimited.
func licensedAt(t *hv1.Timeline, date lease.Date) (seats int64) {
	for _, step := range t.Capacity {
		if lease.Date(step.Date) <= date {
			seats = max(step.Seats, 0)
		}
	}
	return seats
}

// needed estimates how many seats the refused requests of a 15-minute step needed. The hold argument is the mean length
// of a lease, in steps.
//
// With unlimited seats, the number in use would have been about the number requested during the preceding length of a
// lease. If leases are shorter than a step, the step's average hides a part of the variation of that number. The estimate
// adds that part, assuming a Poisson distribution.
func needed(t *hv1.Timeline, step int, hold float64, licensed int64) int64 {
	peak := at(t.Peaks, step)
	size := (at(t.RefusedSeats, step) + t.Refused[step] - 1) / t.Refused[step]
	// Seats can be reserved or booked, so a pool that refuses a request is too small even if its peak is low.
	least := max(peak+size, licensed+1)
	var requested, refused float64
	for i := step; i >= 0 && float64(step-i) < hold; i-- {
		weight := min(hold-float64(step-i), 1)
		requested += weight * float64(at(t.Granted, i)+at(t.Unmet, i))
		refused += float64(at(t.RefusedSeats, i))
	}
	requested += servedSigmas * math.Sqrt(requested) * max(1-math.Sqrt(hold), 0)
	return max(least, min(int64(math.Round(requested)), peak+int64(refused)))
}

// recommended returns the seats that would have served nearly all requests. Leases that began before the period made no
// request in it, so the result is at least the 95th percentile.
func (u *poolUse) recommended() int64 { return max(u.demand.quantile(servedShare), u.p95()) }

func (u *poolUse) p95() int64 { return u.levels.quantile(0.95) }

func (u *poolUse) describe(row *pb.RenewalPool) {
	row.Peak = int32(u.peak)
	row.P95 = int32(u.p95())
	row.SeatHours = float64(u.charged) / millisPerHour
	row.LastUse = formatDate(u.lastUse)
	if len(u.capacity) > 0 {
		row.HoursAtCapacity = new(float64(u.full) / millisPerHour)
	}
}
