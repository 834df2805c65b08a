package main

import (
	"fmt"
	"slices"
	"strconv"
)

// The names of the rows and values that the benchmarks page reads from Seatkeeper's reports. A test in
// package bench checks that the reports contain them.
const (
	rowFailover       = "failover"
	rowFailoverSDK    = "failover, SDK"
	valueAloneRatio   = "checkout alone / bare steps (medians)"
	valueAloneSum     = "the bare steps, each in a loop of its own (sum of medians)"
	valueAlive        = "cores of the leader, heartbeats of all leases, batched"
	valueKills        = "kills"
	valueGrowth       = "checkout median at all leases / at few"
	valueExpiry       = "others' p99 while leases expire together / before"
	valueRestart      = "all nodes killed and started: to the next acknowledged checkout"
	valueHeap         = "heap per lease"
	valueRSS          = "resident set of the largest node at all leases"
	valueSnapshot     = "snapshot at all leases: applies stand still, mean"
	valueSixtyMean    = "mean of a checkout, 60 in flight"
	valuePoliteServed = "polite aggressors that were served"
)

// quietRows names the report rows for the low-traffic tenant in the fairness benchmark, one for each kind of competing
// load.
var quietRows = []string{"quiet tenant beside polite ones", "quiet tenant beside rude ones", "quiet tenant beside streamed ones", "quiet clients in the tenant of a greedy one"}

// single returns a named value from each repetition of a benchmark that measures only Seatkeeper. The values are
// converted to the given unit.
func (r *results) single(run, name string, unit float64) (s spread) {
	for _, report := range r.Single[run] {
		if v, ok := report.Find(name); ok {
			s = append(s, v.Value/unit)
		}
	}
	return s
}

// singleRow returns one field of a named row from each repetition of a benchmark that measures only Seatkeeper. The
// values are converted to the given unit.
func (r *results) singleRow(run, name string, f field, unit float64) (s spread) {
	for _, report := range r.Single[run] {
		if row, ok := report.Row(name, 0); ok {
			s = append(s, f(row)/unit)
		}
	}
	return s
}

// setting returns a numeric parameter of a benchmark that measures only Seatkeeper.
func (r *results) setting(run, name string) float64 {
	if reports := r.Single[run]; len(reports) > 0 {
		n, _ := strconv.ParseFloat(reports[0].Settings[name], 64)
		return n
	}
	return 0
}

// figure is one row of a table on the benchmarks page.
type figure struct {
	what string
	got  spread
}

// comparedRow pairs a throughput result of Seatkeeper with the corresponding result of another system.
type comparedRow struct {
	what, other  string
	ours, theirs spread
}

func (c comparedRow) ratio() spread { return over(c.ours, c.theirs) }

func (r *results) cycleRows() (list []comparedRow) {
	for _, s := range []series{sdk, ours} {
		for _, n := range r.clients(s) {
			etcd := better(r.of(etcdEach, n, perSecond), r.of(etcdOnce, n, perSecond))
			list = append(list, comparedRow{s.title + ", " + count(n), "etcd", r.of(s, n, perSecond), etcd})
		}
	}
	return list
}

func (r *results) heartbeatRows() (list []comparedRow) {
	for _, s := range beatsOurs {
		list = append(list, comparedRow{s.title, "etcd's unary KeepAlive", r.of(s, 64, perSecond), r.of(beatsEtcd[0], 64, perSecond)})
	}
	return list
}

// otherRows compares Seatkeeper with a single Redis node and with etcd's streamed KeepAlive, both of which do less work
// per seat.
func (r *results) otherRows() (list []comparedRow) {
	for _, n := range r.clients(sdk) {
		list = append(list, comparedRow{sdk.title + ", " + count(n), "one Redis node", r.of(sdk, n, perSecond), r.of(redisOne, n, perSecond)})
	}
	return append(list, comparedRow{beatsOurs[1].title, "etcd's streamed KeepAlive", r.of(beatsOurs[1], 64, perSecond), r.of(beatsEtcd[2], 64, perSecond)})
}

func (r *results) latencyFigures() []figure {
	tail := lower(r.of(etcdEach, 64, p99), r.of(etcdOnce, 64, p99))
	alone := r.of(series{run: runCycle, row: "cycle checkout"}, 1, p50)
	return []figure{
		{"p99 cycle latency with 64 Go SDK clients, as a ratio to etcd", over(r.of(sdk, 64, p99), tail)},
		{"p99 cycle latency with 64 unary clients, as a ratio to etcd", over(r.of(ours, 64, p99), tail)},
		{"Median checkout latency with one client (µs)", alone},
		{"Median checkout latency as a ratio to a checkout's basic steps run in sequence (gRPC echo, fsync, Raft round trip, fsync)", r.value(runCycle, valueAloneRatio)},
		{"Median checkout latency as a ratio to the sum of the basic steps, each measured separately", over(alone, r.value(runCycle, valueAloneSum))},
		r.electionsFigure(),
	}
}

func (r *results) electionsFigure() figure {
	elections, minutes := r.elections()
	return figure{fmt.Sprintf("Elections during %.0f min of full load", minutes), spread{elections}}
}

func (r *results) failoverFigures() []figure {
	return []figure{
		{fmt.Sprintf("Median failover time over %.0f kills (s)", r.single("failover", valueKills, 1).median()), r.singleRow("failover", rowFailover, p50, 1e6)},
		{"p95 failover time (s)", r.singleRow("failover", rowFailover, p95, 1e6)},
		{"With a frozen leader: median failover time (s)", r.singleRow("frozen", rowFailover, p50, 1e6)},
		{"With a frozen leader: p95 failover time (s)", r.singleRow("frozen", rowFailover, p95, 1e6)},
		{"With a frozen leader: median time until a connected SDK client gets a seat (s)", r.singleRow("frozen", rowFailoverSDK, p50, 1e6)},
	}
}

func (r *results) fairnessFigures() (list []figure) {
	var refused spread
	for i, others := range []string{"SDK clients, which honor Retry-After", "clients that retry immediately", "clients that retry immediately on shared streams", "one greedy client in the same tenant"} {
		list = append(list, figure{"p99 latency ratio when competing with " + others, r.single("surge", "p99, "+quietRows[i]+" / alone", 1)})
		refused = append(refused, r.single("surge", "refused or failed, "+quietRows[i], 1)...)
	}
	return append(list,
		figure{"Requests of the quiet tenant that were refused or failed, in the worst run", refused.only(slices.Max)},
		figure{"SDK clients of the busy tenant that were served, in the worst run", r.single("surge", valuePoliteServed, 1).only(slices.Min)},
		figure{"Mean checkout latency with 60 requests in flight (ms)", r.single("surge", valueSixtyMean, 1000)},
		r.electionsFigure())
}

func (r *results) growthFigures() []figure {
	value := func(name string, unit float64) spread { return r.single("million", name, unit) }
	return []figure{
		{fmt.Sprintf("Median checkout latency, as a ratio to the latency with %.0f leases", r.setting("million", "few")), value(valueGrowth, 1)},
		{fmt.Sprintf("p99 latency of other requests while %.0f leases expire at once, as a ratio to the p99 latency before the expiry", r.setting("million", "expiring")), value(valueExpiry, 1)},
		{"Time to the next checkout after all nodes are killed and restarted (s)", value(valueRestart, 1)},
		{"Live heap per lease, including its session and indexes (bytes)", value(valueHeap, 1)},
		{"Resident memory of the largest node (GB)", value(valueRSS, 1e9)},
		{"Pause of the state machine for a snapshot (ms)", value(valueSnapshot, 1)},
		{"Leader CPU for the batched heartbeats of all sessions (cores)", value(valueAlive, 1)},
	}
}
