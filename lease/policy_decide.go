package lease

import (
	"maps"
	"slices"
)

// forbids returns why the policy does not let a principal charge n more seats of a pool, or nil.
// charged is how many lingering or shared seats it would use with them. EXCLUDE comes first. Neither
// MAX nor INCLUDE stops a seat that is reserved for the principal.
func (b *Book) forbids(pool uint32, who matched, n, charged int) *Refusal {
	x := b.rulesOf(pool)
	if x == nil {
		return nil
	}
	if at := x.firstRule(RuleExclude, who.is); at >= 0 {
		return refuse(Excluded, "feature %s: the policy excludes %s", x.feature, x.tenant.subjectText(at, who.Principal))
	}
	if x.notIncluded(who.is) && !x.fillsOwn(who.is, n, charged) {
		if own := x.couldFill(who.is, n+charged); own > 0 && own == n+charged {
			return refuse(ReservedForOthers, "feature %s: %d asked, of the seats reserved for %s %d are free; try again later, or wait", x.feature, n, nameOf(who.Principal), b.ownReserved(x, who, n))
		}
		return refuse(NotIncluded, "feature %s: the policy lets only others use it, not %s", x.feature, nameOf(who.Principal))
	}
	own := 0
	if len(x.rules[RuleReserve]) > 0 {
		own = b.ownReserved(x, who, n)
	}
	if own < n {
		return x.capped(x.rules[RuleMax], n-own, who)
	}
	return nil
}

// notIncluded reports whether the pool has an allow list that leaves these subjects out.
func (x *poolRules) notIncluded(is *subjects) bool {
	return len(x.rules[RuleInclude]) > 0 && x.firstRule(RuleInclude, is) < 0
}

// couldFill is how many of n seats would fill reservations for the principal if nobody held any.
func (x *poolRules) couldFill(is *subjects, n int) (own int) {
	for r, left := range fill(x.want, map[class]int{x.classOf(is): n}) {
		own += x.want[r] - left
	}
	return own
}

// fillsOwn says whether each of n seats more, and of those that are charged and used again,
// fills a reservation for the principal.
func (x *poolRules) fillsOwn(is *subjects, n, charged int) bool {
	if len(x.rules[RuleReserve]) == 0 || n+charged == 0 {
		return false
	}
	c := x.classOf(is)
	if c.empty() || x.held[c] < charged {
		return false
	}
	return x.shortWith(c, -charged)-x.shortWith(c, n) == n+charged
}

// capped says which of these caps n seats more would break.
func (x *poolRules) capped(caps []uint16, n int, who matched) *Refusal {
	for _, i := range caps {
		if !who.is.has(x.tenant.who[i]) {
			continue
		}
		r := &x.tenant.policy.Rules[i]
		if held := x.underCaps[x.tenant.capShareOf(i, &who.Principal)]; held+n > r.Seats {
			refusal := refuse(MaxReached, "feature %s: the policy lets %s hold %d seats at most, %d are held; wait until one comes back", x.feature, x.tenant.subjectText(int(i), who.Principal), r.Seats, held)
			if n > r.Seats {
				refusal = refuse(MaxReached, "feature %s: the policy lets %s hold %d seats at most, %d are asked", x.feature, x.tenant.subjectText(int(i), who.Principal), r.Seats, n)
				refusal.Final = true
			}
			return refusal
		}
	}
	return nil
}

// subjectText names the subject of a rule in a message to a principal.
func (t *tenantRules) subjectText(rule int, who Principal) string {
	if per := t.policy.Rules[rule].Per; per != Everybody {
		return "each " + per.String()
	}
	s := t.policy.Rules[rule].Who
	if s.Type == SubjectUser && s.Name == who.User {
		return nameOf(who)
	}
	return s.String()
}

// refuseReserved returns a refusal if a pool has n free seats and reservations keep them from the
// principal, else nil.
func (b *Book) refuseReserved(pool uint32, who matched, n, available int) *Refusal {
	free := b.freeSeats(pool)
	others := free - b.unreservedFor(pool, who, free)
	if n > free || n <= free-others {
		return nil
	}
	x := b.rulesOf(pool)
	if available > 0 {
		return refuse(ReservedForOthers, "feature %s: %d free seats are needed, %d can be had (%d reserved for others: %s); ask for fewer, or wait", x.feature, n, available, others, x.forWhom())
	}
	return refuse(ReservedForOthers, "feature %s: the free seats (%d) are reserved for others (%s); try again later, or wait", x.feature, free, x.forWhom())
}

// Reservation is what of a reservation is not filled.
type Reservation struct {
	For Subject
	// Seats are kept for them now, of Of reserved.
	Seats, Of int
}

// reserved lists the reservations that free seats of a pool are kept for, in the order of the
// policy.
func (b *Book) reserved(pool uint32) (list []Reservation) {
	left := b.keptByReservations(pool)
	if left == 0 {
		return nil
	}
	x := b.rulesOf(pool)
	seats := b.fillersBefore(x, pool)
	lack := fill(x.want, seats)
	seats[x.keeps] += left
	for n, still := range fill(x.want, seats) {
		if seatsKept := min(left, lack[n]-still); seatsKept > 0 {
			list = append(list, Reservation{x.tenant.policy.Rules[x.reserve[n]].Who, seatsKept, x.want[n]})
			left -= seatsKept
		}
	}
	return list
}

// forWhom names the subjects of unfilled reservations, the first few.
func (x *poolRules) forWhom() (names string) {
	const shown = 3
	var list []string
	for n := range x.keeps.each {
		if name := x.tenant.policy.Rules[x.reserve[n]].Who.String(); x.unfilled[n] > 0 && !slices.Contains(list, name) {
			list = append(list, name)
		}
	}
	for n, name := range list {
		switch {
		case n == shown:
			return names + " and more"
		case n > 0:
			names += ", "
		}
		names += name
	}
	return names
}

// forbidTogether refuses a plan that the policy forbids together with what earlier items take of the
// same feature, as seats or as payment.
func (b *Book) forbidTogether(who matched, before []plan, p *plan) {
	if p.refusal != nil || p.held != 0 || p.seats == 0 {
		return
	}
	var others []newSeats
	for i := range before {
		if before[i].held == 0 && before[i].refusal == nil && before[i].item.Feature == p.item.Feature {
			others = append(others, newSeats{before[i].pool, before[i].seats})
		}
		if d := before[i].draw.pool; d != 0 && b.pools.At(d).Feature == p.item.Feature {
			others = append(others, newSeats{d, before[i].draw.extra})
		}
	}
	p.refusal = b.forbidsWith(newSeats{p.pool, p.seats}, who, others)
}

// newSeats is seats of a pool that are to be charged anew.
type newSeats struct {
	pool uint32
	n    int
}

// forbidsWith returns why the policy forbids seats together with others of the same feature, or nil.
// Each rule counts the pools that it applies to.
func (b *Book) forbidsWith(t newSeats, who matched, others []newSeats) *Refusal {
	x := b.rulesOf(t.pool)
	if x == nil || len(others) == 0 {
		return nil
	}
	// beyond is how many of the seats that a rule counts fill no reservation of the principal.
	beyond := func(counts func(*poolRules) bool) (n int) {
		held := maps.Clone(x.held)
		for _, o := range append(others, t) {
			if y := b.rulesOf(o.pool); y != nil && counts(y) {
				held[y.classOf(who.is)] += o.n
				n += o.n
			}
		}
		return n - (x.short - x.shortOf(held))
	}
	if x.notIncluded(who.is) && beyond(func(y *poolRules) bool { return y.notIncluded(who.is) }) > 0 {
		return refuse(NotIncluded, "feature %s: the policy lets only others use it, not %s", x.feature, nameOf(who.Principal))
	}
	for k, i := range x.rules[RuleMax] {
		if !who.is.has(x.tenant.who[i]) {
			continue
		}
		if n := beyond(func(y *poolRules) bool { return slices.Contains(y.rules[RuleMax], i) }); n > 0 {
			if r := x.capped(x.rules[RuleMax][k:k+1], n, who); r != nil {
				return r
			}
		}
	}
	return nil
}
