package bench

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

const (
	// clientsPerConn is how many clients share one HTTP/2 connection. A connection carries many calls but has
	// only one writer goroutine. Agents and gateways share connections at a similar ratio.
	clientsPerConn = 32
	// aloneInTenant is how many concurrent requests a server accepts from a tenant if no other tenant is active.
	// sharedInTenant is the limit per tenant if several tenants are active. The throughput benchmarks stay within both
	// limits, so that the server does not reject requests as overloaded.
	aloneInTenant, sharedInTenant = 60, 16
)

// Target is the cluster that is measured.
type Target struct {
	// Addresses lists the nodes' API addresses as host:port.
	Addresses []string
	// Tenants lists the tenants that the clients are spread over.
	Tenants []string
	// Feature is the feature to check out. The feature must have a seat for every client.
	Feature string
	// Token is the access token that is sent with every call.
	Token string
	// ProgramToken, if not empty, replaces Token for the simulated programs of the Fleet benchmark.
	ProgramToken string
	// TLS is nil if the cluster does not use TLS. Only the Fleet, Site and Distance benchmarks support TLS.
	TLS *TLSFiles
	// DataDir is a directory on the servers' disk. If DataDir is empty, the disk is not measured.
	DataDir string
	// Peer starts a helper process for measuring the Raft round-trip time. If Peer is nil, the round-trip time is not
	// measured.
	Peer func() (Peer, error)
	// Nodes controls the server processes. Nodes is nil if the benchmark did not start the servers.
	Nodes Nodes
	// PID returns the process ID of the server with the given address. PID is nil if the benchmark did not start the
	// servers.
	PID func(address string) int
	// Logs returns the log of each server by its name. Logs is nil if the benchmark did not start the servers.
	Logs func() (map[string]string, error)
	// Progress, if not nil, is called at the start of every step.
	Progress Progress
	// SetRoundTrip sets the delay of Raft messages, and ClientToken creates an access token with the client role. Only
	// the Site benchmark needs them.
	SetRoundTrip func(time.Duration) error
	ClientToken  func(ctx context.Context, tenant string) (string, error)
}

// Peer is a process that responds to Raft messages immediately, without doing any work.
type Peer interface {
	// Ask sends one message and waits for the response.
	Ask() error
	Close()
}

// Nodes controls the server processes of a cluster, which are identified by their API addresses.
type Nodes interface {
	// Kill stops a server without a clean shutdown and waits until it has exited.
	Kill(address string) error
	// Start restarts a server. Start does not wait until the server is ready.
	Start(address string) error
}

// Progress displays the progress of one benchmark step. The arguments are a description, the expected duration, a
// counter of completed work and the total amount of work. A duration or total of 0 means unknown. The returned function
// ends the display.
type Progress func(what string, takes time.Duration, done *atomic.Int64, total int64) (finished func())

// TenantsFor returns the number of tenants needed for the given number of clients.
func TenantsFor(clients int) int {
	if clients <= aloneInTenant {
		return 1
	}
	return (clients + sharedInTenant - 1) / sharedInTenant
}

func (t *Target) validate(clients int) error {
	switch {
	case len(t.Addresses) == 0:
		return errors.New("no node address was given")
	case t.Feature == "":
		return errors.New("no feature to check out was given")
	case len(t.Tenants) == 0:
		return errors.New("no tenant was given")
	case clients < 1:
		return fmt.Errorf("invalid number of clients (%d): use 1 or more", clients)
	}
	return nil
}

// tenant returns the tenant of one client. A few clients all use the same tenant, but many clients are spread over
// several tenants.
func (t *Target) tenant(i, clients int) string {
	return t.Tenants[i%min(TenantsFor(clients), len(t.Tenants))]
}

// Benchmark is implemented by each benchmark in this package.
type Benchmark interface {
	Run(context.Context, *Target, *load.Report) error
}

// Measure runs a benchmark and reports the number of elections during the run.
func (t *Target) Measure(ctx context.Context, r *load.Report, b Benchmark) error {
	if _, err := t.term(ctx); err != nil { // fails early if the cluster has no leader
		return err
	}
	addElections := t.watchElections(ctx, ValueElections)
	if err := t.diskAlarm(ctx); err != nil {
		return err
	}
	if err := b.Run(ctx, t, r); err != nil {
		return errors.Join(err, t.diskAlarm(context.WithoutCancel(ctx)))
	}
	addElections(r)
	return nil
}

// diskAlarm returns an error if a node's disk is nearly full. A node with a nearly full disk gives up leadership or
// stops granting seats, which could be mistaken for poor performance.
func (t *Target) diskAlarm(ctx context.Context) error {
	for _, a := range t.Addresses {
		if s, err := t.scrape(ctx, a); err == nil && s[metricDiskAlarm] > 0 {
			return fmt.Errorf("the disk of %s is nearly full (%.0f %% free), so the node will not lead or grant seats: free some space, or choose another disk with --data-dir", a, 100*s[metricDiskFree])
		}
	}
	return nil
}

// LeaderVersion returns the release that the leader runs.
func (t *Target) LeaderVersion(ctx context.Context) (string, error) {
	w, err := t.Dial(ctx, 1)
	if err != nil {
		return "", err
	}
	defer w.Close()
	s, err := w.status(ctx)
	for _, n := range s.GetNodes() {
		if n.Role == "leader" {
			return n.Version, nil
		}
	}
	return "unknown", err
}

// watch displays the progress of a step until the returned function is called.
func (t *Target) watch(what string, takes time.Duration, total int64) (done *atomic.Int64, finished func()) {
	done = new(atomic.Int64)
	if t.Progress == nil {
		return done, func() {}
	}
	return done, t.Progress(what, takes, done, total)
}

// step runs one load step and displays its progress.
func (t *Target) step(ctx context.Context, s load.Step, makeWorker load.Maker) ([]load.Row, error) {
	done, finished := t.watch(fmt.Sprintf("%s, %d clients", s.Name, s.Clients), s.Warmup+s.Duration, 0)
	defer finished()
	s.Progress = done
	rows, err := load.Run(ctx, s, makeWorker)
	if err != nil {
		return nil, fmt.Errorf("%s, %d clients: %w", s.Name, s.Clients, err)
	}
	return rows, nil
}
