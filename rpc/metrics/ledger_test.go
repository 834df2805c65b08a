package metrics

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

func TestPoolExpiryMetricsDescribeTheSeatsThatExpireFirst(t *testing.T) {
	const soon, late = 2_000_000_000_000, 2_100_000_000_000
	line := func(serial, variant string, count int, expiry lease.Date) lease.Entitlement {
		return lease.Entitlement{Feature: "cad", Version: "1", Serial: serial, Count: count, Expiry: expiry, Profile: lease.DefaultProfile, Terms: lease.Terms{Variant: variant}}
	}
	b := lease.NewLedger()
	b.Apply(1, lease.InstallLicense{License: lease.License{ID: "L", Vendor: "acme", Tenant: "t", Entitlements: []lease.Entitlement{
		line("1", "a", 1, late), line("2", "b", 2, soon), line("3", "b", 4, late), line("4", "c", 8, soon), line("5", "d", 16, 0)}}})
	registry := prometheus.NewRegistry()
	registry.MustRegister(NewLedger(func(read func(*lease.Ledger)) fsm.Status { read(b); return fsm.Status{} }, alarms.Source{}))
	families, err := registry.Gather()
	got := map[string]float64{}
	for _, f := range families {
		got[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
	}
	if err != nil || got["seatkeeper_pool_seats_ending"] != 10 || got["seatkeeper_pool_expiry_timestamp_seconds"] != soon/1000 {
		t.Errorf("%v, %v", got, err)
	}
}

func TestMetricsIncludeThePoolsOfThirdPartyLicenseServers(t *testing.T) {
	const features, soon = 1200, 2_000_000_000_000
	pool := func(server, feature string, ends ...lease.ExternalEnd) lease.ExternalChange {
		return lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: server, Vendor: "acme", Feature: feature}, ExternalFacts: lease.ExternalFacts{Total: 2, Ends: ends}}
	}
	pools := []lease.ExternalChange{pool("27000@lic2", "f0", lease.ExternalEnd{Seats: 2, At: soon})}
	for i := range features {
		pools = append(pools, pool("27000@lic1", fmt.Sprint("f", i)))
	}
	b := lease.NewLedger()
	claim := b.Apply(1, lease.ClaimMirror{Tenant: "t", Name: "old", Process: "p", StaleAfter: time.Minute}).Claim
	b.Apply(2, lease.UpdateMirror{Tenant: "t", Name: "old", Claim: claim, Pools: pools, Complete: true})
	registry := prometheus.NewRegistry()
	registry.MustRegister(NewLedger(func(read func(*lease.Ledger)) fsm.Status { read(b); return fsm.Status{} }, alarms.Source{}))
	families, err := registry.Gather() // fails if two series have the same labels
	if err != nil {
		t.Fatal(err)
	}
	sums := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			sums[f.GetName()] += m.GetGauge().GetValue()
		}
	}
	for name, want := range map[string]float64{"pool_seats": 2 * (features + 1), "pools_unlisted": 0, "pool_seats_ending": 2, "pool_expiry_timestamp_seconds": soon / 1000} {
		if got := sums["seatkeeper_"+name]; got != want {
			t.Errorf("the sum of %s is %v, want %v", name, got, want)
		}
	}
}
