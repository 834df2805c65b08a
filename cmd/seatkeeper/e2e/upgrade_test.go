//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/operator"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// upgradeClients is enough that some are always about to take or give back.
	upgradeClients = 15
	// thisVersion of the log is what this build understands, nextVersion what comes after it does.
	thisVersion = fsm.LatestVersion
	nextVersion = thisVersion + 1
)

// nextBuild builds what comes after this version: it knows one command more.
func nextBuild(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("the next version is built from source: no go command here")
	}
	out := filepath.Join(t.TempDir(), "seatkeeper-next")
	goBuild(t, "..", "-tags", "hashicorpmetrics,nextversion", "-ldflags", "-X main.version=next", "-o", out, ".")
	return out
}

// note asks a node for the command that only the next version knows.
func note(t *testing.T, n *dev.Node) (status int, r refusalBody) {
	t.Helper()
	resp, err := http.Post("http://"+n.API+"/v1/note?text=hello", "", nil) // follows redirects
	if err != nil {
		return 0, r
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, r
	}
	if resp.StatusCode != http.StatusOK {
		_ = json.Unmarshal(body, &r)
	}
	return resp.StatusCode, r
}

// Three nodes are upgraded one after the other while clients work: none of them sees an
// error but that no seat is free, no seat is lost or issued twice. The new command is refused
// as long as one node does not know it, with the name of that node, and served afterwards.
// Then there is no way back.
func TestRollingUpgradeUnderClients(t *testing.T) {
	inFull(t)
	t.Parallel()
	next := nextBuild(t)
	s := startStory(t, unshared("crowd", crowdSeats, crowdProfile))
	c, end := s.crowdOf(t, upgradeClients)
	defer end() // also when the test has failed
	c.waitActs(t, 100)

	left, order := append([]*dev.Node(nil), s.Nodes...), s.leaderLast(t)
	for _, n := range order {
		s.upgrade(t, n, next, "next", nextVersion)
		left = without(left, n)
		c.waitActs(t, 50)
		if len(left) > 0 {
			refusedUntilUpgraded(t, n, left)
			if st := s.status(t); st.LogVersion != thisVersion {
				t.Errorf("the cluster is at log version %d while %d nodes do not understand the next", st.LogVersion, len(left))
			}
		}
	}
	eventually(t, "the log version to rise", func() error {
		if st, err := s.StatusNow(t.Context(), s.conn); err != nil || st.LogVersion != nextVersion {
			return fmt.Errorf("%d, %v", st.GetLogVersion(), err)
		}
		return nil
	})
	eventually(t, "the new command", func() error {
		if code, r := note(t, order[0]); code != http.StatusOK {
			return fmt.Errorf("%d %s", code, r.Message)
		}
		return nil
	})
	c.waitActs(t, 50)
	end()
	s.allAgree(t)
	c.checkCharges(t)
	s.showsUpgraded(t)
	s.refusesDowngrade(t, order[0], next)
	c.checkCharges(t)
	t.Logf("%d acts, %d refusals for want of a seat", c.acts.Load(), c.denied)
}

// crowdOf has clients come, go and stay until end is called.
func (s *story) crowdOf(t *testing.T, clients int) (c *crowd, end func()) {
	t.Helper()
	c = &crowd{t: t, s: s, stop: make(chan struct{}), holder: map[int]string{}, held: map[string]*client.Lease{}}
	var wg sync.WaitGroup
	for i := range clients {
		user := fmt.Sprintf("user%d", i)
		_, session := s.sdk(t, user, nil, client.SessionConfig{})
		wg.Go(func() {
			switch i % 3 {
			case 0:
				c.hold(user, session)
			case 1:
				c.renew(user, session)
			default:
				c.comeAndGo(user, session, i)
			}
		})
	}
	return c, sync.OnceFunc(func() { close(c.stop); wg.Wait() })
}

// leaderLast is the order in which nodes are upgraded.
func (s *story) leaderLast(t *testing.T) []*dev.Node {
	t.Helper()
	leader := s.leader(t)
	return append(without(s.Nodes, leader), leader)
}

// upgrade puts another build in the place of a node's, as the runbook says: stop, start,
// wait until it has what the leader has.
func (s *story) upgrade(t *testing.T, n *dev.Node, binary, version string, understands uint32) {
	t.Helper()
	n.Signal(cli.TerminateSignal)
	<-n.Exited
	if code := n.Cmd.ProcessState.ExitCode(); code != cli.ExitOK {
		t.Errorf("%s stops with %d", n.Name, code)
	}
	n.Binary = binary
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	eventually(t, n.Name+" is back", func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err != nil {
			return err
		}
		var self *pb.NodeStatus
		for _, x := range st.Nodes {
			if s.Node(x.Id) == n {
				self = x
			}
		}
		if self.GetLogVersion() != understands || self.GetVersion() != version || self.GetAppliedIndex()+100 < st.RaftIndex {
			return fmt.Errorf("%v, the leader is at %d", self, st.RaftIndex)
		}
		return nil
	})
}

// refusedUntilUpgraded asks for the new command: the answer names who is to be upgraded, and
// only those.
func refusedUntilUpgraded(t *testing.T, n *dev.Node, old []*dev.Node) {
	t.Helper()
	eventually(t, "a refusal that names who is to be upgraded", func() error {
		code, r := note(t, n)
		if code == http.StatusOK {
			t.Fatalf("a command that %s does not know was served", old[0].Name)
		}
		if code != http.StatusConflict || r.Reason != "not_upgraded" || !r.Final {
			return fmt.Errorf("%d %+v", code, r)
		}
		if named := strings.Count(r.Message, "node node-"); named != len(old) {
			return fmt.Errorf("%d of %d named: %s", named, len(old), r.Message)
		}
		for _, o := range old {
			if !strings.Contains(r.Message, "node "+o.Name+"-") {
				return fmt.Errorf("%s is not named: %s", o.Name, r.Message)
			}
		}
		return nil
	})
}

func without(list []*dev.Node, n *dev.Node) (out []*dev.Node) {
	for _, x := range list {
		if x != n {
			out = append(out, x)
		}
	}
	return out
}

// waitActs waits until clients have done so much more.
func (c *crowd) waitActs(t *testing.T, more int64) {
	t.Helper()
	goal := c.acts.Load() + more
	eventually(t, fmt.Sprintf("%d more acts", more), func() error {
		if n := c.acts.Load(); n < goal {
			return fmt.Errorf("%d to go", goal-n)
		}
		return nil
	})
}

// showsUpgraded looks at the commands and the metric that tell of versions.
func (s *story) showsUpgraded(t *testing.T) {
	t.Helper()
	code, stdout, stderr := s.cli(t, "operator", "upgrade", "-o", "json")
	var state operator.UpgradeState
	if err := json.Unmarshal([]byte(stdout), &state); code != cli.ExitOK || err != nil || !state.Done || state.LogVersion != nextVersion || len(state.Nodes) != 3 {
		t.Errorf("operator upgrade: %d, %v, %s%s", code, err, stdout, stderr)
	}
	if code, stdout, _ := s.cli(t, "members"); code != cli.ExitOK || strings.Count(stdout, "next") != 3 {
		t.Errorf("members: %d\n%s", code, stdout)
	}
	if code, stdout, _ := s.cli(t, "status"); code != cli.ExitOK || !strings.Contains(stdout, fmt.Sprint("log version ", nextVersion)) {
		t.Errorf("status: %d\n%s", code, stdout)
	}
	for _, n := range s.Nodes {
		eventually(t, "the metric of "+n.Name, func() error {
			resp, err := http.Get("http://" + n.API + "/metrics")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			text, err := io.ReadAll(resp.Body)
			if err == nil && (!strings.Contains(string(text), fmt.Sprintf("\nseatkeeper_cluster_log_version %d\n", nextVersion)) || !strings.Contains(string(text), fmt.Sprintf("\nseatkeeper_cluster_log_version_understood %d\n", nextVersion))) {
				err = fmt.Errorf("no log version of %d in it", nextVersion)
			}
			return err
		})
	}
}

// refusesDowngrade starts a node with the old build again, and reads a backup with it.
func (s *story) refusesDowngrade(t *testing.T, n *dev.Node, next string) {
	t.Helper()
	old := programUnderTest(t)
	eventually(t, "the mark in the data directory", func() error {
		_, err := os.Stat(filepath.Join(n.Dir, "log-version"))
		return err
	})
	n.Signal(cli.TerminateSignal)
	<-n.Exited
	n.Binary = old
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	<-n.Exited
	if code, line := n.Cmd.ProcessState.ExitCode(), n.LastLog(); code != cli.ExitError1 || !strings.Contains(line, fmt.Sprintf("%s uses log version %d, but this build supports only up to %d", n.Dir, nextVersion, thisVersion)) {
		t.Errorf("the old build ends with %d: %s", code, line)
	}
	file := filepath.Join(t.TempDir(), "next.backup")
	if out, err := exec.CommandContext(t.Context(), next, "--addr", s.Address(), "snapshot", "save", file).CombinedOutput(); err != nil {
		t.Fatalf("snapshot save: %v\n%s", err, out)
	}
	for _, args := range [][]string{{"inspect", file}, {"restore", "--yes", file}} {
		code, _, stderr := s.cli(t, append([]string{"snapshot"}, args...)...)
		if code != cli.ExitError1 || !strings.Contains(stderr, fmt.Sprintf("the backup needs log version %d, but this build supports only up to %d", nextVersion, thisVersion)) || strings.Count(stderr, "\n") != 1 {
			t.Errorf("snapshot %s with the old build: %d, %s", args[0], code, stderr)
		}
	}
	code, _, stderr := s.cli(t, "snapshot", "save", file+".2")
	if code != cli.ExitError1 || !strings.Contains(stderr, "use the same seatkeeper version as the cluster") {
		t.Errorf("snapshot save with the old build: %d, %s", code, stderr)
	}
	n.Binary = next
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	s.allAgree(t)
}
