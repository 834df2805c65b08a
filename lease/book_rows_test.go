package lease

import (
	"reflect"
	"testing"
	"time"
)

// busy has sessions with all that a row can have aside: a share group, many seats, leases
// lost and not told, refusals and check-ins that are remembered.
func busy(t *testing.T) *Ledger {
	ld := NewLedger()
	ld.Apply(1, InstallLicense{Licence: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: 20, Serial: "1", Profile: DefaultProfile, Share: DefaultShareRule},
		{Feature: "cam", Version: "1", Count: 20, Serial: "2", Profile: Profiles["wan"]},
	}}})
	numbered := func(i int, seq uint64) SessionRef { r := one(i); r.Seq = seq; return r }
	ann := Principal{User: "ann", Host: "ws"}
	for i := range 3 {
		ld.Apply(2, Checkout{Session: numbered(i, 1), Principal: ann, Items: []Item{{Feature: "cad", Count: 2 + i}}})
	}
	ld.Apply(3, Checkout{Session: numbered(7, 1), Items: []Item{{Feature: "none", Count: 1}}})
	ld.Apply(3, Checkout{Session: numbered(8, 1), Items: []Item{{Feature: "cam", Count: 3}, {Feature: "cad", Count: 1}}})
	ld.Apply(4, CheckIn{Session: numbered(8, 2), Refs: []Ref{{ID: ld.leases.At(4).id(4)}}})
	ld.Apply(5, Kill{Refs: []Ref{{ID: ld.leases.At(2).id(2)}}})
	if s, l := ld.Counts(); s != 5 || l != 3 {
		t.Fatalf("%d sessions and %d leases", s, l)
	}
	return ld
}

// A frozen view stays as it is, whatever happens to the ledger.
func TestFrozenViewStaysAsItIs(t *testing.T) {
	ld := busy(t)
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
	end(ld)
	if !reflect.DeepEqual(dump(f), before) {
		t.Error("the view changed")
	}
	if reflect.DeepEqual(dump(ld.Freeze()), before) {
		t.Error("the ledger did not")
	}
}

// end lets everything run out.
func end(ld *Ledger) {
	ld.Apply(8, Checkout{Session: one(0), Items: []Item{{Feature: "cam", Count: 2}}})
	for range 3 {
		ld.Advance(ld.Now().Add(2*time.Hour), 0)
		for _, c := range ld.Due(100) {
			ld.Apply(9, c)
		}
	}
}

// What stands aside goes with its row.
func TestNothingIsLeftOfWhatIsGone(t *testing.T) {
	ld := busy(t)
	used := func() (n int) {
		ld.owners.All(func(_ sessionSlot, o *owner) bool { n += len(*o); return true })
		ld.extras.All(func(_ sessionSlot, m **sessionExtra) bool {
			if *m != nil {
				n++
			}
			return true
		})
		ld.largeCharges.All(func(_ chargeSlot, m **largeCharge) bool {
			if *m != nil {
				n++
			}
			return true
		})
		return n + len(ld.spanUse.at) + ld.sessionIndex.byID.Len() + ld.shareIndex.charges.Len() + ld.leaseIndex.due.Len() + ld.sessionIndex.due.Len()
	}
	if used() < 20 {
		t.Fatal("too little is there to begin with")
	}
	end(ld)
	if s, l := ld.Counts(); s != 0 || l != 0 || used() != 0 {
		t.Errorf("%d sessions, %d leases, %d things left", s, l, used())
	}
}

// No name has the byte that ends a field, but a damaged snapshot may: it must not end the node.
func TestAnOwnerWithTooManyFieldsIsRead(t *testing.T) {
	p := Principal{User: "a\x00b", Host: "c\x00d", IP: "e", Display: "f", VendorDefined: "g", Project: "h"}
	if f := packOwner("t", p, "i").fields(); f[ownerTenant] != "t" || f[ownerUser] != "a" {
		t.Errorf("read as %q", f)
	}
}
