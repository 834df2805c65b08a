package bench

import (
	"context"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// baseline measures the costs that no cluster can avoid: gRPC, the network and the disk.
type baseline struct {
	cycle  Cycle
	target *Target
	report *load.Report
	disk   *load.Disk // nil if the servers' disk cannot be reached
	peer   Peer       // nil if the Raft round-trip time is not measured
}

func (l *baseline) close() {
	if l.disk != nil {
		l.disk.Close()
	}
	if l.peer != nil {
		l.peer.Close()
	}
}

// machine measures the fsync time and the Raft round-trip time, each in a separate loop.
func (l *baseline) machine(ctx context.Context) (err error) {
	probe := l.cycle.Probe
	_, finished := l.target.watch("fsync and raft round trip", 2*probe, 0)
	defer finished()
	if l.target.DataDir != "" {
		if l.disk, err = load.OpenDisk(l.target.DataDir); err != nil {
			return err
		}
		if err := l.repeat(ctx, rowFsync, l.disk.Write); err != nil {
			return err
		}
	}
	if l.target.Peer == nil {
		return nil
	}
	peer, err := l.target.Peer()
	if err != nil {
		return err
	}
	l.peer = peer // assigned only on success, so that close skips a peer that failed to start
	return l.repeat(ctx, rowTrip, l.peer.Ask)
}

func (l *baseline) repeat(ctx context.Context, name string, op func() error) error {
	row, err := load.Repeat(ctx, name, l.cycle.Probe, op)
	if err == nil {
		l.report.Rows = append(l.report.Rows, row)
	}
	return err
}

// measure measures empty gRPC calls to the leader from n clients. If n is 1, measure also times the unavoidable steps
// of a checkout, run in sequence.
func (l *baseline) measure(ctx context.Context, w *Wire, n int) (echo load.Row, err error) {
	step := load.Step{Name: RowEcho, Clients: n, Warmup: l.cycle.Probe / 4, Duration: l.cycle.Probe}
	rows, err := l.target.step(ctx, step, w.echoes)
	if err != nil {
		return echo, err
	}
	echo = rows[0]
	l.report.Rows = append(l.report.Rows, echo)
	if n > 1 || l.disk == nil || l.peer == nil {
		return echo, nil
	}
	step.Name = RowBare
	rows, err = l.target.step(ctx, step, func(ctx context.Context, i int) (load.Worker, error) {
		e, err := w.echoes(ctx, i)
		return &bare{e, l}, err
	})
	l.report.Rows = append(l.report.Rows, rows...)
	return echo, err
}

// compare reports a single client's checkout latency relative to the baseline.
func (l *baseline) compare() {
	var p50 [5]float64
	for i, name := range []string{rowFsync, rowTrip, RowEcho, RowBare, RowCheckout} {
		row, ok := l.report.Row(name, 1)
		if !ok {
			return
		}
		p50[i] = row.Latency.P50
	}
	l.report.Add(ValueAloneSum, 2*p50[0]+p50[1]+p50[2], "us")
	l.report.Add(ValueAloneRatio, p50[4]/p50[3], "")
}

// bare performs only the steps that every durable, replicated response needs: a gRPC call, an fsync, a Raft
// round trip and another fsync.
type bare struct {
	load.Worker // makes the gRPC call
	l           *baseline
}

func (b *bare) Do(ctx context.Context, m *load.Meter) error {
	err := b.Worker.Do(ctx, m)
	for _, op := range []func() error{b.l.disk.Write, b.l.peer.Ask, b.l.disk.Write} {
		if err == nil {
			err = op()
		}
	}
	return err
}

// echoes creates a worker that sends health checks to the leader, as a minimal gRPC call.
func (w *Wire) echoes(_ context.Context, i int) (load.Worker, error) {
	cc, err := w.conn(i)
	if err != nil {
		return nil, err
	}
	return &echoer{w, healthpb.NewHealthClient(cc)}, nil
}

type echoer struct {
	w *Wire
	c healthpb.HealthClient
}

func (e *echoer) Do(ctx context.Context, _ *load.Meter) error {
	ctx, cancel := e.w.target.call(ctx)
	defer cancel()
	_, err := e.c.Check(ctx, &healthpb.HealthCheckRequest{})
	if err != nil {
		return reasonOf(err)
	}
	return nil
}

func (e *echoer) Close(context.Context) {}
