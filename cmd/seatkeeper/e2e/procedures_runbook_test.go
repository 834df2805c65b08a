//go:build linux

package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// drillProfile has a grace period that outlasts the minute during which TestRunbookDrill's cluster is down.
var drillProfile = lease.Profile{Lifespan: 6 * time.Second, Grace: 2 * time.Minute}

// drillHolders is the number of clients that hold a seat throughout TestRunbookDrill.
const drillHolders = 4

// drill is a cluster with certificate files and access tokens on which the operating procedures are tested.
type drill struct {
	*testCluster
	t *testing.T
}

// This test runs the manual's operating procedures on one cluster under client load. It replaces a failed node, rotates
// the certificates and the gossip key, takes a backup, destroys and restores the cluster, and upgrades the nodes one by
// one to a build with an additional log command. Long-running clients must keep their leases, and no seat may have two
// holders. The only errors that clients may see are that no seat is free or that they should retry later.
func TestRunbookDrill(t *testing.T) {
	if os.Getenv("SEATKEEPER_DRILL") == "" {
		t.Skip("takes a minute and a second build: make test-runbook")
	}
	next := buildNextVersion(t)
	if drillMachinesDir != "" {
		next = buildNextPackage(t, next)
	}
	d := startDrill(t)
	d.installLicense(t, unsharedFeature("crowd", workloadSeats, drillProfile))

	held := &workload{t: t, stop: make(chan struct{}), seatHolders: map[int]string{}, held: map[string]*client.Lease{}}
	var holders, passers sync.WaitGroup
	stopHolders := sync.OnceFunc(func() { close(held.stop); holders.Wait() })
	defer stopHolders()
	for i := range drillHolders {
		d.startClient(&holders, held, fmt.Sprintf("holder%d", i), held.keepHolding)
	}
	d.waitForActiveLeases(held)
	passing := &workload{t: t, stop: make(chan struct{}), seatHolders: held.seatHolders, held: map[string]*client.Lease{}}
	stopPassers := sync.OnceFunc(func() { close(passing.stop); passers.Wait() })
	defer stopPassers()
	for i := range 4 { // start four clients that repeatedly check a seat out and in
		d.startClient(&passers, passing, fmt.Sprintf("passer%d", i), func(user string, s *client.Session) { passing.cycleAsGuest(held, user, s) })
	}
	passing.waitForOperations(t, 50)

	d.loseAndReplace()
	passing.waitForOperations(t, 50)
	d.rotateCertificates()
	d.rotateGossipKey()
	passing.waitForOperations(t, 50)

	// Stop the clients that keep checking seats out and in, because the backup would miss their later checkouts.
	stopPassers()
	backup := filepath.Join(t.TempDir(), "cluster.snap")
	d.mustSucceed(t, "snapshot", "save", backup)
	d.destroyAndRestore(backup)
	d.waitForActiveLeases(held)
	if code, _, stderr := run(t, d.adminEnv(), "checkout", "crowd", "--user", "early"); code != cli.ExitNoSeat || !strings.Contains(stderr, "restored from a backup") {
		t.Errorf("a checkout during the restore fence: %d %s", code, stderr)
	}

	for _, n := range slices.Clone(d.Nodes) {
		d.upgrade(n, next)
		d.waitForActiveLeases(held)
	}
	eventually(t, "the log version to rise", func() error {
		if st, err := d.status(); err != nil || st.LogVersion != nextLogVersion {
			return fmt.Errorf("%d, %v", st.GetLogVersion(), err)
		}
		return nil
	})
	d.waitForActiveLeases(held)
	stopHolders()
	for user, l := range held.held {
		if !l.Valid() {
			t.Errorf("%s lost its seat: %s", user, l.Reason())
		}
	}
	if st, err := d.status(); err != nil || int(inUse(st, "crowd")) != len(held.held) || len(held.held) != drillHolders {
		t.Errorf("%d seats in use, %d held, %v", inUse(st, "crowd"), len(held.held), err)
	}
	t.Logf("%d checkouts and check-ins by short-lived clients", passing.operations.Load())
}

// startDrill starts the cluster. If SEATKEEPER_DRILL_BINARY is set, the nodes run that program, for example one that
// was installed from a package.
func startDrill(t *testing.T) *drill {
	t.Helper()
	binary := cmp.Or(os.Getenv("SEATKEEPER_DRILL_BINARY"), programUnderTest(t))
	d := &drill{startCluster(t, withManualTLS(), withBinary(binary), withoutWaiting()), t}
	d.bootstrap()
	return d
}

// bootstrap creates the first admin token of a cluster that has none.
func (d *drill) bootstrap() {
	d.t.Helper()
	eventually(d.t, "a leader that requires access tokens", func() error {
		if code, _, stderr := run(d.t, d.envWithToken(""), "leases"); code != cli.ExitNotAllowed || !strings.Contains(stderr, "acl bootstrap") {
			return fmt.Errorf("%d %s", code, stderr)
		}
		return nil
	})
	d.bootstrapACL(d.t)
	d.waitForVoters(d.t)
}

// status returns the cluster's status from the leader.
func (d *drill) status() (*pb.StatusResponse, error) {
	code, out, stderr := run(d.t, d.adminEnv(), "status", "-o", "json")
	if code != cli.ExitOK {
		return nil, errors.New(stderr)
	}
	st := &pb.StatusResponse{}
	mustJSON(d.t, out, st)
	return st, nil
}

// waitForActiveLeases waits until the cluster lists an active lease for every holder, with the lease ID and the fencing
// token that the client has.
func (d *drill) waitForActiveLeases(c *workload) {
	d.t.Helper()
	eventually(d.t, "heartbeats from all holders", func() error {
		code, out, stderr := run(d.t, d.adminEnv(), "leases", "-o", "json")
		if code != cli.ExitOK {
			return errors.New(stderr)
		}
		var list pb.LeasesResponse
		mustJSON(d.t, out, &list)
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.held) != drillHolders {
			return fmt.Errorf("%d hold seats", len(c.held))
		}
		for user, l := range c.held {
			at := slices.IndexFunc(list.Leases, func(x *pb.LeaseEntry) bool { return x.User == user })
			if at < 0 || list.Leases[at].State != lease.Active.String() {
				return fmt.Errorf("%s is not active: %v", user, list.Leases)
			}
			if x := list.Leases[at]; x.Id != uint64(l.Ref().ID) || x.FencingToken != uint64(l.Ref().Token) || !l.Valid() {
				return fmt.Errorf("%s holds %v, but the cluster lists %v", user, l.Ref(), x)
			}
		}
		return nil
	})
}

// startClient creates a client with its own access token, and runs act in a goroutine.
func (d *drill) startClient(wg *sync.WaitGroup, c *workload, user string, act func(string, *client.Session)) {
	d.t.Helper()
	cl, err := cli.NewClient(d.clientSettings(d.newToken(d.t, "--role", "client", "--description", user)), waitTimeout)
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() {
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = cl.Close(ended)
	})
	session, err := cl.OpenSession(d.t.Context(), client.SessionConfig{Principal: lease.Principal{User: user, Host: user + "-ws"}})
	if err != nil {
		d.t.Fatal(err)
	}
	wg.Go(func() { act(user, session) })
}

// cycleAsGuest repeatedly checks a seat out and in, and holds no seat when it returns. It records each seat in the other
// workload, host, so that the test detects a seat that is granted to clients of both workloads at once.
func (c *workload) cycleAsGuest(host *workload, user string, s *client.Session) {
	c.repeatUntilStopped(func() {
		l := host.tryCheckout(user, s, 1)
		if l == nil {
			return
		}
		host.recordCheckin(user, l)
		if !host.failed(user, "checkin", l.CheckIn(c.t.Context())) {
			c.operations.Add(1)
		}
	})
}

// loseAndReplace follows "Replace a node" in docs/operate/membership.md.
func (d *drill) loseAndReplace() {
	d.t.Helper()
	leader := d.waitForVoters(d.t)
	lost := d.Nodes[0]
	if lost == leader {
		lost = d.Nodes[1]
	}
	lost.Kill()
	fresh := d.addNode(d.t, "node-4")
	eventually(d.t, "the new node to be ready", func() error {
		if !strings.Contains(d.logOf(fresh), "ready") {
			return errors.New(fresh.LastLog())
		}
		return nil
	})
	d.mustSucceed(d.t, "operator", "raft", "replace-peer", lost.Name, fresh.Name)
	d.Nodes = withoutNode(d.Nodes, lost)
	for _, n := range d.Nodes { // update the join lists, so that a restarted node finds the current members
		editNodeConfig(d.t, n, func(c *config.Config) {
			c.Join = nil
			for _, other := range withoutNode(d.Nodes, n) {
				c.Join = append(c.Join, other.Gossip)
			}
		})
	}
	d.connect(d.t)
	d.waitForVoters(d.t)
}

// rotateCertificates gives every node a new certificate.
func (d *drill) rotateCertificates() {
	d.t.Helper()
	for _, n := range d.Nodes {
		before := d.certificateSerial(n)
		d.replaceCertificate(n)
		d.chownCertificates(n)
		n.Signal(syscall.SIGHUP)
		eventually(d.t, n.Name+" to show its new certificate", func() error {
			if now := d.certificateSerial(n); now == before {
				return errors.New("it still shows " + now)
			}
			return nil
		})
	}
}

// rotateGossipKey adds a new key, makes it the primary key, and removes the old key.
func (d *drill) rotateGossipKey() {
	d.t.Helper()
	old := loadConfig(d.t, d.Nodes[0].Config).Gossip.Key
	fresh, err := dev.NewGossipKey()
	if err != nil {
		d.t.Fatal(err)
	}
	for _, keys := range [][]string{{old, fresh}, {fresh, old}, {fresh}} {
		for _, n := range d.Nodes {
			editNodeConfig(d.t, n, func(c *config.Config) { c.Gossip.Key, c.Gossip.Keys = "", keys })
			heard := strings.Count(d.logOf(n), "config reloaded")
			n.Signal(syscall.SIGHUP)
			eventually(d.t, n.Name+" to reload the keys", func() error {
				if strings.Count(d.logOf(n), "config reloaded") == heard {
					return errors.New("its log shows no reload")
				}
				return nil
			})
		}
	}
	eventually(d.t, "the cluster to be healthy with only the new key", func() error {
		code, out, stderr := run(d.t, d.adminEnv(), "operator", "autopilot", "state", "-o", "json")
		var state pb.AutopilotStateResponse
		if code != cli.ExitOK {
			return errors.New(stderr)
		}
		if mustJSON(d.t, out, &state); !state.Healthy || state.FailureTolerance != 1 {
			return fmt.Errorf("%v", &state)
		}
		return nil
	})
}

func (d *drill) logOf(n *dev.Node) string {
	d.t.Helper()
	text, err := os.ReadFile(n.LogPath())
	if err != nil {
		d.t.Fatal(err)
	}
	return string(text)
}

// destroyAndRestore kills every node and deletes its data, then starts a new cluster and restores the backup into it.
func (d *drill) destroyAndRestore(backup string) {
	d.t.Helper()
	for _, n := range d.Nodes {
		n.Kill()
	}
	for _, n := range d.Nodes {
		if err := os.RemoveAll(n.Dir); err != nil {
			d.t.Fatal(err)
		}
	}
	for _, n := range d.Nodes {
		if err := n.Start(); err != nil {
			d.t.Fatal(err)
		}
	}
	before := d.adminEnv()
	d.bootstrap()
	d.mustSucceed(d.t, "snapshot", "restore", "--yes", "--force-cluster-id", backup)
	runExpecting(d.t, cli.ExitOK, before, "token", "list") // the access tokens in the backup are valid again
}

// upgrade restarts a node with the binary of a simulated next release and waits until it has caught up.
func (d *drill) upgrade(n *dev.Node, next string) {
	d.t.Helper()
	d.installNextBuild(n, next)
	n.Signal(cli.TerminateSignal)
	<-n.Exited
	if code := n.Cmd.ProcessState.ExitCode(); code != cli.ExitOK {
		d.t.Errorf("%s stops with %d: %s", n.Name, code, n.LastLog())
	}
	if err := n.Start(); err != nil {
		d.t.Fatal(err)
	}
	eventually(d.t, n.Name+" is back with the next build", func() error {
		code, out, stderr := run(d.t, d.adminEnv(), "operator", "upgrade", "-o", "json")
		if code != cli.ExitOK {
			return errors.New(stderr)
		}
		if !json.Valid([]byte(out)) {
			return errors.New(out)
		}
		st, err := d.status()
		if err != nil {
			return err
		}
		for _, x := range st.Nodes {
			if strings.HasPrefix(x.Id, n.Name+"-") && x.Version == "next" && x.AppliedIndex+100 > st.RaftIndex {
				return nil
			}
		}
		return fmt.Errorf("%v", st.Nodes)
	})
	d.waitForVoters(d.t)
}

// drillMachinesDir contains a Debian root directory with the installed package for each node of TestRunbookDrill. If the variable
// is empty, the nodes run directly on the host.
var drillMachinesDir = os.Getenv("SEATKEEPER_DRILL_MACHINES")

// buildNextPackage repacks the installed Debian package with another binary and a higher version, and returns its path.
func buildNextPackage(t *testing.T, binary string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "files")
	mustExec(t, "dpkg-deb", "-R", os.Getenv("SEATKEEPER_DRILL_PACKAGE"), dir)
	mustExec(t, "cp", binary, filepath.Join(dir, "usr/bin/seatkeeper"))
	mustExec(t, "rm", filepath.Join(dir, "DEBIAN/md5sums"))
	control := filepath.Join(dir, "DEBIAN/control")
	text, err := os.ReadFile(control)
	if err == nil {
		err = os.WriteFile(control, regexp.MustCompile(`(?m)^Version: .*$`).ReplaceAll(text, []byte("$0+next")), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(t.TempDir(), "next.deb")
	mustExec(t, "dpkg-deb", "-Znone", "-b", dir, out)
	return out
}

// installNextBuild installs a simulated next release on a node's machine. The node keeps running the old build until it restarts.
func (d *drill) installNextBuild(n *dev.Node, next string) {
	d.t.Helper()
	if drillMachinesDir == "" {
		n.Binary = next
		return
	}
	root := filepath.Join(drillMachinesDir, n.Name)
	mustExec(d.t, "cp", next, filepath.Join(root, "tmp/next.deb"))
	mustExec(d.t, "chroot", root, "dpkg", "--install", "/tmp/next.deb")
}

// chownCertificates gives ownership of the certificate files to the node's system user.
func (d *drill) chownCertificates(n *dev.Node) {
	d.t.Helper()
	if drillMachinesDir != "" {
		mustExec(d.t, "chown", "-R", "--reference", filepath.Join(drillMachinesDir, n.Name, "var/lib/seatkeeper"), d.pki)
	}
}
