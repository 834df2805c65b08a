package main

import "strings"

// contractChecks each remove one check that makes the seats in use agree with the license documents.
var contractChecks = []mutant{
	// Moves to a renewal.
	{
		name: "move-forged", what: "running programs move to a license with another key, which frees the genuine seats",
		edits: []edit{{"lease/license_move.go", "!ld.mayTakeOver(i, pool)", "false"}},
		tests: []test{subtest("TestSeatsDoNotMoveToALicenseWithAnotherKey", "a renewal")},
	},
	{
		name: "move-price", what: "a move pays a higher price with overdraft that nobody requested",
		edits: []edit{{"lease/license_move.go", "ld.freeSeats(m.payer)-ld.overdraft(m.payer)", "ld.freeSeats(m.payer)"}},
		tests: []test{regression("TestHigherPriceIsNotPaidWithOverdraft")},
	},
	{
		name: "move-overdraft", what: "overdraft is no longer reported after a move",
		edits: []edit{{"lease/lease_move.go", "overdraft[i] = ld.grantedAsOverdraft(g)", ""}},
		tests: []test{regression("TestOverdraftIsStillReportedAfterItMovesToARenewal")},
	},

	// Trade-ins.
	{
		name: "trade-forged", what: "a file with another key is a trade-in, which frees the genuine seats",
		edits: []edit{
			{"lease/license_trade.go", "!ld.mayTakeOver(pool, from)", "false"},
			{"lease/license_trade.go", "ld.mayTakeOver(payer, from)", "true"},
		},
		tests: []test{subtest("TestSeatsDoNotMoveToALicenseWithAnotherKey", "a trade-in")},
	},
	{
		name: "trade-superseded", what: "superseded seats in use do not count against the product that replaces them",
		edits: []edit{{"lease/license_trade.go", "after[k].supersededLines > before[k].supersededLines", "false"}},
		tests: []test{contractCase("a suite that starts later supersedes separate seats")},
	},
	{
		name: "trade-edition", what: "the seats in use of a traded edition do not count against the new edition",
		edits: []edit{{"lease/license_trade.go", "by = successors[anyVariant(k)]", ""}},
		tests: []test{contractCase("an edition is traded for more seats of another")},
	},

	// Grace days.
	{
		name: "grace-renewed", what: "a fully renewed license provides its seats again during its grace days",
		edits: []edit{{"lease/pool_grace.go", "return line, Expired", "return line, s"}},
		tests: []test{contractCase("grace days beside a renewal")},
	},
	{
		name: "grace-remainder", what: "a partly renewed license provides all its seats during its grace days",
		edits: []edit{{"lease/pool_grace.go", "rest.Count = left", ""}},
		tests: []test{contractCase("grace days beside a smaller renewal")},
	},
	{
		name: "grace-overdraft", what: "a partly renewed license keeps its overdraft during its grace days",
		edits: []edit{{"lease/pool_grace.go", "rest.Overdraft = 0", ""}},
		tests: []test{contractCase("grace days beside a smaller renewal")},
	},

	// Recorded overdraft.
	{
		name: "overdraft-excess", what: "the seats beyond a reduced license are reported as overdraft",
		edits: []edit{{"lease/pool_overdraft.go", "!ld.grantedAsOverdraft(g)", "false"}},
		tests: []test{contractCase("seats beyond a reduced license are not overdraft")},
	},
	{
		name: "overdraft-held-back", what: "a grant counts as paid although the paid seats are held back",
		edits: []edit{{"lease/pool_overdraft.go", "min(st.total, st.signed-heldBack)", "st.total"}},
		tests: []test{contractCase("a grant is overdraft if the paid seats are held back")},
	},
	{
		name: "overdraft-by-number", what: "overdraft that gets a low seat number is not reported",
		edits: []edit{{"lease/pool_overdraft.go", "case inUse <= paid:", "case true:"}},
		tests: []test{regression("TestGrantBesideAnExcessSeatIsOverdraftWhateverItsNumber")},
	},

	// Machine licenses.
	{
		name: "machine-foreign", what: "a program accepts the license of another machine",
		edits: []edit{{"rpc/client/machine_file.go", "!slices.Contains(file.Machines, code)", `code == ""`}},
		tests: []test{{pkg: "rpc/client", run: "^TestUnusableFilesHideNeitherAMachineLicenseNorTheCluster$"}},
	},
	{
		name: "machine-renewal", what: "the renewal of a machine license adds a second set of seats",
		edits: []edit{{"rpc/client/machine.go", `code+"\n"+l.Feature`, `code+l.name+"\n"+l.Feature`}},
		tests: []test{{pkg: "rpc/client", run: "^TestCountOfAMachineLicenseLimitsProgramsAndARenewalAddsNoSeats$"}},
	},
	{
		name: "machine-served", what: "a cluster installs a machine license as floating seats",
		edits: []edit{{"lease/license/machine.go", "len(l.Machines) == 0", "true"}},
		tests: []test{{pkg: "lease/license", run: "^TestMachineLicenseIsValidOnlyOnItsMachines$"}},
	},
}

// subtest selects one subtest in package lease.
func subtest(parent, name string) test {
	name = strings.ReplaceAll(name, " ", "_")
	return test{pkg: "lease", run: "^" + parent + "$/^" + name + "$", want: "--- FAIL: " + parent + "/" + name}
}

// contractCase selects one history of the contract tests. The current rules must give a wrong result, because the test
// also fails if the rules of log version 6 give the right one.
func contractCase(name string) test {
	t := subtest("TestSeatsAreCountedAsTheContractStates", name)
	t.want = ", want "
	return t
}
