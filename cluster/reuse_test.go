package cluster

import (
	"context"
	"crypto/tls"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// queryPeer is a Raft port without a node behind it. It responds to a status query with the log index that the query contains.
type queryPeer struct {
	*transport.Raft
	traffic  raftTraffic
	settings atomic.Value // the current Config.RaftTLS
	delay    atomic.Int64 // nanoseconds before each response
	asked    uint64
}

func newQueryPeer(t *testing.T, id string, settings func() (dial, accept *tls.Config)) *queryPeer {
	t.Helper()
	w, _ := fakeNetworks.Load(t)
	p := &queryPeer{}
	p.settings.Store(settings)
	current := func() (dial, accept *tls.Config) { return p.settings.Load().(func() (dial, accept *tls.Config))() }
	m, _, err := transport.NewMetrics(nil)
	must(t, err)
	var cfg Config
	p.traffic.count(w.(*fakeNetwork), &cfg)
	p.Raft, err = cfg.listenRaft(id+":1", transport.RaftConfig{ID: id, Dialer: transport.Dialer{TLS: current}, Logger: testLogger(id), Metrics: m})
	must(t, err)
	t.Cleanup(func() { p.Close() })
	p.SetResponder(func(q transport.Question, _ bool, reply func(transport.Answer)) {
		time.Sleep(time.Duration(p.delay.Load()))
		reply(transport.Answer{ID: id, Index: q.UpTo})
	})
	return p
}

// expect sends a status query to the server with the ID "b". It checks whether that server responds, and how many connections p
// has opened in total.
func (p *queryPeer) expect(t *testing.T, what string, responds bool, conns int64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	p.asked++
	a, err := p.Ask(ctx, raft.Server{ID: "b", Address: "b:1"}, transport.Question{UpTo: p.asked, From: "a"})
	if (err == nil) != responds || err == nil && a.Index != p.asked || p.traffic.conns.Load() != conns {
		t.Fatalf("%s: query %d got %+v and error %v after %d connections; want a response: %v, after %d connections",
			what, p.asked, a, err, p.traffic.conns.Load(), responds, conns)
	}
}

func TestReusedConnectionDoesNotHidePeerOrTLSFailures(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		roots, sign := raftCA(t)
		otherRoots, otherSign := raftCA(t)
		cert := sign("node.test")
		good := raftTLS(roots, cert)
		a, b := newQueryPeer(t, "a", good), newQueryPeer(t, "b", good)
		a.expect(t, "the first query", true, 1)
		a.expect(t, "the second query", true, 1)

		b.delay.Store(int64(waitTimeout + time.Second))
		a.expect(t, "a silent peer", false, 1)
		b.delay.Store(0)
		a.expect(t, "a peer that responds again", true, 2)

		must(t, b.Close())
		b = newQueryPeer(t, "b", good)
		a.expect(t, "a restarted peer", true, 3)

		conns := int64(3)
		for _, p := range []*queryPeer{a, b} {
			p.settings.Store(raftTLS(roots, sign("node.test")))
			a.expect(t, "a renewed certificate", true, conns+1)
			p.settings.Store(raftTLS(roots, otherSign("node.test")))
			a.expect(t, "a certificate from another CA", false, conns+2)
			p.settings.Store(good)
			a.expect(t, "the old certificate", true, conns+3)
			p.settings.Store(raftTLS(otherRoots, cert))
			a.expect(t, "a replaced CA", false, conns+4)
			p.settings.Store(good)
			a.expect(t, "the old CA", true, conns+5)
			conns += 5
		}
	})
}

func TestConnectionIsNotReusedAfterItsCertificateExpires(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		roots, sign := raftCA(t) // the CA's certificates are valid for an hour
		settings := raftTLS(roots, sign("node.test"))
		a, _ := newQueryPeer(t, "a", settings), newQueryPeer(t, "b", settings)
		time.Sleep(time.Hour - time.Second)
		a.expect(t, "a valid certificate", true, 1)
		time.Sleep(2 * time.Second)
		a.expect(t, "an expired certificate", false, 2)
	})
}
