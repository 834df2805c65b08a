package metrics

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestTheEndOfAPoolIsThatOfItsNextSeats(t *testing.T) {
	const soon, late = 2_000_000_000_000, 2_100_000_000_000
	line := func(serial, variant string, count int, expiry lease.Calendar) lease.Entitlement {
		return lease.Entitlement{Feature: "cad", Version: "1", Serial: serial, Count: count, Expiry: expiry, Profile: lease.DefaultProfile, Terms: lease.Terms{Variant: variant}}
	}
	b := lease.NewBook()
	b.Apply(1, lease.InstallLicence{Licence: lease.Licence{ID: "L", Vendor: "acme", Tenant: "t", Entitlements: []lease.Entitlement{
		line("1", "a", 1, late), line("2", "b", 2, soon), line("3", "b", 4, late), line("4", "c", 8, soon), line("5", "d", 16, 0)}}})
	registry := prometheus.NewRegistry()
	registry.MustRegister(NewLedger(func(read func(*lease.Book)) fsm.Status { read(b); return fsm.Status{} }, func() []lease.Alarm { return nil }))
	families, err := registry.Gather()
	got := map[string]float64{}
	for _, f := range families {
		got[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
	}
	if err != nil || got["seatkeeper_pool_seats_ending"] != 10 || got["seatkeeper_pool_expiry_timestamp_seconds"] != soon/1000 {
		t.Errorf("%v, %v", got, err)
	}
}
