package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// spread holds the values of one measurement, one for each round of the benchmark.
type spread []float64

func (s spread) median() float64 {
	if len(s) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(s))
	if n := len(sorted); n%2 == 0 {
		return (sorted[n/2-1] + sorted[n/2]) / 2
	}
	return sorted[len(sorted)/2]
}

// only reduces repeated measurements to the single value that pick selects, such as the worst value.
func (s spread) only(pick func(spread) float64) spread {
	if len(s) == 0 {
		return nil
	}
	return spread{pick(s)}
}

func (s spread) String() string {
	if len(s) == 0 {
		return "–"
	}
	if len(s) == 1 {
		return short(s[0])
	}
	return fmt.Sprintf("%s (%s..%s)", short(s.median()), short(slices.Min(s)), short(slices.Max(s)))
}

// short formats a number with about three significant digits.
func short(f float64) string {
	switch {
	case f >= 10_000:
		return fmt.Sprintf("%.1fk", f/1000)
	case f >= 100 || f == 0:
		return fmt.Sprintf("%.0f", f)
	case f >= 10:
		return fmt.Sprintf("%.1f", f)
	}
	return fmt.Sprintf("%.2f", f)
}

func count(n int) string {
	if n == 1 {
		return "1 client"
	}
	return fmt.Sprintf("%d clients", n)
}

// field extracts one value from a report row.
type field func(load.Row) float64

func perSecond(r load.Row) float64 { return r.PerSecond }
func p50(r load.Row) float64       { return r.Latency.P50 }
func p95(r load.Row) float64       { return r.Latency.P95 }
func p99(r load.Row) float64       { return r.Latency.P99 }
func longest(r load.Row) float64   { return r.Latency.Max }

// series identifies a row in a benchmark's report, and gives the row a title for tables and plots.
type series struct {
	title    string
	run, row string
}

// of returns one field of a report row, with one value for each round of the benchmark.
func (r *results) of(s series, clients int, f field) spread {
	var out spread
	for _, round := range r.Rounds {
		report := round[s.run]
		if report == nil {
			continue
		}
		if row, ok := report.Row(s.row, clients); ok {
			out = append(out, f(row))
		}
	}
	return out
}

// value returns a named value from a benchmark's report, with one value for each round.
func (r *results) value(run, name string) spread {
	var out spread
	for _, round := range r.Rounds {
		if report := round[run]; report != nil {
			if v, ok := report.Find(name); ok {
				out = append(out, v.Value)
			}
		}
	}
	return out
}

// elections returns the total number of leader elections and the total minutes of load in the benchmarks that kill no
// node.
func (r *results) elections() (n, minutes float64) {
	count := func(report *load.Report) {
		if report == nil {
			return
		}
		v, _ := report.Find("elections during the run")
		n += v.Value
		for _, row := range report.Rows {
			if !strings.HasSuffix(row.Name, "checkout") && !strings.HasSuffix(row.Name, "checkin") { // the cycle row already covers this time
				minutes += (row.Seconds + row.WarmupSeconds) / 60
			}
		}
	}
	for _, round := range r.Rounds {
		count(round[runCycle])
		count(round[runSDK])
		count(round[runHeartbeat])
	}
	for _, report := range r.Single["surge"] {
		count(report)
	}
	return n, minutes
}

// over divides one series of measurements by another, round by round. Dividing within each round cancels out changes in
// the machine's speed between rounds.
func over(a, b spread) spread {
	var out spread
	for i := range min(len(a), len(b)) {
		if b[i] > 0 {
			out = append(out, a[i]/b[i])
		}
	}
	return out
}

// better returns the larger of the two values in each round.
func better(a, b spread) spread {
	out := slices.Clone(a)
	for i := range min(len(a), len(b)) {
		out[i] = max(a[i], b[i])
	}
	return out
}

// lower returns the smaller of the two values in each round.
func lower(a, b spread) spread {
	out := slices.Clone(a)
	for i := range min(len(a), len(b)) {
		out[i] = min(a[i], b[i])
	}
	return out
}

var (
	sdk        = series{"Seatkeeper, Go SDK", runSDK, "cycle"}
	ours       = series{"Seatkeeper, unary", runCycle, "cycle"}
	etcdEach   = series{"etcd, lease per checkout", runEtcd, "cycle, lease per checkout"}
	etcdOnce   = series{"etcd, lease per session", runEtcd, "cycle, lease per session"}
	etcdAll    = series{"etcd, lease per session, all members", runEtcd, "cycle, lease per session, all members"}
	redisOne   = series{"Redis, appendfsync always", runRedis, "cycle"}
	cycles     = []series{sdk, ours, etcdEach, etcdOnce, etcdAll, redisOne}
	beatsOurs  = []series{{"Seatkeeper, unary", runHeartbeat, "heartbeat unary"}, {"Seatkeeper, streams", runHeartbeat, "heartbeat stream"}, {"Seatkeeper, 100 sessions per message", runHeartbeat, "heartbeat batch"}, {"Seatkeeper, streams of 100 sessions per message", runHeartbeat, "heartbeat stream-batch"}}
	beatsEtcd  = []series{{"etcd KeepAlive, unary, not replicated", runEtcd, "heartbeat unary"}, {"etcd KeepAlive, unary, all members, not replicated", runEtcd, "heartbeat unary, all members"}, {"etcd KeepAlive, streams, not replicated", runEtcd, "heartbeat stream"}}
	heartbeats = slices.Concat(beatsOurs, beatsEtcd)
)

// clients returns the numbers of clients that the given rows were measured with, in ascending order.
func (r *results) clients(list ...series) []int {
	var out []int
	for _, round := range r.Rounds {
		for _, s := range list {
			if report := round[s.run]; report != nil {
				for _, row := range report.Rows {
					if row.Name == s.row && !slices.Contains(out, row.Clients) {
						out = append(out, row.Clients)
					}
				}
			}
		}
	}
	slices.SortFunc(out, cmp.Compare[int])
	return out
}
