package main

var leavesSessionAlone = []test{regression("TestCheckoutLeavesASessionAloneThatItMayNotReplace")}

// replaceChecks each remove one check on which the replacement of a crashed job's session depends.
var replaceChecks = []mutant{
	{
		name: "replace-secret", what: "a checkout replaces a session without its secret",
		edits: []edit{{"lease/session_replace.go", "ld.authenticate(slot, ref.Digest, ref.Incarnation)", "ld.mayAct(slot, ref.Incarnation)"}},
		tests: leavesSessionAlone,
	},
	{
		name: "replace-resumed", what: "an outdated state file ends a later run",
		edits: []edit{{"lease/session_replace.go", "ref.Digest, ref.Incarnation)", "ref.Digest, 0)"}},
		tests: leavesSessionAlone,
	},
	{
		name: "replace-tenant", what: "a checkout replaces a session of another tenant",
		edits: []edit{{"lease/session_replace.go", "ld.owner(slot).tenant() != c.Tenant", "false"}},
		tests: leavesSessionAlone,
	},
	{
		name: "replace-own", what: "a checkout replaces its own session",
		edits: []edit{{"lease/session_replace.go", "ref.ID == c.Session.ID", "false"}},
		tests: leavesSessionAlone,
	},
	{
		name: "replace-hopeless", what: "a checkout that can never succeed ends the crashed job's leases",
		edits: []edit{{"lease/checkout.go", "refusal != nil && !lacksSeats(plans, refusal)", "false"}},
		tests: leavesSessionAlone,
	},
	{
		name: "replace-pinned", what: "a replacement frees borrowed and lingering seats",
		edits: []edit{{"lease/session_replace.go", "for _, l := range leases {",
			"leases = nil; ld.eachLeaseOf(ld.sessions.At(slot), func(l leaseSlot, _ *leaseRow) { leases = append(leases, l) }); for _, l := range leases {"}},
		tests: []test{regression("TestReplacementLeavesBorrowedSeatsBorrowed"), regression("TestReplacementKeepsSeatsThatAlreadyLinger")},
	},
	{
		name: "replace-linger", what: "the seats of a replaced session linger",
		edits: []edit{{"lease/session_replace.go", "ld.release(l, why)", "ld.end(l, checkedIn, why, ld.matchSession(slot))"}},
		tests: []test{regression("TestReplacedSessionFreesAllItsSeatsWithoutLingering")},
	},
	{
		name: "replace-serve", what: "a checkout is judged before the waiters have got the seats that it has freed",
		edits: []edit{{"lease/session_replace.go", "ld.settle(index)", ""}},
		tests: []test{regression("TestWaitersGetTheSeatsOfAReplacedSessionFirst")},
	},
	{
		name: "state-copy", what: "a copy of a state file takes the seat of the original",
		edits: []edit{{"rpc/client/internal/statefile/statefile.go", "!f.lockID.Wrote(s.Lock)", "false"}},
		tests: []test{{pkg: "rpc/rpctest", run: "^TestCopyOfAStateFileStartsItsOwnSession$"}},
	},
	{
		name: "agent-copy", what: "a copy of an agent's directory resumes the original's sessions",
		edits: []edit{{"rpc/agent/store.go", "s.lockID.Wrote(r.Lock)", "true"}},
		tests: []test{{pkg: "rpc/agent", run: "^TestCopyOfAStateDirectoryKeepsOnlyTheSessionsOfTheLastRelease$"}},
	},
}
