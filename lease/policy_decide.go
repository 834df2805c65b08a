package lease

import (
	"slices"
)

// notIncluded reports whether the pool has INCLUDE rules and the client matches none of them.
func (x *poolRules) notIncluded(is *subjects) bool {
	return len(x.rules[RuleInclude]) > 0 && x.firstRule(RuleInclude, is) < 0
}

// couldFill returns how many of n seats a client could get from its reservations if none of the reserved seats were in
// use.
func (x *poolRules) couldFill(is *subjects, n int) (own int) {
	for r, left := range fill(x.want, map[class]int{x.classOf(is): n}) {
		own += x.want[r] - left
	}
	return own
}

// subjectText describes whom a rule applies to, for use in a message to the given client.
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

// refuseReserved returns a refusal if a pool has n free seats but the principal cannot get them because they are
// reserved for others. Otherwise it returns nil. The booked argument is how many of the requested seats come from the
// request's booking.
func (ld *Ledger) refuseReserved(pool poolSlot, who matched, n, booked, available int) *Refusal {
	free := ld.freeSeats(pool)
	if ld.applies(reservationsIgnoreBookedSeats) {
		free, n, available = ld.unbooked(pool), n-booked, available-booked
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
		return refuse(ReservedForOthers, "feature %s: the request needs %s, but only %d %s available (%d reserved for others: %s); request fewer, or try again later",
			x.feature, countText(n, "free seat"), available, isOrAre(available), others, x.reservedForText())
	}
	return refuse(ReservedForOthers, "feature %s: the free seats (%d) are reserved for others (%s); try again later", x.feature, free, x.reservedForText())
}

// Reservation describes the unused part of a reservation.
type Reservation struct {
	For Subject
	// Seats is how many free seats the reservation currently holds. The Of field is the full size of the reservation.
	Seats, Of int
}

// reserved returns the reservations that are holding free seats of a pool, in policy order.
func (ld *Ledger) reserved(pool poolSlot) (list []Reservation) {
	left := ld.keptByPolicy(pool)
	if left == 0 {
		return nil
	}
	x := ld.rulesOf(pool)
	seats := ld.fillersBefore(x, pool)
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

// reservedForText lists whom the free seats are reserved for, for use in a message. Only the first few names are
// included.
func (x *poolRules) reservedForText() (names string) {
	const shown = 3
	var list []string
	for n := range x.keeps.each {
		if name := x.tenant.policy.Rules[x.reserve[n]].Who.String(); x.settled().unfilled[n] > 0 && !slices.Contains(list, name) {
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
