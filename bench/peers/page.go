package main

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// markdown is a buffer for the generated page.
type markdown struct{ bytes.Buffer }

func (m *markdown) line(format string, args ...any) { fmt.Fprintf(m, format+"\n", args...) }

func (m *markdown) rates(unit string, rows []comparedRow) {
	m.line("\n| Configuration | %s | Ratio to etcd |\n|---|---|---|", unit)
	for _, row := range rows {
		m.line("| %s | %s | %s |", row.what, short(row.ours.median()), row.ratio())
	}
}

func (m *markdown) figures(list []figure) {
	m.line("\n| Measurement | Result |\n|---|---|")
	for _, f := range list {
		m.line("| %s | %s |", f.what, f.got)
	}
}

// page returns the old benchmarks page with the sections that have new results replaced. All other text stays as it is.
// The plots argument is the path of the plot directory, relative to the page.
func page(all saved, old, plots string) []byte {
	text := cmp.Or(old, "# Benchmarks\n")
	for _, s := range sections {
		if r := all[s.name]; r != nil {
			m := &markdown{}
			s.write(m, r, plots)
			m.method(s, r)
			text = replaceSection(text, s.name, m.String())
		}
	}
	return []byte(text)
}

// replaceSection puts body between the markers of the named section. If the page lacks them, it appends the section.
func replaceSection(text, name, body string) string {
	begin, end := "<!-- section "+name+" -->\n", "<!-- end of section "+name+" -->\n"
	before, after, found := strings.Cut(text, end)
	if i := strings.LastIndex(before, begin); found && i >= 0 {
		return before[:i] + begin + body + end + after
	}
	return text + "\n" + begin + body + end
}

func (m *markdown) throughput(r *results, plots string) {
	m.line(`
## Checkout and check-in

The benchmarks from here through [Many leases](#many-leases) run many sessions over a few connections without TLS, as an agent or a gateway might. For programs that
each have their own connection, see [Separate programs](#separate-programs).

A *cycle* is one checkout followed by one check-in. Each client waits for the response, which the cluster sends after the write is on
disk on two of its three nodes. Go SDK sessions share a gRPC stream, while *unary* clients make one gRPC call per request.`)
	m.rates("Cycles per second", r.cycleRows())
	m.figures(r.latencyFigures())
	m.line("\n![Cycles per second](%[1]s/cycles.svg)\n\n![p99 cycle latency](%[1]s/latency.svg)", plots)
	m.line(`
## Heartbeats

In this benchmark, each client sends its next heartbeat as soon as it gets a response (closed loop). No real program does that, so a high rate in this
benchmark is not a design goal. The leader holds such a heartbeat for up to 100 ms to batch it with others in one log entry, unless several hundred heartbeats are queued. A client with one message in flight
therefore sends about ten heartbeats per second, however little CPU the leader uses. For the capacity of a cluster, see [A large site](#a-large-site).

The table is for 64 clients. Each ratio is Seatkeeper's rate divided by the rate of etcd's unary KeepAlive call. In the rows with streams, each gRPC stream has up to 64 messages in flight.`)
	m.rates("Sessions renewed per second", r.heartbeatRows())
	m.line("\n![Heartbeats per second](%s/heartbeats.svg)", plots)
	m.slower(r)
}

func (m *markdown) distance(r *results, _ string) {
	m.line(`
## A distant program

In this benchmark, a program is given the addresses of all three nodes. It gets a seat and then exits immediately. All its traffic crosses a network link with a round-trip time of 160 ms.
The table shows how long the program takes to get its seat and to exit, as multiples of that round-trip time. The TCP handshake, the TLS handshake and the checkout take one round trip each.
The exchange of HTTP/2 settings adds a fourth round trip if the client has a certificate, if the API does not use the node's own certificate, or if a load balancer terminates TLS.

| Program | Node contacted first | Round trips to get the seat | Round trips to exit |
|---|---|---|---|`)
	for _, program := range []string{"SDK", "run"} {
		for _, node := range []string{"the leader", "a follower"} {
			name := program + " through " + node
			m.line("| %s | %s | %s | %s |", program, node, r.single("distance", "first seat, "+name, 1), r.single("distance", "exit, "+name, 1))
		}
	}
}

func (m *markdown) failover(r *results, _ string) {
	m.line("\n## Failover\n\nThe benchmark kills the leader with SIGKILL, under load and with default settings. The failover time ends when the cluster first\nacknowledges a checkout that was sent after the kill. A second run freezes the leader with SIGSTOP instead, so that it goes silent like a\nmachine without power.")
	m.figures(r.failoverFigures())
}

func (m *markdown) fairness(r *results, plots string) {
	m.line(`
## Fairness

A quiet tenant starts 100 cycles of checkout and check-in per second, without waiting for earlier responses (open loop). Meanwhile, %.0f other clients send requests as fast as they get responses.
Each ratio is the quiet tenant's p99 latency under that load, divided by its p99 latency without the load. All servers run on one CPU,
and all clients run on a second CPU.`, r.setting("surge", "aggressive"))
	m.figures(r.fairnessFigures())
	m.line("\n![Latency of the quiet tenant](%s/surge.svg)", plots)
}

func (m *markdown) leases(r *results, _ string) {
	m.line("\n## Many leases\n\n%.0f leases are active. Each has its own session, which is renewed every 40 s. The benchmark does not run separate programs.\nLike an agent, it sends the heartbeats in batches of 100 sessions.", r.setting("million", "leases"))
	m.figures(r.growthFigures())
}

// slower lists every comparison in which Seatkeeper is slower.
func (m *markdown) slower(r *results) {
	m.line("\n## Where etcd or Redis is faster\n")
	m.line("In this list, an item that names a number of clients compares the rate of [checkout and check-in cycles](#checkout-and-check-in). The other items compare the rate of [heartbeats](#heartbeats).\n")
	for _, row := range slices.Concat(r.cycleRows(), r.heartbeatRows()) {
		if ratio := row.ratio(); len(ratio) > 0 && ratio.median() < 1 {
			m.line("- %s: slower than %s.", row.what, row.other)
		}
	}
	for _, row := range r.otherRows() {
		if ratio := row.ratio(); len(ratio) > 0 && ratio.median() < 1 {
			m.line("- %s: %s times the rate of %s.", row.what, ratio, row.other)
		}
	}
}

// systemNames maps the system names in reports to the names that the benchmarks page shows.
var systemNames = map[string]string{"seatkeeper": "Seatkeeper", "etcd": "etcd", "redis": "Redis"}

// method writes a description of how a section's results were measured.
func (m *markdown) method(s section, r *results) {
	var reports []*load.Report
	for _, round := range r.Rounds {
		reports = slices.AppendSeq(reports, maps.Values(round))
	}
	for _, list := range r.Single {
		reports = append(reports, list...)
	}
	var x load.Machine
	versions := map[string]bool{}
	for _, report := range reports {
		x, versions[systemNames[report.System]+" "+report.Version] = report.Machine, true
	}
	if r.Quick {
		m.line("\n**This is a quick run (`make bench QUICK=1`), which only verifies that the benchmarks work. Do not quote its figures.**")
	}
	m.line("\nMeasured with %s (%s), on %d × %s, %.0f GiB, %s %s, %s.", strings.Join(slices.Sorted(maps.Keys(versions)), ", "),
		x.Go, x.Cores, x.CPU, float64(x.Memory)/(1<<30), x.Kernel, x.Arch, x.FileSystem)
	if fsync := r.of(series{run: runCycle, row: "fsync"}, 1, p50); len(fsync) > 0 {
		m.line("An fsync takes %s µs.", fsync)
	}
	if len(r.Rounds) > 0 {
		m.line("Number of rounds: %d.", len(r.Rounds))
	}
	m.line("`make bench SECTIONS=%s` ran these commands in %.1f minutes:\n", s.name, r.Took.Minutes())
	m.line("```\n%s\n```\n", strings.Join(r.Commands, "\n"))
}
