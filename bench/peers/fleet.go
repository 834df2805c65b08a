package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/seatkeeper/seatkeeper/bench/load"
)

// startTimeout is how long a simulated program may take to start. The value matches the default call timeout of
// Seatkeeper's Go SDK.
const startTimeout = 30 * time.Second

// fleetOptions holds settings that have the same meaning as the flags of "seatkeeper bench fleet".
type fleetOptions struct {
	programs, clients            int
	rate                         float64
	idle, hold, warmup, duration time.Duration
}

// etcdFleet runs the hold and start phases of "seatkeeper bench fleet" against etcd, and prints a report.
func etcdFleet(ctx context.Context, args []string) error {
	flags := flag.NewFlagSet("fleet", flag.ContinueOnError)
	var o fleetOptions
	flags.IntVar(&o.programs, "programs", 2000, "number of programs that hold a lease")
	flags.Float64Var(&o.rate, "rate", 100, "number of holders to start per second")
	flags.DurationVar(&o.idle, "idle", 10*time.Second, "measurement time for the idle cluster")
	flags.DurationVar(&o.hold, "hold", 40*time.Second, "length of each of the two measurements after all programs have started")
	flags.IntVar(&o.clients, "clients", 32, "number of programs that start at the same time in the start phase")
	flags.DurationVar(&o.duration, "duration", 10*time.Second, "measurement time of the start phase")
	flags.DurationVar(&o.warmup, "warmup", 2*time.Second, "warm-up time of the start phase, which is not measured")
	under := flags.String("data-dir", "", "directory for the servers' data, on a real disk (default: a temporary directory)")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if min(o.programs, o.clients) < 1 || max(o.programs, o.clients) > load.MaxPrograms {
		return fmt.Errorf("-programs and -clients must be between 1 and %d", load.MaxPrograms)
	}
	if !(o.rate >= 1) || min(o.idle, o.hold, o.duration) <= 0 || o.warmup < 0 {
		return errors.New("-rate must be at least 1, -idle, -hold and -duration must be positive, and -warmup must not be negative")
	}
	dir, err := os.MkdirTemp(*under, "peers-etcd-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := writeCertificates(dir); err != nil {
		return err
	}
	e, err := startMembers(ctx, dir, dir)
	if err != nil {
		return err
	}
	defer stopAll(e.processes)
	r := load.NewReport("fleet", "etcd", moduleVersion("go.etcd.io/etcd/server/v3"), dir)
	flags.VisitAll(func(f *flag.Flag) { r.Settings[f.Name] = f.Value.String() })
	if err := e.measureFleet(ctx, o, r); err != nil {
		return err
	}
	for _, row := range r.Rows {
		if row.Failed() > 0 {
			return fmt.Errorf("%s: %d programs failed: %v", row.Name, row.Failed(), r.Notes)
		}
	}
	out := json.NewEncoder(os.Stdout)
	out.SetIndent("", "  ")
	return out.Encode(r)
}

func (e *etcd) measureFleet(ctx context.Context, o fleetOptions, r *load.Report) error {
	binary, err := os.Executable()
	if err != nil {
		return err
	}
	f, err := load.StartFleet(r, max(o.programs, o.clients), func() *exec.Cmd { return exec.CommandContext(ctx, binary, "etcd-programs") },
		etcdPrograms{e.endpoints, e.certs})
	if err != nil {
		return err
	}
	defer f.Close()
	cluster := load.Cluster{Nodes: members,
		Usage: func(_ context.Context, i int) (load.Usage, error) {
			return load.ProcessUsage(e.processes[i].cmd.Process.Pid)
		},
		Leader: func(ctx context.Context) (int, error) {
			err := e.find(ctx)
			return slices.Index(e.endpoints, e.leader[0]), err
		}}
	idle, err := cluster.Watch(ctx, o.idle)
	if err != nil {
		return err
	}
	idle.ReportIdle(r, true)
	held, err := f.Hold(load.RowHold, o.programs, o.rate)
	if err != nil {
		return err
	}
	if err := f.HoldFor(ctx, cluster, idle, held.Count, o.hold); err != nil {
		return err
	}
	if _, err := f.Exit(load.RowExit, int(held.Count)); err != nil {
		return err
	}
	_, err = f.Starts(load.RowStarts, o.clients, o.warmup, o.duration)
	return err
}

// serveEtcdPrograms runs in a child process of etcdFleet and simulates the programs that use etcd.
func serveEtcdPrograms(ctx context.Context, _ []string) error {
	return load.ServePrograms(ctx, os.Stdin, os.Stdout, func(s etcdPrograms) (load.System, error) { return s, nil })
}

// etcdPrograms implements load.System.
type etcdPrograms struct {
	Endpoints []string
	Certs     string // the directory of the certificates
}

// Start connects to one member, creates a lease with a key, and keeps the lease alive.
func (s etcdPrograms) Start(ctx context.Context, i int) (load.Program, error) {
	c, err := dialEtcd(s.Certs, s.Endpoints[i%len(s.Endpoints)])
	if err != nil {
		return nil, err
	}
	p := &etcdProgram{client: c}
	if err := p.take(ctx); err != nil {
		p.Exit(ctx)
		return nil, err
	}
	return p, nil
}

// dialEtcd creates an etcd client. The certs argument is the directory of the TLS certificates, or empty to disable
// TLS.
func dialEtcd(certs string, endpoints ...string) (*clientv3.Client, error) {
	cfg := clientv3.Config{Endpoints: endpoints, DialTimeout: 5 * time.Second,
		Logger: zap.NewNop()} // otherwise each failed attempt is logged while the members start
	if certs != "" {
		var err error
		if cfg.TLS, err = (transport.TLSInfo{TrustedCAFile: caFile(certs)}).ClientConfig(); err != nil {
			return nil, err
		}
	}
	return clientv3.New(cfg)
}

// etcdProgram implements load.Program.
type etcdProgram struct {
	client   *clientv3.Client
	lease    clientv3.LeaseID
	deadline atomic.Pointer[time.Time]
	lost     atomic.Bool
}

func (p *etcdProgram) take(ctx context.Context) error {
	call, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	l, err := p.client.Grant(call, leaseTTL)
	if err != nil {
		return err
	}
	p.lease = l.ID
	p.renewed(l.TTL)
	if err := (&etcdClient{p.client, "seat/" + strconv.FormatInt(int64(l.ID), 16)}).take(call, l.ID); err != nil {
		return err
	}
	renewals, err := p.client.KeepAlive(p.client.Ctx(), l.ID)
	if err != nil {
		return err
	}
	go func() {
		for r := range renewals {
			p.renewed(r.TTL)
		}
		p.lost.Store(true)
	}()
	return nil
}

func (p *etcdProgram) renewed(ttl int64) {
	p.deadline.Store(new(time.Now().Add(time.Duration(ttl) * time.Second)))
}

func (p *etcdProgram) Remaining() time.Duration { return time.Until(*p.deadline.Load()) }

func (p *etcdProgram) Lost() error {
	if p.lost.Load() {
		return &load.Reasoned{Reason: "lost", Err: errors.New("the lease has expired")}
	}
	return nil
}

func (p *etcdProgram) Confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	_, err := p.client.KeepAliveOnce(ctx, p.lease)
	return err
}

func (p *etcdProgram) Exit(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if p.lease != clientv3.NoLease {
		_, _ = p.client.Revoke(ctx, p.lease)
	}
	_ = p.client.Close()
}
