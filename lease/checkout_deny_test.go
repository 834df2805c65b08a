package lease_test

import (
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// The Denied event has the item, client identity and vendor of the refused request, and the refusal's Final (not retryable) flag.
func TestDeniedEventDescribesTheRequestAndItsRefusal(t *testing.T) {
	for _, c := range []struct {
		name string
		ask  lease.Checkout
		want lease.Event
	}{
		{"no seat is free", checkout(2, "cad", 1),
			lease.Event{Feature: "cad", Count: 1, Reason: lease.NoSeats, Vendor: "acme"}},
		{"version too high", lease.Checkout{Session: session(2), Items: []lease.Item{{Feature: "cad", Version: "9999", Count: 1}}},
			lease.Event{Feature: "cad", Version: "9999", Count: 1, Reason: lease.BadVersion, Final: true, Vendor: "acme"}},
		{"the second item has no license", withItem(checkout(2, "mesh", 1), "gone", 2),
			lease.Event{Feature: "gone", Count: 2, Reason: lease.NoFeature, Final: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 1), feature("mesh", 1))
			w.must(checkout(1, "cad", 1))
			w.TakeEvents()
			c.ask = asUser(c.ask, "eve", "ws-9")
			w.mustRefuse(c.want.Reason, c.ask)
			events := w.TakeEvents()
			if len(events) != 1 {
				t.Fatalf("%d events, want one denial", len(events))
			}
			c.want.Kind, c.want.Principal, c.want.Session = lease.Denied, c.ask.Principal, c.ask.Session.ID
			c.want.Tenant, c.want.At, c.want.Date = lease.DefaultTenant, w.Now(), w.Calendar()
			if events[0] != c.want {
				t.Errorf("event %+v\nwant  %+v", events[0], c.want)
			}
		})
	}
}

// Lease.Charge identifies a group of seats. It is equal for leases that share a seat, and different for all other leases.
func TestLeasesThatShareASeatReportTheSameSeatGroupID(t *testing.T) {
	w := newWorld(t, shared("cad", 3, 4))
	take := func(n byte, user string) lease.Lease {
		return w.must(asUser(checkout(n, "cad", 1), user, "h")).Leases[0]
	}
	a, b, c := take(1, "ann"), take(2, "ann"), take(3, "bob")
	if a.Charge != b.Charge || a.Charge == c.Charge || a.Charge == 0 {
		t.Errorf("charges %d and %d of ann, %d of bob: want the first two equal", a.Charge, b.Charge, c.Charge)
	}
	all, _ := w.Leases(lease.Filter{}, 0, 9)
	for i, sharers := range []int{1, 1, 0} {
		w.equal("other leases on the same seat", all[i].Sharers, sharers)
		w.equal("leases returned by Together", len(w.Together(all[i].ID)), 1+sharers)
	}
	if list := w.Together(b.ID); !slices.ContainsFunc(list, func(l lease.Lease) bool { return l.ID == a.ID }) {
		t.Errorf("Together(%d) = %v", b.ID, list)
	}
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("leases returned by Together for a released lease", len(w.Together(a.ID)), 0)
}

func TestPartialCheckoutRecordsADenialForEachRefusedItem(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(checkout(1, "mesh", 1))
	w.TakeEvents()
	c := withItem(checkout(2, "cad", 1), "mesh", 1)
	c.Partial = true
	r := w.must(c)
	denied := 0
	for _, e := range w.TakeEvents() {
		if e.Kind == lease.Denied {
			denied++
		}
	}
	if len(r.Refused) != 1 || denied != 1 {
		t.Errorf("%d refused, %d denials recorded", len(r.Refused), denied)
	}
}
