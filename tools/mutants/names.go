package main

// nameComparisons each undo one part of the rule that decides whether two names are the same.
var nameComparisons = []mutant{
	{
		name: "names-user-case", what: "two letter cases of a login are two users",
		edits: []edit{{"lease/names/names.go", "login = Fold(login)", ""}},
		tests: []test{namesProperty("letter-case", "with other names")},
	},
	{
		name: "names-host-case", what: "two letter cases of a host take two shared seats",
		edits: []edit{{"lease/principal_names.go", "names.Machine(who.Host)", "who.Host"}},
		tests: []test{namesProperty("letter-case", "with other names")},
	},
	{
		name: "names-project-case", what: "a job is refused its booking because of the letter case of its project",
		edits: []edit{{"lease/booking_seats.go", "!ld.sameName(SubjectProject, only.Project, who.Project)", "only.Project != who.Project"}},
		tests: []test{namesProperty("letter-case", "with other names")},
	},
	{
		name: "names-domain-seat", what: "a login with a domain takes another seat than its short name",
		edits: []edit{{"lease/principal_names.go", "names.User(who.User).Short", "names.Fold(who.User)"}},
		tests: []test{
			namesProperty("one-domain", "with other names"),
			{pkg: "fsm/contract", run: "^TestProperties$/^TheLedgerGrantsWhatWasSold$", want: "was denied"},
		},
	},
	{
		name: "names-domain-cap", what: "a cap for each user counts a login with a domain separately",
		edits: []edit{{"lease/policy_caps.go", `name.Domain != "" && m.namesUser(who.User) && !m.namesUser(name.Short)`, `name.Domain != ""`}},
		tests: []test{namesProperty("one-domain", "with other names")},
	},
	{
		name: "names-two-machines", what: "two machines with the same short name share a seat",
		edits: []edit{{"lease/principal_names.go", "names.Machine(who.Host)", "names.Host(who.Host).Short"}},
		tests: []test{regression("TestTwoMachinesNeverShareASeat"), {pkg: "fsm/contract", run: "^TestProperties$/^TheLedgerGrantsWhatWasSold$"}},
	},
	{
		name: "names-namesake-shares", what: "namesakes in two domains share a seat",
		edits: []edit{{"lease/share_namesakes.go", "!slices.ContainsFunc(leases, isNamesake)", "isNamesake != nil"}},
		tests: []test{namesProperty("namesakes", "")},
	},
	{
		name: "names-namesake-lingers", what: "a namesake reuses a lingering seat",
		edits: []edit{{"lease/share_namesakes.go", "if slices.ContainsFunc(list, ofNamesake) {", "if false {"}},
		tests: []test{namesProperty("namesakes", "")},
	},
	{
		name: "names-namesake-booking", what: "a namesake uses a booking",
		edits: []edit{{"lease/booking_seats.go", "!ld.sameUser(only, who)", "!UserNameOf(only).MatchesInAnyDomain(UserNameOf(who))"}},
		tests: []test{namesProperty("namesakes", "")},
	},
	{
		name: "names-guest-gains", what: "a guest gains from the rules for the short name",
		edits: []edit{{"lease/policy_match.go", "set[i] |= asReported[i] & m.limits[i]", "set[i] |= asReported[i]"}},
		tests: []test{regression("TestGuestDoesNotEscapeAnExclusionAndGainsNothingFromItsGroup")},
	},
	{
		name: "names-guest-is-local", what: "a guest is taken for the site's user with the short name",
		edits: []edit{{"lease/names/names.go", `n.Guest = n.Domain != ""`, ""}},
		tests: []test{namesProperty("namesakes", "")},
	},
	{
		name: "names-guest-escapes", what: "a guest escapes the exclusion of the short name",
		edits: []edit{{"lease/policy_match.go", "who.guest && m.limits != (subjects{})", "false"}},
		tests: []test{regression("TestGuestDoesNotEscapeAnExclusionAndGainsNothingFromItsGroup")},
	},
	{
		name: "names-raise-ends", what: "raising the log version ends the leases whose user has a domain",
		edits: []edit{{"lease/versions.go", "	ld.rebook() // older", `	var spelled []leaseSlot
	ld.eachLease(func(slot leaseSlot, _ *leaseRow) bool {
		if UserNameOf(ld.holderOf(slot)).Domain != "" {
			spelled = append(spelled, slot)
		}
		return true
	})
	for _, slot := range spelled {
		ld.release(slot, ReleasedByAdmin)
	}
	ld.rebook() // older`}},
		tests: []test{namesProperty("raise", "the raise ends lease")},
	},
	{
		name: "names-raise", what: "raising the log version keeps the indexes of the old spellings",
		edits: []edit{{"lease/versions.go", "	if err := ld.reindex(); err != nil {\n		return err\n	}\n	if !ld.applies(queueHasOneOrder) {",
			"	if before.LogVersion != 9 {\n		if err := ld.reindex(); err != nil {\n			return err\n		}\n	}\n	if !ld.applies(queueHasOneOrder) {"}},
		tests: []test{namesProperty("raise", "")},
	},
}

func namesProperty(name, want string) test {
	return test{pkg: "fsm/invariants", run: "^TestProperties$/^" + name + "$", env: []string{"SEATKEEPER_PROPERTY_SEEDS=1000"}, want: want}
}
