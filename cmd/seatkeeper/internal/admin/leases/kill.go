package leases

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func KillCommand(a *cli.App) *cobra.Command {
	var req pb.KillRequest
	var ids []string
	var handles []uint
	var yes, requeue bool
	var plan cli.Plan
	cmd := &cobra.Command{
		Use:   "kill [HANDLE…]",
		Short: "Revoke leases immediately; holders find out at their next heartbeat",
		Long: `Revokes every lease that matches all of the given selectors: handles, --lease,
--user, --host, --session and --feature. Use --dry-run to list the leases
without revoking them. A handle selects a seat, so all sessions that share the
seat lose it and it becomes free. --booking selects all leases of a job, and
cannot be combined with another selector.

With --user and no handle or ID, it first cancels the user's matching requests
in the wait queue, including waiting bookings, so that the seats go to other
people. It names the user's granted bookings, which keep their seats.

With --requeue, the programs may get their seats back: "seatkeeper run" pauses
its command and waits in the queue, and so does an SDK with reacquire. The seats
go to the queue, and not back to a booking. So do the job's unused seats: at once
with --booking, and otherwise when the job has to wait. --requeue cancels no
wait, and refuses borrowed seats.

On a terminal, the command asks before it revokes several leases that you did
not select by handle, ID or booking. It exits with 1 if a handle or ID matches no lease.

A holder may keep running until its next heartbeat. Resources that check the
fencing token are protected during that time.

If the license sets a linger or minimum checkout time, the seats stay in use (in
the state "lingering") until that time has passed. To remove a single request
that is waiting for seats, use "seatkeeper queue cancel".`,
		Example: `  seatkeeper kill 101
  seatkeeper kill --user ann --host ws1 --dry-run
  seatkeeper kill --requeue --booking slurm-lab-4711`,
		SuggestFor:  []string{"revoke"},
		Annotations: cli.Traits(cli.PerTenant, cli.HighImpact),
		Args:        cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := readKill(&req, args, handles, ids); err != nil {
				return err
			}
			req.Tenant = a.Cfg.Client.Tenant
			req.DryRun = plan.DryRun
			return a.WithConn(func(c *cli.Conn) error {
				how := revocation{c.Cluster.Kill, "revoked", "revokes"}
				if requeue {
					how = revocation{c.Cluster.Requeue, "requeued", "requeues"}
				}
				return kill(cmd.Context(), a, c, how, &req, yes, &plan)
			})
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&ids, "lease", nil, "revoke the leases with these IDs")
	f.UintSliceVar(&handles, "handle", nil, "revoke the leases with these handles (the same as passing them as arguments)")
	f.StringVar(&req.User, "user", "", "revoke the leases of this user")
	f.StringVar(&req.Host, "host", "", "revoke the leases from this host")
	f.StringVar(&req.SessionId, "session", "", "revoke the leases of this session")
	f.StringVar(&req.Feature, "feature", "", "revoke the leases of this feature")
	f.StringVar(&req.Booking, "booking", "", "revoke the leases of the job that has this booking")
	f.BoolVar(&requeue, "requeue", false, "let the programs wait in the queue to get their seats back")
	plan.AddFlags(cmd)
	f.BoolVarP(&yes, "yes", "y", false, "do not ask for a confirmation")
	return cmd
}

// revocation is the call that ends leases, and its verb.
type revocation struct {
	call       func(context.Context, *pb.KillRequest, ...grpc.CallOption) (*pb.KillResponse, error)
	done, does string
}

// kill revokes the selected leases. It looks them up first, to report unknown names and to ask for confirmation.
func kill(ctx context.Context, a *cli.App, c *cli.Conn, how revocation, req *pb.KillRequest, yes bool, plan *cli.Plan) error {
	lookup := proto.CloneOf(req)
	lookup.DryRun = true
	answer, err := how.call(ctx, lookup)
	if err != nil {
		return cli.APIError(err)
	}
	found := answer.Killed
	plan.Note(answer.Preview)
	if len(found) == 0 {
		if err := a.UnknownName(ctx, c, req.Feature); err != nil {
			return err
		}
	}
	missing := missingLeases(ctx, c, req, found)
	affected := len(found) + int(answer.CanceledWaits)
	switch {
	case req.DryRun || affected == 0 && req.Booking == "":
	case affected > 1 && len(req.Handles)+len(req.LeaseIds) == 0 && req.Booking == "" && !yes && a.Attended():
		fmt.Fprintf(a.Stderr, "This %s %s. To list them, use --dry-run.\n", how.does, cli.Plural(len(found), "lease"))
		if answer.CanceledWaits > 0 {
			fmt.Fprintf(a.Stderr, "It also cancels %s.\n", cli.Plural(answer.CanceledWaits, "waiting request"))
		}
		if err := a.Confirm(); err != nil {
			return err
		}
		if req.User != "" { // the user's waiting requests may have become leases by now
			answer, err = how.call(ctx, req)
		} else {
			answer, err = killExactly(ctx, how, req.Tenant, found)
		}
	default:
		answer, err = how.call(ctx, req)
	}
	if client.ReasonOf(err) == client.UnknownOutcome && len(req.LeaseIds) == 0 {
		return killOutcomeUnknown(err)
	}
	if err != nil {
		return cli.APIError(err)
	}
	if ended := len(found) - len(answer.Killed); ended > 0 {
		fmt.Fprintf(a.Stderr, "seatkeeper: %s had already ended, possibly through an earlier attempt whose response was lost\n", cli.Plural(ended, "lease"))
	}
	draw := func(t *cli.Table) {
		view.DrawLeases(t, answer.Killed, cli.DateFor(ctx, c, req.Tenant, answer.Killed...))
		summarizeKilled(t, answer.Killed, how.done, req.DryRun)
		if answer.CanceledWaits > 0 {
			t.Text("%s %s", cli.Plural(answer.CanceledWaits, "waiting request"), map[bool]string{false: "canceled", true: "would be canceled"}[req.DryRun])
		}
		for _, impact := range answer.Preview.GetImpacts() {
			t.Text("%s", cli.Printable(impact.Text))
		}
		for _, note := range []*string{answer.BookingNote, answer.NamesakeNote} {
			if note != nil {
				t.Text("%s", cli.Printable(*note))
			}
		}
	}
	return errors.Join(a.Print(answer, draw), missing)
}

func killOutcomeUnknown(err error) error {
	const advice = "; the leases may have been revoked. Check with `seatkeeper leases` before you retry, " +
		"because a retry also revokes leases that were granted in the meantime"
	refusal, _ := errors.AsType[*client.Error](err)
	return &cli.ExitError{Code: cli.ExitUnreachable, Err: &cli.Refused{Reason: string(refusal.Reason), Message: refusal.Message + advice}}
}

// killExactly revokes the given leases, and none that were granted while the user was answering the question.
func killExactly(ctx context.Context, how revocation, tenant string, leases []*pb.LeaseEntry) (*pb.KillResponse, error) {
	all := &pb.KillResponse{}
	for chunk := range slices.Chunk(leases, decode.MaxPage) {
		req := &pb.KillRequest{Tenant: tenant}
		for _, l := range chunk {
			req.LeaseIds = append(req.LeaseIds, l.Id)
		}
		answer, err := how.call(ctx, req)
		if err != nil {
			return nil, err
		}
		proto.Merge(all, answer)
	}
	return all, nil
}

// missingLeases returns an error if the request names a handle or lease ID that is not among the leases that were found.
func missingLeases(ctx context.Context, c *cli.Conn, req *pb.KillRequest, found []*pb.LeaseEntry) error {
	handles, ids := slices.Clone(req.Handles), slices.Clone(req.LeaseIds)
	for _, l := range found {
		handles = slices.DeleteFunc(handles, func(h uint32) bool { return h == l.Handle })
		ids = slices.DeleteFunc(ids, func(id uint64) bool { return id == l.Id })
	}
	switch restricted := req.User+req.Host+req.SessionId+req.Feature != "" || len(req.Handles) > 0 && len(req.LeaseIds) > 0; {
	case restricted && len(handles)+len(ids) > 0:
		return errors.New("not every handle or ID matches a lease together with the other selectors: run `seatkeeper leases` to check them")
	case len(handles) > 0:
		return fmt.Errorf("no lease matches handle %s%s", cli.Ranges(handles), handleAdvice(ctx, c, req.Tenant))
	case len(ids) > 0:
		return fmt.Errorf("no lease matches ID %s: run `seatkeeper leases -o wide` and use the LEASE column", cli.Ranges(ids))
	}
	return nil
}

// handlesShown limits the handles that an error message suggests.
const handlesShown = 10

func handleAdvice(ctx context.Context, c *cli.Conn, tenant string) string {
	page, _ := c.Cluster.Leases(ctx, &pb.LeasesRequest{Tenant: tenant, PageSize: handlesShown})
	var handles []uint32
	for _, l := range page.GetLeases() {
		handles = append(handles, l.Handle)
	}
	if len(handles) == 0 {
		return ": run `seatkeeper leases` to list the handles"
	}
	return "; the handles in use include " + cli.Ranges(handles) + ": run `seatkeeper leases` to see their holders"
}

func summarizeKilled(t *cli.Table, killed []*pb.LeaseEntry, done string, dryRun bool) {
	kept := 0
	lingering := 0
	longest := uint32(0)
	for _, l := range killed {
		if l.LingerMs != nil {
			lingering, longest = lingering+1, max(longest, *l.LingerMs)
		}
		if view.StaysLent(l) {
			kept++
		}
	}
	t.Text("%s %s", cli.Plural(len(killed)-kept, "lease"), map[bool]string{false: done, true: "would be " + done}[dryRun])
	if lingering > 0 {
		t.Text("the seats of %d of them %s in use for up to %s, because the license sets a linger or minimum checkout time",
			lingering, map[bool]string{false: "stay", true: "would stay"}[dryRun], cli.Millis(longest))
	}
	if n := stillShared(killed); n > 0 {
		t.Text("the seats of %d of them stay in use, because other sessions share them: kill by handle to revoke all leases on a seat", n)
	}
	if kept > 0 {
		t.Text("%d borrowed: borrowed seats stay in use until the borrow period expires, because their holders may be offline (`seatkeeper borrow revoke --now` frees them as an overdraft, unless the license forbids it)", kept)
	}
}

// stillShared counts the revoked leases that share their seats with a lease that was not revoked.
func stillShared(killed []*pb.LeaseEntry) (n int) {
	among := map[uint32]uint32{}
	for _, l := range killed {
		among[l.Charge]++
	}
	for _, l := range killed {
		if l.Sharers >= among[l.Charge] {
			n++
		}
	}
	return n
}

// readKill copies the command's arguments and flags into the request to revoke leases. The user must select leases in
// at least one way, such as by handle or by user.
func readKill(req *pb.KillRequest, args []string, handles []uint, ids []string) error {
	for _, h := range args {
		n, err := strconv.ParseUint(h, 10, 32)
		if err != nil || n == 0 {
			return cli.Usagef("%q is not a valid handle: use the number in the HANDLE column of `seatkeeper leases`", h)
		}
		req.Handles = append(req.Handles, uint32(n))
	}
	for _, h := range handles {
		if h == 0 || h > math.MaxUint32 {
			return cli.Usagef("%d is not a valid handle: use the number in the HANDLE column of `seatkeeper leases`", h)
		}
		req.Handles = append(req.Handles, uint32(h))
	}
	var err error
	if req.LeaseIds, err = cli.LeaseIDs(ids); err != nil {
		return err
	}
	selects := len(req.Handles)+len(req.LeaseIds) > 0 || req.User+req.Host+req.SessionId+req.Feature != ""
	switch {
	case !selects && req.Booking == "":
		return cli.Usagef("no leases selected: give handles, or --lease, --user, --host, --session, --feature or --booking")
	case selects && req.Booking != "":
		return cli.Usagef("--booking cannot be combined with another selector")
	}
	return nil
}
