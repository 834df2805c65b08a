package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// If a session checks in a feature that its own queued request also needs, the freed seats are kept for that request, ahead
// of all later requests. So are the license tokens that pay for the feature.
func TestSeatsThatASessionChecksInAreKeptForItsOwnQueuedRequest(t *testing.T) {
	draft := feature("draft", 0)
	draft.Uncounted, draft.Draw = true, lease.Draw{Of: "units", Cost: 2, Per: 1}
	w := newWorld(t, feature("units", 2), draft, feature("mesh", 1))
	w.must(checkout(1, "mesh", 1))
	w.must(checkout(2, "draft", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(2, "draft", 1), "mesh", 1)))
	w.wantQueuedAt(1, waiting(checkout(3, "units", 2)))
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("units")
	w.wantQueue(2, 3)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("draft", 2)
	w.wantHolders("mesh", 2)
	w.wantQueue(3)
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("units", 3)
	w.wantQueue()
}

// If a session gets one item of its queued request through another request, the queue entry is served as soon as its other
// items are free.
func TestQueuedRequestDoesNotWaitForFeaturesThatItsSessionAlreadyHolds(t *testing.T) {
	for _, taken := range []bool{false, true} {
		w := newWorld(t, feature("cad", 1), feature("mesh", 1))
		w.must(checkout(1, "cad", 1))
		if taken {
			w.must(checkout(3, "mesh", 1))
		}
		w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
		w.wantQueuedAt(2, waiting(withItem(checkout(2, "cad", 1), "mesh", 1)))
		w.must(lease.CheckIn{Session: session(1)})
		w.wantHolders("cad", 2)
		if taken {
			w.wantHolders("mesh", 3)
			w.must(lease.CheckIn{Session: session(3)})
		}
		w.wantHolders("mesh", 2)
		w.wantQueue()
	}
}

// Free seats are kept for a waiter only in pools that are large enough for its request. Free seats in smaller pools remain
// available to other requests.
func TestWaiterDoesNotBlockSeatsOfAPoolThatIsTooSmallForItsRequest(t *testing.T) {
	small, large := feature("cad", 2), feature("cad", 3)
	small.Version, large.Version = "1.0", "2.0"
	w := newWorld(t, small, large)
	taken := checkout(1, "cad", 1)
	taken.Items[0].Version = "2.0"
	w.must(taken)
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 3)))
	w.equal("version", w.must(checkout(3, "cad", 2)).Leases[0].Version, "1.0")
	w.mustRefuse(lease.NoSeats, checkout(4, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2, 3)
}

// Expired queue entries are removed before a request is denied. A client that repeats its own request keeps its entry,
// even if the entry has expired.
func TestExpiredQueueEntryDoesNotBlockOtherRequests(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(checkout(1, "cad", 1))
	large := checkout(2, "cad", 2)
	large.Wait = 5 * time.Second
	place := w.wantQueuedAt(1, large)
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
	w.wait(6 * time.Second)
	w.equal("ticket of the repeated request", w.wantQueuedAt(1, large).Ticket, place.Ticket)
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
	w.wait(6 * time.Second)
	w.must(checkout(3, "cad", 1))
	w.wantQueue()
}

// A seat that is granted from the queue expires after one TTL unless the client accepts it. Neither a batched heartbeat nor a
// check-in of another lease counts as accepting, because the client does not know about the seat yet.
func TestOfferedLeaseStillExpiresAfterACheckInOrABatchedHeartbeat(t *testing.T) {
	for _, c := range []struct {
		name string
		cmd  func(held lease.Ref) lease.CheckIn
		want lease.Reason
	}{
		{"of another lease", func(held lease.Ref) lease.CheckIn { return lease.CheckIn{Session: session(2), Refs: []lease.Ref{held}} }, ""},
		{"of a lost lease", func(lease.Ref) lease.CheckIn {
			return lease.CheckIn{Session: session(2), Refs: []lease.Ref{{ID: 1 << 30, Token: 1}}}
		}, lease.Fenced},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, feature("cad", 1), feature("mesh", 1))
			w.must(checkout(1, "cad", 1))
			held := w.must(checkout(2, "mesh", 1)).Leases[0]
			w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
			w.wait(50 * time.Second)
			w.must(lease.CheckIn{Session: session(1)})
			w.wantHolders("cad", 2)
			if r := w.do(c.cmd(held.Ref)).Refusal; (r == nil) != (c.want == "") || r != nil && r.Reason != c.want {
				t.Fatal(r)
			}
			ref := session(2)
			r := w.must(lease.RenewMany{Sessions: []lease.Heartbeat{{ID: ref.ID, Digest: ref.Digest, Incarnation: 1}}})
			w.equal("news", r.Renewed[0].News, true)
			w.wait(120 * time.Second)
			w.expireDue()
			w.wantHolders("cad")
		})
	}
}

func TestCheckingInAllLeasesAlsoReleasesALeaseJustGrantedFromTheQueue(t *testing.T) {
	for _, end := range []bool{false, true} {
		w := newWorld(t, feature("cad", 1))
		w.must(checkout(1, "cad", 1))
		w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
		w.must(lease.CheckIn{Session: session(1)})
		w.wantHolders("cad", 2)
		w.must(lease.CheckIn{Session: session(2), Close: end})
		w.wantHolders("cad")
	}
}
