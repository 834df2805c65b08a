package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// CPU time per checkout and check-in cycle is the most stable measurement on a busy machine. Other processes increase
// the latency of a checkout but hardly change its CPU time.

// HeartbeatCPU names the report value for the CPU time that one group of processes spends per heartbeat.
func HeartbeatCPU(who, row string, clients int) string {
	return fmt.Sprintf("processor time of a session renewed, %s, %s, %d clients", who, row, clients)
}

// EntryCommands names the report value for the mean number of commands per log entry.
func EntryCommands(row string, clients int) string {
	return fmt.Sprintf("commands an entry, %s, %d clients", row, clients)
}

// CycleCPU names the report value for the CPU time that one group of processes spends per checkout and
// check-in.
func CycleCPU(who string, clients int) string {
	return fmt.Sprintf("processor time of a cycle, %s, %d clients", who, clients)
}

// CPU time is reported separately for the leader, the followers and the clients.
const (
	WhoLeader    = "leader"
	WhoFollowers = "all followers"
	WhoClients   = "clients and load generator"
)

// cpuMeter measures CPU time per operation, including the warm-up. The meter samples CPU time when the first worker is
// created, and again when that worker is closed.
type cpuMeter struct {
	t      *Target
	leader string
	done   atomic.Int64 // successful operations
	nodes  map[string]samples
	own    time.Duration
	// If renewals is set, CPU time is reported per renewed session instead of per operation.
	renewals bool

	value    map[string]float64 // microseconds for each group of processes; empty if a node was unreachable
	commands float64            // mean commands per log entry
}

// worker wraps a benchmark client to count its operations. The first client also samples CPU time at the start and at
// the end of the measurement.
func (s *cpuMeter) worker(ctx context.Context, w load.Worker, first bool) load.Worker {
	w = &countedWorker{w, &s.done}
	if !first {
		return w
	}
	s.nodes, s.own = s.look(ctx), load.CPU()
	return &closeHook{w, s.end}
}

func (s *cpuMeter) look(ctx context.Context) map[string]samples {
	at := map[string]samples{}
	for _, a := range s.t.Addresses {
		m, err := s.t.scrape(ctx, a)
		if err != nil {
			return nil
		}
		at[a] = m
	}
	return at
}

func (s *cpuMeter) end(ctx context.Context) {
	own, n := load.CPU()-s.own, float64(s.done.Load())
	now := s.look(context.WithoutCancel(ctx))
	if s.nodes == nil || now == nil {
		return
	}
	before, after := s.nodes[s.leader], now[s.leader]
	if s.renewals {
		n = after[metricRenewed] - before[metricRenewed]
	}
	if entries := after[metricBatchCount] - before[metricBatchCount]; entries > 0 {
		s.commands = (after[metricBatchSum] - before[metricBatchSum]) / entries
	}
	if n == 0 {
		return
	}
	s.value = map[string]float64{WhoClients: float64(own.Microseconds()) / n}
	for a, m := range now {
		who := WhoFollowers
		if a == s.leader {
			who = WhoLeader
		}
		s.value[who] += (m[metricCPU] - s.nodes[a][metricCPU]) * 1e6 / n
	}
}

func (s *cpuMeter) report(r *load.Report, clients int) {
	s.each(func(who string, v float64) { r.Add(CycleCPU(who, clients), v, "us") })
}

// reportHeartbeats adds the CPU time per heartbeat to the report.
func (s *cpuMeter) reportHeartbeats(r *load.Report, row string, clients int) {
	s.each(func(who string, v float64) { r.Add(HeartbeatCPU(who, row, clients), v, "us") })
	r.Add(EntryCommands(row, clients), s.commands, "")
}

func (s *cpuMeter) each(say func(who string, v float64)) {
	for _, who := range []string{WhoLeader, WhoFollowers, WhoClients} {
		if v, ok := s.value[who]; ok {
			say(who, v)
		}
	}
}

// countedWorker counts successful operations.
type countedWorker struct {
	load.Worker
	done *atomic.Int64
}

func (c *countedWorker) Do(ctx context.Context, m *load.Meter) error {
	err := c.Worker.Do(ctx, m)
	if err == nil {
		c.done.Add(1)
	}
	return err
}
