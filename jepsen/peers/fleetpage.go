package main

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// The names of the values that the benchmarks page reads from the reports of the connection storm and reconnect
// benchmarks. A test in package bench checks that the reports contain them.
const (
	valueAllRenewed     = "time from the leader kill until every holder has renewed"
	valueKillElections  = "elections after the leader kill"
	valueStormElections = "elections during the storm"
	valueStormGranted   = "storm responses with status 200"
	valueStormRefused   = "storm responses with another status"
	valueStormFailed    = "storm connection errors"
	valueLostSeat       = "programs that lost their seat"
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

func (m *markdown) fleet(r *results, _ string) {
	set := r.Rounds[0][runFleet].Settings
	m.line(`
## Separate programs

At a real site, each seat belongs to a separate program with its own connection. In this benchmark, each program has its own Go SDK client,
uses TLS and sends an access token. Each etcd program has its own client, one TLS connection, and a lease with a key that it keeps alive.
Both clusters have three nodes that use TLS between them, and both use a TTL of 120 s.

A *start* creates the client, connects and gets a seat. The maximum rate is measured with %s programs at a time, which also release their
seats and disconnect. For the other rows, %s programs start at %s per second and hold their seats. The cost per program is the difference
from the idle cluster. A higher ratio is better in the first row, and a lower ratio is better in all others.`, set["clients"], set["programs"], set["rate"])
	m.pairs(
		r.pairedRow("Maximum program starts per second", load.RowStarts, perSecond, 1),
		r.pairedRow("Median start latency at "+set["rate"]+" starts per second (ms)", load.RowHold, p50, 1e-3),
		r.pairedRow("p99 start latency at "+set["rate"]+" starts per second (ms)", load.RowHold, p99, 1e-3),
		r.pairedValue("Memory per program, leader (KB)", load.MemoryPerProgram(load.Leader), 1e-3),
		r.pairedValue("Memory per program, all nodes (KB)", load.MemoryPerProgram(load.AllNodes), 1e-3),
		r.pairedValue("CPU time per program, leader (µs per second)", load.CPUPerProgram(load.Leader), 1),
		r.pairedValue("CPU time per program, all nodes (µs per second)", load.CPUPerProgram(load.AllNodes), 1),
		r.pairedValue("Open connections per program, all nodes", load.ConnectionsPerProgram(load.AllNodes), 1))
	m.line(`
The programs of both systems take turns in which node they contact first. A Seatkeeper program then moves to the leader, while an etcd
program stays with its node. Compare the rows for all nodes, because etcd's leader holds only a third of the connections. etcd runs
without authentication, which favors it.`)
	m.sizing(r)
	m.idle(r)
	m.disruptions(r)
}

// sizing writes a table that extrapolates the leader's memory and CPU use per program to larger sites.
func (m *markdown) sizing(r *results) {
	idle := r.value(runFleet, load.ValueIdleMemory).median()
	memory, cpu := r.value(runFleet, load.MemoryPerProgram(load.Leader)).median(), r.value(runFleet, load.CPUPerProgram(load.Leader)).median()
	m.line(`
### Sizing

Any node can become the leader, so size every node for that role. An idle node uses %s MB of memory. Each connected program adds %s KB, and
%s µs of CPU time per second for its heartbeats. The table extrapolates these figures to programs that all keep a connection open, which
requires a [`+"`limits.connections`"+`](configuration.md) of at least their number. Leave spare memory and CPU for program starts and failovers.
The memory estimates for large fleets are somewhat high, because the measured cost includes the one-time growth of the heap after a node starts.

| Connected programs | Memory of the leader (MB) | CPU for heartbeats (cores) |
|---|---|---|`, short(idle/1e6), short(memory/1e3), short(cpu))
	for _, n := range []float64{1000, 10_000, 100_000} {
		m.line("| %.0f | %.0f | %.2f |", n, (idle+n*memory)/1e6, n*cpu/1e6)
	}
}

func (m *markdown) idle(r *results) {
	m.line("\n### Idle cluster\n\nThese figures are for three nodes without any programs. Traffic is the total that the nodes send to each other, including packet headers.")
	if !r.Isolated {
		m.line("It also includes other loopback traffic of the machine, because the benchmark could not create a network namespace.")
	}
	const secondsPerDay = 24 * 60 * 60
	m.pairs(
		r.pairedValue("Traffic (KB per second)", load.ValueIdleTraffic, 1e-3),
		r.pairedValue("Traffic (GB per day)", load.ValueIdleTraffic, secondsPerDay/1e9),
		r.pairedValue("CPU, all nodes (millicores)", load.ValueIdleCPU, 1),
		r.pairedValue("Memory of the largest node (MB)", load.ValueIdleMemory, 1e-6))
}

// disruptions writes the results of the connection storm and of killing the leader.
func (m *markdown) disruptions(r *results) {
	m.line(`
### Connection storm and leader kill

In the storm, %.0f programs hold seats while %.0f callers repeatedly open a new HTTPS connection and check out a seat, without resuming TLS
sessions. The servers share one CPU, and the clients share the other. In a separate run, the leader is killed while %.0f programs hold seats.
Each program renews when its next heartbeat is due, so the last renewal comes about one heartbeat interval after the kill.

| Measurement | Result |
|---|---|`, r.setting("storm", "storm-holders"), r.setting("storm", "storm-callers"), r.setting("reconnect", "programs"))
	for _, row := range []struct{ what, run, value string }{
		{"Storm: elections", "storm", valueStormElections},
		{"Storm: programs that lost their seat", "storm", valueLostSeat},
		{"Storm: checkouts that were granted", "storm", valueStormGranted},
		{"Storm: checkouts that were refused", "storm", valueStormRefused},
		{"Storm: connection errors", "storm", valueStormFailed},
		{"Leader kill: elections", "reconnect", valueKillElections},
		{"Leader kill: programs that lost their seat", "reconnect", valueLostSeat},
		{"Leader kill: time until every program has renewed (s)", "reconnect", valueAllRenewed},
	} {
		result := "unknown"
		if got := r.single(row.run, row.value, 1); len(got) > 0 {
			result = fmt.Sprintf("%.0f", got.median())
		}
		m.line("| %s | %s |", row.what, result)
	}
}
