package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// borrowable returns a feature whose seats may be borrowed for up to the given number of hours.
func borrowable(name string, count, hours int) lease.Entitlement {
	e := feature(name, count)
	e.BorrowHours = hours
	return e
}

func newBorrowKey(kid string) lease.RotateBorrowKey {
	return lease.RotateBorrowKey{Kid: kid, Public: [32]byte{kid[0], 1}, Seed: [32]byte{kid[0], 2}}
}

// newBorrowWorld returns a test ledger with a key for signing borrow tokens. By default, it has two seats of cad that may be
// borrowed for a week.
func newBorrowWorld(t *testing.T, ents ...lease.Entitlement) *world {
	t.Helper()
	if len(ents) == 0 {
		ents = []lease.Entitlement{borrowable("cad", 2, 168)}
	}
	w := newWorld(t, ents...)
	w.must(newBorrowKey("first"))
	return w
}

// borrow returns a request by session n to borrow one seat. Each session has a different user.
func borrow(n byte, feature string, term time.Duration) lease.Borrow {
	c := checkout(n, feature, 1)
	return lease.Borrow{Session: c.Session, Principal: c.Principal, Item: c.Items[0], For: term}
}

func TestBorrowIsGrantedOnlyIfValidAndWithinTheLicense(t *testing.T) {
	with := func(change func(*lease.Borrow)) lease.Borrow {
		b := borrow(1, "cad", 24*time.Hour)
		change(&b)
		return b
	}
	ending := borrowable("ending", 1, 168)
	ending.Expiry = startDate + lease.Date((10 * time.Hour).Milliseconds())
	for _, c := range []struct {
		name string
		cmd  lease.Borrow
		want lease.Reason // the refusal reason, or empty if the request must be granted
	}{
		{"shorter than the limit", borrow(1, "cad", 24*time.Hour), ""},
		{"exactly the limit", borrow(1, "cad", 168*time.Hour), ""},
		{"longer than the license allows", borrow(1, "cad", 168*time.Hour+1), lease.BorrowTooLong},
		{"past the license's expiry", borrow(1, "ending", 11*time.Hour), lease.BorrowTooLong},
		{"before the license's expiry", borrow(1, "ending", 9*time.Hour), ""},
		{"not allowed by the license", borrow(1, "bound", time.Hour), lease.BorrowOff},
		{"no such feature", borrow(1, "none", time.Hour), lease.NoFeature},
		{"too short", borrow(1, "cad", time.Millisecond), lease.Invalid},
		{"no host or instance ID", with(func(b *lease.Borrow) { b.Principal.Host = "" }), lease.Invalid},
		{"only an instance ID", with(func(b *lease.Borrow) { b.Principal = lease.Principal{}; b.InstanceID = "pod-7" }), ""},
		{"more seats than licensed", with(func(b *lease.Borrow) { b.Item.Count = 3 }), lease.TooManyRequested},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newBorrowWorld(t, borrowable("cad", 2, 168), feature("bound", 1), ending)
			if c.want != "" {
				w.mustRefuse(c.want, c.cmd)
				w.equal("seats in use", w.used(c.cmd.Item.Feature), 0)
				return
			}
			r := w.must(c.cmd)
			l := r.Leases[0]
			if l.State != lease.Borrowed || l.Remaining != c.cmd.For || l.Until != startDate+lease.Date(c.cmd.For.Milliseconds()) {
				t.Errorf("%+v", l)
			}
			if r.Lent == nil || r.Lent.Kid != "first" || r.Lent.Vendor != "acme" || r.Lent.License != "L-1" || r.Lent.Issued != startDate {
				t.Errorf("data for the borrow token: %+v", r.Lent)
			}
		})
	}
}

func TestBorrowIsRefusedWithoutASigningKey(t *testing.T) {
	newWorld(t, borrowable("cad", 2, 168)).mustRefuse(lease.Invalid, borrow(1, "cad", time.Hour))
}

func TestBorrowSkipsPoolsThatForbidBorrowing(t *testing.T) {
	low, high := feature("cad", 5), borrowable("cad", 1, 8)
	low.Version, high.Version = "1.0", "2.0"
	w := newBorrowWorld(t, low, high)
	w.equal("version", w.must(borrow(1, "cad", time.Hour)).Leases[0].Version, "2.0")
	w.mustRefuse(lease.BorrowNoneLeft, borrow(2, "cad", time.Hour))
	w.equal("a plain checkout", w.must(checkout(3, "cad", 1)).Leases[0].Version, "1.0")
}

func TestBorrowedSeatStaysInUseUntilTheBorrowPeriodEnds(t *testing.T) {
	w := newBorrowWorld(t)
	w.must(borrow(1, "cad", 24*time.Hour))
	w.must(lease.CheckIn{Session: session(1), Close: true})
	w.equal("in use after the session's end", w.used("cad"), 1)
	w.wait(24*time.Hour - 1)
	w.expireDue()
	w.equal("in use just before", w.used("cad"), 1)
	w.wait(1)
	w.equal("expired", w.expireDue(), 1)
	w.equal("in use after", w.used("cad"), 0)
}

// A process that checks in a seat may not know that another process of the same user has borrowed that seat. A borrowed seat can
// therefore be returned only with its borrow token.
func TestCheckInDoesNotReturnABorrowedSeat(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 2, 168), feature("mesh", 1))
	lent := w.must(checkout(1, "cad", 1)).Leases[0].Ref
	w.must(borrow(1, "cad", time.Hour))
	held := w.must(checkout(1, "mesh", 1)).Leases[0].Ref
	w.mustRefuse(lease.Fenced, lease.CheckIn{Session: session(1), Refs: []lease.Ref{lent}})
	r := w.must(lease.CheckIn{Session: session(1), Refs: []lease.Ref{lent, held}})
	w.equal("released", len(r.Released), 1)
	w.equal("lease reported as lost", r.Lost[0].Ref, lent)
	w.equal("cad in use", w.used("cad"), 1)
	w.equal("mesh in use", w.used("mesh"), 0)
	w.must(lease.ReturnEarly{Ref: lent})
	w.equal("cad in use after its return", w.used("cad"), 0)
}

// Borrowing a seat that the session already holds keeps the same lease. It never shortens the time that the holder was
// already promised.
func TestBorrowingAHeldSeatKeepsItsLeaseAndNeverShortensIt(t *testing.T) {
	w := newBorrowWorld(t)
	held := w.must(checkout(1, "cad", 1)).Leases[0]
	l := w.must(borrow(1, "cad", 10*time.Second)).Leases[0]
	w.equal("lease", l.Ref, held.Ref)
	w.equal("remaining", l.Remaining, lease.DefaultProfile.Lifespan+lease.DefaultProfile.Grace)
	w.equal("in use", w.used("cad"), 1)
	l = w.must(borrow(1, "cad", time.Hour)).Leases[0]
	w.equal("asked again for longer", l.Remaining, time.Hour)
	l = w.must(borrow(1, "cad", time.Minute)).Leases[0]
	w.equal("asked again for less", l.Remaining, time.Hour)
}

func TestDuplicateBorrowRequestGetsTheOriginalLease(t *testing.T) {
	w := newBorrowWorld(t)
	c := borrow(1, "cad", time.Hour)
	c.Session.Seq = 1
	first := w.must(c)
	w.wait(time.Minute)
	again := w.must(c)
	w.equal("replayed", again.Replayed, true)
	w.equal("lease", again.Leases[0].Ref, first.Leases[0].Ref)
	w.equal("remaining", again.Leases[0].Remaining, 59*time.Minute)
	w.equal("until", again.Leases[0].Until, first.Leases[0].Until)
	w.equal("in use", w.used("cad"), 1)
	plain := numbered(checkout(2, "cad", 1), 1)
	w.must(plain)
	c = borrow(2, "cad", time.Hour)
	c.Session.Seq = 1
	w.mustRefuse(lease.StaleRequest, c)
}

// A user whom the policy excludes after borrowing keeps the seat until the borrow period ends, but cannot extend the period.
func TestRenewBorrowExtendsThePeriodButNeverShortensIt(t *testing.T) {
	w := newBorrowWorld(t)
	l := w.must(borrow(1, "cad", 24*time.Hour)).Leases[0]
	w.wait(12 * time.Hour)
	w.equal("renewed", w.must(lease.RenewBorrow{Ref: l.Ref, For: 24 * time.Hour}).Leases[0].Remaining, 24*time.Hour)
	w.equal("for less", w.must(lease.RenewBorrow{Ref: l.Ref, For: time.Hour}).Leases[0].Remaining, 24*time.Hour)
	w.mustRefuse(lease.BorrowTooLong, lease.RenewBorrow{Ref: l.Ref, For: 169 * time.Hour})
	w.mustRefuse(lease.Fenced, lease.RenewBorrow{Ref: lease.Ref{ID: l.ID, Token: l.Token + 1}, For: time.Hour})
	exclude := rule(lease.RuleExclude, "cad", user(borrow(1, "cad", 0).Principal.User), 0)
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{exclude}}, Expected: lease.AnyVersion})
	w.mustRefuse(lease.Excluded, lease.RenewBorrow{Ref: l.Ref, For: 24 * time.Hour})
	w.must(lease.ApplyPolicy{Expected: lease.AnyVersion})
	w.must(lease.RevokeBorrow{ID: l.ID})
	w.mustRefuse(lease.BorrowOff, lease.RenewBorrow{Ref: l.Ref, For: time.Hour})
	w.wait(24 * time.Hour)
	w.expireDue()
	w.mustRefuse(lease.Fenced, lease.RenewBorrow{Ref: l.Ref, For: time.Hour})
}

// If the borrowed feature is a component of a package, the borrow token names the license that contains the package.
func TestBorrowTokenNamesTheLicenseOfAPackageComponent(t *testing.T) {
	studio := bundle("studio", 2, false, component("cad", 1))
	studio.BorrowHours = 100
	w := newBorrowWorld(t, studio)
	w.equal("license", w.must(borrow(1, "cad", time.Hour)).Lent.License, "L-1")
}

// A client in the queue is granted a seat, and asks to borrow that seat before it has seen the grant. The policy's limit on
// borrowed seats must still apply.
func TestBorrowLimitAppliesToASeatJustGrantedToAWaitingClient(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 2, 100))
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{rule(lease.RuleBorrowLow, "cad", lease.Subject{}, 2)}}, Expected: lease.AnyVersion})
	w.must(checkout(1, "cad", 2))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
	w.mustRefuse(lease.BorrowNoneLeft, borrow(2, "cad", time.Hour))
}

// Several programs on one laptop share a seat. The seat counts as borrowed once, until the last program returns it.
func TestASharedSeatIsBorrowedOnce(t *testing.T) {
	cad := shared("cad", 3, 4)
	cad.BorrowHours = 100
	w := newBorrowWorld(t, cad)
	ann := func(n byte, count int) lease.Borrow {
		c := borrow(n, "cad", time.Hour)
		c.Principal, c.Item.Count = lease.Principal{User: "ann", Host: "laptop"}, count
		return c
	}
	first := w.must(ann(1, 2)).Leases[0]
	for n := byte(2); n < 5; n++ {
		w.must(ann(n, 1))
	}
	w.must(lease.ReturnEarly{Ref: first.Ref})
	w.must(borrow(5, "cad", time.Hour))
	w.mustRefuse(lease.BorrowNoneLeft, ann(6, 3))
	w.must(ann(6, 2))
	w.mustRefuse(lease.BorrowNoneLeft, borrow(7, "cad", time.Hour))
}

// After a license is removed, its seats cannot be borrowed and their borrow periods cannot be extended, even if the seats are
// already held or borrowed. Offline use sends no heartbeats, so the server could not stop it.
func TestBorrowAndRenewalAreRefusedAfterTheLicenseIsRemoved(t *testing.T) {
	uncounted := borrowable("mesh", 0, 100)
	uncounted.Uncounted = true
	w := newBorrowWorld(t, borrowable("cad", 2, 100), uncounted)
	lent := w.must(borrow(1, "cad", time.Hour)).Leases[0]
	w.must(checkout(2, "mesh", 1))
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L-1"})
	w.mustRefuse(lease.BorrowOff, lease.RenewBorrow{Ref: lent.Ref, For: 99 * time.Hour})
	w.mustRefuse(lease.BorrowOff, borrow(2, "mesh", time.Hour))
	w.wait(time.Hour)
	w.expireDue()
	w.equal("borrowed", w.used("cad"), 0)
}

func TestReturnEarlyFreesTheSeat(t *testing.T) {
	w := newBorrowWorld(t)
	l := w.must(borrow(1, "cad", 24*time.Hour)).Leases[0]
	w.mustRefuse(lease.Fenced, lease.ReturnEarly{Ref: lease.Ref{ID: l.ID}})
	w.mustRefuse(lease.Fenced, lease.ReturnEarly{Ref: w.must(checkout(2, "cad", 1)).Leases[0].Ref})
	r := w.must(lease.ReturnEarly{Ref: l.Ref})
	w.equal("reason", r.Released[0].Reason, lease.ReleasedNormal)
	w.equal("in use", w.used("cad"), 1)
	w.mustRefuse(lease.Fenced, lease.ReturnEarly{Ref: l.Ref})
}

func TestRevokedBorrowStaysInUseUntilItsPeriodEnds(t *testing.T) {
	for _, how := range []string{"revoke", "kill"} {
		t.Run(how, func(t *testing.T) {
			w := newBorrowWorld(t, borrowable("cad", 1, 168))
			l := w.must(borrow(1, "cad", 24*time.Hour)).Leases[0]
			var r lease.Reply
			if how == "kill" {
				r = w.must(lease.Kill{Refs: []lease.Ref{{ID: l.ID}}})
			} else {
				w.mustRefuse(lease.Invalid, lease.RevokeBorrow{Tenant: "other", ID: l.ID})
				r = w.must(lease.RevokeBorrow{Tenant: "default", ID: l.ID})
			}
			w.equal("state", r.Leases[0].State, lease.Quarantined)
			w.equal("released", len(r.Released), 0)
			told := w.must(lease.Renew{Session: session(1), Held: []lease.Ref{l.Ref}})
			if len(told.Lost) != 1 || told.Lost[0].Reason != lease.ReleasedByAdmin {
				t.Errorf("its session is told %+v", told.Lost)
			}
			w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
			w.wait(24*time.Hour - 1)
			w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
			w.wait(1)
			w.must(checkout(2, "cad", 1))
		})
	}
}

// A revoked seat stays unavailable until its borrow period ends, but the holder of the borrow token may still return it earlier.
func TestEarlyReturnFreesARevokedBorrowedSeat(t *testing.T) {
	w := newBorrowWorld(t)
	l := w.must(borrow(1, "cad", 24*time.Hour)).Leases[0]
	w.must(lease.RevokeBorrow{ID: l.ID})
	w.must(lease.ReturnEarly{Ref: l.Ref})
	w.equal("in use", w.used("cad"), 0)
}

func TestImmediateBorrowRevocationIsRecordedAsOverdraft(t *testing.T) {
	w := newBorrowWorld(t, borrowable("cad", 1, 168))
	l := w.must(borrow(1, "cad", 24*time.Hour)).Leases[0]
	w.must(lease.RevokeBorrow{ID: l.ID, AtOnce: true, By: "root"})
	w.must(checkout(2, "cad", 1))
	over := w.Overdrawn("default")
	if len(over) != 1 || over[0].Ref != l.Ref || over[0].Count != 1 || over[0].Until != l.Until || over[0].By != "root" {
		t.Errorf("%+v", over)
	}
	if a := w.Alarms(""); len(a) != 1 || !strings.Contains(a[0], "cad") {
		t.Errorf("alarms %q", a)
	}
	w.equal("overdrafts of another tenant", len(w.Overdrawn("other")), 0)
	w.wait(24 * time.Hour)
	w.equal("overdrafts and alarms after the borrow period", len(w.Overdrawn(""))+len(w.Alarms("")), 0)
	w.mustRefuse(lease.Invalid, lease.RevokeBorrow{ID: l.ID, AtOnce: true})
}

func TestRotatedBorrowKeyIsKeptUntilItsTokensExpire(t *testing.T) {
	w := newBorrowWorld(t)
	kids := func() (out string) {
		for _, k := range w.BorrowKeys() {
			if k.Seed != [32]byte{} {
				t.Errorf("the private key of %s is exposed", k.Kid)
			}
			out += k.Kid + " "
		}
		return out
	}
	w.must(borrow(1, "cad", 24*time.Hour))
	ifNone := newBorrowKey("other")
	ifNone.IfNone = true
	w.must(ifNone)
	w.equal("keys after a rotation with IfNone", kids(), "first ")
	w.mustRefuse(lease.Invalid, newBorrowKey("first"))
	w.must(newBorrowKey("second"))
	w.equal("current signing key", w.must(borrow(2, "cad", time.Hour)).Lent.Kid, "second")
	if _, ok := w.BorrowSeed("first"); ok {
		t.Error("the first key still signs")
	}
	if seed, ok := w.BorrowSeed("second"); !ok || seed != newBorrowKey("second").Seed {
		t.Error("the second key does not sign")
	}
	w.wait(24*time.Hour - time.Millisecond)
	w.equal("keys while a token of the first key is valid", kids(), "first second ")
	w.wait(time.Millisecond)
	w.equal("keys after that token has expired", kids(), "second ")
	for i := range 2 * lease.MaxBorrowKeys {
		w.must(newBorrowKey(fmt.Sprint("k", i))) // a key that has signed nothing is discarded at the next rotation
	}
	for i := range lease.MaxBorrowKeys - 2 {
		l := w.must(borrow(3, "cad", time.Hour)).Leases[0]
		w.must(newBorrowKey(fmt.Sprint("m", i)))
		w.must(lease.ReturnEarly{Ref: l.Ref})
	}
	w.must(borrow(3, "cad", time.Hour))
	w.must(newBorrowKey("last"))
	w.must(borrow(3, "cad", time.Hour))
	w.mustRefuse(lease.Overloaded, newBorrowKey("too many"))
}

// Formatting a key or a RotateBorrowKey command must not reveal the private key.
func TestPrivateBorrowKeyIsNeverPrinted(t *testing.T) {
	cmd := newBorrowKey("first")
	cmd.Seed = [32]byte{0xab, 0xcd, 0xef, 0x98}
	k := lease.BorrowKey{Kid: "first", Seed: cmd.Seed}
	for _, s := range []string{fmt.Sprint(cmd), fmt.Sprintf("%+v", cmd), fmt.Sprintf("%#v", cmd), fmt.Sprint(k), fmt.Sprintf("%+v", &k), fmt.Sprintf("%#v", k)} {
		if !strings.HasSuffix(s, "first") {
			t.Errorf("printed as %s", s)
		}
	}
}

func TestALicenseCanForbidReclaimingABorrowedSeatImmediately(t *testing.T) {
	cad := borrowable("cad", 1, 168)
	cad.NoBorrowReclaim = true
	w := newBorrowWorld(t, cad)
	lent := w.must(borrow(1, "cad", day)).Leases[0]
	w.mustRefuse(lease.Forbidden, lease.RevokeBorrow{ID: lent.ID, AtOnce: true})
	w.must(lease.RevokeBorrow{ID: lent.ID})
	w.mustRefuse(lease.NoSeats, checkout(2, "cad", 1))
}

func TestLongestHeartbeatIsThatOfTheSlowestSessionThatMustRenew(t *testing.T) {
	withTTL := func(name string, ttl time.Duration) lease.Entitlement {
		e := borrowable(name, 5, 168)
		e.Profile = lease.Profile{Lifespan: ttl, Grace: ttl}
		return e
	}
	w := newBorrowWorld(t, withTTL("fast", 30*time.Second), withTTL("slow", 300*time.Second))
	for _, step := range []struct {
		name string
		do   lease.Command
		want time.Duration
	}{
		{"a borrowed seat", borrow(1, "slow", time.Hour), 0},
		{"a short TTL", checkout(2, "fast", 1), 10 * time.Second},
		{"a long TTL", checkout(3, "slow", 1), 100 * time.Second},
		{"another short TTL", checkout(4, "fast", 1), 100 * time.Second},
	} {
		w.must(step.do)
		if got := w.Freeze().LongestHeartbeat(); got != step.want {
			t.Errorf("after %s: got %v, want %v", step.name, got, step.want)
		}
	}
}
