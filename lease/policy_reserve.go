package lease

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
)

// Reservations. A feature has some, each for somebody and of so many seats of the pools that
// its rule means. Who holds seats is counted by class: the set of the reservations that such
// a seat may fill, by its pool and its holder. How far the reservations are filled follows
// from these counts alone: the most that can be filled if each seat fills at most one. So a
// reservation shrinks as it fills and grows as seats come back, nothing is saved of it, and a
// restored ledger gives the same. What is not filled is kept for those it is for.

// class is a set of reservations of one feature.
type class [(MaxReservations + MaxMirrorReservations) / 64]uint64

func (c *class) add(n int)      { c[n/64] |= 1 << (n % 64) }
func (c *class) has(n int) bool { return c[n/64]>>(n%64)&1 != 0 }
func (c *class) drop(n int)     { c[n/64] &^= 1 << (n % 64) }
func (c *class) empty() bool    { return *c == class{} }
func (c *class) size() (n int) {
	for _, w := range c {
		n += bits.OnesCount64(w)
	}
	return n
}

// and is what is in both.
func (c class) and(o class) *class {
	for i := range c {
		c[i] &= o[i]
	}
	return &c
}

// each visits the reservations of the set in order.
func (c *class) each(yield func(r int) bool) {
	for i, w := range c {
		for ; w != 0; w &= w - 1 {
			if !yield(i*64 + bits.TrailingZeros64(w)) {
				return
			}
		}
	}
}

// reservedName is what seats are reserved of: a feature, or a suite that has the name.
type reservedName struct {
	name  string
	suite bool
}

// reservations is those of one feature or suite and what is held under them.
type reservations struct {
	reserve  []uint16      // their rules, in the order of the policy
	pools    []uint32      // that rules are about, in the order in which they keep seats
	alike    bool          // each of these can fill every reservation that any can
	want     []int         // seats, by reservation; never more than there are
	held     map[class]int // charged seats that may fill a reservation
	unfilled []int         // by reservation
	short    int           // their sum
	stale    bool          // unfilled and short are outdated; see settled
	counting bool          // a recount is under way; see setRecounting
}

// reservationsOf gives those of a feature or suite, which all its pools have in common.
func (t *tenantRules) reservationsOf(of reservedName) *reservations {
	x := t.reserved[of]
	if x == nil {
		x = &reservations{held: map[class]int{}, reserve: t.reserves[of.name]}
		x.want, x.unfilled = make([]int, len(x.reserve)), make([]int, len(x.reserve))
		t.reserved[of] = x
	}
	return x
}

// classOf gives the reservations that a seat of the pool fills for the principal.
func (x *poolRules) classOf(is *subjects) (c class) {
	for n := range x.keeps.each {
		if is.has(x.tenant.who[x.reserve[n]]) {
			c.add(n)
		}
	}
	return c
}

// recountUnfilled derives what is unfilled.
func (x *reservations) recountUnfilled() {
	x.unfilled = fill(x.want, x.held)
	x.short, x.stale = 0, false
	for _, n := range x.unfilled {
		x.short += n
	}
}

// settled brings unfilled and short up to date. They are computed on demand, so that a command that
// ends many leases computes them once.
func (x *reservations) settled() *reservations {
	if x.stale {
		x.recountUnfilled()
	}
	return x
}

// shortfall is how many reserved seats are not filled.
func (x *reservations) shortfall() int { return x.settled().short }

// shortOf is what would be unfilled if these seats were held.
func (x *reservations) shortOf(held map[class]int) (short int) {
	for _, left := range fill(x.want, held) {
		short += left
	}
	return short
}

// shortWith is what would be unfilled if holders of class c held n seats more.
func (x *reservations) shortWith(c class, n int) int {
	more := maps.Clone(x.held)
	more[c] += n
	return x.shortOf(more)
}

// fill deals the held seats out to the reservations: as many are filled as can be, and
// which of them depends on the counts alone. It gives what is left unfilled.
func fill(want []int, held map[class]int) []int {
	f := filling{left: slices.Clone(want), list: make([]share, 0, len(held))}
	for c, n := range held {
		if n > 0 && !c.empty() {
			f.list = append(f.list, share{class: c, choice: c.size(), left: n})
		}
	}
	if len(f.list) == 0 {
		return f.left
	}
	slices.SortFunc(f.list, func(x, y share) int { // those with the least choice first
		if x.choice != y.choice {
			return cmp.Compare(x.choice, y.choice)
		}
		return slices.Compare(x.class[:], y.class[:])
	})
	var open class
	for r, n := range want {
		if n > 0 {
			open.add(r)
		}
	}
	// First directly: each class fills what is open to it.
	var direct []credit
	spare := false
	for s := range f.list {
		x := &f.list[s]
		for r := range x.and(open).each {
			n := min(x.left, f.left[r])
			x.left, f.left[r] = x.left-n, f.left[r]-n
			if len(f.list) > 1 {
				direct = append(direct, credit{s, r, n})
			}
			if f.left[r] == 0 {
				open.drop(r)
			}
			if x.left == 0 {
				break
			}
		}
		spare = spare || x.left > 0
	}
	if !spare || open.empty() || len(f.list) == 1 {
		return f.left
	}
	// Then along augmenting paths. A failed search has visited a closed set, which no later search
	// can leave either; so all failed searches together visit each reservation once.
	f.credits = make([][]credit, len(want))
	for _, c := range direct {
		f.credit(c.share, c.reservation, c.seats)
	}
	var closed class
	for s := range f.list {
		for f.list[s].left > 0 {
			seen := closed
			got := f.place(s, f.list[s].left, &seen)
			if got == 0 {
				closed = seen
				break
			}
			f.list[s].left -= got
		}
	}
	return f.left
}

// filling is what fill works on.
type filling struct {
	left    []int      // by reservation
	credits [][]credit // by reservation, in the order of share.rank
	list    []share
	ranked  int
}

// share is the seats of one class of holders.
type share struct {
	class
	choice, left int
	// rank orders the shares by when they first filled a reservation, from 1. It decides which
	// reservations stay unfilled, so changing it changes the results of log entries.
	rank int
}

// credit says how many seats of a share fill a reservation.
type credit struct{ share, reservation, seats int }

func (f *filling) credit(s, r, n int) {
	if f.list[s].rank == 0 {
		f.ranked++
		f.list[s].rank = f.ranked
	}
	at, found := slices.BinarySearchFunc(f.credits[r], f.list[s].rank, func(c credit, rank int) int { return cmp.Compare(f.list[c.share].rank, rank) })
	if !found {
		f.credits[r] = slices.Insert(f.credits[r], at, credit{s, r, 0})
	}
	f.credits[r][at].seats += n
}

// place finds a place for some of n seats of a class: it may take that of another class which
// can fill something else (augmenting paths).
func (f *filling) place(s, n int, seen *class) int {
	for r := range f.list[s].each {
		if seen.has(r) {
			continue
		}
		seen.add(r)
		if got := min(n, f.left[r]); got > 0 {
			f.left[r] -= got
			f.credit(s, r, got)
			return got
		}
		for i, other := range f.credits[r] {
			if other.share != s && other.seats > 0 {
				if got := f.place(other.share, min(n, other.seats), seen); got > 0 {
					f.credits[r][i].seats -= got
					f.credit(s, r, got)
					return got
				}
			}
		}
	}
	return 0
}

// shareOut decides how many seats each reservation of a tenant gets, and each pool above its total.
func (b *Book) shareOut(t *tenantRules) {
	all := b.poolsOf(t.policy.Tenant)
	done, used := make(map[string]bool, len(t.reserved)), make(map[*reservations]bool, len(t.reserved))
	for _, i := range all {
		x := b.rulesOf(i)
		if x == nil {
			continue
		}
		if used[x.reservations] = true; done[x.feature] {
			continue
		}
		done[x.feature] = true
		pools := b.mostUseful(b.pools.At(i).feature())
		features, suites := pools, pools[len(pools):]
		if at := slices.IndexFunc(pools, func(i uint32) bool { return b.pools.At(i).Suite }); at >= 0 && b.corrects(suitesAreNoFeature) {
			features, suites = pools[:at], pools[at:]
		}
		b.shareOutSeats(suites, b.shareOutSeats(features, class{}))
		b.dealOverdraft(pools)
	}
	if len(used) < len(t.reserved) { // a feature has lost its last pool
		maps.DeleteFunc(t.reserved, func(_ reservedName, x *reservations) bool { return !used[x] })
	}
}

// mostUseful lists the pools of a feature that rules are about, those first whose seats serve
// most requests: a high version serves those who ask for a lower one as well. What is paid for
// in another pool comes after them, because it may be had only while that has seats, and last a
// suite's seats, which serve nobody who asks for the feature.
func (b *Book) mostUseful(k featureKey) []uint32 {
	list := slices.DeleteFunc(slices.Clone(b.poolsByFeature[k]), func(i uint32) bool { return b.rulesOf(i) == nil })
	slices.SortStableFunc(list, func(i, j uint32) int {
		p, q := b.pools.At(i), b.pools.At(j)
		if b.corrects(suitesAreNoFeature) && p.Suite != q.Suite {
			return compareBool(p.Suite, q.Suite)
		}
		return cmp.Or(compareBool(p.Draw.Of != "", q.Draw.Of != ""), CompareVersions(q.Version, p.Version))
	})
	return list
}

// shareOutSeats decides how many seats of these pools each reservation gets. Reservations in met
// have seats elsewhere and get none. It returns met and those that these pools can fill.
func (b *Book) shareOutSeats(pools []uint32, met class) class {
	if len(pools) == 0 {
		return met
	}
	x := b.rulesOf(pools[0]).reservations
	if x.pools = pools; len(x.reserve) == 0 {
		x.alike = true
		return met
	}
	seats, meets := map[class]int{}, met
	for _, i := range x.pools {
		keeps := b.rulesOf(i).keeps
		if seats[keeps] += b.state[i].total; b.state[i].total > 0 {
			for w := range meets {
				meets[w] |= keeps[w]
			}
		}
	}
	x.alike = len(seats) == 1
	rules := b.rulesOf(pools[0]).tenant.policy.Rules
	for n, i := range x.reserve {
		if x.want[n] = rules[i].Seats; met.has(n) {
			x.want[n] = 0
		}
	}
	for n, left := range fill(x.want, seats) {
		x.want[n] -= left
	}
	x.recountUnfilled()
	return meets
}

func (x *reservations) hasOtherPools(pool uint32) bool {
	return len(x.pools) > 1 || len(x.pools) == 1 && x.pools[0] != pool
}

// markOtherVersions marks the feature's other pools when the free seats of one have changed: a
// reservation may now be filled, or keep its seats elsewhere.
func (b *Book) markOtherVersions(pool uint32) {
	x := b.rulesOf(pool)
	if x == nil || b.queue.n == 0 || !x.hasOtherPools(pool) || x.shortfall() == 0 {
		return
	}
	for _, i := range x.pools {
		if i != pool {
			b.markForService(i)
		}
	}
}

// wantedByReservations is how many seats of a pool the reservations would keep: those that are not
// filled and that no more useful pool has free.
func (b *Book) wantedByReservations(pool uint32) int {
	x := b.rulesOf(pool)
	if x == nil || x.shortfall() == 0 {
		return 0
	}
	if x.alike {
		short := x.short
		for _, i := range x.pools[:slices.Index(x.pools, pool)] {
			short -= b.unbooked(i)
		}
		return max(0, short)
	}
	seats := b.fillersBefore(x, pool)
	short := x.shortOf(seats)
	seats[x.keeps] += short
	return short - x.shortOf(seats)
}

// fillersBefore counts what may fill reservations before the free seats of a pool do: what is held,
// and what is free of more useful ones.
func (b *Book) fillersBefore(x *poolRules, pool uint32) map[class]int {
	seats := maps.Clone(x.held)
	for _, i := range x.pools[:slices.Index(x.pools, pool)] {
		seats[b.rulesOf(i).keeps] += b.unbooked(i)
	}
	return seats
}

// keptByReservations is how many of the pool's free seats are kept by reservations; what is charged
// already cannot be kept (a policy or licence may have come later).
func (b *Book) keptByReservations(pool uint32) int {
	return min(b.wantedByReservations(pool), b.unbooked(pool))
}

// unreservedFor is how many of n free seats a principal may charge: those that no reservation keeps,
// and those that fill its own.
func (b *Book) unreservedFor(pool uint32, who matched, n int) int {
	x := b.rulesOf(pool)
	if x == nil || x.shortfall() == 0 {
		return n
	}
	own := b.ownReserved(x, who, n)
	room := min(n, max(0, n-b.wantedByReservations(pool))+own)
	if own == 0 || x.alike {
		return room
	}
	// It may not fill its own reservation with seats that others can have in no other pool.
	seats := maps.Clone(x.held)
	for _, i := range x.pools {
		if i != pool {
			seats[b.rulesOf(i).keeps] += b.unbooked(i)
		}
	}
	mine := maps.Clone(seats)
	mine[x.classOf(who.is)] += n
	seats[x.keeps] += n
	return min(room, n-(x.shortOf(mine)-x.shortOf(seats)))
}

// ownReserved is how many of n seats would fill reservations for the principal.
func (b *Book) ownReserved(x *poolRules, who matched, n int) int {
	if n <= 0 || x.shortfall() == 0 {
		return 0
	}
	c := x.classOf(who.is)
	if c.empty() {
		return 0
	}
	return x.short - x.shortWith(c, n)
}
