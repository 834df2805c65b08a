//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A testCluster is a cluster of real server processes. Each node has its own loopback address, config file and data directory.
// Tests reach the cluster over sockets, as users do.
type testCluster struct {
	*dev.Cluster
	t         testing.TB
	options   clusterOptions
	addresses *addressBlock

	// pki is the directory of ca.pem and ca-key.pem. It and the access tokens are empty for a cluster without TLS and
	// authentication.
	pki                     string
	adminToken, clientToken string

	// conn authenticates with the admin token, and clientConn with a client's access token. As an exception, calls to conn.Seats
	// go through clientConn.
	conn, clientConn *cli.Conn
	adminHTTP        *http.Client
}

// clusterKind says how the nodes of a test cluster are set up.
type clusterKind int

const (
	kindInit clusterKind = iota
	kindManualTLS
	kindPlain
)

type clusterOptions struct {
	kind        clusterKind
	nodes       int
	binary, dir string
	features    []dev.SampleFeature
	changes     []func(*config.Config)
	noWait      bool
}

type clusterOption func(*clusterOptions)

// withFeatures installs a license with these features, and makes the cluster trust its vendor.
func withFeatures(features ...dev.SampleFeature) clusterOption {
	return func(o *clusterOptions) { o.features = append(o.features, features...) }
}

func withNodes(count int) clusterOption {
	return func(o *clusterOptions) { o.nodes = count }
}

// withConfig changes the config of every node before its first start, including the nodes that are added later.
func withConfig(change func(*config.Config)) clusterOption {
	return func(o *clusterOptions) { o.changes = append(o.changes, change) }
}

// plain turns TLS and access tokens off, and writes the config files without "seatkeeper init" and "seatkeeper join". Use it only
// for tests that cannot work with the secure default setup.
func plain() clusterOption {
	return func(o *clusterOptions) { o.kind = kindPlain }
}

// plainIn is like plain, but uses a directory that may have the files of an earlier plain cluster.
func plainIn(dir string) clusterOption {
	return func(o *clusterOptions) { o.kind, o.dir = kindPlain, dir }
}

// withManualTLS writes the config files without "seatkeeper init" and "seatkeeper join", and gives each node certificate files
// from "seatkeeper tls". Clients need an access token and a client certificate. The helpers use the certificate of the user ann.
func withManualTLS() clusterOption {
	return func(o *clusterOptions) { o.kind = kindManualTLS }
}

// withoutWaiting makes startCluster return as soon as the servers have started. If the test also uses withManualTLS, it must
// create the first access token itself.
func withoutWaiting() clusterOption {
	return func(o *clusterOptions) { o.noWait = true }
}

// startCluster starts a cluster and waits until it is ready. By default, the cluster has three nodes from "seatkeeper init" and
// "seatkeeper join", so it requires TLS and access tokens. It is stopped when the test ends.
func startCluster(t testing.TB, options ...clusterOption) *testCluster {
	t.Helper()
	o := clusterOptions{nodes: 3, binary: programUnderTest(t), dir: t.TempDir()}
	for _, apply := range options {
		apply(&o)
	}
	s := &testCluster{Cluster: &dev.Cluster{Dir: o.dir}, t: t, options: o, addresses: reserveAddresses(t)}
	t.Cleanup(s.shutDown)
	if err := s.MakeVendor(); err != nil {
		t.Fatal(err)
	}
	for i := range o.nodes {
		s.Nodes = append(s.Nodes, s.newNode(fmt.Sprint("node-", i+1)))
	}
	s.create(t)
	if len(o.features) > 0 {
		s.installLicense(t, o.features...)
	}
	return s
}

// newNode chooses the address and the paths of a node.
func (s *testCluster) newNode(name string) *dev.Node {
	ip := s.addresses.nextIP()
	n := &dev.Node{Name: name, Binary: s.options.binary, API: hostPort(ip, nodePort), Raft: hostPort(ip, nodePort+1), Gossip: hostPort(ip, nodePort+2)}
	if s.options.kind == kindInit { // "seatkeeper init" and "seatkeeper join" write more files next to the config file
		n.Dir, n.Config = filepath.Join(s.Dir, name, "data"), filepath.Join(s.Dir, name, "seatkeeper.yaml")
	} else {
		n.Dir, n.Config = filepath.Join(s.Dir, name), filepath.Join(s.Dir, name+".yaml")
	}
	return n
}

// create sets up and starts the nodes, and creates the access tokens.
func (s *testCluster) create(t testing.TB) {
	t.Helper()
	if s.options.kind == kindInit {
		s.initAndJoin(t)
	} else {
		s.startByHand(t)
	}
	if s.options.noWait {
		return
	}
	if s.options.kind == kindManualTLS {
		s.bootstrapACL(t)
	}
	s.connect(t)
	s.waitReady(t)
	if s.options.kind != kindPlain {
		s.clientToken = s.newToken(t, "--role", "client", "--all-tenants")
		s.connect(t)
	}
}

func (s *testCluster) initAndJoin(t testing.TB) {
	t.Helper()
	first := s.Nodes[0]
	joinToken := joinTokenText.FindString(s.setUpAndStart(t, first, "init", "--voters", strconv.Itoa(len(s.Nodes))))
	s.pki = filepath.Dir(first.Config)
	s.adminToken = loadConfig(t, filepath.Join(s.pki, "admin.yaml")).Client.Token
	for _, n := range s.Nodes[1:] {
		s.join(t, n, joinToken)
	}
}

func (s *testCluster) join(t testing.TB, n *dev.Node, joinToken string) {
	t.Helper()
	s.setUpAndStart(t, n, "join", joinToken, "--timeout", waitTimeout.String())
}

// setUpAndStart runs "seatkeeper init" or "seatkeeper join" for a node, and starts the node. It returns the command's output.
func (s *testCluster) setUpAndStart(t testing.TB, n *dev.Node, args ...string) string {
	t.Helper()
	args = append(args, "--config", n.Config, "--data-dir", n.Dir, "--name", n.Name, "--advertise", ipOf(n), "--port", strconv.Itoa(nodePort))
	cmd := exec.CommandContext(t.Context(), n.Binary, args...)
	cmd.Env = dev.WithoutSettings(os.Environ())
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("seatkeeper %s for %s: %v\n%s", args[0], n.Name, err, out)
	}
	s.adaptConfig(t, n, func(c *config.Config) {
		// All nodes share one machine, and "seatkeeper join" would give each of them the first node's backup directory.
		c.Backups.Dir = filepath.Join(n.Dir, "backups")
	})
	startNode(t, n)
	return string(out)
}

// startByHand sets up and starts the nodes without "seatkeeper init" and "seatkeeper join".
func (s *testCluster) startByHand(t testing.TB) {
	t.Helper()
	// NewCluster writes the cluster's name and gossip key, unless the directory already has them.
	if _, err := dev.NewCluster(s.options.binary, s.Dir, len(s.Nodes), nodePort); err != nil {
		t.Fatal(err)
	}
	if s.options.kind == kindManualTLS {
		s.pki = filepath.Join(s.Dir, "pki")
		s.runTLSCommand(t, "ca", "create")
		s.runTLSCommand(t, "cert", "create", "ann", "--client")
	}
	for _, n := range s.Nodes {
		s.configureByHand(t, n)
	}
	for _, n := range s.Nodes {
		startNode(t, n)
	}
}

func (s *testCluster) configureByHand(t testing.TB, n *dev.Node) {
	t.Helper()
	read := func(name string) string { return strings.TrimSpace(string(readAll(t, filepath.Join(s.Dir, name)))) }
	if err := s.WriteNodeConfig(n, read("cluster.name"), read("gossip.key")); err != nil {
		t.Fatal(err)
	}
	s.adaptConfig(t, n, func(c *config.Config) {
		if s.options.kind == kindManualTLS {
			s.runTLSCommand(t, "cert", "create", n.Name, "--host", ipOf(n))
			c.Insecure = false
			c.TLS.Cert, c.TLS.Key = s.certificateFiles(n.Name)
			c.TLS.CA, c.TLS.ClientCerts, c.ACL.Required = s.caFile(), config.ClientCertsRequired, true
		}
	})
}

// adaptConfig applies change to a new node's config, and then the changes that the test passed to withConfig.
func (s *testCluster) adaptConfig(t testing.TB, n *dev.Node, change func(*config.Config)) {
	t.Helper()
	editNodeConfig(t, n, func(c *config.Config) {
		change(c)
		for _, change := range s.options.changes {
			change(c)
		}
	})
}

// addNode starts a node with a new name, a new address and an empty data directory. It does not wait until the node is a member.
func (s *testCluster) addNode(t testing.TB, name string) *dev.Node {
	t.Helper()
	n := s.newNode(name)
	if s.options.kind == kindInit {
		s.join(t, n, s.newToken(t, "--role", "join"))
	} else {
		s.configureByHand(t, n)
		startNode(t, n)
	}
	s.Nodes = append(s.Nodes, n)
	return n
}

// replaceWithNewCluster destroys the cluster, and creates an empty one on the same machines. Only the CA stays the same.
func (s *testCluster) replaceWithNewCluster(t testing.TB) {
	t.Helper()
	s.killAll()
	for _, n := range s.Nodes {
		if err := errors.Join(os.RemoveAll(n.Dir), os.Remove(n.Config)); err != nil {
			t.Fatal(err)
		}
	}
	s.create(t)
}

// bootstrapACL creates the first admin token of a cluster that was not set up by "seatkeeper init".
func (s *testCluster) bootstrapACL(t testing.TB) {
	t.Helper()
	eventually(t, "the first access token", func() error {
		args := []string{"acl", "bootstrap"}
		if s.options.kind == kindManualTLS {
			cert, key := s.certificateFiles(s.Nodes[0].Name)
			args = append(args, "--client-cert", cert, "--client-key", key)
		}
		code, out, stderr := run(t, s.envWithToken(""), args...)
		if code != cli.ExitOK {
			return errors.New(stderr)
		}
		s.adminToken = strings.TrimSpace(out)
		return nil
	})
	s.connect(t)
}

// waitReady waits until all nodes are voters, and the cluster uses the newest version of the Raft log format that they support.
func (s *testCluster) waitReady(t testing.TB) {
	t.Helper()
	s.waitForVoters(t)
	eventually(t, "the newest log version", func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err == nil && slices.ContainsFunc(st.Nodes, func(n *pb.NodeStatus) bool { return n.LogVersion > st.LogVersion }) {
			err = fmt.Errorf("log version %d with the nodes %v", st.LogVersion, st.Nodes)
		}
		return err
	})
}

// waitForVoters waits until all nodes are reachable voters and one is the leader, and returns the leader.
func (s *testCluster) waitForVoters(t testing.TB) (leader *dev.Node) {
	t.Helper()
	eventually(t, "a leader with all nodes as voters", func() error {
		for _, n := range s.Nodes {
			if dev.IsClosed(n.Exited) {
				t.Fatalf("%s has exited: %s", n.Name, n.LastLog())
			}
		}
		st, err := s.StatusNow(t.Context(), s.conn)
		if err != nil {
			return err
		}
		voters := 0
		for _, n := range st.Nodes {
			if n.Role == "leader" || n.Role == "follower" {
				voters++
			}
		}
		if leader = s.Node(st.Leader); leader == nil || voters != len(s.Nodes) {
			return fmt.Errorf("the nodes are %v", st.Nodes)
		}
		return nil
	})
	return leader
}

// killAll kills all servers at once, as a power failure does.
func (s *testCluster) killAll() {
	for _, n := range s.Nodes {
		n.Signal(os.Kill)
	}
	for _, n := range s.Nodes {
		<-n.Exited
	}
}

func (s *testCluster) shutDown() {
	s.disconnect()
	if err := s.Stop(); err != nil {
		s.t.Error(err)
	}
	if !s.t.Failed() {
		return
	}
	for _, n := range s.Nodes {
		log, _ := os.ReadFile(n.LogPath())
		var told []string
		for line := range strings.Lines(string(log)) {
			if !strings.Contains(line, "failed to ") { // skip the repeated errors about a peer that is down
				told = append(told, line)
			}
		}
		s.t.Logf("log of %s:\n%s", n.Name, strings.Join(told[max(0, len(told)-50):], ""))
	}
}

func loadConfig(t testing.TB, file string) *config.Config {
	t.Helper()
	l, err := config.Load(file, clitest.NoEnv, nil)
	if err != nil {
		t.Fatal(err)
	}
	return &l.Config
}

// editNodeConfig changes the config file of a node. It writes only the settings that differ from the defaults, so that the last
// release can read the file.
func editNodeConfig(t testing.TB, n *dev.Node, change func(*config.Config)) {
	t.Helper()
	c := loadConfig(t, n.Config)
	change(c)
	text, err := yaml.Marshal(withoutDefaults(settingsOf(t, *c), settingsOf(t, config.Default())))
	if err == nil {
		err = os.WriteFile(n.Config, text, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func settingsOf(t testing.TB, c config.Config) (settings map[string]any) {
	t.Helper()
	text, err := yaml.Marshal(c)
	if err == nil {
		err = yaml.Unmarshal(text, &settings)
	}
	if err != nil {
		t.Fatal(err)
	}
	return settings
}

func withoutDefaults(settings, defaults map[string]any) map[string]any {
	for key, value := range settings {
		if reflect.DeepEqual(value, defaults[key]) {
			delete(settings, key)
		} else if section, ok := value.(map[string]any); ok {
			sectionDefaults, _ := defaults[key].(map[string]any)
			settings[key] = withoutDefaults(section, sectionDefaults)
		}
	}
	return settings
}

// runTLSCommand runs a subcommand of "seatkeeper tls" in the directory of the cluster's CA.
func (s *testCluster) runTLSCommand(t testing.TB, args ...string) {
	t.Helper()
	runExpecting(t, cli.ExitOK, nil, slices.Concat([]string{"tls"}, args, []string{"--dir", s.pki})...)
}

func (s *testCluster) caFile() string { return filepath.Join(s.pki, "ca.pem") }

// certificateFiles returns the files that "seatkeeper tls cert create" writes for a name.
func (s *testCluster) certificateFiles(name string) (cert, key string) {
	return filepath.Join(s.pki, name+".pem"), filepath.Join(s.pki, name+"-key.pem")
}

func startNode(t testing.TB, n *dev.Node) {
	t.Helper()
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
}

func stopNode(n *dev.Node) {
	n.Signal(cli.TerminateSignal)
	<-n.Exited
}

func withoutNode(list []*dev.Node, n *dev.Node) (out []*dev.Node) {
	for _, x := range list {
		if x != n {
			out = append(out, x)
		}
	}
	return out
}

// nodesLeaderLast returns the nodes in the order of a rolling upgrade: the followers first, and then the leader.
func (s *testCluster) nodesLeaderLast(t *testing.T) []*dev.Node {
	t.Helper()
	leader := s.leader(t)
	return append(withoutNode(s.Nodes, leader), leader)
}

// withLogs makes the nodes write an audit log and a FlexNet debug log.
func withLogs() clusterOption {
	return withConfig(func(c *config.Config) { c.Audit.File, c.DebugLog = c.DataDir+".jsonl", "flexnet" })
}

func auditFile(n *dev.Node) string { return n.Dir + ".jsonl" }

// withFrequentSnapshots makes the nodes take snapshots as often as possible.
func withFrequentSnapshots() clusterOption {
	return withConfig(func(c *config.Config) { c.Snapshots.Entries = config.MinSnapshotEntries })
}
