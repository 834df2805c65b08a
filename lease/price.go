package lease

import (
	"cmp"
	"slices"
)

// Limits of prices. Every snapshot contains all prices, and these limits keep their total size below 20 MiB,
// without their dates.
const (
	// MaxPrice is in whole currency units. It leaves room to multiply a price in cents by millions of seats.
	MaxPrice = 10_000_000_000
	// MaxPrices is the limit for one tenant. MaxAllPrices is the limit for all tenants together.
	MaxPrices    = 4096
	MaxAllPrices = 8 * MaxPrices
	// MaxPriceChanges keeps one command well below the size limit of a log entry.
	MaxPriceChanges = 512
)

// PriceKey says which seats a price applies to. An empty Version or Variant means every version or variant that has
// no price of its own.
type PriceKey struct {
	Vendor, Feature, Version, Variant string
}

// Price is what one seat or license token costs for one year. Prices have no effect on licensing. A price is independent
// of licenses, so it can be set before its license is installed, and it remains after the license is removed.
type Price struct {
	Tenant string
	PriceKey
	// Cents is the current price, or NoPrice. Queries derive it from History.
	Cents   int64
	History Timeline
}

// Ended reports whether the price has ended, and has no future value.
func (p *Price) Ended() bool { return p.History[len(p.History)-1].Value == NoPrice }

// PriceChange sets, ends or removes one price. Ending or removing a price that does not exist has no effect.
type PriceChange struct {
	PriceKey
	Cents int64
	// Remove erases the price with its history. End keeps the past, and leaves no price from now on.
	Remove, End bool
}

// SetPrices changes prices of one tenant. Either all changes are made or none is.
type SetPrices struct {
	Tenant  string
	Changes []PriceChange
	// From is the date from which the prices apply. They replace all entries from that date on. If From is 0, the prices
	// take effect now, and future entries remain.
	From Date
	By   string
}

func (SetPrices) isCommand() {}

// Compare orders keys by vendor, feature, version and variant. Versions are compared as numbers, so 2.0 and 2 are the same key.
func (k PriceKey) Compare(other PriceKey) int {
	return cmp.Or(cmp.Compare(k.Vendor, other.Vendor), cmp.Compare(k.Feature, other.Feature),
		cmp.Compare(min(len(k.Version), 1), min(len(other.Version), 1)), // CompareVersions treats "" like "0"
		CompareVersions(k.Version, other.Version), cmp.Compare(k.Variant, other.Variant))
}

func comparePrices(x *Price, y Price) int {
	return cmp.Or(cmp.Compare(x.Tenant, y.Tenant), x.Compare(y.PriceKey))
}

// Check refuses a command that is malformed or exceeds the limits.
func (c SetPrices) Check() *Refusal {
	if len(c.Changes) == 0 || len(c.Changes) > MaxPriceChanges {
		return refuse(Invalid, "a request must set or remove 1 to %d prices", MaxPriceChanges)
	}
	keys := make([]PriceKey, len(c.Changes))
	for i, x := range c.Changes {
		if refusal := cmp.Or(checkName("vendor", x.Vendor, false), checkName("feature", x.Feature, false), checkName("variant", x.Variant, true)); refusal != nil {
			return refusal
		}
		if err := CheckVersion(x.Version); err != nil {
			return refuse(Invalid, "the price of %s has an invalid version: %v", x.Feature, err)
		}
		if refusal := checkCents(x.Feature, x.Cents); refusal != nil {
			return refusal
		}
		keys[i] = x.PriceKey
	}
	slices.SortFunc(keys, PriceKey.Compare)
	for i := 1; i < len(keys); i++ {
		if keys[i].Compare(keys[i-1]) == 0 {
			return refuse(Invalid, "the request changes the same price of %s twice", keys[i].Feature)
		}
	}
	return cmp.Or(checkName("tenant", c.Tenant, false), checkDate("the start date", c.From))
}

func checkCents(name string, cents int64) *Refusal {
	if !between(cents, 0, 100*MaxPrice) {
		return refuse(Invalid, "the price of %s must be between 0 and %d", name, int64(MaxPrice))
	}
	return nil
}

func (ld *Ledger) setPrices(c SetPrices) Reply {
	if refusal := c.Check(); refusal != nil {
		return Reply{Refusal: refusal}
	}
	from, to := ld.priceRange(c.Tenant)
	own := slices.Clone(ld.prices[from:to])
	for _, x := range c.Changes {
		price := Price{Tenant: c.Tenant, PriceKey: x.PriceKey}
		at, found := slices.BinarySearchFunc(own, price, comparePrices)
		if found {
			price.History = own[at].History
		}
		switch {
		case x.End && !x.Remove && found && ld.PriceList().hasApplied(price, ld.Calendar()):
			price.History = price.History.endedWith(NoPrice, ld.Calendar())
		case x.End:
			x.Remove = true // it has no past to keep
		case ld.applies(pricesHaveDates):
			price.History = ld.changeTimeline(price.History, x.Cents, c.From)
		default:
			price.History = Timeline{{Value: x.Cents}}
		}
		switch {
		case found && x.Remove:
			own = slices.Delete(own, at, at+1)
		case found:
			own[at] = &price
		case !x.Remove:
			own = slices.Insert(own, at, &price)
		}
	}
	if len(own) > MaxPrices || len(ld.prices)-(to-from)+len(own) > MaxAllPrices {
		return Reply{Refusal: refuse(Invalid, "the limit of %d prices per tenant or %d per cluster has been reached; erase a price first", MaxPrices, MaxAllPrices)}
	}
	all := slices.Concat(ld.prices[:from], own, ld.prices[to:])
	if refusal := checkTimelines(all, ld.products); refusal != nil {
		return Reply{Refusal: refusal}
	}
	ld.prices = all
	return Reply{}
}

// priceRange returns the part of the price list that belongs to a tenant.
func (ld *Ledger) priceRange(tenant string) (from, to int) {
	from, _ = slices.BinarySearchFunc(ld.prices, Price{Tenant: tenant}, comparePrices)
	for to = from; to < len(ld.prices) && ld.prices[to].Tenant == tenant; to++ {
	}
	return from, to
}

// Prices returns the prices of a tenant, or of all tenants if the name is empty. They are sorted by tenant, vendor,
// feature, version and variant, and include those that have ended.
func (ld *Ledger) Prices(tenant string) []Price {
	from := 0
	to := len(ld.prices)
	if tenant != "" {
		from, to = ld.priceRange(tenant)
	}
	list := make([]Price, to-from)
	for i, p := range ld.prices[from:to] {
		list[i] = *p.on(ld.Calendar())
	}
	return list
}

// on returns a copy whose Cents is the price on a date.
func (p Price) on(date Date) *Price {
	entry, _ := p.History.Before(date + 1)
	p.Cents = entry.Value
	return &p
}

// PriceBefore returns the yearly price of a seat that was in force just before a date. The most specific price wins:
// that for the version and variant, then the variant, then the version, then neither. The oldest price also applies to
// all earlier time. A more specific price that was added on a later day applies only from its own date, so that it does
// not change a closed month.
func (ld *Ledger) PriceBefore(tenant string, key PriceKey, date Date) (cents int64, ok bool) {
	return ld.PriceList().PriceBefore(tenant, key, date)
}

// PriceList is an immutable list of the prices of all tenants.
type PriceList struct{ prices []*Price }

// PriceList returns the current prices.
func (ld *Ledger) PriceList() PriceList { return PriceList{ld.prices} }

// TryPrices returns the prices before and after a command. It changes nothing.
func (v *View) TryPrices(c SetPrices) (before, after PriceList, refusal *Refusal) {
	ld := v.withoutIndexes()
	before = ld.PriceList()
	refusal = ld.setPrices(c).Refusal // this replaces the list of the new Ledger, and not that of the view
	return before, ld.PriceList(), refusal
}

// PriceHistory returns the price that is stored under exactly this key, or nil.
func (l PriceList) PriceHistory(tenant string, key PriceKey) Timeline {
	if at, found := slices.BinarySearchFunc(l.prices, Price{Tenant: tenant, PriceKey: key}, comparePrices); found {
		return l.prices[at].History
	}
	return nil
}

// hasApplied reports whether a stored price has started, or applies before its start because no other price does.
func (l PriceList) hasApplied(p Price, now Date) bool {
	source, _ := l.Source(p.Tenant, p.PriceKey, now+1)
	return p.History[0].From <= now || source.PriceKey.Compare(p.PriceKey) == 0
}

// PriceBefore is like [Ledger.PriceBefore].
func (l PriceList) PriceBefore(tenant string, key PriceKey, date Date) (cents int64, ok bool) {
	source, ok := l.Source(tenant, key, date)
	entry, _ := source.History.Before(date)
	return entry.Value, ok
}

// Source returns the stored price from which PriceBefore takes its result.
func (l PriceList) Source(tenant string, key PriceKey, date Date) (source Price, ok bool) {
	var candidates []Price
	oldest := lastDate
	for _, variant := range []string{key.Variant, ""} {
		for _, version := range []string{key.Version, ""} {
			wanted := PriceKey{key.Vendor, key.Feature, version, variant}
			if history := l.PriceHistory(tenant, wanted); history != nil {
				candidates = append(candidates, Price{Tenant: tenant, PriceKey: wanted, History: history})
				oldest = min(oldest, history[0].From)
			}
		}
	}
	for _, p := range candidates {
		entry, _ := p.History.Before(date)
		if start := p.History[0].From; entry.Value != NoPrice && (start < date || sameDay(start, oldest)) {
			return p, true
		}
	}
	return Price{}, false
}
