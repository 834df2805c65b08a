package admin

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func LeasesCommand(a *cli.App) *cobra.Command {
	var req pb.LeasesRequest
	cmd := &cobra.Command{
		Use:   "leases",
		Short: "List leases and their holders",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := lease.ParseState(req.State); err != nil {
				return cli.Usagef("--%w", err)
			}
			req.Tenant = a.Cfg.Client.Tenant
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			answer, err := AllLeases(cmd.Context(), c, &req)
			if err != nil {
				return err
			}
			return a.Print(answer, func(t *cli.Table) { drawEntries(t, answer.Leases) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.Feature, "feature", "", "only leases of this feature")
	_ = cmd.RegisterFlagCompletionFunc("feature", a.CompleteFeatures)
	f.StringVar(&req.User, "user", "", "only leases of this user")
	f.StringVar(&req.Host, "host", "", "only leases from this host")
	f.StringVar(&req.Search, "search", "", "only leases whose user, host, display, project, instance, feature or handle contain all these words")
	f.StringVar(&req.Sort, "sort", "", "sort by since, remaining, user, host, feature, count, state or handle; prefix with - to reverse")
	f.StringVar(&req.State, "state", "", "only leases in this state: active, expiring, borrowed, lingering or quarantined")
	f.StringVar(&req.SessionId, "session", "", "only leases of this session")
	f.Uint32Var(&req.Handle, "handle", 0, "only the lease with this handle")
	f.Uint64Var(&req.Id, "id", 0, "only the lease with this ID")
	f.BoolVar(&req.Stale, "stale", false, "read the contacted node's own state, which may be out of date; works without a leader")
	return cmd
}

// AllLeases fetches all pages of leases and merges them into one response.
func AllLeases(ctx context.Context, c *cli.Conn, req *pb.LeasesRequest) (*pb.LeasesResponse, error) {
	all := &pb.LeasesResponse{}
	for {
		page, err := c.Cluster.Leases(ctx, req)
		if err != nil {
			return nil, cli.APIError(err)
		}
		all.Leases = append(all.Leases, page.Leases...)
		all.RaftIndex, all.Term = page.RaftIndex, page.Term
		if page.NextPageToken == "" {
			return all, nil
		}
		req.PageToken = page.NextPageToken
	}
}

func drawEntries(t *cli.Table, leases []*pb.LeaseEntry) {
	t.Row("HANDLE", "FEATURE", "VERSION", "COUNT", "SEATS", "USER", "HOST", "DISPLAY", "STATE", "REMAINING", "SINCE", "LEASE", "TOKEN",
		"VENDOR", "LICENCE", "ENDS", "VARIANT", "CUSTOMER")
	for _, l := range leases {
		state := l.State
		if l.GetOverdraft() {
			state += " (overdraft)"
		}
		t.Row(l.Handle, l.Feature, l.Version, l.Count, cli.Ranges(l.Seats), l.User, l.Host, l.Display, state,
			cli.Millis(l.RemainingMs), cli.LocalTime(l.Since), l.Id, l.FencingToken,
			l.Vendor, l.LicenseId, cli.LocalTime(l.LicenseEnd), l.Variant, l.Customer)
	}
}

func KillCommand(a *cli.App) *cobra.Command {
	var req pb.KillRequest
	var ids []string
	var handles []uint
	cmd := &cobra.Command{
		Use:   "kill [HANDLE…]",
		Short: "Revoke leases immediately; holders find out at their next heartbeat",
		Long: `Revokes every lease that matches all of the given selectors: handles, --lease,
--user, --host, --session and --feature. Use --dry-run to list the leases
without revoking them. A handle selects a seat, so all sessions that share the
seat lose it and it becomes free.

A holder may keep running until its next heartbeat. Resources that check the
fencing token are protected during that time.

If the license sets a linger or minimum checkout time, the seats stay in use (in
the state "lingering") until that time has passed. To remove a request that is
waiting for seats, use "seatkeeper queue cancel".`,
		Example: `  seatkeeper kill 14
  seatkeeper kill --user ann --host ws1 --dry-run`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := readKill(&req, args, handles, ids); err != nil {
				return err
			}
			req.Tenant = a.Cfg.Client.Tenant
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			answer, err := c.Cluster.Kill(cmd.Context(), &req)
			if err != nil {
				return cli.APIError(err)
			}
			return a.Print(answer, func(t *cli.Table) { drawKilled(t, answer.Killed, req.DryRun) })
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&ids, "lease", nil, "revoke the leases with these IDs")
	f.UintSliceVar(&handles, "handle", nil, "revoke the leases with these handles (the same as passing them as arguments)")
	f.StringVar(&req.User, "user", "", "revoke the leases of this user")
	f.StringVar(&req.Host, "host", "", "revoke the leases from this host")
	f.StringVar(&req.SessionId, "session", "", "revoke the leases of this session")
	f.StringVar(&req.Feature, "feature", "", "revoke the leases of this feature")
	f.BoolVar(&req.DryRun, "dry-run", false, "list the leases that would be revoked, without revoking them")
	return cmd
}

func drawKilled(t *cli.Table, killed []*pb.LeaseEntry, dryRun bool) {
	drawEntries(t, killed)
	kept, lingering, longest := 0, 0, uint32(0)
	for _, l := range killed {
		if l.LingerMs != nil {
			lingering, longest = lingering+1, max(longest, *l.LingerMs)
		}
		if StaysLent(l) {
			kept++
		}
	}
	t.Text("%s %s", cli.Plural(len(killed)-kept, "lease"), map[bool]string{false: "revoked", true: "would be revoked"}[dryRun])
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

// StaysLent reports whether a lease is borrowed, so that revoking the lease does not free its seats. Borrowed seats
// stay in use because the borrower may be offline and unaware of the revocation. StaysLent gives the same result before
// and after the lease is revoked.
func StaysLent(l *pb.LeaseEntry) bool {
	return l.State == lease.Borrowed.String() || l.State == lease.Quarantined.String()
}

// InUseUntil returns text that tells the user when the seats of a borrowed lease become free after a revocation.
func InUseUntil(l *pb.LeaseEntry) string {
	return "stays in use until " + cli.LocalTime(l.GetUntil()) + ", because the borrower may be offline"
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
		req.Handles = append(req.Handles, uint32(h))
	}
	var err error
	if req.LeaseIds, err = cli.LeaseIDs(ids); err != nil {
		return err
	}
	if len(req.Handles) == 0 && len(req.LeaseIds) == 0 && req.User == "" && req.Host == "" && req.SessionId == "" && req.Feature == "" {
		return cli.Usagef("no leases selected: give handles, or --lease, --user, --host, --session or --feature")
	}
	return nil
}
