package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// watchedLinks counts the pings that a client sends, and can drop everything that it sends on the connections that are open.
type watchedLinks struct {
	pings, opened, cut atomic.Int64
}

type watchedConn struct {
	net.Conn
	links  *watchedLinks
	number int64
}

func (w *watchedLinks) config(f *fakeCluster, addrs ...string) Config {
	cfg := f.config(addrs...)
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := f.dial(ctx, addr)
		return &watchedConn{conn, w, w.opened.Add(1)}, err
	}
	return cfg
}

func (c *watchedConn) Write(p []byte) (int, error) {
	if c.number <= c.links.cut.Load() {
		return len(p), nil
	}
	const head, ping, ack = 9, 6, 1
	for rest := p; len(rest) >= head; rest = rest[min(head+int(rest[1])<<8+int(rest[2]), len(rest)):] {
		if rest[3] == ping && rest[4] != ack {
			c.links.pings.Add(1)
		}
	}
	return c.Conn.Write(p)
}

func TestHeartbeatsSendNoPingsButALongCallNoticesADeadNode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1")
		var links watchedLinks
		c, s := f.open(t, links.config(f, "a:1", "b:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		time.Sleep(time.Hour)
		if pings := links.pings.Load(); pings > 0 {
			t.Errorf("%d pings with %d heartbeats", pings, f.count("renew"))
		}

		const report = 300 * time.Second
		time.AfterFunc(time.Second, func() { links.cut.Store(links.opened.Load()) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		_, err := c.Cluster().Usage(ctx, &pb.UsageRequest{PageSize: uint32(report.Seconds())})
		if lost := time.Since(began) - report; err != nil || lost < time.Second || lost > pingAfter+pingTimeout+time.Second {
			t.Errorf("the dead node cost %v; error: %v", lost, err)
		}
		wantState(t, l, Active)
	})
}

func TestOnlyRoutineHeartbeatsOfLongLeasesMayBeDelayed(t *testing.T) {
	for _, c := range []struct {
		name        string
		ttl, outage time.Duration
		explicit    bool
		want        bool
	}{
		{name: "routine", ttl: 120 * time.Second, want: true},
		{name: "explicit", ttl: 120 * time.Second, explicit: true},
		{name: "short lease", ttl: 36 * time.Second},
		{name: "near the deadline", ttl: 120 * time.Second, outage: 115 * time.Second},
	} {
		bubble(t, func(t *testing.T) {
			f := newFake(t, "a:1")
			f.ttl = c.ttl
			_, s := f.open(t, f.config("a:1"), SessionConfig{})
			mustCheckout(t, s, "cad")
			f.set(func() { f.leader = "" })
			time.Sleep(c.outage)

			first := make(chan bool, 1)
			f.set(func() {
				f.leader = "a:1"
				f.before = func(_ string, req any) error {
					if r, ok := req.(*pb.RenewRequest); ok && len(first) == 0 {
						first <- r.Background
					}
					return nil
				}
			})
			if c.explicit {
				if err := s.Renew(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			if got := <-first; got != c.want {
				t.Errorf("%s: background is %t", c.name, got)
			}
		})
	}
}

func TestCallsWithShortDeadlinesLeaveADeadConnection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1", "b:1")
		var links watchedLinks
		c, _ := f.open(t, links.config(f, "a:1", "b:1"), SessionConfig{})
		const deadline = time.Second
		call := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			_, err := c.Cluster().StatusPeers(ctx, &pb.StatusPeersRequest{})
			return err
		}
		if err := call(); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Minute)
		links.cut.Store(links.opened.Load())
		for began := time.Now(); call() != nil; {
			if time.Since(began) > pingAfter+2*deadline {
				t.Fatal("the client still uses the dead connection")
			}
		}

		time.Sleep(time.Minute)
		links.cut.Store(links.opened.Load())
		if call() == nil {
			t.Fatal("the second connection was not cut")
		}
		time.Sleep(time.Minute)
		if err := call(); err != nil {
			t.Errorf("a rare caller failed twice: %v", err)
		}
	})
}

func TestRequestThatNeedNotWaitKeepsTheConnection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		var links watchedLinks
		_, s := f.open(t, links.config(f, "a:1"), SessionConfig{})
		mustCheckout(t, s, "cad")
		if _, err := s.CheckoutWait(t.Context(), time.Minute, Item{Feature: "mesh"}); err != nil || links.opened.Load() != 1 {
			t.Errorf("%d connections; error: %v", links.opened.Load(), err)
		}
	})
}
