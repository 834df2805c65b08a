package bench

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/internal/porttest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// server starts one real node with licenses for two tenants.
func server(t *testing.T) *Target {
	t.Helper()
	signer, verifier, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	n, err := cluster.Start(cluster.Config{Name: "n1", DataDir: dir, RaftAddr: "127.0.0.1:0", GossipAddr: porttest.Unused(t),
		APIAddress: l.Addr().String(), BootstrapExpect: 1, Version: "test", Fatal: func(reason string) { t.Error(reason) }})
	if err != nil {
		t.Fatal(err)
	}
	s, err := rpc.New(rpc.Config{Node: n, Version: "test", TrustedKeys: []string{verifier}})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- s.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_ = s.Shutdown(ctx)
		if err := <-done; err != nil {
			t.Error(err)
		}
		_ = n.Shutdown(ctx)
	})
	target := &Target{Addresses: []string{l.Addr().String()}, Tenants: []string{"quiet", "loud"}, Feature: "seat", DataDir: dir, Peer: raftEcho(t)}
	for i, tenant := range target.Tenants {
		target.license(t, tenant, fmt.Sprint("lic-", i), signer)
	}
	return target
}

// license installs a signed license for the tenant. The license has seats of every feature that the benchmarks use.
func (t *Target) license(test *testing.T, tenant, id, signer string) {
	test.Helper()
	const day = lease.Date(24 * time.Hour / time.Millisecond)
	doc := lease.License{ID: id, Vendor: "acme", Tenant: tenant, Issued: lease.DateOf(time.Now()) / day * day}
	for _, f := range []string{"seat", BatchFeature(0), BatchFeature(1)} {
		doc.Entitlements = append(doc.Entitlements, lease.Entitlement{Feature: f, Version: "1.0", Count: 1000, Serial: id + f})
	}
	for i := range MaxPerSession {
		doc.Entitlements = append(doc.Entitlements, lease.Entitlement{Feature: BurstFeature(i), Version: "1.0", Count: 1000, Serial: id + BurstFeature(i),
			Profile: lease.Profile{Lifespan: time.Second, Grace: 100 * time.Millisecond}})
	}
	signed, err := license.Sign(license.Format(doc), signer)
	if err != nil {
		test.Fatal(err)
	}
	w, err := t.Dial(test.Context(), 1)
	if err != nil {
		test.Fatal(err)
	}
	defer w.Close()
	cc, err := w.conn(0)
	if err != nil {
		test.Fatal(err)
	}
	if _, err := pb.NewClusterClient(cc).LicenseApply(test.Context(), &pb.LicenseApplyRequest{File: signed}); err != nil {
		test.Fatal(err)
	}
}

// emptyRows returns the names of the rows that are missing from the report or that counted no operation.
func emptyRows(r *load.Report, names ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		row, ok := r.Row(name, 0)
		return ok && row.Count > 0 && row.PerSecond > 0
	})
}

// measureUntilCounted repeats a benchmark, doubling its duration each time, until every named row has counted an
// operation. A single slow disk write can outlast a short run, so no fixed duration is enough on a busy machine.
func measureUntilCounted(t *testing.T, d time.Duration, rows []string, run func(time.Duration) *load.Report) *load.Report {
	t.Helper()
	for ; ; d *= 2 {
		r := run(d)
		empty := emptyRows(r, rows...)
		if len(empty) == 0 {
			return r
		}
		if d > 5*time.Second {
			t.Fatalf("rows %q counted no operation in a run of %s: %+v", empty, d, r.Rows)
		}
	}
}

// raftEcho runs the Raft echo server in this process. The bench command runs it as a separate process.
func raftEcho(t *testing.T) func() (Peer, error) {
	address := make(chan string, 1)
	ctx, served := t.Context(), make(chan error, 1)
	go func() { served <- transport.ServeRaftEcho(ctx, func(a string) { address <- a }) }()
	t.Cleanup(func() {
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	listening := sync.OnceValue(func() string { return <-address })
	return func() (Peer, error) { return transport.DialRaftEcho(listening()) }
}

// wantNothingHeld checks that the benchmark released all of its seats.
func wantNothingHeld(t *testing.T, target *Target) {
	t.Helper()
	w, err := target.Dial(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	s, err := w.status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range s.Pools {
		if p.InUse != 0 {
			t.Errorf("%d seats of %s of %s are still in use", p.InUse, p.Feature, p.Tenant)
		}
	}
}

// short and long are initial benchmark durations for measureUntilCounted. A benchmark with sixty concurrent clients needs long.
const short, long = 300 * time.Millisecond, 2 * time.Second

func TestEveryBenchmarkMeasuresSomething(t *testing.T) {
	target := server(t)
	for name, each := range map[string]struct {
		lasting func(time.Duration) Benchmark
		rows    []string
	}{
		"cycle": {func(d time.Duration) Benchmark {
			return Cycle{Clients: []int{1, 3}, Warmup: d / 4, Duration: d, Via: ViaRaw, Limits: true, Probe: d / 4}
		}, []string{"fsync", "raft round trip", RowEcho, RowBare, RowCycle, RowCheckout, "cycle checkin"}},
		"cycle, fresh sessions": {func(d time.Duration) Benchmark {
			return Cycle{Clients: []int{2}, Duration: d, Via: ViaRaw, Fresh: true}
		}, []string{RowCycle}},
		"cycle, open loop": {func(d time.Duration) Benchmark {
			return Cycle{Clients: []int{2}, Duration: d, Via: ViaRaw, Rate: 100}
		}, []string{RowCycle}},
		"cycle, SDK": {func(d time.Duration) Benchmark {
			return Cycle{Clients: []int{2}, Duration: d, Via: ViaSDK}
		}, []string{RowCycle, RowCheckout}},
		"heartbeat": {func(d time.Duration) Benchmark {
			return Heartbeat{Clients: []int{2}, Forms: Forms, PerMessage: 5, Window: 4, Duration: d}
		}, []string{RowHeartbeat(FormUnary), RowHeartbeat(FormStream), RowHeartbeat(FormBatch), RowHeartbeat(FormStreamBatch)}},
		"heartbeat, open loop": {func(d time.Duration) Benchmark {
			return Heartbeat{Clients: []int{2}, Forms: Forms, PerMessage: 5, Window: 4, Duration: d, Rate: 200}
		}, []string{RowHeartbeat(FormStream)}},
	} {
		t.Run(name, func(t *testing.T) {
			measureUntilCounted(t, short, each.rows, func(d time.Duration) *load.Report {
				r := load.NewReport("test", "seatkeeper", "test", target.DataDir)
				if err := target.Measure(t.Context(), r, each.lasting(d)); err != nil {
					t.Fatal(err)
				}
				if v, ok := r.Find(ValueElections); !ok || v.Value != 0 {
					t.Errorf("elections: %+v", v)
				}
				for _, row := range r.Rows {
					if row.Failed() > 0 {
						t.Errorf("%s: errors %v", row.Name, row.Errors)
					}
				}
				if len(r.Notes) == 0 {
					t.Error("the report has no notes on how it was measured")
				}
				if _, err := json.Marshal(r); err != nil {
					t.Errorf("failed to encode the report as JSON: %v", err)
				}
				wantNothingHeld(t, target)
				return r
			})
		})
	}
}

func TestOverloadBenchmarkMeasuresBothNormalAndFloodingTenants(t *testing.T) {
	target := server(t)
	s := Surge{Quiet: 2, QuietRate: 50, Aggressive: 8, Warmup: short / 4,
		Aggressors: func(ctx context.Context, a Aggression, working func()) (*load.Report, error) {
			working()
			if a.Tenant != "loud" || a.Clients != 8 {
				t.Errorf("aggression %+v", a)
			}
			r := load.NewReport("aggressors", "seatkeeper", "test", "")
			return r, a.Run(ctx, target, r)
		}}
	rows := []string{RowQuietAlone, RowSixty}
	for _, style := range []string{StylePolite, StyleRude, StyleStreamed, StyleGreedy} {
		rows = append(rows, RowQuiet(style), RowAggressors(style))
	}
	r := measureUntilCounted(t, long, rows, func(d time.Duration) *load.Report {
		s.Duration = d
		r := load.NewReport("surge", "seatkeeper", "test", target.DataDir)
		if err := s.Run(t.Context(), target, r); err != nil {
			t.Fatal(err)
		}
		return r
	})
	for _, style := range Styles {
		if v, ok := r.Find(QuietRefused(style)); !ok || v.Value < 0 {
			t.Errorf("%s: the report lacks the number of refused requests of the quiet tenant", style)
		}
		if style == StyleGreedy {
			// StyleGreedy simulates a single client, so the report has no count of served clients to check.
			continue
		}
		if v, ok := r.Find(ServedClients(style)); !ok || v.Value < 1 || v.Value > 8 {
			t.Errorf("%s: %+v of 8 clients were served", style, v)
		}
	}
}

func TestBenchmarkSetupCreatesExactlyTheRequestedNumberOfLeases(t *testing.T) {
	target := server(t)
	f := &filler{t: target, per: 2}
	if err := f.fill(t.Context(), 51, BatchFeature); err != nil {
		t.Fatal(err)
	}
	w, err := target.Dial(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	s, err := w.status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if s.Leases != 51 || s.Sessions != 26 {
		t.Errorf("%d leases in %d sessions, want 51 in 26", s.Leases, s.Sessions)
	}
	n, err := w.readBackup(t.Context())
	if err != nil || n == 0 {
		t.Errorf("a backup of %d bytes, %v", n, err)
	}
}

func TestMassExpiryBenchmarkWaitsUntilAllLeasesAreReclaimed(t *testing.T) {
	target := server(t)
	m := Million{Expiring: 100, Lifespan: time.Second, Grace: 100 * time.Millisecond, Clients: 2, Duration: 3 * time.Second}
	r := load.NewReport("million", "seatkeeper", "test", target.DataDir)
	if err := m.expire(t.Context(), target, r); err != nil {
		t.Fatal(err)
	}
	if len(emptyRows(r, RowExpiry)) > 0 {
		t.Errorf("row %q counted no operation: %+v", RowExpiry, r.Rows)
	}
	if _, ok := r.Find(ValueDecay); !ok {
		t.Errorf("the report lacks the time until all leases were reclaimed: %v", r.Notes)
	}
	wantNothingHeld(t, target)
}

func TestBenchmarkClientsDoNotShareSessions(t *testing.T) {
	for _, tenants := range []int{1, 2, 3} {
		for _, clients := range []int{1, 2, 5, 64} {
			p := &pool{}
			for range tenants {
				list := make([]*holder, 100)
				for i := range list {
					list[i] = &holder{}
				}
				p.byTenant = append(p.byTenant, list)
			}
			var seen []*holder
			for i := range clients {
				for _, h := range p.share(i, clients) {
					if slices.Contains(seen, h) {
						t.Fatalf("%d tenants, %d clients: a session has two clients", tenants, clients)
					}
					seen = append(seen, h)
				}
			}
			if want := 100 * min(tenants, clients); len(seen) != want {
				t.Errorf("%d tenants, %d clients: %d sessions are renewed, want %d", tenants, clients, len(seen), want)
			}
		}
	}
}

func TestInvalidBenchmarkSettingsAreRejected(t *testing.T) {
	full := &Target{Addresses: []string{"127.0.0.1:1"}, Tenants: []string{"a"}, Feature: "seat"}
	for name, run := range map[string]func(*Target) error{
		"failover of external servers": func(x *Target) error { return Failover{Kills: 1, Clients: 1}.Run(t.Context(), x, nil) },
		"restart of external servers": func(x *Target) error {
			return Million{Leases: 2, Few: 1, PerSession: 1, Clients: 1, Restart: true}.Run(t.Context(), x, nil)
		},
		"surge with one tenant": func(x *Target) error { return Surge{Quiet: 1}.Run(t.Context(), x, nil) },
		"unknown client type":   func(x *Target) error { return Cycle{Clients: []int{1}, Via: "pigeon"}.Run(t.Context(), x, nil) },
		"no clients":            func(x *Target) error { return Cycle{Clients: []int{0}, Via: ViaRaw}.Run(t.Context(), x, nil) },
		"unknown heartbeat form": func(x *Target) error {
			return Heartbeat{Clients: []int{1}, Forms: []string{"pulse"}}.Run(t.Context(), x, nil)
		},
		"message too large": func(x *Target) error {
			return Heartbeat{Clients: []int{1}, Forms: Forms, PerMessage: MaxPerMessage + 1, Window: 1}.Run(t.Context(), x, nil)
		},
	} {
		if run(full) == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func TestParseMetricsReadsPrometheusText(t *testing.T) {
	s, err := parseMetrics(strings.NewReader("# HELP x y\nx 1.5\nx_bucket{le=\"+Inf\"} 3\nbad line\ngo_memstats_next_gc_bytes 2e+06\ngo_gc_gogc_percent 100\n"))
	if err != nil || s["x"] != 1.5 || s[`x_bucket{le="+Inf"}`] != 3 || s.liveHeap() != 1e6 {
		t.Errorf("read %v, %v", s, err)
	}
}

// Another module (bench/peers) generates the page that compares Seatkeeper with other systems. That module looks up the rows and
// values of benchmark reports by name, so its names must match the names in this package.
func TestComparisonPageUsesTheSameResultNamesAsTheBenchmarks(t *testing.T) {
	var text string
	for _, file := range []string{"figures.go", "page.go", "fleetpage.go", "sitepage.go"} {
		part, err := os.ReadFile("peers/" + file)
		if err != nil {
			t.Fatal(err)
		}
		text += string(part)
	}
	names := []string{ValueAloneSum, RowFailover, ValueAloneRatio, ValueAlive, ValueKills, ValueGrowth, ValueExpiry,
		ValueRestart, ValueHeap, ValueRSS, ValueSnapshot, ValueSixtyMean, ServedClients(StylePolite),
		ValueAllRenewed, ValueKillElections, ValueStormElections, ValueStormGranted, ValueStormRefused, ValueStormFailed, ValueLostSeat,
		ValueNoSeat, ValueOpen, ValueDrained, ValueOpenAfterKill, ValueDrainedAfterKill, ValueElections,
		RowSite, RowSiteFrozen, RowSecondBeats, RowSecondCycles, ValueSiteFailed, ValueSiteExpired,
		SiteCores(""), SiteEntries(""), strings.Replace(RowSiteStep(1), "1", "%g", 1)}
	for _, style := range Styles {
		names = append(names, RowQuiet(style))
		if QuietRatio(style) != "p99, "+RowQuiet(style)+" / alone" || QuietRefused(style) != "refused or failed, "+RowQuiet(style) {
			t.Errorf("%s: the page builds the names of these values differently", style)
		}
	}
	for _, name := range names {
		if !strings.Contains(text, `"`+name+`"`) {
			t.Errorf("the page does not look for %q", name)
		}
	}
}
