package rpc

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpchealth "google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
)

// cutConn swallows what is written after the next cut.
type cutConn struct {
	net.Conn
	cuts   *atomic.Int32
	before int32
}

func (c cutConn) Write(p []byte) (int, error) {
	if c.cuts.Load() > c.before {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// gRPC waits for up to two minutes between attempts to connect, and TCP as long after a cut.
func TestAnotherNodeIsReachedAsSoonAsItIsBack(t *testing.T) {
	for _, trouble := range []string{"it was down", "the path was cut"} {
		t.Run(trouble, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := bufconn.Listen(1 << 16)
				node := grpc.NewServer()
				healthpb.RegisterHealthServer(node, grpchealth.NewServer())
				go func() { _ = node.Serve(l) }()
				defer node.Stop()
				var away atomic.Bool
				var cuts atomic.Int32
				peers := newPeerConns(nil)
				defer peers.close()
				peers.reach = func(ctx context.Context, _ string) (net.Conn, error) {
					if away.Load() {
						return nil, errors.New("no route to host")
					}
					c, err := l.DialContext(ctx)
					return cutConn{c, &cuts, cuts.Load()}, err
				}
				ask := func() error {
					conn, err := peers.to("n2:7800")
					if err != nil {
						return err
					}
					ctx, cancel := context.WithTimeout(t.Context(), DefaultRequestTimeout)
					defer cancel()
					if !ready(ctx, conn) {
						return errors.New("no connection")
					}
					_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
					return err
				}
				if trouble == "the path was cut" {
					if err := ask(); err != nil {
						t.Fatal(err)
					}
				}
				away.Store(true)
				cuts.Add(1)
				for range 60 {
					if ask() == nil {
						t.Fatal("a node that is away has answered")
					}
					time.Sleep(time.Second)
				}
				away.Store(false)
				if err := ask(); err != nil {
					t.Errorf("the node is back, and is not reached: %v", err)
				}
			})
		})
	}
}

// A short cut is over before keepalive notices it.
func TestStatusReachesANodeRightAfterAShortCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, node := bufconn.Listen(1<<16), grpc.NewServer()
		go func() { _ = node.Serve(l) }()
		defer node.Stop()
		var cuts atomic.Int32
		peers := newPeerConns(nil)
		defer peers.close()
		peers.reach = func(ctx context.Context, _ string) (net.Conn, error) {
			c, err := l.DialContext(ctx)
			return cutConn{c, &cuts, cuts.Load()}, err
		}
		const answered = codes.Unimplemented
		for i, want := range []codes.Code{answered, codes.DeadlineExceeded, answered} {
			ctx, cancel := context.WithTimeout(t.Context(), DefaultStatusWait)
			if _, err := peers.status(ctx, "n2:7800"); status.Code(err) != want {
				t.Errorf("call %d: %v, want %v", i+1, err, want)
			}
			cancel()
			cuts.Store(1)
		}
	})
}
