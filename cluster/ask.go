package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
	"github.com/seatkeeper/seatkeeper/fsm"
)

const (
	// askTimeout bounds one question: a member that takes longer counts as away.
	askTimeout = time.Second
	// askTrips round trips connect, shake hands and ask. They count where Raft's timeout is long,
	// because nodes may then be as far apart.
	askTrips = 4
)

// asker puts questions to other nodes; see transport.Dialer.Ask. A simulated transport cannot, so
// its cluster never raises the log version, and compares ledgers only with Parts.Digest.
type asker interface {
	Ask(ctx context.Context, to raft.Server, q transport.Question) (transport.Answer, error)
}

// digestAsker answers with a digest only; see Parts.Digest.
type digestAsker func(ctx context.Context, id raft.ServerID, upTo uint64) (fsm.Digest, error)

func (ask digestAsker) Ask(ctx context.Context, to raft.Server, q transport.Question) (transport.Answer, error) {
	d, err := ask(ctx, to.ID, q.UpTo)
	return transport.Answer{ID: string(to.ID), Index: d.Index, Hash: d.Hash[:]}, err
}

// report is a member's answer, or why there was none.
type report struct {
	transport.Answer
	err error
}

// askMembers asks every server of the raft configuration, voter or not, about its build, and for its
// digest at an index unless that is 0.
func (n *Node) askMembers(ctx context.Context, upTo uint64) []report {
	servers := n.configuration().Servers
	reports := make([]report, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		wg.Go(func() { reports[i] = n.askServer(ctx, s, upTo) })
	}
	wg.Wait()
	return reports
}

func (n *Node) askServer(ctx context.Context, s raft.Server, upTo uint64) report {
	if string(s.ID) == n.id {
		return report{Answer: n.fullAnswer(transport.Question{})}
	}
	ctx, cancel := context.WithTimeout(ctx, n.askBound())
	defer cancel()
	q := questionFrom(n.self())
	q.LogVersion, q.UpTo = n.fsm.LogVersion(), upTo
	answer, err := n.asker.Ask(ctx, s, q)
	n.retireIfOutdated(answer)
	if err == nil && answer.ID != string(s.ID) {
		err = fmt.Errorf("%s answers", answer.ID)
	}
	answer.ID = string(s.ID)
	return report{answer, err}
}

func (n *Node) askBound() time.Duration { return max(askTimeout, askTrips*n.cfg.HeartbeatTimeout) }

func questionFrom(self Member) transport.Question {
	return transport.Question{From: self.ID, ClusterID: self.ClusterID, Recoveries: self.Recoveries}
}

// senderOf is what a question shows of the node that asks. Only members are asked by their id.
func senderOf(q transport.Question, byID bool) transport.Answer {
	return transport.Answer{ID: q.From, ClusterID: q.ClusterID, Recoveries: q.Recoveries, KnowsAsker: byID}
}

// shortAnswer says only which server this is, and of which cluster.
func shortAnswer(m Member, knowsAsker bool) transport.Answer {
	return transport.Answer{ID: m.ID, ClusterID: m.ClusterID, Recoveries: m.Recoveries, KnowsAsker: knowsAsker}
}

// fullAnswer adds this node's build, its clock and, if it is asked for, its digest.
func (n *Node) fullAnswer(q transport.Question) transport.Answer {
	a := shortAnswer(n.self(), n.isMember(q.From))
	a.LogVersion, a.Build, a.Wall = n.fsm.Understands(), n.cfg.Version, n.clocks.Wall().UnixMilli()
	own, keysID := n.faults.ofSelf()
	a.Faults, a.KeysID = slices.Sorted(maps.Keys(own)), keysID
	if q.UpTo > 0 {
		d := n.fsm.Digest(q.UpTo)
		a.Index, a.Hash = d.Index, d.Hash[:]
	}
	return a
}

// respond is the transport.Responder of a running node.
func (n *Node) respond(q transport.Question, byID bool, reply func(transport.Answer)) {
	if byID {
		reply(n.fullAnswer(q))
		n.failIfTooOld(q)
	} else {
		reply(shortAnswer(n.self(), n.isMember(q.From)))
	}
	n.retireIfOutdated(senderOf(q, byID))
}

// startingResponder answers from the data directory while the node starts. A question by id gets
// no answer yet, because one without a digest would count as agreeing with any ledger.
func startingResponder(cfg Config, self Member, members []raft.Server) transport.Responder {
	return func(q transport.Question, byID bool, reply func(transport.Answer)) {
		if !byID {
			reply(shortAnswer(self, hasServer(members, q.From)))
		}
		if why := outdated(self, senderOf(q, byID)); why != "" {
			if err := storage.MarkSpent(cfg.DataDir, why); err != nil {
				cfg.Logger.Error("this node was told that its data are old, which is not noted in them", "error", err)
			}
		}
	}
}
