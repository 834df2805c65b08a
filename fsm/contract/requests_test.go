package contract

import (
	"slices"
)

// granted checks a grant, and the list of leases after it.
func (c *checker) granted(q request, id uint64, list []listing) {
	var paid []*pool
	used := map[*pool]int{}
	for _, p := range c.pools {
		used[p] = p.used
		if c.hasRoomFor(q, p) {
			paid = append(paid, p)
		}
	}
	c.programs = slices.DeleteFunc(c.programs, func(p *program) bool { return p.listed.id == id })
	granted := &program{request: q, listed: listing{id: id}}
	c.programs = append(c.programs, granted)
	c.observe(list, nobody, nil)
	if c.program(id) == nil {
		return
	}
	for _, p := range granted.pools() {
		granted.endAtExpiry = granted.endAtExpiry || p.endAtExpiry
		if p.used-p.arrived() <= used[p] {
			c.note("a shared or reused seat", true)
			c.require(c.mayCover(p.holderOf(granted), p), grantsFit, "%s joined a seat of %s, which is in excess", q, p)
			continue
		}
		c.checkFit(granted, p)
		if !q.borrow && (p.over() > 0 || granted.listed.overdraft && len(p.holderOf(granted).programs) == 1) {
			c.note("overdraft", true)
			i := slices.IndexFunc(paid, func(other *pool) bool { return other.product.account == p.product.account })
			if i >= 0 {
				c.require(false, overdraftIsLast, "%s got overdraft, but %s had room", q, paid[i].product)
			}
		}
	}
	c.note("a suite seat", granted.pool.product.suite)
	c.note("a seat for license tokens", granted.tokens != nil)
	c.note("several seats", q.seats > 1)
	c.note("a named edition", q.edition != "")
	c.note("a borrowed seat", q.borrow)
}

// arrived returns the seats or license tokens that the last command has moved into a pool.
func (p *pool) arrived() (seats int) {
	for _, h := range p.holders {
		most := 0
		for _, user := range h.programs {
			if user.moved && user.pool == p {
				most = max(most, user.seats)
			}
			if user.tokensMoved && user.tokens == p {
				most = h.seats
			}
		}
		seats += most
	}
	return seats
}

// mayCover reports whether a holder can be outside the excess, which the ledger chooses among all holders of a product.
func (c *checker) mayCover(h *holder, in *pool) bool {
	seats := 0
	for _, p := range c.poolsOf(in.product) {
		if p.version >= in.version {
			seats += p.seats + p.overdraft
		}
	}
	borrowed := slices.ContainsFunc(h.programs, func(p *program) bool { return p.listed.state == "borrowed" })
	return in.seats > 0 || seats >= h.seats || borrowed
}

// mayBeInExcess reports whether the ledger can have chosen a holder of this pool as excess.
func (c *checker) mayBeInExcess(in *pool) bool {
	guests := c.guests(in.product, func(p *program) bool { return slices.Contains(p.mayCountIn, in.product) })
	return in.over() > 0 || guests > 0 || c.shortfall(in, func(*pool) bool { return true }) > 0
}

// checkFit matches the holders of a product to its seats, after a grant has taken a seat in one of its pools.
// A seat covers all lower versions. A matching therefore exists if, for each version, the holders that need at
// least that version fit the seats that cover it.
func (c *checker) checkFit(granted *program, taken *pool) {
	allowed := min(taken.overdraft, c.maxOverdraft[granted.tenant])
	c.require(taken.over() <= allowed, grantsFit, "after the grant to %s, %d seats of %s are in use, and %d are sold",
		granted.request, taken.used, taken, taken.seats)
	pools := c.poolsOf(taken.product)
	overdraft := allowed
	for _, p := range pools {
		if p != taken {
			overdraft += min(p.over(), p.overdraft)
		}
	}
	if granted.listed.overdraft {
		overdraft = max(overdraft, c.allowedOverdraft(taken.product))
	}
	for version := firstVersion - 1; version <= taken.version; version++ {
		needed, sold := 0, overdraft
		if version < firstVersion {
			needed = c.guests(taken.product, func(p *program) bool { return p.mustCountIn == taken.product })
		}
		for _, p := range pools {
			if p.version >= version {
				sold += p.seats
			}
			for _, h := range p.holders {
				if version < firstVersion || h.needs(p, version) {
					needed += h.seats
				}
			}
		}
		c.require(needed <= sold, grantsFit, "after the grant to %s, the holders of %s need %d seats of version %d or higher, and %d are sold",
			granted.request, taken.product, needed, max(version, firstVersion), sold)
	}
}

// needs reports whether a holder needs at least this version. License tokens of any version can pay.
func (h *holder) needs(in *pool, version int) bool {
	return slices.ContainsFunc(h.programs, func(p *program) bool { return p.pool == in && !p.anyVersion && p.version >= version })
}

// guests returns the seats of other editions that count against a product.
func (c *checker) guests(of product, counts func(*program) bool) (seats int) {
	for _, p := range c.pools {
		for _, h := range p.holders {
			if p.product != of && p == h.programs[0].pool && slices.ContainsFunc(h.programs, counts) {
				seats += h.seats
			}
		}
	}
	return seats
}

// unseated returns the most seats that can be held back in a product's pools.
func (c *checker) unseated(of product) int {
	seats := c.guests(of, func(p *program) bool { return slices.Contains(p.mayCountIn, of) })
	for _, p := range c.poolsOf(of) {
		seats += p.over()
	}
	return seats
}

// denied checks a denial, and the list of leases after it.
func (c *checker) denied(q request, list []listing) {
	c.note("a denial", true)
	for _, p := range c.pools {
		if q.borrow || !q.accepts(p) {
			continue
		}
		c.require(!c.hasRoomFor(q, p), noNeedlessDeny, "%s was denied, but %s has room", q, p.product)
		c.require(!c.hasOverdraftFor(q, p), noNeedlessDeny, "%s was denied, but the policy allows the overdraft of %s", q, p)
		for _, h := range p.holders {
			c.require(!c.canServe(h, q, p), noNeedlessDeny, "%s was denied, but the user's seat of %s can serve it", q, p)
		}
	}
	c.unchanged(list)
}

// hasRoomFor reports whether a pool, or another one of its product that costs no more, has paid seats for a request.
func (c *checker) hasRoomFor(q request, p *pool) bool {
	if p.seats == 0 || !q.accepts(p) {
		return false
	}
	if !c.hasRoom(p.product, q.seats, func(other *pool) bool { return q.accepts(other) && other.price <= p.price }) {
		return false
	}
	if p.price == 0 {
		return true
	}
	payable := 0 // the license tokens of different pools do not add up for one seat
	for _, tokens := range c.poolsOf(p.product.payment()) {
		payable += tokens.seats / p.price
	}
	return p.used+q.seats <= payable && c.hasRoom(p.product.payment(), q.seats*p.price, func(*pool) bool { return true })
}

// hasRoom reports whether one acceptable pool has the seats, wherever the holders without a seat are counted.
func (c *checker) hasRoom(of product, seats int, acceptable func(*pool) bool) bool {
	blocking := 0 // the seats that must be held back to leave too few in every pool
	for _, p := range c.poolsOf(of) {
		if acceptable(p) {
			blocking += max(0, p.free()-seats+1)
		}
	}
	return blocking > c.unseated(of)
}

// hasOverdraftFor reports whether a request fits a pool's overdraft. The policy's limit is divided among
// the pools in advance, the highest version first.
func (c *checker) hasOverdraftFor(q request, p *pool) bool {
	if p.overdraft == 0 || c.unseated(p.product) > p.over() {
		return false
	}
	limit := c.maxOverdraft[q.tenant]
	for _, other := range c.pools {
		if other != p && other.product.tenant == q.tenant && other.product.name == p.product.name && other.version >= p.version {
			limit -= other.overdraft
		}
	}
	return q.seats <= p.seats && p.used+q.seats <= p.seats+min(p.overdraft, limit)
}

// canServe reports whether a request can share or reuse a holder's seats, and they are certainly not in excess.
func (c *checker) canServe(h *holder, q request, in *pool) bool {
	if h.seats < q.seats || h.programs[0].user != q.user || c.mayBeInExcess(in) {
		return false
	}
	requests := []request{q}
	for _, p := range h.programs {
		if p.tokens != nil && c.mayBeInExcess(p.tokens) {
			return false
		}
		if p.lingers() && len(h.programs) == 1 {
			inExcess := slices.ContainsFunc(p.pools(), func(of *pool) bool { return c.unseated(of.product) > 0 })
			return !inExcess && p.user == q.user && p.host == q.host && p.feature == q.feature
		}
		if !p.runs() {
			return false
		}
		requests = append(requests, p.request)
	}
	return in.share.allows(requests)
}
