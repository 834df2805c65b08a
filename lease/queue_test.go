package lease_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// waiting makes a checkout wait in the queue for a minute.
func waiting(c lease.Checkout) lease.Checkout {
	c.Wait = time.Minute
	return c
}

// wantQueuedAt applies a checkout and checks that it is queued at the given position.
func (w *world) wantQueuedAt(position int, c lease.Checkout) lease.QueueEntry {
	w.t.Helper()
	r := w.do(c)
	if r.Refusal == nil || r.Refusal.Reason != lease.InQueue || r.Refusal.Final || r.Place == nil {
		w.t.Fatalf("%#v: got %+v, want a queue entry", c, r)
	}
	w.equal("position", r.Place.Position, position)
	return *r.Place
}

// queuedSessions lists the waiting sessions in queue order.
func (w *world) queuedSessions() (out []byte) {
	for _, p := range w.Queue("", "", 1000) {
		out = append(out, p.Session[0])
	}
	return out
}

// holders lists the sessions that hold the feature.
func (w *world) holders(feature string) (out []byte) {
	all, _ := w.Leases(lease.Filter{Feature: feature}, 0, 1000)
	for _, l := range all {
		out = append(out, l.Session[0])
	}
	slices.Sort(out)
	return out
}

func (w *world) wantQueue(want ...byte) {
	w.t.Helper()
	if got := w.queuedSessions(); !slices.Equal(got, want) {
		w.t.Fatalf("the queue is %v, want %v", got, want)
	}
}

func (w *world) wantHolders(feature string, want ...byte) {
	w.t.Helper()
	if got := w.holders(feature); !slices.Equal(got, want) {
		w.t.Fatalf("%s is held by %v, want %v", feature, got, want)
	}
}

func TestQueueIsServedFirstInFirstOut(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
	w.wantQueuedAt(2, waiting(checkout(3, "cad", 1)))
	w.wantQueuedAt(2, waiting(checkout(3, "cad", 1))) // repeating the request keeps the position
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
	w.equal("queued", w.Pools("")[0].Queued, 2)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
	w.wantQueue(3)
	got := w.must(numbered(waiting(checkout(2, "cad", 1)), 1)) // repeating the request returns the lease granted from the queue
	w.equal("leases", len(got.Leases), 1)
	w.equal("replayed", w.must(numbered(waiting(checkout(2, "cad", 1)), 1)).Replayed, true)
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("cad", 3)
	w.wantQueue()
}

func TestNewRequestDoesNotOvertakeAWaiter(t *testing.T) {
	w := newWorld(t, feature("cad", 3))
	w.must(checkout(1, "cad", 2))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 3))) // one seat is free, which is not enough
	w.mustRefuse(lease.NoSeats, checkout(3, "cad", 1))
	w.wantQueuedAt(2, waiting(checkout(4, "cad", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
	w.wantQueue(4)
}

func TestSmallRequestsDoNotStarveALargeOne(t *testing.T) {
	w := newWorld(t, feature("cad", 4))
	for n := byte(1); n <= 4; n++ {
		w.must(checkout(n, "cad", 1))
	}
	w.wantQueuedAt(1, waiting(checkout(9, "cad", 4)))
	for n := byte(1); n <= 4; n++ { // each holder checks in and immediately requests a seat again
		w.must(lease.CheckIn{Session: session(n)})
		if n < 4 {
			w.wantQueuedAt(int(n)+1, waiting(checkout(n, "cad", 1)))
		}
	}
	w.wantHolders("cad", 9)
	w.wantQueue(1, 2, 3)
}

// If a request waits for two features and only one has free seats, the seats that the request needs of that feature are
// kept for it in the meantime. The feature's other seats remain available.
func TestMultiFeatureWaiterGetsAllItemsAtOnceWithoutDeadlock(t *testing.T) {
	w := newWorld(t, feature("cad", 2), feature("mesh", 1))
	w.must(checkout(1, "mesh", 1))
	w.wantQueuedAt(1, waiting(withItem(checkout(2, "cad", 1), "mesh", 1)))
	w.equal("holds nothing meanwhile", w.used("cad"), 0)
	w.must(checkout(3, "cad", 1))
	w.mustRefuse(lease.NoSeats, checkout(4, "cad", 1))
	// Session 5 requests the same two features as the first waiter, in the opposite order.
	w.wantQueuedAt(2, waiting(withItem(checkout(5, "mesh", 1), "cad", 1)))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("mesh", 2)
	w.wantHolders("cad", 2, 3)
	w.wantQueue(5)
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("mesh", 5)
	w.wantHolders("cad", 3, 5)
}

func TestQueueEntryExpiresAtItsDeadline(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1)))
	w.wait(59 * time.Second)
	w.equal("due", len(w.Due(10)), 0)
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 1))) // repeating the request moves its deadline to a minute from now
	w.wait(59 * time.Second)
	w.equal("due", len(w.Due(10)), 0)
	w.wait(time.Second)
	w.TakeEvents()
	w.equal("ended", w.expireDue(), 1)
	w.wantQueue()
	var kinds []string
	for _, e := range w.TakeEvents() {
		kinds = append(kinds, e.Kind.String()+" "+string(e.Reason))
	}
	if !slices.Equal(kinds, []string{"dequeued no_seats", "denied no_seats"}) {
		t.Error(kinds)
	}
}

func TestQueueEntryExpiresIfItsSessionStopsSendingHeartbeats(t *testing.T) {
	w := newWorld(t, feature("cad", 1)) // the TTL and the grace period are 120 s each
	w.must(checkout(1, "cad", 1))
	for _, n := range []byte{2, 3} {
		c := checkout(n, "cad", 1)
		c.Wait = time.Hour
		w.do(c)
	}
	for range 4 {
		w.wait(100 * time.Second)
		w.must(lease.Renew{Session: session(1)})
		w.must(lease.Renew{Session: session(3)})
		w.expireDue()
	}
	w.wantQueue(3)
}

// A session that has borrowed a seat is kept after its heartbeats stop, but its queue entry must still expire.
func TestQueueEntryOfASilentSessionExpiresDespiteABorrowedSeat(t *testing.T) {
	w := newBorrowWorld(t, borrowable("van", 1, 168), feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.must(borrow(2, "van", 24*time.Hour))
	c := checkout(2, "cad", 1)
	c.Wait = time.Hour
	w.wantQueuedAt(1, c)
	for range 3 {
		w.wait(100 * time.Second)
		w.must(lease.Renew{Session: session(1)})
		w.expireDue()
	}
	w.wantQueue()
	w.wantHolders("van", 2)
}

func TestLeaseGrantedFromTheQueueExpiresAfterOneTTLUnlessTheClientAcceptsIt(t *testing.T) {
	w := newWorld(t, feature("cad", 1)) // the TTL and the grace period are 120 s each
	w.must(checkout(1, "cad", 1))
	for n := byte(2); n <= 4; n++ {
		c := checkout(n, "cad", 1)
		c.Wait = time.Hour
		w.do(c)
	}
	w.TakeEvents()
	w.must(lease.CheckIn{Session: session(1)})
	w.wait(119 * time.Second)
	w.expireDue()
	w.wantHolders("cad", 2)
	w.wait(time.Second)
	w.must(lease.Renew{Session: session(3)})
	w.equal("reclaimed", w.expireDue(), 1)
	w.wantHolders("cad", 3)
	var why []lease.Release
	for _, e := range w.TakeEvents() {
		if e.Kind == lease.Ended {
			why = append(why, e.Release)
		}
	}
	if !slices.Equal(why, []lease.Release{lease.ReleasedNormal, lease.ReleasedDequeued}) {
		t.Error(why)
	}
	// The heartbeat accepts the lease that was granted from the queue, which then has a full TTL and grace period.
	w.must(lease.Renew{Session: session(3)})
	w.wait(239 * time.Second)
	w.expireDue()
	w.wantHolders("cad", 3)
}

func TestClientCanWithdrawItsQueuedRequest(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(checkout(1, "cad", 2))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 2)))
	w.wantQueuedAt(2, waiting(checkout(3, "cad", 1)))
	w.wantQueuedAt(3, waiting(checkout(4, "cad", 1)))
	w.must(lease.Leave{Session: session(3)})
	w.wantQueue(2, 4)
	// Repeating a queued request without a wait time is a last attempt, and removes the request from the queue.
	w.mustRefuse(lease.NoSeats, checkout(4, "cad", 1))
	w.wantQueue(2)
	w.wantQueuedAt(2, waiting(checkout(4, "cad", 1)))
	w.must(lease.CheckIn{Session: session(2), Close: true})
	w.wantQueue(4)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 4)
	w.must(lease.Leave{Session: session(4)}) // leaving the queue also releases the seat that was granted in the meantime
	w.wantHolders("cad")
}

func TestLicenseChangeServesWaitersAndDropsUnlicensedOnes(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "mesh", 1))
	w.wantQueuedAt(1, waiting(checkout(3, "cad", 1)))
	w.wantQueuedAt(1, waiting(checkout(4, "mesh", 1)))
	w.must(lease.InstallLicense{Replace: true, License: license("L-1", feature("cad", 2))})
	w.wantHolders("cad", 1, 3)
	w.wantQueue() // the request for mesh was dropped, because mesh is no longer licensed
	w.mustRefuse(lease.NoFeature, waiting(checkout(4, "mesh", 1)))
}

func TestQueueIsOrderedByGroupPriority(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{
		{Name: "vip", Members: []string{"zoe"}, Priority: 5}, {Name: "late", Members: []string{"bob"}, Priority: -1}}}})
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, waiting(asUser(checkout(2, "cad", 1), "bob", "ws")))
	w.wantQueuedAt(1, waiting(asUser(checkout(3, "cad", 1), "ann", "ws")))
	w.wantQueuedAt(1, waiting(asUser(checkout(4, "cad", 1), "zoe", "ws")))
	w.wantQueuedAt(3, waiting(asUser(checkout(5, "cad", 1), "eve", "ws")))
	w.wantQueue(4, 3, 5, 2)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 4)
}

// A request that can never be granted is refused immediately, not when the first seat becomes free.
func TestRequestThatCanNeverBeGrantedIsNotQueued(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleExclude, "mesh", user("ann"), 0)}}, feature("cad", 1), feature("mesh", 1))
	w.must(checkout(1, "cad", 1))
	w.mustRefuse(lease.NoFeature, waiting(withItem(checkout(2, "cad", 1), "mseh", 1)))
	w.wantQueuedAt(1, waiting(asUser(checkout(3, "cad", 1), "ann", "ws")))
	// The request names Bob, but session 3 still belongs to Ann, who is excluded from mesh.
	w.mustRefuse(lease.Excluded, waiting(withItem(asUser(checkout(3, "cad", 1), "bob", "ws"), "mesh", 1)))
	w.wantQueue(3)
}

// If a waiting request becomes impossible to grant, the Denied event names the refused item.
func TestDenialOfAQueuedRequestNamesTheRefusedFeature(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, waiting(withItem(asUser(checkout(2, "cad", 1), "bob", "ws"), "mesh", 1)))
	w.TakeEvents()
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{rule(lease.RuleExclude, "mesh", user("bob"), 0)}}})
	w.wantQueue()
	denied := slices.DeleteFunc(w.TakeEvents(), func(e lease.Event) bool { return e.Kind != lease.Denied })
	if len(denied) != 1 || denied[0].Feature != "mesh" || denied[0].Reason != lease.Excluded {
		t.Fatalf("%+v", denied)
	}
}

// A ledger that was loaded from a snapshot must emit the same events in the same order as the original, even if a
// session's queue entries have different priorities.
func TestRequestsLeaveTheQueueInTheSameOrderAfterASnapshotIsLoaded(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(withItem(checkout(1, "cad", 1), "mesh", 1))
	w.wantQueuedAt(1, waiting(asUser(checkout(2, "cad", 1), "ann", "ws")))
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{{Name: "vip", Members: []string{"ann"}, Priority: 5}}}})
	w.wantQueuedAt(1, waiting(asUser(checkout(2, "mesh", 1), "ann", "ws")))
	other, err := reloaded(w.Ledger)
	if err != nil {
		t.Fatal(err)
	}
	w.TakeEvents()
	w.must(lease.Leave{Session: session(2)})
	other.Apply(w.index, lease.Leave{Session: session(2)})
	w.equal("events", fmt.Sprint(other.TakeEvents()), fmt.Sprint(w.TakeEvents()))
}

// A free seat that is reserved for a waiter goes to that waiter. Earlier waiters can neither take nor block the seat.
func TestWaiterGetsItsReservedSeatAheadOfEarlierWaiters(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "cad", 1))
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{
		{Kind: lease.RuleReserve, Feature: "cad", Who: lease.Subject{Type: lease.SubjectUser, Name: "zoe"}, Seats: 1}}}})
	w.wantQueuedAt(1, waiting(asUser(checkout(3, "cad", 1), "ann", "ws")))
	w.wantQueuedAt(2, waiting(asUser(checkout(4, "cad", 1), "zoe", "ws")))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2, 4)
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("cad", 3, 4)
}

// A waiter that is blocked by its own cap is overtaken by other waiters, but keeps its queue entry.
func TestWaiterBlockedByItsCapDoesNotBlockOthers(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{
		{Kind: lease.RuleMax, Feature: "cad", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}, Seats: 1}}}})
	w.must(checkout(1, "cad", 1))
	w.must(checkout(2, "cad", 1))
	w.wantQueuedAt(1, waiting(asUser(checkout(3, "cad", 1), "ann", "ws1")))
	w.wantQueuedAt(2, waiting(asUser(checkout(4, "cad", 1), "ann", "ws2")))
	w.wantQueuedAt(3, waiting(asUser(checkout(5, "cad", 1), "bob", "ws")))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("cad", 3, 5)
	w.wantQueue(4)
	w.must(lease.CheckIn{Session: session(3)})
	w.wantHolders("cad", 4, 5)
}

// A cap counts all versions of a feature, so a waiter at its cap is served when its user releases a seat of another version.
func TestCappedWaiterIsServedWhenAnotherVersionIsReleased(t *testing.T) {
	newer := feature("cad", 1)
	newer.Version, newer.Serial = "2027.0", "newer"
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 1)}}, feature("cad", 1), newer)
	ask := func(n byte, user, version string) lease.Checkout {
		c := asUser(checkout(n, "cad", 1), user, "ws")
		c.Items[0].Version = version
		return c
	}
	w.must(ask(1, "bob", "2027.0"))
	w.wantQueuedAt(1, waiting(ask(2, "ann", "2027.0")))
	w.must(ask(3, "ann", ""))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 3) // session 2 keeps waiting, because session 3 has the same user, who is now at the seat cap
	w.must(lease.CheckIn{Session: session(3)})
	w.wantHolders("cad", 2)
}

func TestTheQueueIsBounded(t *testing.T) {
	w := newWorld(t, feature("cad", 1), feature("mesh", 1))
	w.must(checkout(1, "cad", 1))
	w.must(checkout(1, "mesh", 1))
	apply := func(c lease.Checkout) lease.Reply { w.index++; return w.Apply(w.index, c) }
	wide := func(n int, feature string) lease.Checkout {
		c := waiting(checkout(1, feature, 1))
		c.Session.ID = lease.SessionID{200, byte(n >> 8), byte(n)}
		return c
	}
	for n := range lease.MaxQueue {
		if r := apply(wide(n, "cad")); r.Refusal.Reason != lease.InQueue {
			t.Fatal(n, r.Refusal)
		}
	}
	if r := apply(wide(lease.MaxQueue, "cad")); r.Refusal.Reason != lease.Overloaded || r.Refusal.Final {
		t.Error(r.Refusal)
	}
	if err := w.Check(); err != nil {
		t.Fatal(err)
	}
	w.equal("queue entries", w.QueueCounts(), lease.MaxQueue)
	// The number of queue entries per session is also limited.
	c := waiting(checkout(3, "mesh", 1))
	for n := range lease.MaxQueueEntriesPerSession {
		c.Items = slices.Clone(c.Items)
		c.Items[0].Version = "1." + string(rune('0'+n%10)) + string(rune('0'+n/10))
		w.do(c)
	}
	c.Items = slices.Clone(c.Items)
	c.Items[0].Version = "2"
	w.mustRefuse(lease.Overloaded, c)
}

// One command serves a bounded number of waiters, even if seats are free for all of them. The next command continues the
// work, even on a ledger that was loaded from a snapshot.
func TestOneCommandServesABoundedNumberOfWaiters(t *testing.T) {
	const places = 48
	seats := func(n int) (ents []lease.Entitlement) {
		for _, it := range manyItems(lease.MaxItems, 0) {
			ents = append(ents, feature(it.Feature, n))
		}
		return ents
	}
	w := newWorld(t, seats(1)...)
	for n := range places + 1 {
		c := nthCheckout(n)
		c.Items, c.Wait = manyItems(lease.MaxItems, 0), time.Hour
		w.Apply(1, c)
	}
	w.equal("waiting", w.QueueCounts(), places)
	w.must(lease.InstallLicense{Replace: true, License: license("L-1", seats(places+1)...)})
	if n := w.QueueCounts(); n == 0 || n == places {
		t.Fatalf("%d of %d are still waiting", n, places)
	}
	other, err := reloaded(w.Ledger)
	if err != nil {
		t.Fatal(err)
	}
	w.must(lease.Tick{})
	w.equal("waiting", w.QueueCounts(), 0)
	other.Apply(w.index, lease.Tick{})
	w.equal("waiting in the reloaded ledger", other.QueueCounts(), 0)
}

func TestReconnectingClientKeepsItsQueuePosition(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, numbered(waiting(checkout(2, "cad", 1)), 1))
	w.wantQueuedAt(2, numbered(waiting(checkout(3, "cad", 1)), 1))
	w.wantQueuedAt(1, numbered(waiting(checkout(2, "cad", 1)), 1)) // the client reconnects and resends its queued request
	again := waiting(checkout(2, "cad", 1))
	again.Session.Incarnation, again.Session.Seq = 2, 1 // the program has restarted
	w.wantQueuedAt(1, again)
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
}

// A request that fits only with the overdraft keeps its queue entry when the ledger is loaded from a snapshot.
func TestWaiterThatNeedsTheOverdraftSurvivesASnapshot(t *testing.T) {
	e := feature("cad", 2)
	e.Overdraft = 1
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMaxOverdraft, "cad", lease.Subject{}, 1)}}, e)
	w.must(checkout(1, "cad", 1))
	w.wantQueuedAt(1, waiting(checkout(2, "cad", 3)))
	twin, err := reloaded(w.Ledger)
	if err != nil {
		t.Fatal(err)
	}
	w.Ledger = twin
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2)
}

func TestSessionCreatedForOneRequestIsRemovedWhenTheRequestLeavesTheQueue(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	c := waiting(checkout(2, "cad", 1))
	c.Ephemeral = true
	w.wantQueuedAt(1, c)
	c.Wait = 0
	w.mustRefuse(lease.NoSeats, c)
	sessions, _ := w.Counts()
	w.equal("sessions", sessions, 1)
}

// A waiter that can share a seat, or reuse its own lingering seat, needs no free seat. It is served even if earlier
// waiters are still waiting for one.
func TestWaiterThatCanShareOrReuseASeatOvertakesEarlierWaiters(t *testing.T) {
	w := newWorld(t, shared("cad", 1, 2))
	w.must(asUser(checkout(1, "cad", 1), "bob", "ws"))
	for n, user := range []string{"ann", "eve", "ann", "ann"} {
		w.wantQueuedAt(n+1, waiting(asUser(checkout(byte(n+2), "cad", 1), user, "ws")))
	}
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 2, 4)
	w.must(lease.CheckIn{Session: session(2)})
	w.wantHolders("cad", 4, 5) // the seat can be shared by two sessions, so session 5 takes the place of session 2
	w.wantQueue(3)

	suite := shared("office", 1, 2)
	suite.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "text", Count: 1}, {Feature: "draw", Count: 1}}}
	w = newWorld(t, suite)
	w.must(asUser(checkout(1, "text", 1), "bob", "ws"))
	w.wantQueuedAt(1, waiting(asUser(checkout(2, "text", 1), "ann", "ws")))
	w.wantQueuedAt(2, waiting(asUser(checkout(3, "draw", 1), "ann", "ws")))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("text", 2)
	w.wantHolders("draw", 3) // Ann's sessions 2 and 3 share one seat of the suite

	byUser := shared("cad", 1, 2)
	byUser.Share.By = lease.MaskUser
	w = newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleReserve, "cad", lease.Subject{Type: lease.SubjectHost, Name: "big"}, 1)}}, byUser)
	w.wantQueuedAt(1, waiting(asUser(checkout(1, "cad", 1), "ann", "ws")))
	w.must(asUser(checkout(2, "cad", 1), "ann", "big"))
	w.wantHolders("cad", 1, 2)

	w = newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{timeRule(lease.RuleLinger, "cad", lease.Subject{}, time.Minute)}}, feature("cad", 1))
	w.must(asUser(checkout(1, "cad", 1), "ann", "ws"))
	w.wantQueuedAt(1, waiting(asUser(checkout(2, "cad", 1), "bob", "ws")))
	w.wantQueuedAt(2, waiting(asUser(checkout(3, "cad", 1), "ann", "ws")))
	w.must(lease.CheckIn{Session: session(1)})
	w.wantHolders("cad", 3)
	w.wantQueue(2)
}

func TestAnOperatorCancelsAWaiter(t *testing.T) {
	w := newWorld(t, feature("cad", 2))
	w.must(checkout(1, "cad", 1))
	large := waiting(checkout(2, "cad", 2))
	place := w.wantQueuedAt(1, numbered(large, 1))
	w.wantQueuedAt(2, waiting(checkout(3, "cad", 1)))

	w.mustRefuse(lease.Invalid, lease.CancelWaiter{Tenant: "lab", Handle: place.Handle})
	w.must(lease.CancelWaiter{Handle: place.Handle})
	w.wantHolders("cad", 1, 3)
	w.wantQueue()
	w.mustRefuse(lease.Invalid, lease.CancelWaiter{Handle: place.Handle})

	// After an operator has canceled a waiting request, the client repeats it, first without a sequence number and then
	// with one. The repeats are refused, but the client may queue again later.
	w.Ledger = w.backup()
	for _, seq := range []uint64{0, 0, 2, 2} {
		if r := w.do(numbered(large, seq)).Refusal; r == nil || r.Reason != lease.NoSeats || !r.Final {
			t.Fatalf("request %d: got %+v, want a final refusal", seq, r)
		}
	}
	w.wantQueuedAt(1, numbered(large, 3))
}
