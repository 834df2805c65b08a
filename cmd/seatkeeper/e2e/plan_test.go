//go:build linux

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

func TestPlanAndReportCommandsPrintExpectedResults(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	s.mustCheckoutAs(t, "cad", "ann")
	s.mustCheckoutAs(t, "cad", "Jürgen")
	if _, err := s.tryCheckoutAs(t, "cad", "eve"); err == nil {
		t.Fatal("a third seat was granted")
	}
	policy := writeTempFile(t, "new.yaml", "exclude:\n  - user: eve\n")
	for command, want := range map[string]string{
		"plan cad --since 180d --seats 1..2 --price 4000 -o csv": `\n1,2,66.67,.*,4000.00,-4000.00,.*\n2,1,33.33,.*\n3,0,`,
		"plan cad --seats 2 --policy " + policy:                  `\n2 +0 +0.00 +0 +0 +1 (?s:.*)below 1 % is 2`,
		"plan cam":                                               "no license has the feature",
		"plan cad --seats 1..33":                                 "at most 32 counts",
		"plan cad --price -1":                                    "price -1",
		"leases --sort -user":                                    `Jürgen.*\n.*ann`,
		"leases --search jurgen":                                 `^HANDLE.*\n.*Jürgen.*\n$`,
		"denials --totals --reason no_seats -o csv":              `all,,1,1,0,.*\nfeature,cad,1,1,0,default,.*\n`,
		"usage --heatmap --zone Asia/Tokyo":                      `day +\d+ +[\d.]+ +2 +`,
		"usage --concurrency 48h --by version -o csv":            `MEAN,VERSION,.*\n.*,cad,2,.*,\d`,
	} {
		eventually(t, command, func() error { // a follower that lags may respond
			if _, out, stderr := s.cli(t, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(out + stderr) {
				return fmt.Errorf("no %s in\n%s%s", want, out, stderr)
			}
			return nil
		})
	}
}
