package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
)

// This file describes the products that lose seats in a preview.

const checkTheOrder = "; check that this is what you ordered"

// productSeats sums up the valid pools of a family.
type productSeats struct {
	// signed is the count of the license lines. usable is lower if the license tokens or suite seats cannot pay for that many.
	signed, usable, inGrace int
	uncounted               bool
	lowest, highest         string // versions
	provenances             []Provenance
	versions                []versionSeats
	// Each of these is true if it holds for any license line.
	borrowable, hasGrace, permanent, outlivesLicense bool
}

type versionSeats struct {
	version string
	seats   int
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
		if !known || !p.covers(sum.lowest) {
			sum.lowest = p.Version
			sum.provenances = st.provenances
		}
		if p.covers(sum.highest) {
			sum.highest = p.Version
		}
		sum.signed = min(sum.signed+st.signed, MaxSeats)
		sum.usable = min(sum.usable+st.total, MaxSeats)
		sum.inGrace = min(sum.inGrace+st.inGrace, MaxSeats)
		sum.uncounted = sum.uncounted || p.Uncounted
		sum.versions = append(sum.versions, versionSeats{p.Version, min(st.signed, MaxSeats)})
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
	// successors describes the products to which a trade-in moves running programs. The components of a suite, and the
	// features that cost license tokens, are also listed under their payer.
	successors map[familyKey][]string
	// cramped has the keys of successors that lose more seats than their successors gain.
	cramped map[familyKey]bool
}

// compareSeats compares the counts of one date. The last argument is nil for today, and otherwise has the count just before
// that date.
func (p *preview) compareSeats(before, after, previous *Ledger) *seatChange {
	c := &seatChange{tokens: map[familyKey]bool{}, successors: map[familyKey][]string{}, cramped: map[familyKey]bool{}}
	c.before, c.order = before.productsOf(p.license.Tenant)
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
	if after.applies(seatsFollowTheirProduct) {
		c.findSuccessors(order, p.license.Provenance())
	}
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

// findSuccessors finds the trade-ins. The arguments are the families after the change, and the provenance of the license.
func (c *seatChange) findSuccessors(families []familyKey, provenance Provenance) {
	gained := map[editionKey][]familyKey{}
	for _, k := range families {
		if c.after[k].usable > c.before[k].usable && len(gained[k.editionKey]) < maxWarningsOfAKind {
			gained[k.editionKey] = append(gained[k.editionKey], k)
		}
	}
	locksOut := func(was Provenance) bool {
		was.Bound = was.Bound || provenance.Bound
		return !provenance.extends(was)
	}
	for _, k := range c.order {
		old := c.before[k]
		if c.after[k].usable >= old.usable || slices.ContainsFunc(old.provenances, locksOut) {
			continue
		}
		missing := old.usable - c.after[k].usable
		for _, next := range gained[k.editionKey] {
			if CompareVersions(c.after[next].highest, old.lowest) < 0 {
				continue
			}
			missing -= c.after[next].usable - c.before[next].usable
			c.successors[k] = append(c.successors[k], next.seatsName())
			if k.payer != "" {
				c.successors[k.payerKey()] = append(c.successors[k.payerKey()], next.seatsName())
			}
		}
		if missing > 0 && len(c.successors[k]) > 0 {
			c.cramped[k] = true
			c.cramped[k.payerKey()] = true
		}
	}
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
				renewed, countText(was.inGrace, c.unit(k)), k.name(), now.signed))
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
		changes = append(changes, versionSeats{v.version, -v.seats})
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
func (c *seatChange) termWarnings() (list []string) {
	warn := func(change string, applies func(was, now productSeats) bool) {
		var names []string
		for _, k := range c.order {
			if now, remains := c.after[k]; remains && !k.paidBySuite && applies(c.before[k], now) {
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
	loss := fmt.Sprintf("reduces %s from %s to %s", k.name(), was, countText(left, c.unit(k)))
	switch {
	case k.paidBySuite:
		loss = fmt.Sprintf("removes %s from the suite %s", k.name(), k.payer)
	case k.payer != "" && left == 0:
		loss = fmt.Sprintf("removes the price of %s in license tokens from %s", k.name(), k.payer)
	case k.payer != "":
		loss += " that license tokens from " + k.payer + " can pay for"
	}
	if to := c.successors[k]; len(to) > 0 {
		text := fmt.Sprintf("this file is a trade-in: it %s, and running programs move to %s", loss, nameList(to))
		if c.cramped[k] {
			text += "; fewer seats are added than removed, so some programs may be in excess"
		}
		return text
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

// seatsName names the product that provides a family's seats.
func (k familyKey) seatsName() string {
	switch {
	case k.paidBySuite || k.suite:
		return "the suite " + cmp.Or(k.payer, k.feature)
	case k.payer != "":
		return "license tokens from " + k.payer
	}
	return "separate seats of " + k.feature
}
