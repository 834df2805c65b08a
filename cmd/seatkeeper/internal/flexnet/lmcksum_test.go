package flexnet_test

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
)

// lmcksum reads a FlexNet license file without contacting a cluster, and reports each line that lacks required fields.
func TestLmcksumListsTheFeaturesInALicenseFile(t *testing.T) {
	code, out, _ := clitest.Run(t, nil, "lmutil", "lmcksum", "-c", "../../../../lease/license/testdata/flexnet/sample.lic")
	for _, want := range []string{"\nFEATURE cad acme 2026.0 31-dec-2027 10\n", "\nINCREMENT cad acme 2025.0 permanent 3\n", "\nINCREMENT mesh acme 1.0 01-JAN-0000 2\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing in %d:\n%s", want, code, out)
		}
	}
	bad := clitest.WriteFile(t, "bad.lic", "SERVER a ANY\nFEATURE cad acme 1.0 \\\n permanent 3 SIGN=00\nUPGRADE cad acme 1.0 2.0 permanent 3\nINCREMENT mesh acme\n")
	code, out, _ = clitest.Run(t, nil, "lmutil", "lmcksum", "-c", bad)
	if code != 254 || !strings.HasSuffix(out, "\nFEATURE cad acme 1.0 permanent 3\nUPGRADE cad acme 2.0 permanent 3\nline 5: INCREMENT has only 2 of its 5 required fields\n") {
		t.Errorf("%d:\n%s", code, out)
	}
	if code, out, _ = clitest.Run(t, nil, "lmutil", "lmcksum", "-c", bad+".gone"); code != 255 || !strings.Contains(out, "(-1,359)") {
		t.Errorf("a missing file: exit code %d: %s", code, out)
	}
	ours := "../../../../lease/license/testdata/v1.lic"
	if code, out, _ = clitest.Run(t, nil, "lmutil", "lmcksum", "-c", ours); code != 0 || !strings.Contains(out, "\nFEATURE ") {
		t.Errorf("a Seatkeeper license file: exit code %d: %s", code, out)
	}
}
