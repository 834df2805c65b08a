package contract

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
)

// restartAll lets all programs exit, and then lets the owners of lingering seats ask for them again. The ledger chooses
// which lingering seats are in excess, so a single denial proves nothing. Together, the denials must not exceed the excess.
func (h *history) restartAll() {
	s := h.site
	h.crowdLingeringSeats()
	for _, p := range s.programs {
		if now := s.program(p.listed.id); now != nil && now.runs() && !s.gaveUp() {
			s.release(now)
		}
	}
	var denied []uint64
	for _, p := range s.programs {
		if s.gaveUp() || s.program(p.listed.id) == nil || !p.lingers() || !s.isOnlyLeaseOfUser(p) {
			continue
		}
		q := p.request
		h.sessions++
		q.session = h.sessions
		q.borrow = false
		s.ask(q)
		if slices.ContainsFunc(s.programs, func(other *program) bool { return other.session == q.session }) {
			continue
		}
		denied = append(denied, p.listed.id)
		soFar := slices.Clone(denied)
		s.show(nil, func(c *checker, _ []listing) { c.checkDeniedOwners(soFar) })
	}
}

// crowdLingeringSeats gives one license a linger time, lets more programs start, and then reduces that license. Chance alone
// rarely leaves several lingering seats in a reduced pool.
func (h *history) crowdLingeringSeats() {
	for range h.Steps(1) {
		if len(h.site.docs) == 0 || h.site.gaveUp() {
			continue
		}
		d := proptest.Pick(h, h.site.docs...).clone()
		d.issued = h.site.today
		d.each(func(e *entry) { e.lingerHours = 24 })
		h.install("new terms", d)
		for range 6 {
			h.start()
		}
		d = d.clone()
		d.each(func(e *entry) { e.resize(-h.Between(1, 2)) })
		h.install("a reduction", d)
	}
}

// isOnlyLeaseOfUser reports whether a program's user has no other lease for its feature, or on its suite seat.
func (c *checker) isOnlyLeaseOfUser(p *program) bool {
	return !slices.ContainsFunc(c.programs, func(other *program) bool {
		competes := other.feature == p.feature || other.pool.product == p.pool.product
		return other.listed.id != p.listed.id && other.tenant == p.tenant && other.user == p.user && competes
	})
}

// checkDeniedOwners checks the lingering leases whose owners were denied them. If the excess leaves room for one of those
// leases, its denial was needless. With one seat each, the smaller of the holders and the seats is therefore served.
func (c *checker) checkDeniedOwners(ids []uint64) {
	denied := map[*pool][]int{}
	for _, p := range c.programs {
		if !slices.Contains(ids, p.listed.id) || !p.accepts(p.pool) {
			continue
		}
		// If both a price's count and its license tokens are exceeded, either can be the reason.
		short := without(p.pools(), func(in *pool) bool { return c.unseated(in.product) == 0 })
		unlicensed := slices.ContainsFunc(p.pools(), func(in *pool) bool { return in.seats == 0 })
		if len(short) == 1 && !unlicensed {
			denied[short[0]] = append(denied[short[0]], short[0].holderOf(p).seats)
		}
	}
	for _, in := range c.pools {
		sizes := denied[in]
		if sizes == nil {
			continue
		}
		c.note("a lingering seat in excess", true)
		seats := -slices.Min(sizes)
		for _, size := range sizes {
			seats += size
		}
		excess := c.unseated(in.product)
		c.require(seats < excess, ownersReturn, "%d owners were denied their lingering seats of %s, but only %d seats are in excess", len(sizes), in, excess)
	}
}
