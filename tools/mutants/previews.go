package main

// previewChecks break what the preview of a change predicts.
var previewChecks = []mutant{
	{
		name: "preview-losses", what: "a preview omits the programs that lose their seats",
		edits: []edit{{"lease/trial.go", "report(LosesSeat, e)", ""}},
		tests: []test{invariant("change-previews")},
	},
	{
		name: "preview-waits", what: "a preview omits the waiting requests that are refused",
		edits: []edit{{"lease/trial.go", "report(WaitEnds, e)", ""}},
		tests: []test{invariant("change-previews")},
	},
	{
		name: "preview-known-excess", what: "a preview omits a program that was above the count, and now loses the rest of its license",
		edits: []edit{{"lease/trial.go", "!slices.Equal(after[k], before[k])", "!slices.Equal(after[k], before[k]) && false"}},
		tests: []test{invariant("change-previews")},
	},
	{
		name: "lingering-guest", what: "a lingering seat leaves its index when its user is verified",
		edits: []edit{{"lease/principal_names.go", "who.guest = false", ""}},
		tests: []test{regression("TestLingeringSeatIsReusedAfterItsUserHasBeenVerified")},
	},
}
