package rpc

import (
	"sync"
	"testing"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestHeartbeatsAndCheckInsAreNotRefusedWhileRaftCommitsAreSlow(t *testing.T) {
	node := newFakeNode(t)
	a := startAPI(t, node, nil)
	id, secret, _ := a.checkout(t, "cad", "ann")
	seats := pb.NewSeatsClient(a.dial(t))
	commit := make(chan struct{})
	node.set(func() { node.hold, node.holdAll = commit, true })

	const each = 400
	var calls sync.WaitGroup
	defer calls.Wait()
	defer close(commit)
	for range each {
		calls.Go(func() {
			if _, err := seats.Renew(t.Context(), &pb.RenewRequest{SessionId: id, SessionSecret: secret}); err != nil {
				t.Error("heartbeat:", err)
			}
		})
		calls.Go(func() {
			if _, err := seats.Checkin(t.Context(), &pb.CheckinRequest{SessionId: id, SessionSecret: secret}); err != nil {
				t.Error("check-in:", err)
			}
		})
	}
	eventually(t, "all calls wait for their commit", func() bool {
		node.mu.Lock()
		defer node.mu.Unlock()
		return node.held == 2*each
	})
}

func TestFollowerGivesTheSDKTheMemberListWithoutAskingTheLeader(t *testing.T) {
	leader, follower := startPair(t)
	follower.node.set(func() {
		p := &follower.node.peers[0]
		p.Build, p.LogVersion, p.Applied = "remembered", 5, 1
	})
	conn := follower.dial(t)
	leaderInList := func() *pb.Peer {
		list, err := pb.NewClusterClient(conn).StatusPeers(t.Context(), &pb.StatusPeersRequest{})
		if err != nil {
			t.Fatal(err)
		}
		return list.Peers[0]
	}
	if p := leaderInList(); p.Version != "test" || requestsTo(t, leader, "Status") != 1 {
		t.Errorf("an operator got %v, want the leader's current status", p)
	}

	if _, err := pb.NewSeatsClient(conn).Checkout(t.Context(), &pb.CheckoutRequest{Feature: "cad"}); err == nil {
		t.Fatal("the follower did not redirect the checkout")
	}
	if p := leaderInList(); p.ApiAddress != leader.addr || p.Version != "remembered" || p.LogVersion != 5 || p.AppliedIndex != 1 {
		t.Errorf("a program got %v, want what the follower already knew", p)
	}
	if n := requestsTo(t, leader, "Status"); n != 1 {
		t.Errorf("the leader was queried %d times, want only for the operator", n)
	}
}
