package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// markdown is a buffer for the generated page.
type markdown struct{ bytes.Buffer }

func (m *markdown) line(format string, args ...any) { fmt.Fprintf(m, format+"\n", args...) }

func (m *markdown) rates(unit string, rows []comparedRow) {
	m.line("\n| | %s | ratio to etcd |\n|---|---|---|", unit)
	for _, row := range rows {
		m.line("| %s | %s | %s |", row.what, short(row.ours.median()), row.ratio())
	}
}

func (m *markdown) figures(list []figure) {
	m.line("\n| | measured |\n|---|---|")
	for _, f := range list {
		m.line("| %s | %s |", f.what, f.got)
	}
}

// page generates the benchmarks page. plots is the path of the plot directory, relative to the page.
func page(r *results, plots string) []byte {
	m := &markdown{}
	m.line("<!-- Written by make bench. Do not edit: measure again. -->\n# Benchmarks\n")
	if r.Quick {
		m.line("**A quick run (`make bench QUICK=1`): it shows that everything works. The numbers are not to be quoted.**\n")
	}
	m.line(`All servers and clients share one machine, so compare ratios and not rates. The systems are measured in turn, and a ratio is taken
within its round. Figures are the median (least..most) of %d rounds.

## Checkout and check-in

A cycle takes a seat and gives it back; each client waits for its answer, which is on the disks of two of three nodes. Sessions of the
Go SDK share a stream; *unary* is one gRPC call for each request. For etcd the better of two variants counts: a lease for each
checkout, or one for each session.`, len(r.Rounds))
	m.rates("cycles/s", r.cycleRows())
	m.figures(r.latencyFigures())
	m.line("\n![cycles a second](%[1]s/cycles.svg) ![p99 of a cycle](%[1]s/latency.svg)", plots)
	m.line("\n## Heartbeats\n\n64 clients, compared with etcd's unary KeepAlive. A stream has up to 64 messages in flight.")
	m.rates("sessions renewed/s", r.heartbeatRows())
	m.line("\n![heartbeats a second](%s/heartbeats.svg)", plots)
	m.slower(r)
	m.line("\n## Failover\n\nFrom SIGKILL of the leader, under load and with default settings, to the first acknowledged checkout that was sent after it.")
	m.figures(r.failoverFigures())
	m.line(`
## Fairness

A quiet tenant runs 100 cycles a second in an open loop while %.0f others ask as fast as they are answered. The servers share one CPU and
the clients the other.`, r.setting("surge", "aggressive"))
	m.figures(r.fairnessFigures())
	m.line("\n![latency of the quiet tenant](%s/surge.svg)", plots)
	m.line("\n## Many leases\n\n%.0f leases, each in a session of its own that is renewed every 40 s.", r.setting("million", "leases"))
	m.figures(r.growthFigures())
	m.line(notComparable)
	m.method(r)
	return m.Bytes()
}

// slower lists every comparison in which Seatkeeper is slower.
func (m *markdown) slower(r *results) {
	m.line("\n## Where others are faster\n")
	for _, row := range slices.Concat(r.cycleRows(), r.heartbeatRows()) {
		if ratio := row.ratio(); len(ratio) > 0 && ratio.median() < 1 {
			m.line("- %s: slower than %s (above).", row.what, row.other)
		}
	}
	for _, row := range r.otherRows() {
		if ratio := row.ratio(); len(ratio) > 0 && ratio.median() < 1 {
			m.line("- %s: %s times the rate of %s.", row.what, ratio, row.other)
		}
	}
}

const notComparable = `
## What is not comparable

- Redis is one node with appendfsync always: the loss of its disk loses all that it acknowledged.
- etcd answers a KeepAlive from the leader's memory. Every heartbeat of Seatkeeper is replicated and synced.
- etcd's clients talk to its leader only, which is fastest here; their library has no option for that. The plots also show clients that
  are given all members.
- The etcd and Redis clients do the least that a seat needs: no policy, licence, deduplication or usage record. No two of etcd's want the same key.
- More than 60 clients of Seatkeeper are spread over tenants, because a node limits the requests of each.
- There is no network, and nodes share processors and disk. Separate machines give other rates and other ratios.
- Seatkeeper's nodes have the timer slack of the systemd service; [without it](../rpc/DESIGN.md#speed-devices) they are slower.
- Other licence servers are not measured: they are not available as packages.`

func (m *markdown) method(r *results) {
	round := r.Rounds[0]
	x := round[runCycle].Machine
	m.line("\n## Machine and commands\n")
	m.line("%d × %s, %.0f GiB, %s %s, %s. An fsync takes %s µs.", x.Cores, x.CPU, float64(x.Memory)/(1<<30), x.Kernel, x.Arch, x.FileSystem, r.of(series{run: runCycle, row: "fsync"}, 1, p50))
	m.line("Seatkeeper %s (%s), etcd %s, Redis %s, with default settings.\n", round[runCycle].Version, x.Go, round[runEtcd].Version, round[runRedis].Version)
	m.line("`make bench` runs these in %.0f minutes and keeps all numbers in `bin/bench.json`:\n", r.Ended.Sub(r.Began).Minutes())
	m.line("```\n%s\n```", strings.Join(r.Commands, "\n"))
}
