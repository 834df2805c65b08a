package main

// poolFixes each undo one correction of log version 6 that concerns several pools, smaller licenses or jobs. The fixed
// seeds of the property tests must catch them, without the help of a regression test.
var poolFixes = []mutant{
	{
		name: "editions-mixed", what: "a renewal is counted against another edition",
		edits: []edit{{"lease/pool_family.go", "if p.ReplacedBy != nil {", "if k.variant = \"\"; false {"}},
		tests: []test{invariant("license-changes")},
	},
	{
		name: "excess-by-number", what: "seat numbers decide which programs a smaller license ends",
		edits: []edit{{"lease/license_change.go", "if !ld.applies(excessSeatsAreChosen) {", "if true {"}},
		tests: []test{invariant("license-changes")},
	},
	{
		name: "excess-reused", what: "shared and lingering seats are granted again beyond the license",
		edits: []edit{{"lease/license_excess.go", "!ld.applies(reusedSeatsAreChecked)", "true"}},
		tests: []test{invariant("license-changes")},
	},
	{
		name: "pool-unshared", what: "a second program takes a seat in another pool instead of sharing",
		edits: []edit{{"lease/checkout_plan.go", "case ld.applies(sharedSeatsComeFirst):", "case false:"}},
		tests: []test{invariant("pool-choice")},
	},
	{
		name: "pool-sessions", what: "the limit on a user's sessions applies to each pool separately",
		edits: []edit{{"lease/share.go", "n += more", "_ = more"}},
		tests: []test{invariant("pool-choice")},
	},
	{
		name: "pool-split", what: "an unrelated license splits a pool",
		edits: []edit{{"lease/license_partition.go", "if !ld.applies(partitionsPerFeature) {", "if true {"}},
		tests: []test{invariant("unrelated")},
	},
}
