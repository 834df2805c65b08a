package generator

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// MirrorName is the name of the mirror that reports on a Server.
	MirrorName = "old"
	// ReleasedMirrorName is the name of a mirror of an earlier release, which reserves seats of installed licenses.
	ReleasedMirrorName = "released"
	// StaleAfter is the age at which the reports of that mirror become stale.
	StaleAfter = 3 * time.Minute
)

// A Server simulates the third-party license servers of one mirror. They have the features "cad" and "fem". The
// seats of "fem" are described by an installed license, if there is one. The zero value has no pools.
type Server struct {
	// Pools has the last state of each pool. The field Begun lists all of its checkouts.
	Pools     map[lease.ExternalKey]*lease.ExternalChange
	checkouts uint64
}

// Change makes a random change to one pool, and returns the report about it.
func (s *Server) Change(r *proptest.Run) lease.ExternalChange {
	if s.Pools == nil {
		s.Pools = map[lease.ExternalKey]*lease.ExternalChange{}
	}
	key := lease.ExternalKey{Server: proptest.Pick(r, "s1", "s1", "s2"), Vendor: "acme", Feature: proptest.Pick(r, "cad", "fem"), Version: proptest.Pick(r, "", "", "2")}
	otherVersion := key
	otherVersion.Version = proptest.Pick(r, "", "2")
	change := lease.ExternalChange{ExternalKey: key}
	old := s.Pools[key]
	if old == nil && s.Pools[otherVersion] != nil { // the pool is renamed
		change.Was = otherVersion
		old = s.Pools[otherVersion]
		delete(s.Pools, otherVersion)
	} else if old != nil && r.OneIn(8) {
		change.Presence = proptest.Pick(r, lease.PoolMissing, lease.PoolRemoved)
		old.Presence = change.Presence
		if change.Presence == lease.PoolRemoved {
			delete(s.Pools, key)
		}
		return change
	}

	change.ExternalFacts = lease.ExternalFacts{
		Total: proptest.Pick(r, 3, 6, 6, 6, lease.UnknownTotal), Headroom: proptest.Pick(r, 0, 0, 1),
		Highest: proptest.Pick(r, "", "1", "2"), UseLicense: key.Feature == "fem",
	}
	if r.OneIn(4) {
		change.Ends = []lease.ExternalEnd{{Seats: 2, At: Launch + lease.Date(r.Seconds(60, 6000).Milliseconds()), Zone: 60}}
	}
	if r.OneIn(4) {
		change.Queue = []lease.ExternalWaiter{{User: "eve", Host: "h3", Version: "1", Count: 1}}
	}
	for range r.IntN(3) {
		change.Reservations = append(change.Reservations, lease.ExternalReservation{For: proptest.Pick(r, lease.Subject{}, Subject(r), Subject(r)), Seats: r.IntN(3)})
	}
	state := change
	if old != nil {
		for _, checkout := range old.Begun {
			if r.OneIn(3) {
				change.Ended = append(change.Ended, checkout.ID)
			} else {
				state.Begun = append(state.Begun, checkout)
			}
		}
	}
	for range r.IntN(3) {
		s.checkouts++
		change.Begun = append(change.Begun, externalCheckout(r, s.checkouts))
	}
	state.Begun = append(state.Begun, change.Begun...)
	s.Pools[key] = &state
	return change
}

// externalCheckout returns a line of a report. Only some servers report the details.
func externalCheckout(r *proptest.Run, id uint64) lease.ExternalCheckout {
	who := Person(r)
	checkout := lease.ExternalCheckout{ID: id, User: who.User, Host: who.Host, Count: r.Between(1, 2)}
	if r.OneIn(3) {
		checkout.Display = ":0"
		checkout.Version = "1"
		checkout.PoolVersion = proptest.Pick(r, "1", "2")
		checkout.Start = Launch
		checkout.Linger = r.OneIn(3)
	}
	return checkout
}

// A mirror is the process that reports on a Server.
type mirror struct {
	server          Server
	claim, revision uint64
}

// reportMirror sends one report. If the ledger refuses it, the mirror starts again with a new claim.
func (g *Generator) reportMirror() {
	t := g.tenant()
	if t.mirror == nil {
		replies := g.propose(lease.ClaimMirror{Tenant: t.name, Name: MirrorName, Process: "p", StaleAfter: StaleAfter, AnyHost: g.r.OneIn(4), HasReport: true, By: "root"})
		if len(replies) == 0 {
			return
		}
		t.mirror = &mirror{claim: replies[0].Claim}
	}
	m := t.mirror
	cmd := lease.UpdateMirror{Tenant: t.name, Name: MirrorName, Claim: m.claim, Revision: m.revision, Pools: []lease.ExternalChange{m.server.Change(g.r)}}
	cmd.Complete = !g.r.OneIn(8)
	cmd.ReportAge = proptest.Pick(g.r, 0, 0, 5*time.Second)
	cmd.Resign = g.r.OneIn(20)
	if g.r.OneIn(8) {
		cmd.Problems = []lease.MirrorProblem{{Key: "fetch", Text: "the server did not respond"}}
	}
	replies := g.propose(cmd)
	m.revision++
	if len(replies) == 0 || replies[0].Refusal != nil {
		t.mirror = nil
	}
}

// reserveForMirror is the command that mirrors of earlier releases cause.
func (g *Generator) reserveForMirror(t *tenant) lease.Command {
	return lease.ReserveForMirror{Tenant: t.name, Name: ReleasedMirrorName, Seats: []lease.ReservedSeats{{Feature: "cad", Count: g.r.IntN(3)}}, By: "root"}
}

// noteMirrorStatus is how mirrors of earlier releases report that they are running.
func (g *Generator) noteMirrorStatus(t *tenant) lease.Command {
	status := fmt.Sprintf(`{"active":"p","report_age_ns":%d}`, g.r.Seconds(0, 10))
	return lease.SetNote{Note: lease.Note{Tenant: t.name, Key: "mirror/" + ReleasedMirrorName, Text: status}, Keep: lease.MaxNoteTime}
}

func (g *Generator) removeMirror(t *tenant) lease.Command {
	return lease.RemoveMirror{Tenant: t.name, Name: proptest.Pick(g.r, MirrorName, ReleasedMirrorName), By: "root"}
}
