package lease

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
)

// A reservation holds a number of seats for a subject, in the pools that its rule applies to. The
// seats in use are counted by class. A seat's class is the set of reservations that the seat could
// fill, given its pool and its holder. The counts by class alone determine how far the reservations
// are filled: each seat fills at most one reservation, and as many as possible are filled. The
// unfilled part of a reservation holds free seats for its subject.
//
// The filling of reservations is derived data, so snapshots do not store it and a restored ledger
// computes the same result.

// class is a bit set of the reservations of one feature.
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

// and returns the intersection of two sets.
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

// reservedName identifies the feature or suite whose seats are reserved. A feature and a suite can have the
// same name.
type reservedName struct {
	name  string
	suite bool
}

// reservations holds the reservations of one feature or suite, and counts the seats that fill them.
type reservations struct {
	reserve  []uint16      // the RESERVE rules, in policy order
	pools    []uint32      // the pools that have rules, in the order in which they provide reserved seats
	alike    bool          // all of these pools can fill the same reservations
	want     []int         // the size of each reservation, limited to the seats that exist
	held     map[class]int // seats in use that can fill a reservation
	unfilled []int         // the unfilled seats of each reservation
	short    int           // the sum of unfilled
	stale    bool          // unfilled and short are outdated; see settled
	counting bool          // a recount is under way; see setRecounting
}

// reservationsOf returns the reservations of a feature or suite, which all of its pools share.
func (t *tenantRules) reservationsOf(of reservedName) *reservations {
	x := t.reserved[of]
	if x == nil {
		x = &reservations{held: map[class]int{}, reserve: t.reserves[of.name]}
		x.want, x.unfilled = make([]int, len(x.reserve)), make([]int, len(x.reserve))
		t.reserved[of] = x
	}
	return x
}

// classOf returns the reservations that a seat of the pool can fill when the principal holds it.
func (x *poolRules) classOf(is *subjects) (c class) {
	for n := range x.keeps.each {
		if is.has(x.tenant.who[x.reserve[n]]) {
			c.add(n)
		}
	}
	return c
}

// recountUnfilled recomputes the unfilled seats of each reservation and their
// sum.
func (x *reservations) recountUnfilled() {
	x.unfilled = fill(x.want, x.held)
	x.short, x.stale = 0, false
	for _, n := range x.unfilled {
		x.short += n
	}
}

// settled brings the counts of unfilled reserved seats up to date. The counts are computed on
// demand, so that a command that ends many leases computes them once.
func (x *reservations) settled() *reservations {
	if x.stale {
		x.recountUnfilled()
	}
	return x
}

// shortfall returns the total number of reserved seats that are not filled.
func (x *reservations) shortfall() int { return x.settled().short }

// shortOf returns how many reserved seats would be unfilled if the given seats
// were in use.
func (x *reservations) shortOf(held map[class]int) (short int) {
	for _, left := range fill(x.want, held) {
		short += left
	}
	return short
}

// shortWith returns how many reserved seats would be unfilled if n more seats of the
// given class were in use.
func (x *reservations) shortWith(c class, n int) int {
	more := maps.Clone(x.held)
	more[c] += n
	return x.shortOf(more)
}

// fill assigns the seats in use to reservations so that as many reserved seats as possible are filled. It
// returns the unfilled seats of each reservation. The result depends only on the counts.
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
	slices.SortFunc(f.list, func(x, y share) int { // classes with the fewest reservations first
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
	// Start with a greedy pass, in which each class fills its reservations that still have room.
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
	// Then improve the result along augmenting paths. If a search fails, no later search can succeed
	// through the reservations that it visited. Later searches skip those reservations, so the failed
	// searches visit each reservation only once in total.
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

// filling is the working state of fill.
type filling struct {
	left    []int      // the unfilled seats of each reservation
	credits [][]credit // by reservation, in the order of share.rank
	list    []share
	ranked  int
}

// share holds the seats of one class while fill assigns them.
type share struct {
	class
	choice, left int
	// rank numbers the shares, starting at 1, in the order in which they first filled a reservation. The
	// rank decides which reservations stay unfilled, so changing it would change the results of existing
	// log entries.
	rank int
}

// credit records how many seats of a share fill a reservation.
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

// place assigns up to n seats of one class to reservations and returns how many it assigned. It may
// displace the seats of another class if those can fill a different reservation (an augmenting path).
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

// sizeReservations computes the effective size of each of a tenant's reservations and the overdraft of each pool.
func (b *Book) sizeReservations(t *tenantRules) {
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
		pools := b.reservationOrder(b.pools.At(i).feature())
		features, suites := pools, pools[len(pools):]
		if at := slices.IndexFunc(pools, func(i uint32) bool { return b.pools.At(i).Suite }); at >= 0 && b.corrects(reserveFeatureBeforeSuite) {
			features, suites = pools[:at], pools[at:]
		}
		b.sizeReservationsIn(suites, b.sizeReservationsIn(features, class{}))
		b.distributeOverdraft(pools)
	}
	if len(used) < len(t.reserved) { // a feature has lost its last pool
		maps.DeleteFunc(t.reserved, func(_ reservedName, x *reservations) bool { return !used[x] })
	}
}

// reservationOrder returns the pools of a feature that have rules, in the order in which they provide reserved seats.
// Higher versions come first, because they can also serve requests for lower versions. Pools that cost license
// tokens or suite seats come next, because their seats are available only while the paying pool has some. A
// suite's own pool comes last, because it cannot serve requests for the feature.
func (b *Book) reservationOrder(k featureKey) []uint32 {
	list := slices.DeleteFunc(slices.Clone(b.poolsByFeature[k]), func(i uint32) bool { return b.rulesOf(i) == nil })
	slices.SortStableFunc(list, func(i, j uint32) int {
		p, q := b.pools.At(i), b.pools.At(j)
		if b.corrects(reserveFeatureBeforeSuite) && p.Suite != q.Suite {
			return compareBool(p.Suite, q.Suite)
		}
		return cmp.Or(compareBool(p.Draw.Of != "", q.Draw.Of != ""), CompareVersions(q.Version, p.Version))
	})
	return list
}

// sizeReservationsIn computes how many seats of these pools each reservation gets. The met argument
// lists reservations that already have seats in other pools, and those get none here. The result is
// met plus the reservations that these pools can fill.
func (b *Book) sizeReservationsIn(pools []uint32, met class) class {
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

// markOtherVersions schedules the waitlists of a feature's other pools to be served, after the free
// seats of one pool have changed. A reservation may now be filled, or may hold its seats in a
// different pool.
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

// wantedByReservations returns how many seats of a pool the unfilled reservations need. The
// reservations first take the free seats of the pools that come earlier in reservationOrder.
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

// fillersBefore counts the seats that fill reservations before any free seat of the given pool does. These are
// the seats in use and the free seats of the pools that come earlier in reservationOrder.
func (b *Book) fillersBefore(x *poolRules, pool uint32) map[class]int {
	seats := maps.Clone(x.held)
	for _, i := range x.pools[:slices.Index(x.pools, pool)] {
		seats[b.rulesOf(i).keeps] += b.unbooked(i)
	}
	return seats
}

// keptByReservations returns how many free seats of a pool are held for reservations. This can be fewer than
// the reservations need, for example if others took the seats before the policy was applied.
func (b *Book) keptByReservations(pool uint32) int {
	return min(b.wantedByReservations(pool), b.unbooked(pool))
}

// unreservedFor returns how many of n free seats a principal may take. It may take the unreserved seats and
// those that are reserved for it.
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
	// The principal must not fill its own reservation with seats that other reservations can get only from this
	// pool.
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

// ownReserved returns how many of n more seats would fill the principal's reservations.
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
