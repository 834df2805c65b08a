package notify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/alarms"
)

const (
	// retryPeriod is how long a failed delivery is retried. The delay between attempts doubles up to maxBackoff.
	retryPeriod = 24 * time.Hour
	maxBackoff  = 5 * time.Minute
	// deliveryGap is the pause between first deliveries to a webhook. Chat services accept one message a second.
	deliveryGap = time.Second
)

// The attempts type tracks the retries and repetitions of one notification. This state is not replicated.
type attempts struct {
	backoff time.Duration // zero unless the last attempt failed
	next    time.Time
	done    bool // the first delivery has succeeded or has been abandoned
}

func (a attempts) failing() bool { return a.backoff > 0 }

// A receiverPause records a Retry-After header or the status 429. It applies to all notifications, because a rate limit does too.
type receiverPause struct {
	url   string
	until time.Time
}

// sendDue delivers the notifications that are due. The most urgent go first, and then those that have waited longest.
// Repetitions get a turn of their own, so that they do not expire at the receiver while many notifications are waiting.
func (n *Notifier) sendDue(ctx context.Context, hook config.Notify, records map[string]record) error {
	tried := map[string]attempts{}
	ids := map[string]string{}
	var pending, delivered []string
	for _, key := range slices.Sorted(maps.Keys(records)) {
		r := records[key]
		ids[key] = r.outgoing().ID
		a := n.tried[ids[key]]
		a.done = a.done || !r.pending()
		tried[ids[key]] = a
		if r.pending() {
			pending = append(pending, key)
		} else {
			delivered = append(delivered, key)
		}
	}
	n.tried = tried
	byWait := func(a, b string) int {
		return cmp.Or(tried[ids[a]].next.Compare(tried[ids[b]].next), records[a].Time.Compare(records[b].Time))
	}
	slices.SortStableFunc(pending, func(a, b string) int {
		return cmp.Or(alarms.Rank(records[a].Severity)-alarms.Rank(records[b].Severity), byWait(a, b))
	})
	slices.SortStableFunc(delivered, byWait)
	if err := n.send(ctx, hook, records, pending); err != nil {
		return err
	}
	return n.send(ctx, hook, records, delivered)
}

// The send method stops when the next poll is due, so that an unresponsive webhook cannot delay the detection of new problems.
func (n *Notifier) send(ctx context.Context, hook config.Notify, records map[string]record, keys []string) error {
	began := time.Now()
	for _, key := range keys {
		if time.Since(began) > pollInterval || !n.node.Leading() {
			break
		}
		r := records[key]
		notice := r.outgoing()
		a := n.tried[notice.ID]
		n.tryDeliver(ctx, hook, notice, &a)
		n.tried[notice.ID] = a
		if !a.done || !r.pending() {
			continue
		}
		keep := lease.MaxNoteTime
		r.Done = true
		if !r.Resolved.IsZero() || r.OneTime {
			r, keep = record{}, 0
		}
		if err := n.store(ctx, key, r, keep); err != nil {
			return err
		}
	}
	return nil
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
	if !a.done && hook.URL != "" {
		time.Sleep(time.Until(n.lastSent.Add(deliveryGap)))
		defer func() { n.lastSent = time.Now() }()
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
		wait = max(wait, rejected.retryAfter)
		n.pause = receiverPause{hook.URL, time.Now().Add(rejected.retryAfter)}
		if rejected.status == http.StatusTooManyRequests {
			n.pause.until = time.Now().Add(wait)
		}
	}
	a.next = time.Now().Add(a.backoff)
	if !a.done && time.Since(notice.Time) >= retryPeriod {
		a.done = true
		n.log.Error("failed to deliver a notification for a day; giving up", "id", notice.ID, "text", notice.Text, "error", err)
	} else {
		n.log.Warn("failed to deliver a notification; retrying", "id", notice.ID, "again_in", wait, "error", err)
	}
}
