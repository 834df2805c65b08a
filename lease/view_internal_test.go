package lease

import (
	"fmt"
	"reflect"
	"testing"
)

// Freeze returns a read-only view of the ledger without copying each session's list of lost leases. The view must not change
// when the live ledger adds to such a list.
func TestReadOnlyLedgerViewIsUnchangedWhenASessionLosesMoreLeases(t *testing.T) {
	ld := NewLedger()
	l := License{ID: "L", Vendor: "v", Tenant: "default"}
	var items []Item
	for i := range 6 {
		name := fmt.Sprintf("f%d", i)
		l.Entitlements = append(l.Entitlements, Entitlement{Feature: name, Version: "1", Count: 1, Serial: name, Profile: DefaultProfile})
		items = append(items, Item{Feature: name, Count: 1})
	}
	ld.Apply(1, InstallLicense{License: l})
	r := ld.Apply(2, Checkout{Session: testSession(1), Items: items})
	if r.Refusal != nil {
		t.Fatal(r.Refusal)
	}
	lostIn := func(f *View) (text string) {
		f.Sessions(func(_ uint32, s *SessionRecord) bool { text = fmt.Sprint(s.Lost, s.Told); return true })
		return text
	}
	var views []*View
	var was []string
	for i, x := range r.Leases {
		if i == 3 {
			ld.Apply(uint64(20+i), Renew{Session: testSession(1)}) // reports the first three lost leases to the client
		}
		ld.Apply(uint64(30+i), Kill{Refs: []Ref{x.Ref}})
		views = append(views, ld.Freeze())
		was = append(was, lostIn(views[i]))
	}
	for i, f := range views {
		if got := lostIn(f); got != was[i] {
			t.Errorf("view %d has %s, and had %s", i, got, was[i])
		}
		if i > 0 && was[i] == was[i-1] {
			t.Errorf("view %d is the same as the previous view", i)
		}
	}
}

func TestReadOnlyLedgerViewIsUnaffectedByLaterCommands(t *testing.T) {
	ld := busyLedger(t)
	dump := func(f *View) (out []any) {
		f.Sessions(func(i uint32, r *SessionRecord) bool { out = append(out, i, *r); return true })
		f.Charges(func(i uint32, r *ChargeRecord) bool { x := *r; out = append(out, i, x); return true })
		f.Leases(func(i uint32, r *LeaseRecord) bool { out = append(out, i, *r); return true })
		f.Pools(func(i uint32, p *PoolRecord) bool {
			p.EachSeat(func(n uint32, s SeatRecord) bool { out = append(out, n, s); return true })
			return true
		})
		return append(out, f.Header())
	}
	f := ld.Freeze()
	before := dump(f)
	expireEverything(ld)
	if !reflect.DeepEqual(dump(f), before) {
		t.Error("the view changed")
	}
	if reflect.DeepEqual(dump(ld.Freeze()), before) {
		t.Error("the ledger did not change")
	}
}
