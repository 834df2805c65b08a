package lease_test

import (
	"reflect"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestReadOnlyLedgerViewReportsTheStateAtItsCreation(t *testing.T) {
	w := newWorld(t)
	addBusyTenant(t, w.Ledger, "other", 1000, 100)
	addBusyTenant(t, w.Ledger, "default", 0, 100)
	policy := lease.Policy{Rules: append(rulesPerUser(lease.RuleReserve, "cad", 3), rulesPerUser(lease.RuleMax, "pkg", 3)...)}
	trial := install("default", "more", feature("cad", 1)).License
	findings, usage, licenses := w.Freeze().ExplainPolicy(policy), w.LiveUsage("default"), w.Licenses("default")
	pools, _, _ := w.TryLicense(trial)
	standings := [][]lease.Standing{w.Standings(&licenses[0])}

	view := w.Freeze()
	w.must(lease.CheckIn{Session: nthSession(0), Close: true})
	w.must(lease.RemoveLicense{Tenant: "default", ID: "L"})

	gotPools, _, _ := view.TryLicense(trial)
	gotLicenses, gotStandings := view.LicensesOf("default")
	for name, pair := range map[string][2]any{
		"findings": {view.ExplainPolicy(policy), findings}, "usage": {view.LiveUsage("default"), usage},
		"trial": {gotPools, pools}, "licenses": {gotLicenses, licenses}, "standings": {gotStandings, standings},
	} {
		if !reflect.DeepEqual(pair[0], pair[1]) {
			t.Errorf("%s: the view differs from the ledger when it was frozen", name)
		}
	}
}
