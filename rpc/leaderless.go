package rpc

import (
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

// watchLeader runs until the server stops. While the node has been without a leader for Config.LeaderlessAfter, it
// drains client connections. Behind a load balancer, a client can reach another node only by reconnecting, and clients
// other than the SDKs do not reconnect by themselves while a node keeps responding.
func (s *Server) watchLeader(l *listener.Listener) {
	tick := time.NewTicker(listener.RebalanceInterval)
	defer tick.Stop()
	var lost time.Time // when the node was first seen without a leader
	for {
		select {
		case <-s.stopping:
			return
		case <-tick.C:
		}
		if _, known := s.cfg.Node.Leader(); known {
			lost = time.Time{}
		} else if lost.IsZero() {
			lost = time.Now()
		}
		leaderless := !lost.IsZero() && time.Since(lost) >= s.cfg.LeaderlessAfter
		s.leaderless.Store(leaderless)
		l.Rebalance(leaderless)
	}
}

// sendElsewhere handles a call that did not reach the leader. On a node without a leader, such connections are drained
// before idle ones. Otherwise a connection is drained only if its calls keep failing, as they do for a client that cannot
// follow a redirect.
func (s *Server) sendElsewhere(conn *listener.Peer) {
	if s.leaderless.Load() {
		conn.SendElsewhere(0)
	} else {
		conn.SendElsewhere(s.cfg.LeaderlessAfter)
	}
}
