package rpc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/seatkeeper/seatkeeper/cluster"
)

// busyShare is the share of its CPUs above which a node blames its slowness on the load. A node that is throttled or
// paused uses less.
const busyShare = 0.25

// Vitals returns what the node needs to find out whether this API or another node's is degraded.
func (s *Server) Vitals() cluster.API { return &vitals{s: s, at: time.Now(), cpu: processCPUTime()} }

type vitals struct {
	s *Server
	// at is the time of the last call to Overloaded, and cpu is the process's CPU time then.
	at  time.Time
	cpu time.Duration
}

// ProbePeer uses the health check, which needs no access token and bypasses admission control.
func (v *vitals) ProbePeer(ctx context.Context, address string, connect bool) error {
	peers := v.s.statusPeers
	err := peers.call(address, func(conn *grpc.ClientConn) error {
		_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
		return err
	})
	if err != nil || !connect {
		return err
	}
	conn, err := peers.reach(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (v *vitals) Overloaded() bool {
	now, cpu := time.Now(), processCPUTime()
	busy := (cpu - v.cpu).Seconds() > busyShare*float64(runtime.GOMAXPROCS(0))*now.Sub(v.at).Seconds()
	v.s.mu.Lock()
	crowded := v.s.listener != nil && v.s.listener.LastCrowded().After(v.at)
	v.s.mu.Unlock()
	v.at, v.cpu = now, cpu
	return busy || crowded
}

func (v *vitals) CheckDescriptors() error {
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close() // nothing was written
	}
	if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
		return fmt.Errorf("the process has no file descriptors left: %w", err)
	}
	return nil
}
