package listener

import "time"

const (
	// sweepInterval is how often the listener looks for connections to close while it has too many.
	sweepInterval = 25 * time.Millisecond
	// settleTime is how long a connection normally needs to finish a call, or to close after it was asked to.
	settleTime = time.Second
	// drainTimeout is how long a draining connection may stay open without any activity.
	drainTimeout = 5 * time.Second

	// RebalanceInterval is how often Rebalance must be called. With rebalanceBatch, it limits the clients that are sent
	// elsewhere to 500 per second, which the other nodes can accept while they serve their own clients.
	RebalanceInterval = 500 * time.Millisecond
	rebalanceBatch    = 250
)

// These are the values of the metric label that says why a connection was drained.
const (
	atLimit  = "limit"
	noLeader = "no_leader"
)

// drain asks the client to disconnect after its current calls. The caller must hold mu.
func (l *Listener) drain(c *trackedConn, why string) {
	if c.openEntry == nil || c.leaving.Swap(true) {
		return
	}
	c.drained = time.Now()
	c.quietSince = time.Now()
	l.draining[c] = struct{}{}
	l.cfg.Metrics.ConnectionsDrained.WithLabelValues(why).Inc()
	l.scheduleSweep()
	go c.sendGoAway() // the write blocks if the client does not read
}

// scheduleSweep makes sure that a sweep runs soon. The caller must hold mu.
func (l *Listener) scheduleSweep() {
	if !l.sweeping && !l.closed {
		l.sweeping = true
		time.AfterFunc(sweepInterval, l.sweep)
	}
}

// sweep drains the connections that exceed the resident ones, and closes those that have stalled.
func (l *Listener) sweep() {
	l.mu.Lock()
	now := time.Now()
	stalled := l.stalled(now)
	l.drainExcess(now)
	l.sweeping = false
	if l.open.Len() > l.resident || len(l.draining) > 0 {
		l.scheduleSweep()
	}
	l.mu.Unlock()
	for _, c := range stalled {
		c.abort()
	}
}

// drainExcess drains the newest idle connections until only the resident ones remain. Heartbeats are cyclic, so the
// connection that has been idle the longest is the next to be needed, and closing that one would make every client
// reconnect. The caller must hold mu.
func (l *Listener) drainExcess(now time.Time) {
	excess := l.open.Len() - l.resident
	for e := l.open.Back(); e != nil && excess > 0; e = e.Prev() {
		c := e.Value.(*trackedConn)
		switch {
		case c.leaving.Load():
			if now.Sub(c.drained) > settleTime {
				continue // the client is slow to leave, so another must
			}
		case !c.addr.Accepted.Load(): // a client that has not authenticated must not displace one that has
		case c.addr.calls.Load() > 0:
			if now.Sub(c.opened) > settleTime {
				continue // the call may last for minutes
			}
		default:
			l.drain(c, atLimit)
		}
		excess--
	}
}

// stalled returns the connections that must be closed without the client's cooperation. The caller must hold mu.
func (l *Listener) stalled(now time.Time) (list []*trackedConn) {
	for c := range l.draining {
		if c.wrote.Swap(false) || c.addr.calls.Load() > 0 {
			c.quietSince = now
		} else if now.Sub(c.quietSince) > drainTimeout {
			list = append(list, c)
		}
	}
	// Connections that never authenticate must not keep clients that do from becoming resident.
	for l.open.Len()-len(list) > l.resident {
		c := l.evictable(HandshakeTimeout, false)
		if c == nil {
			break
		}
		list = append(list, c)
	}
	return list
}

// Rebalance must be called once per RebalanceInterval. If the node cannot serve its clients, Rebalance drains a batch
// of connections, so that a load balancer can send those clients to another node. Connections that were drained by
// Peer.SendElsewhere since the last call count toward the batch.
func (l *Listener) Rebalance(unserved bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for e := l.open.Front(); unserved && e != nil && l.budget > 0; e = e.Next() {
		if c := e.Value.(*trackedConn); c.addr.Accepted.Load() && c.addr.calls.Load() == 0 {
			l.sendElsewhere(c)
		}
	}
	l.budget = rebalanceBatch
}

// sendElsewhere drains a client's connection if the budget allows it. The caller must hold mu.
func (l *Listener) sendElsewhere(c *trackedConn) {
	if l.budget > 0 && !c.leaving.Load() && c.openEntry != nil {
		l.budget--
		l.drain(c, noLeader)
	}
}
