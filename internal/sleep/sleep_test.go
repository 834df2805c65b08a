package sleep

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepReturnsAfterTheDurationOrWhenTheContextIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		if err := For(ctx, time.Second); err != nil || time.Since(began) != time.Second {
			t.Errorf("a sleep within the deadline: %v after %v", err, time.Since(began))
		}
		if err := For(ctx, time.Hour); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Minute {
			t.Errorf("a sleep beyond the deadline: %v after %v", err, time.Since(began))
		}
		if err := For(ctx, 0); err == nil {
			t.Error("no error although the context is done")
		}
	})
}
