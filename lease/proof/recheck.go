package proof

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Recheck verifies a later statement about a seat that a program already holds. It returns the seat with the details of
// its current license, so that a running program sees a renewal.
//
// A program keeps its seat if the license has expired or been removed, unless the seat has the term EndAtExpiry. In that
// case, the reason of the error is LicenseExpired once the vendor's valid licenses no longer cover the seat.
func (v *Verifier) Recheck(s *Statement, seat Seat, now time.Time) (Seat, error) {
	if err := s.Holds(seat); err != nil {
		return Seat{}, err
	}
	l, _ := s.find(seat.Ref)
	c := chain{v, s, seat.Vendor, lease.DateOf(now.Add(-ClockLeeway)), 0}
	held := poolKey(seat.Feature, seat.Version, seat.Variant)
	continues := func(p *Pool, sum *licensed) bool {
		return poolKey(p.Feature, p.Version, sum.terms.Variant).Continues(held)
	}
	own, covered := c.current(&l.Pools[0], continues)
	// A renewal or a trade-in may have moved the lease to another pool.
	if pool, _ := c.add(&l.Pools[0]); pool.seats > 0 && continues(&l.Pools[0], &pool) && len(l.Seats) == len(seat.Seats) {
		seat.Version = l.Pools[0].Version
		seat.Seats = l.Seats
		seat.payer = pool.terms.Draw.Of
		seat.paidEnd = 0
	}
	if own.seats > 0 {
		seat.Origin = own.originOf(seat.Seats)
		seat.ownEnd = own.end()
	}
	if seat.payer != "" {
		paid, paidFor := c.current(&l.Pools[len(l.Pools)-1], func(p *Pool, _ *licensed) bool { return p.Feature == seat.payer })
		seat.paidEnd = paid.end()
		covered = covered && paidFor
	}
	if seat.EndAtExpiry && !covered {
		return Seat{}, &lease.Refusal{
			Reason:  lease.LicenseExpired,
			Final:   true,
			Message: fmt.Sprintf("feature %s: its license has expired or was withdrawn; install a new one", seat.Feature),
		}
	}
	return seat, nil
}

func poolKey(feature, version, variant string) *lease.PoolKey {
	return &lease.PoolKey{Feature: feature, Version: version, Terms: lease.Terms{Variant: variant}}
}

// current returns the valid, signed entitlements of a pool or of one of its renewals, whichever expire last. It also reports
// whether they cover the lease: either its seats are among the pool's licensed ones, or the pool and its renewals together
// have as many seats as are in use.
func (c *chain) current(own *Pool, fits func(*Pool, *licensed) bool) (latest licensed, covered bool) {
	seats := 0
	for i, p := range append([]Pool{*own}, own.Renewals...) {
		sum, _ := c.add(&p)
		if sum.seats == 0 || !fits(&p, &sum) {
			continue
		}
		if latest.origin.EndsBefore(sum.origin.End) {
			latest = sum
		}
		seats += sum.seats
		covered = covered || i == 0 && own.Highest <= sum.seats
	}
	return latest, covered || own.InUse > 0 && own.InUse <= seats
}

// end returns when the grace days of the last entitlement end, or 0 if they never do.
func (sum *licensed) end() (last lease.Date) {
	for _, line := range sum.lines {
		if line.Expiry == 0 {
			return 0
		}
		last = max(last, line.GraceEnd())
	}
	return last
}

// EndsAt returns when the program must stop using the seat unless its license is renewed. The result is 0 if the seat
// does not have the term EndAtExpiry, or if its license never expires.
func (s Seat) EndsAt() lease.Date {
	switch {
	case !s.EndAtExpiry:
		return 0
	case s.ownEnd == 0 || s.paidEnd != 0 && s.paidEnd < s.ownEnd:
		return s.paidEnd
	}
	return s.ownEnd
}
