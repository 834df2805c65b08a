package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// publishSelf publishes what this node is and founds the cluster when the time has come.
// It runs on every node, as long as it lives.
func (n *Node) publishSelf(ctx context.Context) {
	ticker := time.NewTicker(memberInterval)
	defer ticker.Stop()
	var published Member
	for {
		self := n.self()
		if why := outdated(self, askRecovered(ctx, n.asker, self, n.gossip.Members())...); why != "" {
			n.retire(why)
			return
		}
		if !self.Founded && n.cfg.BootstrapExpect > 0 {
			self.Founders = n.founders
			if self.Founders == "" {
				founders, trouble := chooseFounders(n.gossip.Members(), n.cfg.BootstrapExpect)
				n.warnOfFounding(trouble)
				self.Founders = foundersDigest(founders)
				n.founders = self.Founders // never changed, or two clusters could be founded
			}
		}
		if self != published {
			if err := n.gossip.Publish(self); err != nil {
				n.log.Warn("cannot publish to gossip", "error", err)
			} else {
				published = self
			}
		}
		if !self.Founded && self.Founders != "" {
			n.foundCluster()
		}
		n.rememberAPIAddresses()
		select {
		case <-ticker.C:
		case <-n.gossip.Changed():
			n.wakeLeader()
		case <-ctx.Done():
			return
		}
	}
}

// chooseFounders returns the members that should found the cluster, or nil if some are missing or one
// already belongs to a cluster. Every node chooses the lowest ids. Two nodes of one name are reported
// as trouble: most likely a config file was copied, and the name would be ambiguous.
func chooseFounders(members []Member, expect int) (founders []Member, trouble string) {
	var can []Member
	for _, m := range members {
		if m.Founded {
			return nil, ""
		}
		if m.Expect == expect {
			can = append(can, m)
		}
	}
	slices.SortFunc(can, func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
	called := map[string]Member{}
	for _, m := range can {
		if other, taken := called[m.Name]; taken {
			return nil, fmt.Sprintf("two nodes are called %s, at %s and %s: no cluster is founded; give one of them another name in its config file and restart it",
				m.Name, other.RaftAddress, m.RaftAddress)
		}
		called[m.Name] = m
	}
	if len(can) < expect {
		return nil, ""
	}
	return can[:expect], ""
}

// warnOfFounding says why the cluster is not founded, once until that changes.
func (n *Node) warnOfFounding(trouble string) {
	if trouble != "" && trouble != n.foundersWarned {
		n.log.Warn(trouble)
	}
	n.foundersWarned = trouble
}

func foundersDigest(founders []Member) string {
	if len(founders) == 0 {
		return ""
	}
	h := sha256.New()
	for _, m := range founders {
		h.Write([]byte(m.ID + "\n" + m.RaftAddress + "\n"))
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// foundCluster bootstraps raft once all founders have said that they would found with the
// same configuration. What a node has said it keeps to until it stops, so two sets of
// founders that share a node never both agree.
func (n *Node) foundCluster() {
	founders, trouble := chooseFounders(n.gossip.Members(), n.cfg.BootstrapExpect)
	if foundersDigest(founders) != n.founders {
		if len(founders) > 0 {
			trouble = "other founders are here than were agreed on: restart the nodes that wait for the cluster"
		}
		n.warnOfFounding(trouble)
		return
	}
	var cfg raft.Configuration
	mine := false
	for _, m := range founders {
		if m.ID == n.id {
			mine = true
		} else if m.Founders != n.founders {
			return
		}
		cfg.Servers = append(cfg.Servers, serverOf(m))
	}
	if !mine {
		return
	}
	n.log.Info("founding the cluster", "servers", len(cfg.Servers))
	err := n.raft.BootstrapCluster(cfg).Error()
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) { // another founder was quicker, with the same
		n.log.Warn("founding failed", "error", err)
	}
}
