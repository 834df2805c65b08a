package client

import (
	"time"
)

// initialBackoff is the upper bound of the first retry delay. It is about the time that a cluster
// on one network needs to detect the loss of its leader.
const initialBackoff = 100 * time.Millisecond

// maxRetryAfter caps a node's retry hint, so that a wrong hint cannot make leases expire.
const maxRetryAfter = time.Minute

// fullJitter returns the delay before retry n (from 0). It is uniform between zero and an
// exponentially growing bound, so that clients that failed together do not retry together
// (AWS, "Exponential Backoff And Jitter", 2015).
func fullJitter(n int, limit time.Duration, random float64) time.Duration {
	bound := limit
	if n < 30 {
		bound = min(limit, initialBackoff<<n)
	}
	return time.Duration(random * float64(bound))
}

// backoffWithHint returns the delay when a node has sent a retry hint: the hint plus jitter, so
// that clients with the same hint do not retry at the same instant.
func backoffWithHint(hint time.Duration, n int, limit time.Duration, random float64) time.Duration {
	hint = min(hint, maxRetryAfter)
	return hint + max(fullJitter(n, limit, random), time.Duration(random*float64(hint/2)))
}
