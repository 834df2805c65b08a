package main

// lingeringFixes each undo one correction of log version 8 that concerns lingering seats.
var lingeringFixes = []mutant{
	{
		name: "lingering-locked-out", what: "a reduction denies every owner of a lingering seat",
		edits: []edit{{"lease/license_excess.go", "ld.applies(coveredIdleSeatsAreReused)", "false"}},
		tests: []test{regression("TestReductionLocksOutOnlyTheOwnersOfExcessLingeringSeats")},
	},
	{
		name: "lingering-takes-turns", what: "more users than seats keep their lingering seats by taking turns",
		edits: []edit{{"lease/license_lingering.go", "compareIdle(x, own) < 0", "false"}},
		tests: []test{regression("TestFiveOwnersCannotTakeTurnsOnFourSeats")},
	},
	{
		name: "lingering-stranded", what: "an overdraft seat keeps a paid seat from moving to its renewal",
		edits: []edit{{"lease/license_move.go", "!ld.applies(overdraftLeavesPaidRoom)", "true"}},
		tests: []test{regression("TestRenewalMovesALingeringSeatBesideOverdraft")},
	},
}
