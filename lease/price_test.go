package lease_test

import (
	"fmt"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func priceChange(feature, version string, cents int64) lease.PriceChange {
	return lease.PriceChange{PriceKey: lease.PriceKey{Vendor: "acme", Feature: feature, Version: version}, Cents: cents}
}

func setPrices(tenant string, changes ...lease.PriceChange) lease.SetPrices {
	return lease.SetPrices{Tenant: tenant, Changes: changes}
}

func TestPriceForASpecificVersionOverridesTheFeaturesGeneralPrice(t *testing.T) {
	w := newWorld(t)
	want := func(tenant, vendor, version string, cents int64, ok bool) {
		t.Helper()
		if got, found := w.PriceOf(tenant, vendor, "cad", version); got != cents || found != ok {
			t.Errorf("price of %s/%s/cad %s: %d, %v; want %d, %v", tenant, vendor, version, got, found, cents, ok)
		}
	}
	w.must(setPrices("lab", priceChange("cad", "2.0", 200), priceChange("cad", "", 100), priceChange("cad", "0", 0)))
	want("lab", "acme", "2", 200, true)
	want("lab", "acme", "3", 100, true)
	want("lab", "acme", "0", 0, true)
	want("lab", "other", "2", 0, false)
	want("office", "acme", "2", 0, false)

	view := w.Freeze()
	removal := priceChange("cad", "", 0)
	removal.Remove = true
	w.must(setPrices("lab", removal, priceChange("cad", "2.00", 250)))
	w.must(setPrices("lab", removal))
	want("lab", "acme", "2", 250, true)
	want("lab", "acme", "3", 0, false)
	if got := view.Prices(); len(got) != 3 || got[2].Cents != 200 {
		t.Errorf("a later change reached the frozen ledger: %v", got)
	}
}

func TestCommandWithAnInvalidPriceIsRefusedAsAWhole(t *testing.T) {
	w := newWorld(t)
	good := priceChange("cad", "1", 100)
	for _, bad := range []lease.PriceChange{
		priceChange("", "", 1), priceChange("sim", "v1", 1), priceChange("sim", "", -1), priceChange("sim", "", 100*lease.MaxPrice+1),
		priceChange("cad", "1.0", 1), {PriceKey: lease.PriceKey{Feature: "sim"}},
	} {
		w.mustRefuse(lease.Invalid, setPrices("lab", good, bad))
	}
	w.mustRefuse(lease.Invalid, setPrices("lab"))
	w.mustRefuse(lease.Invalid, setPrices("", good))
	if got := w.Prices(""); len(got) != 0 {
		t.Errorf("prices: %v", got)
	}
}

func TestPricesAreLimitedPerTenantAndInTotal(t *testing.T) {
	w := newWorld(t)
	fill := func(tenant string) {
		for first := 0; first < lease.MaxPrices; first += lease.MaxPriceChanges {
			c := setPrices(tenant)
			for i := range lease.MaxPriceChanges {
				c.Changes = append(c.Changes, priceChange(fmt.Sprint("f", first+i), "", 1))
			}
			w.must(c)
		}
	}
	fill("t0")
	w.mustRefuse(lease.Invalid, setPrices("t0", priceChange("f0", "", 7), priceChange("extra", "", 1)))
	if cents, _ := w.PriceOf("t0", "acme", "f0", ""); cents != 1 {
		t.Errorf("a refused command changed a price to %d", cents)
	}
	for i := 1; i < lease.MaxAllPrices/lease.MaxPrices; i++ {
		fill(fmt.Sprint("t", i))
	}
	w.mustRefuse(lease.Invalid, setPrices("lab", priceChange("cad", "", 1)))
	w.must(setPrices("t3", priceChange("f0", "", 7)))
	if own, all := len(w.Prices("t3")), len(w.Prices("")); own != lease.MaxPrices || all != lease.MaxAllPrices {
		t.Errorf("%d prices of one tenant and %d in total", own, all)
	}
}
