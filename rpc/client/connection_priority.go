package client

import (
	"maps"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// This file makes a program that waits for seats give way to those that run or start, when a node is busy.

// priority returns the protocol name that tells a node how urgent a new connection is, or "" for a program that starts.
func (c *Client) priority() string {
	switch {
	case c.waiters.Load() > 0 && !c.holdsSeat():
		return wire.WaitingALPN
	case c.established.Load():
		return wire.PriorityALPN
	}
	return ""
}

func (c *Client) holdsSeat() bool {
	c.mu.Lock()
	sessions := slices.Collect(maps.Keys(c.sessions))
	c.mu.Unlock()

	return slices.ContainsFunc(sessions, func(s *Session) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return len(s.held) > 0 || s.resuming
	})
}

// noteWaiter counts a checkout as a waiter if a response has told it to wait.
func (c *Client) noteWaiter(w *pendingCheckout, e *Error, left time.Duration) {
	if !w.waiter && e != nil && left > 0 && (waitable(e) || e.Reason == lease.Overloaded) {
		w.waiter = true
		c.waiters.Add(1)
	}
}

// waiterPatience is how long a waiter gives one node to accept a connection, before it also tries the next.
const waiterPatience = 5 * time.Second

// patience returns plan.patience for the next request of a checkout that may wait for the given time.
func (w *pendingCheckout) patience(left time.Duration) time.Duration {
	if !w.waiter || left < usualMembers*waiterPatience {
		return 0
	}
	return waiterPatience
}
