package reports_test

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/root"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// historyServer serves prepared reports, and lists its records in pages of two.
type historyServer struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedHistoryServer
	pb.UnimplementedAccessServer
	tokenTenant string
	records     []*pb.UsageRecord
	coverage    *pb.Coverage
	truncated   bool
	failAt      string // the request with this page token fails
	onPage      func(*pb.UsageRequest)
	renewal     *pb.RenewalResponse

	mu          sync.Mutex
	concurrency *pb.ConcurrencyRequest
}

func (h *historyServer) Usage(_ context.Context, r *pb.UsageRequest) (*pb.UsageResponse, error) {
	if r.PageSize == 1 {
		return &pb.UsageResponse{Records: h.records[max(0, len(h.records)-1):], Coverage: h.coverage}, nil
	}
	if h.onPage != nil {
		h.onPage(r)
	}
	if h.failAt != "" && r.PageToken == h.failAt {
		return nil, clitest.ProblemError(codes.Unauthenticated, "unauthenticated", "the token was revoked")
	}
	done, _ := strconv.Atoi(r.PageToken)
	n := min(2, len(h.records)-done)
	page := &pb.UsageResponse{Coverage: h.coverage, OldestFirst: true, Records: h.records[done : done+n], Truncated: h.truncated}
	if done+n < len(h.records) {
		page.NextPageToken, page.Truncated = strconv.Itoa(done+n), true
	}
	return page, nil
}

func (h *historyServer) Concurrency(_ context.Context, r *pb.ConcurrencyRequest) (*pb.ConcurrencyResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.concurrency = r
	return &pb.ConcurrencyResponse{Coverage: h.coverage, Truncated: h.truncated, Points: []*pb.ConcurrencyPoint{
		{Feature: "cad", Vendor: "acme", Tenant: "default", Start: "2026-10-24T22:00:00Z", NoData: true},
		{Feature: "cad", Vendor: "acme", Tenant: "default", Start: "2026-10-25T23:00:00Z", Peak: 3, Mean: 1.5, Capacity: new(int32(10))},
	}}, nil
}

func (h *historyServer) Renewal(context.Context, *pb.RenewalRequest) (*pb.RenewalResponse, error) {
	return h.renewal, nil
}

func (h *historyServer) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	return &pb.StatusResponse{Pools: []*pb.PoolStatus{{Tenant: "default", Vendor: "acme", Feature: "cad", Version: "1", Tz: "+13:00"}}}, nil
}

// serve starts the server and returns the environment of a client in Berlin.
func (h *historyServer) serve(t *testing.T) map[string]string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	pb.RegisterClusterServer(s, h)
	pb.RegisterHistoryServer(s, h)
	pb.RegisterAccessServer(s, h)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	return map[string]string{"SEATKEEPER_ADDR": l.Addr().String(), "TZ": "Europe/Berlin"}
}

func (h *historyServer) run(t *testing.T, line string) (code int, stdout, stderr string) {
	return clitest.Run(t, h.serve(t), strings.Fields(line)...)
}

func someRecords(n int) (records []*pb.UsageRecord) {
	for i := range n {
		records = append(records, &pb.UsageRecord{LeaseId: uint64(i + 1), Feature: "cad", User: fmt.Sprint("u", i), Host: "a: []", Groups: []string{"x", "y"}})
	}
	return records
}

func TestUsageCommandMergesAllPagesIntoOneJSONOrYAMLDocument(t *testing.T) {
	coverage := &pb.Coverage{}
	for _, n := range []int{0, 1, 5} {
		h := &historyServer{records: someRecords(n), coverage: coverage}
		for _, format := range []string{"json", "yaml"} {
			var want strings.Builder
			a := &cli.App{Stdout: &want, Flags: map[string]string{"client.format": format}}
			if err := a.Print(&pb.UsageResponse{Records: h.records, Coverage: coverage, OldestFirst: true}, nil); err != nil {
				t.Fatal(err)
			}
			if code, got, stderr := h.run(t, "usage -o "+format); code != 0 || got != want.String() {
				t.Errorf("%d records: exit code %d, %s\n%s\nwant\n%s", n, code, stderr, got, &want)
			}
		}
	}
}

// lineCounter counts the lines written to standard output, so that the mock server can see what has been printed.
type lineCounter struct {
	mu    sync.Mutex
	lines int
}

func (c *lineCounter) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lines += strings.Count(string(p), "\n")
	return len(p), nil
}

func TestUsagePrintsEachPageBeforeFetchingTheNext(t *testing.T) {
	for _, format := range []string{"table", "csv", "json", "yaml"} {
		out, printed, ends := &lineCounter{}, -1, map[string]bool{}
		h := &historyServer{records: someRecords(7), coverage: &pb.Coverage{}, onPage: func(r *pb.UsageRequest) {
			out.mu.Lock()
			defer out.mu.Unlock()
			if out.lines <= printed {
				t.Errorf("%s: nothing was printed before page %q", format, r.PageToken)
			}
			printed, ends[r.To] = out.lines, true
		}}
		h.records[6].End = "2999-01-01T00:00:00Z" // simulates a cluster whose clock is ahead of the client's
		a := &cli.App{Stdout: out, Stderr: t.Output(), LookupEnv: clitest.NoEnv}
		code := a.RunLine(t.Context(), root.Command(a), []string{"usage", "-o", format, "--addr", h.serve(t)["SEATKEEPER_ADDR"]})
		if code != 0 || len(ends) != 1 || !ends["2999-01-01T00:00:01Z"] {
			t.Errorf("%s: exit code %d, requested end times %v", format, code, ends)
		}
	}
}

func TestInterruptedUsageExportPrintsValidJSONAndFails(t *testing.T) {
	h := &historyServer{records: someRecords(5), coverage: &pb.Coverage{}, failAt: "4"}
	code, out, stderr := h.run(t, "usage -o json --allow-gaps")
	var got pb.UsageResponse
	if err := protojson.Unmarshal([]byte(out), &got); err != nil || code != cli.ExitNotAllowed || len(got.Records) != 4 || !got.Truncated ||
		!strings.Contains(stderr, "failed after 4 records") {
		t.Errorf("exit code %d, %v\n%s%s", code, err, out, stderr)
	}
}

func TestUsageReportsWarnAboutGapsInTheHistory(t *testing.T) {
	gap := func(reason string) *pb.Coverage {
		return &pb.Coverage{Gaps: []*pb.HistoryGap{{From: "2026-11-01T00:00:00Z", To: "2026-11-02T00:00:00Z", Reason: reason}}}
	}
	const span = "from 2026-11-01 01:00:00 CET to 2026-11-02 01:00:00 CET"
	for _, c := range []struct {
		coverage  *pb.Coverage
		truncated bool
		flags     string
		code      int
		says      string
	}{
		{gap("missing"), true, "", 0, "Incomplete: no data " + span + ", because this node does not have"},
		{gap("missing"), true, "-o csv", 1, "Incomplete: no data " + span},
		{gap("missing"), true, "-o json", 1, "add --allow-gaps"},
		{gap("missing"), true, "-o yaml --allow-gaps --zone UTC", 0, "Incomplete: no data from 2026-11-01 00:00:00 UTC"},
		{gap("expired"), true, "-o csv --since 2026-01-01", 1, "retention"},
		{gap("expired"), true, "-o csv --period 2026-11", 1, "retention"},
		{gap("outage"), false, "-o csv", 0, "not serving " + span},
		{gap("not_started"), false, "-o csv --since 2026-01-01", 0, "begins at 2026-11-02 01:00:00 CET"},
		{&pb.Coverage{Rounded: true}, false, "-o csv", 0, "Rounded"},
		{&pb.Coverage{SampleUntil: "2026-11-02T00:00:00Z"}, false, "", 0, "Sample data"},
		{&pb.Coverage{}, true, "-o csv", 1, "Incomplete: the period has too many records"},
	} {
		for _, command := range []string{"usage ", "usage --concurrency 1h "} {
			h := &historyServer{records: someRecords(3), coverage: c.coverage, truncated: c.truncated}
			code, out, stderr := h.run(t, command+c.flags)
			if code != c.code || !strings.Contains(out, "cad") || strings.Count(out+stderr, c.says) != 1 {
				t.Errorf("%s%s with %v: exit code %d, want %d and %q\n%s%s", command, c.flags, c.coverage, code, c.code, c.says, out, stderr)
			}
		}
	}
	// Some records have expired. Plain "usage" lists the remaining ones and exits with 0, but --concurrency exits with 1.
	for command, want := range map[string]int{"usage": 0, "usage --concurrency 1h": 1} {
		h := &historyServer{records: someRecords(3), coverage: gap("expired"), truncated: true}
		if code, _, stderr := h.run(t, command+" -o csv"); code != want || !strings.Contains(stderr, "no data "+span) {
			t.Errorf("%s: exit code %d, want %d\n%s", command, code, want, stderr)
		}
	}
}

func TestConcurrentUsageReportGroupsByCalendarPeriodAndMarksMissingData(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no IANA name for its time zone")
	}
	h := &historyServer{coverage: &pb.Coverage{}}
	for step, unit := range map[string]string{"24h": "day", "1d": "day", "1w": "week", "month": "month", "48h": ""} {
		_, out, stderr := h.run(t, "usage --since 2026-10-23 --concurrency "+step)
		if r := h.concurrency; r.Unit != unit || r.From != "2026-10-22T22:00:00Z" || unit != "" && r.Zone != "Europe/Berlin" {
			t.Errorf("%s: request %v", step, r)
		}
		if !regexp.MustCompile(`2026-10-25 00:00:00 +cad +unknown +unknown +-\n2026-10-26 00:00:00 +cad +3 +1.50 +10\n$`).MatchString(out) {
			t.Errorf("%s:\n%s%s", step, out, stderr)
		}
	}
	if _, out, _ := h.run(t, "usage --since 8h --concurrency 30m -o csv"); !strings.Contains(out, "Z,cad,,,,default,acme\n") {
		t.Errorf("a step without data:\n%s", out)
	}
	if from, err := time.Parse(time.RFC3339, h.concurrency.From); err != nil || from.Unix()%900 != 0 {
		t.Errorf("with a relative --since, the period starts at %s, which is not on a quarter hour", h.concurrency.From)
	}
	env := h.serve(t)
	env["TZ"] = "CET-1CEST,M3.5.0,M10.5.0/3"
	if _, _, stderr := clitest.Run(t, env, "usage", "--concurrency", "day"); h.concurrency.Zone != "UTC" || !strings.Contains(stderr, "set --zone") {
		t.Errorf("a zone without a name: %v, %s", h.concurrency, stderr)
	}
}

func TestLicenseRenewalReportSumsCostsAndMarksMissingValuesAsUnknown(t *testing.T) {
	cad := &pb.RenewalPool{Tenant: "default", Vendor: "acme", Feature: "cad", Version: "1", Seats: 400, Expiry: "2027-03-31T11:00:00Z", Peak: 310, P95: 280,
		HoursAtCapacity: new(1234.5), Users: 1200, ObservedDays: 359, LastUse: "2026-12-24T23:30:00Z", Recommended: new(int32(300)),
		Price: new(40000.1), AnnualCost: new(16000040.0), AnnualSaving: new(4000010.0)}
	short := proto.CloneOf(cad)
	short.Feature, short.Recommended, short.AnnualCost, short.AnnualSaving = "solver_hpc", new(int32(410)), new(0.1), new(-10.2)
	h := &historyServer{renewal: &pb.RenewalResponse{From: "2026-01-01T00:00:00Z", To: "2026-12-26T00:00:00Z", Coverage: &pb.Coverage{},
		Notes: []string{strings.Repeat("A long note. ", 20)},
		Pools: []*pb.RenewalPool{cad, short,
			{Tenant: "default", Vendor: "other", Feature: "cfd", Uncounted: true, PaidBy: "units", Peak: 4},
			{Tenant: "default", Vendor: "other", Feature: "idle", Seats: 50, ObservedDays: 359, Recommended: new(int32(0))}}}}
	code, out, stderr := h.run(t, "usage renewal")
	for _, want := range []string{
		`\ncad +400 +2027-03-31 +310 +280 +1234.5 +1200 +0 +2026-12-25 +300 +16000040.00 +4000010.00 +359\n`,
		`\nTotal +16000040.10 +3999999.80 *\n`,
		`\nidle +50 +never +0 +0 +unknown +0 +0 +unused +0 +unknown +unknown +359\n`,
		`\ncfd +uncounted +never +4 `, `leave out 1 pool whose`, `cfd by units`,
	} {
		if code != 0 || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("exit code %d, want %s in\n%s%s", code, want, out, stderr)
		}
	}
	if wide := regexp.MustCompile(`.{121,}`).FindString(out); wide != "" {
		t.Errorf("wider than 120 columns: %s", wide)
	}
	if _, out, _ := h.run(t, "usage renewal -o csv"); !strings.Contains(out, ",410,40000.10,0.10,-10.20,") || !strings.Contains(out, "idle,,50,never,0,0,,0,0,,0,,,,") {
		t.Errorf("CSV:\n%s", out)
	}
	h.renewal.Pools[3].Recommended, h.renewal.Pools[3].ObservedDays = nil, 0
	h.renewal.Coverage.Gaps = []*pb.HistoryGap{{To: "2026-06-01T00:00:00Z", Reason: "expired"}, {From: "2026-06-01T00:00:00Z", Reason: "missing"}}
	if _, out, _ := h.run(t, "usage renewal"); !regexp.MustCompile(`\nidle +50 +never( +unknown){9} +0\n(?s:.*)Incomplete`).MatchString(out) {
		t.Errorf("a period without data:\n%s", out)
	}
}

func TestLicenseRenewalReportShowsHowCertainEachRecommendationIs(t *testing.T) {
	row := func(feature, server string, low, high int32) *pb.RenewalPool {
		return &pb.RenewalPool{Vendor: "acme", Feature: feature, Server: server, Seats: 10, Peak: 6, LastUse: "2026-12-24T12:00:00Z", ObservedDays: 30.5, LowerBound: true,
			Recommended: &low, RecommendedLow: &low, RecommendedHigh: &high, Price: new(1.0), AnnualCost: new(10.0), AnnualSaving: new(float64(10 - high))}
	}
	runaway := row("sim", "eu", 90, 90)
	runaway.AnnualSaving = nil
	runaway.Warnings = []string{"One user caused most denials."}
	waiting := row("cad", "us", 6, 8)
	waiting.Waits = 40
	waiting.HoursWaited = 12.5
	weekend := &pb.RenewalPool{Vendor: "omega", Feature: "post", Seats: 10, Denials: 1, ObservedDays: 2, NoRecommendation: "Too few days."}
	h := &historyServer{renewal: &pb.RenewalResponse{From: "2026-01-01T00:00:00Z", To: "2026-12-26T00:00:00Z", Coverage: &pb.Coverage{},
		Pools: []*pb.RenewalPool{row("cad", "eu", 7, 7), waiting, weekend, runaway}}}
	_, out, stderr := h.run(t, "usage renewal")
	for _, want := range []string{
		`server eu\n.*DAYS\ncad .* >=7 +10.00 +3.00 +30\nsim .*-24 +90 +10.00 +left out +30\n.*\nWarning for sim: One user`,
		`server us\n.*HRS_WAITED\ncad .* 6\.\.8 +10.00 +2.00 +30 +40 +12.5\n`,
		`\npost .* 1 +unknown +unknown +unknown +unknown +2\n`,
		`seats: 5.00\.`, `total saving leaves out 1 pool whose saving is unknown`,
	} {
		if !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("want %s in\n%s%s", want, out, stderr)
		}
	}
	if _, out, _ := h.run(t, "usage renewal -o csv"); !strings.Contains(out, ",yes,us,,30.5,6,8,40,12.5,,,0\n") {
		t.Errorf("CSV:\n%s", out)
	}
}

func (h *historyServer) Denials(context.Context, *pb.DenialsRequest) (*pb.DenialsResponse, error) {
	return &pb.DenialsResponse{Coverage: h.coverage, OldestFirst: true}, nil
}

func (h *historyServer) Plan(context.Context, *pb.PlanRequest) (*pb.PlanResponse, error) {
	return &pb.PlanResponse{Done: true, Requests: 2, Licensed: 2, Recommended: 2, TargetPercent: 1, LowerBound: true, Coverage: h.coverage}, nil
}

func TestReportsFlagIncompleteDataFromThirdPartyLicenseServers(t *testing.T) {
	gaps := []*pb.ExternalGap{
		{From: "2026-02-10T08:00:00Z", To: "2026-02-10T09:00:00Z", Server: "27000@lic1", Vendor: "acme"},
		{From: "2026-02-10T09:00:00Z", To: "2026-02-10T10:00:00Z", Server: "27000@lic1", Vendor: "acme", Stale: true},
	}
	h := &historyServer{coverage: &pb.Coverage{ExternalGaps: gaps}}
	h.renewal = &pb.RenewalResponse{From: gaps[0].From, To: gaps[1].To, Coverage: h.coverage,
		Pools: []*pb.RenewalPool{{Vendor: "acme", Feature: "crane", Seats: 2, Peak: 2, Recommended: new(int32(2)), LowerBound: true, ExpiryUnknown: true},
			{Vendor: "acme", Feature: "hoist", Seats: 3, ExpiryUnknown: true}}}
	const lowerBound = "Lower bound: the denials of acme on 27000@lic1 are unknown at times between"
	for command, want := range map[string][]string{
		"denials":        {lowerBound, `For a FlexNet server, add them with "seatkeeper usage import"`, "mirror.debug_logs"},
		"denials -o csv": {lowerBound},
		"plan crane":     {lowerBound, "takes at least 2 seats"},
		"usage renewal":  {lowerBound, "crane 2 unknown 2", ">=0", ">=2", "hoist 3 unknown unknown unknown unknown unknown unknown unknown unknown"},
		"usage":          {"Gap: the use of acme on 27000@lic1 is unknown from 2026-02-10 09:00:00 UTC to 2026-02-10 10:00:00 UTC"},
	} {
		code, stdout, stderr := h.run(t, command+" --zone UTC")
		for _, text := range want {
			if code != cli.ExitOK || !strings.Contains(strings.Join(strings.Fields(stdout+stderr), " "), text) {
				t.Errorf("%s exits with %d, or lacks %q:\n%s%s", command, code, text, stdout, stderr)
			}
		}
	}
}

func (h *historyServer) UsageSums(_ context.Context, r *pb.UsageSumsRequest) (*pb.UsageSumsResponse, error) {
	if r.Tenant == "" {
		return h.sumsOfAllTenants(r)
	}
	shared := &pb.UsageSum{Feature: "cad", Key: "ann", Checkouts: 2, SeatSeconds: 4, ChargedSeconds: 2, Peak: 1}
	return &pb.UsageSumsResponse{Sums: []*pb.UsageSum{shared}, Coverage: h.coverage}, nil
}

func TestUsageReportUsesTheSameColumnNameInTableCSVAndJSON(t *testing.T) {
	h := &historyServer{coverage: &pb.Coverage{}}
	for format, want := range map[string]string{
		"table": `^FEATURE +KEY +CHECKOUTS +CHARGED_SECONDS +PEAK +DENIALS\ncad +ann +2 +2.000 +1 +0\n`,
		"csv":   `^FEATURE,KEY,CHECKOUTS,CHARGED_SECONDS,.*\ncad,ann,2,2.000,`,
		"json":  `"charged_seconds": 2,`,
	} {
		if _, stdout, stderr := h.run(t, "usage --by user -o "+format); !regexp.MustCompile(want).MatchString(stdout) {
			t.Errorf("-o %s: %s%s", format, stdout, stderr)
		}
	}
}
