package seats

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seatrequest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/internal/sleep"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// checkoutWaiting repeats a checkout until it gets seats or the wait time has passed. Every attempt sends the same
// request, so the checkout keeps its position in the wait queue even if another node responds. The argument named kept
// is true if later commands can use the same session.
func checkoutWaiting(ctx context.Context, a *cli.App, c *cli.Conn, req *pb.CheckoutRequest, wait time.Duration, kept bool) (*pb.CheckoutResponse, error) {
	until := time.Now().Add(wait)
	reportPosition := seatrequest.QueuePrinter(a)
	ctx = seatrequest.ReportOutages(ctx, a, wait)
	for poll := time.Duration(0); ; poll = seatrequest.WaitPoll { // the first request returns immediately with the queue position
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
			sleep.For(ctx, min(time.Second, time.Until(until)))
			continue
		}
		if ctx.Err() != nil && !kept {
			leaveQueue(a, c, req) // no later command can use this session's queue entry
		}
		return answer, err
	}
}

func leaveQueue(a *cli.App, c *cli.Conn, req *pb.CheckoutRequest) {
	ctx, cancel := context.WithTimeout(context.Background(), seatrequest.ReturnTimeout)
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
	a.AddVendorFlag(cmd)
	return cmd
}

func listQueue(ctx context.Context, a *cli.App, feature string) error {
	return a.WithConn(func(c *cli.Conn) error {
		answer, err := cli.AllPlaces(ctx, c, &pb.QueueListRequest{Tenant: a.Cfg.Client.Tenant, Feature: feature})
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
			hasVariants := slices.ContainsFunc(answer.Places, func(p *pb.QueuePlace) bool { return view.VariantsText(p.Items) != "" })
			row := func(variant string, cells ...any) {
				if hasVariants {
					cells = append(cells, variant)
				}
				t.Row(cells...)
			}
			row("VARIANT", "POSITION", "WANTS", "USER", "HOST", "PRIORITY", "SINCE", "GIVES UP IN", "NOTE", "HANDLE")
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
				row(view.VariantsText(p.Items), p.Position, view.ItemsText(p.Items), p.User, p.Host, p.Priority, p.Since, givesUp, strings.Join(notes, ", "), p.Handle)
			}
			drawExternalQueues(row, answer.External)
		})
	})
}

// drawExternalQueues adds a row for each request that waits on a third-party server. The position is that in the
// server's own queue.
func drawExternalQueues(row func(variant string, cells ...any), queues []*pb.ExternalQueue) {
	for _, q := range queues {
		for i, w := range q.Waiters {
			wants := view.ItemsText([]*pb.Item{{Feature: q.Key.GetFeature(), Version: w.Version, Count: w.Count}})
			row("", i+1, wants, cmp.Or(w.User, view.Unknown), cmp.Or(w.Host, view.Unknown), "", view.Unknown, "", "queued on "+view.ServerName(q.Mirror, q.Key.GetServer()), "")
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
			return a.WithConn(func(c *cli.Conn) error {
				answer, err := c.Client.Queue().QueueCancel(cmd.Context(), &pb.QueueCancelRequest{Tenant: a.Cfg.Client.Tenant, Handle: uint32(handle)})
				if err != nil {
					return cli.APIError(err)
				}
				return a.Print(answer, func(t *cli.Table) {
					p := answer.GetPlace()
					t.Text("removed request %d for %s from the queue", handle, view.ItemsText(p.GetItems()))
					if p.GetBooks() != "" {
						t.Text("it was for booking %s, whose scheduler may queue again; cancel the job to prevent that", p.GetBooks())
					}
				})
			})
		},
	}
}
