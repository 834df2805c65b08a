package contract

import (
	"fmt"
	"slices"
	"time"
)

// A rule is a statement of RULES.md or counting.md that the checker enforces.
type rule string

const (
	grantsFit       rule = "a grant must fit the seats sold"
	noNeedlessDeny  rule = "a request that a seat can serve must be granted"
	ownersReturn    rule = "a lingering seat that is not in excess must serve its owner"
	overdraftIsLast rule = "overdraft must be used only if no paid seat is free"
	coveredContinue rule = "a program that the contract covers must keep its seat"
	uncoveredEnd    rule = "end-at-expiry must end a program that no license covers"
	seatsStay       rule = "a seat must move only to what renews or replaces it"
	seatsMove       rule = "a seat that its pool has lost must move to what renews or replaces it"
	sharingIsLawful rule = "sessions must share a seat only as the license allows"
	listIsTrue      rule = "a lease must list what the documents sell"
)

type request struct {
	session         int
	tenant          string
	user, host      string
	feature         string
	version         int    // 0 accepts any
	edition, vendor string // "" accepts any
	seats           int
	borrow          bool
}

func (q request) accepts(p *pool) bool {
	switch {
	case p.product.tenant != q.tenant, p.version < q.version, !p.provides(q.feature):
	case q.edition != "" && q.edition != p.product.edition:
	case q.vendor != "" && q.vendor != p.product.vendor:
	default:
		return true
	}
	return false
}

// A listing is one row of the list of leases.
type listing struct {
	id             uint64
	state          string
	vendor         string
	edition        string
	version, seats int
	grace          time.Duration
	overdraft      bool
	charge, draw   uint32 // leases that share seats, or suite seats, have the same number
	payer          string // the suite or the license tokens
	payerVersion   int
	paid           int // the number of suite seats or license tokens
}

// A program is a lease that the checker saw granted.
type program struct {
	request
	listed       listing
	pool, tokens *pool // tokens is nil unless the pool has a price
	endAtExpiry  bool  // it was checked out under that term
	moved        bool  // the last command moved it within its product
	tokensMoved  bool  // the last command moved its license tokens within their product
	traded       bool  // the last change moved it to another product
	overdraft    bool  // it was granted as overdraft
	anyVersion   bool  // its product has lost seats that could serve it
	// After its edition is traded for another, a program counts against that product. The rules do not always
	// say which product that is, or for how long.
	mustCountIn product
	mayCountIn  []product
}

func (p *program) lingers() bool { return p.listed.state == "lingering" }

func (p *program) runs() bool { return p.listed.state == "active" }

// pools returns the pools in which the program uses seats.
func (p *program) pools() []*pool {
	if p.tokens == nil {
		return []*pool{p.pool}
	}
	return []*pool{p.pool, p.tokens}
}

// A holder is the programs that share seats.
type holder struct {
	number   uint32
	seats    int
	programs []*program
}

// sessions returns the requests of the programs that have not exited.
func (h *holder) sessions() (requests []request) {
	for _, p := range h.programs {
		if !p.lingers() {
			requests = append(requests, p.request)
		}
	}
	return requests
}

type fault struct {
	broken rule
	detail string
}

// A checker has the programs that hold seats, with one guess of the pool of each.
type checker struct {
	*contract
	programs []*program
	touched  []*program // the leases that the last command began or ended
	sold     bool       // the last command changed the documents or the day
	choices  choices
	faults   []fault
	note     func(event string, occurred bool)
}

func (c *checker) require(holds bool, r rule, format string, args ...any) {
	if !holds {
		c.faults = append(c.faults, fault{r, fmt.Sprintf(format, args...)})
	}
}

func (c *checker) program(id uint64) *program {
	for _, p := range c.programs {
		if p.listed.id == id {
			return p
		}
	}
	return nil
}

// observe compares a new list of leases with the previous one. Only lingering leases, and those that mayEnd
// accepts, may be missing. Only the trades allow a lease to change its product.
func (c *checker) observe(list []listing, mayEnd func(*program) bool, trades []trade) {
	var programs []*program
	var entered []*pool
	c.touched = nil
	for _, p := range c.programs {
		same := func(l listing) bool { return l.id == p.listed.id && l.state == p.listed.state }
		if !slices.ContainsFunc(list, same) {
			c.touched = append(c.touched, p)
		}
	}
	for _, l := range list {
		p := c.program(l.id)
		if p == nil {
			c.require(false, listIsTrue, "lease %d was never granted", l.id)
			continue
		}
		old := *p
		p.listed = l
		if !c.locate(p, programs, list, trades) {
			continue
		}
		programs = append(programs, p)
		p.overdraft = p.overdraft || c.joinsOverdraft(l)
		if l.overdraft && !p.overdraft {
			p.overdraft = true
			hasOverdraft := slices.ContainsFunc(p.pools(), func(in *pool) bool { return c.allowedOverdraft(in.product) > 0 })
			c.require(hasOverdraft, listIsTrue, "%s is listed as overdraft, but %s has none", p.request, p.pool.product)
		}
		if old.pool != nil {
			c.require(old.lingers() || !p.lingers() || mayEnd(&old), coveredContinue, "%s lost its seat", p.request)
			entered = append(entered, c.checkMove(&old, p, trades)...)
		}
	}
	for _, p := range c.programs {
		if !slices.Contains(programs, p) {
			c.require(p.lingers() || mayEnd(p), coveredContinue, "%s lost its seat", p.request)
		}
	}
	c.programs = programs
	c.count()
	for _, p := range entered {
		c.require(p.excess() == 0 || tradedInto(p, trades), seatsStay, "seats moved to %s, which has no room for them", p)
	}
	for _, p := range c.pools {
		c.checkHolders(p)
		c.checkMovesAreDone(p)
	}
}

// unchanged checks the list of leases after a command that should not end any of them.
func (c *checker) unchanged(list []listing) {
	if !slices.EqualFunc(c.programs, list, func(p *program, l listing) bool { return p.listed == l }) {
		c.observe(list, nobody, nil)
	}
}

// joinsOverdraft reports whether a lease shares its seats with another one that was granted as overdraft.
func (c *checker) joinsOverdraft(l listing) bool {
	return slices.ContainsFunc(c.programs, func(p *program) bool {
		return p.overdraft && (p.listed.charge == l.charge || l.payer != "" && p.listed.draw == l.draw)
	})
}

// without returns a copy of a list that lacks the unwanted elements.
func without[T any](list []T, unwanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), unwanted)
}

func nobody(*program) bool { return false }

// count groups the programs into holders. It computes their seats from the requests and the prices.
func (c *checker) count() {
	for _, p := range c.pools {
		p.used = 0
		p.holders = nil
	}
	for _, p := range c.programs {
		if p.pool.product.suite {
			p.pool.hold(p.listed.draw, p, p.seats)
			continue
		}
		p.pool.hold(p.listed.charge, p, p.seats)
		if p.tokens != nil {
			p.tokens.hold(p.listed.charge, p, p.seats*p.pool.price)
		}
	}
}

func (p *pool) hold(number uint32, user *program, seats int) {
	i := slices.IndexFunc(p.holders, func(h *holder) bool { return h.number == number })
	if i < 0 {
		i = len(p.holders)
		p.holders = append(p.holders, &holder{number: number})
	}
	h := p.holders[i]
	h.programs = append(h.programs, user)
	p.used += max(0, seats-h.seats)
	h.seats = max(h.seats, seats)
}

func (c *checker) checkHolders(in *pool) {
	for _, h := range in.holders {
		if first := h.programs[0]; len(h.programs) > 1 && first.pool == in {
			c.require(in.share.allows(h.sessions()), sharingIsLawful, "%s shares a seat of %s", &first.request, in)
		}
		for _, p := range h.programs {
			l := p.listed
			if l.payer == in.product.name {
				c.require(l.paid == h.seats && l.payerVersion == in.version, listIsTrue, "%s must pay %d of %s", &p.request, h.seats, in)
			}
			if p.pool != in {
				continue
			}
			c.require(l.seats == p.seats && p.accepts(in), listIsTrue, "%s has a seat that it did not request", &p.request)
		}
	}
}
