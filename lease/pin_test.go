package lease

import (
	"testing"
	"time"
)

// ledgerWithPin returns a ledger in which session 1 holds two leases. The lease in slot 1 has one of the two seats of cad
// and has the fixed end time that p specifies. The lease of cam is an ordinary one.
func ledgerWithPin(t *testing.T, p Pin) *Ledger {
	t.Helper()
	ld := NewLedger()
	ld.Apply(1, InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: 2, Serial: "1", Profile: DefaultProfile},
		{Feature: "cam", Version: "1", Count: 2, Serial: "2", Profile: DefaultProfile},
	}}})
	if r := ld.Apply(2, Checkout{Session: testSession(1), Items: []Item{{Feature: "cad", Count: 1}, {Feature: "cam", Count: 1}}}); r.Refusal != nil {
		t.Fatal(r.Refusal)
	}
	ld.pin(1, p)
	return mustBeConsistent(t, ld)
}

func mustBeConsistent(t *testing.T, ld *Ledger) *Ledger {
	t.Helper()
	if err := ld.Check(); err != nil {
		t.Fatal(err)
	}
	return ld
}

func (ld *Ledger) advanceAndExpire(d time.Duration) (ended []Event) {
	ld.TakeEvents()
	ld.Advance(ld.Now().Add(d), 0)
	for _, c := range ld.Due(100) {
		ld.Apply(9, c)
	}
	for _, e := range ld.TakeEvents() {
		if e.Kind == Ended {
			ended = append(ended, e)
		}
	}
	return ended
}

func TestLeaseWithAFixedEndTimeExpiresExactlyAtThatTime(t *testing.T) {
	term := DefaultProfile.Lifespan + DefaultProfile.Grace
	for _, c := range []struct {
		name  string
		pin   Pin
		state State
		why   Release
	}{
		{"borrowed, longer than the TTL and grace period", Pin{Kind: PinBorrowed, End: Time(5 * term)}, Borrowed, ReleasedTimeout},
		{"borrowed, shorter than the TTL", Pin{Kind: PinBorrowed, End: Time(term / 4)}, Borrowed, ReleasedTimeout},
		{"lingering", Pin{Kind: PinLingering, End: Time(term / 4)}, Lingering, ReleasedLingerOver},
		{"quarantined", Pin{Kind: PinBorrowed, Revoked: true, End: Time(5 * term)}, Quarantined, ReleasedByAdmin},
	} {
		t.Run(c.name, func(t *testing.T) {
			ld := ledgerWithPin(t, c.pin)
			shown, _ := ld.Leases(Filter{State: c.state}, 0, 10)
			if len(shown) != 1 || shown[0].State != c.state || shown[0].Remaining != time.Duration(c.pin.End) || shown[0].Grace != 0 {
				t.Errorf("shown as %+v", shown)
			}
			ld.advanceAndExpire(time.Duration(c.pin.End) - 1)
			if ld.Pools("")[0].InUse != 1 || ld.findLease(ld.leases.At(1).id(1)) == 0 {
				t.Fatal("the lease expired early")
			}
			ended := ld.advanceAndExpire(1)
			if len(ended) != 1 || ended[0].Feature != "cad" || ended[0].Release != c.why {
				t.Errorf("%+v ended, want the pinned lease by %v", ended, c.why)
			}
			mustBeConsistent(t, ld)
		})
	}
}

func TestHeartbeatDoesNotExtendALeaseWithAFixedEndTime(t *testing.T) {
	ld := ledgerWithPin(t, Pin{Kind: PinBorrowed, End: Time(100 * time.Second)})
	ld.advanceAndExpire(90 * time.Second)
	r := ld.Apply(3, Renew{Session: testSession(1)})
	if len(r.Leases) != 2 || r.Leases[0].Remaining != 10*time.Second || r.Leases[1].Remaining != DefaultProfile.Lifespan {
		t.Errorf("%+v", r.Leases)
	}
	if ended := ld.advanceAndExpire(10 * time.Second); len(ended) != 1 || ended[0].Feature != "cad" {
		t.Errorf("%+v ended", ended)
	}
}

func TestLeaseWithAFixedEndTimeOutlivesItsSession(t *testing.T) {
	for _, how := range []string{"closed", "silent"} {
		t.Run(how, func(t *testing.T) {
			ld := ledgerWithPin(t, Pin{Kind: PinBorrowed, End: Time(time.Hour)})
			if how == "closed" {
				if r := ld.Apply(3, CheckIn{Session: testSession(1), Close: true}); r.Refusal != nil || len(r.Released) != 1 || r.Released[0].Feature != "cam" {
					t.Fatalf("%+v", r)
				}
				if r := ld.Apply(4, Checkout{Session: testSession(1), Items: []Item{{Feature: "cam", Count: 1}}}); r.Refusal == nil {
					t.Error("a closed session was reopened")
				}
			}
			ld.advanceAndExpire(time.Hour - 1)
			if sessions, leases := mustBeConsistent(t, ld).Counts(); leases != 1 || how == "closed" && sessions != 0 {
				t.Fatalf("%d sessions, %d leases", sessions, leases)
			}
			ld.advanceAndExpire(1)
			ld.advanceAndExpire(time.Hour)
			if sessions, leases := mustBeConsistent(t, ld).Counts(); sessions+leases != 0 || ld.sessionIndex.byID.Len() != 0 {
				t.Errorf("%d sessions and %d leases are left, %d remembered", sessions, leases, ld.sessionIndex.byID.Len())
			}
		})
	}
}

// A session cannot verify, renew or check in a lease that lingers after check-in, or a borrowed lease that was revoked.
func TestSessionCannotUseALeaseThatIsLingeringOrWasRevoked(t *testing.T) {
	for _, p := range []Pin{{Kind: PinLingering, End: Time(time.Hour)}, {Kind: PinBorrowed, Revoked: true, End: Time(time.Hour)}} {
		ld := ledgerWithPin(t, p)
		l := ld.showLease(1)
		if _, ok := ld.Verify(l.Ref); ok {
			t.Errorf("%v is verified", l.State)
		}
		if r := ld.Apply(3, Renew{Session: testSession(1), Held: []Ref{l.Ref}}); len(r.Leases) != 1 || len(r.Lost) != 1 || r.Lost[0].ID != l.ID {
			t.Errorf("%v: heartbeat says %+v, lost %+v", l.State, r.Leases, r.Lost)
		}
		if r := ld.Apply(3, CheckIn{Session: testSession(1), Refs: []Ref{l.Ref}}); r.Refusal == nil || r.Refusal.Reason != Fenced {
			t.Errorf("%v: checked in: %+v", l.State, r)
		}
		if r := ld.Apply(4, Checkout{Session: testSession(1), Items: []Item{{Feature: "cad", Count: 1}}}); r.Refusal != nil || r.Leases[0].ID == l.ID {
			t.Errorf("%v: asked again: %+v", l.State, r)
		}
		mustBeConsistent(t, ld)
	}
}

func TestLeaseExpiresByItsTTLAgainOnceItsFixedEndTimeIsRemoved(t *testing.T) {
	ld := ledgerWithPin(t, Pin{Kind: PinLingering, End: Time(time.Hour)})
	ld.unpin(1)
	mustBeConsistent(t, ld)
	if ended := ld.advanceAndExpire(DefaultProfile.Lifespan + DefaultProfile.Grace); len(ended) != 2 {
		t.Errorf("%d leases ended, want both", len(ended))
	}
	if ld.pinAt(1) != nil {
		t.Error("the pin was not removed")
	}
}

func TestSnapshotLoaderRejectsCorruptRecordsOfFixedLeaseEndTimes(t *testing.T) {
	for _, c := range []struct {
		name string
		pins []PinRecord
		ok   bool
	}{
		{"intact", []PinRecord{{1, Pin{Kind: PinLingering, End: 5}}}, true},
		{"unknown lease", []PinRecord{{9, Pin{Kind: PinLingering, End: 5}}}, false},
		{"twice", []PinRecord{{1, Pin{Kind: PinLingering, End: 5}}, {1, Pin{Kind: PinLingering, End: 5}}}, false},
		{"no kind", []PinRecord{{1, Pin{End: 5}}}, false},
		{"lingering and revoked", []PinRecord{{1, Pin{Kind: PinLingering, End: 5, Revoked: true}}}, false},
		{"negative end time", []PinRecord{{1, Pin{Kind: PinBorrowed, End: -1}}}, false},
	} {
		f := ledgerWithPin(t, Pin{Kind: PinBorrowed, End: 1}).Freeze()
		load := NewLoader(f.Header())
		for _, x := range f.Licenses() {
			load.License(x)
		}
		f.Pools(func(i uint32, p *PoolRecord) bool { load.Pool(i, *p); return true })
		f.Sessions(func(i uint32, r *SessionRecord) bool { load.Session(i, *r); return true })
		f.Charges(func(i uint32, r *ChargeRecord) bool { load.Charge(i, *r); return true })
		f.Leases(func(i uint32, r *LeaseRecord) bool { load.Lease(i, *r); return true })
		for _, p := range c.pins {
			load.Pin(p)
		}
		if _, err := load.Finish(); (err == nil) != c.ok {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
