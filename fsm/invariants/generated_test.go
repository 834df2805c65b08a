package invariants

import (
	"fmt"
	"reflect"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// The property tests in this file run random command sequences from package generator, and check invariants without predicting
// responses. A scope selects what a sequence may contain. The wider the scope, the fewer checks can be applied.
const (
	// accountScope selects the generated scenarios that the tests' own record of leases (account_test.go) can track.
	accountScope = generator.LateExpiry | generator.Editions | generator.Lifecycle | generator.Mirrors
	// listingScope selects the generated scenarios that the checks in listing_test.go can handle.
	listingScope = accountScope | generator.ChangingTerms | generator.AllRules | generator.FaultyClients | generator.Disasters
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
	"lease ends with its license", "lease continues under a renewal", "UpdateMirror ok", "denial names a rule",
})

// mixture runs random commands in two tenants, and checks the invariants of account_test.go and listing_test.go.
func mixture(r *run) {
	c := r.newClusterWith(accountChecks | listingChecks)
	c.observe = r.noteResult
	g := generator.New(r.Run, c, accountScope, generator.Tenants...)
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

// listings runs random commands and checks the invariants of listing_test.go. At the end, all clients disappear, and nothing may
// leak.
func listings(r *run) {
	c := r.newClusterWith(consistencyChecks | listingChecks)
	c.observe = r.noteResult
	g := generator.New(r.Run, c, listingScope, generator.Tenants...)
	for range r.Steps(300) {
		g.Step()
	}
	checkNothingLeaks(c)
}

var replicaCases = slices.Concat(generatedCases, []string{"RaiseVersion ok", "Restore ok", "UpdateMirror ok"})

// replicas runs the widest range of random commands, and checks only that the state is consistent and that replicas agree. Some
// runs start with an earlier log version.
func replicas(r *run) {
	version := r.version
	if r.OneIn(3) {
		version = uint32(r.Between(fsm.FirstVersion, int(r.version)))
	}
	scope := generator.Everything
	if r.OneIn(2) {
		scope &^= generator.Malformed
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
