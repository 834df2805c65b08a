package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func startOf(month time.Month, day int) lease.Date {
	return lease.DateOf(time.Date(2026, month, day, 0, 0, 0, 0, time.UTC))
}

func priceFrom(from lease.Date, cents int64) lease.SetPrices {
	c := setPrices("lab", priceChange("cad", "", cents))
	c.From = from
	return c
}

// monthlyPrices returns the price of cad 2.0 in the variant "pro" at the end of each month from February to June.
func (w *world) monthlyPrices() (cents []int64) {
	for month := time.March; month <= time.July; month++ {
		price, _ := w.PriceBefore("lab", lease.PriceKey{Vendor: "acme", Feature: "cad", Version: "2.0", Variant: "pro"}, startOf(month, 1))
		cents = append(cents, price)
	}
	return cents
}

func TestNewPriceDoesNotApplyToPastMonths(t *testing.T) {
	w := newWorld(t)
	w.must(priceFrom(0, 100))
	w.wait(40 * day)
	w.must(priceFrom(0, 200))
	w.equalText("after a new price in April", w.monthlyPrices(), []int64{100, 100, 200, 200, 200})
	w.wait(30 * day)
	w.must(setPrices("lab", priceChange("cad", "2", 300)))
	w.equalText("after a price for the version in May", w.monthlyPrices(), []int64{100, 100, 200, 300, 300})
}

func TestTheMostSpecificPriceWins(t *testing.T) {
	w := newWorld(t)
	w.wait(day)
	for i, key := range [][2]string{{"", ""}, {"2", ""}, {"", "pro"}, {"2", "pro"}} {
		change := priceChange("cad", key[0], int64(i+1))
		change.Variant = key[1]
		w.must(setPrices("lab", change))
		w.equalText("price", w.monthlyPrices()[0], change.Cents)
		w.wait(time.Hour)
	}
	cents, _ := w.PriceBefore("lab", lease.PriceKey{Vendor: "acme", Feature: "cad", Version: "2", Variant: "basic"}, startDate)
	w.equalText("price of another variant", cents, int64(2))
}

func TestBackdatedPriceDoesNotChangeMonthsBeforeItsStartDate(t *testing.T) {
	w := newWorld(t)
	w.wait(100 * day)
	w.must(priceFrom(0, 100))
	w.must(priceFrom(startOf(time.April, 1), 200))
	w.equalText("prices", w.monthlyPrices(), []int64{100, 100, 200, 200, 200})
}

func TestPriceWithAStartDateReplacesAllPricesThatStartLater(t *testing.T) {
	w := newWorld(t)
	w.must(priceFrom(0, 100))
	w.must(priceFrom(startOf(time.June, 1), 500))
	w.wait(40 * day)
	w.must(priceFrom(0, 200))
	w.equalText("a future price remains", w.monthlyPrices(), []int64{100, 100, 200, 200, 500})
	w.equalText("current price", w.Prices("lab")[0].Cents, int64(200))
	w.must(priceFrom(startOf(time.March, 15), 150))
	w.equalText("corrected", w.monthlyPrices(), []int64{100, 150, 150, 150, 150})
	w.mustRefuse(lease.Invalid, priceFrom(-1, 1))
}

func TestChangeOnTheDayOfTheFirstPriceReplacesIt(t *testing.T) {
	w := newWorld(t)
	for _, value := range []int64{50, 2} {
		w.must(priceFrom(0, value))
		w.must(setProducts("lab", product("CAD", value, "cad")))
		w.wait(time.Hour)
	}
	w.equalText("prices", w.monthlyPrices(), []int64{2, 2, 2, 2, 2})
	w.equalText("seats", w.Products("lab")[0].Seats, lease.Timeline{{From: startDate, Value: 2}})
	w.wait(day)
	w.must(priceFrom(0, 100))
	w.wait(time.Hour)
	w.must(priceFrom(0, 200))
	w.equalText("history", w.Prices("lab")[0].History, lease.Timeline{{From: startDate, Value: 2}, {From: startDate + ms(day+2*time.Hour), Value: 200}})
}

func TestPriceHistoryKeepsOnlyTheInitialPriceAndTheLastChangeOfEachDayAtLogVersion6(t *testing.T) {
	w := newWorldAt(t, 6)
	w.wait(day)
	w.must(priceFrom(0, 50))
	w.wait(time.Hour)
	w.must(priceFrom(0, 100))
	w.wait(time.Hour)
	w.must(priceFrom(0, 200))
	w.wait(day)
	w.must(priceFrom(0, 200))
	w.equalText("history", w.Prices("lab")[0].History, lease.Timeline{{From: startDate + ms(day), Value: 50}, {From: startDate + ms(day+time.Hour), Value: 200}})
}

func TestPriceOfAMonthIgnoresAChangeMadeJustAfterTheMonthEndsInLocalTime(t *testing.T) {
	w := newWorld(t)
	w.must(priceFrom(0, 50))
	w.wait(30*day + 9*time.Hour) // March 31, 22:00 in UTC+1
	w.must(priceFrom(0, 100))
	w.wait(150 * time.Minute)
	w.must(priceFrom(0, 200))
	cents, _ := w.PriceBefore("lab", priceChange("cad", "", 0).PriceKey, startOf(time.April, 1)-ms(time.Hour))
	w.equalText("price of March in UTC+1", cents, int64(100))
}

func TestLastPriceSetAtLogVersion5AppliesToAllMonthsBeforeTheUpgrade(t *testing.T) {
	w := newWorldAt(t, 5)
	w.must(priceFrom(0, 50))
	w.wait(40 * day)
	w.must(priceFrom(0, 100))
	if err := w.SetLogVersion(6); err != nil {
		t.Fatal(err)
	}
	w.must(priceFrom(0, 200))
	w.equalText("prices", w.monthlyPrices(), []int64{100, 100, 200, 200, 200})
}

func TestCorrectingTheClusterDateAlsoCorrectsTheDatesOfPriceChanges(t *testing.T) {
	for _, granted := range []bool{false, true} {
		w := newWorld(t, feature("cad", 1))
		if granted {
			w.must(checkout(1, "cad", 1))
		}
		w.must(priceFrom(0, 50))
		w.wait(40 * day)
		w.must(priceFrom(0, 100))
		w.wait(30 * day)
		today := w.Calendar()
		w.restartOn(startDate + ms(threeYears))
		w.must(priceFrom(startOf(time.June, 1), 500))
		w.must(priceFrom(0, 200))
		w.must(setProducts("lab", product("CAD", 7, "cad")))
		w.must(lease.ConfirmDate{Date: today + ms(day)})
		w.equalText("prices", w.monthlyPrices(), []int64{50, 50, 100, 200, 500})
		w.equalText("date of the product's seats", w.Products("lab")[0].Seats[0].From, w.Calendar())
	}
}

func TestNumberOfDatedEntriesInPriceHistoriesIsLimited(t *testing.T) {
	w := newWorld(t)
	for i := range lease.MaxDates {
		w.must(priceFrom(startDate+lease.Date(i), int64(i)))
	}
	w.mustRefuse(lease.Invalid, priceFrom(startDate+lease.MaxDates, 1))
	w.must(priceFrom(startDate+5, 1))

	w = newWorld(t)
	var changes []lease.ProductChange
	for i := range int64(lease.MaxAllDates/lease.MaxProducts/2 - 1) { // the start of a product takes two entries
		changes = manyProducts(i)
		w.must(lease.SetProducts{Tenant: "lab", From: startDate + lease.Date(i), Changes: changes})
	}
	w.mustRefuse(lease.Invalid, priceFrom(0, 1))
	changes[0].Remove = true
	w.must(setProducts("lab", changes[0]))
	w.must(priceFrom(0, 1))
}

// equalText is like world.equal, but compares the printed values, so it also accepts slices.
func (w *world) equalText(what string, got, want any) {
	w.t.Helper()
	w.equal(what, fmt.Sprint(got), fmt.Sprint(want))
}
