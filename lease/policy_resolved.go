package lease

import "slices"

// This file tells reports what a policy means for the seats of a feature, so that they need no rules of their own for that.

// ResolvedPolicy is a policy that has been applied to an unused copy of a tenant's licenses.
type ResolvedPolicy struct {
	ld     *Ledger
	tenant string
}

// Resolve applies a policy to the licenses that its tenant has today.
func (v *View) Resolve(p *Policy) ResolvedPolicy {
	ld := v.t.installed(p.Tenant).count(p.Tenant, v.t.Calendar)
	ld.compilePolicy(p)
	return ResolvedPolicy{ld, p.Tenant}
}

// Edition names the pools of a feature that have one version and variant.
type Edition struct{ Version, Variant string }

// Reserved is one reservation among the pools of a vendor's feature.
type Reserved struct {
	Rule Rule
	// Held lists the pools that hold the seats while none is in use, in the order in which the reservation takes them.
	Held []HeldSeats
	// Others lists the pools whose seats do not fill the reservation.
	Others []Edition
}

// HeldSeats is the part of a reservation that one pool holds.
type HeldSeats struct {
	Edition
	Seats int
}

func (k *PoolKey) editionName() Edition { return Edition{k.Version, k.Variant} }

// Reserved returns the reservations of a vendor's feature. The seats that a reservation lacks count toward its last pool, because
// others can use none of that pool until it has them.
func (r ResolvedPolicy) Reserved(vendor, feature string) (list []Reserved) {
	ld := r.ld
	pools := slices.DeleteFunc(ld.reservationOrder(featureKey{r.tenant, feature}), func(i poolSlot) bool { return ld.poolIndex.total(i) == 0 })
	if len(pools) == 0 {
		return nil
	}
	held := map[poolSlot]map[int]int{}
	for _, i := range pools {
		held[i] = map[int]int{}
		ld.eachHeld(i, func(n, seats int) { held[i][n] = seats })
	}

	first := ld.rulesOf(pools[0])
	for n, rule := range first.reserve {
		reached := slices.DeleteFunc(slices.Clone(pools), func(i poolSlot) bool { return !ld.rulesOf(i).keeps.has(n) })
		if len(reached) == 0 {
			continue
		}
		// A rule that reaches a feature leaves a suite of the same name alone.
		reached = slices.DeleteFunc(reached, func(i poolSlot) bool { return ld.pools.At(i).Suite != ld.pools.At(reached[0]).Suite })

		x := Reserved{Rule: *first.rule(int(rule))}
		left := x.Rule.Seats
		for k, i := range reached {
			seats := held[i][n]
			if k == len(reached)-1 {
				seats = left
			}
			left -= seats
			if p := ld.pools.At(i); seats > 0 && p.Vendor == vendor {
				x.Held = append(x.Held, HeldSeats{p.editionName(), seats})
			}
		}
		if len(x.Held) > 0 {
			x.Others = r.editionsBesides(vendor, feature, reached)
			list = append(list, x)
		}
	}
	return list
}

func (r ResolvedPolicy) poolsOf(vendor, feature string) []poolSlot {
	return slices.DeleteFunc(slices.Clone(r.ld.poolIndex.ofFeature(featureKey{r.tenant, feature})), func(i poolSlot) bool {
		return r.ld.pools.At(i).Vendor != vendor || r.ld.poolIndex.total(i) == 0
	})
}

// editionsBesides returns the editions of a feature that none of some pools has.
func (r ResolvedPolicy) editionsBesides(vendor, feature string, pools []poolSlot) (others []Edition) {
	for _, i := range r.poolsOf(vendor, feature) {
		e := r.ld.pools.At(i).editionName()
		if !slices.ContainsFunc(pools, func(k poolSlot) bool { return r.ld.pools.At(k).editionName() == e }) {
			others = append(others, e)
		}
	}
	return others
}

// Selector returns the feature of a rule that applies to this edition of a feature.
func (e Edition) Selector(feature string) string {
	if e.Variant != "" {
		feature += ":VARIANT=" + e.Variant
	}
	if e.Version != "" {
		feature += ":VERSION=" + e.Version
	}
	return feature
}

// Rules returns the rules that apply to a vendor's feature, without the reservations. They also apply to a license that has
// only that feature, and no packages, attributes or expiry dates. A rule that needs those is rewritten, and comes last.
func (r ResolvedPolicy) Rules(vendor, feature string) []Rule {
	pools := r.poolsOf(vendor, feature)
	reached := map[uint16][]poolSlot{}
	var order []uint16
	for _, i := range pools {
		x := r.ld.rulesOf(i)
		for kind := 0; x != nil && kind < len(x.rules); kind++ {
			for _, rule := range x.rules[kind] {
				reached[rule] = append(reached[rule], i)
				order = append(order, rule)
			}
		}
	}
	slices.Sort(order)

	var direct, rewritten []Rule
	for _, n := range slices.Compact(order) {
		rule, p := r.ld.compiled.tenants[r.tenant].policy.Rules[n], r.ld.pools.At(reached[n][0])
		switch {
		case rule.Kind == RuleReserve:
		case rule.Feature == "" || rule.Selects(vendor, &Entitlement{Feature: feature, Version: p.Version, Terms: p.Terms}):
			direct = append(direct, rule)
		case len(reached[n]) == len(pools):
			rule.Feature = feature
			rewritten = append(rewritten, rule)
		default:
			for _, i := range reached[n] {
				rule.Feature = r.ld.pools.At(i).editionName().Selector(feature)
				rewritten = append(rewritten, rule)
			}
		}
	}
	return append(direct, rewritten...)
}

// IdleSeats follows how many reserved seats of some pools are not in use.
type IdleSeats struct {
	reserved []Reserved
	counted  func(Edition) bool
	match    *matcher
	owners   []uint16
	classes  map[*Principal]class
	reservations
}

// NewIdleSeats returns the idle seats in the pools that are counted. The policy provides the groups of the owners.
func NewIdleSeats(p Policy, reserved []Reserved, counted func(Edition) bool) *IdleSeats {
	x := &IdleSeats{reserved: reserved[:min(len(reserved), MaxReservations)], counted: counted, classes: map[*Principal]class{},
		reservations: reservations{held: map[class]int{}, stale: true}}
	p.Rules = nil
	for _, r := range x.reserved {
		p.Rules = append(p.Rules, r.Rule)
		x.want = append(x.want, r.SeatsIn(func(Edition) bool { return true }))
	}
	x.match = newMatcher(&p, CurrentNameRules)
	for i := range p.Rules {
		x.owners = append(x.owners, x.match.subjectOf(&p, &p.Rules[i]))
	}
	return x
}

// Reset releases all seats. It keeps what it has learned about the clients, because matching them is the costly part.
func (x *IdleSeats) Reset() {
	clear(x.held)
	x.stale = true
}

// SeatsIn returns the seats that a reservation holds in some pools.
func (r *Reserved) SeatsIn(counted func(Edition) bool) (seats int) {
	for _, h := range r.Held {
		if counted(h.Edition) {
			seats += h.Seats
		}
	}
	return seats
}

// classOf returns the reservations that a client fills with seats of an edition. It remembers the client by its address.
func (x *IdleSeats) classOf(who *Principal, e Edition) class {
	c, known := x.classes[who]
	if !known {
		is := x.match.of(*who)
		for n, owner := range x.owners {
			if is.has(owner) {
				c.add(n)
			}
		}
		x.classes[who] = c
	}
	for n := range new(c).each {
		if slices.Contains(x.reserved[n].Others, e) {
			c.drop(n)
		}
	}
	return c
}

// Fills reports whether a client fills a reservation with seats of an edition.
func (x *IdleSeats) Fills(who *Principal, e Edition) bool { return x.classOf(who, e) != class{} }

// Hold adds seats of an edition to those of a client. A negative number gives them back.
func (x *IdleSeats) Hold(who *Principal, e Edition, seats int) {
	if c := x.classOf(who, e); !c.empty() {
		x.held[c] += seats
		x.stale = true
	}
}

// Count returns the reserved seats that are not in use. The unused part of a reservation takes its first pools.
func (x *IdleSeats) Count() (idle int) {
	for n, left := range x.settled().unfilled {
		for _, h := range x.reserved[n].Held {
			seats := min(left, h.Seats)
			left -= seats
			if seats > 0 && x.counted(h.Edition) {
				idle += seats
			}
		}
	}
	return idle
}
