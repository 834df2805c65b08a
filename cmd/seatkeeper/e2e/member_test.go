//go:build linux

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// readAutopilotState returns the output of "operator autopilot state".
func (s *testCluster) readAutopilotState(t *testing.T) *pb.AutopilotStateResponse {
	t.Helper()
	code, stdout, stderr := s.cli(t, "operator", "autopilot", "state", "-o", "json")
	if code != cli.ExitOK {
		t.Fatalf("autopilot state: %d, %s", code, stderr)
	}
	var state pb.AutopilotStateResponse
	mustJSON(t, stdout, &state)
	return &state
}

// serverID returns the ID of the first member with the given name, or "" if there is none.
func serverID(state *pb.AutopilotStateResponse, name string) string {
	for _, x := range state.Servers {
		if x.Name == name {
			return x.Id
		}
	}
	return ""
}

// A node fails while clients are working. "operator autopilot state" shows the failure, and one command replaces the node. No
// client loses its seat, and no more seats are granted than are licensed. After all three original nodes have been replaced, a
// license that is bound to the cluster is still valid.
func TestReplacingNodesUnderLoadLosesNoSeats(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const total = 4
	s := startCluster(t, withFeatures(unsharedFeature("cad", total, longGraceProfile)))
	_, holder := s.newSDKSession(t, "holder", nil, client.SessionConfig{})
	held := mustCheckout(t, holder, "cad", 1)
	program := s.startVerifyingProgram(t)
	most := s.trackPeakUsage(t)
	var workers sync.WaitGroup
	ended := make(chan struct{})
	known := *s // the HTTP clients never learn of the new nodes
	known.Cluster = &dev.Cluster{Nodes: slices.Clone(s.Nodes)}
	for i := range 3 { // each worker checks out and in until the replacements are done
		web := s.newWebSession(t, fmt.Sprintf("worker%d", i), nil)
		web.s = &known
		workers.Go(func() {
			for !dev.IsClosed(ended) {
				var got pb.CheckoutResponse
				if r, err := web.call(t.Context(), "/v1/checkout", web.checkoutRequest(&pb.Item{Feature: "cad", Count: 1}), &got); err != nil || r != nil {
					t.Errorf("%s: %+v %v", web.user, r, err)
					return
				}
				web.seq++
				var back pb.CheckinResponse
				if r, err := web.call(t.Context(), "/v1/checkin", &pb.CheckinRequest{SessionId: web.id, SessionSecret: web.secret, Seq: web.seq}, &back); err != nil || r != nil {
					t.Errorf("%s: %+v %v", web.user, r, err)
					return
				}
			}
		})
	}
	leader := s.leader(t)
	lost := s.Nodes[0]
	if lost == leader {
		lost = s.Nodes[1]
	}
	id := serverID(s.readAutopilotState(t), lost.Name)
	lost.Kill()
	eventually(t, "autopilot shows the loss", func() error {
		state := s.readAutopilotState(t)
		if state.Healthy || state.FailureTolerance != 0 || len(state.Servers) != 3 {
			return fmt.Errorf("%v", state)
		}
		for _, x := range state.Servers {
			if x.Id == id && (x.Healthy || x.Status != "failed") {
				return fmt.Errorf("the failed node is %v", x)
			}
		}
		return nil
	})
	s.replaceVoter(t, lost, id, "node-4")
	program.mustRenewWithProof(t)

	// Moving a node to a new machine takes the same command after a graceful stop, even for the leader.
	old := s.leader(t)
	id = serverID(s.readAutopilotState(t), old.Name)
	old.Signal(syscall.SIGTERM)
	<-old.Exited
	fresh := s.replaceVoter(t, old, id, "node-5")
	if code, stdout, _ := s.cli(t, "operator", "autopilot", "state"); code != cli.ExitOK || !strings.Contains(stdout, "Failure Tolerance: 1") {
		t.Errorf("autopilot state as a table: %s", stdout)
	}
	if code, stdout, _ := s.cli(t, "__complete", "operator", "raft", "remove-peer", ""); code != cli.ExitOK || !strings.Contains(stdout, serverID(s.readAutopilotState(t), fresh.Name)+"\t") {
		t.Errorf("shell completion lacks the new node: %s", stdout)
	}
	close(ended)
	workers.Wait()
	program.mustRenewWithProof(t)
	if !held.Valid() {
		t.Errorf("the holder lost its seat: %s", held.Reason())
	}
	if got := most()["cad"]; got > total {
		t.Errorf("%d seats of %d were in use", got, total)
	}
	s.waitForSameState(t)

	last := s.Nodes[0] // the last of the original nodes
	id = serverID(s.readAutopilotState(t), last.Name)
	last.Signal(syscall.SIGTERM)
	<-last.Exited
	s.replaceVoter(t, last, id, "node-6")
	program.mustRenewWithProof(t)
}

// replaceVoter replaces a stopped node with a new one, and waits until the cluster is healthy.
func (s *testCluster) replaceVoter(t *testing.T, old *dev.Node, id, name string) *dev.Node {
	t.Helper()
	fresh := s.addNode(t, name)
	eventually(t, name+" replaces "+old.Name, func() error {
		if code, stdout, stderr := s.cli(t, "operator", "raft", "replace-peer", old.Name, name); code != cli.ExitOK || !strings.Contains(stdout, "has replaced "+id+" as a voter") {
			return errors.New(stderr + stdout)
		}
		return nil
	})
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n *dev.Node) bool { return n == old })
	eventually(t, "three healthy voters", func() error {
		if state := s.readAutopilotState(t); !state.Healthy || state.FailureTolerance != 1 || len(state.Voters) != 3 || serverID(state, name) == "" {
			return fmt.Errorf("%v", state)
		}
		return nil
	})
	return fresh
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
	left.Signal(syscall.SIGSTOP) // it never resumes, so it misses everything that is committed from now on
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
	// The recovered state shows the seat of the lost lease as free, but the fence must block its checkout.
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
