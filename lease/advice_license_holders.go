package lease

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// This file warns of what a license takes from those who rely on a seat: running programs, reservations and bookings. It names
// conditions instead of counting programs, because only the ledger's own choice of excess seats could tell how many end.

// unusableWarnings names the features that lose their last seat, or their last floating seat, together with a suite or license
// tokens, or to a higher price. Separate seats have a warning of their own.
func (p *preview) unusableWarnings(moments []moment) (list []string) {
	reported := map[editionKey]bool{}
	for _, m := range moments {
		left := m.after.editionsOf(p.license)
		names := map[string][]string{}                         // by what they lose
		for k, seats := range m.before.editionsOf(p.license) { // nameList sorts the names
			switch {
			case seats.Paid == 0 || reported[k]:
			case left[k].Seats == 0:
				reported[k] = true
				names["seats"] = append(names["seats"], k.name())
			case left[k].Seats == left[k].Named && seats.Seats > seats.Named:
				names["floating seats"] = append(names["floating seats"], k.name())
			}
		}
		for _, lost := range slices.Sorted(maps.Keys(names)) {
			list = append(list, m.prefix+"this file leaves no "+lost+" of "+nameList(names[lost])+checkTheOrder)
		}
	}
	return list
}

// noteShrinking records the selected products that can keep fewer programs in the second count than in the first.
func (p *preview) noteShrinking(first, second *Ledger, selected func(k familyKey, was, now productSeats) bool) {
	before, order := first.productsOf(p.license.Tenant)
	after, _ := second.productsOf(p.license.Tenant)
	for _, k := range order {
		was, now := before[k], after[k]
		// One request cannot combine the license tokens of several pools.
		split := k.payer != "" && !k.paidBySuite && len(after[k.payerKey()].versions) > max(1, len(before[k.payerKey()].versions))
		if selected(k, was, now) && (split || now.usable < was.usable || now.price > was.price || now.losesAKindOf(was) || keepsFewer(was.versions, now.versions)) {
			p.shrinking[k.editionKey] = true
		}
	}
	for _, i := range first.poolsOf(p.license.Tenant) { // programs that must leave a named pool can move to floating seats
		pool := first.pools.At(i)
		k := pool.family()
		if !pool.NamedUsers || after[k].floating() == 0 {
			continue
		}
		if same := second.findPool(pool.PoolKey); first.hasSeats(i) && (same == 0 || second.poolIndex.total(same) < first.poolIndex.total(i)) {
			p.shrinking[k.editionKey] = true
		}
	}
}

// keepsFewer reports whether fewer seats, including overdraft, cover some version.
func keepsFewer(before, after []versionSeats) bool {
	changes := slices.Clone(after)
	for _, v := range before {
		changes = append(changes, versionSeats{v.version, -v.seats, -v.overdraft})
	}
	slices.SortStableFunc(changes, func(x, y versionSeats) int { return CompareVersions(y.version, x.version) })
	gain := 0
	for _, v := range changes { // within a version, the gains come first
		gain += v.seats + v.overdraft
		if gain < 0 {
			return true
		}
	}
	return false
}

// endingWarnings names the shrinking products whose programs EndAtExpiry can end.
func (v *View) endingWarnings(p *preview, moments []moment) []string {
	seats := v.seatsInUse(p.license.Tenant)
	for _, m := range moments {
		p.noteShrinking(m.before, m.after, func(familyKey, productSeats, productSeats) bool { return true })
		// Holders whose own license has expired meanwhile can move to the new seats, and be ended there or displace others.
		p.noteShrinking(moments[0].before, m.after, func(k familyKey, was, _ productSeats) bool {
			return was.outlivesLicense || seats[k.editionKey] > 0
		})
	}
	x := p.license
	ends := map[string]bool{}
	priced := map[familyKey]bool{}
	note := func(k PoolKey) {
		ends[k.Feature] = ends[k.Feature] || k.EndAtExpiry
		if k.Draw.Of != "" {
			priced[k.family()] = true
		}
	}
	for _, l := range slices.Concat(p.before.licenses, []*License{x}) {
		if l.Vendor == x.Vendor {
			l.eachLine(func(line *Entitlement, _ string) { note(l.poolKey(line)) })
		}
	}
	for _, i := range v.pools.Of(x.Tenant) { // programs can outlast their license
		if pool := v.t.pools.At(i); pool.Vendor == x.Vendor && pool.Charged > 0 {
			note(pool.PoolKey)
		}
	}

	payers := map[string]bool{}
	paysWith := map[editionKey][]editionKey{}
	paysFor := map[editionKey][]editionKey{}
	ownTerms := maps.Clone(ends)
	for k := range priced {
		payer := k.payerKey().editionKey
		payers[k.payer] = true
		paysWith[k.editionKey] = append(paysWith[k.editionKey], payer)
		paysFor[payer] = append(paysFor[payer], k.editionKey)
		ends[k.feature] = ends[k.feature] || ownTerms[k.payer]
	}
	p.spreadShrinking(paysWith) // the programs of a shrinking feature can crowd its payer
	p.spreadShrinking(paysFor)

	var names []string
	inUse := 0
	for k := range p.shrinking { // nameList sorts the names
		if ends[k.feature] && !payers[k.feature] {
			names = append(names, k.name())
			inUse += seats[k]
		}
	}
	if len(names) == 0 {
		return nil
	}
	text := "programs of " + nameList(names) + " that lose their seat end at their next heartbeat, because of end-at-expiry"
	if inUse > 0 {
		text += fmt.Sprintf("; %s %s in use now", seatsText(inUse), isOrAre(inUse))
	}
	return []string{text}
}

// spreadShrinking records every product to which links lead from a shrinking one. It follows whole chains, because a feature can
// be a payer in one license and have a price in another.
func (p *preview) spreadShrinking(links map[editionKey][]editionKey) {
	pending := slices.Collect(maps.Keys(p.shrinking))
	for i := 0; i < len(pending); i++ {
		for _, k := range links[pending[i]] {
			if !p.shrinking[k] {
				p.shrinking[k] = true
				pending = append(pending, k)
			}
		}
	}
}

// protectedSeats returns how many seats of a RESERVE rule nobody else can take, and the price of any others that it applies to.
func (e *explainer) protectedSeats(rule int) (seats int, price Draw) {
	list, _ := e.reachOf(rule)
	for _, x := range list {
		for _, i := range x.valid {
			if draw := e.ld.pools.At(i).Draw; draw.Of == "" || e.p.reservesPayment(rule, e.ld.pools.At(i).Vendor, draw) {
				seats += e.ld.poolIndex.total(i)
			} else {
				price = draw
			}
		}
	}
	return min(seats, e.p.Rules[rule].Seats*len(list)), price
}

// reservesPayment reports whether the owner of a reservation also has enough reserved suite seats or license tokens of a vendor.
func (p *Policy) reservesPayment(rule int, vendor string, price Draw) bool {
	own := &p.Rules[rule]
	seats := 0
	for i := range p.Rules {
		r := &p.Rules[i]
		if r.Kind == RuleReserve && r.Who.Matches(own.Who) && cmp.Or(r.Vendor, vendor) == vendor && selectorOf(r.Feature).name == price.Of {
			seats += r.Seats
		}
	}
	return seats >= price.cost(own.Seats)
}

// whyUnprotected explains why a reservation protects fewer seats after a change. It returns "" if it does not, or if its seats
// are merely reduced. The arguments explain today, and the date of the change without and with it.
func whyUnprotected(rule int, today, was, now *explainer) string {
	current, _ := today.protectedSeats(rule)
	before, _ := was.protectedSeats(rule)
	after, price := now.protectedSeats(rule)
	feature := was.t.selectors[rule].name
	switch {
	case after < max(before, current) && price.Of != "":
		return price.reservationAdvice(feature, was.p.Rules[rule].Seats)
	case after < before && after == 0:
		return "it applies to no seat of " + feature
	}
	return ""
}

// reservationAdvice explains why a reservation of seats with this price is not enough.
func (d Draw) reservationAdvice(feature string, seats int) string {
	if d.Suite {
		return fmt.Sprintf("this does not reserve seats of the suite %s, which others can use up with any component; reserve %s instead", d.Of, d.Of)
	}
	return fmt.Sprintf("this does not reserve the license tokens that %s costs, which others can spend on any feature; also reserve %d of %s", feature, d.cost(seats), d.Of)
}

// promiseWarnings counts the bookings that could not be made with the license, and names the booked or reserved features that
// lose seats or already have too few. Call it after endingWarnings, which completes the shrinking editions.
func (v *View) promiseWarnings(p *preview, moments []moment) (list []string) {
	tenant := p.license.Tenant
	promised := map[string]bool{}
	if policy := v.t.policyOf(tenant); policy != nil {
		for _, r := range policy.Rules {
			if r.Kind == RuleReserve && (r.Vendor == "" || r.Vendor == p.license.Vendor) {
				promised[selectorOf(r.Feature).name] = true
			}
		}
	}
	bookings := map[Item]int{}
	var items []Item
	v.t.eachBooking(func(_ bookingSlot, r *BookingRecord) bool {
		for i := 0; r.Tenant == tenant && i < len(r.Lines); i++ {
			it := r.Lines[i].wanted()
			if bookings[it] == 0 {
				items = append(items, it)
			}
			bookings[it]++
			promised[it.Feature] = true
		}
		return true
	})
	for _, it := range items {
		for _, m := range moments {
			_, anyway := m.before.bookable(tenant, it)
			_, refusal := m.after.bookable(tenant, it)
			if anyway == nil && refusal != nil && m.after.Calendar() <= v.t.Calendar+Date(MaxBooking.Milliseconds()) {
				list = append(list, fmt.Sprintf("%s%s of %s will hold no seats: %s", m.prefix, Plural(bookings[it], "booking"), it.Feature, refusal.Message))
				break
			}
		}
	}
	list = firstWarnings(list, "this file also affects %s", "other booked item")
	var names []string
	for k := range p.shrinking { // nameList sorts the names
		if promised[k.feature] {
			names = append(names, k.feature)
		}
	}
	today := moments[0].before
	for _, i := range v.pools.Of(tenant) {
		pool := v.t.pools.At(i)
		if !promised[pool.Feature] || pool.Vendor != p.license.Vendor || len(today.poolIndex.ofFeature(pool.feature())) == 0 {
			continue
		}
		// Programs can outlast the last entry of their pool.
		if counted := today.findPool(pool.PoolKey); pool.Charged > 0 && (counted == 0 || int(pool.Charged) > today.poolIndex.total(counted)) {
			names = append(names, pool.Feature)
		}
	}
	if len(names) > 0 {
		list = append(list, "reserved or booked seats of "+nameList(names)+" are not available if running programs hold all seats that remain")
	}
	return list
}
