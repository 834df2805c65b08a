package seatrequest

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// WaitPoll limits how long one request waits for seats on a node, so that the command notices a dead connection. The
// command then repeats the request and keeps its position in the wait queue.
const WaitPoll = 10 * time.Second

// retryPause is the delay before retrying a failed call while waiting for seats.
const retryPause = 3 * time.Second

// QueuePrinter returns a function that prints the queue position to stderr whenever it changes.
func QueuePrinter(a *cli.App) func(position int) {
	var last atomic.Int64
	return func(position int) {
		if last.Swap(int64(position)) != int64(position) && position > 0 {
			fmt.Fprintf(a.Stderr, "seatkeeper: no free seat; waiting at position %d\n", position)
		}
	}
}

// outageNoticeAfter is how long the cluster must be unreachable before a waiting command says so.
const outageNoticeAfter = time.Second

// ReportOutages returns a context whose calls print one line to stderr when the cluster becomes unreachable, and
// another when it responds again. A command that does not wait prints nothing, because it soon fails with an error.
func ReportOutages(ctx context.Context, a *cli.App, wait time.Duration) context.Context {
	if wait <= 0 {
		return ctx
	}
	addr := cmp.Or(a.Cfg.Client.Addr, client.DefaultAddress)
	var mu sync.Mutex
	silentSince, reported := time.Now(), false // silentSince is zero while the cluster responds
	return client.WithRetryObserver(ctx, func(cause error) {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case cause == nil:
			if reported {
				fmt.Fprintf(a.Stderr, "seatkeeper: %s is reachable again\n", addr)
			}
			silentSince, reported = time.Time{}, false
		case silentSince.IsZero():
			silentSince = time.Now()
		case !reported && time.Since(silentSince) >= outageNoticeAfter:
			reported = true
			fmt.Fprintf(a.Stderr, "seatkeeper: cannot reach %s, retrying (%s)\n", addr, cli.OneLine(cause.Error()))
		}
	})
}

// ReturnTimeout limits how long releasing seats may take after the child exits, because the user is waiting for the
// prompt. Leases that could not be released expire on their own.
const ReturnTimeout = 5 * time.Second

// WaitMillis validates --wait and converts it to the API's 32-bit milliseconds.
func WaitMillis(wait time.Duration) (uint32, error) {
	const longest = 24 * time.Hour
	if wait < 0 || wait > longest {
		return 0, cli.Usagef("--wait %s is out of range: use 0s to %s", wait, longest)
	}
	return uint32(wait.Milliseconds()), nil
}
