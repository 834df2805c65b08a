package lease

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"
)

// A reservation keeps a number of seats for a user, host, group or project, in the pools that its rule applies to. A
// seat in use fills a reservation if its pool and its holder both match the rule. The set of reservations that a seat
// could fill is called the seat's class, and the ledger counts the seats in use per class. Each seat fills at most one
// reservation, and the ledger assigns the seats so that as many reserved seats as possible are filled. If a reservation
// is not completely filled, free seats are held back for the remainder.
//
// Snapshots do not store which seats fill which reservation. A restored ledger computes the same assignment from the
// seat counts.

// class is a bit set of the reservations of one feature.
type class [MaxReservations / 64]uint64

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

func (c class) and(o class) *class {
	for i := range c {
		c[i] &= o[i]
	}
	return &c
}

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
	pools    []poolSlot    // the pools that have rules, in the order in which reservations take their seats
	alike    bool          // all of these pools can fill the same reservations
	want     []int         // the size of each reservation, limited to the seats that exist
	held     map[class]int // seats in use that can fill a reservation
	unfilled []int         // for each reservation, how many of its seats are not in use
	short    int           // the total number of reserved seats that are not in use
	stale    bool          // unfilled and short are outdated; see settled
	counting bool          // a recount is under way; see setRecounting
}

// reservationsOf returns the reservations of a feature or suite, which all of its pools share.
func (t *tenantRules) reservationsOf(of reservedName) *reservations {
	x := t.reserved[of]
	if x == nil {
		x = &reservations{held: map[class]int{}, reserve: t.reserves[of.name]}
		x.want = make([]int, len(x.reserve))
		x.unfilled = make([]int, len(x.reserve))
		t.reserved[of] = x
	}
	return x
}

// classOf returns the reservations that a seat of the pool can count toward when the given client holds the seat.
func (x *poolRules) classOf(is *subjects) (c class) {
	for n := range x.keeps.each {
		if is.has(x.tenant.who[x.reserve[n]]) {
			c.add(n)
		}
	}
	return c
}

// recountUnfilled recomputes how many reserved seats are not in use, for each reservation and in total.
func (x *reservations) recountUnfilled() {
	x.unfilled = fill(x.want, x.held)
	x.short = 0
	x.stale = false
	for _, n := range x.unfilled {
		x.short += n
	}
}

// settled updates the counts of reserved seats that are not in use. The counts are computed on demand, so that a
// command that ends many leases computes them once.
func (x *reservations) settled() *reservations {
	if x.stale {
		x.recountUnfilled()
	}
	return x
}

// shortfall returns the total number of reserved seats that are not in use.
func (x *reservations) shortfall() int { return x.settled().short }

// shortOf returns how many reserved seats would be left unused if the given seats were in use.
func (x *reservations) shortOf(held map[class]int) (short int) {
	for _, left := range fill(x.want, held) {
		short += left
	}
	return short
}

// shortWith returns how many reserved seats would be left unused after n more seats are checked out. The class argument
// lists the reservations that the new seats can count toward.
func (x *reservations) shortWith(c class, n int) int {
	more := maps.Clone(x.held)
	more[c] += n
	return x.shortOf(more)
}

// fill assigns the seats in use to reservations, so that as many of them as possible count as reserved seats. The
// result is the number of unused seats in each reservation. The result does not depend on the order in which the seats
// were checked out.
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
	slices.SortFunc(f.list, func(x, y share) int { // seats that match the fewest reservations come first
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
	// Start with a greedy pass, which assigns seats to any matching reservation that still has room.
	var direct []credit
	spare := false
	for s := range f.list {
		x := &f.list[s]
		for r := range x.and(open).each {
			n := min(x.left, f.left[r])
			x.left -= n
			f.left[r] -= n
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
	// Then improve the assignment with augmenting paths, which move seats between reservations to make room for more.
	// If a search for a path fails, the reservations that it visited cannot be part of any later path. Later searches
	// skip those reservations, so the failed searches visit each reservation only once in total.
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

// filling holds the working state while seats are assigned to reservations.
type filling struct {
	left    []int      // the unfilled seats of each reservation
	credits [][]credit // by reservation, in the order of share.rank
	list    []share
	ranked  int
}

// share counts the seats in use that match the same set of reservations.
type share struct {
	class
	choice, left int
	// rank records the order in which each set of seats was first assigned to a reservation, starting at 1. The order
	// decides which reservations are left with unused seats, so changing it would change the results of existing log
	// entries.
	rank int
}

// credit records how many seats from one set are assigned to one reservation.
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

// place assigns up to n seats to matching reservations and returns how many it assigned. To make room, the function may
// move other seats to a different reservation that they also match (an augmenting path).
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

// sizeReservations computes how many seats each of a tenant's reservations can actually get. The function also computes
// the overdraft of each pool.
func (ld *Ledger) sizeReservations(t *tenantRules) {
	all := ld.poolsOf(t.policy.Tenant)
	done := make(map[string]bool, len(t.reserved))
	used := make(map[*reservations]bool, len(t.reserved))
	for _, i := range all {
		x := ld.rulesOf(i)
		if x == nil {
			continue
		}
		used[x.reservations] = true
		if done[x.feature] {
			continue
		}
		done[x.feature] = true
		pools := ld.reservationOrder(ld.pools.At(i).feature())
		features := pools
		suites := pools[len(pools):]
		if at := slices.IndexFunc(pools, func(i poolSlot) bool { return ld.pools.At(i).Suite }); at >= 0 && ld.applies(reserveFeatureBeforeSuite) {
			features = pools[:at]
			suites = pools[at:]
		}
		ld.sizeReservationsIn(suites, ld.sizeReservationsIn(features, class{}))
		ld.distributeOverdraft(pools)
	}
	if len(used) < len(t.reserved) { // a feature has lost its last pool
		maps.DeleteFunc(t.reserved, func(_ reservedName, x *reservations) bool { return !used[x] })
	}
}

// reservationOrder returns the order in which reservations take seats from a feature's pools. Pools without policy
// rules are left out.
func (ld *Ledger) reservationOrder(k featureKey) []poolSlot {
	list := slices.DeleteFunc(slices.Clone(ld.poolIndex.ofFeature(k)), func(i poolSlot) bool { return ld.rulesOf(i) == nil })
	slices.SortStableFunc(list, ld.compareForReservations)
	return list
}

// sizeReservationsIn computes how many seats of these pools each reservation gets. The met argument lists reservations
// that already have seats in other pools, and those get none here. The result lists the reservations that have seats
// either in the other pools or in these.
func (ld *Ledger) sizeReservationsIn(pools []poolSlot, met class) class {
	if len(pools) == 0 {
		return met
	}
	x := ld.rulesOf(pools[0]).reservations
	x.pools = pools
	if len(x.reserve) == 0 {
		x.alike = true
		return met
	}
	seats := map[class]int{}
	meets := met
	for _, i := range x.pools {
		keeps := ld.rulesOf(i).keeps
		seats[keeps] += ld.poolIndex.total(i)
		if ld.poolIndex.total(i) > 0 {
			for w := range meets {
				meets[w] |= keeps[w]
			}
		}
	}
	x.alike = len(seats) == 1
	rules := ld.rulesOf(pools[0]).tenant.policy.Rules
	for n, i := range x.reserve {
		x.want[n] = rules[i].Seats
		if met.has(n) {
			x.want[n] = 0
		}
	}
	for n, left := range fill(x.want, seats) {
		x.want[n] -= left
	}
	x.recountUnfilled()
	return meets
}

func (x *reservations) hasOtherPools(pool poolSlot) bool {
	return len(x.pools) > 1 || len(x.pools) == 1 && x.pools[0] != pool
}

// markOtherVersions schedules a retry of the requests that wait for a feature's other pools, after the free seats of
// one pool have changed. A reservation may no longer need to hold back seats in those pools.
func (ld *Ledger) markOtherVersions(pool poolSlot) {
	x := ld.rulesOf(pool)
	if x == nil || ld.queue.empty() || !x.hasOtherPools(pool) || x.shortfall() == 0 {
		return
	}
	for _, i := range x.pools {
		if i != pool {
			ld.markForService(i)
		}
	}
}

// wantedByReservations returns how many seats of a pool are needed for the unused parts of reservations. The
// reservations first take the free seats of the pools that come earlier in reservationOrder.
func (ld *Ledger) wantedByReservations(pool poolSlot) int {
	x := ld.rulesOf(pool)
	if x == nil || x.shortfall() == 0 {
		return 0
	}
	if x.alike {
		short := x.short
		for _, i := range x.pools[:slices.Index(x.pools, pool)] {
			short -= ld.reservable(i)
		}
		return max(0, short)
	}
	seats := ld.fillersBefore(x, pool)
	short := x.shortOf(seats)
	seats[x.keeps] += short
	return short - x.shortOf(seats)
}

// fillersBefore counts the seats that reservations use before they take any free seat of the given pool. The count
// includes the seats in use and the free seats of the pools that come earlier in reservationOrder.
func (ld *Ledger) fillersBefore(x *poolRules, pool poolSlot) map[class]int {
	seats := maps.Clone(x.held)
	for _, i := range x.pools[:slices.Index(x.pools, pool)] {
		seats[ld.rulesOf(i).keeps] += ld.reservable(i)
	}
	return seats
}

// reservable returns the free seats of a pool that the policy's reservations can hold.
func (ld *Ledger) reservable(pool poolSlot) int { return ld.unbooked(pool) - ld.keptByMirror(pool) }

// keptByPolicy returns how many free seats of a pool are held for the policy's reservations. The result can be less than
// the reservations need, for example if other users took the seats before the policy was applied.
func (ld *Ledger) keptByPolicy(pool poolSlot) int {
	wanted := ld.wantedByReservations(pool)
	if wanted == 0 {
		return 0
	}
	return min(wanted, ld.reservable(pool))
}

// keptByReservations returns how many free, unbooked seats of a pool are not available to everybody.
func (ld *Ledger) keptByReservations(pool poolSlot) int {
	return ld.keptByMirror(pool) + ld.keptByPolicy(pool)
}

// unreservedFor returns how many of n free seats a client may take. A client may take unreserved seats and the seats
// that are reserved for that client.
func (ld *Ledger) unreservedFor(pool poolSlot, who matched, n int) int {
	kept := min(n, ld.keptByMirror(pool))
	return ld.ownExternal(pool, who.Principal, kept) + ld.unreservedByPolicy(pool, who, n-kept)
}

func (ld *Ledger) unreservedByPolicy(pool poolSlot, who matched, n int) int {
	x := ld.rulesOf(pool)
	if x == nil || x.shortfall() == 0 {
		return n
	}
	own := ld.ownReserved(x, who, n)
	room := min(n, max(0, n-ld.wantedByReservations(pool))+own)
	if own == 0 || x.alike {
		return room
	}
	// Other reservations may be able to get seats only from this pool. The client must leave those seats free, even if
	// it has a reservation too.
	seats := maps.Clone(x.held)
	for _, i := range x.pools {
		if i != pool {
			seats[ld.rulesOf(i).keeps] += ld.reservable(i)
		}
	}
	mine := maps.Clone(seats)
	mine[x.classOf(who.is)] += n
	seats[x.keeps] += n
	return min(room, n-(x.shortOf(mine)-x.shortOf(seats)))
}

// ownReserved returns how many of n additional seats would come from the client's reservations.
func (ld *Ledger) ownReserved(x *poolRules, who matched, n int) int {
	if n <= 0 || x.shortfall() == 0 {
		return 0
	}
	c := x.classOf(who.is)
	if c.empty() {
		return 0
	}
	return x.short - x.shortWith(c, n)
}

// unfilledReservations returns the owner and the unused seats of each reservation that can get seats from the pool.
func (x *poolRules) unfilledReservations() (list []Reservation) {
	for n := range x.keeps.each {
		list = append(list, Reservation{For: x.tenant.policy.Rules[x.reserve[n]].Who, Seats: x.settled().unfilled[n], Of: x.want[n]})
	}
	return list
}

// mostFor returns the most seats that a client could get from the given pools of one feature by a deadline. It assumes
// that every seat that can be released by the deadline is free. Seats that are reserved for others do not count. A
// pool is left out if admit would never let the client take count unreserved seats there.
func (ld *Ledger) mostFor(probe *request, count int, by deadline, pools ...poolSlot) (most int) {
	who := probe.who
	var rules *poolRules
	seats := map[class]int{}
	for _, i := range pools {
		x := ld.rulesOf(i)
		n := ld.seatsBy(i, by)
		if g := ld.mirroredIn(i); g != nil {
			n = min(n, ld.mostMirrored(g, who.Principal, by))
		}
		if x == nil {
			most += n
			continue
		}
		rules = x
		if !ld.closedTo(probe, i, count) {
			most += n
			seats[x.classOf(who.is)] += n
		} else {
			seats[x.keeps] += n
		}
	}
	if rules == nil || len(rules.reserve) == 0 {
		return most
	}
	for _, i := range rules.pools {
		if !slices.Contains(pools, i) {
			seats[ld.rulesOf(i).keeps] += ld.seatsOf(i)
		}
	}
	return max(0, most-rules.shortOf(seats))
}

// couldFill returns how many of n seats a client could get from its reservations if none of the reserved seats were in
// use.
func (x *poolRules) couldFill(is *subjects, n int) (own int) {
	for r, left := range fill(x.want, map[class]int{x.classOf(is): n}) {
		own += x.want[r] - left
	}
	return own
}

// refuseReserved returns a refusal if a pool has n free seats but the principal cannot get them because they are
// reserved for others. Otherwise it returns nil. The booked argument is how many of the requested seats come from the
// request's booking. Only the refusal's rule names an owner, because the API removes that for callers who may not know it.
func (ld *Ledger) refuseReserved(pool poolSlot, who matched, n, booked, available int) *Refusal {
	free := ld.freeSeats(pool)
	if ld.applies(reservationsIgnoreBookedSeats) {
		free = ld.unbooked(pool)
		n -= booked
		available -= booked
	}
	others := free - ld.unreservedFor(pool, who, free)
	if n > free || n <= free-others || others == 0 {
		return nil
	}
	if kept := ld.keptByMirror(pool); kept > 0 && (ld.keptByPolicy(pool) == 0 || n > free-kept) {
		return ld.refuseMirrored(pool)
	}
	x := ld.rulesOf(pool)
	if available > 0 {
		r := refuse(ReservedForOthers, "feature %s: the request needs %s, but only %d %s available (%d reserved for others); request fewer, or try again later",
			x.feature, Plural(n, "free seat"), available, isOrAre(available), others)
		return ld.causedBy(x.reservationOfOthers(who.is), r)
	}
	r := refuse(ReservedForOthers, "feature %s: the free seats (%d) are reserved for others; try again later", x.feature, free)
	return ld.causedBy(x.reservationOfOthers(who.is), r)
}

// reservationOfOthers returns the first RESERVE rule that keeps free seats from a client, or nil.
func (x *poolRules) reservationOfOthers(is *subjects) *Rule {
	for n := range x.keeps.each {
		if at := x.reserve[n]; x.settled().unfilled[n] > 0 && !is.has(x.tenant.who[at]) {
			return x.rule(int(at))
		}
	}
	return nil
}

// Reservation describes the unused part of a reservation.
type Reservation struct {
	For Subject
	// Seats is how many free seats the reservation currently holds. The Of field is the full size of the reservation.
	Seats, Of int
	// Unprotected is true if the seats cost suite seats or license tokens that others can use up.
	Unprotected bool
}

// reserved returns the reservations that are holding free seats of a pool, in policy order.
func (ld *Ledger) reserved(pool poolSlot) (list []Reservation) {
	x := ld.rulesOf(pool)
	ld.eachHeld(pool, func(n, seats int) {
		policy := x.tenant.policy
		price := ld.pools.At(pool).Draw
		unprotected := price.Of != "" && !policy.reservesPayment(int(x.reserve[n]), ld.pools.At(pool).Vendor, price)
		list = append(list, Reservation{policy.Rules[x.reserve[n]].Who, seats, x.want[n], unprotected})
	})
	return list
}

// eachHeld visits the number of each reservation that holds free seats of a pool, and how many seats it holds.
func (ld *Ledger) eachHeld(pool poolSlot, visit func(n, seats int)) {
	left := ld.keptByPolicy(pool)
	if left == 0 {
		return
	}
	x := ld.rulesOf(pool)
	seats := ld.fillersBefore(x, pool)
	lack := fill(x.want, seats)
	seats[x.keeps] += left
	for n, still := range fill(x.want, seats) {
		if seatsKept := min(left, lack[n]-still); seatsKept > 0 {
			visit(n, seatsKept)
			left -= seatsKept
		}
	}
}
