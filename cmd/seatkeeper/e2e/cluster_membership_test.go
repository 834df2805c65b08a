//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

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
	known := *s // copy the cluster's node list, so that the HTTP clients never learn of nodes that are added later
	known.Cluster = &dev.Cluster{Nodes: slices.Clone(s.Nodes)}
	for i := range 3 { // each worker checks a seat out and in until the nodes have been replaced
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

	// The command that replaces a failed node also moves a gracefully stopped node to a new machine, even if it was the leader.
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

func TestHeartbeatSaysWhetherTheClusterHasOnlyOneNode(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(unsharedFeature("cad", 1, longGraceProfile)))
	program := s.connectWithNewToken(t, "--role", "client")
	held, err := program.Seats.Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad", User: "ann", Host: "ws1"})
	if err != nil {
		t.Fatal(err)
	}
	awaitHeartbeat := func(onlyNode bool) {
		eventually(t, fmt.Sprint("a heartbeat with only_node ", onlyNode), func() error {
			renewed, err := program.Seats.Renew(t.Context(), &pb.RenewRequest{SessionId: held.Session.Id, SessionSecret: held.Session.Secret})
			if err == nil && renewed.OnlyNode != onlyNode {
				return errNotYet
			}
			return err
		})
	}

	awaitHeartbeat(true)
	s.addNode(t, "node-2")
	awaitHeartbeat(false)
}
