//go:build linux

package e2e

import (
	"encoding/csv"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// reportRows runs a report as CSV and returns its rows by column name.
func (s *testCluster) reportRows(t *testing.T, command string) (rows []map[string]string) {
	t.Helper()
	lines, err := csv.NewReader(strings.NewReader(s.expect(t, cli.ExitOK, command+" -o csv"))).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines[1:] {
		row := map[string]string{}
		for i, cell := range line {
			row[lines[0][i]] = cell
		}
		rows = append(rows, row)
	}
	return rows
}

// waitForReportRows waits until a report has exactly the wanted rows, in any order. Each row consists of the named columns.
func (s *testCluster) waitForReportRows(t *testing.T, command, columns string, want ...string) {
	t.Helper()
	slices.Sort(want)
	eventually(t, command, func() error {
		var got []string
		for _, row := range s.reportRows(t, command) {
			cells := strings.Fields(columns)
			for i, name := range cells {
				cells[i] = row[name]
			}
			got = append(got, strings.Join(cells, "|"))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("%s are %q, want %q", columns, got, want)
		}
		return nil
	})
}

func columnSum(t *testing.T, rows []map[string]string, column string) (sum float64) {
	t.Helper()
	for _, row := range rows {
		value, err := strconv.ParseFloat(row[column], 64)
		if err != nil {
			t.Fatal(err)
		}
		sum += value
	}
	return sum
}

func reportedFeature(name, count, more string) string {
	return fmt.Sprintf("feature: %s\nversion: 1\ncount: %s\nexpiry: never\nserial: %[1]s-1\nprofile: wan\n%[3]s\n\n", name, count, more)
}

// The test checks the usage, denial and cost reports that a site uses to decide how many seats to renew.
func TestReportsOfUsageDenialsAndCostsAreAccurate(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 2, longTTLProfile), unsharedFeature("one", 1, longTTLProfile), unsharedFeature("hpc", 2, longTTLProfile), sampleFeature("idle", 50, longTTLProfile)))
	s.applyLicenseFile(t, s.signFeatures(t, "tokens", reportedFeature("units", "100", "")+reportedFeature("cfd", "uncounted", "tokens: 20 of units")))
	hold := func(req *pb.CheckoutRequest) (release func()) {
		t.Helper()
		if err := s.tryCheckout(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		return func() {
			if _, err := s.conn.Seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: req.SessionId, SessionSecret: req.SessionSecret}); err != nil {
				t.Fatal(err)
			}
		}
	}

	t.Run("a token pool is reported as used", func(t *testing.T) {
		var releases []func()
		for _, user := range []string{"a", "b", "c", "d"} {
			releases = append(releases, hold(&pb.CheckoutRequest{Feature: "cfd", User: user, Host: user}))
		}
		s.waitForReportRows(t, "usage --feature units --peaks", "FEATURE PEAK", "units|80")
		releases[0]()
		s.waitForReportRows(t, "usage --feature units", "FEATURE USER PAID_BY DRAWN LICENSE", "cfd|a|units|20|tokens")
	})

	t.Run("the parts of a shared seat add up", func(t *testing.T) {
		var releases []func()
		for _, project := range []string{"p1", "p2", "p3"} {
			releases = append(releases, hold(&pb.CheckoutRequest{Feature: "cad", User: "ann", Host: "ws1", Project: project}))
		}
		time.Sleep(300 * time.Millisecond) // hold the shared seat long enough for each project to have measurable usage
		for _, release := range slices.Backward(releases) {
			release()
		}
		s.waitForSameState(t)
		s.waitForReportRows(t, "usage --feature cad", "PROJECT", "p1", "p2", "p3")
		records := s.reportRows(t, "usage --feature cad")
		// Project p1 checked out the shared seat first and released it last, so its lease lasted for the seat's whole time in
		// use.
		held := columnSum(t, s.reportRows(t, "usage --feature cad --project p1"), "SECONDS")
		for _, by := range []string{"feature", "project"} {
			if got := columnSum(t, s.reportRows(t, "usage --feature cad --by "+by), "CHARGED_SECONDS"); math.Abs(got-held) > 0.1*held {
				t.Errorf("by %s, %.3f s are charged for one seat that was held for %.3f s", by, got, held)
			}
		}
		if seat := records[0]["SHARED_SEAT"]; seat == "" || records[1]["SHARED_SEAT"] != seat || records[2]["SHARED_SEAT"] != seat {
			t.Errorf("the records do not show that they shared a seat: %v", records)
		}
	})

	t.Run("retries of a denied checkout count as one true denial", func(t *testing.T) {
		hold(&pb.CheckoutRequest{Feature: "one", User: "ann", Host: "ws1"})
		for range 20 {
			if s.tryCheckout(t.Context(), &pb.CheckoutRequest{Feature: "one", User: "bob", Host: "ws2"}) == nil {
				t.Fatal("a second seat was granted")
			}
		}
		s.waitForReportRows(t, "denials --totals", "BY KEY DENIALS TRUE RETRIES VENDOR",
			"all||20|1|19|", "feature|one|20|1|19|"+s.Vendor.Name, "reason|no_seats|20|1|19|", "user|bob|20|1|19|")
		s.waitForReportRows(t, "denials --true", "USER RETRY", "bob|no")
		s.waitForReportRows(t, "usage --feature one --peaks", "DENIALS DENIED_ATTEMPTS", "1|20")
	})

	t.Run("days start at local midnight across a daylight saving change", func(t *testing.T) {
		days := s.reportRows(t, "usage --feature cad --since 2025-10-25 --concurrency 24h --zone Europe/Berlin")
		for i, start := range []string{"2025-10-24T22:00:00Z", "2025-10-25T22:00:00Z", "2025-10-26T23:00:00Z"} {
			if days[i]["START"] != start || days[i]["PEAK"] != "" {
				t.Errorf("got %v, want a day without data that starts at %s", days[i], start)
			}
		}
		if today := days[len(days)-1]; today["CAPACITY"] != "2" {
			t.Errorf("today: %v", today)
		}
	})

	t.Run("names that look like spreadsheet formulas are escaped", func(t *testing.T) {
		hold(&pb.CheckoutRequest{Feature: "hpc", User: " =2+2", Host: "a;=3+3;"})()
		s.waitForReportRows(t, "usage --feature hpc", "USER HOST", "' =2+2|a;'=3+3;")
	})

	t.Run("prices give costs and savings", func(t *testing.T) {
		s.expect(t, cli.ExitError1, "price set idel 100", "idle")
		s.expect(t, cli.ExitUsage, "price set idle 1,200", "thousands separator")
		s.expect(t, cli.ExitOK, "price set idle 1200.50", s.Vendor.Name)
		s.expect(t, cli.ExitOK, "price set idle 7 --version 99", "no installed license")
		s.waitForReportRows(t, "usage renewal --feature idle", "SEATS OBSERVED_DAYS RECOMMENDED ANNUAL_COST ANNUAL_SAVING", "50|0||60025.00|")
		s.waitForReportRows(t, "usage renewal --feature units", "SEATS PEAK USERS ANNUAL_COST", "100|80|4|")
		s.expect(t, cli.ExitOK, "price set cad 1000000000")
		eventually(t, "the costs by project", func() error {
			if out := s.expect(t, cli.ExitOK, "usage renewal --cost-by project"); strings.Count(out, "  p") < 3 {
				return fmt.Errorf("not all projects are in\n%s", out)
			}
			return nil
		})
		s.expect(t, cli.ExitOK, "price remove cad")
		s.expect(t, cli.ExitOK, "price remove idle --version 99.0")
		s.expect(t, cli.ExitError1, "price remove cad", "there is no price")
		s.waitForReportRows(t, "price list", "FEATURE VERSION PRICE", "idle||1200.50")
	})

	t.Run("two vendors of one feature get separate rows", func(t *testing.T) {
		umbra := newKeyPair(t, "umbra")
		document := writeTempFile(t, "umbra.txt", string(dev.SampleLicense("second", "umbra", []dev.SampleFeature{unsharedFeature("hpc", 3, longTTLProfile)}, time.Now().AddDate(0, 0, -1))))
		s.expect(t, cli.ExitOK, "license sign "+document+" --key "+umbra.signerFile+" --out "+document+".lic")
		s.applyLicenseFile(t, document+".lic", "--trust", umbra.public)
		for i := range 5 {
			hold(&pb.CheckoutRequest{Feature: "hpc", User: fmt.Sprint("u", i), Host: "ws"})
		}
		s.waitForReportRows(t, "usage --feature hpc --peaks", "TENANT VENDOR PEAK", "default|"+s.Vendor.Name+"|2", "default|umbra|3")
		s.waitForReportRows(t, "usage --vendor umbra --peaks", "FEATURE PEAK", "hpc|3")
		s.expect(t, cli.ExitOK, "usage --peaks", "VENDOR")
		s.expect(t, cli.ExitUsage, "price set hpc 5", "--vendor", "umbra")
	})
}

func TestCapacityPlanAndReportCommandsPrintExpectedResults(t *testing.T) {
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
		eventually(t, command, func() error { // retries, because the response may come from a follower that lags
			if _, out, stderr := s.cli(t, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(out + stderr) {
				return fmt.Errorf("no %s in\n%s%s", want, out, stderr)
			}
			return nil
		})
	}
}
