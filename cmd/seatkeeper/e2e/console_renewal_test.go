//go:build linux

package e2e

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"google.golang.org/protobuf/proto"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The vendor omega appears only in an imported debug log, and must still be offered in the vendor filter.
func TestDashboardShowsTheDataBehindEachRenewalRecommendation(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	row := func(feature, server string, low, high int32) *pb.RenewalPool {
		return &pb.RenewalPool{Tenant: "default", Vendor: "acme", Feature: feature, Server: server, Seats: 10, Peak: 6, ObservedDays: 365,
			Recommended: &low, RecommendedLow: &low, RecommendedHigh: &high, Price: new(100.0), AnnualCost: new(1000.0), AnnualSaving: new(100 * float64(10-high))}
	}
	waiting := row("cad", "27000@us", 6, 8)
	waiting.Waits = 40
	waiting.HoursWaited = 12.5
	runaway := row("sim", "27000@eu", 90, 90)
	runaway.AnnualSaving = nil
	runaway.LowerBound = true
	runaway.Warnings = []string{"The user <b>ci</b> caused 297 of the 297 denials."}
	weekend := &pb.RenewalPool{Tenant: "default", Vendor: "omega", Feature: "post", Seats: 10, ObservedDays: 2, NoRecommendation: "Too few days."}
	report := &pb.RenewalResponse{From: "2020-01-15T00:00:00Z", To: "2021-01-15T00:00:00Z", Coverage: &pb.Coverage{},
		Pools: []*pb.RenewalPool{row("cad", "27000@eu", 7, 7), waiting, weekend, runaway}}
	for month := range 13 {
		report.Costs = append(report.Costs, &pb.RenewalCost{Month: fmt.Sprintf("%d-%02d", 2020+month/12, 1+month%12), Key: "structural engineering", Cost: 1234567.89})
	}
	ui := serveDashboard(t, map[string]proto.Message{"/v1/status": &pb.StatusResponse{Leader: "n1"}, "/v1/usage/renewal": report})
	defer p.leave()
	p.setDisplay(1440, 900, false)
	p.do(chromedp.Navigate(ui + "#renewal"))
	p.waitForCell("Pools", "cad acme · 27000@eu", "Recommended", "7")
	p.waitForCell("Pools", "cad acme · 27000@us", "Recommended", "6–8")
	p.waitForCell("Pools", "cad acme · 27000@us", "Waits", "40 (12.5 h)")
	p.waitForCell("Pools", "sim", "Recommended", "90 see the warning")
	p.waitForCell("Pools", "post", "Days of data", "2")
	p.waitForCell("Pools", "post", "Last use", "unknown")
	p.waitForText(".notes", "Warning for sim · 27000@eu: The user <b>ci</b> caused")
	p.waitForText("[aria-label='Annual saving'] .value", "500")
	p.waitForText("[aria-label='Annual saving']", "Excludes 1 pool with a warning")
	p.waitFor("the vendor of the log", `Boolean(document.querySelector('#vendor option[value=omega]'))`)
	p.waitFor("the whole column Total", `document.querySelector('#costs th:last-child').getBoundingClientRect().right <= innerWidth`)
	p.checkLightAndDark("renewal-evidence")
}
