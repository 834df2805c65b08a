package cluster

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A suite and a single feature have the same name, and the order in which their pools are stored differs from the order in
// which they were created. A node that restarts from a snapshot must still evaluate the next checkout as the other nodes do.
// When it becomes the leader, it must not grant seats that are in use.
func TestRestartedNodeKeepsPoolOrderAndGrantsNoSeatTwice(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThree(t)
		leaderOf(t, nodes...)
		eventually(t, "the log version to rise", atVersion(fsm.LatestVersion, nodes...))
		do := func(c lease.Command) (r lease.Reply) { // retries, because a busy machine may cause a leader change
			t.Helper()
			eventually(t, "the command is applied", func() bool {
				a, err := leaderOf(t, nodes...).Propose(t.Context(), c)
				if err == nil {
					r = *a.Reply
				}
				return err == nil
			})
			return r
		}
		license := func(id string, e lease.Entitlement) lease.Command {
			e.Serial, e.Version, e.Profile = id, "1", lease.DefaultProfile
			return lease.InstallLicense{Replace: true, License: lease.License{ID: id, Vendor: "v", Tenant: lease.DefaultTenant, Entitlements: []lease.Entitlement{e}}}
		}
		ask := func(n byte, who string) lease.Reply {
			return do(lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{n}}, Principal: lease.Principal{User: who, Host: "h"}, Items: []lease.Item{{Feature: "studio", Count: 2}}})
		}
		for _, c := range []lease.Command{
			license("A", lease.Entitlement{Feature: "x", Count: 1}),
			license("B", lease.Entitlement{Feature: "studio", Count: 3, Package: lease.Package{Suite: true, Components: []lease.Component{{Feature: "cad", Count: 1}}}}),
			lease.RemoveLicense{Tenant: lease.DefaultTenant, ID: "A"},
			license("C", lease.Entitlement{Feature: "studio", Count: 2}),
			lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{{Kind: lease.RuleReserve, Feature: "studio", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}, Seats: 1}}}},
		} {
			if r := do(c); r.Refusal != nil {
				t.Fatal(r.Refusal)
			}
		}
		level := func() bool {
			for _, n := range nodes {
				if n.FSM().Status().StateHash != nodes[0].FSM().Status().StateHash {
					return false
				}
			}
			return true
		}
		eventually(t, "all have the same state", level)
		leader := leaderOf(t, nodes...)
		old := others(nodes, leader)[0]
		if err := old.raft.Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		cfg := testConfig(t, old.Name(), old.cfg.DataDir, 3, gossipAddr(leader))
		cfg.RaftAddr, cfg.GossipAddr = old.raftAddress, gossipAddr(old)
		crash(t, old)
		restarted := start(t, cfg)
		nodes = append(others(nodes, old), restarted)

		bob := ask(7, "bob")
		eventually(t, "all have the same state after a checkout", level)
		eventually(t, "the restarted node leads", func() bool {
			if restarted.Leading() {
				return true
			}
			_ = leaderOf(t, nodes...).TransferLeadership(t.Context(), restarted.ID()) // the next poll retries a failed transfer
			return false
		})
		if ann := ask(8, "ann"); (bob.Refusal == nil) == (ann.Refusal == nil) {
			t.Errorf("there are 2 seats and one is reserved for ann; bob's refusal for 2 seats: %v; ann's, from the restarted node: %v", bob.Refusal, ann.Refusal)
		}
	})
}
