// Package sleep provides a sleep that a context can cancel.
package sleep

import (
	"context"
	"time"
)

// For waits until d has passed or ctx is done, and returns the context's error.
func For(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	return ctx.Err()
}
