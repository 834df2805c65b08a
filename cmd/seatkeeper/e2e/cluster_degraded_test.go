//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// An apiFirewall stands in front of a node's API port.
type apiFirewall struct {
	port net.Listener
	link *faultyLink
}

// putBehindFirewall restarts a follower behind a firewall, and makes it the leader.
func (s *testCluster) putBehindFirewall(t *testing.T) (*dev.Node, apiFirewall) {
	n := s.follower(t)
	stopNode(n)
	inside := hostPort(ipOf(n), nodePort+10)
	editNodeConfig(t, n, func(c *config.Config) { c.API.Bind, c.API.Advertise = inside, n.API })
	port, err := net.Listen("tcp", n.API)
	if err != nil {
		t.Fatal(err)
	}
	f := apiFirewall{port, &faultyLink{}}
	t.Cleanup(f.rejectAll)
	go f.link.accept(port, inside)
	s.startAsLeader(t, n)
	s.waitForVoters(t)
	return n, f
}

func (f apiFirewall) rejectNew() { f.port.Close() }
func (f apiFirewall) dropAll()   { f.link.cutConnections() }

func (f apiFirewall) rejectAll() {
	f.rejectNew()
	f.link.close()
}

func behindFirewall(fault func(apiFirewall)) func(*testing.T, *testCluster) (*dev.Node, func()) {
	return func(t *testing.T, s *testCluster) (*dev.Node, func()) {
		n, f := s.putBehindFirewall(t)
		return n, func() { fault(f) }
	}
}

const noDescriptors = "no file descriptors"

// alarmsAbout returns the kinds of alarms that may report one of the apiFaults.
func alarmsAbout(fault string) []string {
	if fault == noDescriptors { // the node may be unable to accept the next leader's connections, and then cannot report its fault
		return []string{cluster.FaultSlowAPI, alarms.NodeLost}
	}
	return []string{cluster.FaultSlowAPI}
}

// apiFaults prepare a fault of the leader that leaves Raft working. They return the leader and a function that starts the fault.
var apiFaults = map[string]func(*testing.T, *testCluster) (*dev.Node, func()){
	"closed port":               behindFirewall(apiFirewall.rejectAll),
	"closed to new connections": behindFirewall(apiFirewall.rejectNew),
	"hung port":                 behindFirewall(apiFirewall.dropAll),
	noDescriptors: func(t *testing.T, s *testCluster) (*dev.Node, func()) {
		n := s.leader(t)
		return n, func() {
			if err := unix.Prlimit(n.PID(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: 3}, nil); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(n.Kill) // a clean shutdown needs files
		}
	},
	"stopped most of the time": func(t *testing.T, s *testCluster) (*dev.Node, func()) {
		n := s.leader(t)
		return n, func() {
			go func() {
				for t.Context().Err() == nil {
					pause(n, 750*time.Millisecond)
					time.Sleep(50 * time.Millisecond)
				}
			}()
		}
	},
}

func pause(n *dev.Node, d time.Duration) {
	n.Signal(syscall.SIGSTOP)
	time.Sleep(d)
	n.Signal(syscall.SIGCONT)
}

// statusFrom returns the status that the given nodes report.
func (s *testCluster) statusFrom(t *testing.T, nodes ...*dev.Node) (*pb.StatusResponse, error) {
	conn := s.dial(t, s.adminToken, nodes...)
	defer conn.Close()
	return s.StatusNow(t.Context(), conn)
}

// checkReplacedAndNamed returns an error unless another node leads, and an alarm of one of the kinds names the node.
func (s *testCluster) checkReplacedAndNamed(t *testing.T, n *dev.Node, kinds ...string) error {
	st, err := s.statusFrom(t, withoutNode(s.Nodes, n)...)
	switch {
	case err != nil:
		return err
	case st.Leader == "" || s.Node(st.Leader) == n:
		return fmt.Errorf("the leader is %q", st.Leader)
	case !slices.ContainsFunc(st.ActiveAlarms, func(a *pb.Alarm) bool { return slices.Contains(kinds, a.Kind) && s.Node(a.Subject) == n }):
		return fmt.Errorf("the alarms are %v", st.ActiveAlarms)
	}
	return nil
}

// startHolder starts a program that holds a seat of cad, and ends if it loses the seat. It tries the nodes in the given order.
func (s *testCluster) startHolder(t *testing.T, nodes ...*dev.Node) *process {
	p := start(t, environment(s.clientEnv(nodes...)), "run", "cad", "--on-lost", "term", "--", "sh", "-c", "echo up; exec sleep 3600")
	p.line()
	return p
}

func wantStillRunning(t *testing.T, holder *process) {
	t.Helper()
	if dev.IsClosed(holder.exited) {
		t.Errorf("a running program lost its seat: %s", holder.stderr.String())
	}
}

// tryStart starts a program that tries the nodes in the given order.
func (s *testCluster) tryStart(t *testing.T, nodes ...*dev.Node) error {
	if code, _, stderr := run(t, s.clientEnv(nodes...), "run", "cad", "--", "true"); code != cli.ExitOK {
		return errors.New(stderr)
	}
	return nil
}

// startingWith returns all nodes, with the given one first.
func (s *testCluster) startingWith(n *dev.Node) []*dev.Node {
	return append([]*dev.Node{n}, withoutNode(s.Nodes, n)...)
}

func withCIProfile() clusterOption {
	return withFeatures(unsharedFeature("cad", 1000, lease.Profiles["ci"]))
}

func TestLeaderThatCannotServeHandsOverAndIsNamed(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for name, prepare := range apiFaults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startCluster(t, withCIProfile())
			n, inject := prepare(t, s)
			holder := s.startHolder(t, s.startingWith(n)...)
			inject()
			eventually(t, "another leader and an alarm", func() error { return s.checkReplacedAndNamed(t, n, alarmsAbout(name)...) })
			eventually(t, "a start", func() error { return s.tryStart(t, s.startingWith(n)...) })
			wantStillRunning(t, holder)
		})
	}
}

func TestOnlyARaftTimeoutThatASiteHasChosenIsWrittenToNewConfigs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	first := hosts[0]
	hasTimeout := func(h *nodeHost) bool {
		return strings.Contains(string(readAll(t, h.file("seatkeeper.yaml"))), "timeout:")
	}
	setUp := func(h *nodeHost, args ...string) string {
		stdout, stderr := runExpecting(t, cli.ExitOK, nil, h.setupArgs(args...)...)
		return stdout + stderr
	}
	token := joinTokenText.FindString(setUp(first, "init"))
	first.start()
	first.waitForTolerance(0)
	setUp(hosts[1], "join", token)
	if _, template, _ := run(t, nil, "config", "init", "-"); hasTimeout(first) || hasTimeout(hosts[1]) || strings.Contains(template, "\n  timeout:") {
		t.Error("init, join or config init has written the default")
	}

	first.server.signal(cli.TerminateSignal)
	first.server.exitCode()
	first.replaceInConfig("raft:\n", "raft:\n  timeout: 200ms\n")
	first.start()
	first.waitForTolerance(0)
	setUp(hosts[2], "join", token)
	if got := loadConfig(t, hosts[2].file("seatkeeper.yaml")).Raft.Timeout; got != "200ms" {
		t.Errorf("the new node has the timeout %s", got)
	}
}
