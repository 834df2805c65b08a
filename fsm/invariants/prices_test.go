package invariants

import (
	"cmp"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

var priceCases = []string{"closed month compared", "start date entered", "first price corrected"}

// datedPrices checks that a price or seat count applies from its start date on. It also checks that a change without a start date
// does not affect months that have already ended, in any time zone. From log version 7 on, the exception is a change on the day of a
// first entry, which replaces that entry.
func datedPrices(r *run) {
	c := r.newCluster()
	pool := lease.PriceKey{Vendor: "acme", Feature: "cad", Version: "2", Variant: "pro"}
	zone := time.FixedZone("", 15*60*r.Between(0, 104)-12*3600)
	set := func(key lease.PriceKey, value int64, from lease.Date) {
		c.must(lease.SetPrices{Tenant: tenant, From: from, Changes: []lease.PriceChange{{PriceKey: key, Cents: value}}})
		products := []lease.ProductChange{{Vendor: "acme", Name: "Suite", Features: []string{"cad"}, Seats: &value, Cents: &value}}
		if r.version >= 7 {
			products = append(products, lease.ProductChange{Vendor: "acme", Name: "Suite Pro", Features: []string{"cad", "sim"}})
		}
		c.must(lease.SetProducts{Tenant: tenant, From: from, Changes: products})
	}
	valuesBefore := func(date lease.Date) (values [3]int64) {
		c.fsm.Read(func(ledger *lease.Ledger) {
			product := ledger.Products(tenant)[0]
			seats, _ := product.SeatsBefore(date)
			values[0] = int64(seats)
			values[1], _ = product.PriceBefore(date)
			values[2], _ = ledger.PriceBefore(tenant, pool, date)
		})
		return values
	}

	set(lease.PriceKey{Vendor: "acme", Feature: "cad"}, 1, 0)
	first := c.clock.Date().Time().In(zone)
	today := func() lease.Date { return c.clock.Date() / (24 * 3600_000) }
	firstDay := today()
	firstDays := map[lease.PriceKey]lease.Date{{Vendor: "acme", Feature: "cad"}: firstDay}
	oldest := map[lease.PriceKey]lease.Date{{Vendor: "acme", Feature: "cad"}: c.clock.Date()}
	backdated := false
	closed := map[lease.Date][3]int64{} // the seat count and prices of each past month, keyed by the month's end date
	for range r.Steps(30) {
		c.advance(proptest.Pick(r.Run, 20*time.Minute, 7*time.Hour, 24*time.Hour, 10*24*time.Hour))
		c.must(lease.ConfirmDate{Date: c.clock.Date()})
		now := c.clock.Date()
		for month := first.Month() + 1; ; month++ {
			end := lease.DateOf(time.Date(first.Year(), month, 1, 0, 0, 0, 0, zone))
			if end > now {
				break
			}
			if want, known := closed[end]; known {
				r.Note("closed month compared", true)
				require(valuesBefore(end) == want, "the month before %v had %v, but now has %v", end.Time(), want, valuesBefore(end))
			}
			closed[end] = valuesBefore(end)
		}

		key := pool
		key.Version = proptest.Pick(r.Run, "2", "")
		key.Variant = proptest.Pick(r.Run, "pro", "")
		value := int64(r.Between(1, 5))
		var from lease.Date
		effective := now + 1
		if r.OneIn(5) {
			r.Note("start date entered", true)
			from = now + lease.Date(r.Between(0, 80)-40)*24*3600_000
			effective = from + 1
			backdated = true
			clear(closed)
		}
		if r.version >= 7 && (firstDays[key] == today() || firstDay == today()) {
			clear(closed)
		}
		if start := cmp.Or(from, now); oldest[key] == 0 || start < oldest[key] { // the first entry is the one with the earliest date
			oldest[key] = start
			if from == 0 {
				firstDays[key] = today()
			}
		}
		set(key, value, from)
		if r.version >= 7 && firstDay == today() && !backdated {
			r.Note("first price corrected", true)
			past := valuesBefore(1)
			require(past[0] == value && past[1] == value, "the first entry was corrected to %d, but earlier months have %v", value, past)
		}
		got := valuesBefore(effective)
		require(got[0] == value && got[1] == value && (key != pool || got[2] == value), "%v was set to %d, but the values are %v", key, value, got)
	}
}
