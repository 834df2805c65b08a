package lease

import (
	"fmt"
	"slices"
)

// kindWarnings describes the products whose floating or named seats become fewer while they have, or get, the other kind.
// It also compares each date with today and with the moment before it, because the ledger counts one kind as the renewal
// of the other.
func (p *preview) kindWarnings(moments []moment) (list []string) {
	tenant := p.license.Tenant
	if date := p.takeoverDate(); date > moments[len(moments)-1].after.Calendar() && len(p.license.Entitlements) > 0 {
		prefix := "on " + calendarDate{date, p.license.Entitlements[0].Zone}.String() + ", "
		moments = append(slices.Clip(moments), moment{p.count(&p.before, date), p.count(&p.after, date), prefix})
	}
	today, _ := moments[0].before.productsOf(tenant)
	reported := map[familyKey]string{}
	for _, m := range moments {
		otherwise, _ := m.before.productsOf(tenant)
		after, order := m.after.productsOf(tenant)
		previous := today
		if m.prefix != "" {
			previous, _ = p.count(&p.before, m.after.Calendar()-1).productsOf(tenant)
		}
		for _, k := range order {
			was, now := otherwise[k], after[k]
			changed := now.signed != was.signed || now.named != was.named
			if !now.losesAKindOf(was) {
				was = today[k]
			}
			if !now.losesAKindOf(was) {
				was = previous[k]
			}
			if changed && now.losesAKindOf(was) && !k.paidBySuite && reported[k] != now.kindsText() {
				reported[k] = now.kindsText()
				list = append(list, fmt.Sprintf("%sthis file leaves %s with %s instead of %s%s", m.prefix, k.name(), now.kindsText(), was.kindsText(), checkTheOrder))
			}
		}
	}
	return firstWarnings(list, "this file also changes the floating or named seats of %s", "other product")
}

// losesAKindOf reports whether a product has fewer seats of one kind than before, and both kinds are involved.
func (s productSeats) losesAKindOf(was productSeats) bool {
	bothKinds := was.named+s.named > 0 && was.floating()+s.floating() > 0
	return bothKinds && (s.named < was.named || s.floating() < was.floating())
}

func (s productSeats) floating() int {
	if s.uncounted {
		return MaxSeats
	}
	return s.signed - s.named
}

func (s productSeats) kindsText() string {
	if s.uncounted {
		return "unlimited floating and " + Plural(s.named, "named seat")
	}
	return fmt.Sprintf("%d floating and %s", s.floating(), Plural(s.named, "named seat"))
}
