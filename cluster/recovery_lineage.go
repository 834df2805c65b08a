package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
)

const (
	// searchTimeout limits how long a node searches for other nodes. At startup, a node with existing data searches for
	// signs that its cluster was recovered without it. Before a recovery, the node searches for a surviving quorum. The
	// value equals gossip's timeout for an unresponsive address.
	searchTimeout = 2 * time.Second
	// formerInterval is how often a recovered node announces the recovery to the former members.
	formerInterval = time.Second
)

// Origin identifies the cluster that this node belongs to. The result comes from the state machine, or from the data
// directory if no entry has been applied yet.
func (n *Node) Origin() storage.Origin {
	if s := n.fsm.Status(); s.ClusterID != "" {
		return storage.Origin{ClusterID: s.ClusterID, Recoveries: s.Recoveries, Lineage: s.Lineage}
	}
	return n.storedOrigin
}

// Rehearsal reports whether this node belongs to a copy of a cluster that was made to rehearse a recovery or a restore.
func (n *Node) Rehearsal() bool { return fsm.IsRehearsal(n.Origin().ClusterID) }

// isolateRehearsal keeps the node of a rehearsed recovery out of the gossip of the original cluster, whose configuration it
// has.
func isolateRehearsal(c *transport.GossipConfig, origin storage.Origin) {
	if fsm.IsRehearsal(origin.Lineage) {
		c.ClusterName = origin.Lineage
		c.Join = nil
	}
}

// outdated returns the reason why this node must never serve again, or "". A node is outdated if another node shows
// that the cluster was recovered without it, or was replaced by a restore from a backup. If outdated nodes kept
// running, they could form a second cluster together.
func outdated(self Member, others ...transport.Answer) string {
	for _, a := range others {
		if self.ClusterID != "" && a.ClusterID == self.ClusterID && a.Recoveries > self.Recoveries && !a.KnowsAsker {
			return fmt.Sprintf("this node's data is outdated: the cluster was recovered without this node or replaced from a backup (reported by %s)", a.ID)
		}
	}
	return ""
}

// askRecovered queries each node that reports a higher count of cluster recoveries than this node. If the queried node
// still lists this node as a member, this node is not outdated and only needs to catch up. For example, a member can
// fall behind in the count when its cluster restores a backup of another cluster and then a backup of itself. If a
// queried node does not respond, this node assumes that it is no longer a member.
func askRecovered(ctx context.Context, ask asker, self Member, members []Member) (answers []transport.Answer) {
	for _, m := range members {
		if outdated(self, shortAnswer(m, false)) == "" {
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, askTimeout)
		a, err := ask.Ask(bounded, serverOf(m), questionFrom(self))
		cancel()
		answers = append(answers, shortAnswer(m, err == nil && a.ID == m.ID && a.KnowsAsker))
	}
	return answers
}

// checkNotOutdated checks, before this node votes or serves, whether the cluster was recovered without it. The check
// queries the join addresses and the Raft addresses of all members listed in the data directory. Nodes that do not
// respond in time do not prevent startup.
func checkNotOutdated(cfg Config, self Member, ask asker, members []raft.Server, g *transport.Gossip, asking *sync.WaitGroup) error {
	if self.ClusterID == "" || fsm.IsRehearsal(self.ClusterID) {
		return nil
	}
	former, err := formerServers(cfg.DataDir)
	if err != nil {
		return err
	}
	asked := slices.DeleteFunc(slices.Concat(members, former), func(s raft.Server) bool { return string(s.ID) == self.ID })
	ctx, cancel := context.WithTimeout(context.Background(), searchTimeout)
	defer cancel()
	answers := make(chan []transport.Answer, len(asked)+len(cfg.Join))
	for _, s := range asked {
		asking.Go(func() {
			there, _ := ask.Ask(ctx, s, questionFrom(self)) // the response is empty after an error
			answers <- []transport.Answer{there}
		})
	}
	for _, address := range cfg.Join {
		asking.Go(func() {
			_ = g.Join(address)
			answers <- askRecovered(ctx, ask, self, g.Members())
		})
	}
	for range cap(answers) {
		select {
		case others := <-answers:
			if why := outdated(self, others...); why != "" {
				return errors.Join(&storage.SpentError{Dir: cfg.DataDir, Why: why}, storage.MarkSpent(cfg.DataDir, why))
			}
		case <-ctx.Done():
		}
	}
	if err := storage.CheckSpent(cfg.DataDir); err != nil { // see startingResponder
		return err
	}
	return storage.ForgetLostVoters(cfg.DataDir)
}

func (n *Node) exitIfOutdated(other transport.Answer) {
	if why := outdated(n.self(), other); why != "" {
		n.invalidateAndExit(why)
	}
}

// formerServers returns the members from before a recovery. Each has a wildcard ID, so that a query reaches whichever
// node is now at its address.
func formerServers(dir string) (list []raft.Server, err error) {
	addresses, err := storage.FormerMembers(dir)
	for _, a := range addresses {
		list = append(list, raft.Server{ID: transport.Anybody, Address: raft.ServerAddress(a)})
	}
	return list, err
}

// informFormerMembers repeatedly announces a recovery to the former members. A former member may come back at any time,
// and may not know this node's current address.
func (n *Node) informFormerMembers(ctx context.Context) {
	former, err := formerServers(n.cfg.DataDir)
	if err != nil {
		n.log.Warn("cannot notify former members of the recovery", "error", err)
	}
	if len(former) == 0 || n.asker == nil {
		return
	}
	ticker := time.NewTicker(formerInterval)
	defer ticker.Stop()
	for {
		var asking sync.WaitGroup
		now := n.configuration().Servers
		for _, f := range former {
			if !slices.ContainsFunc(now, func(s raft.Server) bool { return s.Address == f.Address }) {
				asking.Go(func() { n.askServer(ctx, f, 0) })
			}
		}
		asking.Wait()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}
