package reports_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestRenewalTableHasOneRowForEachPurchase(t *testing.T) {
	purchase := func(name string, features ...string) *pb.RenewalPool {
		return &pb.RenewalPool{Vendor: "acme", Feature: name, Features: features, Seats: 10, Peak: 6, ObservedDays: 30,
			Recommended: new(int32(6)), RecommendedLow: new(int32(6)), RecommendedHigh: new(int32(9))}
	}
	feature := func(name, paidBy string, warnings ...string) *pb.RenewalPool {
		return &pb.RenewalPool{Vendor: "acme", Feature: name, PaidBy: paidBy, Peak: 6, ObservedDays: 30, Warnings: warnings}
	}
	standard := purchase("Standard", "cad")
	standard.Warnings = []string{"Sessions may share seats."}
	h := &historyServer{renewal: &pb.RenewalResponse{From: "2026-01-01T00:00:00Z", To: "2026-12-26T00:00:00Z", Coverage: &pb.Coverage{},
		Pools: []*pb.RenewalPool{feature("cad", "Professional", standard.Warnings...), feature("cam", "units", "One user caused most denials."),
			feature("mesh", "unlisted"), purchase("Professional", "cad", "fea"), standard, purchase("units")}}}
	onTerminal := func() string {
		var out strings.Builder
		a := &cli.App{Stdout: &out, Stderr: t.Output(), LookupEnv: clitest.NoEnv, Width: 80}
		a.RunLine(t.Context(), root.Command(a), []string{"usage", "renewal", "--addr", h.serve(t)["SEATKEEPER_ADDR"]})
		return out.String()
	}()
	_, piped, _ := h.run(t, "usage renewal")
	_, csv, _ := h.run(t, "usage renewal -o csv")

	// The response lacks the row that pays for mesh, so mesh must keep its own.
	const purchases = `\nFEATURE .*\nmesh .*\nProfessional .* RENEW .*\nStandard .*\nunits .*\nWarning for Standard: Sessions may share seats\.\n`
	for renew, out := range map[string]string{"~6": onTerminal, `6\.\.9`: piped} {
		if !regexp.MustCompile(strings.Replace(purchases, "RENEW", renew, 1)).MatchString(out) || strings.Count(out, "may share seats") != 1 || strings.Count(out, "Warning for cam: One user") != 1 {
			t.Errorf("want one row for each purchase, and each warning once:\n%s", out)
		}
	}
	featureRows := regexp.MustCompile(`\nca[dm] +0 +removed +6 `)
	if featureRows.MatchString(onTerminal) || !strings.Contains(onTerminal, "-o wide to see the 2 features") {
		t.Errorf("on a terminal:\n%s", onTerminal)
	}
	if len(featureRows.FindAllString(piped, -1)) != 2 || strings.Count(csv, "\n") != 7 {
		t.Errorf("a script must still find the rows of features:\n%s%s", piped, csv)
	}
}

func TestRenewalNotesAreNotWrappedInsideAnOption(t *testing.T) {
	warning := strings.Repeat("x", 95) + " with --replace"
	h := &historyServer{renewal: &pb.RenewalResponse{From: "2026-01-01T00:00:00Z", To: "2026-12-26T00:00:00Z", Coverage: &pb.Coverage{},
		Notes: []string{strings.Repeat("y", 14) + warning}}}
	if _, out, _ := h.run(t, "usage renewal"); !strings.Contains(out, "--replace") {
		t.Error(out)
	}
}

func TestRenewalTableShowsTheCostOfARowOfWhichOnlySomeVersionsHaveAPrice(t *testing.T) {
	merged := &pb.RenewalPool{Vendor: "acme", Feature: "view", Seats: 8, Peak: 4, ObservedDays: 30, AnnualCost: new(360.0)}
	h := &historyServer{renewal: &pb.RenewalResponse{From: "2026-01-01T00:00:00Z", To: "2026-12-26T00:00:00Z", Coverage: &pb.Coverage{},
		Pools: []*pb.RenewalPool{merged}}}
	if _, out, _ := h.run(t, "usage renewal"); !regexp.MustCompile(`(?s) COST .*\nview [^\n]* 360\.00 .*Total yearly cost: 360\.00`).MatchString(out) {
		t.Error(out)
	}
}
