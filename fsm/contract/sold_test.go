package contract

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// A product is a set of seats that are counted together. License tokens are the separate seats of their own feature.
// A feature's price in them is a product too, because its count also limits the feature.
type product struct {
	account
	name, edition string
	suite         bool
	tokens        string
}

func (p product) String() string {
	text := p.vendor + "'s " + p.name
	if p.edition != "" {
		text += " " + p.edition
	}
	if p.tokens != "" {
		text += " for " + p.tokens
	}
	return text
}

// payment returns the license tokens in which a price is stated.
func (p product) payment() product { return product{account: p.account, name: p.tokens} }

type poolKey struct {
	product  product
	version  int
	price    int
	counted  bool
	features string // separated by spaces
	terms
}

func (k *poolKey) provides(feature string) bool {
	for name := range strings.SplitSeq(k.features, " ") {
		if name == feature {
			return true
		}
	}
	return false
}

func (k poolKey) String() string { return fmt.Sprintf("%s %d", k.product, k.version) }

type pool struct {
	poolKey
	seats, overdraft int
	// The checker that runs fills in the usage.
	used    int
	holders []*holder
}

func (p *pool) free() int { return max(0, p.seats-p.used) }

// over returns the seats in use that are not paid for.
func (p *pool) over() int { return max(0, p.used-p.seats) }

// excess returns the seats in use that cannot be overdraft either.
func (p *pool) excess() int { return max(0, p.over()-p.overdraft) }

// kept returns the seats in use that do not merely linger.
func (p *pool) kept() (seats int) {
	for _, h := range p.holders {
		if h.sessions() != nil {
			seats += h.seats
		}
	}
	return seats
}

func (p *pool) holderOf(user *program) *holder {
	return p.holders[slices.IndexFunc(p.holders, func(h *holder) bool { return slices.Contains(h.programs, user) })]
}

// A contract is what the installed documents sell today.
type contract struct {
	today        day
	docs         []*document
	maxOverdraft map[string]int // by tenant; the policy has the same limit for every feature
	lines        []*line
	before       []*line // the lines before the last change
	pools        []*pool // all pools that any document has had
}

func (c *contract) update(docs []*document, today day) {
	c.docs = docs
	c.today = today
	c.before = c.lines
	c.lines = sell(docs, today)
	for _, p := range c.pools {
		p.seats = 0
		p.overdraft = 0
	}
	for _, l := range c.lines {
		p := c.pool(l.key)
		p.seats = min(p.seats+l.seats, uncounted)
		p.overdraft += l.overdraft
	}
}

func (c *contract) pool(key poolKey) *pool {
	for _, p := range c.pools {
		if p.poolKey == key {
			return p
		}
	}
	c.pools = append(c.pools, &pool{poolKey: key})
	return c.pools[len(c.pools)-1]
}

func (c *contract) poolsOf(of product) (pools []*pool) {
	for _, p := range c.pools {
		if p.product == of {
			pools = append(pools, p)
		}
	}
	return pools
}

// allowedOverdraft returns the most overdraft that the licenses and the policy allow in a product.
func (c *contract) allowedOverdraft(of product) (seats int) {
	for _, p := range c.poolsOf(of) {
		seats += p.overdraft
	}
	return min(seats, c.maxOverdraft[of.tenant])
}

// A line is what one entry sells in one pool. A package has a line for each component.
type line struct {
	key   poolKey
	doc   *document
	entry *entry
	count int

	// The other fields depend on the day.
	supersededBy     []*document
	renewed          int // the seats that other lines renew
	renewing         int // the seats with which it renews other lines
	seats, overdraft int
}

// sell returns what the documents sell on a day.
func sell(docs []*document, today day) []*line {
	var lines, started []*line
	for _, d := range docs {
		lines = append(lines, d.lines()...)
	}
	for _, l := range lines {
		for _, newer := range lines {
			if newer.entry.start <= today && newer.supersedes(l) {
				l.supersededBy = append(l.supersededBy, newer.doc)
			}
		}
		if l.entry.start <= today && l.supersededBy == nil {
			started = append(started, l)
		}
	}
	inferRenewals(started)
	for _, l := range started {
		switch e := l.entry; {
		case today <= e.expiry, today <= e.expiry+e.grace && l.renewed == 0:
			l.seats = l.count
			l.overdraft = e.overdraft
		case today <= e.expiry+e.grace && l.count == uncounted && l.renewed < uncounted:
			l.seats = uncounted // renewing a number of seats leaves an unlimited number
		case today <= e.expiry+e.grace:
			l.seats = l.count - l.renewed
		}
	}
	return lines
}

func (d *document) lines() (lines []*line) {
	for i := range d.entries {
		e := &d.entries[i]
		add := func(name, features string, count int) {
			p := product{account: d.account, name: name, edition: e.edition, suite: e.kind == "suite", tokens: e.tokens}
			key := poolKey{product: p, version: e.version, price: e.price, counted: count != uncounted, features: features, terms: e.terms}
			lines = append(lines, &line{key: key, doc: d, entry: e, count: count})
		}
		switch e.kind {
		case "feature":
			add(e.name, e.name, e.count)
		case "package":
			for _, c := range e.components {
				add(c.name, c.name, e.count*c.seats)
			}
		case "suite":
			var names []string
			for _, c := range e.components {
				names = append(names, c.name)
			}
			add(e.name, strings.Join(names, " "), e.count)
		}
	}
	return lines
}

func (l *line) supersedes(old *line) bool {
	return slices.Contains(l.entry.supersedes, old.entry.name) && l.doc.account == old.doc.account && l.doc.issued > old.doc.issued
}

// inferRenewals decides how many seats of each line are renewed.
func inferRenewals(lines []*line) {
	olds := slices.Clone(lines)
	slices.SortStableFunc(olds, func(a, b *line) int {
		x, y := a.entry, b.entry
		return cmp.Or(cmp.Compare(x.expiry, y.expiry), cmp.Compare(y.version, x.version), cmp.Compare(x.grace, y.grace),
			cmp.Compare(a.begins(), b.begins()), cmp.Compare(a.doc.id, b.doc.id))
	})
	renewals := slices.Clone(lines)
	slices.SortStableFunc(renewals, func(a, b *line) int {
		return cmp.Or(cmp.Compare(a.begins(), b.begins()), cmp.Compare(a.key.version, b.key.version), cmp.Compare(a.doc.id, b.doc.id))
	})
	for _, old := range olds {
		for _, l := range renewals {
			if !l.canRenew(old) {
				continue
			}
			if l.count == uncounted {
				old.renewed = old.count
				continue
			}
			seats := min(old.count-old.renewed, l.count-l.renewing)
			old.renewed += seats
			l.renewing += seats
		}
	}
}

func (l *line) begins() day {
	if l.entry.start == immediately {
		return l.doc.issued
	}
	return l.entry.start
}

// canRenew has one case for each condition under "Renewals" in RULES.md and counting.md.
func (l *line) canRenew(old *line) bool {
	e, o := l.entry, old.entry
	switch {
	case l.key.product != old.key.product:
	case e.kind != o.kind || e.name != o.name:
	case e.version < o.version:
	case e.start <= o.start && l.doc.issued <= old.doc.issued && e.version == o.version:
	case e.expiry <= o.expiry:
	case l.begins() > o.expiry+o.grace+1:
	case l.begins() < o.expiry+1-60:
	default:
		return true
	}
	return false
}
