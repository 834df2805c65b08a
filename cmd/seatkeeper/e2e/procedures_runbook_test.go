//go:build linux

package e2e

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var runRunbook = flag.Bool("runbook", false, "boot hosts with systemd on the network of deploy/drill.sh, as make test-runbook does")

// drillProfile has a grace period that outlasts the time during which TestRunbookDrill's cluster is down.
var drillProfile = lease.Profile{Lifespan: 6 * time.Second, Grace: 10 * time.Minute}

// drillHolders is the number of clients that hold a seat throughout TestRunbookDrill.
const drillHolders = 4

// A drill is a site whose hosts run Debian with systemd. The test itself runs on the site's network. testdata/systemd has the
// commands that control the hosts.
type drill struct{ *site }

// startDrill boots new hosts, and installs the package on them.
func startDrill(t *testing.T, hosts ...int) *drill {
	t.Helper()
	if !*runRunbook {
		t.Skip("needs hosts with systemd: make test-runbook runs it")
	}
	d := &drill{&site{t: t, dir: "/mnt", pid: 1}}
	for _, host := range hosts {
		d.sh(fmt.Sprint("host install ", host))
	}
	return d
}

// shutDown turns the hosts off. If the test has failed, it first logs the end of their journals.
func (d *drill) shutDown(hosts ...int) {
	for _, host := range hosts {
		if d.t.Failed() {
			journal, _ := d.try(onMachines("journalctl --lines 30", host))
			d.t.Logf("node-%d:\n%s", host, journal)
		}
		d.sh(fmt.Sprint("host power-cut ", host))
	}
}

// This test runs the manual's operating procedures on one cluster under client load. It replaces a failed node, rotates
// the certificates and the gossip key, crashes a server and all hosts, destroys and restores the cluster, and upgrades the
// nodes one by one to a build with an additional log command. Long-running clients must keep their leases, and no seat may
// have two holders. The only errors that clients may see are that no seat is free or that they should retry later.
func TestRunbookDrill(t *testing.T) {
	d := startDrill(t, 1, 2, 3, 4)
	defer d.shutDown(1, 2, 3, 4)
	d.initAndJoin(unsharedFeature("crowd", workloadSeats, drillProfile))
	d.waitUntilHealthy(3)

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

	hosts := []int{1, 3, 4}
	underLoad := func(name string, do func()) {
		d.step(name, do)
		d.waitUntilHealthy(3)
		passing.waitForOperations(t, 50)
	}
	underLoad("replace a node", func() {
		d.sh("host power-cut 2")
		d.replaceNode(2)
	})
	underLoad("rotate the certificates", func() { d.rotateCertificates(hosts) })
	underLoad("rotate the gossip key", func() { d.rotateGossipKey(hosts) })
	underLoad("restart after a crash", func() { d.crashServer(3) })
	underLoad("no restart after a configuration error", func() { d.breakConfig(3) })

	// Stop the clients that keep checking seats out and in, because the backup would miss their later checkouts.
	stopPassers()
	d.step("power failure", func() {
		d.sh("host power-cut 1 3 4; host boot 1 3 4")
		d.checkServing(3)
	})
	d.step("destroy and restore", d.destroyAndRestore)
	d.waitForActiveLeases(held)
	d.fails(asClient("seatkeeper checkout crowd --user early"), "restored from a backup")

	for _, host := range hosts {
		d.step(fmt.Sprint("upgrade node-", host), func() { d.upgrade(host) })
		d.waitForActiveLeases(held)
	}
	eventually(t, "the log version to rise", func() error {
		if st, err := d.status(); err != nil || st.LogVersion != nextLogVersion {
			return fmt.Errorf("%d, %v", st.GetLogVersion(), err)
		}
		return nil
	})
	d.waitForActiveLeases(held)
	d.checkSeatKept()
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

	d.sh(onMachines("dpkg --remove seatkeeper; test -e /var/lib/seatkeeper/raft.db", 4))
	d.fails(onMachines("systemctl is-active seatkeeper", 4), "inactive")
}

// status returns the cluster's status from the leader.
func (d *drill) status() (*pb.StatusResponse, error) {
	out, err := d.try("seatkeeper status -o json 2>/dev/null")
	if err != nil {
		return nil, err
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
		out, err := d.try("seatkeeper leases -o json")
		if err != nil {
			return err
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
	token := strings.TrimSpace(d.sh("seatkeeper token create --role client --description " + user + " 2>/dev/null"))
	addresses := strings.TrimSpace(d.sh("echo $SEATKEEPER_ADDR"))
	cl, err := cli.NewClient(config.Client{Addr: addresses, CACert: "/mnt/admin/ca.pem", Token: token}, waitTimeout)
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

// reload changes a node's files with a script, and waits until the node has reloaded them.
func (d *drill) reload(host int, script string) {
	d.t.Helper()
	const reloaded = "config reloaded"
	journal := onMachines("journalctl --unit seatkeeper", host)
	before := strings.Count(d.sh(journal), reloaded)
	d.sh(onMachines(script+"; systemctl reload seatkeeper", host))
	d.waitForCount(journal, reloaded, before+1)
}

// rotateCertificates gives every node a certificate file, and then renews that certificate.
func (d *drill) rotateCertificates(hosts []int) {
	d.t.Helper()
	for _, host := range hosts {
		name := fmt.Sprint("node-", host)
		d.useOwnCertificate(host)
		d.waitUntilHealthy(3)
		d.sh("seatkeeper tls cert renew --dir pki " + name + "\n" + copyPair("pki/"+name, name))
		d.sh(onMachines("systemctl reload seatkeeper", host))
		renewed := certs.ReadCertificates("/mnt/admin/pki/" + name + ".pem")[0]
		node := &nodeHost{t: d.t, dir: "/mnt/admin", ip: fmt.Sprint("10.9.0.", host), port: config.APIPort}
		eventually(d.t, name+" to present its new certificate", func() error {
			if !node.certificate().Equal(renewed) {
				return errNotYet
			}
			return nil
		})
	}
}

// rotateGossipKey adds a new key, makes it the primary key, and removes the old key.
func (d *drill) rotateGossipKey(hosts []int) {
	d.t.Helper()
	old := loadConfig(d.t, "/mnt/node-1/etc/seatkeeper.yaml").Gossip.Key
	fresh, err := dev.NewGossipKey()
	if err != nil {
		d.t.Fatal(err)
	}
	for _, keys := range []string{old + ", " + fresh, fresh + ", " + old, fresh} {
		for _, host := range hosts {
			d.reload(host, editConfig(`/^gossip/,/^[a-z]/s|^  keys\\?:.*|  keys: [`+keys+`]|`))
		}
	}
	d.succeeds(onMachines("cat "+nodeConfig, hosts[0]), "keys: ["+fresh+"]")
}

// crashServer kills a server, and waits until systemd has restarted it.
func (d *drill) crashServer(host int) {
	d.t.Helper()
	d.sh(onMachines("systemctl kill --signal KILL seatkeeper", host))
	d.waitForOutput(onMachines("systemctl show seatkeeper", host), "NRestarts=1\n", "SubState=running\n")
}

// breakConfig checks that systemd gives up on a server with an invalid configuration, and then fixes the configuration.
func (d *drill) breakConfig(host int) {
	d.t.Helper()
	d.fails(onMachines("echo 'mistake: 1' >>"+nodeConfig+restartNode, host))
	d.succeeds(onMachines("systemctl show seatkeeper", host), "ExecMainStatus=78\n", "SubState=failed\n")
	d.sh(onMachines(editConfig("/^mistake/d")+restartNode, host))
}

// destroyAndRestore takes a backup and reinstalls every host. It then creates a new cluster with the old CA, and restores the
// backup into it.
func (d *drill) destroyAndRestore() {
	d.t.Helper()
	d.sh("seatkeeper snapshot save cluster.snap; host destroy 1 3 4")
	d.sh("host install 1 3 4")
	token := joinTokenText.FindString(d.sh(onMachines("cp /mnt/admin/ca.pem /mnt/admin/ca-key.pem /etc/seatkeeper; seatkeeper init", 1)))
	d.sh(onMachines("seatkeeper join "+token, 3, 4))
	d.waitForOutput(onMachines(autopilotState, 1), "Healthy: true\nFailure Tolerance: 1")
	d.sh(onMachines("seatkeeper snapshot restore /mnt/admin/cluster.snap --force-cluster-id --yes", 1))
	d.waitUntilHealthy(3) // this uses the old admin token, which is in the backup
}

// upgrade installs the package of a simulated next release on a host, restarts the node, and waits until it has caught up.
func (d *drill) upgrade(host int) {
	d.t.Helper()
	mainPID := onMachines("systemctl show --property MainPID seatkeeper", host)
	before := d.sh(mainPID)
	d.sh(onMachines("dpkg --install /mnt/admin/next.deb", host))
	d.succeeds(mainPID, before) // the package leaves the old process running
	d.sh(onMachines("systemctl stop seatkeeper", host))
	d.succeeds(onMachines("systemctl show seatkeeper", host), "ExecMainStatus=0\n", "\nResult=success\n")
	d.sh(onMachines("systemctl start seatkeeper", host))
	eventually(d.t, "the node to return with the next build", func() error {
		st, err := d.status()
		if err != nil {
			return err
		}
		for _, n := range st.Nodes {
			if strings.HasPrefix(n.Id, fmt.Sprintf("node-%d-", host)) && n.Version == "next" && n.AppliedIndex+100 > st.RaftIndex {
				return nil
			}
		}
		return fmt.Errorf("%v", st.Nodes)
	})
	d.sh("seatkeeper operator upgrade")
	d.waitUntilHealthy(3)
}
