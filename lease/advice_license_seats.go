package lease

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// This file describes the products that lose seats in a preview.

const checkTheOrder = "; check that this is what you ordered"

// productSeats sums up the valid pools of a family.
type productSeats struct {
	// signed is the count of the license lines. usable is lower if the license tokens or suite seats cannot pay for that many.
	signed, usable, inGrace int
	named                   int // the part of signed that is for named users
	price                   int // the highest, in license tokens
	uncounted               bool
	highest                 string // version
	versions                []versionSeats
	// Each of these is true if it holds for any license line.
	borrowable, hasGrace, permanent, outlivesLicense bool
}

type versionSeats struct {
	version          string
	seats, overdraft int
}

// productsOf returns the seats of a tenant's families, and the families in the order of the licenses.
func (ld *Ledger) productsOf(tenant string) (seats map[familyKey]productSeats, order []familyKey) {
	seats = make(map[familyKey]productSeats, len(ld.poolsOf(tenant)))
	for _, i := range ld.poolsOf(tenant) {
		p, st := ld.pools.At(i), &ld.poolIndex.states[i]
		if !st.valid {
			continue
		}
		sum, known := seats[p.family()]
		if !known {
			order = append(order, p.family())
		}
		if p.covers(sum.highest) {
			sum.highest = p.Version
		}
		sum.signed = min(sum.signed+st.signed, MaxSeats)
		sum.usable = min(sum.usable+st.total, MaxSeats)
		sum.inGrace = min(sum.inGrace+st.inGrace, MaxSeats)
		if p.NamedUsers {
			sum.named = min(sum.named+st.signed, MaxSeats)
		}
		if p.Draw.costsTokens() {
			sum.price = max(sum.price, p.Draw.Cost)
		}
		sum.uncounted = sum.uncounted || p.Uncounted
		sum.versions = append(sum.versions, versionSeats{p.Version, min(st.signed, MaxSeats), st.overdraft})
		sum.borrowable = sum.borrowable || p.BorrowHours > 0
		sum.hasGrace = sum.hasGrace || slices.ContainsFunc(st.lines, func(e *Entitlement) bool { return e.GraceDays > 0 && e.Expiry != 0 })
		sum.permanent = sum.permanent || st.expiry == 0
		sum.outlivesLicense = sum.outlivesLicense || !p.EndAtExpiry
		seats[p.family()] = sum
	}
	return seats, order
}

// seatChange holds the products of a tenant on one date, without and with a license.
type seatChange struct {
	before, after map[familyKey]productSeats
	order         []familyKey // the keys of before
	// tokens has the keys, without a variant, of the features that are license tokens.
	tokens map[familyKey]bool
	// added describes the seats that other products of the same feature gain, for each product that loses some. The components
	// of a suite, and the features that cost license tokens, are also listed under their payer.
	added map[familyKey][]string
}

// compareSeats compares the counts of one date. The last argument is nil for today, and otherwise has the count just before
// that date.
func (p *preview) compareSeats(before, after, previous *Ledger) *seatChange {
	c := &seatChange{tokens: map[familyKey]bool{}, added: map[familyKey][]string{}}
	c.before, c.order = before.productsOf(p.license.Tenant)
	unchanged := maps.Clone(c.before)
	if previous != nil {
		c.addExpiring(previous, p.license, p.supersededOn(after.Calendar()))
	}
	var order []familyKey
	c.after, order = after.productsOf(p.license.Tenant)
	for _, k := range c.order {
		if k.payer != "" && !k.paidBySuite {
			c.tokens[k.payerKey()] = true
		}
	}
	c.findAdditions(order, unchanged)
	return c
}

// addExpiring counts the seats of superseded names as they were just before the date. Otherwise a renewal that starts when its
// predecessor expires would seem to make up for the other orders that it supersedes.
func (c *seatChange) addExpiring(previous *Ledger, x *License, superseded map[string]bool) {
	seats, order := previous.productsOf(x.Tenant)
	for _, k := range order {
		onDate, known := c.before[k]
		name := k.feature
		if k.paidBySuite {
			name = k.payer
		}
		if k.vendor != x.Vendor || !superseded[name] || seats[k].signed <= onDate.signed {
			continue
		}
		if !known {
			c.order = append(c.order, k)
		}
		c.before[k] = seats[k]
	}
}

// payerKey returns the family of the suite or license tokens that pay for a family. License tokens of any variant can pay,
// so their key has none.
func (k familyKey) payerKey() familyKey {
	payer := editionKey{tenant: k.tenant, vendor: k.vendor, feature: k.payer, suite: k.paidBySuite}
	if k.paidBySuite {
		payer.variant = k.variant
	}
	return familyKey{editionKey: payer}
}

// findAdditions finds what a license gives in return for the seats that it removes. The arguments are the families after the
// change, and their seats without the license.
func (c *seatChange) findAdditions(families []familyKey, without map[familyKey]productSeats) {
	gained := map[vendorFeature][]string{}
	for _, k := range families {
		name := vendorFeature{k.tenant, k.vendor, k.feature}
		if c.after[k].usable > without[k].usable && c.after[k].usable >= c.before[k].usable && len(gained[name]) < maxWarningsOfAKind {
			gained[name] = append(gained[name], c.gainText(k, without))
		}
	}
	for _, k := range c.order {
		if c.after[k].usable < c.before[k].usable {
			list := gained[vendorFeature{k.tenant, k.vendor, k.feature}]
			c.added[k] = append(c.added[k], list...)
			c.added[k.payerKey()] = append(c.added[k.payerKey()], list...)
		}
	}
}

func (c *seatChange) gainText(k familyKey, without map[familyKey]productSeats) string {
	if k.paidBySuite && c.after[k.payerKey()].signed <= without[k.payerKey()].signed {
		return k.name() + " to the suite " + k.payer
	}
	if k.paidBySuite {
		k = k.payerKey()
	}
	switch {
	case k.payer != "":
		return "seats of " + k.name() + " for license tokens from " + k.payer
	case c.after[k].uncounted:
		return "unlimited seats of " + k.name()
	}
	return Plural(c.after[k].signed-without[k].signed, c.unit(k)) + " of " + k.name()
}

// warnings describes the products that lose seats. It skips a loss that is no larger than the one in reported, and records
// the others there.
func (c *seatChange) warnings(reported map[familyKey]int) (list []string) {
	for _, k := range c.order {
		was, now := c.before[k], c.after[k]
		lost := was.signed - now.signed
		// A renewal of all grace seats is ordinary. A smaller purchase may have been meant to add seats.
		renewed := was.inGrace - now.inGrace
		switch {
		case lost > reported[k]:
			reported[k] = lost
			if !c.lostWithPayer(k) {
				list = append(list, c.lossText(k))
			}
		case lost <= 0 && renewed > 0 && now.inGrace > 0 && k.payer == "":
			list = append(list, fmt.Sprintf("this file renews %d of the %s of %s that are in their grace days, and does not add to them; the total becomes %d",
				renewed, Plural(was.inGrace, c.unit(k)), k.name(), now.signed))
		}
		if from, to, found := loweredVersion(was.versions, now.versions); found && !k.paidBySuite {
			list = append(list, fmt.Sprintf("this file lowers %ss of %s from version %s to %s; requests for the higher version cannot use them, and running programs may be in excess",
				c.unit(k), k.name(), from, to))
		}
	}
	return list
}

// loweredVersion finds a version that gains seats while the higher versions together lose some.
func loweredVersion(before, after []versionSeats) (from, to string, found bool) {
	changes := slices.Clone(after)
	for _, v := range before {
		changes = append(changes, versionSeats{version: v.version, seats: -v.seats})
	}
	slices.SortStableFunc(changes, func(x, y versionSeats) int { return CompareVersions(y.version, x.version) })
	higher, gain := 0, 0
	for i, v := range changes {
		gain += v.seats
		if i < len(changes)-1 && CompareVersions(changes[i+1].version, v.version) == 0 {
			continue
		}
		if higher < 0 && gain > 0 {
			return from, v.version, true
		}
		if gain < 0 {
			from = v.version
		}
		higher += gain
		gain = 0
	}
	return "", "", false
}

// termWarnings describes the terms that become stricter for all seats of a product.
func (c *seatChange) termWarnings(x *License) (list []string) {
	provided := x.families()
	warn := func(change string, applies func(was, now productSeats) bool) {
		var names []string
		for _, k := range c.order {
			if now, remains := c.after[k]; remains && provided[k] && !k.paidBySuite && applies(c.before[k], now) {
				names = append(names, k.name())
			}
		}
		if len(names) > 0 {
			list = append(list, "this file "+change+" "+nameList(names)+checkTheOrder)
		}
	}
	warn("removes borrowing from", func(was, now productSeats) bool { return was.borrowable && !now.borrowable })
	warn("removes the grace days from", func(was, now productSeats) bool { return was.hasGrace && !now.hasGrace && !now.permanent })
	warn("adds end-at-expiry to", func(was, now productSeats) bool { return was.outlivesLicense && !now.outlivesLicense })
	warn("raises the price in license tokens of", func(was, now productSeats) bool { return now.price > was.price })
	return list
}

// lostWithPayer reports whether the suite or license tokens of a family lose all seats, which has a warning of its own.
func (c *seatChange) lostWithPayer(k familyKey) bool {
	return k.payer != "" && c.before[k.payerKey()].signed > 0 && c.after[k.payerKey()].signed == 0
}

func (c *seatChange) lossText(k familyKey) string {
	was := strconv.Itoa(c.before[k].signed)
	if c.before[k].uncounted {
		was = "unlimited"
	}
	left := c.after[k].signed
	loss := fmt.Sprintf("reduces %s from %s to %s", k.name(), was, Plural(left, c.unit(k)))
	switch {
	case k.paidBySuite:
		loss = fmt.Sprintf("removes %s from the suite %s", k.name(), k.payer)
	case k.payer != "" && left == 0:
		loss = fmt.Sprintf("removes the price of %s in license tokens from %s", k.name(), k.payer)
	case k.payer != "":
		loss += " that license tokens from " + k.payer + " can pay for"
	}
	if added := c.added[k]; len(added) > 0 {
		loss += ", and adds " + nameList(added)
	}
	return "this file " + loss + checkTheOrder
}

func (c *seatChange) unit(k familyKey) string {
	k.variant = ""
	if c.tokens[k] {
		return "license token"
	}
	return "seat"
}

// name names a feature or suite with its variant.
func (k editionKey) name() string {
	if k.suite {
		return "the suite " + editionText(k.feature, k.variant)
	}
	return editionText(k.feature, k.variant)
}
