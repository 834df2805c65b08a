package seats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// waitPoll limits how long one request waits for seats on a node, so that the command notices a dead connection. The
// command then repeats the request and keeps its position in the wait queue.
const waitPoll = 10 * time.Second

// retryPause is the delay before retrying a failed call while waiting for seats.
const retryPause = 3 * time.Second

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// checkoutWaiting repeats a checkout until it gets seats or the wait time has passed. Every attempt sends the same
// request, so the checkout keeps its position in the wait queue even if another node responds. The argument named kept
// is true if later commands can use the same session.
func checkoutWaiting(ctx context.Context, a *cli.App, c *cli.Conn, req *pb.CheckoutRequest, wait time.Duration, kept bool) (*pb.CheckoutResponse, error) {
	until := time.Now().Add(wait)
	reportPosition := queuePrinter(a)
	ctx = reportOutages(ctx, a, wait)
	for poll := time.Duration(0); ; poll = waitPoll { // the first request returns immediately with the queue position
		left := max(0, time.Until(until))
		keep := left
		if left > 0 {
			keep = min(left+client.QueueMargin, lease.MaxWait)
		}
		req.WaitMs, req.QueueMs = uint32(min(left, poll).Milliseconds()), uint32(keep.Milliseconds())
		answer, err := c.Seats.Checkout(ctx, req)
		var e *client.Error
		queued := errors.As(err, &e) && e.Reason == lease.InQueue
		if queued && ctx.Err() == nil && left > 0 {
			reportPosition(e.Position)
			continue
		}
		if e != nil && e.Reason == lease.MaxReached && !e.Final && ctx.Err() == nil && left > 0 { // a request that exceeds a cap was not queued
			pause(ctx, min(time.Second, time.Until(until)))
			continue
		}
		if ctx.Err() != nil && !kept {
			leaveQueue(a, c, req) // no later command can use this session's queue entry
		}
		return answer, err
	}
}

// queuePrinter returns a function that prints the queue position to stderr whenever it changes.
func queuePrinter(a *cli.App) func(position int) {
	var last atomic.Int64
	return func(position int) {
		if last.Swap(int64(position)) != int64(position) && position > 0 {
			fmt.Fprintf(a.Stderr, "seatkeeper: no free seat; waiting at position %d\n", position)
		}
	}
}

// outageNoticeAfter is how long the cluster must be unreachable before a waiting command says so.
const outageNoticeAfter = time.Second

// reportOutages returns a context whose calls print one line to stderr when the cluster becomes unreachable, and
// another when it responds again. A command that does not wait prints nothing, because it soon fails with an error.
func reportOutages(ctx context.Context, a *cli.App, wait time.Duration) context.Context {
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

func leaveQueue(a *cli.App, c *cli.Conn, req *pb.CheckoutRequest) {
	ctx, cancel := context.WithTimeout(context.Background(), returnTimeout)
	defer cancel()
	_, _ = c.Client.Queue().QueueLeave(ctx, &pb.QueueLeaveRequest{
		SessionId: req.SessionId, SessionSecret: req.SessionSecret, Incarnation: req.Incarnation, Tenant: req.Tenant,
	})
}

func QueueCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue [FEATURE]",
		Short: "List the requests that are waiting for seats, in the order they will be served",
		Example: `  seatkeeper queue
  seatkeeper queue solver`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query),
		Args:        cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return listQueue(cmd.Context(), a, strings.Join(args, ""))
		},
	}
	cmd.AddCommand(queueCancelCommand(a))
	return cmd
}

func listQueue(ctx context.Context, a *cli.App, feature string) error {
	c, err := a.Dial(0)
	if err != nil {
		return err
	}
	defer c.Close()
	answer, err := AllPlaces(ctx, c, &pb.QueueListRequest{Tenant: a.Cfg.Client.Tenant, Feature: feature})
	if err != nil {
		return err
	}
	a.NoteOwnRecords(ctx, c, "requests")
	if len(answer.Places)+len(answer.External) == 0 {
		unknown := a.UnknownName(ctx, c, feature)
		if unknown != nil && (feature == "list" || feature == "ls") {
			return listQueue(ctx, a, "")
		} else if unknown != nil {
			a.Warnf("%v", unknown)
		}
	}
	return a.Print(answer, func(t *cli.Table) {
		t.Secondary("SINCE", "PRIORITY", "HOST")
		t.Row("POSITION", "WANTS", "USER", "HOST", "PRIORITY", "SINCE", "GIVES UP IN", "NOTE", "HANDLE")
		for _, p := range answer.Places {
			var notes []string
			var givesUp any = cli.Millis(p.RemainingMs)
			if p.Books != "" {
				notes, givesUp = append(notes, "booking "+p.Books), "" // the cluster does not know how long a job scheduler will wait
			}
			if p.Label != "" {
				notes = append(notes, p.Label)
			}
			if p.Aside {
				notes = append(notes, "blocked by a cap, or by seats that will not be free in time")
			}
			t.Row(p.Position, itemsText(p.Items), p.User, p.Host, p.Priority, p.Since, givesUp, strings.Join(notes, ", "), p.Handle)
		}
		drawExternalQueues(t, answer.External)
	})
}

// drawExternalQueues adds a row for each request that waits on a third-party server. The position is that in the
// server's own queue.
func drawExternalQueues(t *cli.Table, queues []*pb.ExternalQueue) {
	for _, q := range queues {
		for i, w := range q.Waiters {
			wants := itemsText([]*pb.Item{{Feature: q.Key.GetFeature(), Version: w.Version, Count: w.Count}})
			t.Row(i+1, wants, cmp.Or(w.User, cli.Unknown), cmp.Or(w.Host, cli.Unknown), "", cli.Unknown, "", "queued on "+cli.ServerName(q.Mirror, q.Key.GetServer()), "")
		}
	}
}

func queueCancelCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "cancel HANDLE",
		Short: "Remove a waiting request from the queue",
		Long: `Removes a waiting request from the queue. "seatkeeper queue" lists the handles. The program
that was waiting gets a final refusal, and the requests behind it move up. The program may
queue again with a new request, and so may the scheduler of a waiting booking.`,
		Example:     `  seatkeeper queue cancel 114`,
		Annotations: cli.Traits(cli.PerTenant),
		Args:        cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 { // "queue FEATURE" must keep working for a feature named "cancel"
				fmt.Fprintln(a.Stderr, "seatkeeper: listing the queue of the feature \"cancel\"; to remove a request, run `seatkeeper queue cancel HANDLE`")
				return listQueue(cmd.Context(), a, cmd.Name())
			}
			handle, err := strconv.ParseUint(args[0], 10, 32)
			if err != nil || handle == 0 {
				return cli.Usagef("%q is not a valid handle: use the number in the HANDLE column of `seatkeeper queue`", args[0])
			}
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			answer, err := c.Client.Queue().QueueCancel(cmd.Context(), &pb.QueueCancelRequest{Tenant: a.Cfg.Client.Tenant, Handle: uint32(handle)})
			if err != nil {
				return cli.APIError(err)
			}
			return a.Print(answer, func(t *cli.Table) {
				p := answer.GetPlace()
				t.Text("removed request %d for %s from the queue", handle, itemsText(p.GetItems()))
				if p.GetBooks() != "" {
					t.Text("it was for booking %s, whose scheduler may queue again; cancel the job to prevent that", p.GetBooks())
				}
			})
		},
	}
}

// AllPlaces fetches all pages of the wait queue.
func AllPlaces(ctx context.Context, c *cli.Conn, req *pb.QueueListRequest) (*pb.QueueListResponse, error) {
	all := &pb.QueueListResponse{}
	for {
		page, err := c.Client.Queue().QueueList(ctx, req)
		if err != nil {
			return nil, cli.APIError(err)
		}
		all.Places, all.External = append(all.Places, page.Places...), append(all.External, page.External...)
		all.RaftIndex, all.Term = page.RaftIndex, page.Term
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			return all, nil
		}
	}
}

func itemsText(items []*pb.Item) string {
	var parts []string
	for _, it := range items {
		text := itemWord(it.Feature, it.Version)
		if it.Count > 1 {
			text += fmt.Sprintf(" x%d", it.Count)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}
