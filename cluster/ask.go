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
)

const (
	// askTimeout limits one query to another node. A member that takes longer counts as unreachable.
	askTimeout = time.Second
	// askRoundTrips is how many round trips a query needs, including the TCP and TLS handshakes. Nodes with a long Raft
	// timeout may be far apart, so a query may take one Raft timeout for each round trip.
	askRoundTrips = 4
)

// asker sends queries to other nodes (see transport.Dialer.Ask).
type asker interface {
	Ask(ctx context.Context, to raft.Server, q transport.Question) (transport.Answer, error)
}

// askFunc is an asker for Parts.Ask.
type askFunc func(ctx context.Context, to raft.Server, q transport.Question) (transport.Answer, error)

func (ask askFunc) Ask(ctx context.Context, to raft.Server, q transport.Question) (transport.Answer, error) {
	return ask(ctx, to, q)
}

// report is a member's response to a query, or the error that the query failed with.
type report struct {
	transport.Answer
	err   error
	apart bool // the member is on the other side of a fork
}

// askMembers queries every server in the Raft configuration, including non-voters, for its build
// information. If upTo is a nonzero log index, the query also requests the state hash at that index.
func (n *Node) askMembers(ctx context.Context, upTo uint64) []report {
	return n.askServers(ctx, n.configuration().Servers, upTo)
}

func (n *Node) askServers(ctx context.Context, servers []raft.Server, upTo uint64) []report {
	reports := make([]report, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		wg.Go(func() { reports[i] = n.askServer(ctx, s, upTo) })
	}
	wg.Wait()
	return reports
}

// askServer queries one server, and compares the two logs if upTo is an index that this node has. A server on the other side
// of a fork is reported as not sharing its usage history.
func (n *Node) askServer(ctx context.Context, s raft.Server, upTo uint64) report {
	if string(s.ID) == n.id {
		return report{Answer: n.Answer(transport.Question{})}
	}
	r := n.query(ctx, s, upTo)
	if r.err == nil && upTo > 0 && r.Landmark.Index <= n.forks.ancestry().Last() {
		n.forks.compareLogs(s.ID, r.Answer)
	}
	if n.forks.of(s.ID).apart() {
		r.apart = true
		r.History = 0
	}
	return r
}

func (n *Node) query(ctx context.Context, s raft.Server, upTo uint64) report {
	ctx, cancel := context.WithTimeout(ctx, n.askBound())
	defer cancel()
	q := questionFrom(n.self())
	q.LogVersion = n.fsm.LogVersion()
	q.UpTo = upTo
	asked := time.Now()
	answer, err := n.asker.Ask(ctx, s, q)
	n.exitIfOutdated(answer)
	if err == nil && answer.ID != string(s.ID) {
		err = fmt.Errorf("a different server (%s) responded at its address", answer.ID)
	}
	answer.ID = string(s.ID)
	n.contacts.record(s.ID, asked, answer.Condition, err)
	return report{Answer: answer, err: err}
}

func (n *Node) askBound() time.Duration { return max(askTimeout, askRoundTrips*n.cfg.HeartbeatTimeout) }

func questionFrom(self Member) transport.Question {
	return transport.Question{From: self.ID, ClusterID: self.ClusterID, Recoveries: self.Recoveries}
}

// senderOf returns what a query reveals about its sender. The byID argument is true if the query was addressed to this
// node's server ID. A node uses server IDs only to address members of its cluster, so byID implies that the sender
// considers this node a member.
func senderOf(q transport.Question, byID bool) transport.Answer {
	return transport.Answer{ID: q.From, ClusterID: q.ClusterID, Recoveries: q.Recoveries, KnowsAsker: byID}
}

// shortAnswer returns a response that only identifies the server and its cluster.
func shortAnswer(m Member, knowsAsker bool) transport.Answer {
	return transport.Answer{ID: m.ID, ClusterID: m.ClusterID, Recoveries: m.Recoveries, KnowsAsker: knowsAsker}
}

// Answer returns the response to a member's query. It has this node's build, wall clock and faults, and its state
// hash and landmark if the query requests them.
func (n *Node) Answer(q transport.Question) transport.Answer {
	a := shortAnswer(n.self(), n.isMember(q.From))
	a.LogVersion = n.fsm.Understands()
	a.Build = n.cfg.Version
	a.Wall = n.clocks.Wall().UnixMilli()
	a.Stepped = n.dates.stepped()
	a.Faults = slices.Sorted(maps.Keys(n.faults.ofSelf()))
	a.DiskUse = n.space.use.Load()
	a.KeysID, a.UnstoredKeysID = n.faults.keysIDs()
	a.Settings, a.Proxies = n.faults.sharedSettings()
	a.NameDays = new(n.cfg.History.NameDays)
	a.Certificates = n.faults.ownCertificates()
	a.Condition = n.degradation.condition()
	a.AskerUnresponsive = n.degradation.accuses(q.From)
	a.Orphan = n.elections.orphan.Load()
	if store := n.History(); store != nil {
		a.History = store.Revision()
	}
	if q.UpTo > 0 {
		d := n.fsm.Digest(q.UpTo)
		a.Index = d.Index
		a.Hash = d.Hash[:]
		a.Landmark = n.forks.ancestry().At(q.UpTo)
		n.forks.describe(&a, raft.ServerID(q.From))
	} else {
		a.Contacts = n.contacts.report()
	}
	return a
}

// respond handles queries from other nodes while this node is running. A retired node learns only that it is retired.
func (n *Node) respond(q transport.Question, byID bool, reply func(transport.Answer)) {
	if n.LockedOut(q.From) {
		if !byID { // see startingResponder
			a := shortAnswer(n.self(), false)
			a.AskerRetired = true
			reply(a)
		}
		return
	}
	if byID {
		reply(n.Answer(q))
		n.contacts.refreshIfWanted(q)
		n.upgrades.failIfTooOld(q)
	} else {
		a := shortAnswer(n.self(), n.isMember(q.From))
		position := n.Position()
		a.Position = &position
		a.Landmark = n.forks.ancestry().At(q.UpTo)
		reply(a)
	}
	n.exitIfOutdated(senderOf(q, byID))
}

// startingResponder responds to queries while the node starts, using information from the data directory. The responder
// ignores queries that are addressed to this node's ID. A starting node has no state hash yet, and the sender would
// treat a response without a hash as agreement.
func startingResponder(cfg Config, self Member, data stored) transport.Responder {
	return func(q transport.Question, byID bool, reply func(transport.Answer)) {
		if !byID {
			a := shortAnswer(self, hasServer(data.members, q.From))
			a.Position = &data.position
			a.Landmark = data.ancestry.At(q.UpTo)
			reply(a)
		}
		if why := outdated(self, senderOf(q, byID)); why != "" {
			if err := storage.MarkSpent(cfg.DataDir, why); err != nil {
				cfg.Logger.Error("the cluster was recovered without this node, but marking the data directory as invalid failed", "error", err)
			}
		}
	}
}
