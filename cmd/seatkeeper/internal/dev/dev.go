package dev

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// SampleFeature is one entry of the sample license.
type SampleFeature struct {
	Name, Version string
	Count         int // 0 means uncounted
	Profile       string
	Borrow        string // the maximum borrow period, such as 168h; empty disables borrowing
	Expiry        string // a date; empty means never
	Tokens        string // the cost in license tokens, such as "20 of units"
}

// devFeatures are the features that a dev cluster is licensed for.
var devFeatures = []SampleFeature{
	{Name: "cad", Version: "2026.0", Count: 10, Profile: "default", Borrow: "168h"},
	{Name: "solver", Version: "2026.0", Count: 5, Profile: "default"},
	{Name: "mesh", Version: "1.0", Count: 2, Profile: "default"},
}

// SampleLicense returns an unsigned license document that is valid on any cluster.
func SampleLicense(id, vendor string, features []SampleFeature, issued time.Time) []byte {
	doc := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: %s\ncluster: any\nissued: %s\n",
		id, vendor, lease.DefaultTenant, issued.UTC().Format(time.DateOnly))
	for i, f := range features {
		count := "uncounted"
		if f.Count > 0 {
			count = strconv.Itoa(f.Count)
		}
		doc += fmt.Sprintf("\nfeature: %s\nversion: %s\ncount: %s\nexpiry: %s\nserial: %s-%d\nprofile: %s\n",
			f.Name, f.Version, count, cmp.Or(f.Expiry, "never"), id, i+1, f.Profile)
		if f.Tokens != "" {
			doc += "tokens: " + f.Tokens + "\n"
		}
		if f.Borrow != "" {
			doc += "borrow: " + f.Borrow + "\n"
		}
	}
	return []byte(doc)
}

func DevCommand(a *cli.App) *cobra.Command {
	var nodes, port int
	var dir string
	var sample bool
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local development cluster with a sample license",
		Long: `Start a cluster of real server processes on loopback, and print the environment
variable that clients need. The cluster has a signed sample license for the default
tenant, with 10 seats of cad, 5 of solver and 2 of mesh.

With --sample-history, the cluster also gets a generated year of usage, and the
licenses and prices that belong to it, so that you can try the reports. Every report
that includes this year labels it as sample data.

Press Ctrl-C to stop the servers. Unless you use --data-dir, all data is then deleted.
A server that exits is not restarted, so you can kill one to watch a failover.
If a busy machine causes unwanted elections, set SEATKEEPER_RAFT_TIMEOUT=2s.`,
		Example: `  seatkeeper dev
  seatkeeper dev --sample-history
  seatkeeper dev --nodes 5 --port 9800 --data-dir cluster`,
		Annotations: cli.Traits(cli.LocalNode, cli.LongRunning),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), cli.StopSignals...)
			defer stop()
			return dev(ctx, a, nodes, port, dir, sample)
		},
	}
	cmd.Flags().IntVar(&nodes, "nodes", 3, "number of servers")
	cmd.Flags().IntVar(&port, "port", config.APIPort, "API port of the first node; each further node adds 10, and a node's Raft and gossip ports are its API port +1 and +2")
	cmd.Flags().StringVar(&dir, "data-dir", "", "directory in which to keep the cluster's data (default: a temporary directory, removed on exit)")
	cmd.Flags().BoolVar(&sample, "sample-history", false, "load a generated year of usage history")
	return cmd
}

// serverEnv returns the settings that dev passes on to its servers. It passes only the Raft timeout, because a busy
// machine needs a longer one. Other settings in the environment may belong to another cluster.
func serverEnv(a *cli.App) []string {
	const name = "SEATKEEPER_RAFT_TIMEOUT"
	timeout, _ := a.LookupEnv(name)
	if timeout == "" {
		return nil
	}
	if _, err := (config.Raft{Timeout: timeout}).Patience(); err != nil {
		a.Warnf("ignoring %s: %v", name, err)
		return nil
	}
	return []string{name + "=" + timeout}
}

// dev runs a cluster until ctx is canceled.
func dev(ctx context.Context, a *cli.App, nodes, port int, dir string, sample bool) (err error) {
	d, err := startDev(ctx, nodes, port, dir, devFeatures, serverEnv(a))
	if d != nil {
		defer func() {
			stopped := d.Stop()
			if errors.Is(err, context.Canceled) {
				err = nil // an interrupt is the normal way to stop dev
			}
			err = errors.Join(err, stopped)
		}()
	}
	if err != nil {
		return err
	}
	if sample {
		fmt.Fprintln(a.Stderr, "Generating a year of sample usage...")
		if err := d.LoadSampleHistory(ctx); err != nil {
			return err
		}
	}
	if err := printDevReady(a, d, sample); err != nil {
		return err
	}
	for _, n := range d.Nodes {
		go func() {
			<-n.Exited
			if ctx.Err() == nil {
				fmt.Fprintf(a.Stderr, "%s (pid %d) has exited and will not be restarted (log: %s)\n", n.Name, n.PID(), n.LogPath())
			}
		}()
	}
	<-ctx.Done()
	return nil
}

// startDev starts a cluster and returns once it has a leader, all its nodes and its license. Even on error, startDev
// may return a cluster that the caller must stop.
func startDev(ctx context.Context, nodes, port int, dir string, features []SampleFeature, env []string) (*Cluster, error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	d, err := NewCluster(binary, dir, nodes, port)
	if err != nil {
		return nil, err
	}
	for _, n := range d.Nodes {
		n.env = env
	}
	if err := d.checkPorts(); err != nil {
		return d, err
	}
	if err := d.Start(); err != nil {
		return d, err
	}
	if err := d.WaitReady(ctx); err != nil {
		return d, err
	}
	return d, d.InstallLicense(ctx, features)
}

// WaitReady waits until there is a leader and every node is a voter. WaitReady also waits until the cluster uses the
// newest Raft log format that the nodes support. A new cluster starts with the oldest log format, and lease handles are
// numbered differently in that format.
func (d *Cluster) WaitReady(ctx context.Context) error {
	c, err := d.dial(0)
	if err != nil {
		return err
	}
	defer c.Close()
	return cli.WaitFor(ctx, "a leader with all nodes", devReadyTimeout, func(ctx context.Context) error {
		if n := d.firstExited(); n != nil {
			return fmt.Errorf("%s has exited: %s", n.Name, n.LastLog())
		}
		s, err := d.StatusNow(ctx, c)
		if err != nil {
			return err
		}
		ready := 0
		for _, n := range s.Nodes {
			if (n.Role == "leader" || n.Role == "follower") && n.LogVersion <= s.LogVersion {
				ready++
			}
		}
		if s.Leader == "" || ready < len(d.Nodes) {
			return fmt.Errorf("%d of %d nodes are ready", ready, len(d.Nodes))
		}
		return nil
	})
}

// StatusNow requests the status once with a short timeout, for use in cli.WaitFor.
func (d *Cluster) StatusNow(ctx context.Context, c *cli.Conn) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return c.Cluster.Status(ctx, &pb.StatusRequest{})
}

// InstallLicense signs and applies the sample license, unless an earlier run has already installed it.
func (d *Cluster) InstallLicense(ctx context.Context, features []SampleFeature) error {
	c, err := d.dial(0)
	if err != nil {
		return err
	}
	defer c.Close()
	const id = "sample-1"
	have, err := c.Cluster.LicenseList(ctx, &pb.LicenseListRequest{Tenant: lease.DefaultTenant, Id: id})
	if err == nil && len(have.Licenses) > 0 {
		return nil
	}
	signed, err := d.sign(id, features)
	if err != nil {
		return err
	}
	if err := os.WriteFile(d.Vendor.LicenseFile, signed, 0o600); err != nil {
		return err
	}
	return applyOwnLicense(ctx, c.Cluster, signed)
}

func (d *Cluster) sign(id string, features []SampleFeature) ([]byte, error) {
	key, err := fileio.ReadLimited(d.Vendor.SignerFile, files.MaxStateBytes)
	if err != nil {
		return nil, err
	}
	// Issue the license as of yesterday, because the clocks of a machine and its containers may differ.
	return license.Sign(SampleLicense(id, d.Vendor.Name, features, time.Now().AddDate(0, 0, -1)), string(key))
}

// applyOwnLicense installs a license, and replaces any earlier copy.
func applyOwnLicense(ctx context.Context, c pb.ClusterClient, signed []byte) error {
	_, err := c.LicenseApply(ctx, &pb.LicenseApplyRequest{File: signed, Replace: true})
	return cli.APIError(err)
}

// Ready is the output of "seatkeeper dev" once the cluster is ready to use.
type Ready struct {
	Addresses   []string    `json:"addresses"`
	Dashboard   string      `json:"dashboard"`
	PIDs        []int       `json:"pids"`
	DataDir     string      `json:"data_dir"`
	Temporary   bool        `json:"temporary"`
	Nodes       []ReadyNode `json:"nodes"`
	Tenant      string      `json:"tenant"`
	Vendor      string      `json:"vendor"`
	VerifierKey string      `json:"verifier_key"`
	SignerFile  string      `json:"signer_key_file"`
	LicenseFile string      `json:"license_file"`
}

type ReadyNode struct {
	Name          string `json:"name"`
	PID           int    `json:"pid"`
	Address       string `json:"address"`
	RaftAddress   string `json:"raft_address"`
	GossipAddress string `json:"gossip_address"`
	DataDir       string `json:"data_dir"`
	Config        string `json:"config"`
	Log           string `json:"log"`
}

func printDevReady(a *cli.App, d *Cluster, sample bool) error {
	ready := Ready{
		Dashboard: "http://" + d.Nodes[0].API + "/ui/", DataDir: d.Dir, Temporary: d.temporary, Tenant: lease.DefaultTenant, Vendor: d.Vendor.Name,
		VerifierKey: d.Vendor.VerifierKey, SignerFile: d.Vendor.SignerFile, LicenseFile: d.Vendor.LicenseFile,
	}
	for _, n := range d.Nodes {
		ready.Addresses = append(ready.Addresses, n.API)
		ready.PIDs = append(ready.PIDs, n.PID())
		ready.Nodes = append(ready.Nodes, ReadyNode{Name: n.Name, PID: n.PID(), Address: n.API, RaftAddress: n.Raft,
			GossipAddress: n.Gossip, DataDir: n.Dir, Config: n.Config, Log: n.LogPath()})
	}
	if a.Cfg.Client.Format == "json" {
		return json.NewEncoder(a.Stdout).Encode(ready) // print a single line, because scripts wait for it
	}
	return a.Print(ready, func(t *cli.Table) {
		t.Row("NODE", "API", "PID", "LOG")
		for _, n := range ready.Nodes {
			t.Row(n.Name, n.Address, n.PID, n.Log)
		}
		t.Text("")
		t.Text("Installed a sample license from %s for tenant %s (seats: cad 10, solver 5, mesh 2). In another terminal, run:", ready.Vendor, ready.Tenant)
		t.Text("")
		t.Text("  export SEATKEEPER_ADDR=%s", d.Address())
		t.Text("  seatkeeper run cad -- sh -c 'seatkeeper leases'")
		if sample {
			t.Text("  seatkeeper usage renewal")
		}
		t.Text("  curl -L --data '{\"feature\":\"cad\",\"user\":\"ann\",\"host\":\"ws1\"}' http://%s/v1/checkout", d.Nodes[0].API)
		t.Text("")
		t.Text("The dashboard is at %s", ready.Dashboard)
		t.Text("Press Ctrl-C to stop the cluster.")
	})
}
