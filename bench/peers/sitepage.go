package main

import (
	"fmt"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// The names of the rows and values that the benchmarks page reads from the reports of the site section. A test in package
// bench checks that the reports contain them.
const (
	rowSite         = "heartbeats of the large tenant"
	rowSiteFrozen   = "heartbeats of the large tenant while a follower is frozen"
	rowSecondBeats  = "heartbeats of the second tenant"
	rowSecondCycles = "cycles of the second tenant"
	rowStepFormat   = "heartbeats at %g per second"
	coresOfRow      = "cores of the leader, "
	entriesOfRow    = "log entries per second, "

	valueSiteFailed       = "requests that were refused or failed"
	valueSiteExpired      = "leases that expired"
	valueElections        = "elections during the run"
	valueNoSeat           = "programs that got no seat"
	valueLostSeat         = "programs that lost their seat"
	valueOpen             = "open connections of the leader"
	valueDrained          = "connections drained at the limit"
	valueOpenAfterKill    = "open connections of the new leader"
	valueDrainedAfterKill = "connections drained at the limit by the surviving nodes"
	valueKillElections    = "elections after the leader kill"
	valueAllRenewed       = "time from the leader kill until every holder has renewed"
)

// smallSiteRate is the heartbeat rate of 5,000 programs with the default profile.
const smallSiteRate = 140.0

// profiles lists the lease profiles with the heartbeats per second of 1,000 programs. A program sends a heartbeat after
// a third of the TTL, less a random 10% on average.
var profiles = []struct {
	name string
	rate float64
}{{"wan", 11.2}, {"default", 28}, {"lan", 112}, {"ci", 168}}

// sizingRate returns the heartbeat rate of a fleet, rounded as in the steps of the site benchmark.
func sizingRate(perThousand float64, programs int) float64 {
	return float64(int(perThousand*float64(programs)/1000 + 0.5))
}

// result is a row of a table whose values are formatted with a fixed precision.
type result struct {
	what, format string
	got          spread
}

func (m *markdown) results(list ...result) {
	m.line("\n| Measurement | Result |\n|---|---|")
	for _, row := range list {
		text := "unknown"
		if len(row.got) > 0 {
			text = fmt.Sprintf(row.format, row.got.median())
		}
		m.line("| %s | %s |", row.what, text)
	}
}

func succeeded(r load.Row) float64 { return float64(r.Count) }

func (m *markdown) site(r *results, _ string) {
	m.openLoop(r)
	m.largeFleet(r)
	m.sizing(r)
}

func (m *markdown) openLoop(r *results) {
	set := r.Single[runSite][0].Settings
	m.line(`
## A large site

### Heartbeats with distant nodes

One tenant holds %s sessions and sends %s heartbeats per second for %s. Each heartbeat is a separate gRPC call with TLS and an access
token.
A second tenant sends the heartbeats of 1,000 programs, and checks a seat out and in twice a second.

The three nodes use default settings. Relays between the nodes delay Raft messages to simulate a round-trip time of %s.
In the middle of the run, a follower is frozen with SIGSTOP for %s. The calls are marked as routine, like the scheduled heartbeats of the SDKs. A heartbeat's latency therefore includes a wait of up to 500 ms, during which the leader batches heartbeats into one log entry.`,
		set["sessions"], set["rate"], set["duration"], set["round-trip"], set["freeze"])
	value := func(name string) spread { return r.single(runSite, name, 1) }
	row := func(name string, f field, unit float64) spread { return r.singleRow(runSite, name, f, unit) }
	small := fmt.Sprintf(rowStepFormat, smallSiteRate)
	m.results(
		result{"Heartbeats served per second", "%.0f", row(rowSite, perSecond, 1)},
		result{"Requests of either tenant that were refused or failed", "%.0f", value(valueSiteFailed)},
		result{"Leases that expired", "%.0f", value(valueSiteExpired)},
		result{"Elections, including any while the sessions were opened", "%.0f", value(valueElections)},
		result{"Median heartbeat latency (ms)", "%.0f", row(rowSite, p50, 1e3)},
		result{"p99 heartbeat latency (ms)", "%.0f", row(rowSite, p99, 1e3)},
		result{"Longest heartbeat latency (ms)", "%.0f", row(rowSite, longest, 1e3)},
		result{"Leader CPU (cores)", "%.2f", value(coresOfRow + rowSite)},
		result{"Log entries per second", "%.1f", value(entriesOfRow + rowSite)},
		result{"With a frozen follower: heartbeats served per second", "%.0f", row(rowSiteFrozen, perSecond, 1)},
		result{"With a frozen follower: p99 heartbeat latency (ms)", "%.0f", row(rowSiteFrozen, p99, 1e3)},
		result{"Second tenant: p99 heartbeat latency (ms)", "%.0f", row(rowSecondBeats, p99, 1e3)},
		result{"Second tenant: median latency of a checkout and check-in (ms)", "%.0f", row(rowSecondCycles, p50, 1e3)},
		result{fmt.Sprintf("One tenant with %g heartbeats per second (5,000 programs): log entries per second", smallSiteRate), "%.1f", value(entriesOfRow + small)})
}

func (m *markdown) largeFleet(r *results) {
	m.line(`
### A large fleet and a leader kill

%.0f [separate programs](#separate-programs) start at %.0f per second and hold their seats. Each has its own Go SDK client and TLS connection, and
the nodes use default settings. The leader is then killed. A program reconnects only when its next heartbeat is due, so it takes
at least one heartbeat interval until all programs have renewed their leases. The *delay* of a heartbeat is the time between its due time and the successful response.
The simulated programs share the CPUs with the nodes, so the longest delay [varies widely](../../contributing/benchmarks.md#a-large-fleet-and-a-leader-kill) between runs.`,
		r.setting(runLargeFleet, "programs"), r.setting(runLargeFleet, "rate"))
	value := func(name string) spread { return r.single(runLargeFleet, name, 1) }
	m.results(
		result{"Programs that got a seat", "%.0f", r.singleRow(runLargeFleet, load.RowHold, succeeded, 1)},
		result{"Programs that got no seat", "%.0f", value(valueNoSeat)},
		result{"Open connections of the leader", "%.0f", value(valueOpen)},
		result{"Connections drained at the connection limit", "%.0f", value(valueDrained)},
		result{"After the kill: elections", "%.0f", value(valueKillElections)},
		result{"After the kill: programs that lost their seat", "%.0f", value(valueLostSeat)},
		result{"After the kill: longest delay of a heartbeat (s)", "%.1f", value(load.ValueLongestDelay)},
		result{"After the kill: time until every program has renewed (s)", "%.0f", value(valueAllRenewed)},
		result{"After the kill: open connections of the new leader", "%.0f", value(valueOpenAfterKill)},
		result{"After the kill: connections drained at the connection limit", "%.0f", value(valueDrainedAfterKill)})
}

// sizing writes a table of the leader's memory and CPU use for each lease profile.
func (m *markdown) sizing(r *results) {
	value := func(name string) float64 { return r.single(runLargeFleet, name, 1).median() }
	idle := value(load.ValueIdleMemory)
	process := value(load.MemoryPerProgram(load.Leader))
	kernel := value(load.ValueSocketMemory)
	megabytes := func(programs float64) float64 { return (idle + programs*(process+kernel)) / 1e6 }
	ran := r.singleRow(runLargeFleet, load.RowHold, succeeded, 1).median()
	m.line(`
### Sizing

Any node can become the leader, so size every node for that role. Start with the memory of an [idle node](#idle-cluster). For each connected program, add
the [memory per program](#separate-programs), and %s KB of kernel memory for its socket. The CPU load depends on the heartbeat rate, which the [lease profile](../start/guarantees.md#lease-profiles) determines. Leave spare memory and CPU for
program starts and failovers. Also check that the number of programs is at most seven eighths of the [connection limit](limits.md#connections).

| Profile | Programs | Heartbeats per second | Leader CPU (cores) | CPU per heartbeat (µs) | Source of the CPU figures | Leader memory (MB) | Source of the memory figure |
|---|---|---|---|---|---|---|---|`, short(kernel/1e3))
	line := func(profile string, programs, rate float64, cores spread, cpuSource, memorySource string) {
		cpu := "unknown | unknown"
		if len(cores) > 0 {
			cpu = fmt.Sprintf("%.2f | %.0f", cores.median(), cores.median()*1e6/rate)
		}
		m.line("| `%s` | %.0f | %.0f | %s | %s | %.0f | %s |", profile, programs, rate, cpu, cpuSource, megabytes(programs), memorySource)
	}
	for _, p := range profiles {
		if p.name == r.Single[runLargeFleet][0].Settings["profile"] {
			line(p.name, ran, sizingRate(p.rate, int(ran)), r.single(runLargeFleet, load.ValueLeaderCores, 1), "measured with separate programs", "measured")
		}
	}
	for _, programs := range []int{10_000, 100_000} {
		for _, p := range profiles {
			rate := sizingRate(p.rate, programs)
			cores, source := r.coresAt(rate)
			line(p.name, float64(programs), rate, cores, source, "extrapolated")
		}
	}
	m.line(`
The first row comes from the largest run with separate programs. The other memory figures are extrapolated from that run. *Measured at this rate*
means that the [heartbeat benchmark](#heartbeats-with-distant-nodes) sent that many heartbeats per second over 400 connections. Extrapolated CPU figures are scaled from that benchmark's run at %.0f
heartbeats per second. The CPU figures include the leader's idle load and the cost of writing log entries.`, r.setting(runSite, "rate"))
}

// coresAt returns the leader's CPU use at a heartbeat rate, and says whether that rate was measured.
func (r *results) coresAt(rate float64) (cores spread, source string) {
	const measured = "measured at this rate"
	if step := r.single(runSite, coresOfRow+fmt.Sprintf(rowStepFormat, rate), 1); len(step) > 0 {
		return step, measured
	}
	cores, longRate := r.single(runSite, coresOfRow+rowSite, 1), r.setting(runSite, "rate")
	if rate == longRate {
		return cores, measured
	}
	return cores.scaled(rate / longRate), "extrapolated"
}
