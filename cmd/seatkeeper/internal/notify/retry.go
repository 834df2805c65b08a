package notify

import (
	"context"
	"errors"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const (
	// retryPeriod is how long a failed delivery is retried. The delay between attempts doubles up to maxBackoff.
	retryPeriod = 24 * time.Hour
	maxBackoff  = 5 * time.Minute
)

// The attempts type tracks the retries and repetitions of one notification. This state is not replicated.
type attempts struct {
	backoff time.Duration // zero unless the last attempt failed
	next    time.Time
	done    bool // the first delivery has succeeded or has been abandoned
}

func (a attempts) failing() bool { return a.backoff > 0 }

// A receiverPause records a Retry-After header. It applies to all notifications, because a rate limit does too.
type receiverPause struct {
	url   string
	until time.Time
}

// tryDeliver delivers a notification if its first delivery, a retry or a repetition is due.
func (n *Notifier) tryDeliver(ctx context.Context, hook config.Notify, notice Notice, a *attempts) {
	repeat, _ := hook.RepeatEvery() // the config has been validated
	if a.done && (repeat == 0 || notice.Resolves != "") {
		*a = attempts{done: true}
		return
	}
	if a.done && !a.failing() {
		// Repetitions are counted from the notification's time, so that a new leader continues the same schedule.
		if due := time.Now().Add(repeat - max(time.Since(notice.Time), 0)%repeat); a.next.IsZero() || due.Before(a.next) {
			a.next = due
		}
	}
	if time.Now().Before(a.next) || n.pause.url == hook.URL && time.Now().Before(n.pause.until) {
		return
	}
	notice.Cluster = n.cluster
	err := n.deliver(ctx, hook, notice)
	n.node.SetFault(cluster.FaultNotify, err)
	if err == nil {
		if !a.done {
			n.log.Info("notification delivered", "id", notice.ID, "kind", notice.Kind)
		}
		*a = attempts{done: true}
		return
	}
	a.backoff = min(max(2*a.backoff, pollInterval), maxBackoff)
	wait := a.backoff
	if rejected, ok := errors.AsType[*rejection](err); ok {
		n.pause, wait = receiverPause{hook.URL, time.Now().Add(rejected.retryAfter)}, max(wait, rejected.retryAfter)
	}
	a.next = time.Now().Add(a.backoff)
	if !a.done && time.Since(notice.Time) >= retryPeriod {
		a.done = true
		n.log.Error("failed to deliver a notification for a day; giving up", "id", notice.ID, "text", notice.Text, "error", err)
	} else {
		n.log.Warn("failed to deliver a notification; retrying", "id", notice.ID, "again_in", wait, "error", err)
	}
}
