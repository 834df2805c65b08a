package main

import (
	"fmt"
	"slices"
	"strconv"
)

// Names of the rows and values of Seatkeeper's reports that the page looks for. A test of
// package bench compares them with what the reports have.
const (
	rowFailover       = "failover"
	valueSteadyCores  = "cores of the leader, heartbeat unary, 64 clients"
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

// quietRows are what is measured beside each kind of aggressor.
var quietRows = []string{"quiet tenant beside polite ones", "quiet tenant beside rude ones", "quiet tenant beside streamed ones", "quiet clients in the tenant of a greedy one"}

// goal is something that was to be reached, and what was.
type goal struct {
	what, wanted string
	got          spread
	unit         string
	met          func(float64) bool // of the median; nil: it is only to be stated
}

func atLeast(x float64) func(float64) bool { return func(v float64) bool { return v >= x } }
func atMost(x float64) func(float64) bool  { return func(v float64) bool { return v <= x } }

func (g goal) verdict() string {
	switch {
	case len(g.got) == 0:
		return "not measured"
	case g.met == nil:
		return "stated"
	case g.met(g.got.median()):
		return "reached"
	}
	return "**not reached**"
}

func (g goal) text() string {
	switch {
	case len(g.got) == 0:
		return "–"
	case len(g.got) == 1:
		return short(g.got[0]) + g.unit
	}
	return g.got.String() + g.unit
}

// single is a value of the runs that are of Seatkeeper alone, divided by unit.
func (r *results) single(run, name string, unit float64) (s spread) {
	for _, report := range r.Single[run] {
		if v, ok := report.Find(name); ok {
			s = append(s, v.Value/unit)
		}
	}
	return s
}

// singleRow is a field of a row of such runs, divided by unit.
func (r *results) singleRow(run, name string, f field, unit float64) (s spread) {
	for _, report := range r.Single[run] {
		if row, ok := report.Row(name, 0); ok {
			s = append(s, f(row)/unit)
		}
	}
	return s
}

// setting is a number that a run was told.
func (r *results) setting(run, name string) float64 {
	if reports := r.Single[run]; len(reports) > 0 {
		n, _ := strconv.ParseFloat(reports[0].Settings[name], 64)
		return n
	}
	return 0
}

func (r *results) goals() []goal {
	list := r.speedGoals()
	list = append(list, r.failoverGoals()...)
	list = append(list, r.growthGoals()...)
	return append(list, r.surgeGoals()...)
}

// percent is how much of what an echo does a series does, each of its operations being so many calls.
func (r *results) percent(s, echo series, clients int, calls float64) spread {
	share := over(r.of(s, clients, perSecond), r.of(echo, clients, perSecond))
	for i := range share {
		share[i] *= 100 * calls
	}
	return share
}

// cycleGoals are those of a checkout and its check-in, for clients of these forms.
func (r *results) cycleGoals(forms []form) (list []goal) {
	for _, n := range []int{64, 256} {
		etcd := better(r.of(etcdEach, n, perSecond), r.of(etcdOnce, n, perSecond))
		for _, s := range forms {
			list = append(list, goal{fmt.Sprintf("durable cycles/s / etcd's better variant, %d clients, %s", n, s.name), "3 times (aim 5)",
				over(r.of(s.series, n, perSecond), etcd), " times", atLeast(3)})
		}
	}
	tail := lower(r.of(etcdEach, 64, p99), r.of(etcdOnce, 64, p99))
	for _, s := range forms {
		list = append(list, goal{"p99 of a cycle / etcd's better variant, 64 clients, " + s.name, "below 0.33", over(r.of(s.series, 64, p99), tail), "", atMost(0.33)})
	}
	return list
}

// bareGoals hold the programs that do without the SDK to the same figures.
func (r *results) bareGoals() []goal {
	list := r.cycleGoals(forms[1:])
	for _, n := range []int{64, 256} {
		list = append(list, goal{fmt.Sprintf("durable cycles/s / etcd, all members, %d clients, unary", n), "3 times (aim 5)",
			over(r.of(ours, n, perSecond), r.of(etcdAll, n, perSecond)), " times", atLeast(3)})
	}
	unary := r.of(beatsOurs[0], 64, perSecond)
	return append(list,
		goal{"p99 of a cycle / etcd, all members, 64 clients, unary", "below 0.33", over(r.of(ours, 64, p99), r.of(etcdAll, 64, p99)), "", atMost(0.33)},
		goal{"replicated heartbeats/s, unary / etcd's unreplicated unary, 64 clients", "1.5 times", over(unary, r.of(beatsEtcd[0], 64, perSecond)), " times", atLeast(1.5)},
		goal{"replicated heartbeats/s, unary / etcd's unreplicated unary, all members, 64 clients", "1.5 times", over(unary, r.of(beatsEtcd[1], 64, perSecond)), " times", atLeast(1.5)},
	)
}

func (r *results) speedGoals() []goal {
	list := r.cycleGoals(forms[:1])
	for _, s := range []form{forms[0], {ours, "unary"}} {
		for _, n := range []int{1, 64, 256} {
			list = append(list, goal{fmt.Sprintf("share of the gRPC echo limit (two calls are a cycle), %s, %s", s.name, count(n)), "to be stated",
				r.percent(s.series, ourEcho, n, 2), " %", nil})
		}
	}
	stream, batch := beatsOurs[1], beatsOurs[3]
	for i, whom := range []string{"", ", all members"} {
		list = append(list, goal{"etcd's unreplicated unary heartbeats" + whom + ", of what a bare gRPC echo does, 64 clients", "to be stated",
			r.percent(beatsEtcd[i], plainEcho, 64, 1), " %", nil})
	}
	return append(list,
		goal{"replicated heartbeats/s, streamed / etcd's unreplicated unary, 64 clients", "1.5 times", over(r.of(stream, 64, perSecond), r.of(beatsEtcd[0], 64, perSecond)), " times", atLeast(1.5)},
		goal{"replicated heartbeats/s, streamed, 64 clients", "above 60,000", r.of(stream, 64, perSecond), "", atLeast(60_000)},
		goal{"sessions renewed/s, streams of batches, 64 clients", "above 1,000,000", r.of(batch, 64, perSecond), "", atLeast(1_000_000)},
		goal{fmt.Sprintf("cores of the leader for %.0f live sessions of the default profile, unary", r.setting("steady", "sessions")), "below 0.25",
			r.single("steady", valueSteadyCores, 1), "", atMost(0.25)},
		goal{fmt.Sprintf("cores of the leader for %.0f leases, a session each, renewed in batches", r.setting("million", "leases")), "below 1",
			r.single("million", valueAlive, 1), "", atMost(1)},
		goal{"one checkout alone / its bare steps (gRPC echo, fsync, raft round trip, fsync)", "2 times", r.value(runCycle, valueAloneRatio), " times", atMost(2)},
		goal{"one checkout alone / its bare steps, log_store wal (opt-in)", "2 times", r.value(runWal, valueAloneRatio), " times", atMost(2)},
		goal{"one checkout alone / the sum of these steps, each in a loop of its own", "2 times", r.aloneOverSum(runCycle), " times", atMost(2)},
		goal{"one checkout alone / the sum of these steps, each in a loop of its own, log_store wal (opt-in)", "2 times", r.aloneOverSum(runWal), " times", atMost(2)},
	)
}

// aloneOverSum is the stricter measure: in a loop disk, processor and threads never rest.
func (r *results) aloneOverSum(run string) spread {
	return over(r.of(series{run: run, row: "cycle checkout"}, 1, p50), r.value(run, valueAloneSum))
}

func (r *results) failoverGoals() []goal {
	kills := r.single("failover", valueKills, 1).median()
	elections, minutes := r.elections()
	return []goal{
		{fmt.Sprintf("failover, median of %.0f kills", kills), "below 0.8 s", r.singleRow("failover", rowFailover, p50, 1e6), " s", atMost(0.8)},
		{fmt.Sprintf("failover, p95 of %.0f kills", kills), "below 1.5 s", r.singleRow("failover", rowFailover, p95, 1e6), " s", atMost(1.5)},
		{fmt.Sprintf("elections in %.0f minutes of full load", minutes), "none in 10 minutes", spread{elections}, "", atMost(0)},
	}
}

func (r *results) growthGoals() []goal {
	leases := fmt.Sprintf("%.0f leases", r.setting("million", "leases"))
	value := func(name string, unit float64) spread { return r.single("million", name, unit) }
	return []goal{
		{"checkout median at " + leases + fmt.Sprintf(" / at %.0f", r.setting("million", "few")), "1.3 times", value(valueGrowth, 1), " times", atMost(1.3)},
		{fmt.Sprintf("others' p99 while %.0f leases expire together / before", r.setting("million", "expiring")), "3 times", value(valueExpiry, 1), " times", atMost(3)},
		{"all nodes killed and started with " + leases + ": to the next checkout", "seconds (below 10)", value(valueRestart, 1), " s", atMost(10)},
		{"heap of the leader per lease at " + leases, "300 bytes", value(valueHeap, 1), " bytes", atMost(300)},
		{"resident set of a node at " + leases, "below 1 GB", value(valueRSS, 1e9), " GB", atMost(1)},
		{"a snapshot of " + leases + " stalls applies", "below 10 ms", value(valueSnapshot, 1), " ms", atMost(10)},
	}
}

func (r *results) surgeGoals() (list []goal) {
	n := r.setting("surge", "aggressive")
	for _, row := range quietRows {
		list = append(list, goal{row + ": p99 / alone", "3 times (aim 1.5)", r.single("surge", "p99, "+row+" / alone", 1), " times", atMost(3)})
	}
	for _, row := range quietRows {
		list = append(list, goal{row + ": refused or failed", "none", r.single("surge", "refused or failed, "+row, 1).only(slices.Max), "", atMost(0)})
	}
	return append(list,
		goal{valueSixtyMean, "below 5 ms", r.single("surge", valueSixtyMean, 1000), " ms", atMost(5)},
		goal{valuePoliteServed, fmt.Sprintf("all %.0f", n), r.single("surge", valuePoliteServed, 1).only(slices.Min), "", atLeast(n)})
}

func goalsTable(say sayer, r *results) {
	say("## What was to be reached\n")
	say("Of several rounds the median counts; the runs of Seatkeeper alone are three each, but for one of failovers. Everything that was acknowledged")
	say("is on the disks of a majority (fsync). What was tried for speed and not kept stands in")
	say("[rpc/DESIGN.md](rpc/DESIGN.md#considered-and-not-done).\n")
	say("etcd's clients talk to its leader only. That is the quickest for them here, where all members share two processors, but their library has")
	say("no option that does it.\n")
	listed(say, r.goals())
	say("### Without the SDK\n")
	say("Who writes a client of its own is held to the same figures here. With a gRPC call for each request (unary), two bare calls already take half of")
	say("the time that a cycle may have. Heartbeats of etcd's clients that know the leader do %s %% of what a bare gRPC echo does, and the goal of 1.5 times was set beside",
		short(r.percent(beatsEtcd[0], plainEcho, 64, 1).median()))
	say("clients that did 31 %%. *All members* says that they are given the addresses of")
	say("all, as etcd's documentation shows it: they ask one after the other, and those that do not lead ask the leader.\n")
	listed(say, r.bareGoals())
}

func listed(say sayer, goals []goal) {
	say("| what | wanted | got | |\n|---|---|---|---|")
	for _, g := range goals {
		say("| %s | %s | %s | %s |", g.what, g.wanted, g.text(), g.verdict())
	}
	say("")
}
