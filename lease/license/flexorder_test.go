package license

import (
	"strings"
	"testing"
)

// importLines imports FlexNet lines, and returns the entries in their order together with the import report.
func importLines(t *testing.T, lines ...string) (entries, report string) {
	t.Helper()
	source := Source{Name: "a.lic", Data: []byte(strings.Join(lines, "\n"))}
	m, err := ImportFlexNet([]Source{source}, ImportOptions{ID: "L-1", Tenant: "default", Issued: day(2026, 2, 10)})
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range m.Documents[0].License.Entitlements {
		names = append(names, e.Feature+strings.TrimPrefix(e.Variant, "VENDOR_STRING="))
	}
	return strings.Join(names, " "), importReport(m)
}

func TestImportListsEntriesInTheOrderOfFlexNet(t *testing.T) {
	const a, b = "INCREMENT cad acme 1.0 permanent 2 VENDOR_STRING=A ", "INCREMENT cad acme 1.0 permanent 2 VENDOR_STRING=B "
	const newer = "ISSUED=1-jan-2026 "
	for name, c := range map[string]struct {
		lines []string
		want  string
	}{
		"the order of the file":    {[]string{b, "INCREMENT app acme 1.0 permanent 1", a}, "cadB app cadA"},
		"a low sort value":         {[]string{a, b + "sort=1"}, "cadB cadA"},
		"a high sort value":        {[]string{a + "SORT=200", b}, "cadB cadA"},
		"the same sort value":      {[]string{a + "sort=100", b + newer + "sort=100"}, "cadA cadB"},
		"the newest line":          {[]string{a, b + newer}, "cadB cadA"},
		"FEATURE before INCREMENT": {[]string{a + newer, strings.Replace(b, "INCREMENT", "FEATURE", 1)}, "cadB cadA"},
		"two suites": {[]string{
			`PACKAGE big acme COMPONENTS="cad cam" OPTIONS=SUITE`, "INCREMENT big acme 1.0 permanent 1",
			`PACKAGE small acme COMPONENTS="cad" OPTIONS=SUITE`, "INCREMENT small acme 1.0 permanent 1 sort=5",
		}, "small big"},
	} {
		if got, report := importLines(t, c.lines...); got != c.want || strings.Contains(report, "FlexNet's order") {
			t.Errorf("%s: got the order %q, want %q and no note about it\n%s", name, got, c.want, report)
		}
	}
}

func TestImportReportNamesAnOrderThatCannotBeKept(t *testing.T) {
	const plain = "INCREMENT cad acme 1.0 permanent 2"
	for want, first := range map[string]string{
		"lower versions come first":              "INCREMENT cad acme 2.0 permanent 2 sort=1",
		"separate seats come before suite seats": "INCREMENT all acme 1.0 permanent 2 sort=1\nPACKAGE all acme COMPONENTS=cad OPTIONS=SUITE",
		"cannot order lines of the same edition": "INCREMENT cad acme 1.0 permanent 2 BORROW sort=1",
	} {
		if _, report := importLines(t, plain, first); !strings.Contains(report, "a.lic:2 comes first for cad in FlexNet's order") || !strings.Contains(report, want) {
			t.Errorf("the report does not say that %s:\n%s", want, report)
		}
	}
}

func TestImportReportNamesKeywordsThatNeedMoreToTakeEffect(t *testing.T) {
	for keyword, want := range map[string]string{"OVERDRAFT=2": "max_overdraft", "DUP_GROUP=UHV": "vendor value", "SUITE_DUP_GROUP=UV": "vendor value"} {
		if _, report := importLines(t, "INCREMENT cad acme 1.0 permanent 2 "+keyword); !strings.Contains(report, want) {
			t.Errorf("the report on %s does not mention %q:\n%s", keyword, want, report)
		}
	}
}

func TestImportReportNamesAnUpgradeThatShortensSeats(t *testing.T) {
	for dates, want := range map[string]bool{"permanent 2": false, "31-dec-2099 2": true, "permanent 2 START=01-feb-2099": true} {
		_, report := importLines(t, "INCREMENT cad acme 1.0 permanent 3", "UPGRADE cad acme 1.0 2.0 "+dates)
		if strings.Contains(report, "narrower than those of a.lic:1") != want {
			t.Errorf("the report on an upgrade with %q is:\n%s", dates, report)
		}
	}
}
