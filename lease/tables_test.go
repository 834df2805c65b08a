package lease

import (
	"math/rand/v2"
	"reflect"
	"testing"
	"time"
)

// The ledger's large tables allocate their rows in pages. With these row sizes, a page exactly fills a size class of Go's
// allocator. The rows contain no pointers, so the garbage collector does not scan them.
func TestTableRowSizesWasteNoSpaceInAMemoryPage(t *testing.T) {
	for _, x := range []struct {
		row   any
		bytes uintptr
	}{
		{sessionRow{}, 96}, {leaseRow{}, 48}, {chargeRow{}, 16}, {SeatRecord{}, 16},
	} {
		typ := reflect.TypeOf(x.row)
		if typ.Size() != x.bytes {
			t.Errorf("%v has %d bytes, %d expected", typ, typ.Size(), x.bytes)
		}
		for i := range typ.NumField() {
			switch typ.Field(i).Type.Kind() {
			case reflect.Pointer, reflect.Slice, reflect.String, reflect.Map, reflect.Interface, reflect.Struct:
				if typ.Field(i).Type != reflect.TypeFor[Ref]() {
					t.Errorf("%v.%s holds a pointer", typ, typ.Field(i).Name)
				}
			}
		}
	}
}

// Sessions with equal refusals share one stored copy, so a flood of refusals costs only one pointer per session.
func TestEqualRefusalsAreStoredOnce(t *testing.T) {
	ld := NewLedger()
	for i := range byte(10) {
		c := Checkout{Session: SessionRef{ID: SessionID{1, i}, Seq: 1}, Items: []Item{{Feature: "cad", Count: 1}}}
		if r := ld.Apply(1, c); r.Refusal == nil {
			t.Fatal("granted")
		}
	}
	if *ld.extras.At(1) != *ld.extras.At(10) || *ld.extras.At(1) == nil {
		t.Error("equal refusals are stored separately")
	}
	ld.Apply(2, Checkout{Session: SessionRef{ID: SessionID{1, 3}, Seq: 2}, Items: []Item{{Feature: "cam", Count: 1}}})
	for i := range byte(10) {
		want := "no license of tenant default has the feature cad"
		if i == 3 {
			want = "no license of tenant default has the feature cam"
		}
		if got := ld.lastResult(ld.findSession(SessionID{1, i})).Refusal; got == nil || got.Message != want {
			t.Errorf("session %d remembers %+v", i, got)
		}
	}
}

// Clients choose their session IDs, so each ledger hashes them with its own random seed. Ledgers with different index
// layouts must still produce the same responses, events and records.
func TestResultsDoNotDependOnTheIndexHashSeed(t *testing.T) {
	const sessions, steps = 600, 6000
	ledgers := []*Ledger{NewLedger(), NewLedger(), NewLedger()}
	if ledgers[0].sessionIndex.byID.Seed() == ledgers[1].sessionIndex.byID.Seed() {
		t.Fatal("two ledgers have the same hash seed")
	}
	license := License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: 300, Serial: "1", Profile: DefaultProfile, Share: DefaultShareRule},
		{Feature: "cam", Version: "1", Count: 200, Serial: "2", Profile: Profiles["lan"]},
	}}
	r := rand.New(rand.NewPCG(3, 4))
	var now Time
	for step := range steps {
		now = now.Add(time.Duration(r.IntN(200)) * time.Millisecond)
		n := r.IntN(sessions)
		ref := SessionRef{ID: SessionID{byte(n), byte(n >> 8), 9}, Incarnation: 1}
		var cmd Command = InstallLicense{License: license}
		switch k := r.IntN(10); {
		case step == 0:
		case k < 5:
			c := Checkout{Session: ref, Principal: Principal{User: string(rune('a' + n%150)), Host: "h"}, Items: []Item{{Feature: "cad", Count: 1 + n%2}}}
			if n%3 == 0 {
				c.Items = append(c.Items, Item{Feature: "cam", Count: 1})
			}
			cmd = c
		case k < 7:
			cmd = Renew{Session: ref}
		case k < 9:
			cmd = CheckIn{Session: ref, Close: k == 8}
		default:
			cmd = Tick{}
		}
		var first Reply
		var happened []Event
		for i, ld := range ledgers {
			ld.Advance(now, 1)
			reply := ld.Apply(uint64(step+1), cmd)
			if i == 0 {
				first = reply
			} else if !reflect.DeepEqual(reply, first) {
				t.Fatalf("step %d, %#v: %+v and %+v", step, cmd, first, reply)
			}
			if events := ld.TakeEvents(); i == 0 {
				happened = events
			} else if !reflect.DeepEqual(events, happened) {
				t.Fatalf("step %d: the events differ", step)
			}
		}
	}
	if err := ledgers[1].Check(); err != nil {
		t.Fatal(err)
	}
	// The session index splits into several hash tables only above 256 sessions.
	if ledgers[0].sessionIndex.byID.Len() <= 256 {
		t.Error("too few sessions for the index layouts to differ")
	}
	for _, ld := range ledgers[1:] {
		if !reflect.DeepEqual(recordsOf(ld), recordsOf(ledgers[0])) {
			t.Error("the records differ")
		}
	}
}

func recordsOf(ld *Ledger) (out []any) {
	f := ld.Freeze()
	f.Sessions(func(i uint32, r *SessionRecord) bool { out = append(out, i, *r); return true })
	f.Charges(func(i uint32, r *ChargeRecord) bool { out = append(out, i, *r); return true })
	f.Leases(func(i uint32, r *LeaseRecord) bool { out = append(out, i, *r); return true })
	return append(out, f.Header())
}

// busyLedger returns a ledger with every kind of data that is stored outside the fixed-size table rows: sessions that share
// seats, leases of several seats, unreported lost leases, and stored refusals and check-in results.
func busyLedger(t *testing.T) *Ledger {
	ld := NewLedger()
	ld.Apply(1, InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: 20, Serial: "1", Profile: DefaultProfile, Share: DefaultShareRule},
		{Feature: "cam", Version: "1", Count: 20, Serial: "2", Profile: Profiles["wan"]},
	}}})
	numbered := func(i int, seq uint64) SessionRef { r := testSession(i); r.Seq = seq; return r }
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

// expireEverything advances the time until all leases and sessions have expired.
func expireEverything(ld *Ledger) {
	ld.Apply(8, Checkout{Session: testSession(0), Items: []Item{{Feature: "cam", Count: 2}}})
	for range 3 {
		ld.Advance(ld.Now().Add(2*time.Hour), 0)
		for _, c := range ld.Due(100) {
			ld.Apply(9, c)
		}
	}
}

// When a session or lease is removed from its table, any data that it has outside the table row must be removed too.
func TestExpiredSessionsLeaveNoDataOrIndexEntriesBehind(t *testing.T) {
	ld := busyLedger(t)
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
		t.Fatal("the ledger has too little data for a meaningful test")
	}
	expireEverything(ld)
	if s, l := ld.Counts(); s != 0 || l != 0 || used() != 0 {
		t.Errorf("%d sessions, %d leases, %d other entries left", s, l, used())
	}
}

// A session's tenant, user and host are packed into one string, separated by NUL bytes. A valid name never contains NUL, but a
// name in a corrupt snapshot may. Such a name must not crash the node.
func TestUserOrHostNameWithANULByteDoesNotCauseAPanic(t *testing.T) {
	p := Principal{User: "a\x00b", Host: "c\x00d", IP: "e", Display: "f", VendorDefined: "g", Project: "h"}
	if f := packOwner("t", p, "i").fields(); f[ownerTenant] != "t" || f[ownerUser] != "a" {
		t.Errorf("read as %q", f)
	}
}
