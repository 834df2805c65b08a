package lease

import (
	"cmp"
	"iter"
	"maps"
	"slices"
)

// This file tells previews, alarms and reports who has the places of named products, today and when a renewal starts.

// maxNamedDates bounds the future dates for which the places are counted.
const maxNamedDates = 8

// Places describes the places of one named product on one date. It does not change when the ledger does.
type Places struct {
	Tenant, Vendor, Feature, Variant string
	Count                            int
	// From is the first day of a future period, as the vendor wrote it. It is empty for today.
	From string
	list *namedList
}

// Users yields the users who have a place, in the order of the list.
func (p Places) Users() iter.Seq[string] {
	return func(yield func(string) bool) {
		for n := range p.list.each() {
			if !p.list.placed.has(n) || !yield(p.list.users.names[n]) {
				return
			}
		}
	}
}

// NameKey returns the spelling under which the list compares a name.
func (p Places) NameKey(user string) string { return p.list.users.keyOfClient(Principal{User: user}) }

// Unnamed reports whether the list is empty.
func (p Places) Unnamed() bool {
	return !slices.ContainsFunc(p.list.subjects, func(subject uint16) bool { return len(p.list.users.ofSubject[subject]) > 0 })
}

// Name returns the product's name, with its edition.
func (p Places) Name() string { return editionText(p.Feature, p.Variant) }

// PlacesOf returns the named products of a tenant that have seats today, sorted by name.
func (ld *Ledger) PlacesOf(tenant string) (list []Places) {
	products := ld.namedProducts(tenant)
	byName := func(x, y familyKey) int {
		return cmp.Or(cmp.Compare(x.feature, y.feature), cmp.Compare(x.variant, y.variant), cmp.Compare(x.vendor, y.vendor), compareBool(x.suite, y.suite))
	}
	for _, k := range slices.SortedFunc(maps.Keys(products), byName) {
		p := Places{Tenant: tenant, Vendor: k.vendor, Feature: k.feature, Variant: k.variant, list: &namedList{users: &userNames{}}}
		for _, i := range products[k] {
			p.Count += ld.poolIndex.total(i)
			if x := ld.rulesOf(i); x != nil {
				p.list = x.list
			}
		}
		if p.Count > 0 {
			list = append(list, p)
		}
	}
	return list
}

// A namedPeriod has the places of a tenant from one date on, and a ledger with the seats and rules of that date.
type namedPeriod struct {
	ld     *Ledger
	from   string
	places []Places
}

// periodOn counts the places on a date. The policy may be nil.
func (side *previewSide) periodOn(tenant string, policy *Policy, date calendarDate) namedPeriod {
	ld := side.count(tenant, date.at)
	ld = ld.withPolicy(ld.compileTenant(cmp.Or(policy, &Policy{Tenant: tenant})))
	period := namedPeriod{ld: ld, places: ld.PlacesOf(tenant)}
	if date.at > side.Calendar {
		period.from = date.String()
	}
	for i := range period.places {
		period.places[i].From = period.from
	}
	return period
}

// namedDates returns the first future dates on which a feature with named seats gets new seats, or loses renewed ones. On
// request, it adds the dates on which such a feature loses floating seats.
func (side *previewSide) namedDates(floatingEnds bool) (dates []calendarDate) {
	latest := map[string]licenseLine{} // the named entry that expires last
	for _, x := range side.licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			if known, found := latest[e.Feature]; e.NamedUsers && (!found || e.Expiry == 0 || known.Expiry != 0 && e.Expiry > known.Expiry) {
				latest[e.Feature] = licenseLine{x, e}
			}
		}
	}
	for _, x := range side.licenses {
		for i := 0; len(latest) > 0 && i < len(x.Entitlements); i++ {
			e := &x.Entitlements[i]
			renewal, named := latest[e.Feature]
			if named && e.Start > side.Calendar {
				dates = append(dates, calendarDate{e.Start, e.Zone})
			}
			if !named || e.GraceEnd() <= side.Calendar {
				continue
			}
			if e.NamedUsers && renewal.follows(e) || !e.NamedUsers && floatingEnds {
				dates = append(dates, calendarDate{e.GraceEnd(), e.Zone})
			}
		}
	}
	slices.SortStableFunc(dates, func(x, y calendarDate) int { return cmp.Compare(x.at, y.at) })
	dates = slices.CompactFunc(dates, func(x, y calendarDate) bool { return x.at == y.at })
	return dates[:min(len(dates), maxNamedDates)]
}

func (t *tables) installed(tenant string) *previewSide {
	return &previewSide{t.Header, t.licensesOf(tenant), t.cutoffsOf(tenant)}
}

// PlacesUntil returns a function that lists the places of today, and of each date up to the given one on which a license
// changes them. The function does not read the ledger, so a server calls it without its lock. An empty tenant means all.
func (ld *Ledger) PlacesUntil(tenant string, until Date) func() []Places {
	var today []Places
	var later []func() []Places
	for _, name := range ld.tenantsMatching(tenant) {
		if !slices.ContainsFunc(ld.poolsOf(name), func(i poolSlot) bool { return ld.pools.At(i).NamedUsers }) {
			continue
		}
		today = append(today, ld.PlacesOf(name)...)
		side := ld.installed(name)
		policy := ld.policyOf(name)
		later = append(later, func() (list []Places) {
			for _, date := range side.namedDates(false) {
				if date.at <= until {
					list = append(list, side.periodOn(name, policy, date).places...)
				}
			}
			return list
		})
	}
	return func() []Places {
		list := slices.Clone(today)
		for _, places := range later {
			list = append(list, places()...)
		}
		return list
	}
}
