package license_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

func TestWarningsNameMisspelledTermsAndOversizedLicenses(t *testing.T) {
	document := func(lines, components int) string {
		l := lease.License{ID: "L-1", Vendor: "acme", Tenant: "default", Issued: 20_000 * 86_400_000}
		for i := range lines {
			e := lease.Entitlement{Feature: fmt.Sprint("f", i), Version: "1.0", Count: 1, Serial: fmt.Sprint("s", i), Profile: lease.DefaultProfile}
			for n := range components {
				e.Package.Components = append(e.Package.Components, lease.Component{Feature: fmt.Sprint("c", n), Count: 1})
			}
			l.Entitlements = append(l.Entitlements, e)
		}
		return string(license.Format(l))
	}
	for _, c := range []struct{ document, want string }{
		{document(1, 0) + "#@max-lease-time: 5m\nborrow-reclaim: off\n#@attribute: A=b\n# note: text\n", ""},
		{document(1, 0) + "#@max-lease-tme: 5m\n", `"#@max-lease-tme" is not a known key`},
		{document(100, 100), ""},
		{document(101, 100), "has 10100 entries"},
	} {
		if _, err := license.Parse([]byte(c.document)); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(license.Warnings([]byte(c.document)), "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("got the warnings %q, want %q", got, c.want)
		}
	}
}
