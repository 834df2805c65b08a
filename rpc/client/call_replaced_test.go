package client

import (
	"context"
	"sync"
	"testing"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (n *fakeNode) StatusLeader(context.Context, *pb.StatusLeaderRequest) (*pb.StatusLeaderResponse, error) {
	n.f.mu.Lock()
	defer n.f.mu.Unlock()
	n.f.calls = append(n.f.calls, "leader")
	return &pb.StatusLeaderResponse{Address: n.f.leader}, nil
}

// delayCheckouts makes the current leader take the given time for each checkout.
func (f *fakeCluster) delayCheckouts(delay time.Duration) {
	f.set(func() {
		slow := f.leader
		f.before = func(method string, _ any) error {
			f.mu.Lock()
			applies := method == "checkout" && f.leader == slow
			f.mu.Unlock()
			if applies {
				time.Sleep(delay)
			}
			return nil
		}
	})
}

// connectedSession returns a session that holds a seat and has sent its first heartbeat.
func (f *fakeCluster) connectedSession(t *testing.T, addr string) (*Client, *Session) {
	c, s := f.open(t, f.config(addr), SessionConfig{})
	mustCheckout(t, s, "cad")
	time.Sleep(45 * time.Second)
	return c, s
}

func TestConnectedProgramLeavesAFrozenLeaderOnceItIsReplaced(t *testing.T) {
	for _, election := range []time.Duration{500 * time.Millisecond, 1050 * time.Millisecond, 1500 * time.Millisecond} {
		for _, alsoSilent := range []string{"", "b:1"} {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1", "b:1", "c:1", "d:1", "e:1")
				_, s := f.connectedSession(t, "a:1")
				f.delayCheckouts(time.Hour)
				limit := max(election, suspectAfter) + suspectPoll
				if alsoSilent != "" {
					f.set(func() { f.nodes[alsoSilent].blackhole = true })
					limit = max(limit, suspectAfter+suspectPatience+suspectPoll)
				}
				time.AfterFunc(election, func() { f.set(func() { f.leader = "d:1" }) })

				began := time.Now()
				mustCheckout(t, s, "mesh")
				if took := time.Since(began); took > limit || f.seatsInUse() != 2 {
					t.Errorf("election after %v, %q is silent too: took %v, want %v; %d seats in use", election, alsoSilent, took, limit, f.seatsInUse())
				}
			})
		}
	}
}

func TestSlowLeaderIsNotAbandoned(t *testing.T) {
	for _, addr := range []string{"a:1", "alias:1"} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1", "b:1", "c:1")
			f.nodes["alias:1"] = f.nodes["a:1"] // a load balancer, or another name of the leader
			_, s := f.connectedSession(t, addr)
			f.delayCheckouts(DefaultAttemptTimeout - 100*time.Millisecond)
			before := f.count("checkout")
			mustCheckout(t, s, "mesh")
			if sent := f.count("checkout") - before; sent != 1 {
				t.Errorf("through %s: the checkout was sent %d times", addr, sent)
			}
		})
	}
}

func TestClientThatStillHearsFromItsLeaderAsksNoOtherMember(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		c, s := f.connectedSession(t, "a:1")
		f.delayCheckouts(DefaultAttemptTimeout - 100*time.Millisecond)
		var others sync.WaitGroup
		others.Go(func() {
			for range 4 {
				time.Sleep(500 * time.Millisecond)
				if _, err := c.Cluster().StatusPeers(t.Context(), &pb.StatusPeersRequest{}); err != nil {
					t.Error(err)
				}
			}
		})
		mustCheckout(t, s, "mesh")
		others.Wait()
		if asked := f.count("leader"); asked != 0 {
			t.Errorf("asked for the leader %d times", asked)
		}
	})
}

func TestSlowLeaderCostsOneConnectionInsteadOfOneForEachRequest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		var links watchedLinks
		_, s := f.open(t, links.config(f, "a:1"), SessionConfig{})
		mustCheckout(t, s, "cad")
		time.Sleep(45 * time.Second)
		f.delayCheckouts(DefaultAttemptTimeout - 100*time.Millisecond)
		before := links.opened.Load()
		for range 10 {
			if err := mustCheckout(t, s, "mesh").CheckIn(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if opened := links.opened.Load() - before; opened > 1 {
			t.Errorf("ten slow checkouts opened %d connections", opened)
		}

		time.Sleep(slowMemory)
		f.delayCheckouts(time.Hour)
		time.AfterFunc(time.Second, func() { f.set(func() { f.leader = "c:1" }) })
		began := time.Now()
		mustCheckout(t, s, "mesh")
		if took := time.Since(began); took > time.Second+suspectPoll {
			t.Errorf("a later freeze took %v", took)
		}
	})
}

func TestCallOnAStreamLeavesAFrozenLeaderOnceItIsReplaced(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1", "c:1")
		f.streams.offered = true
		_, s := f.connectedSession(t, "a:1")
		if err := mustCheckout(t, s, "mesh").CheckIn(t.Context()); err != nil { // two calls in a row open the stream
			t.Fatal(err)
		}
		f.delayCheckouts(time.Hour)
		time.AfterFunc(time.Second, func() { f.set(func() { f.leader = "c:1" }) })

		began := time.Now()
		mustCheckout(t, s, "mesh")
		var streamed int
		f.set(func() { streamed = f.streams.carried })
		if took := time.Since(began); took > time.Second+suspectPoll || streamed < 2 {
			t.Errorf("took %v, with %d calls on a stream", took, streamed)
		}
	})
}
