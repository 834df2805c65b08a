package lease_test

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

var queueCases = []string{
	"Checkout ok", "Checkout queued", "Checkout no_seats", "Checkout max_reached", "Checkout not_included", "Checkout reserved_for_others",
	"Dequeue ok", "Leave ok", "Borrow ok", "MakeBooking ok", "MakeBooking no_seats", "ExpireBooking ok", "CancelBooking ok",
	"event queued", "event dequeued", "released dequeued", "released linger_over",
}

// queueFeatures are the features with a seat limit in the randomized queue test. The test also has the feature "draft",
// which has no seat limit but costs license tokens ("units").
var queueFeatures = []string{"cad", "mesh", "units"}

// A queueProgram simulates clients that wait, borrow, check in and disappear, and job schedulers that set seats aside. The
// reference model in model_queue_test.go checks each command. No seat is shared.
type queueProgram struct {
	*modelRun
	hasPolicies bool
	last        view
	// ofJobs records for each lease whether its request named a booking (seats that are set aside for a job).
	ofJobs map[lease.ID]bool
	// offers has the leases that were granted to waiting clients that have sent no request since the grant.
	offers map[lease.ID]lease.Event
}

func runQueueProgram(r *proptest.Run) {
	p := &queueProgram{modelRun: newModelRun(r), hasPolicies: r.OneIn(2), ofJobs: map[lease.ID]bool{}, offers: map[lease.ID]lease.Event{}}
	p.apply(lease.RotateBorrowKey{Kid: "k", Seed: [32]byte{1}})
	p.do(p.install())
	for range r.Steps(600) {
		if r.OneIn(2) {
			p.wait(time.Duration(r.IntN(4000)) * time.Millisecond)
		}
		p.do(p.command())
		for _, cmd := range p.ledger.Due(100) {
			p.do(cmd)
		}
		p.checkNothingOverdue()
		if r.OneIn(50) {
			before := viewOf(p.ledger)
			p.reload()
			after := viewOf(p.ledger)
			proptest.Require(reflect.DeepEqual(before.entries, after.entries), "a snapshot changed the queue from %+v to %+v", before.entries, after.entries)
			proptest.Require(reflect.DeepEqual(before.bookings, after.bookings), "a snapshot changed the bookings from %+v to %+v", before.bookings, after.bookings)
		}
	}
}

func (p *queueProgram) install() lease.Command {
	var lines []lease.Entitlement
	for _, name := range queueFeatures {
		line := feature(name, p.Between(2, 5))
		line.Profile = lease.Profiles["ci"]
		line.BorrowHours = 1
		line.Overdraft = 1
		lines = append(lines, line)
	}
	draft := feature("draft", 0)
	draft.Profile = lease.Profiles["ci"]
	draft.Uncounted = true
	draft.Draw = lease.Draw{Of: "units", Cost: draftCost, Per: 1}
	return lease.InstallLicense{License: license("L-1", append(lines, draft)...), Replace: true}
}

func (p *queueProgram) feature() string {
	if p.OneIn(8) {
		return "draft"
	}
	return proptest.Pick(p, queueFeatures...)
}

func (p *queueProgram) booking() string { return fmt.Sprint("job-", p.IntN(3)) }

func (p *queueProgram) checkout(n byte) lease.Checkout {
	cmd := asUser(checkout(n, p.feature(), p.Between(1, 3)), fmt.Sprint("u", n%5), fmt.Sprint("h", n%3))
	if p.OneIn(3) {
		cmd = withItem(cmd, p.feature(), p.Between(1, 2))
	}
	if !p.OneIn(4) {
		cmd.Wait = p.Seconds(1, 60)
	}
	if p.OneIn(4) {
		cmd.Booking = p.booking()
	}
	return cmd
}

func (p *queueProgram) command() lease.Command {
	n := byte(p.Between(1, 12))
	switch x := p.IntN(100); {
	case x < 50:
		return p.checkout(n)
	case x < 62:
		return lease.Renew{Session: session(n)}
	case x < 76:
		return lease.CheckIn{Session: session(n), Close: p.OneIn(4)}
	case x < 82:
		return lease.Leave{Session: session(n)}
	case x < 88:
		return lease.MakeBooking{ID: p.booking(), For: p.Seconds(1, 40), Items: []lease.Item{{Feature: p.feature(), Count: p.Between(1, 2)}}}
	case x < 91:
		return lease.CancelBooking{ID: p.booking()}
	case x < 93:
		return p.install()
	case x < 96:
		cmd := p.checkout(n)
		return lease.Borrow{Session: cmd.Session, Principal: cmd.Principal, Item: cmd.Items[0], For: 20 * time.Second}
	case x < 98 && p.hasPolicies:
		policy := randomPolicy(p.Run, queueFeatures)
		policy.Groups[0].Priority = proptest.Pick(p, 0, 1, -1)
		return lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion}
	}
	return lease.Tick{}
}

func (p *queueProgram) do(cmd lease.Command) {
	p.index++
	reply, events := p.apply(cmd)
	sender := senderOf(cmd)
	maps.DeleteFunc(p.offers, func(_ lease.ID, offer lease.Event) bool { return offer.Session == sender })
	for _, e := range events {
		if e.Kind == lease.Granted && e.Session != sender {
			p.offers[e.Lease.ID] = e
		}
		p.Note("event "+e.Kind.String(), true)
		p.Note("released "+e.Release.String(), e.Kind == lease.Ended)
	}

	step := queueStep{cmd: cmd, reply: reply, events: events, before: p.last, after: viewOf(p.ledger), ofJobs: p.ofJobs}
	p.last = step.after
	for _, err := range step.check() {
		if err != nil { // the error text before the colon names the violated invariant
			invariant, details, _ := strings.Cut(err.Error(), ":")
			proptest.Require(false, invariant+":%s", details)
		}
	}
}

// senderOf returns the session that sent a command, or the zero ID.
func senderOf(cmd lease.Command) lease.SessionID {
	switch c := cmd.(type) {
	case lease.Checkout:
		return c.Session.ID
	case lease.Borrow:
		return c.Session.ID
	case lease.Renew:
		return c.Session.ID
	case lease.CheckIn:
		return c.Session.ID
	case lease.Leave:
		return c.Session.ID
	}
	return lease.SessionID{}
}

// checkNothingOverdue checks that no lease outlasts its grace period, and that a lease granted from the queue lasts only one
// TTL if its client sends no further request.
func (p *queueProgram) checkNothingOverdue() {
	profile := lease.Profiles["ci"]
	for _, l := range p.last.leases {
		offer, offered := p.offers[l.ID]
		proptest.Require(!offered || offer.At.Add(profile.Lifespan) > p.last.now, "lease %d was offered a TTL ago, and has not been accepted", l.ID)
		proptest.Require(l.Deadline.Add(profile.Grace) > p.last.now, "lease %d remains after its grace period", l.ID)
	}
}
