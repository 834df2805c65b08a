package lease_test

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file has helpers that build the commands and license entries that several test files use.

func (w *world) policy(rules ...lease.Rule) {
	w.t.Helper()
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: rules}, Expected: lease.AnyVersion})
}

func (w *world) replaceLicense(ents ...lease.Entitlement) {
	w.t.Helper()
	w.must(lease.InstallLicense{License: license("L-1", ents...), Replace: true})
}

func (w *world) hasAlarm(kind string) bool {
	return slices.ContainsFunc(w.Raised(""), func(a lease.Alarm) bool { return a.Kind == kind })
}

// checkoutBy returns a checkout by session n for the named user.
func checkoutBy(n byte, name, feature string, count int) lease.Checkout {
	return asUser(checkout(n, feature, count), name, "ws")
}

func bookingFor(name, id, feature string, count int) lease.MakeBooking {
	c := booking(id, lease.Item{Feature: feature, Count: count})
	c.Only.User = name
	return c
}

// tokenPriced returns an uncounted, borrowable feature whose seats each cost license tokens from the pool "units".
func tokenPriced(name string, cost int) lease.Entitlement {
	e := priced(name, 0, cost)
	e.Uncounted, e.BorrowHours = true, 720
	return e
}

// studioSuite returns a borrowable suite with the components paint and post.
func studioSuite(count int) lease.Entitlement {
	e := borrowable("studio", count, 720)
	e.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}, {Feature: "post", Count: 1}}}
	return e
}
