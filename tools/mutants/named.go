package main

// namedChecks each remove one rule for named users.
var namedChecks = []mutant{
	{
		name: "named-places", what: "every name on the list has a place",
		edits: []edit{{"lease/named.go", "if left == 0 {", "if false {"}},
		tests: []test{regression("TestDenialOfANamedSeatSaysWhyTheUserHasNoPlace")},
	},
	{
		name: "named-general", what: "a rule for all features names users",
		edits: []edit{{"lease/named.go", "return rules[:general]", "return rules"}},
		tests: []test{regression("TestDenialOfANamedSeatSaysWhyTheUserHasNoPlace")},
	},
	{
		name: "named-second-seat", what: "a named user takes a second seat",
		edits: []edit{{"lease/policy_admit.go", "x.postNamed(n, who.Principal)", ""}},
		tests: []test{regression("TestPlaceOfANamedUserGivesAllSpellingsOneSeat")},
	},
	{
		name: "named-order", what: "a named user takes a floating seat while the named one is idle",
		edits: []edit{{"lease/pool_order.go", "oneIf(!p.NamedUsers)", "0"}},
		tests: []test{regression("TestNamedUserTakesTheOwnSeatBeforeAFloatingOneAndReservationsSkipIt")},
	},
	{
		name: "named-reserved", what: "a reservation holds the seat of a named user",
		edits: []edit{{"lease/policy_select.go", "r.Kind == RuleReserve && p.NamedUsers", "false"}},
		tests: []test{regression("TestNamedUserTakesTheOwnSeatBeforeAFloatingOneAndReservationsSkipIt")},
	},
}
