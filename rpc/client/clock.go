package client

import (
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/clock"
)

// These types are defined in package lease with the rest of the lease protocol. The aliases let applications
// use them without importing that package.
type (
	// Instant is a reading of the client's clock, which keeps running while the machine is suspended.
	Instant = lease.Instant
	// State is the state of a lease as the client sees it: Active, Expiring or Lost.
	State = lease.State
	// Belief tracks how long the client may treat a lease as valid.
	Belief = lease.Belief
)

// The states of a lease as its holder sees it.
const (
	// Lost means that the cluster revoked the lease, or that its grace period is over.
	Lost = lease.Gone
	// Active means that the last heartbeat succeeded in time.
	Active = lease.Active
	// Expiring means that the lease was not renewed within its TTL. The application may keep using the seat
	// during the grace period.
	Expiring = lease.Expiring
)

// Margin is the fraction by which the client's clock may run slower than the cluster's. The SDK shortens
// every lease by this fraction.
const Margin = 1.0 / lease.MarginParts

// SystemClock returns the current time on a clock that keeps running while the machine is suspended or paused
// by its hypervisor. It is safe for concurrent use.
func SystemClock() Instant { return clock.Now() }
