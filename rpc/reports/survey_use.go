package reports

import (
	"cmp"
	"maps"
	"math/big"
	"math/bits"
	"slices"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/plan"
)

// maxRequesters limits the users whose shortages a row tells apart. Those who come later are counted only in the total.
const maxRequesters = 10_000

// featureUse is the use of a feature on one server.
type featureUse struct {
	source   *hv1.Pool
	licensed []lease.Capacity // sorted
	all      poolUse
	editions map[string]*poolUse
	pools    map[lease.Edition]*poolUse
	load     load
	// firstUse is the start of the first piece of the history with any use, or 0.
	firstUse lease.Date
	// since is set if the data about a third-party server begins before any shows this feature. It is when the first does.
	since lease.Date
	// namesFrom is the end of the last piece whose users are unknown because their names have expired, or 0.
	namesFrom lease.Date
	// rules is nil unless the current rules change the need.
	rules      *plan.Rules
	rulesKnown bool
	// withoutRules is the end of the last piece whose need ignores those rules, or 0.
	withoutRules lease.Date
}

// nameOf returns what tells apart the pools of a feature on one server. That is zero for the use in a debug log.
func nameOf(c lease.Capacity) lease.Edition {
	return lease.Edition{Version: c.Version, Variant: c.Variant}
}

func editionOf(p *hv1.Pool) lease.Edition {
	return lease.Edition{Version: p.Version, Variant: p.Variant}
}

func newFeatureUse(source *hv1.Pool) *featureUse {
	return &featureUse{source: source, editions: map[string]*poolUse{}, pools: map[lease.Edition]*poolUse{}}
}

func entry[K comparable, V any](m map[K]*V, key K) *V {
	if m[key] == nil {
		m[key] = new(V)
	}
	return m[key]
}

func (f *featureUse) add(p *history.Piece, u *hv1.PoolUse, number func(user string) int) {
	day := dayUse{PoolUse: u, from: p.From(), to: p.To(), need: history.NeedOf(u)}
	for _, user := range u.Users {
		if history.LacksNames(u) {
			f.namesFrom = p.To()
		} else {
			day.users.SetBit(&day.users, number(user), 1)
		}
	}
	if u.OfServer {
		f.all.add(&day)
		if u.Total.GetPeak()+u.Total.GetShortages()+u.Waits > 0 {
			f.noteUse(p)
		}
	}
	if u.OfEdition {
		entry(f.editions, u.Pool.Variant).add(&day)
	}
	if u.OfPool {
		entry(f.pools, editionOf(u.Pool)).add(&day)
	}
}

func (f *featureUse) noteUse(p *history.Piece) { f.firstUse = cmp.Or(f.firstUse, p.From()) }

// exclude records that the report leaves out some use of a pool. A feature without a license then keeps its row and its
// server, even if no other use remains.
func (f *featureUse) exclude(p *hv1.Pool) {
	if len(f.licensed) == 0 {
		f.all.excluded = true
		entry(f.pools, editionOf(p)).excluded = true
	}
}

// has reports whether a pool of the feature is on this server.
func (f *featureUse) has(p *lease.PoolStatus) bool {
	var source lease.ExternalSource
	if p.External != nil {
		source = p.External.ExternalSource
	}
	return len(f.licensed) > 0 && f.licensed[0].Vendor == p.Vendor && f.licensed[0].Source == source
}

func (f *featureUse) mirrored() bool {
	return slices.ContainsFunc(f.licensed, func(c lease.Capacity) bool { return c.Mirrored })
}

// logged reports whether the feature has use without a version, as in a debug log.
func (f *featureUse) logged() bool { return f.pools[lease.Edition{}].used() }

// dayUse is the use of a pool in one piece of the history.
type dayUse struct {
	*hv1.PoolUse
	from, to lease.Date
	need     plan.Need
	users    big.Int
}

// poolUse adds up the use of a pool, an edition or a feature.
type poolUse struct {
	peak, checkouts, charged, lastUse int64
	shortages, waits, waited          int64
	shortagesOf                       map[string]int64 // by user
	namelessShortages                 int64            // of the days whose names have expired
	users                             big.Int          // a bit for each user's number
	need                              plan.Need
	capacity                          capacityHistory
	// lastDays has the start of the last piece that had each peak.
	lastDays map[int64]lease.Date
	// levels has the time for which each number of seats was in use, and full is the time in which all seats were.
	levels histogram
	full   int64
	// These fields have the same figures for the pieces that lack the capacity at their start. usedUnrecorded is the start of
	// the first such piece in which seats were used before any capacity was recorded, or 0.
	earlyLevels    histogram
	earlyFull      int64
	usedUnrecorded lease.Date
	excluded       bool // see featureUse.exclude
}

// used reports whether the pool has records, including those that the report leaves out.
func (u *poolUse) used() bool { return u != nil && (u.excluded || u.peak+u.shortages+u.waits > 0) }

func (u *poolUse) add(day *dayUse) {
	t := day.GetTimeline()
	peak := day.Total.GetPeak()
	u.peak = max(u.peak, peak)
	if u.lastDays == nil {
		u.lastDays = map[int64]lease.Date{}
	}
	u.lastDays[peak] = day.from
	u.checkouts += day.Total.GetCheckouts()
	u.charged += day.Total.GetCharged()
	u.lastUse = max(u.lastUse, t.GetLastUse())
	u.shortages += day.Total.GetShortages()
	if history.LacksNames(day.PoolUse) {
		u.namelessShortages += day.Total.GetShortages()
	}
	u.waits += day.Waits
	u.waited += day.Waited
	u.users.Or(&u.users, &day.users)
	u.need.Add(day.need)
	for _, x := range day.Shortages {
		if u.shortagesOf == nil {
			u.shortagesOf = map[string]int64{}
		}
		if len(u.shortagesOf) < maxRequesters || u.shortagesOf[x.Key] > 0 {
			u.shortagesOf[x.Key] += x.Shortages
		}
	}
	u.capacity.add(t.GetCapacity(), day.to)
	if peak > 0 && u.usedUnrecorded == 0 && len(u.capacity) == 0 {
		u.usedUnrecorded = day.from
	}
	early := len(t.GetCapacity()) == 0 || lease.Date(t.Capacity[0].Date) > day.from
	for i, level := range t.GetLevels() {
		u.levels.add(level, t.LevelTimes[i])
		if early {
			u.earlyLevels.add(level, t.LevelTimes[i])
		}
	}
	if early {
		u.earlyFull += t.GetFull()
	} else {
		u.full += t.GetFull()
	}
}

func (u *poolUse) p95() int { return int(u.levels.quantile(0.95)) }

// leastSeats returns the lowest recommendation for a pool. A pool that takes the overflow of another server is in use only at
// the busiest times, so its P95 says nothing about the requests as a whole.
func (u *poolUse) leastSeats() int {
	if takesOverflow := u.need.Likely[0].Total() > 0; takesOverflow {
		return 1
	}
	return u.p95()
}

// mostSeats returns the highest recorded capacity.
func (u *poolUse) mostSeats() (seats int64) {
	for _, p := range u.capacity {
		seats = max(seats, p.seats)
	}
	return seats
}

func countBits(set *big.Int) (n int) {
	for _, word := range set.Bits() {
		n += bits.OnesCount(uint(word))
	}
	return n
}

// histogram maps a number of seats to a weight.
type histogram map[int64]int64

func (h *histogram) add(seats, weight int64) {
	if *h == nil {
		*h = histogram{}
	}
	(*h)[seats] += weight
}

// atLeast returns the weight of a number of seats and of all higher ones.
func (h histogram) atLeast(least int64) (total int64) {
	for seats, weight := range h {
		if seats >= least {
			total += weight
		}
	}
	return total
}

// quantile returns the smallest number of seats that covers a share of the weight.
func (h histogram) quantile(share float64) int64 {
	var covered int64
	total := h.atLeast(0)
	for _, seats := range slices.Sorted(maps.Keys(h)) {
		covered += h[seats]
		if float64(covered) >= share*float64(total) {
			return seats
		}
	}
	return 0
}
