package invariants

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// These scopes select which kinds of commands and faults the random generator may produce. A property test with a wider scope can
// check fewer invariants.
const (
	// accountScope is limited to the random scenarios in which the tests can track who holds each seat (account_test.go).
	accountScope = generator.LateExpiry | generator.Editions | generator.Lifecycle | generator.Mirrors
	// listingScope adds changing license terms, all policy rules, named users, faulty clients and disasters to the random
	// scenarios of accountScope.
	listingScope = accountScope | generator.ChangingTerms | generator.AllRules | generator.FaultyClients | generator.Disasters | generator.NamedUsers
)

// generatedCases lists the outcomes that every property test in this file must reach at least once.
var generatedCases = []string{
	"Checkout ok", "Borrow ok", "RenewBorrow ok", "ReturnEarly ok", "RevokeBorrow ok", "Kill ok", "CheckIn ok", "Renew ok", "Leave ok",
	"CancelWaiter ok", "MakeBooking ok", "HoldBooking ok", "CancelBooking ok", "RemoveLicense ok",
	"replayed", "partial checkout", "served from the queue",
}

var mixtureCases = slices.Concat(generatedCases, []string{
	"shared seat", "lingering seat reused", "restore with bookings", "restore with borrowed seats", "restore forgets a lease",
	"second signature", "revocation", "InstallLicense forbidden", "seat of an accepted key", "seat of a bound license",
	"lease ends with its license", "seat moves to a renewal", "UpdateMirror ok", "denial names a rule",
})

// mixture is a property test that runs random commands in two tenants. After each command, it checks the response, the events and
// the listed leases and pools for violations such as granting more seats than are licensed.
//
// Its programs have two vendors, the queue, bookings that can shrink, borrowing, license tokens, suites, mirrors and restores.
// Licenses can have variants, several signatures and a cluster binding, and can be final, revoked, superseded or end-at-expiry.
// Requests can accept only some licenses, and rules can select some pools. A feature's terms never change.
//
// The checks of the account and of listings must hold. A restore must keep current bookings and borrow tokens, and must not
// revive any that have ended.
func mixture(r *run) {
	c := r.newClusterWith(accountChecks | listingChecks)
	c.observe = r.noteResult
	g := generator.New(r.Run, c, accountScope|r.spellings(), generator.Tenants...)
	for range r.Steps(400) {
		g.Step()
	}
}

var listingCases = slices.Concat(generatedCases, []string{
	"RenewMany ok", "RenewAt ok", "Expire ok", "ExpireSession ok", "Dequeue ok", "ExpireBooking ok", "InstallLicense ok", "ApplyPolicy ok",
	"Restore ok", "Fence ok", "FenceLostGrants ok", "Expire fenced", "Renew fenced", "Checkout forbidden", "Checkout stale_request",
	"Checkout no_seats", "Checkout no_feature", "Checkout license_expired", "Checkout too_many_requested",
	"Borrow no_seats", "Borrow borrow_none_left", "Borrow borrow_too_long", "RenewBorrow borrow_off",
	"restore of another cluster's backup", "preview compared", "duplicate request", "outdated request",
})

// listings is a property test that runs random commands, and compares the listed leases, pools and queue before and after each
// one. At the end, all clients disappear, and no seat or session may leak.
//
// Beyond the commands of mixture, its programs have changing terms, all policy rules, faulty clients and recoveries.
func listings(r *run) {
	c := r.newClusterWith(consistencyChecks | listingChecks)
	c.observe = r.noteResult
	g := generator.New(r.Run, c, listingScope|r.spellings(), generator.Tenants...)
	for range r.Steps(300) {
		g.Step()
	}
	checkNothingLeaks(c)
}

var purchaseCases = slices.Concat(generatedCases, []string{"last seat of a product", "seat is traded in"})

// purchases is like listings, but each program concentrates on a customer who has made several purchases from one vendor. It
// also compares each grant with what the licenses sell.
//
// A program has one of five situations: grace days beside a renewal, suites and license tokens beside separate seats, overdraft
// in several pools, renewals to later versions, or several editions. No grant, including one from the queue or a booking, may
// take more seats of a product than are sold.
func purchases(r *run) {
	c := r.newClusterWith(consistencyChecks | listingChecks)
	products := &productChecker{cluster: c, before: c.listings.last}
	c.observe = func(s result) {
		r.noteResult(s)
		products.check(s)
	}
	scope := pick(r, purchaseSubjects...) | generator.LateExpiry | generator.Editions | generator.Lifecycle | r.spellings()
	scope |= pick(r, 0, generator.ChangingTerms|generator.AllRules|generator.NamedUsers)
	g := generator.New(r.Run, c, scope, generator.Tenants...)
	for range r.Steps(200) {
		g.Step()
	}
	checkNothingLeaks(c)
}

var purchaseSubjects = []generator.Scope{
	generator.GraceRenewals, generator.SeparateSeats, generator.SeparateSeats, generator.Overdrafts, generator.LaterVersions, generator.SeveralEditions,
}

var replicaCases = slices.Concat(generatedCases, []string{"RaiseVersion ok", "Restore ok", "UpdateMirror ok"})

// replicas runs the widest range of random commands, and checks only that the state is consistent and that replicas agree. Some
// runs start with an earlier log version.
//
// Beyond the commands of listings, its programs have colliding names, wrong clocks and malformed commands. A restored replica
// must derive the same indexes, listings and previews. Queries, snapshots in progress and the batching of commands must change no
// result.
func replicas(r *run) {
	version := r.version
	if r.OneIn(3) {
		version = uint32(r.Between(fsm.FirstVersion, int(r.version)))
	}
	scope := generator.Everything
	if r.OneIn(2) {
		scope &^= generator.Malformed
	}
	if r.OneIn(3) {
		scope |= pick(r, purchaseSubjects...)
	}
	c := r.newClusterAt(version, consistencyChecks|interferenceChecks)
	c.observe = r.noteResult
	g := generator.New(r.Run, c, scope, generator.Tenants...)
	upgrade := func() {
		if c.fsm.LogVersion() < r.version {
			c.commit(fsm.RaiseVersion{Version: r.version})
		}
	}
	for range r.Steps(r.Between(10, 150)) {
		if r.OneIn(40) {
			upgrade()
		}
		g.Step()
	}
	upgrade()
	c.ReloadReplica()
}

// noteResult records that a command type occurred with this outcome, so that the test can verify that it reached every required
// case.
func (r *run) noteResult(s result) {
	r.Note(fmt.Sprint(reflect.TypeOf(s.cmd).Name(), " ", s.reason()), true)
	r.Note("replayed", s.Replayed)
	r.Note("partial checkout", s.ok() && len(s.Refused) > 0)
	r.Note("served from the queue", slices.ContainsFunc(s.events, func(e lease.Event) bool { return e.Kind == lease.Dequeued && e.Reason == "" }))
	r.Note("restore of another cluster's backup", s.foreign)
}
