package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
)

// publishSelf keeps this node's gossip metadata up to date, and bootstraps the cluster once the expected nodes are
// present. It runs on every node until shutdown.
func (n *Node) publishSelf(ctx context.Context) {
	ticker := time.NewTicker(memberInterval)
	defer ticker.Stop()
	var published Member
	addresses := map[string]string{}
	maps.Copy(addresses, storage.ReadGossipAddresses(n.cfg.DataDir))
	for {
		self := n.self()
		if why := outdated(self, askRecovered(ctx, n.asker, self, n.gossip.Members())...); why != "" {
			n.invalidateAndExit(why)
			return
		}
		if !self.Founded && n.cfg.BootstrapExpect > 0 {
			self.Founders = n.founders
			if self.Founders == "" {
				founders, trouble := chooseFounders(n.gossip.Members(), n.cfg.BootstrapExpect)
				n.warnBootstrapBlocked(trouble)
				self.Founders = foundersDigest(founders)
				n.founders = self.Founders // must never change once set, or two clusters could bootstrap
			}
		}
		if self != published {
			if err := n.gossip.Publish(self); err != nil {
				n.log.Warn("failed to publish this node's gossip metadata", "error", err)
			} else {
				published = self
			}
		}
		if !self.Founded && self.Founders != "" {
			n.bootstrapCluster()
		}
		n.rememberAPIAddresses()
		n.rememberGossipAddresses(addresses)
		select {
		case <-ticker.C:
		case <-n.diskChanged:
		case <-n.gossip.Changed():
			n.wakeLeader()
		case <-ctx.Done():
			return
		}
	}
}

// chooseFounders returns the nodes that should bootstrap the cluster. It returns nil if too few nodes are present or if
// one already belongs to a cluster. Every node picks the nodes with the lowest server IDs, so that all nodes choose the
// same set. The second result is a warning if two nodes share a name, which usually means that a config file was
// copied.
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
			return nil, fmt.Sprintf("cannot bootstrap the cluster: two nodes are named %s, at %s and %s; change name in the config file of one of them and restart it",
				m.Name, other.RaftAddress, m.RaftAddress)
		}
		called[m.Name] = m
	}
	if len(can) < expect {
		return nil, ""
	}
	return can[:expect], ""
}

// warnBootstrapBlocked logs why the cluster cannot bootstrap, unless the reason is the same as last time.
func (n *Node) warnBootstrapBlocked(trouble string) {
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

// bootstrapCluster bootstraps Raft once all initial members have published the same list of members. A running node
// never changes the list that it published, so it cannot help to bootstrap two different clusters.
func (n *Node) bootstrapCluster() {
	founders, trouble := chooseFounders(n.gossip.Members(), n.cfg.BootstrapExpect)
	if foundersDigest(founders) != n.founders {
		if len(founders) > 0 {
			trouble = "cannot bootstrap the cluster: the set of nodes changed during bootstrap; restart all nodes that are waiting to bootstrap"
		}
		n.warnBootstrapBlocked(trouble)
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
	n.log.Info("bootstrapping the cluster", "servers", len(cfg.Servers))
	err := n.raft.BootstrapCluster(cfg).Error()
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) { // ErrCantBootstrap means that another node bootstrapped first
		n.log.Warn("failed to bootstrap the cluster", "error", err)
	}
}
