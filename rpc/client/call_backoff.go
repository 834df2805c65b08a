package client

import (
	"time"
)

// initialBackoff is the upper bound of the first retry delay. The value is roughly how long a cluster on a local
// network needs to detect that its leader has failed.
const initialBackoff = 100 * time.Millisecond

// maxRetryAfter caps the retry delay that a node can ask for, so that a wrong value cannot make leases expire.
const maxRetryAfter = time.Minute

// fullJitter returns the delay before a retry, where n is the number of earlier retries. The delay is random, between
// zero and a limit that grows exponentially, so that clients that failed together do not retry together (AWS,
// "Exponential Backoff And Jitter", 2015).
func fullJitter(n int, limit time.Duration, random float64) time.Duration {
	bound := limit
	if n < 30 {
		bound = min(limit, initialBackoff<<n)
	}
	return time.Duration(random * float64(bound))
}

// backoffWithHint returns the retry delay that a node asked for, plus jitter. The jitter keeps clients from all
// retrying at the same instant.
func backoffWithHint(hint time.Duration, n int, limit time.Duration, random float64) time.Duration {
	hint = min(hint, maxRetryAfter)
	return hint + max(fullJitter(n, limit, random), time.Duration(random*float64(hint/2)))
}
