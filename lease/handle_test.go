package lease

import (
	"testing"
	"time"
)

// named is a ledger with some leases and some who wait.
type named struct {
	*Ledger
	t     *testing.T
	index uint64
}

func newNamed(t *testing.T, version uint32, seats int) *named {
	n := &named{Ledger: NewLedger(), t: t}
	if err := n.SetLogVersion(version); err != nil {
		t.Fatal(err)
	}
	n.do(InstallLicense{Licence: License{ID: "L", Vendor: "v", Tenant: "default", Entitlements: []Entitlement{
		{Feature: "cad", Version: "1", Count: seats, Serial: "1", Profile: DefaultProfile},
	}}})
	return n
}

func (n *named) do(c Command) Reply {
	n.t.Helper()
	n.index++
	r := n.Apply(n.index, c)
	if err := n.Check(); err != nil {
		n.t.Fatalf("after %#v: %v", c, err)
	}
	return r
}

// ask asks for a seat, or a place in the queue where none is free.
func (n *named) ask(session int) Reply {
	n.t.Helper()
	return n.do(Checkout{Session: one(session), Items: []Item{{Feature: "cad", Count: 1}}, Wait: time.Hour})
}

// handles are those in sight; each may be there once.
func (n *named) handles() map[Handle]bool {
	n.t.Helper()
	seen := map[Handle]bool{}
	add := func(h Handle) {
		if seen[h] || h < firstHandle {
			n.t.Fatalf("handle %d is there twice, or is none", h)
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
			n.t.Fatalf("handle %d finds %+v, not place %d", p.Handle, found, p.Ticket)
		}
	}
	return seen
}

func TestLeasesAndPlacesHaveHandlesOfOneSeries(t *testing.T) {
	n := newNamed(t, LatestLogVersion, 5)
	for i := range 12 {
		n.ask(i)
	}
	if got := n.handles(); len(got) != 12 {
		t.Errorf("%d handles of 5 leases and 7 places", len(got))
	}
}

// Somebody may still have the list that it stands on.
func TestAHandleThatIsFreeAgainIsNotGivenSoon(t *testing.T) {
	n := newNamed(t, LatestLogVersion, 1)
	given := map[Handle]bool{}
	for range 3000 {
		h := n.ask(1).Leases[0].Handle
		if given[h] {
			t.Fatalf("handle %d is given again after %d others", h, len(given))
		}
		given[h] = true
		n.do(CheckIn{Session: one(1)})
	}
}

// A list from before the change must not mean somebody else's lease.
func TestRaisingTheLogVersionGivesNewHandles(t *testing.T) {
	n := newNamed(t, 1, 5)
	shown := map[Handle]bool{}
	for i := range 150 {
		r := n.ask(i)
		if r.Place != nil {
			shown[Handle(r.Place.Ticket)] = true
		}
		for _, l := range r.Leases {
			if l.Handle != Handle(l.ID&maxSlot) {
				t.Errorf("lease %d has handle %d before the change, the first release has its slot", l.ID, l.Handle)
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
			t.Errorf("%d was on a list for something else", h)
		}
	}
	if len(got) != 150 {
		t.Errorf("%d handles, want 150", len(got))
	}
}

// Leases that are held while the series goes round keep their handles, and it passes them.
func TestTheSeriesPassesHandlesInSight(t *testing.T) {
	n := newNamed(t, LatestLogVersion, 1000)
	for i := range 500 {
		n.ask(i)
	}
	n.Handles = lastHandle - firstHandle - 2 // three are left
	for i := range 300 {
		n.ask(500 + i)
	}
	if got := n.handles(); len(got) != 800 || !got[lastHandle] {
		t.Errorf("%d handles, want 800 with %d among them", len(got), lastHandle)
	}
	if passed := n.Handles - (lastHandle - firstHandle + 1); passed > 2000 {
		t.Errorf("the series went on by %d for 800 handles", passed)
	}
}

func TestManyLeasesHaveALongerSeries(t *testing.T) {
	n := newNamed(t, LatestLogVersion, 1)
	n.Handles, n.leaseIndex.live = lastHandle, MaxLeases
	if h := n.nextHandle(); h <= lastHandle {
		t.Errorf("with %d leases handle %d follows %d", MaxLeases, h, lastHandle)
	}
}
