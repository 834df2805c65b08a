package flexnet

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func TestLmstatPrintsTheLicenseTableInEitherColumnOrder(t *testing.T) {
	const (
		older = "Feature Version #licenses Expires Vendor _______ _________ _________ __________ ______ cad 2.0 10 31-dec-2027 acme mesh 1.0 1 1-jan-0 acme"
		newer = "Feature Version #licenses Vendor Expires _______ _________ _________ ______ __________ cad 2.0 10 acme 31-dec-2027 mesh 1.0 1 acme permanent(no expiration date)"
	)
	reports := []lmReport{{licenses: []lmLicense{{"cad", "2.0", "acme", 10, "31-dec-2027"}, {"mesh", "1.0", "acme", 1, lmNever}}}}
	for value, want := range map[string]string{"": older, "expires-first": older, "vendor-first": newer, "new": ""} {
		var out bytes.Buffer
		env := func(name string) (string, bool) { return value, name == "SEATKEEPER_LMSTAT_COLUMNS" }
		u := &lmutil{App: &cli.App{LookupEnv: env}, stdout: &out, now: time.Now}
		err := u.writeReports(t.Context(), reports, &lmstatFlags{licenses: true})
		if got := strings.Join(strings.Fields(out.String()), " "); !strings.HasSuffix(got, want) || (err != nil) != (want == "") {
			t.Errorf("%q: %v\n%s", value, err, out.String())
		}
	}
}
