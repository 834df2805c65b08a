package lease

import (
	"cmp"
	"fmt"
	"slices"
)

// This file warns of the terms that a license makes stricter, and of the policy rules that it voids.

// maxRuleDates bounds the future dates on which reservations are compared, because the policy is compiled for each.
const maxRuleDates = 4

// familyTerms sums up the valid license lines of a family. Each flag is true if it holds for any line.
type familyTerms struct {
	borrowable, hasGrace, permanent, outlivesLicense bool
	price                                            int // the highest, in license tokens
}

func (ld *Ledger) termsByFamily(tenant string) map[familyKey]familyTerms {
	all := map[familyKey]familyTerms{}
	for _, i := range ld.poolsOf(tenant) {
		p := ld.pools.At(i)
		if !ld.poolIndex.valid(i) || p.Draw.Suite {
			continue
		}
		sum := all[p.family()]
		sum.price = max(sum.price, p.Draw.Cost)
		sum.borrowable = sum.borrowable || p.BorrowHours > 0
		sum.hasGrace = sum.hasGrace || slices.ContainsFunc(ld.poolIndex.validLines(i), func(e *Entitlement) bool { return e.GraceEnd() > e.Expiry })
		sum.permanent = sum.permanent || ld.poolIndex.expiry(i) == 0
		sum.outlivesLicense = sum.outlivesLicense || !p.EndAtExpiry
		all[p.family()] = sum
	}
	return all
}

// termWarnings describes the terms that become stricter for all seats of a product, once the license has taken over.
func (p *preview) termWarnings() (list []string) {
	before := p.count(&p.before, p.before.Calendar).termsByFamily(p.license.Tenant)
	after := p.count(&p.after, p.takeoverDate()).termsByFamily(p.license.Tenant)
	provided := p.license.families()
	warn := func(change string, applies func(was, now familyTerms) bool) {
		var names []string
		for k, was := range before { // nameList sorts the names
			if now, remains := after[k]; remains && provided[k] && applies(was, now) {
				names = append(names, k.name())
			}
		}
		if len(names) > 0 {
			list = append(list, "this file "+change+" "+nameList(names)+checkTheOrder)
		}
	}
	warn("removes borrowing from", func(was, now familyTerms) bool { return was.borrowable && !now.borrowable })
	warn("removes the grace days from", func(was, now familyTerms) bool { return was.hasGrace && !now.hasGrace && !now.permanent })
	warn("adds end-at-expiry to", func(was, now familyTerms) bool { return was.outlivesLicense && !now.outlivesLicense })
	warn("raises the price in license tokens of", func(was, now familyTerms) bool { return now.price > was.price })
	return list
}

// takeoverDate returns when all lines have ended that the license supersedes or may renew. That is today at the earliest.
func (p *preview) takeoverDate() Date {
	x := p.license
	date := p.before.Calendar
	byName := map[string]*Entitlement{}
	for i := range x.Entitlements {
		e := &x.Entitlements[i]
		byName[e.Feature] = e
		if len(e.Supersedes) > 0 {
			date = max(date, e.Start)
		}
	}
	for _, other := range p.after.licenses {
		for i := range other.Entitlements {
			old := &other.Entitlements[i]
			if e := byName[old.Feature]; e != nil && other.ID != x.ID && other.Vendor == x.Vendor && (licenseLine{x, e}).follows(old) {
				date = max(date, old.GraceEnd())
			}
		}
	}
	return date
}

// laterStarts returns one entitlement for each of the first future dates on which the license starts.
func (p *preview) laterStarts() (list []*Entitlement) {
	for i := range p.license.Entitlements {
		if e := &p.license.Entitlements[i]; e.Start > p.before.Calendar {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(x, y *Entitlement) int { return cmp.Compare(x.Start, y.Start) })
	list = slices.CompactFunc(list, func(x, y *Entitlement) bool { return x.Start == y.Start })
	return list[:min(len(list), maxRuleDates)]
}

// ruleWarnings describes the rules that apply to seats today, but not after the installation, or not after the seats that
// the license renews have ended. It also describes the reservations that stop protecting their seats.
func (p *preview) ruleWarnings(policy *Policy) (list []string) {
	date := p.takeoverDate()
	explain := func(side *previewSide, date Date) *explainer { return newExplainer(p.count(side, date), policy) }
	was, now := explain(&p.before, p.before.Calendar), explain(&p.after, p.after.Calendar)
	later := now
	if date > p.after.Calendar {
		later = explain(&p.after, date)
	}
	type moment struct {
		before, after *explainer
		prefix        string
	}
	moments := []moment{{was, now, ""}}
	for _, e := range p.laterStarts() {
		moments = append(moments, moment{explain(&p.before, e.Start), explain(&p.after, e.Start), "on " + e.startText() + ", "})
	}

	provided := map[string]bool{}
	p.license.eachLine(func(line *Entitlement, pkg string) {
		if line.StandingAt(date) == Valid {
			provided[line.Feature] = true
			provided[pkg] = true
		}
	})
	for i := range policy.Rules {
		r := &policy.Rules[i]
		applies := r.Feature != "" && was.reachesSeats(i)
		sameVendor := r.Vendor == "" || r.Vendor == p.license.Vendor
		text := ""
		switch {
		case applies && now.whyUnmatched(i) != "":
			text = fmt.Sprintf("the policy rule %q stops applying, because %s; update the policy", r.Explain(), now.whyUnmatched(i))
		case applies && sameVendor && provided[was.t.selectors[i].name] && !later.reachesSeats(i):
			text = fmt.Sprintf("the policy rule %q does not apply to the seats of this file, so it stops applying when the installed seats end; update the policy", r.Explain())
		}
		for n := 0; text == "" && r.Kind == RuleReserve && n < len(moments); n++ {
			if why := whyUnprotected(i, was, moments[n].before, moments[n].after); why != "" {
				text = fmt.Sprintf("%sthe policy rule %q stops protecting its seats, because %s", moments[n].prefix, r.Explain(), why)
			}
		}
		if text != "" {
			list = append(list, text)
		}
	}
	return firstWarnings(list, "this file also affects %s; check the policy", "other policy rule")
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
