package cluster

import (
	"path/filepath"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// crashedCluster starts a cluster of three nodes, commits an entry, and then crashes all the nodes.
func crashedCluster(t *testing.T) (stopped []*Node) {
	t.Helper()
	stopped = startThree(t)
	a := commitTick(t, stopped...)
	for _, n := range stopped {
		eventually(t, "the node has applied the entry", func() bool { return n.FSM().Status().AppliedIndex >= a.Index })
	}
	for _, n := range stopped {
		crash(t, n)
	}
	return stopped
}

func recoverOptionsOf(n *Node) RecoverOptions {
	return RecoverOptions{DataDir: n.cfg.DataDir, Name: n.Name(), RaftAddress: n.raftAddress}
}

// restartConfig returns the config that restarts a stopped node at its previous addresses.
func restartConfig(n *Node, join ...string) Config {
	cfg := n.cfg
	cfg.RaftAddr, cfg.GossipAddr, cfg.Join = n.raftAddress, gossipAddr(n), join
	return cfg
}

func TestRecoveryRequiresAStoppedMemberAndALostQuorum(t *testing.T) {
	t.Parallel()
	nodes := startThree(t)
	leaderOf(t, nodes...)
	_, err := OpenRecovery(recoverOptionsOf(nodes[0]))
	wantOneLineError(t, err, "stop the server first")
	crash(t, nodes[0])
	_, err = OpenRecovery(recoverOptionsOf(nodes[0]))
	wantOneLineError(t, err, "the cluster still has a quorum")
	crash(t, nodes[1])
	r, err := OpenRecovery(recoverOptionsOf(nodes[0]))
	if err != nil {
		t.Fatalf("recovery was refused although only one of three nodes is running: %v", err)
	}
	r.Close()

	empty := recoverOptionsOf(nodes[0])
	empty.DataDir = t.TempDir()
	_, err = OpenRecovery(empty)
	wantOneLineError(t, err, "is not a node's data directory")
	fresh := start(t, testConfig(t, "n9", filepath.Join(t.TempDir(), "n9"), 0))
	crash(t, fresh)
	_, err = OpenRecovery(recoverOptionsOf(fresh))
	wantOneLineError(t, err, "was never a member")
}

func TestRecoveredClusterRefusesCheckoutsForAWhileAndKeepsExistingLeases(t *testing.T) {
	t.Parallel()
	n := start(t, testConfig(t, "solo", filepath.Join(t.TempDir(), "solo"), 1))
	leaderOf(t, n)
	install := lease.InstallLicense{License: lease.License{ID: "l", Vendor: "v", Tenant: lease.DefaultTenant,
		Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Count: 3, Serial: "1", Profile: lease.Profiles["wan"]}}}}
	if _, err := n.Propose(t.Context(), install); err != nil {
		t.Fatal(err)
	}
	before, err := n.Propose(t.Context(), cadCheckout(1))
	if err != nil || before.Reply.Refusal != nil {
		t.Fatal(err, before.Reply.Refusal)
	}
	last := propose(t, n)
	crash(t, n)
	o := recoverOptionsOf(n)
	// Fence is how long checkouts are refused after the recovery. This value is too short, so the recovery raises it to the
	// longest TTL plus grace period.
	o.Fence = 1
	r, err := OpenRecovery(o)
	if err != nil {
		t.Fatal(err)
	}
	if want := lease.Profiles["wan"].Lifespan + lease.Profiles["wan"].Grace; r.Plan.FenceMs != want.Milliseconds() {
		t.Errorf("checkouts wait for %d ms, want %v", r.Plan.FenceMs, want)
	}
	if _, err := r.Commit(); err != nil {
		t.Fatal(err)
	}
	r.Close()
	n = start(t, restartConfig(n))
	leaderOf(t, n)
	after := propose(t, n)
	if after.Index <= last.Index+recoveryIndexJump || after.Now < last.Now {
		t.Errorf("index %d after %d, time %v after %v", after.Index, last.Index, after.Now, last.Now)
	}
	got, err := n.Propose(t.Context(), cadCheckout(2))
	if err != nil || got.Reply.Refusal == nil || got.Reply.Refusal.Reason != lease.Overloaded || got.Reply.Refusal.Final {
		t.Errorf("a checkout within the fence: %+v, %v", got.Reply, err)
	}
	got, err = n.Propose(t.Context(), lease.Renew{Session: sessionOf(1)})
	if err != nil || len(got.Reply.Leases) != 1 || got.Reply.Leases[0].Token != before.Reply.Leases[0].Token {
		t.Errorf("renewing an existing session: %+v, %v", got.Reply, err)
	}
	if left := got.Reply.Leases[0].Deadline.Sub(got.Now); left < lease.Profiles["wan"].Lifespan {
		t.Errorf("the lease has %v left, want a full TTL", left)
	}
	var floor lease.Token
	n.ReadStale(func(ld *lease.Ledger) { floor = ld.Floor })
	if floor <= before.Reply.Leases[0].Token+recoveryIndexJump/2 {
		t.Errorf("fencing tokens continue from %d, after %d", floor, before.Reply.Leases[0].Token)
	}
}
