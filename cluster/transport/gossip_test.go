package transport

import (
	"encoding/json"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
)

// Gossip about a member can arrive out of order. Its leave message may be reordered with metadata that it published earlier, or
// with a report that it is dead. The member must count as having left in every case.
func TestLeaveMessageIsNotOverriddenByOutOfOrderGossip(t *testing.T) {
	t.Parallel()
	node := func(run, api string) *memberlist.Node {
		meta, err := json.Marshal(Member{ID: "n1-0", APIAddress: api, Run: run})
		if err != nil {
			t.Fatal(err)
		}
		return &memberlist.Node{Name: "n1-0", Meta: meta}
	}
	for name, news := range map[string]func(*Gossip){
		"in order": func(g *Gossip) { g.NotifyMsg([]byte("left n1-0 one")) },
		"an update after the leave message": func(g *Gossip) {
			g.NotifyMsg([]byte("left n1-0 one"))
			g.NotifyUpdate(node("one", "b"))
		},
		"declared dead before the leave message": func(g *Gossip) {
			g.NotifyLeave(node("one", "a"))
			g.NotifyMsg([]byte("left n1-0 one"))
			g.NotifyJoin(node("one", "a"))
		},
		"leave message last": func(g *Gossip) {
			g.NotifyLeave(node("one", "a"))
			g.NotifyMsg([]byte("left n1-0 one"))
		},
	} {
		g := &Gossip{log: hclog.NewNullLogger(), changed: make(chan struct{}, 1), members: map[string]neighbour{}, left: map[string]string{}}
		g.NotifyJoin(node("one", "a"))
		news(g)
		g.NotifyLeave(node("one", "b"))
		g.NotifyMsg([]byte("left stranger one"))
		g.NotifyMsg([]byte("left n1-0 " + strings.Repeat("x", runLength+1)))
		if len(g.left) != 1 || len(g.left["n1-0"]) > runLength {
			t.Errorf("%s: remembered %v", name, g.left)
		}
		if !g.HasLeft("n1-0") || len(g.Members()) != 0 {
			t.Errorf("%s: the member is not reported as left", name)
		}
		g.NotifyJoin(node("two", "a"))
		g.NotifyLeave(node("two", "a"))
		if g.HasLeft("n1-0") {
			t.Errorf("%s: the member rejoined and died, but is reported as left", name)
		}
	}
}

// A node that lost its data may have no address to join. It can still hear of one member from a broadcast that was sent to its
// former self.
func TestNodeWithoutJoinAddressesAsksALiveMemberForTheMissingOnes(t *testing.T) {
	t.Parallel()
	a, _ := openPorts(t, "a")
	b, _ := openPorts(t, "b")
	must(t, b.gossip.Join(a.gossip.Address()))
	rebuilt, _ := openPorts(t, "c")
	rebuilt.gossip.NotifyJoin(a.gossip.list.Load().LocalNode())
	rebuilt.gossip.Expect([]string{"a", "b", "c"})
	eventually(t, "the node sees all three members", func() bool { return len(rebuilt.gossip.Members()) == 3 })
}

func TestGossipKeyIDIsShortStableAndDistinguishesKeys(t *testing.T) {
	one, two := []byte(strings.Repeat("o", 32)), []byte(strings.Repeat("n", 32))
	if GossipKeyID(one) == GossipKeyID(two) || GossipKeyID(one) != GossipKeyID(slices.Clone(one)) || len(GossipKeyID(one)) != 8 {
		t.Errorf("ids %s and %s", GossipKeyID(one), GossipKeyID(two))
	}
}

func TestPortProbesDetectAWrongServerIDOrDNSFailureOrBlockedUDP(t *testing.T) {
	t.Parallel()
	// This address accepts TCP connections but does not respond on UDP.
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a, _ := openPorts(t, "a")
	began := time.Now()
	if _, took, err := a.raft.tryRaft(t.Context(), a.id, a.raftAddress); err != nil {
		t.Errorf("probing the node itself: %v", err)
	} else if took > time.Since(began)-refusalWait {
		t.Errorf("the wait after the greeting is counted as round-trip time: %v", took)
	}
	if _, _, err := a.raft.tryRaft(t.Context(), "b-00000001", a.raftAddress); err == nil || !strings.Contains(err.Error(), "different server ID") {
		t.Errorf("another id at this address: %v", err)
	}
	if _, _, err := a.raft.tryRaft(t.Context(), a.id, "no..such..host:1"); err == nil || !strings.Contains(err.Error(), "cannot resolve host name") {
		t.Errorf("a name that does not resolve: %v", err)
	}
	list := a.raft.Reach(t.Context(), nil, a.gossip, []string{l.Addr().String()})
	if len(list) != 2 {
		t.Fatalf("tried %+v", list)
	}
	if r := list[0]; r.Port != PortGossipTCP || r.Err != nil {
		t.Errorf("TCP of the join address: %+v", r)
	}
	if r := list[1]; r.Port != PortGossipUDP || !errors.Is(r.Err, errNoAck) {
		t.Errorf("UDP of the join address: %+v", r)
	}
}
