package contract

import (
	"slices"
	"strings"
)

// A trade is a file that takes an entry away and adds seats to another product.
type trade struct {
	from, to *pool
	// certain is false if it is open to interpretation whether the file adds seats. For example, the file can
	// add seats while others of the same product expire.
	certain bool
}

// changed checks the list of leases after the documents or the day have changed.
func (c *checker) changed(list []listing) {
	for _, l := range c.lines {
		c.note("grace seats", c.today > l.entry.expiry && l.seats > 0)
		c.note("partly renewed grace seats", c.today > l.entry.expiry && l.seats > 0 && l.renewed > 0)
		c.note("a superseded entry", l.supersededBy != nil)
	}
	for _, p := range c.programs {
		p.anyVersion = p.anyVersion || p.pool.over() > 0
		p.traded = false
		c.note("a pool with too few seats", p.pool.over() > 0)
	}
	c.sold = true
	trades := c.trades()
	c.observe(list, nobody, trades)
	for _, p := range c.pools {
		c.checkTradeInsAreDone(p, trades)
	}
	for _, p := range c.programs {
		c.changeEdition(p, trades)
	}
}

// seatsOf returns the seats of a product. If file is not nil, only the license with its ID counts.
func seatsOf(lines []*line, of product, file *document) (seats int) {
	for _, l := range lines {
		if l.key.product == of && (file == nil || l.doc.sameLicense(file)) {
			seats += l.seats
		}
	}
	return min(seats, uncounted)
}

// trades compares today's lines with the previous ones.
func (c *contract) trades() (trades []trade) {
	// An entry that is already superseded when it is installed counts as superseded at that moment.
	known := func(l *line) bool {
		return slices.ContainsFunc(c.before, func(old *line) bool { return old.doc == l.doc })
	}
	for _, old := range slices.Concat(c.before, without(c.lines, known)) {
		for _, file := range c.successors(old) {
			for _, l := range c.lines {
				to := l.key.product
				if l.seats == 0 || to == old.key.product || to.account != file.account {
					continue
				}
				possible, certain := c.adds(file, to)
				// Files that change at the same moment count as one, so another file may be the one that widens.
				possible = possible || c.widens(file, old.key.product, to) || c.widens(nil, old.key.product, to)
				if to.tokens != "" {
					tokensPossible, tokensCertain := c.adds(file, to.payment())
					possible = possible || tokensPossible
					certain = (certain || tokensCertain) && seatsOf(c.lines, to.payment(), nil) > 0
				}
				if possible {
					trades = append(trades, trade{c.pool(old.key), c.pool(l.key), certain && l.doc == file && old.seats > 0})
				}
			}
		}
	}
	return trades
}

// widens reports whether a file adds seats for the holders of one product by giving the existing seats of another their
// version or their feature. If file is nil, all licenses count.
func (c *contract) widens(file *document, from, to product) bool {
	for _, p := range c.pools {
		if p.product != from && p.product.payment() != from {
			continue
		}
		for feature := range strings.SplitSeq(p.features, " ") {
			unfit := func(l *line) bool { return l.key.version < p.version || !l.key.provides(feature) }
			if seatsOf(without(c.lines, unfit), to, file) > seatsOf(without(c.before, unfit), to, file) {
				return true
			}
		}
	}
	return false
}

// successors returns the files that have just replaced or superseded a line.
func (c *contract) successors(old *line) (files []*document) {
	for _, l := range c.lines {
		if l.doc != old.doc && l.doc.sameLicense(old.doc) {
			return []*document{l.doc}
		}
		if l == old || l.entry == old.entry && old.supersededBy == nil {
			return l.supersededBy
		}
	}
	return nil
}

func (c *contract) adds(file *document, to product) (possible, certain bool) {
	fileGrew := seatsOf(c.lines, to, file) > seatsOf(c.before, to, file)
	// Files that change at the same moment count as one.
	productGrew := seatsOf(c.lines, to, nil) > seatsOf(c.before, to, nil)
	// A further price in license tokens counts, although an uncounted product gains no seats from it.
	other := func(l *line) bool { return l.key.product != to || l.seats == 0 }
	newPrice := to.tokens != "" && len(without(c.lines, other)) > len(without(c.before, other))
	return fileGrew || productGrew || newPrice, fileGrew && productGrew
}

// takes reports whether a trade took seats from a product that the program uses.
func (t trade) takes(p *program) bool {
	return slices.ContainsFunc(p.pools(), func(in *pool) bool { return in.product == t.from.product })
}

// tradedInto reports whether a trade-in can have filled a pool beyond its seats.
func tradedInto(p *pool, trades []trade) bool {
	return slices.ContainsFunc(trades, func(t trade) bool { return t.to == p || t.to.product.payment() == p.product })
}

// checkMove checks that a program may have moved as it did. The pools still have their usage from before the move.
// It returns the pools that must have had room.
func (c *checker) checkMove(old, p *program, trades []trade) (entered []*pool) {
	if old.pool == p.pool && old.tokens == p.tokens {
		return nil
	}
	p.mustCountIn = product{}
	lost := slices.ContainsFunc(old.pools(), func(in *pool) bool {
		return in.over() > 0 || old.pool.product == p.pool.product && tradedInto(in, trades)
	})
	c.require(lost, seatsStay, "%s left %s, which still has its seat", p.request, old.pool)
	covers := p.pool.version >= old.pool.version && p.pool.product.edition == old.pool.product.edition
	c.require(covers, seatsStay, "%s moved from %s to %s", p.request, old.pool, p.pool)
	if p.pool.product != old.pool.product {
		c.note("a seat that is traded in", true)
		p.anyVersion = true
		p.traded = true
		traded := slices.ContainsFunc(trades, func(t trade) bool { return t.takes(old) && t.to.product == p.pool.product })
		c.require(traded, seatsStay, "%s moved from %s to %s without a trade-in", p.request, old.pool, p.pool)
		return nil
	}
	c.note("a seat that moves within its product", true)
	if p.pool != old.pool {
		entered = append(entered, p.pool)
	}
	if p.tokens != old.tokens {
		c.require(p.tokens.version >= old.tokens.version, seatsStay, "%s moved from %s to %s", p.request, old.tokens, p.tokens)
		entered = append(entered, p.tokens)
	}
	return entered
}

// covers reports whether a pool's version and features suffice for a holder of another pool.
func (p *pool) covers(h *holder, from *pool) bool {
	lacks := func(user *program) bool { return user.pool == from && !p.provides(user.feature) }
	return p.version >= from.version && !slices.ContainsFunc(h.programs, lacks)
}

// hasSessionOf reports whether one of a holder's sessions has a lease in a pool.
func (p *pool) hasSessionOf(h *holder) bool {
	for _, other := range p.holders {
		for _, user := range other.programs {
			if slices.ContainsFunc(h.programs, func(own *program) bool { return own.session == user.session }) {
				return true
			}
		}
	}
	return false
}

// keepsTogether reports whether a pool's sharing rule lets a holder's sessions keep sharing.
func (p *pool) keepsTogether(h *holder) bool {
	var requests []request
	for _, user := range h.programs {
		requests = append(requests, user.request)
	}
	return p.share.allows(requests)
}

// checkMovesAreDone checks that a pool keeps seats in excess only if they cannot move within their product.
// The ledger chooses the excess seats, so it may choose the holders that cannot move.
func (c *checker) checkMovesAreDone(from *pool) {
	if from.excess() == 0 {
		return
	}
	// Each holder that cannot move may have a seat held back, which can keep further holders from moving.
	elsewhere := c.unseated(from.product) - from.over()
	stuck := 0
	for range from.holders {
		stuck = c.stuckSeats(from, elsewhere+stuck)
	}
	c.require(stuck >= from.excess(), seatsMove, "%s has %d seats in excess, but its product has free seats for them", from, from.excess())
}

// stuckSeats returns the seats of a pool's holders that may be unable to move.
func (c *checker) stuckSeats(from *pool, heldBack int) (stuck int) {
	pools := c.poolsOf(from.product)
	for _, h := range from.holders {
		paysOnly := h.programs[0].tokens == from
		canMove := func(to *pool) bool {
			fits := to.free()-heldBack >= h.seats && to.covers(h, from) && (paysOnly || !to.hasSessionOf(h))
			return fits && (paysOnly || to.keepsTogether(h) && c.canPay(h, to))
		}
		if !slices.ContainsFunc(pools, canMove) {
			stuck += h.seats
		}
	}
	return stuck
}

// canPay reports whether a holder's license tokens certainly suffice for the price of another pool. The ledger
// tries a higher price only when the pool loses seats, or when a lease of the same product begins or ends.
func (c *checker) canPay(h *holder, to *pool) bool {
	p := h.programs[0]
	more := (to.price - p.pool.price) * h.seats
	shrunk := c.sold && seatsOf(without(c.before, func(l *line) bool { return l.key != p.pool.poolKey }), p.pool.product, nil) > p.pool.seats
	tried := shrunk || slices.ContainsFunc(c.touched, func(q *program) bool { return q.feature == p.feature && q.pool != nil && q.pool.product == to.product })
	return more <= 0 || tried && more <= p.tokens.free()-c.unseated(p.tokens.product)
}

// shortfall returns how many seats a product lacks for the holders of a pool, even if all holders could move.
// Lingering seats do not count, because they are the first to be in excess.
func (c *checker) shortfall(of *pool, usable func(*pool) bool) (seats int) {
	pools := c.poolsOf(of.product)
	for version := firstVersion; version <= of.version; version++ {
		missing := 0
		for _, p := range pools {
			if p.version >= version {
				missing += max(0, p.kept()-p.seats)
			}
			if p.version >= version && usable(p) {
				missing -= max(0, p.seats-p.kept())
			}
		}
		seats = max(seats, missing)
	}
	return seats
}

// checkTradeInsAreDone checks that the holders whom their product no longer covers have moved to the new product.
func (c *checker) checkTradeInsAreDone(from *pool, trades []trade) {
	uncovered := min(from.excess(), from.over()-c.allowedOverdraft(from.product))
	for _, p := range c.poolsOf(from.product) {
		if p.version >= from.version {
			uncovered -= p.free()
		}
	}
	for _, h := range from.holders {
		if h.programs[0].traded || !h.mustBeTraded(from, trades) { // holders that do not fit their new product are in excess there
			uncovered -= h.seats
		}
	}
	c.require(uncovered <= 0, seatsMove, "%s was traded in, but keeps %d seats that it does not cover", from, uncovered)
}

func (h *holder) mustBeTraded(from *pool, trades []trade) (must bool) {
	own := h.programs[0].pool
	for _, t := range trades {
		if t.from != from || t.to.product == own.product || t.to.product.edition != own.product.edition || !t.to.covers(h, own) {
			continue
		}
		if !t.to.keepsTogether(h) {
			return false
		}
		must = must || t.certain
	}
	return must
}

// changeEdition records the product against which a program counts after the last seats of its edition are traded.
func (c *checker) changeEdition(p *program, trades []trade) {
	own := p.pool.product
	if seatsOf(c.lines, own, nil) > 0 || seatsOf(c.lines, p.mustCountIn, nil) == 0 {
		p.mustCountIn = product{}
	}
	for _, t := range trades {
		from, to := t.from.product, t.to.product
		from.edition = to.edition
		if from != to || seatsOf(c.lines, t.from.product, nil) > 0 {
			continue
		}
		if t.from.product != own && !slices.Contains(p.mayCountIn, t.from.product) || slices.Contains(p.mayCountIn, to) {
			continue
		}
		c.note("a program of a traded edition", true)
		p.mustCountIn = product{}
		if t.certain && len(p.mayCountIn) == 0 && seatsOf(c.before, own, nil) > 0 {
			p.mustCountIn = to
		}
		p.mayCountIn = append(p.mayCountIn, to)
	}
}

// ended checks the leases that a heartbeat reported as lost, and the list of leases after it.
func (c *checker) ended(ids []uint64, list []listing) {
	lost := func(p *program) bool { return slices.Contains(ids, p.listed.id) }
	for _, p := range c.programs {
		if !lost(p) {
			continue
		}
		c.note("a lease that end-at-expiry ends", true)
		hasTerm, uncovered := p.endAtExpiry, false
		for _, in := range p.pools() {
			h := in.holderOf(p)
			hasTerm = hasTerm || in.endAtExpiry
			uncovered = uncovered || c.shortfall(in, func(to *pool) bool { return to.covers(h, in) }) > 0
		}
		c.require(hasTerm, coveredContinue, "%s was ended, but its license has no end-at-expiry", p.request)
		c.require(uncovered, coveredContinue, "%s was ended, but %s has a seat for it", p.request, p.pool.product)
	}
	c.observe(list, lost, nil)
}

// renewed checks the list of leases after every running program has sent a heartbeat.
func (c *checker) renewed(list []listing) {
	c.unchanged(list)
	for _, p := range c.programs {
		if !p.runs() || !p.endAtExpiry || !slices.ContainsFunc(p.pools(), func(in *pool) bool { return in.endAtExpiry }) {
			continue
		}
		if slices.ContainsFunc(p.pool.holderOf(p).programs, func(other *program) bool { return other.borrow }) {
			continue // a borrowed seat is kept, with all sessions that share it
		}
		for _, in := range p.pools() {
			c.require(seatsOf(c.lines, in.product, nil) > 0, uncoveredEnd, "%s still runs, but %s has no seats", p.request, in.product)
		}
	}
}
