package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// round returns the reports of one benchmark round. The arguments are the operations per second of Seatkeeper and of two variants
// of the etcd benchmark.
func round(ours, etcdEach, etcdOnce float64) map[string]*load.Report {
	got := map[string]*load.Report{}
	put := func(run, name string, clients int, perSecond float64) {
		if got[run] == nil {
			got[run] = &load.Report{Schema: load.Schema, System: run, Version: "v1", Notes: []string{"a note"}}
		}
		got[run].Rows = append(got[run].Rows, load.Row{Name: name, Clients: clients, Count: 1, PerSecond: perSecond,
			Latency: load.Latency{P50: 1e6 / perSecond, P99: 2e6 / perSecond}})
	}
	for _, n := range []int{1, 64} {
		put(runCycle, "cycle", n, ours)
		put(runCycle, "grpc echo", n, 10*ours)
		put(runSDK, "cycle", n, 3*ours)
		put(runEtcd, "cycle, lease per checkout", n, etcdEach)
		put(runEtcd, "cycle, lease per session", n, etcdOnce)
		put(runEtcd, "cycle, lease per session, all members", n, etcdOnce/2)
		put(runEtcd, "heartbeat unary", n, 100)
		put(runEtcd, "heartbeat unary, all members", n, 50)
		put(runHeartbeat, "heartbeat unary", n, 200)
		put(runRedis, "cycle", n, 1000)
	}
	return got
}

func TestSpeedIsComparedWithEtcdResultsFromTheSameBenchmarkRound(t *testing.T) {
	// The machine is twice as fast in the second round, and the faster variant of etcd differs between the rounds. Seatkeeper is
	// 5 times as fast as the faster variant in the first round, and 4 times as fast in the second.
	r := &results{Rounds: []map[string]*load.Report{round(1000, 100, 200), round(2000, 500, 400)}}
	text := string(page(saved{"throughput": r}, "", "bench"))
	for _, want := range []string{
		"| Seatkeeper, unary, 64 clients | 1500 | 4.50 (4.00..5.00) |",
		"| Seatkeeper, Go SDK, 64 clients | 4500 | 13.5 (12.0..15.0) |",
		"| Seatkeeper, unary | 200 | 2.00 (2.00..2.00) |",
	} {
		if strings.Count(text, want) != 1 {
			t.Errorf("want %q once in\n%s", want, text)
		}
	}
	var changes strings.Builder
	if err := printChanges(&changes, r, runCycle, runSDK); err != nil || !strings.Contains(changes.String(), "3.00 (3.00..3.00)") {
		t.Errorf("want one run three times as fast as the other: %s, %v", &changes, err)
	}
}

func TestBenchmarkPageReportsWhereSeatkeeperIsSlowerThanOtherSystems(t *testing.T) {
	text := string(page(saved{"throughput": {Rounds: []map[string]*load.Report{round(100, 100, 200)}}}, "", "bench"))
	for line, want := range map[string]bool{
		"unary, 64 clients: slower than etcd":                       true,
		"Go SDK, 64 clients: slower than etcd":                      false,
		"Go SDK, 64 clients: 0.30 times the rate of one Redis node": true,
	} {
		if strings.Contains(text, line) != want {
			t.Errorf("%q: want it on the page: %v", line, want)
		}
	}
}

func TestBenchmarkPageAndPlotsAreGeneratedFromSavedResults(t *testing.T) {
	r := &results{Rounds: []map[string]*load.Report{round(1000, 100, 200)}, Commands: []string{"seatkeeper bench cycle"}, Single: map[string][]*load.Report{
		"surge": {surgeReport(1, 0), surgeReport(9, 2), surgeReport(2, 0)},
	}}
	text := string(page(saved{"throughput": r, "failover": r, "fairness": r, "leases": r}, "", "docs/bench"))
	for _, want := range []string{"retry immediately | 2.00 (1.00..9.00) |", "refused or failed, in the worst run | 2.00 |", "](docs/bench/surge.svg)", "seatkeeper bench cycle"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is missing in the page", want)
		}
	}
	if i := strings.Index(text, "%!"); i >= 0 {
		t.Errorf("the page has a formatting error: %q", text[max(0, i-40):i+20])
	}
	dir := t.TempDir()
	if err := errors.Join(drawThroughput(r, dir), drawSurge(r, dir)); err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(dir + "/*.svg")
	if len(files) != 4 {
		t.Errorf("plots: %v, want 4", files)
	}
	for _, f := range files {
		if data, err := os.ReadFile(f); err != nil || !strings.Contains(string(data), "<svg") {
			t.Errorf("%s is not a valid SVG file: %v", f, err)
		}
	}
}

// surgeReport returns the report of a benchmark in which one tenant floods the server. ratio is the factor by which a second,
// quiet tenant's latency grew, and failed is the number of the quiet tenant's failed requests.
func surgeReport(ratio, failed float64) *load.Report {
	return &load.Report{Rows: []load.Row{{Name: "quiet tenant alone", Clients: 4, Latency: load.Latency{P50: 1, P90: 2, P95: 2, P99: 3, Max: 4}}},
		Values: []load.Value{{Name: "p99, quiet tenant beside rude ones / alone", Value: ratio}, {Name: "refused or failed, quiet tenant beside rude ones", Value: failed}}}
}

func TestMedianIsCorrectAndDoesNotModifyItsInput(t *testing.T) {
	for _, each := range []struct {
		s    spread
		want float64
	}{{nil, 0}, {spread{3}, 3}, {spread{3, 1}, 2}, {spread{9, 1, 4}, 4}} {
		before := slices.Clone(each.s)
		if got := each.s.median(); got != each.want || !slices.Equal(before, each.s) {
			t.Errorf("median of %v is %v, want %v", before, got, each.want)
		}
	}
}

// fleetReport returns a benchmark report in which an idle node uses 50 MB, and each client program costs the leader the given
// bytes of memory and microseconds of CPU time per second.
func fleetReport(starts, bytes, micros float64) *load.Report {
	r := &load.Report{Rows: []load.Row{{Name: load.RowStarts, Clients: 32, PerSecond: starts}}}
	r.Add(load.ValueIdleMemory, 50e6, "bytes")
	r.Add(load.MemoryPerProgram(load.Leader), bytes, "bytes")
	r.Add(load.CPUPerProgram(load.Leader), micros, "us/s")
	r.Add(load.ValueFirstPeriodCPU, micros, "us/s")
	return r
}

func TestBenchmarkPageComparesCostPerClientWithEtcd(t *testing.T) {
	r := &results{Rounds: []map[string]*load.Report{{runFleet: fleetReport(900, 30_000, 8), runEtcdFleet: fleetReport(600, 60_000, 4)}}}
	text := string(page(saved{"fleet": r}, "", "bench"))
	for _, want := range []string{
		"| Maximum program starts per second | 900 | 600 | 1.50 |",
		"| Memory per program, leader (KB) | 30.0 | 60.0 | 0.50 |",
		"| Elections | unknown |",
		"could not create a network namespace",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("want %q in\n%s", want, text)
		}
	}
}

func TestHardwareSizingTableSaysWhichRowsAreExtrapolated(t *testing.T) {
	site := &load.Report{Settings: map[string]string{"rate": fullPlan.siteRate}}
	site.Add(coresOfRow+rowSite, 0.35, "cores")
	for rate := range strings.SplitSeq(fullPlan.siteSteps, ",") {
		site.Add(coresOfRow+strings.Replace(rowStepFormat, "%g", rate, 1), 0.14, "cores")
	}
	fleet := fleetReport(0, 36_000, 0)
	fleet.Settings = map[string]string{"profile": "default"}
	fleet.Rows = append(fleet.Rows, load.Row{Name: load.RowHold, Count: 15_000})
	fleet.Add(load.ValueSocketMemory, 4000, "bytes")
	fleet.Add(load.ValueLeaderCores, 0.21, "cores")
	r := &results{Single: map[string][]*load.Report{runSite: {site}, runLargeFleet: {fleet}}}
	text := string(page(saved{"site": r}, "", "bench"))
	for want, times := range map[string]int{
		"| `default` | 15000 | 420 | 0.21 | 500 | measured with separate programs | 650 | measured |": 1,
		"| `lan` | 10000 | 1120 | 0.14 | 125 | measured at this rate | 450 | extrapolated |":          1,
		"| `default` | 100000 | 2800 | 0.35 | 125 | measured at this rate | 4050 | extrapolated |":    1,
		"| `ci` | 100000 | 16800 | 2.10 | 125 | extrapolated | 4050 | extrapolated |":                 1,
		"| measured at this rate |": 6,
		"%!":                        0,
	} {
		if strings.Count(text, want) != times {
			t.Errorf("want %q %d times in\n%s", want, times, text)
		}
	}
}

func TestFailedBenchmarkDoesNotDiscardResultsOfOtherBenchmarks(t *testing.T) {
	dir := t.TempDir()
	binary, out := filepath.Join(dir, "seatkeeper"), filepath.Join(dir, "page.md")
	script := `#!/bin/sh
[ "$2" = million ] || exit 1
echo '{"schema": "` + load.Schema + `", "settings": {"leases": "77"}}'
`
	if err := os.WriteFile(binary, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	err := compare(t.Context(), []string{"-seatkeeper", binary, "-sections", "failover,leases", "-out", out, "-plots", dir, "-keep", filepath.Join(dir, "results.json")})
	text, _ := os.ReadFile(out)
	if err == nil || !strings.Contains(err.Error(), "failover") || !strings.Contains(string(text), "77 leases are active") {
		t.Errorf("got %v and\n%s\nwant an error for the failover section, and the leases section on the page", err, text)
	}
}

func TestPageSectionsKeepTheirTextIfTheirBenchmarkWasNotRerun(t *testing.T) {
	throughput := func(rate float64) *results {
		return &results{Rounds: []map[string]*load.Report{round(rate, 100, 200)}}
	}
	fairness := &results{Single: map[string][]*load.Report{"surge": {surgeReport(7, 0)}}}
	old := page(saved{"throughput": throughput(1000), "fairness": fairness}, "", "bench")
	got := page(saved{"throughput": throughput(2000)}, string(old), "bench")
	want := page(saved{"throughput": throughput(2000), "fairness": fairness}, "", "bench")
	if string(got) != string(want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestBenchmarkPageKeepsTextOutsideItsGeneratedSections(t *testing.T) {
	const head, tail = "# Title\n\nAn introduction.\n\n<!-- section failover -->\n", "<!-- end of section failover -->\n\n## Another figure\n"
	got := string(page(saved{"failover": {}}, head+"an outdated figure\n"+tail, "bench"))
	if !strings.HasPrefix(got, head+"\n## Failover\n") || !strings.HasSuffix(got, tail) || strings.Contains(got, "outdated") {
		t.Errorf("want only the failover section replaced, but got\n%s", got)
	}
}

// The page generator finds each section of the manual's benchmark page by a pair of HTML comments. If these markers were missing,
// the generator would append the section to the page a second time.
func TestBenchmarkPageHasStartAndEndMarkersForEveryGeneratedSection(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range sectionNames() {
		if strings.Count(string(text), "section "+name+" -->\n") != 2 {
			t.Errorf("the page does not have exactly one pair of markers for the section %s", name)
		}
	}
}
