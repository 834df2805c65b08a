//go:build linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// supervise restarts a node one second after each exit, as systemd does. If the node exits with a code for which the systemd unit
// does not restart it, supervise returns that code.
func supervise(n *dev.Node, stop <-chan struct{}) (code int, err error) {
	for {
		if err := n.Start(); err != nil {
			return 0, err
		}
		<-n.Exited
		switch code := n.Cmd.ProcessState.ExitCode(); {
		case code == cli.ExitOK, code == cli.ExitUsage, code == cli.ExitConfig:
			return code, nil
		}
		select {
		case <-time.After(time.Second):
		case <-stop:
			return 0, errors.New("the node is still in a restart loop")
		}
	}
}

// "operator recover" turns one of three nodes into a cluster of its own. The other two nodes then restart with their old data, so
// they could form a quorum of the old cluster. They must exit permanently without granting a seat, even though their configs do
// not name the recovered node.
func TestNodesLeftOutOfAQuorumRecoveryExitWithoutGrantingSeats(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const total = 10
	s := startCluster(t, withFeatures(unsharedFeature("cad", total, shortProfile)))
	for _, n := range s.Nodes {
		n.Kill()
	}
	old, left := s.Nodes[:2], s.Nodes[2]
	for _, n := range s.Nodes {
		editNodeConfig(t, n, func(c *config.Config) { c.Join = []string{old[0].Gossip, old[1].Gossip} })
	}
	if code, _, stderr := recoverNode(t, left, "--yes", "--fence", "1s"); code != cli.ExitOK {
		t.Fatalf("recover: %d %s", code, stderr)
	}
	if err := left.Start(); err != nil {
		t.Fatal(err)
	}
	// Wait until the node on which "operator recover" ran is the leader. If the other two nodes started earlier, they would
	// continue as a cluster without it.
	eventually(t, "the recovered node leads", func() error {
		if code, _, stderr := run(t, s.adminEnv(left), "status"); code != cli.ExitOK {
			return errors.New(stderr)
		}
		return nil
	})
	grants := func(n *dev.Node, user string) bool { // reports whether the node grants a checkout of all licensed seats
		web := s.newWebSession(t, user, nil)
		body, err := protojson.Marshal(web.checkoutRequest(&pb.Item{Feature: "cad", Count: total}))
		if err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var got pb.CheckoutResponse
		r, err := post(ctx, web.http, s.url(n), "/v1/checkout", string(body), &got)
		return err == nil && r == nil && len(got.Leases) > 0
	}

	stop := make(chan struct{})
	var ends, clients sync.WaitGroup
	for _, n := range old {
		ends.Go(func() {
			if code, err := supervise(n, stop); code != cli.ExitConfig || err != nil {
				t.Errorf("%s exits with %d, %v", n.Name, code, err)
			}
		})
	}
	ended := make(chan struct{})
	clients.Go(func() {
		for i := 0; !dev.IsClosed(ended); i++ {
			if grants(old[i%len(old)], fmt.Sprintf("old%d", i)) {
				t.Errorf("the old nodes grant %d seats although the cluster was recovered without them", total)
				return
			}
		}
	})
	time.AfterFunc(waitTimeout, func() { close(stop) })
	ends.Wait()
	close(ended)
	clients.Wait()

	eventually(t, "the recovered cluster to grant all seats", func() error {
		if !grants(left, "new") {
			return errors.New("none")
		}
		return nil
	})
	for _, n := range old {
		wantPermanentExit(n, t, "recovered without this node")
	}
}

// A new cluster on the same machines replaces a lost cluster by restoring its backup. One node then restarts with its old data
// directory, and its config does not name the other nodes. That node must exit permanently.
func TestOldDataDirectoryIsRejectedAfterRestoreIntoNewCluster(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 1, shortProfile)))
	backup := filepath.Join(s.Dir, "cluster.snap")
	must := func(args ...string) {
		t.Helper()
		eventually(t, args[0]+" "+args[1], func() error {
			if code, _, stderr := s.cli(t, args...); code != cli.ExitOK {
				return errors.New(stderr)
			}
			return nil
		})
	}
	program := s.startVerifyingProgram(t)
	must("snapshot", "save", backup)
	program.mustRenewWithProof(t)
	for _, n := range s.Nodes {
		n.Kill()
		if err := os.Rename(n.Dir, n.Dir+".old"); err != nil {
			t.Fatal(err)
		}
	}
	s.replaceWithNewCluster(t)
	must("snapshot", "restore", backup, "--yes", "--force-cluster-id")
	program.mustRenewWithProof(t)

	old := s.Nodes[0]
	old.Kill()
	if err := errors.Join(os.RemoveAll(old.Dir), os.Rename(old.Dir+".old", old.Dir)); err != nil {
		t.Fatal(err)
	}
	editNodeConfig(t, old, func(c *config.Config) { c.Join = []string{old.Gossip} })
	for range 2 {
		wantPermanentExit(old, t, "replaced from a backup")
	}
}

// wantPermanentExit starts a node and checks that it exits with a code that keeps its supervisor from restarting it. The last
// line of its log must give the reason and say what to do.
func wantPermanentExit(n *dev.Node, t *testing.T, why string) {
	t.Helper()
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Exited:
	case <-time.After(waitTimeout):
		t.Fatalf("%s is still running", n.Name)
	}
	code, last := n.Cmd.ProcessState.ExitCode(), n.LastLog()
	if code != cli.ExitConfig || !strings.Contains(last, why) || !strings.Contains(last, n.Dir+" can no longer be used: move it away and restart with an empty one") {
		t.Errorf("%s exits with %d: %s", n.Name, code, last)
	}
}

// recoverNode runs operator recover on a node's config.
func recoverNode(t *testing.T, n *dev.Node, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	return run(t, nil, append([]string{"operator", "recover", "--config", n.Config}, args...)...)
}

// Two of three nodes are lost permanently, together with a lease that the third node never received. The third node is recovered
// and continues alone. It must block checkouts until the lost lease has expired, so that its seat is not granted twice. An old
// node that restarts with its data exits, but it can join with an empty data directory.
func TestLostQuorumIsRecoveredAndNoSeatIsIssuedTwice(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 2, shortProfile)))
	early := s.newWebSession(t, "early", nil)
	earlyLease := early.checkout(t, "cad", 1)
	s.waitForSameState(t)
	leader := s.leader(t)
	left := s.Nodes[0]
	if left == leader {
		left = s.Nodes[1]
	}
	var others []*dev.Node
	for _, n := range s.Nodes {
		if n != left {
			others = append(others, n)
		}
	}
	if code, _, stderr := recoverNode(t, left, "--yes"); code != cli.ExitError1 || !strings.Contains(stderr, "stop the server first") || strings.Count(stderr, "\n") != 1 {
		t.Errorf("while the server runs: %d, %s", code, stderr)
	}
	left.Signal(syscall.SIGSTOP) // this node never resumes, so it misses everything that is committed from now on
	_, late := s.newSDKSession(t, "late", nil, client.SessionConfig{})
	lateLease := mustCheckout(t, late, "cad", 1)
	for _, n := range others {
		n.Kill()
	}
	left.Kill()
	if code, _, stderr := recoverNode(t, left); code != cli.ExitUsage || !strings.Contains(stderr, "--yes") {
		t.Errorf("without --yes: %d, %s", code, stderr)
	}
	code, stdout, stderr := recoverNode(t, left, "--dry-run", "-o", "json")
	var plan cluster.RecoveryPlan
	if err := json.Unmarshal([]byte(stdout), &plan); code != cli.ExitOK || err != nil {
		t.Fatalf("dry run: %d, %v, %s", code, err, stderr)
	}
	if plan.Sessions != 1 || plan.Leases != 1 || len(plan.Members) != 3 || plan.LastIndex == 0 || plan.FenceMs < 240_000 {
		t.Errorf("dry run shows %+v", plan)
	}
	fence := shortProfile.Lifespan + shortProfile.Grace
	code, stdout, stderr = recoverNode(t, left, "--yes", "--fence", fence.String())
	if code != cli.ExitOK || !strings.Contains(stdout, "only voter") {
		t.Fatalf("recover: %d, %s%s", code, stdout, stderr)
	}
	if err := left.Start(); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	s.Nodes = []*dev.Node{left}
	eventually(t, "the recovered node to be the leader and only member", func() error {
		st, err := s.StatusNow(t.Context(), s.conn)
		if err == nil && (s.Node(st.Leader) != left || len(st.Nodes) != 1) {
			err = fmt.Errorf("%v", st)
		}
		return err
	})
	if got := s.leases(t, "cad"); len(got) != 1 || got[0].Id != earlyLease.Id || got[0].FencingToken != earlyLease.FencingToken {
		t.Errorf("the recovered node has the leases %v, want only the early one", got)
	}
	// The recovered node missed a checkout, so it considers a seat free that a client still holds. It must therefore refuse
	// checkouts for a while after the recovery.
	if code, _, stderr := s.cli(t, "checkout", "cad", "--user", "third"); code != cli.ExitNoSeat || !strings.Contains(stderr, "recovered without a quorum") {
		t.Errorf("checkout within the fence: %d, %s", code, stderr)
	}
	s.wantOldNodeRejected(t, others[0])

	third := s.newWebSession(t, "third", nil)
	got := third.checkout(t, "cad", 1)
	if waited := time.Since(began); waited < fence {
		t.Errorf("a seat was granted %v after the recovery", waited)
	}
	if lateLease.Valid() {
		t.Error("the lost lease is still valid for its client, although its seat was granted again")
	}
	if got.FencingToken <= uint64(lateLease.Token()) || got.FencingToken <= earlyLease.FencingToken {
		t.Errorf("token %d after %d and %d", got.FencingToken, lateLease.Token(), earlyLease.FencingToken)
	}
	if third.verify(t, uint64(lateLease.Ref().ID), uint64(lateLease.Token())) {
		t.Error("the fencing token of the lost lease is still valid")
	}
	for _, n := range others {
		if err := os.RemoveAll(n.Dir); err != nil {
			t.Fatal(err)
		}
		startNode(t, n)
	}
	s.Nodes = append(s.Nodes, others...)
	eventually(t, "the old nodes to join as voters with empty data directories", func() error {
		if state := s.readAutopilotState(t); len(state.Voters) != 3 {
			return fmt.Errorf("%v", state)
		}
		return nil
	})
	s.waitForSameState(t)
}

// wantOldNodeRejected starts a lost node with its old data. The node must exit permanently without joining the cluster.
func (s *testCluster) wantOldNodeRejected(t *testing.T, old *dev.Node) {
	t.Helper()
	wantPermanentExit(old, t, "recovered without this node")
	if state := s.readAutopilotState(t); len(state.Servers) != 1 {
		t.Errorf("the old node has joined the cluster: %v", state)
	}
}
