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
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/operator"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/fsm"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// upgradeClients is large enough that some client is always about to check out or check in.
	upgradeClients = 15
	// currentLogVersion is the highest log version that this build supports. The next build supports nextLogVersion.
	currentLogVersion = fsm.LatestVersion
	nextLogVersion    = currentLogVersion + 1
)

// buildNextVersion builds a simulated next release, which supports one more command, and returns the path of its binary.
func buildNextVersion(t *testing.T) string {
	t.Helper()
	if _, err := exec.LookPath("go"); err != nil {
		t.Skip("the next version is built from source: no go command here")
	}
	return buildOnce(t, "seatkeeper-next", func(path string) {
		goBuild(t, "..", "-tags", "hashicorpmetrics,nextversion", "-ldflags", "-s -w -X main.version=next", "-o", path, ".")
	})
}

// postNote sends a node the command that only the next version supports.
func (s *testCluster) postNote(t *testing.T, n *dev.Node) (status int, r errorResponse) {
	t.Helper()
	resp, err := s.adminHTTP.Post(s.url(n)+"/v1/note?text=hello", "", nil) // follows redirects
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

// Three nodes are upgraded one at a time while clients are working. Clients see no errors except for a lack of free seats, and no
// seat is lost or granted twice. The new command is rejected, with the names of the old nodes, until all nodes support it. After
// that, a downgrade is rejected.
func TestRollingUpgradeUnderLoadLosesNoSeats(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	next := buildNextVersion(t)
	s := startCluster(t, withFeatures(unsharedFeature("crowd", workloadSeats, workloadProfile)))
	c, end := s.startWorkload(t, upgradeClients)
	defer end() // stops the clients even if the test fails
	c.waitForOperations(t, 100)

	left, order := append([]*dev.Node(nil), s.Nodes...), s.nodesLeaderLast(t)
	for _, n := range order {
		s.upgradeNode(t, n, next, "next", nextLogVersion)
		left = withoutNode(left, n)
		c.waitForOperations(t, 50)
		if len(left) > 0 {
			s.waitForNotUpgraded(t, n, left)
			if st := s.status(t); st.LogVersion != currentLogVersion {
				t.Errorf("the cluster is at log version %d while %d nodes do not understand the next", st.LogVersion, len(left))
			}
		}
	}
	eventually(t, "the log version to rise", func() error {
		if st, err := s.StatusNow(t.Context(), s.conn); err != nil || st.LogVersion != nextLogVersion {
			return fmt.Errorf("%d, %v", st.GetLogVersion(), err)
		}
		return nil
	})
	eventually(t, "the new command", func() error {
		if code, r := s.postNote(t, order[0]); code != http.StatusOK {
			return fmt.Errorf("%d %s", code, r.Message)
		}
		return nil
	})
	c.waitForOperations(t, 50)
	end()
	s.waitForSameState(t)
	c.checkSeatsInUse(t)
	s.checkUpgradeReported(t)
	s.checkDowngradeRejected(t, order[0], next)
	c.checkSeatsInUse(t)
	t.Logf("%d operations, %d denials because no seat was free", c.operations.Load(), c.denied)
}

// upgradeNode follows the runbook: it stops a node, starts it with another binary, and waits until it has caught up.
func (s *testCluster) upgradeNode(t *testing.T, n *dev.Node, binary, version string, understands uint32) {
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

// waitForNotUpgraded sends the command that only the next release supports until it is rejected with an error that names exactly
// the nodes that are not upgraded.
func (s *testCluster) waitForNotUpgraded(t *testing.T, n *dev.Node, old []*dev.Node) {
	t.Helper()
	eventually(t, "an error that names the nodes to upgrade", func() error {
		code, r := s.postNote(t, n)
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

// checkUpgradeReported checks that the commands and metrics that show versions report the completed upgrade.
func (s *testCluster) checkUpgradeReported(t *testing.T) {
	t.Helper()
	code, stdout, stderr := s.cli(t, "operator", "upgrade", "-o", "json")
	var state operator.UpgradeState
	if err := json.Unmarshal([]byte(stdout), &state); code != cli.ExitOK || err != nil || !state.Done || state.LogVersion != nextLogVersion || len(state.Nodes) != 3 {
		t.Errorf("operator upgrade: %d, %v, %s%s", code, err, stdout, stderr)
	}
	if code, stdout, _ := s.cli(t, "members"); code != cli.ExitOK || strings.Count(stdout, "next") != 3 {
		t.Errorf("members: %d\n%s", code, stdout)
	}
	if code, stdout, _ := s.cli(t, "status"); code != cli.ExitOK || !strings.Contains(stdout, fmt.Sprint("log version ", nextLogVersion)) {
		t.Errorf("status: %d\n%s", code, stdout)
	}
	for _, n := range s.Nodes {
		eventually(t, "the metric of "+n.Name, func() error {
			text, err := s.tryGet(n, "/metrics")
			if err == nil && (!strings.Contains(text, fmt.Sprintf("\nseatkeeper_cluster_log_version %d\n", nextLogVersion)) || !strings.Contains(text, fmt.Sprintf("\nseatkeeper_cluster_log_version_understood %d\n", nextLogVersion))) {
				err = fmt.Errorf("no log version of %d in it", nextLogVersion)
			}
			return err
		})
	}
}

// checkDowngradeRejected checks that the old build rejects an upgraded node's data directory and the upgraded cluster's backups.
func (s *testCluster) checkDowngradeRejected(t *testing.T, n *dev.Node, next string) {
	t.Helper()
	old := programUnderTest(t)
	eventually(t, "the log-version file in the data directory", func() error {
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
	if code, line := n.Cmd.ProcessState.ExitCode(), n.LastLog(); code != cli.ExitError1 || !strings.Contains(line, fmt.Sprintf("%s uses log version %d, but this build supports only up to %d", n.Dir, nextLogVersion, currentLogVersion)) {
		t.Errorf("the old build exits with %d: %s", code, line)
	}
	file := filepath.Join(t.TempDir(), "next.backup")
	save := exec.CommandContext(t.Context(), next, "snapshot", "save", file)
	save.Env = environment(s.adminEnv())
	if out, err := save.CombinedOutput(); err != nil {
		t.Fatalf("snapshot save: %v\n%s", err, out)
	}
	for _, args := range [][]string{{"inspect", file}, {"restore", "--yes", file}} {
		code, _, stderr := s.cli(t, append([]string{"snapshot"}, args...)...)
		if code != cli.ExitError1 || !strings.Contains(stderr, fmt.Sprintf("the backup needs log version %d, but this build supports only up to %d", nextLogVersion, currentLogVersion)) || strings.Count(stderr, "\n") != 1 {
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
	s.waitForSameState(t)
}
