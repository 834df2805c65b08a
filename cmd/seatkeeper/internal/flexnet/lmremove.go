package flexnet

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/flexnet"
	"github.com/seatkeeper/seatkeeper/lease/names"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const lmremoveUsage = `usage: lmremove [-c license_file_list] feature user host display
       lmremove [-c license_file_list] -h feature server_host port handle
`

// lmHolder identifies the checkout that lmremove should revoke.
type lmHolder struct {
	Feature, User, Host, display string
	handle                       uint64 // set with -h
	server, port                 string // set with -h
}

func ParseLmremove(args []string) (h lmHolder, list string, err error) {
	var words []string
	byHandle := false
	for i := 0; i < len(args); i++ {
		switch {
		case args[i] == "-c":
			i++
			if i == len(args) {
				return h, "", fmt.Errorf("-c needs a list such as 7800@node-1,7800@node-2")
			}
			list = args[i]
		case strings.HasPrefix(args[i], "-c"):
			list = args[i][2:]
		case args[i] == "-h":
			byHandle = true
		case args[i] == "-help" || args[i] == "--help":
			return h, "", fmt.Errorf("help")
		default: // an argument that starts with "-" may be a display name
			words = append(words, args[i])
		}
	}
	switch {
	case byHandle && len(words) == 4:
		h.Feature = words[0]
		h.server = words[1]
		h.port = words[2]
		if h.handle, err = strconv.ParseUint(words[3], 10, 32); err != nil || h.handle == 0 {
			return h, "", fmt.Errorf("%q is not a valid handle; use the last number in parentheses on the user's line of lmstat -a", words[3])
		}
	case !byHandle && len(words) == 4:
		h.Feature = words[0]
		h.User = words[1]
		h.Host = words[2]
		h.display = words[3]
	case !byHandle && len(words) == 3: // the shell dropped an empty display argument
		h.Feature = words[0]
		h.User = words[1]
		h.Host = words[2]
	default:
		return h, "", fmt.Errorf("expected 4 arguments, got %d", len(words))
	}
	return h, list, nil
}

// selects reports whether a lease matches lmremove's arguments. Names are compared in the form that lmstat
// prints. The feature argument may name the lease's feature, or the suite or license token pool that provides the
// lease's seats.
func (h *lmHolder) selects(l *pb.LeaseEntry) bool {
	feature, handle := lmFeatureName(h.Feature), l.Handle
	switch {
	case l.Draw != nil && lmFeatureName(l.Draw.Feature) == feature:
		handle += drawnHandles
	case lmFeatureName(l.Feature) != feature:
		return false
	}
	if h.handle != 0 {
		return uint64(handle) == h.handle
	}
	user := names.Fold(h.User)
	sameUser := names.Fold(lmUserName(l.User)) == user || names.Fold(flexnet.Word(l.User)) == flexnet.Word(user)
	return sameUser && names.Machine(lmHost(l.Host)) == names.Machine(lmHost(h.Host)) && lmDisplay(l.Display) == lmDisplay(h.display)
}

func (u *lmutil) holding(ctx context.Context, h lmHolder) ([]*pb.LeaseEntry, error) {
	if u.settings.Token != "" {
		u.caller = u.conn.WhoAmI(ctx)
	}
	req := &pb.LeasesRequest{Tenant: u.tenant()}
	if h.handle < drawnHandles {
		req.Handle = uint32(h.handle)
	}
	all, err := cli.AllLeases(ctx, u.conn, req)
	if err != nil {
		return nil, err
	}
	found := slices.DeleteFunc(slices.Clone(all.Leases), func(l *pb.LeaseEntry) bool { return !h.selects(l) })
	switch {
	case len(found) == 0 && req.Handle != 0: // if the handle belongs to a queued request, a dry run of Kill returns an error that says so
		_, err := u.conn.Cluster.Kill(ctx, &pb.KillRequest{Tenant: u.tenant(), Handles: []uint32{req.Handle}, DryRun: true})
		return nil, cli.APIError(err)
	case req.Handle != 0: // add every lease that shares the seat, because lmstat shows them as one line
		seat, err := u.conn.Cluster.Kill(ctx, &pb.KillRequest{Tenant: u.tenant(), LeaseIds: []uint64{found[0].Id}, Handles: []uint32{req.Handle}, DryRun: true})
		return seat.GetKilled(), cli.APIError(err)
	case len(found) > 0 && h.handle >= drawnHandles: // to free seats of a suite or license token pool, revoke every lease that uses them
		return slices.DeleteFunc(all.Leases, func(l *pb.LeaseEntry) bool { return l.GetDraw().GetId() != found[0].Draw.Id }), nil
	case slices.ContainsFunc(found, func(l *pb.LeaseEntry) bool { return names.Fold(l.User) != names.Fold(found[0].User) }):
		return nil, fmt.Errorf("several users are shown as %s; give the exact user name, or use -h with a handle", h.User)
	}
	return found, nil
}

// checkServer rejects a handle that belongs to another license server system. Handles are not unique across clusters,
// so lmremove could otherwise revoke the wrong lease.
func (u *lmutil) checkServer(ctx context.Context, h lmHolder) error {
	status, err := u.status(ctx, cli.StatusTimeout)
	if err == nil && !slices.ContainsFunc(lmNodes(nodeInfos(status.Nodes)), func(n lmNode) bool { return n.isCalled(h.server) && strconv.Itoa(n.Port) == h.port }) {
		return lmNeverOut
	}
	return err
}

// lmremove requeues all leases that a user holds for a feature, including lingering leases. The policy can protect a
// lease for a minimum time after checkout. A borrowed lease is revoked instead, and its seat stays in use until the borrow
// period expires.
func (u *lmutil) lmremove(ctx context.Context, args []string) error {
	h, list, err := ParseLmremove(args)
	if err != nil {
		if err.Error() != "help" {
			fmt.Fprintf(u.stdout, "lmremove: %v\n", err)
		}
		fmt.Fprint(u.stdout, lmremoveUsage)
		return &cli.ExitError{Code: cli.ExitError1}
	}
	fmt.Fprintln(u.stdout, strings.Replace(lmBanner, "lmutil", "lmremove", 1))
	return u.onPath(list, untilFirstSuccess, func(u *lmutil) error { return u.remove(ctx, h) })
}

func (u *lmutil) remove(ctx context.Context, h lmHolder) error {
	if h.handle != 0 && u.several {
		if err := u.checkServer(ctx, h); err != nil {
			return u.fail(ctx, "lmremove", err)
		}
	}
	found, err := u.holding(ctx, h)
	if err != nil {
		return u.fail(ctx, "lmremove", err)
	}
	if len(found) == 0 {
		return u.fail(ctx, "lmremove", lmNeverOut)
	}

	requeue, revoke := &pb.KillRequest{Tenant: u.tenant()}, &pb.KillRequest{Tenant: u.tenant()}
	for _, l := range found {
		req := requeue
		if l.State == lease.Borrowed.String() || l.State == lease.Quarantined.String() {
			req = revoke
		}
		req.LeaseIds = append(req.LeaseIds, l.Id)
	}
	if err := u.end(ctx, u.conn.Cluster.Requeue, requeue); err != nil {
		return err
	}
	return u.end(ctx, u.conn.Cluster.Kill, revoke)
}

// end sends a request unless it names no lease, and prints what has become of the leases.
func (u *lmutil) end(ctx context.Context, call func(context.Context, *pb.KillRequest, ...grpc.CallOption) (*pb.KillResponse, error), req *pb.KillRequest) error {
	if len(req.LeaseIds) == 0 {
		return nil
	}
	answer, err := call(ctx, req)
	if err != nil {
		return u.fail(ctx, "lmremove", lmremoveError(cli.APIError(err)))
	}
	for _, l := range answer.Killed {
		if l.State == "quarantined" { // the seat stays in use, because its borrower may be offline
			fmt.Fprintf(u.stdout, "%s: revoked %s@%s %s (handle %d, %s, in use until the borrowed term ends)\n", lmFeatureName(l.Feature), lmUserName(l.User),
				lmHost(l.Host), lmDisplay(l.Display), l.Handle, licenses(int(l.Count)))
			continue
		}
		linger := ""
		if l.LingerMs != nil {
			linger = fmt.Sprintf(", in use for another %s as the license requires", cli.Millis(*l.LingerMs))
		}
		fmt.Fprintf(u.stdout, "%s: removed %s@%s %s (handle %d, %s%s)\n", lmFeatureName(l.Feature), lmUserName(l.User), lmHost(l.Host),
			lmDisplay(l.Display), l.Handle, licenses(int(l.Count)), linger)
	}
	return nil
}

// lmremoveError converts the too_soon error to FlexNet's equivalent. The too_soon error means that the policy does not
// yet allow the lease to be revoked.
func lmremoveError(err error) error {
	if cli.ReasonOf(err) == "too_soon" {
		return lmTooSoon
	}
	return err
}
