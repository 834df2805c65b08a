package reports

import (
	"cmp"
	"flag"
	"fmt"
	"math"
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/history/simulated"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var (
	perDay     = flag.Int("per-day", 20_000, "checkouts per day in BenchmarkYear")
	weeks      = flag.Int("weeks", 52, "weeks of history in BenchmarkYear")
	historyDir = flag.String("history-dir", "", "directory in which BenchmarkYear keeps its history for the next run")
)

// largeSite returns a simulated customer site with 50 features. It has one user for every ten checkouts a day, and each user
// has one host, one of 40 projects, one of 20 groups and five features. About 1% of the requests are denied.
func largeSite(b *testing.B, start time.Time) (*simulated.Site, func(), []simulated.Workload) {
	const features, length = 50, 45 * time.Minute
	site := simulated.NewSite("c1", start)
	license, policy := lease.License{ID: "l", Vendor: "acme", Tenant: lease.DefaultTenant}, lease.Policy{Tenant: lease.DefaultTenant}
	prices := lease.SetPrices{Tenant: lease.DefaultTenant}
	for g := range 20 {
		policy.Groups = append(policy.Groups, lease.PolicyGroup{Name: fmt.Sprint("group-", g), Members: []string{fmt.Sprintf("team%02d-*", g)}})
	}
	var workloads []simulated.Workload
	for f := range features {
		rate := float64(*perDay) / features / 24
		w := simulated.Workload{Feature: fmt.Sprint("feature-", f), Length: length, Retries: 2,
			Rate: func(t time.Time) float64 { return rate * (1 + 0.6*math.Sin(2*math.Pi*float64(t.Hour())/24)) }}
		for u := f % 10; u < *perDay/10; u += 10 {
			w.Clients = append(w.Clients, lease.Principal{User: fmt.Sprintf("team%02d-%d", u/10%20, u), Host: fmt.Sprintf("ws-%d.example.com", u),
				IP: fmt.Sprintf("10.0.%d.%d", u/250, u%250), Project: fmt.Sprint("project-", u/10%40)})
		}
		load := 1.6 * rate * length.Hours()
		license.Entitlements = append(license.Entitlements, lease.Entitlement{Feature: w.Feature, Version: "1.0", Serial: w.Feature, Count: int(load + math.Sqrt(load))})
		prices.Changes = append(prices.Changes, lease.PriceChange{PriceKey: lease.PriceKey{Vendor: "acme", Feature: w.Feature}, Cents: 1000_00})
		workloads = append(workloads, w)
	}
	return site, func() {
		if refusal := cmp.Or(site.Install(license), site.Apply(lease.ApplyPolicy{Policy: policy}).Refusal, site.Apply(prices).Refusal); refusal != nil {
			b.Fatal(refusal)
		}
	}, workloads
}

const week = 7 * 24 * time.Hour

// recordYear fills a year of usage history that ends at the given time. Simulating every checkout would take too long, so the
// later full weeks are copies of the first week, with all of its records and summaries.
func recordYear(b *testing.B, config history.Config, end time.Time) {
	ctx := b.Context()
	simulate := func(config history.Config, from, until time.Time) *history.Store {
		site, install, workloads := largeSite(b, from)
		store := site.Open(config)
		install()
		if err := cmp.Or(site.Run(ctx, until, 1, workloads), store.Maintain(ctx)); err != nil {
			b.Fatal(err)
		}
		return store
	}
	first := simulate(history.Config{Dir: b.TempDir()}, sunday, sunday.Add(week+2*time.Hour))
	defer first.Close()
	var chunks []*history.Chunk
	has, weekEnd := must(first.Inventory(ctx)), history.Before(lease.DateOf(sunday.Add(week)))
	for _, part := range has.Beyond(&history.Inventory{}, weekEnd) {
		if err := first.Export(ctx, part, func(c *history.Chunk) error { chunks = append(chunks, c); return nil }); err != nil {
			b.Fatal(err)
		}
	}
	store := simulate(config, sunday.Add(time.Duration(*weeks)*week), end)
	defer store.Close()
	in := store.NewImport()
	for range *weeks {
		for _, c := range chunks {
			if err := in.Add(ctx, c); err != nil {
				b.Fatal(err)
			}
			postpone(c, week.Milliseconds())
		}
	}
}

// postpone shifts all dates in a chunk of usage history forward by the given number of milliseconds.
func postpone(c *history.Chunk, millis int64) {
	move := func(dates ...*int64) {
		for _, date := range dates {
			if *date != 0 {
				*date += millis
			}
		}
	}
	moveTimeline := func(l *hv1.Timeline) {
		if l == nil {
			return
		}
		move(&l.LastUse)
		for _, step := range l.Capacity {
			move(&step.Date)
		}
	}
	if r := c.Completes; r != nil {
		move(&r.AfterDate, &r.ThroughDate)
	}
	for _, l := range c.Leases {
		move(&l.Date, &l.Start)
	}
	for _, d := range c.Denials {
		move(&d.Date, &d.Served)
	}
	for _, x := range c.Capacities {
		move(&x.Date)
	}
	for _, s := range c.Summaries {
		move(&s.Day)
		for _, series := range s.Series {
			moveTimeline(series.Timeline)
		}
		for _, use := range s.Pools {
			moveTimeline(use.Timeline)
		}
	}
}

// BenchmarkYear measures the time and the extra resident memory of reports on a year of history. The year begins and ends
// in the middle of a day, so each report also reads two days of individual records.
func BenchmarkYear(b *testing.B) {
	dir, end := cmp.Or(*historyDir, b.TempDir()), sunday.Add(time.Duration(*weeks)*week+39*time.Hour)
	config := history.Config{Dir: dir, Retention: history.Retention{UsageMiB: history.MaxMiB}}
	if _, err := os.Stat(history.FileOf(dir, "c1")); err != nil {
		recordYear(b, config, end)
	}
	now, install, _ := largeSite(b, end)
	s := &site{Site: now, store: now.Open(config)}
	defer s.store.Close()
	install()
	s.store.Persist()
	if err := s.store.Maintain(b.Context()); err != nil {
		b.Fatal(err)
	}
	b.Logf("the database has %d MiB", s.store.Status().Bytes>>20)
	api, ctx, from := New(s), b.Context(), stamp(sunday.Add(15*time.Hour))
	reserve := func(features int) {
		policy := lease.Policy{Tenant: lease.DefaultTenant}
		for f := range features {
			policy.Rules = append(policy.Rules, forUser(lease.RuleReserve, fmt.Sprint("feature-", f), "team01-*", 2))
		}
		s.Apply(lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: policy})
	}
	renewal := func() bool { return must(api.Renewal(ctx, &pb.RenewalRequest{From: from})).Truncated }
	for _, report := range []struct {
		name string
		run  func() (truncated bool)
	}{
		{"renewal", renewal},
		{"renewal with costs", func() bool {
			return must(api.Renewal(ctx, &pb.RenewalRequest{From: from, CostBy: "group", Zone: "Europe/Berlin"})).Truncated
		}},
		{"sums by project", func() bool {
			return must(api.UsageSums(ctx, &pb.UsageSumsRequest{From: from, By: "project"})).Truncated
		}},
		{"sums by user", func() bool { return must(api.UsageSums(ctx, &pb.UsageSumsRequest{From: from, By: "user"})).Truncated }},
		{"daily peaks", func() bool {
			return must(api.Concurrency(ctx, &pb.ConcurrencyRequest{From: from, Unit: "day", Zone: "Europe/Berlin"})).Truncated
		}},
		{"denial totals", func() bool {
			return must(api.Denials(ctx, &pb.DenialsRequest{From: from, Totals: true})).Totals.Truncated
		}},
		{"sums of one user", func() bool {
			return must(api.UsageSums(ctx, &pb.UsageSumsRequest{From: from, User: "team01-10"})).Truncated
		}},
	} {
		measure(b, report.name, report.run)
	}

	reserve(40)
	measure(b, "first renewal with reservations", renewal) // needs -benchtime 1x
	measure(b, "renewal with reservations", renewal)
}

func measure(b *testing.B, name string, report func() (truncated bool)) {
	b.Run(name, func(b *testing.B) {
		debug.FreeOSMemory()
		// Resets the kernel's record of this process's peak resident memory.
		if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil {
			b.Fatal(err)
		}
		before, cpu := residentMB("VmRSS"), cpuTime(b)
		for b.Loop() {
			if report() {
				b.Fatal("the report is incomplete")
			}
		}
		b.ReportMetric(residentMB("VmHWM")-before, "extra-MB")
		b.ReportMetric((cpuTime(b)-cpu).Seconds()/float64(b.N), "cpu-s/op")
	})
}

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func residentMB(field string) float64 {
	kB := regexp.MustCompile(field + `:\s+(\d+)`).FindSubmatch(must(os.ReadFile("/proc/self/status")))[1]
	return must(strconv.ParseFloat(string(kB), 64)) * 1024 / 1e6
}
