package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/bench"
	"github.com/seatkeeper/seatkeeper/bench/load"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// benchNeeds describes what a benchmark requires of the cluster.
type benchNeeds struct {
	seats   int            // seats of the feature, per tenant
	clients int            // the number of concurrent clients, which determines how many tenants are needed
	tenants int            // the minimum number of tenants
	own     bool           // the benchmark controls the servers, so it must start a new cluster
	million *bench.Million // if set, also license the features that "bench million" uses
	secure  bool           // the benchmark supports TLS, so a new cluster gets TLS and access tokens
	delayed bool           // Raft messages pass through relays that can delay them
	profile lease.Profile  // the feature's lease profile; zero means the default
	soldOut int            // the number of features with one seat, for which programs wait
	// verdict is an optional check of the benchmark's results. If the check returns an error, the command fails.
	verdict func(*load.Report) error
}

// benchTarget returns the cluster given by --addr, or else starts a new one. The caller must call the returned
// function to stop the new cluster.
func benchTarget(ctx context.Context, a *cli.App, f benchFlags, needs benchNeeds) (t *bench.Target, end func() error, err error) {
	end = func() error { return nil }
	if a.Flags["client.addr"] != "" {
		t, err = runningTarget(a, f, needs)
		return t, end, err
	}
	t = &bench.Target{Feature: f.feature}
	for i := range max(needs.tenants, bench.TenantsFor(needs.clients), 1) {
		t.Tenants = append(t.Tenants, fmt.Sprintf("tenant-%d", i+1))
	}
	d, err := startBench(ctx, f, needs)
	if d != nil {
		end = d.Stop
	}
	if err != nil {
		return nil, end, err
	}
	t.Addresses = config.SplitList(d.Address())
	t.DataDir = d.Dir
	t.Nodes = benchNodes{d}
	t.PID = benchNodes{d}.pid
	t.Logs = benchNodes{d}.logs
	if needs.delayed {
		t.SetRoundTrip = d.relays.setRoundTrip
	}
	if err := d.installTenants(ctx, t, needs); err != nil || !needs.secure {
		return t, end, err
	}
	t.TLS, t.Token = &bench.TLSFiles{CACert: d.caCert}, d.token
	t.ClientToken = d.clientToken
	t.ProgramToken, err = d.clientToken(ctx, t.Tenants[0])
	return t, end, err
}

func runningTarget(a *cli.App, f benchFlags, needs benchNeeds) (*bench.Target, error) {
	if needs.own {
		return nil, cli.Usagef("this benchmark controls its servers, so it cannot use --addr; omit the flag and it starts its own cluster")
	}
	t := &bench.Target{Feature: f.feature, Tenants: f.tenants, Token: a.Cfg.Client.Token}
	if len(t.Tenants) == 0 {
		t.Tenants = []string{a.Cfg.Client.Tenant}
	}
	for _, address := range config.SplitList(a.Cfg.Client.Addr) {
		if a.Cfg.Client.UsesTLS(address) {
			if !needs.secure {
				return nil, cli.Usagef("this benchmark does not support TLS (%s); only bench fleet does", address)
			}
			c := a.Cfg.Client
			address, t.TLS = strings.TrimPrefix(address, "https://"), &bench.TLSFiles{CACert: c.CACert, ClientCert: c.ClientCert, ClientKey: c.ClientKey, Trust: c.Trust()}
		}
		t.Addresses = append(t.Addresses, strings.TrimPrefix(address, "http://"))
	}
	return t, nil
}

// startBench starts the servers for a benchmark. Even on error, startBench may return a cluster that the caller must
// stop.
func startBench(ctx context.Context, f benchFlags, needs benchNeeds) (*Cluster, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	port := f.port
	if port == 0 {
		if port, err = FreePorts(f.nodes); err != nil {
			return nil, err
		}
	}
	dir, temporary := f.dir, f.dir == ""
	if temporary {
		if dir, err = tempDirOnDisk(); err != nil {
			return nil, err
		}
	}
	host := sharedHost
	if needs.secure {
		host = load.NodeHost
	}
	d, err := newCluster(cmp.Or(f.binary, binary), dir, f.nodes, port, host)
	if err != nil {
		if temporary {
			os.RemoveAll(dir)
		}
		return nil, err
	}
	d.temporary = temporary
	for _, n := range d.Nodes {
		n.cpus, n.env = f.serverCPUs, f.settings
	}
	if err := d.checkPorts(); err != nil {
		return d, err
	}
	if needs.secure {
		if err := d.secure(); err != nil {
			return d, err
		}
	}
	if needs.delayed {
		if err := d.startRelays(); err != nil {
			return d, err
		}
	}
	if err := d.Start(); err != nil {
		return d, err
	}
	if needs.secure {
		if err := d.bootstrapACL(ctx); err != nil {
			return d, err
		}
	}
	return d, d.WaitReady(ctx)
}

// tempDirOnDisk creates a temporary directory on a disk instead of in memory, so that fsync times are realistic.
func tempDirOnDisk() (string, error) {
	for _, under := range []string{"", "/var/tmp"} {
		dir, err := os.MkdirTemp(under, "seatkeeper-bench-")
		if err != nil {
			return "", err
		}
		if kind := load.ThisMachine(dir).FileSystem; kind != "tmpfs" && kind != "ramfs" {
			return dir, nil
		}
		os.RemoveAll(dir)
	}
	return "", cli.Exitf(cli.ExitError1, "the temporary directories are in memory, where fsync times are unrealistic; use --data-dir to specify a directory on disk")
}

func (d *Cluster) installTenants(ctx context.Context, t *bench.Target, needs benchNeeds) error {
	c, err := d.dial(0)
	if err != nil {
		return err
	}
	defer c.Close()
	key, err := fileio.ReadLimited(d.Vendor.SignerFile, files.MaxStateBytes)
	if err != nil {
		return err
	}
	for i, tenant := range t.Tenants {
		doc := license.Format(benchLicense(fmt.Sprintf("bench-%d", i+1), d.Vendor.Name, tenant, t, needs))
		signed, err := license.Sign(doc, string(key))
		if err != nil {
			return err
		}
		if err := applyOwnLicense(ctx, c.Cluster, signed); err != nil {
			return err
		}
	}
	return nil
}

// benchLicense returns a license with enough seats for the benchmark.
func benchLicense(id, vendor, tenant string, t *bench.Target, needs benchNeeds) lease.License {
	// A client that is interrupted before its check-in holds a seat until the lease expires, so the license needs spare
	// seats.
	const spare = 1000
	day := lease.Date(24 * time.Hour / time.Millisecond)
	l := lease.License{ID: id, Vendor: vendor, Tenant: tenant, Issued: (lease.DateOf(time.Now()) - day) / day * day}
	grant := func(feature string, seats int, p lease.Profile) {
		l.Entitlements = append(l.Entitlements, lease.Entitlement{Feature: feature, Version: "1.0", Count: min(seats, lease.MaxCount),
			Serial: fmt.Sprintf("%s-%d", id, len(l.Entitlements)+1), Profile: p})
	}
	grant(t.Feature, needs.seats+spare, cmp.Or(needs.profile, lease.DefaultProfile))
	for i := range needs.soldOut {
		grant(bench.WaitFeature(i), 1, cmp.Or(needs.profile, lease.DefaultProfile))
	}
	if m := needs.million; m != nil {
		// These leases must not expire before the benchmark finishes.
		for i := range m.PerSession {
			grant(bench.BatchFeature(i), m.Leases/m.PerSession+spare, lease.Profile{Lifespan: 12 * time.Hour, Grace: time.Hour})
		}
		for i := range bench.MaxPerSession {
			grant(bench.BurstFeature(i), m.Expiring/bench.MaxPerSession+spare, lease.Profile{Lifespan: m.Lifespan, Grace: m.Grace})
		}
	}
	return l
}

// benchNodes lets a benchmark kill and start the servers of a dev cluster by API address.
type benchNodes struct{ d *Cluster }

func (b benchNodes) find(address string) (*Node, error) {
	i := slices.IndexFunc(b.d.Nodes, func(n *Node) bool { return n.API == address })
	if i < 0 {
		return nil, errors.New(address + " is not one of the servers that this benchmark started")
	}
	return b.d.Nodes[i], nil
}

func (b benchNodes) pid(address string) int {
	n, err := b.find(address)
	if err != nil {
		return 0
	}
	return n.PID()
}

func (b benchNodes) logs() (map[string]string, error) {
	logs := map[string]string{}
	for _, n := range b.d.Nodes {
		log, err := os.ReadFile(n.LogPath())
		if err != nil {
			return nil, err
		}
		logs[n.Name] = string(log)
	}
	return logs, nil
}

func (b benchNodes) Kill(address string) error {
	n, err := b.find(address)
	if err == nil {
		n.Kill()
	}
	return err
}

func (b benchNodes) Start(address string) error {
	n, err := b.find(address)
	if err != nil {
		return err
	}
	return n.Start()
}
