package lease_test

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// world wraps a Ledger for tests. Like the Raft log, it gives each command a higher index than the one before.
type world struct {
	t *testing.T
	*lease.Ledger
	index uint64
}

const day = 24 * time.Hour

// startDate is the calendar date at which each test ledger starts.
var startDate = lease.DateOf(time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC))

func newWorld(t *testing.T, ents ...lease.Entitlement) *world {
	t.Helper()
	return newWorldAt(t, lease.LatestLogVersion, ents...)
}

// queueVersions lists the log versions for queue tests. Version 5 has a wait queue for each pool, and the latest version has
// one for each feature.
var queueVersions = []uint32{5, lease.LatestLogVersion}

func newWorldAt(t *testing.T, version uint32, ents ...lease.Entitlement) *world {
	t.Helper()
	w := &world{t: t, Ledger: lease.NewLedger()}
	if err := w.SetLogVersion(version); err != nil {
		t.Fatal(err)
	}
	w.Advance(0, startDate)
	if len(ents) > 0 {
		w.must(lease.InstallLicense{License: license("L-1", ents...)})
	}
	return w
}

func license(id string, ents ...lease.Entitlement) lease.License {
	for i := range ents {
		e := &ents[i]
		if e.Serial == "" {
			e.Serial = id + "-" + e.Feature + "-" + e.Version
		}
		if e.Profile == (lease.Profile{}) {
			e.Profile = lease.DefaultProfile
		}
	}
	return lease.License{ID: id, Vendor: "acme", Tenant: "default", Entitlements: ents}
}

func feature(name string, count int) lease.Entitlement {
	return lease.Entitlement{Feature: name, Version: "2026.0", Count: count}
}

func shared(name string, count, max int) lease.Entitlement {
	e := feature(name, count)
	e.Share = lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: max}
	return e
}

// do applies a command and checks every invariant after it.
func (w *world) do(c lease.Command) lease.Reply {
	w.t.Helper()
	w.index++
	r := w.Apply(w.index, c)
	if err := w.Check(); err != nil {
		w.t.Fatalf("after %#v: %v", c, err)
	}
	return r
}

func (w *world) must(c lease.Command) lease.Reply {
	w.t.Helper()
	r := w.do(c)
	if r.Refusal != nil {
		w.t.Fatalf("%#v refused: %v", c, r.Refusal)
	}
	return r
}

func (w *world) mustRefuse(want lease.Reason, c lease.Command) {
	w.t.Helper()
	r := w.do(c)
	if r.Refusal == nil || r.Refusal.Reason != want {
		w.t.Fatalf("%#v: got %+v, want refusal %s", c, r, want)
	}
}

// wait advances cluster time and the wall clock by d.
func (w *world) wait(d time.Duration) {
	w.Advance(w.Now().Add(d), w.Calendar()+lease.Date(d/time.Millisecond))
}

// expireDue applies the expiry commands that a leader would propose now, and returns how many succeeded.
func (w *world) expireDue() (n int) {
	for _, c := range w.Due(1000) {
		if r := w.do(c); r.Refusal == nil {
			n++
		}
	}
	return n
}

func (w *world) used(feature string) (n int) {
	for _, p := range w.Pools("") {
		if p.Feature == feature {
			n += p.InUse
		}
	}
	return n
}

func session(n byte) lease.SessionRef {
	d := sha256.Sum256([]byte{n})
	return lease.SessionRef{ID: lease.SessionID{n}, Digest: lease.SecretDigest(d[:16]), Incarnation: 1}
}

func numberedSession(n byte, seq uint64) lease.SessionRef {
	s := session(n)
	s.Seq = seq
	return s
}

// checkout returns a request by session n for count seats. Each session has a different user.
func checkout(n byte, feature string, count int) lease.Checkout {
	return lease.Checkout{
		Session: session(n), Principal: lease.Principal{User: "user-" + string('a'+rune(n)), Host: "ws"},
		Items: []lease.Item{{Feature: feature, Count: count}},
	}
}

func asUser(c lease.Checkout, user, host string) lease.Checkout {
	c.Principal = lease.Principal{User: user, Host: host}
	return c
}

// withItem adds another feature to a checkout.
func withItem(c lease.Checkout, feature string, count int) lease.Checkout {
	c.Items = append(append([]lease.Item(nil), c.Items...), lease.Item{Feature: feature, Count: count})
	return c
}

// numbered gives the checkout a sequence number.
func numbered(c lease.Checkout, seq uint64) lease.Checkout {
	c.Session.Seq = seq
	return c
}

func (w *world) equal(what string, got, want any) {
	w.t.Helper()
	if got != want {
		w.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// fullOrShort returns the first value in a full run of the tests, and the second with -short.
func fullOrShort[T any](full, short T) T {
	if testing.Short() {
		return short
	}
	return full
}

// reloaded returns a copy of the ledger that was loaded from its records, as from a snapshot.
func reloaded(b *lease.Ledger) (*lease.Ledger, error) {
	f := b.Freeze()
	load := lease.NewLoader(f.Header())
	loadRecords(f, load, func(*lease.DrawRecord) {})
	return load.Finish()
}

// loadRecords feeds the records of the ledger view f to the loader. It skips settings and third-party license servers. The
// callback change can edit each DrawRecord, which lists the license tokens or suite seats that leases consume.
func loadRecords(f *lease.View, load *lease.Loader, change func(*lease.DrawRecord)) {
	for _, x := range f.Licenses() {
		load.License(x)
	}
	for _, x := range f.Policies() {
		load.Policy(x)
	}
	f.Pools(func(i uint32, x *lease.PoolRecord) bool {
		r := *x
		empty := lease.PoolRecord{}
		r.Seats = empty.Seats
		load.Pool(i, r)
		x.EachSeat(func(n uint32, s lease.SeatRecord) bool { load.Seat(i, n, s); return true })
		return true
	})
	f.Sessions(func(i uint32, x *lease.SessionRecord) bool { load.Session(i, *x); return true })
	f.Charges(func(i uint32, x *lease.ChargeRecord) bool { load.Charge(i, *x); return true })
	f.Leases(func(i uint32, x *lease.LeaseRecord) bool { load.Lease(i, *x); return true })
	f.Draws(func(i uint32, x *lease.DrawRecord) bool {
		r := *x
		change(&r)
		load.Draw(i, r)
		return true
	})
	f.Pins(func(r *lease.PinRecord) bool { load.Pin(*r); return true })
	f.QueueEntries(func(i uint32, x *lease.QueueRecord) bool { load.QueueEntry(i, *x); return true })
	f.Bookings(func(i uint32, x *lease.BookingRecord) bool { load.Booking(i, *x); return true })
	f.BookedLeases(func(i uint32, x lease.BookedLease) bool { load.BookedLease(i, x); return true })
	load.QueueMarks(f.QueueMarks())
	for _, fence := range f.Fences() {
		load.Fence(fence)
	}
	for _, k := range f.BorrowKeys() {
		load.BorrowKey(*k)
	}
}
