//go:build linux

package e2e

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/chromedp"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/rpc/console"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// serveDashboard serves the dashboard with a mock API that returns the given responses, and returns the dashboard's URL.
func serveDashboard(t *testing.T, answers map[string]proto.Message) string {
	t.Helper()
	server := httptest.NewServer(cannedAPI(t, answers))
	t.Cleanup(server.Close)
	return server.URL + console.Path
}

// cannedAPI serves the dashboard and the given responses. The dashboard's other routine requests get empty responses.
func cannedAPI(t *testing.T, answers map[string]proto.Message) http.Handler {
	t.Helper()
	all := map[string]proto.Message{"/v1/whoami": &pb.WhoAmIResponse{}, "/v1/notes": &pb.NoteListResponse{}, "/v1/tenants": &pb.TenantListResponse{},
		"/v1/denials": &pb.DenialsResponse{}, "/v1/usage/concurrency": &pb.ConcurrencyResponse{},
		"/v1/queue": &pb.QueueListResponse{}, "/v1/bookings": &pb.BookingListResponse{},
		"/v1/mirrors": &pb.MirrorListResponse{}, "/v1/debug-logs": &pb.DebugLogListResponse{}}
	maps.Copy(all, answers)
	api := http.NewServeMux()
	for path, answer := range all {
		data, err := cli.APIJSON.Marshal(answer)
		if err != nil {
			t.Fatal(err)
		}
		api.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(data) })
	}
	api.Handle(console.Path, console.New(api, t.Context().Done()))
	return api
}

// The revoke dialog explains the effect before the user confirms. A borrowed seat stays in use, and a shared seat is
// revoked from all sessions that share it.
func TestDashboardExplainsTheEffectOfRevokingALease(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	lent, shared := clitest.LeaseEntry(1, "cad", "kim", "laptop", 1), clitest.LeaseEntry(2, "cad", "ann", "ws1", 1)
	lent.State, lent.Until = "borrowed", proto.String("2126-12-28T12:00:00Z")
	shared.Sharers = 2
	revoked := proto.CloneOf(lent)
	revoked.State = "quarantined"
	ui := serveDashboard(t, map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Leases: 2, Nodes: []*pb.NodeStatus{{Id: "n1", Role: "leader"}}},
		"/v1/leases": &pb.LeasesResponse{Leases: []*pb.LeaseEntry{lent, shared}},
		"/v1/kill":   &pb.KillResponse{Killed: []*pb.LeaseEntry{revoked}},
	})
	defer p.leave()
	p.do(chromedp.Navigate(ui + "#leases"))
	p.waitForText("tbody tr", "ann")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr:last-child button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.waitForText("#kill", "3 sessions share this seat, and all of them will lose it. The seat is freed immediately")
	p.do(chromedp.Click("//button[text()='Cancel']"), chromedp.Click(chromedp.CSS(`tbody tr button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.waitForText("#kill", "The seat stays in use until 2126-12-28")
	p.confirmKill()
	p.waitFor("a message that the seat stays in use", `document.getElementById('said').textContent.startsWith('Revoked cad from kim. The seat stays in use until 2126-12-28')`)
	p.waitFor("the message to be visible", `document.getElementById('said').offsetWidth > 100`)
}

// Two tenants have a feature with the same name. Every view that shows both must name the tenant.
func TestDashboardNamesTheTenantOfFeaturesWithTheSameName(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	mine, theirs := clitest.LeaseEntry(1, "cad", "kim", "a-host-with-a-name.far.too-long.example.com", 1), clitest.LeaseEntry(2, "cad", "a.user.with.a.name.far.too.long@example.com", "ws1", 1)
	theirs.Tenant, mine.Display = "acme", "/dev/pts/3 of a long session"
	ui := serveDashboard(t, map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Calendar: "2026-12-20T00:00:00Z", Leases: 2, Nodes: []*pb.NodeStatus{{Id: "n1", Role: "leader", Address: "127.0.0.1:1"}},
			Pools: []*pb.PoolStatus{
				{Tenant: "acme", Feature: "cad", Version: "1.0", Total: 1, InUse: 1, Queued: 1, Ends: []*pb.PoolEnd{{Seats: 1, At: "2027-01-01T08:00:00Z", Tz: "-08:00"}}},
				{Tenant: "default", Feature: "cad", Version: "1.0", Total: 1, InUse: 1, Queued: 1},
				{Tenant: "default", Feature: "mesh", Version: "1.0", Total: 2, Reserved: 2, Queued: 1},
				{Tenant: "default", Feature: "solver", Version: "1.0", Total: 2, Reserved: 2, Queued: 1, ReservedFor: []*pb.PoolReservation{{WhoType: "user", Who: "ann", Seats: 2}}},
			}},
		"/v1/leases": &pb.LeasesResponse{Leases: []*pb.LeaseEntry{mine, theirs}},
	})
	defer p.leave()
	p.setDisplay(1440, 900, false)

	p.do(chromedp.Navigate(ui))
	for text, to := range map[string]string{
		"cad of tenant acme: no seats available":                                        "#feature?name=cad&tenant=acme",
		"cad of tenant default: no seats available":                                     "#feature?name=cad",
		"cad 1.0 of tenant acme: license expires in 11 days (valid through 2026-12-31)": "#licenses",
		"mesh of tenant default: all seats are reserved":                                "#queue",
		"solver of tenant default: all seats are reserved":                              "#policy",
	} {
		p.waitForText(`.findings a[href="`+to+`"]`, text)
	}
	p.waitForText("td.ends", "2026-12-31")
	p.screenshot("tenants-overview")

	p.do(chromedp.Navigate(ui + "#leases"))
	p.waitForText("td.tenant", "acme")
	p.waitFor("all columns to be visible", `(() => { const s = document.querySelector('.scroll'); return s.scrollWidth <= s.clientWidth; })()`)
	p.screenshot("tenants-allocations")
	p.do(chromedp.Click(chromedp.CSS(`tbody tr:last-child button.kill`)), chromedp.WaitVisible(chromedp.ID("kill")))
	p.waitForText("#kill dd", "acme")

	p.do(chromedp.Navigate(ui + "?tenant=acme#cluster"))
	p.waitFor("a link that keeps the tenant", `document.querySelector('td a')?.href === 'http://127.0.0.1:1/ui/?tenant=acme#cluster'`)
}

func TestDashboardHandlesNonVotersMirrorsAndOlderLeaders(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	with := func(name string, answers map[string]proto.Message, look func()) {
		p.run(name, func(t *testing.T) {
			defer p.leave()
			p.do(chromedp.Navigate(serveDashboard(t, answers)))
			look()
		})
	}
	with("an older leader", map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Calendar: "2026-12-20T12:00:00Z", Alarms: []string{"an alarm without a kind"}, Pools: []*pb.PoolStatus{
			{Feature: "cad", Version: "1.0", Total: 1, Expiry: "2027-01-01T00:00:00Z"},
			{Feature: "renewed", Version: "1.0", Total: 1, Expiry: "2027-01-01T00:00:00Z", Free: proto.Int32(1)}}},
		"/v1/policy": &pb.PolicyGetResponse{Policy: &pb.Policy{}},
	}, func() {
		p.waitForText(".findings", "cad 1.0: license expires in")
		p.waitForCount(".findings li", "", 2)
		p.open("policy")
		p.press("Edit…")
		p.waitForText("#said", "older release")
	})
	with("an unreachable non-voter is only a warning", map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Nodes: []*pb.NodeStatus{
			{Id: "n1", Role: "leader"}, {Id: "n2", Role: "follower"}, {Id: "n3", Role: "follower"}, {Id: "n4", Role: "unreachable"}}},
		"/v1/status/peers": &pb.StatusPeersResponse{Peers: []*pb.Peer{{Id: "n1", Voter: true}, {Id: "n2", Voter: true}, {Id: "n3", Voter: true}, {Id: "n4"}}},
	}, func() { p.waitForText(".findings [data-level=warn]", "Node n4 is unreachable") })

	const over = "feature cad/pro: 1 seat in use beyond what is licensed now"
	with("alarms are not hidden by another tenant or a shorter feature name", map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Alarms: []string{over, over},
			Raised: []*pb.Alarm{{Kind: "over_use", Subject: "a/cad/pro", Text: over}, {Kind: "over_use", Subject: "b/cad/pro", Text: over}},
			Pools:  []*pb.PoolStatus{{Tenant: "a", Feature: "cad", Total: 1, InUse: 1}, {Tenant: "b", Feature: "cad", Total: 1}}},
	}, func() {
		p.waitForText(".findings", "Tenant a, "+over)
		p.waitForText(".findings", "Tenant b, "+over)
	})

	outsider := clitest.LeaseEntry(1, "mesh", "ann", "ws1", 1)
	outsider.External = &pb.ExternalLease{Mirror: "old", Server: "27000@lic1", StartUnknown: true}
	with("a mirrored pool and a queued booking", map[string]proto.Message{
		"/v1/status": &pb.StatusResponse{Leader: "n1", Pools: []*pb.PoolStatus{
			{Feature: "cad", Total: 2, Reserved: 2, Queued: 1, External: &pb.ExternalPool{Mirror: "old", Server: "27000@lic1", ExpiryUnknown: true, Headroom: 2}}}},
		"/v1/leases": &pb.LeasesResponse{Leases: []*pb.LeaseEntry{outsider}},
		"/v1/queue": &pb.QueueListResponse{Places: []*pb.QueuePlace{{Books: "job-1", RemainingMs: 29_000}}, External: []*pb.ExternalQueue{
			{Mirror: "old", Key: &pb.ExternalKey{Server: "27000@lic1", Feature: "cad"}, Waiters: []*pb.ExternalWaiter{{User: "eve", Count: 1}}}}},
	}, func() {
		p.waitForText(".findings", "cad: all seats are reserved on 27000@lic1 or kept as headroom")
		p.waitForText(`td[data-label="Expires"]`, "unknown")
		p.open("queue")
		p.waitForText("tbody tr:nth-child(2)", "27000@lic1")
		p.waitForText(`td[data-label="Times out in"]`, "–")
		p.open("leases")
		p.waitForText(`td[data-label="Since"]`, "unknown")
		p.press("Revoke mesh")
		p.waitForText("#kill", "ann checked out mesh on 27000@lic1. Remove it there")
	})
}
