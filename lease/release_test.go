package lease_test

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestCheckInReleasesOnlyTheLeasesThatItLists(t *testing.T) {
	setup := func(t *testing.T) (w *world, cad, mesh lease.Ref) {
		w = newWorld(t, feature("cad", 1), feature("mesh", 1))
		l := w.must(withItem(checkout(1, "cad", 1), "mesh", 1)).Leases
		return w, l[0].Ref, l[1].Ref
	}
	forge := func(r lease.Ref) lease.Ref { r.Token++; return r }
	bare := func(r lease.Ref) lease.Ref { r.Token = 0; return r }
	for _, c := range []struct {
		name           string
		refs           func(cad, mesh lease.Ref) []lease.Ref
		close          bool
		reason         lease.Reason
		released, lost int
		cad, mesh      int
	}{
		{"nothing named: all", func(_, _ lease.Ref) []lease.Ref { return nil }, false, "", 2, 0, 0, 0},
		{"one", func(c, _ lease.Ref) []lease.Ref { return []lease.Ref{c} }, false, "", 1, 0, 0, 1},
		{"one by id alone", func(_, m lease.Ref) []lease.Ref { return []lease.Ref{bare(m)} }, false, "", 1, 0, 1, 0},
		{"one named twice", func(c, _ lease.Ref) []lease.Ref { return []lease.Ref{c, bare(c), c} }, false, "", 1, 0, 0, 1},
		{"wrong token", func(c, _ lease.Ref) []lease.Ref { return []lease.Ref{forge(c)} }, false, lease.Fenced, 0, 0, 1, 1},
		{"one right, one wrong", func(c, m lease.Ref) []lease.Ref { return []lease.Ref{c, forge(m)} }, false, "", 1, 1, 0, 1},
		{"wrong, then right, of one lease", func(c, _ lease.Ref) []lease.Ref { return []lease.Ref{forge(c), c} }, false, "", 1, 1, 0, 1},
		{"unknown", func(_, _ lease.Ref) []lease.Ref { return []lease.Ref{{ID: 99}} }, false, lease.Fenced, 0, 0, 1, 1},
		{"close releases all leases", func(c, _ lease.Ref) []lease.Ref { return []lease.Ref{c} }, true, "", 2, 0, 0, 0},
		{"close with a wrong token", func(c, _ lease.Ref) []lease.Ref { return []lease.Ref{forge(c)} }, true, "", 2, 1, 0, 0},
		{"too many", func(c, _ lease.Ref) []lease.Ref { return make([]lease.Ref, lease.MaxLeasesPerSession+1) }, false, lease.Invalid, 0, 0, 1, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, cad, mesh := setup(t)
			r := w.do(lease.CheckIn{Session: session(1), Refs: c.refs(cad, mesh), Close: c.close})
			reason := lease.Reason("")
			if r.Refusal != nil {
				reason = r.Refusal.Reason
			}
			if reason != c.reason || len(r.Released) != c.released || len(r.Lost) != c.lost || w.used("cad") != c.cad || w.used("mesh") != c.mesh {
				t.Fatalf("%+v; cad %d, mesh %d", r, w.used("cad"), w.used("mesh"))
			}
		})
	}
}

// A client whose lease was killed cannot check in the lease of the seat's next holder.
func TestFormerSeatHolderCannotCheckInALeaseOfAnotherClient(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	old := w.must(checkout(1, "cad", 1)).Leases[0].Ref
	w.must(lease.Kill{Refs: []lease.Ref{old}})
	next := w.must(checkout(2, "cad", 1)).Leases[0].Ref
	for _, r := range []lease.Ref{old, {ID: old.ID}, next, {ID: next.ID}} {
		w.mustRefuse(lease.Fenced, lease.CheckIn{Session: session(1), Refs: []lease.Ref{r}})
	}
	w.equal("seats", w.used("cad"), 1)
}

func TestCheckInRecordsTheClientsReleaseReason(t *testing.T) {
	for in, want := range map[lease.Release]lease.Release{
		0: lease.ReleasedNormal, lease.ReleasedNormal: lease.ReleasedNormal, lease.ReleasedClientExit: lease.ReleasedClientExit,
		lease.ReleasedByAdmin: lease.ReleasedNormal, // a client may not claim that an administrator released its lease
	} {
		w := newWorld(t, feature("cad", 1))
		w.must(checkout(1, "cad", 1))
		w.TakeEvents()
		r := w.must(lease.CheckIn{Session: session(1), Reason: in})
		w.equal("reason", r.Released[0].Reason, want)
		w.equal("event", w.TakeEvents()[0].Release, want)
		w.equal("leases reported as lost", len(w.must(lease.Renew{Session: session(1)}).Lost), 0)
	}
}

func TestCheckInWithoutLeasesSucceeds(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.equal("released", len(w.must(lease.CheckIn{Session: session(1)}).Released), 0)
	w.mustRefuse(lease.SessionUnknown, lease.CheckIn{Session: session(2)})
}

func TestKillFreesTheSeatImmediatelyAndNotifiesTheHolder(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	a := w.must(checkout(1, "cad", 1)).Leases[0].Ref
	r := w.must(lease.Kill{Refs: []lease.Ref{a, a}, By: "root"})
	if len(r.Released) != 1 || r.Released[0].Reason != lease.ReleasedByAdmin {
		t.Fatalf("%+v", r)
	}
	if _, ok := w.Verify(a); ok {
		t.Fatal("the killed lease still verifies")
	}
	w.must(checkout(2, "cad", 1))
	told := w.must(lease.Renew{Session: session(1), Held: []lease.Ref{a}})
	if len(told.Leases) != 0 || len(told.Lost) != 1 || told.Lost[0].Reason != lease.ReleasedByAdmin {
		t.Fatalf("the heartbeat response is %+v", told)
	}
}

func TestKillingALeaseWithAWrongFencingTokenChangesNothing(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	a := w.must(checkout(1, "cad", 1)).Leases[0].Ref
	for _, r := range []lease.Ref{{ID: a.ID, Token: a.Token + 1}, {ID: a.ID + 1, Token: a.Token}, {}} {
		w.equal("released", len(w.must(lease.Kill{Refs: []lease.Ref{r}}).Released), 0)
	}
	w.equal("by id alone", len(w.must(lease.Kill{Refs: []lease.Ref{{ID: a.ID}}}).Released), 1)
}
