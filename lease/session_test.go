package lease_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestDuplicateRequestTakesEffectOnceAndGetsTheSameResponse(t *testing.T) {
	w := newWorld(t, feature("cad", 5))
	ask := numbered(checkout(1, "cad", 2), 1)
	first := w.must(ask)
	w.wait(30 * time.Second)
	again := w.must(ask)
	if !again.Replayed || again.Leases[0].Ref != first.Leases[0].Ref || again.Session != first.Session {
		t.Fatalf("again: %+v, first: %+v", again, first)
	}
	w.equal("current remaining", again.Leases[0].Remaining, lease.DefaultProfile.Lifespan-30*time.Second)
	w.equal("seats", w.used("cad"), 2)

	give := lease.CheckIn{Session: numberedSession(1, 2)}
	back := w.must(give)
	w.must(checkout(2, "cad", 5)) // session 2 takes all five seats, including those that session 1 released
	again = w.must(give)
	if !again.Replayed || !slices.Equal(again.Released, back.Released) || w.used("cad") != 5 {
		t.Fatalf("again: %+v, first %+v, used %d", again, back, w.used("cad"))
	}
	w.mustRefuse(lease.StaleRequest, ask)
	w.equal("seats", w.used("cad"), 5)
}

func TestReplayedCheckoutReportsLeasesLostInTheMeantime(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	ask := numbered(checkout(1, "cad", 1), 1)
	first := w.must(ask).Leases[0]
	w.must(lease.Kill{Refs: []lease.Ref{first.Ref}})
	w.must(checkout(2, "cad", 1))
	r := w.must(ask)
	if !r.Replayed || len(r.Leases) != 0 || len(r.Lost) != 1 || r.Lost[0] != (lease.Lost{Ref: first.Ref, Feature: "cad", Reason: lease.ReleasedByAdmin}) {
		t.Fatalf("replay: %+v", r)
	}
}

func TestStaleOrReusedSequenceNumbersAreRefused(t *testing.T) {
	w := newWorld(t, feature("cad", 5), feature("mesh", 1))
	w.must(numbered(checkout(1, "cad", 1), 1))
	w.must(numbered(checkout(1, "mesh", 1), 5)) // a session may skip sequence numbers
	for _, c := range []lease.Command{
		numbered(checkout(1, "cad", 1), 4),
		numbered(checkout(1, "cad", 1), 1),
		lease.CheckIn{Session: numberedSession(1, 1)},
		lease.CheckIn{Session: numberedSession(1, 5)}, // a checkout already used sequence number 5
	} {
		w.mustRefuse(lease.StaleRequest, c)
	}
	w.equal("seats", w.used("cad")+w.used("mesh"), 2)
}

func TestDuplicateOfARefusedCheckoutIsNeverGranted(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	for _, ask := range []lease.Checkout{
		// Although the first checkout is refused, it creates session 2, in which the ledger stores the refusal.
		numbered(checkout(2, "cad", 1), 0), numbered(checkout(2, "cad", 1), 1),
		numbered(checkout(2, "cad", 1), 2),
	} {
		w.mustRefuse(lease.NoSeats, ask)
	}
	w.must(lease.CheckIn{Session: session(1)})
	r := w.do(numbered(checkout(2, "cad", 1), 2))
	if r.Refusal == nil || r.Refusal.Reason != lease.NoSeats || !r.Replayed || w.used("cad") != 0 {
		t.Fatalf("late duplicate: %+v", r)
	}
	w.mustRefuse(lease.StaleRequest, numbered(checkout(2, "cad", 1), 1))
	w.must(numbered(checkout(2, "cad", 1), 3))
}

func TestTentativeCheckoutCanBeRetriedWithTheSameSequenceNumber(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	ask := numbered(checkout(2, "cad", 1), 1)
	ask.Tentative = true
	w.mustRefuse(lease.NoSeats, ask)
	sessions, _ := w.Counts()
	w.equal("sessions", sessions, 1)
	w.must(lease.CheckIn{Session: session(1)})
	if r := w.must(ask); r.Replayed || len(r.Leases) != 1 {
		t.Fatalf("tried again: %+v", r)
	}
	final := numbered(checkout(3, "none", 1), 1)
	final.Tentative = true
	w.mustRefuse(lease.NoFeature, final)
	w.equal("a final refusal is remembered", w.do(final).Replayed, true)
}

func TestRestartedClientResumesItsSessionAndLocksOutTheOldProcess(t *testing.T) {
	w := newWorld(t, feature("cad", 2), feature("mesh", 1))
	first := w.must(numbered(checkout(1, "cad", 2), 1)).Leases[0]
	w.must(numbered(checkout(1, "mesh", 1), 2))
	second := session(1)
	second.Incarnation = 2
	r := w.must(lease.Renew{Session: second})
	if len(r.Leases) != 2 || r.Leases[0].Ref != first.Ref || r.Session.Incarnation != 2 {
		t.Fatalf("resumed: %+v", r)
	}
	for _, c := range []lease.Command{
		lease.Renew{Session: session(1)}, numbered(checkout(1, "cad", 2), 3), numbered(checkout(1, "mesh", 1), 2), lease.CheckIn{Session: session(1), Close: true},
	} {
		w.mustRefuse(lease.Fenced, c)
	}
	second.Seq = 1 // sequence numbers restart at 1 when a restarted client resumes its session
	r = w.must(lease.CheckIn{Session: second, Refs: []lease.Ref{first.Ref}})
	if r.Replayed || len(r.Released) != 1 || w.used("cad") != 0 {
		t.Fatalf("first request of the second run: %+v", r)
	}
	current := session(1)
	current.Incarnation = 0
	w.equal("incarnation when the request gives none", w.must(lease.Renew{Session: current}).Session.Incarnation, uint64(2))
}

func TestClosedSessionIsKeptUntilItWouldHaveExpired(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	ask := numbered(checkout(1, "cad", 1), 1)
	w.must(ask)
	w.wait(time.Minute)
	w.must(lease.CheckIn{Session: numberedSession(1, 2), Close: true})
	w.mustRefuse(lease.SessionUnknown, ask) // a late duplicate of the checkout does not reopen the closed session
	w.mustRefuse(lease.SessionUnknown, lease.Renew{Session: session(1)})
	w.mustRefuse(lease.SessionUnknown, lease.CheckIn{Session: session(1)})
	w.equal("seats", w.used("cad"), 0)
	sessions, _ := w.Counts()
	w.equal("live sessions", sessions, 0)
	w.wait(lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace - time.Minute - 1)
	w.equal("due early", w.expireDue(), 0)
	w.wait(1)
	w.equal("forgotten", w.expireDue(), 1)
	w.must(ask)
}

func TestSessionWithAServerGeneratedIDIsDeletedAsSoonAsItCloses(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	c := checkout(1, "cad", 1)
	c.Ephemeral = true
	w.must(c)
	w.must(lease.CheckIn{Session: session(1), Close: true})
	w.equal("due", len(w.Due(10)), 0)
	n := 0
	w.Freeze().Sessions(func(uint32, *lease.SessionRecord) bool { n++; return true })
	w.equal("sessions kept", n, 0)
}

func TestSessionRejectsAWrongSecretOrTenant(t *testing.T) {
	thief := session(1)
	thief.Digest[3]++
	stolen := checkout(1, "cad", 1)
	stolen.Session = thief
	otherTenant := checkout(1, "cad", 1)
	otherTenant.Tenant = "other"
	w := newWorld(t, feature("cad", 2))
	held := w.must(checkout(1, "cad", 1)).Leases[0]
	higher := thief
	higher.Incarnation = 9
	for _, c := range []lease.Command{
		stolen, lease.Renew{Session: thief}, lease.CheckIn{Session: thief, Close: true}, lease.Renew{Session: higher}, otherTenant,
	} {
		w.mustRefuse(lease.Forbidden, c)
	}
	r := w.must(lease.Renew{Session: session(1)})
	w.equal("still held", r.Leases[0].Ref, held.Ref)
	w.must(lease.CheckIn{Session: session(1), Close: true})
	// A caller with the wrong credentials is refused even after the session is closed.
	w.mustRefuse(lease.Forbidden, lease.Renew{Session: thief})
}

func TestExpireSessionIsValidatedAgainWhenItIsApplied(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.mustRefuse(lease.SessionUnknown, lease.ExpireSession{ID: lease.SessionID{9}})
	w.mustRefuse(lease.Fenced, lease.ExpireSession{ID: session(1).ID, Rev: 2}) // the session is not due to expire yet
	w.wait(time.Hour)
	due := w.Due(1)[0].(lease.ExpireSession)
	early := due
	early.Rev--
	w.mustRefuse(lease.Fenced, early)
	w.must(lease.Renew{Session: session(1)})
	w.mustRefuse(lease.Fenced, due) // a heartbeat renewed the session before the expiry command was applied
	w.must(checkout(1, "cad", 1))
	w.wait(time.Hour)
	// The ledger refuses to expire a session that still has a lease.
	w.mustRefuse(lease.Fenced, lease.ExpireSession{ID: session(1).ID, Rev: 4})
}

func TestSequenceNumberOfACheckoutCannotBeReusedForAnotherFeature(t *testing.T) {
	w := newWorld(t, feature("cad", 2), feature("mesh", 2))
	w.must(numbered(checkout(1, "cad", 1), 1))
	w.mustRefuse(lease.StaleRequest, numbered(checkout(1, "mesh", 1), 1))
	w.mustRefuse(lease.StaleRequest, numbered(checkout(1, "cad", 2), 1))
	w.equal("replayed", w.must(numbered(checkout(1, "cad", 1), 1)).Replayed, true)
}

func TestParseSessionIDAcceptsOnlyValidHexIDs(t *testing.T) {
	hex := "00112233445566778899aabbccddeeff"
	for s, ok := range map[string]bool{
		hex: true, strings.ToUpper(hex): true, "00112233-4455-6677-8899-aabbccddeeff": true,
		"": false, hex[1:]: false, hex + "0": false, "g" + hex[1:]: false, strings.Repeat("0", 32): false,
	} {
		id, err := lease.ParseSessionID(s)
		if (err == nil) != ok || ok && id.String() != hex {
			t.Errorf("%q: %v %v", s, id, err)
		}
	}
}
