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
)

const (
	// searchTimeout bounds the search for a recovered cluster before a node with data starts, and for
	// a living one before a recovery. Gossip gives up on a silent address after as long.
	searchTimeout = 2 * time.Second
	// formerInterval is how often the members of before a recovery are told of it.
	formerInterval = time.Second
)

// origin comes from the state machine or, while that has applied nothing, from the data directory.
func (n *Node) origin() storage.Origin {
	if s := n.fsm.Status(); s.ClusterID != "" {
		return storage.Origin{ClusterID: s.ClusterID, Recoveries: s.Recoveries, Lineage: s.Lineage}
	}
	return n.storedOrigin
}

// outdated returns why self must never serve again, if one of the others shows that the cluster was
// recovered without it or goes on from a backup. Together with other nodes of its time it could
// form a second cluster.
func outdated(self Member, others ...transport.Answer) string {
	for _, a := range others {
		if self.ClusterID != "" && a.ClusterID == self.ClusterID && a.Recoveries > self.Recoveries && !a.KnowsAsker {
			return fmt.Sprintf("the cluster was recovered without this node, or restored in its place (%s says so): what it holds is old", a.ID)
		}
	}
	return ""
}

// askRecovered asks the members that gossip shows to have seen more recoveries whether self is one of
// theirs. If so it only has to catch up: their cluster restored another one's backup, and then its
// own again. No answer counts as no.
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

// checkNotOutdated asks, before this node votes or serves, whether its cluster went on without it: at
// the Raft addresses of all members in its data, and at its join addresses. A node that does not
// answer in time does not prevent the start.
func checkNotOutdated(cfg Config, self Member, ask asker, members []raft.Server, g *transport.Gossip, asking *sync.WaitGroup) error {
	if self.ClusterID == "" {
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
			there, _ := ask.Ask(ctx, s, questionFrom(self)) // an error leaves it empty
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

func (n *Node) retireIfOutdated(other transport.Answer) {
	if why := outdated(n.self(), other); why != "" {
		n.retire(why)
	}
}

// formerServers are whatever servers are now at the addresses of the members before a recovery.
func formerServers(dir string) (list []raft.Server, err error) {
	addresses, err := storage.FormerMembers(dir)
	for _, a := range addresses {
		list = append(list, raft.Server{ID: transport.Anybody, Address: raft.ServerAddress(a)})
	}
	return list, err
}

// informFormerMembers keeps announcing a recovery to the members from before it. They may come back at
// any time, and this node may have moved to an address that they do not know.
func (n *Node) informFormerMembers(ctx context.Context) {
	former, err := formerServers(n.cfg.DataDir)
	if err != nil {
		n.log.Warn("members of before the recovery are not told of it", "error", err)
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
