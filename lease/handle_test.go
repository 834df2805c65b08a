package lease

import (
	"testing"
	"time"
)

// handleLedger wraps a Ledger for tests of handles, the short numbers by which operators refer to leases and queue entries.
type handleLedger struct {
	*Ledger
	t     *testing.T
	index uint64
}

func newHandleLedger(t *testing.T, version uint32, seats int) *handleLedger {
	n := &handleLedger{Ledger: NewLedger(), t: t}
	if err := n.SetLogVersion(version); err != nil {
		t.Fatal(err)
	}
	n.do(InstallLicense{License: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: seats, Serial: "1", Profile: DefaultProfile},
	}}})
	return n
}

func (n *handleLedger) do(c Command) Reply {
	n.t.Helper()
	n.index++
	r := n.Apply(n.index, c)
	if err := n.Check(); err != nil {
		n.t.Fatalf("after %#v: %v", c, err)
	}
	return r
}

// requestSeat checks out a seat, or joins the queue if none is free.
func (n *handleLedger) requestSeat(session int) Reply {
	n.t.Helper()
	return n.do(Checkout{Session: testSession(session), Items: []Item{{Feature: "cad", Count: 1}}, Wait: time.Hour})
}

// handles returns the handles (short numeric IDs) of all leases and queue entries. It checks that each handle is unique and
// can be looked up.
func (n *handleLedger) handles() map[Handle]bool {
	n.t.Helper()
	seen := map[Handle]bool{}
	add := func(h Handle) {
		if seen[h] || h < firstHandle {
			n.t.Fatalf("handle %d is a duplicate or invalid", h)
		}
		seen[h] = true
	}
	leases, _ := n.Leases(Filter{}, 0, 1000)
	for _, l := range leases {
		add(l.Handle)
		if found, _ := n.Leases(Filter{Handle: l.Handle}, 0, 1); len(found) != 1 || found[0].ID != l.ID {
			n.t.Fatalf("handle %d finds %v, not lease %d", l.Handle, found, l.ID)
		}
	}
	for _, p := range n.Queue("", "", 1000) {
		add(p.Handle)
		if found, ok := n.QueueEntryByHandle("default", p.Handle); !ok || found.Ticket != p.Ticket {
			n.t.Fatalf("handle %d finds %+v, not queue entry %d", p.Handle, found, p.Ticket)
		}
	}
	return seen
}

func TestLeaseAndQueueEntryNeverHaveTheSameShortID(t *testing.T) {
	n := newHandleLedger(t, LatestLogVersion, 5)
	for i := range 12 {
		n.requestSeat(i)
	}
	if got := n.handles(); len(got) != 12 {
		t.Errorf("%d handles for 5 leases and 7 queue entries", len(got))
	}
}

// A handle is a lease's short numeric ID. An operator may still be looking at output that shows the handle of an ended lease.
func TestShortIDOfAnEndedLeaseIsNotReusedSoon(t *testing.T) {
	n := newHandleLedger(t, LatestLogVersion, 1)
	given := map[Handle]bool{}
	for range 3000 {
		h := n.requestSeat(1).Leases[0].Handle
		if given[h] {
			t.Fatalf("handle %d is given again after %d others", h, len(given))
		}
		given[h] = true
		n.do(CheckIn{Session: testSession(1)})
	}
}

// A handle (short numeric ID) that an operator saw before the upgrade must not refer to another lease afterward.
func TestUpgradeRenumbersLeasesAndQueueEntries(t *testing.T) {
	n := newHandleLedger(t, 1, 5)
	shown := map[Handle]bool{}
	for i := range 150 {
		r := n.requestSeat(i)
		if r.Place != nil {
			shown[Handle(r.Place.Ticket)] = true
		}
		for _, l := range r.Leases {
			if l.Handle != Handle(l.ID&maxSlot) {
				t.Errorf("lease %d has handle %d before the upgrade, want its slot number as in the first release", l.ID, l.Handle)
			}
			shown[l.Handle] = true
		}
	}
	if err := n.SetLogVersion(LatestLogVersion); err != nil {
		t.Fatal(err)
	}
	got := n.handles()
	for h := range got {
		if shown[h] {
			t.Errorf("handle %d was already in use before the upgrade", h)
		}
	}
	if len(got) != 150 {
		t.Errorf("%d handles, want 150", len(got))
	}
}

// When the counter for handles (short numeric IDs) wraps around, existing leases keep their handles and the counter skips
// those numbers.
func TestShortLeaseIDsSkipNumbersInUseAfterWrappingAround(t *testing.T) {
	n := newHandleLedger(t, LatestLogVersion, 1000)
	for i := range 500 {
		n.requestSeat(i)
	}
	n.Handles = lastHandle - firstHandle - 2 // three handles are left before the counter wraps around
	for i := range 300 {
		n.requestSeat(500 + i)
	}
	if got := n.handles(); len(got) != 800 || !got[lastHandle] {
		t.Errorf("%d handles, want 800 with %d among them", len(got), lastHandle)
	}
	if passed := n.Handles - (lastHandle - firstHandle + 1); passed > 2000 {
		t.Errorf("the sequence advanced by %d for 800 handles", passed)
	}
}

func TestShortLeaseIDsGrowLongerWhenThereAreManyLeases(t *testing.T) {
	n := newHandleLedger(t, LatestLogVersion, 1)
	n.Handles, n.leaseIndex.live = lastHandle, MaxLeases
	if h := n.numbering.next(n.Ledger); h <= lastHandle {
		t.Errorf("with %d leases handle %d follows %d", MaxLeases, h, lastHandle)
	}
}
