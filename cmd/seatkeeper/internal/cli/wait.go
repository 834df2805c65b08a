package cli

import (
	"context"
	"errors"
	"time"
)

// WaitFor polls the check function until it returns nil or the timeout passes.
func WaitFor(ctx context.Context, what string, bound time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			if errors.Is(ctx.Err(), context.Canceled) {
				return ctx.Err()
			}
			return Exitf(ExitError1, "%s: timed out after %s: %v", what, bound, err)
		case <-tick.C:
		}
	}
}
