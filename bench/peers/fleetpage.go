package main

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// The names of the values that the benchmarks page reads from the reports of the connection storm. A test in
// package bench checks that the reports contain them.
const (
	valueStormElections = "elections during the storm"
	valueStormGranted   = "storm responses with status 200"
	valueStormRefused   = "storm responses with another status"
	valueStormFailed    = "storm connection errors"
)

func (s spread) scaled(k float64) spread {
	out := slices.Clone(s)
	for i := range out {
		out[i] *= k
	}
	return out
}

// paired is a row of a table that shows the same measurement for Seatkeeper and etcd.
type paired struct {
	what string
	of   func(run string) spread
}

func (r *results) pairedRow(what, row string, f field, scale float64) paired {
	return paired{what, func(run string) spread { return r.of(series{run: run, row: row}, 0, f).scaled(scale) }}
}

func (r *results) pairedValue(what, name string, scale float64) paired {
	return paired{what, func(run string) spread { return r.value(run, name).scaled(scale) }}
}

func (m *markdown) pairs(rows ...paired) {
	m.line("\n| Measurement | Seatkeeper | etcd | Ratio to etcd |\n|---|---|---|---|")
	for _, row := range rows {
		ours, etcd := row.of(runFleet), row.of(runEtcdFleet)
		m.line("| %s | %s | %s | %s |", row.what, ours.only(spread.median), etcd.only(spread.median), over(ours, etcd))
	}
}

func (m *markdown) fleet(r *results, plots string) {
	set := r.Rounds[0][runFleet].Settings
	m.line(`
## Separate programs

At a real site, each seat belongs to a separate program with its own connection. In this benchmark, each program has its own Go SDK client,
uses TLS and sends an access token. For comparison, the same number of programs use etcd. Each has its own client and TLS connection, and keeps alive an etcd lease with one key.
Both clusters have three nodes that use TLS between them, and both use a TTL of 120 s.

A *start* creates the client, connects and gets a seat. The first row of the table shows the maximum start rate, with %s programs starting at a time. Each of them then releases its
seat and disconnects. For the other rows, %s programs start at %s per second and hold their seats. The memory or CPU time per program is the increase
over that of an idle cluster, divided by the number of programs. A higher ratio is better in the first row, and a lower ratio is better in all others.`, set["clients"], set["programs"], set["rate"])
	m.pairs(r.programRows()...)
	m.line(`
![Separate programs](%s/programs.svg)

In both systems, the programs' first connections are spread evenly over the nodes. A Seatkeeper program moves to the leader at its first heartbeat, while an etcd
program stays with its node. The "all nodes" rows are the fair comparison, because etcd's leader holds only a third of the connections. etcd runs
without authentication, which favors it.`, plots)
	m.idle(r, plots)
	m.storm(r)
}

func (r *results) programRows() []paired {
	rate := r.Rounds[0][runFleet].Settings["rate"]
	return []paired{
		r.pairedRow("Maximum program starts per second", load.RowStarts, perSecond, 1),
		r.pairedRow("Median start latency at "+rate+" starts per second (ms)", load.RowHold, p50, 1e-3),
		r.pairedRow("p99 start latency at "+rate+" starts per second (ms)", load.RowHold, p99, 1e-3),
		r.pairedValue("Memory per program, leader (KB)", load.MemoryPerProgram(load.Leader), 1e-3),
		r.pairedValue("Memory per program, all nodes (KB)", load.MemoryPerProgram(load.AllNodes), 1e-3),
		r.pairedValue("CPU time per program, leader (µs per second)", load.CPUPerProgram(load.Leader), 1),
		r.pairedValue("CPU time per program, all nodes (µs per second)", load.CPUPerProgram(load.AllNodes), 1),
		r.pairedValue("CPU time per program just after the starts, all nodes (µs per second)", load.ValueFirstPeriodCPU, 1),
		r.pairedValue("Open connections per program, all nodes", load.ConnectionsPerProgram(load.AllNodes), 1),
	}
}

func (r *results) idleRows() []paired {
	const secondsPerDay = 24 * 60 * 60
	return []paired{
		r.pairedValue("Traffic (KB per second)", load.ValueIdleTraffic, 1e-3),
		r.pairedValue("Traffic (GB per day)", load.ValueIdleTraffic, secondsPerDay/1e9),
		r.pairedValue("CPU, all nodes (millicores)", load.ValueIdleCPU, 1),
		r.pairedValue("Memory of the largest node (MB)", load.ValueIdleMemory, 1e-6),
	}
}

func (m *markdown) idle(r *results, plots string) {
	m.line(`
### Idle cluster

These figures are for three nodes that have run for %s without any programs. Memory is the resident set at the end, and includes the pages of the binary.
Traffic is the total that the nodes send to each other, including packet headers.`, r.Rounds[0][runFleet].Settings["idle"])
	if !r.Isolated {
		m.line("It also includes other loopback traffic of the machine, because the benchmark could not create a network namespace.")
	}
	m.line(`Both Seatkeeper and etcd use their default election timeout of 1 s.

| Measurement | Seatkeeper | etcd | Ratio |
|---|---|---|---|`)
	for _, row := range r.idleRows() {
		ours := row.of(runFleet)
		etcd := row.of(runEtcdFleet)
		m.line("| %s | %s | %s | %s |", row.what, ours.only(spread.median), etcd.only(spread.median), over(ours, etcd))
	}
	m.line("\n![Idle cluster](%s/idle.svg)", plots)
}

func (m *markdown) storm(r *results) {
	m.line(`
### Connection storm

%.0f programs hold seats while %.0f callers repeatedly open a new HTTPS connection and check out a seat, without resuming TLS
sessions. All servers run on one CPU, and all clients run on a second CPU.`, r.setting("storm", "storm-holders"), r.setting("storm", "storm-callers"))
	value := func(name string) spread { return r.single("storm", name, 1) }
	m.results(
		result{"Elections", "%.0f", value(valueStormElections)},
		result{"Programs that got no seat before the storm", "%.0f", value(valueNoSeat)},
		result{"Programs that lost their seat", "%.0f", value(valueLostSeat)},
		result{"Checkouts that were granted", "%.0f", value(valueStormGranted)},
		result{"Checkouts that were refused", "%.0f", value(valueStormRefused)},
		result{"Connection errors", "%.0f", value(valueStormFailed)})
}
