package lease_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// product returns a product whose price is 100 cents times its seats.
func product(name string, seats int64, features ...string) lease.ProductChange {
	return lease.ProductChange{Vendor: "acme", Name: name, Features: features, Seats: &seats, Cents: new(100 * seats)}
}

func manyProducts(seats int64) (changes []lease.ProductChange) {
	for i := range lease.MaxProducts {
		name := fmt.Sprintf("f%04d", i)
		changes = append(changes, product(name, seats, name))
	}
	return changes
}

func setProducts(tenant string, changes ...lease.ProductChange) lease.SetProducts {
	return lease.SetProducts{Tenant: tenant, Changes: changes}
}

func TestProductKeepsTheHistoryOfItsSeatCountsAndPrices(t *testing.T) {
	w := newWorld(t)
	first := product("Design Suite", 5, "sim", "cad", "sim")
	first.Renewal = startOf(time.June, 30)
	w.must(setProducts("lab", first, lease.ProductChange{Vendor: "acme", Name: "Viewer", Features: []string{"view"}}))
	w.must(setProducts("office", product("Design Suite", 1, "cad")))
	before := w.Products("lab")
	w.wait(40 * day)
	second := product("Design Suite", 8, "cad")
	second.Cents = nil
	w.must(setProducts("lab", second))

	w.equalText("features in the earlier result", before[0].Features, []string{"cad", "sim"})
	suite := w.Products("lab")[0]
	w.equalText("renewal", suite.Renewal, first.Renewal)
	w.equalText("March", fmt.Sprint(suite.SeatsBefore(startOf(time.April, 1))), "5 true")
	w.equalText("April", fmt.Sprint(suite.SeatsBefore(startOf(time.May, 1))), "8 true")
	w.equalText("price", fmt.Sprint(suite.PriceBefore(startOf(time.May, 1))), "500 true")
	w.equalText("seats that were not entered", fmt.Sprint(before[1].SeatsBefore(startDate)), "0 false")

	w.must(setProducts("lab", lease.ProductChange{Vendor: "acme", Name: "Design Suite", Remove: true}))
	w.equalText("products of all tenants", len(w.Products("")), 2)
}

func TestProductsCanShareFeatures(t *testing.T) {
	w := newWorld(t)
	w.must(setProducts("lab", product("Standard", 1, "cad"), product("Professional", 1, "cad", "sim")))
}

func TestFeatureBelongsToAtMostOneProductPerVendorAndLicenseServerAtLogVersion6(t *testing.T) {
	w := newWorldAt(t, 6)
	w.must(setProducts("lab", product("A", 1, "cad", "sim")))
	other := product("B", 1, "cad")
	w.mustRefuse(lease.Invalid, setProducts("lab", other))
	w.must(setProducts("lab", other, product("A", 1, "sim")))
	other.Server = "lic2"
	w.must(setProducts("lab", other))
	other.Vendor = "globex"
	w.must(setProducts("lab", other))
}

func TestCommandWithAnInvalidProductIsRefusedAsAWhole(t *testing.T) {
	w := newWorld(t)
	good := product("A", 1, "cad")
	for _, bad := range []lease.ProductChange{
		good, product("", 1, "sim"), product("B", 1), product("B", -1, "sim"), product("B", lease.MaxSeats+1, "sim"), product("B\n", 1, "sim"),
		product("B", 1, ""), {Name: "B", Features: []string{"sim"}}, {Vendor: "acme", Name: "B", Features: []string{"sim"}, Renewal: -1},
	} {
		w.mustRefuse(lease.Invalid, setProducts("lab", good, bad))
	}
	w.mustRefuse(lease.Invalid, setProducts("lab"))
	w.equalText("products", len(w.Products("")), 0)
}

func TestProductsAreLimitedPerTenantAndInTotal(t *testing.T) {
	large := product("large", 1)
	for i := range lease.MaxProductBytes/128 - 1 {
		large.Features = append(large.Features, fmt.Sprintf("%0125d", i))
	}
	extra := product("extra", 1, large.Features[:10]...)
	extra.Server = "lic2"
	for _, full := range [][]lease.ProductChange{manyProducts(1), {large}} {
		w := newWorld(t)
		for i := range lease.MaxAllProducts / lease.MaxProducts {
			w.must(setProducts(fmt.Sprint("t", i), full...))
			w.mustRefuse(lease.Invalid, setProducts(fmt.Sprint("t", i), extra))
		}
		w.mustRefuse(lease.Invalid, setProducts("lab", extra))
	}
}

func TestNewProductHasAStartFromLogVersion10(t *testing.T) {
	for version, want := range map[uint32]string{9: "true true", 10: "false false"} {
		w := newWorldAt(t, version)
		dated := setProducts("lab", product("A", 1, "cad"))
		dated.From = startDate
		w.must(dated)
		w.wait(2 * day)
		w.must(setProducts("lab", product("B", 1, "cad")))
		products := w.Products("lab")
		w.equalText("in the past", fmt.Sprint(products[0].OwnedBefore(startDate), products[1].OwnedBefore(startDate)), want)
	}
}

func TestProductSucceedsOnlyThoseOfItsVendorAndServer(t *testing.T) {
	for _, c := range []struct {
		oldServer, vendor, server string
		succeeds                  bool
	}{{"lic1", "acme", "lic1", true}, {"lic1", "acme", "", true}, {"", "acme", "lic1", true}, {"lic1", "acme", "lic2", false}, {"", "zeta", "", false}} {
		w := newWorld(t)
		old, next := product("Old", 1, "cad"), product("New", 1, "cad")
		old.Server, next.Vendor, next.Server = c.oldServer, c.vendor, c.server
		w.must(setProducts("lab", old))
		w.wait(2 * day)
		w.must(setProducts("lab", next))
		hasStart := slices.ContainsFunc(w.Products("lab"), func(p lease.Product) bool { return !p.OwnedBefore(startDate) })
		w.equalText(fmt.Sprint(c), hasStart, c.succeeds)
	}
}

func TestProductThatStartsLaterHasNotEnded(t *testing.T) {
	w := newWorld(t)
	future := setProducts("lab", product("A", 1, "cad"))
	future.From = startOf(time.June, 1)
	w.must(future)
	p := w.Products("lab")[0]
	w.equalText("today", fmt.Sprint(p.OwnedBefore(startDate+1), p.EndedBefore(startDate+1)), "false false")
	w.equalText("on its first day", p.OwnedBefore(future.From+1), true)

	w.must(setProducts("lab", lease.ProductChange{Vendor: "acme", Name: "A", End: true}))
	w.equalText("products after its removal", len(w.Products("lab")), 0)
}
