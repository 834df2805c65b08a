package seats

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// returnTimeout limits how long releasing seats may take after the child exits, because the user is waiting for the
// prompt. Leases that could not be released expire on their own.
const returnTimeout = 5 * time.Second

// replaceTimeout limits how long "run" tries to get another seat when a borrowed seat expires. The timeout is longer
// than a leader election takes.
const replaceTimeout = 3 * time.Second

// runOptions holds the flags of "seatkeeper run".
type runOptions struct {
	seats     seatFlags
	wait      time.Duration
	waitGiven bool
	onLost    string
	state     string
	folder    string // directory of the borrow tokens
	idle      string // file whose modification time marks the last user activity
}

func RunCommand(a *cli.App) *cobra.Command {
	var o runOptions
	cmd := &cobra.Command{
		Use:   "run FEATURE[:VERSION][,…] [-n N] [--wait 5m] -- CMD…",
		Short: "Check out seats, run a command, and release the seats when it exits",
		Long: `Checks out seats for all listed features or none, runs CMD, and sends heartbeats
until CMD exits. CMD inherits stdin, stdout and stderr, and signals are
forwarded to it. Its environment includes SEATKEEPER_SESSION_ID,
SEATKEEPER_LEASE_ID and SEATKEEPER_FENCING_TOKEN. The last two are
comma-separated lists in the order of the features.

"run" exits with the exit code of CMD, or with one of these codes:

    75     no seat was free
    126    CMD could not be executed
    127    CMD was not found
    128+n  signal n terminated CMD

A seat can be lost while CMD is running, because the cluster was unreachable for
longer than the grace period or an operator revoked the lease. By default, "run"
prints a warning to stderr and lets CMD continue. It then waits to check out the
seat again, unless an operator or the idle timeout revoked it. With
--on-lost=term, it sends SIGTERM to CMD instead. On Linux, CMD then also gets
SIGTERM if "run" itself is killed.

If other leases of the same booking hold the seats, such as those of a job step
that was killed, "run" waits until those leases would expire, unless --wait sets
another time. With the --state file of the killed step, "run" takes over its
seats immediately.

With --idle-file FILE, the time since FILE was last modified is reported as idle
time. If it exceeds the policy's idle timeout, the seats are revoked.

Seats that were borrowed on this machine with "seatkeeper borrow" are used
first, even when the cluster is reachable. In that case, "run" prints a note to
stderr and sets SEATKEEPER_BORROWED_UNTIL for CMD. Borrowed seats are renewed
while CMD is running and the cluster is reachable.`,
		Example: `  seatkeeper run cad -- /opt/cad/bin/cad model.prt
  seatkeeper run solver:2026.0,mesh -n 2 --wait 10m -- solve input.dat`,
		Annotations: cli.Traits(cli.PerTenant, cli.Wrapper),
		Args: func(cmd *cobra.Command, args []string) error {
			dash := cmd.ArgsLenAtDash()
			if dash < 0 || dash == len(args) {
				return cli.Usagef("no command given: use `seatkeeper run FEATURE -- CMD…`")
			}
			if dash == 0 {
				return cli.Usagef("no feature given: use `seatkeeper run FEATURE -- CMD…`")
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 { // let the shell complete CMD and its arguments
				return nil, cobra.ShellCompDirectiveDefault
			}
			return a.CompleteFeatures(cmd, args, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			o.seats.fill(a)
			o.waitGiven = cmd.Flags().Changed("wait")
			dash := cmd.ArgsLenAtDash()
			return runWithSeats(cmd.Context(), a, o, args[:dash], args[dash:])
		},
	}
	// If the user omits "--", the child command's flags are parsed as flags of "run", so the error suggests adding
	// "--".
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return cli.Usagef("%w (put CMD and its flags after --; see seatkeeper help run)", err)
	})
	o.seats.add(cmd)
	cmd.Flags().DurationVar(&o.wait, "wait", 0, "how long to wait for free seats")
	cmd.Flags().StringVar(&o.onLost, "on-lost", "warn", "what to do if a seat is lost while CMD is running: warn, or term (send SIGTERM to CMD)")
	cmd.Flags().StringVar(&o.idle, "idle-file", "", "file that CMD modifies on user activity; its age is reported as idle time for the policy's idle timeout")
	cmd.Flags().StringVar(&o.folder, "borrow-folder", "", "directory for borrow tokens (env SEATKEEPER_BORROW_FOLDER)")
	cmd.Flags().StringVar(&o.seats.instanceID, "instance-id", "", "stable workload identity, such as a pod UID or CI job ID")
	cmd.Flags().StringVar(&o.state, "state", "", "file that lets the next run take over the seats if this one crashes (mode 0600)")
	return cmd
}

func runWithSeats(ctx context.Context, a *cli.App, o runOptions, features, command []string) error {
	items, err := runItems(features, o.seats.count)
	if err != nil {
		return err
	}
	if _, err := waitMillis(o.wait); err != nil {
		return err
	}
	if o.onLost != "warn" && o.onLost != "term" {
		return cli.Usagef("invalid --on-lost %q: use warn or term", o.onLost)
	}
	path, err := findCommand(command[0])
	if err != nil {
		return err // do not check out a seat for a command that cannot be run
	}
	cl, err := cli.NewClient(a.Cfg.Client, cli.CallTimeout)
	if err != nil {
		return err
	}
	ctx, signals := RelaySignals(ctx)
	defer signals.Stop()
	if o.onLost == "term" { // also terminate the child if this process is killed and heartbeats stop
		signals.attr = cli.EndWithParent()
	}
	folder, _ := BorrowFolder(a, o.folder) // if there is no borrow directory, there are no borrowed seats
	session, err := cl.OpenSession(ctx, client.SessionConfig{
		InstanceID: o.seats.instanceID,
		Principal: lease.Principal{User: o.seats.user, Host: o.seats.host, Display: o.seats.display,
			VendorDefined: o.seats.vendorDefined, Project: o.seats.project},
		StateFile:       o.state,
		BorrowFolder:    folder,
		Booking:         o.seats.booking,
		BookingOptional: o.seats.bookingOptional,
		OnQueued:        queuePrinter(a),
		Idle:            idleSince(o.idle),
		OnStateChange:   func(c client.Change) { leaseChanged(a, c, o.onLost, signals) },
	})
	if err != nil {
		return signals.orElse(cli.APIError(err))
	}
	defer releaseSeats(ctx, a, cl)
	leases, err := session.CheckoutWait(ctx, o.wait, items...)
	if err != nil && !o.waitGiven {
		leases, err = waitInsideBooking(ctx, a, cl, session, o.seats, items, err)
	}
	if err != nil {
		return signals.orElse(cli.APIError(err))
	}
	for _, l := range session.Leases() {
		if !slices.ContainsFunc(leases, func(asked *client.Lease) bool { return asked.ID() == l.ID() }) {
			_ = l.CheckIn(ctx) // release a lease that a crashed earlier run held and this run does not need
		}
	}
	env := leaseEnv(session, leases)
	if until := borrowedUntil(leases); !until.IsZero() {
		fmt.Fprintf(a.Stderr, "seatkeeper: using seats that are borrowed until %s\n", until.Local().Format(time.DateTime))
		env = append(env, "SEATKEEPER_BORROWED_UNTIL="+until.UTC().Format(time.RFC3339))
	}
	if o.onLost == "warn" {
		var keepers sync.WaitGroup
		defer keepers.Wait()
		running, ended := context.WithCancel(ctx)
		defer ended()
		for i, l := range leases {
			keepers.Go(func() { reacquire(running, a, session, l, items[i]) })
		}
	}
	return runCommandUnder(a, signals, path, command, env)
}

// expiryMargin is extra waiting time for the leader to revoke a lease after the lease has expired.
const expiryMargin = 5 * time.Second

// waitInsideBooking retries a denied checkout if other leases of the same booking hold the seats. The leases may belong
// to a killed job step, so waitInsideBooking waits until they are due to expire. If the leases are renewed, their job
// step is still running, and the checkout fails.
func waitInsideBooking(ctx context.Context, a *cli.App, cl *client.Client, s *client.Session, f seatFlags, items []client.Item, refusal error) ([]*client.Lease, error) {
	e, ok := errors.AsType[*client.Error](refusal)
	if f.booking == "" || !ok || e.Final || !slices.Contains([]lease.Reason{lease.NoSeats, lease.MaxReached, lease.ReservedForOthers}, e.Reason) {
		return nil, refusal
	}
	req := &pb.PreviewRequest{User: f.user, Host: f.host, Display: f.display, VendorDefined: f.vendorDefined, Project: f.project,
		Booking: f.booking, Tenant: a.Cfg.Client.Tenant}
	for _, it := range items {
		req.Items = append(req.Items, &pb.Item{Feature: it.Feature, Version: it.Version, Count: int32(it.Count)})
	}
	preview, _ := cl.Seats().Preview(ctx, req) // if this fails, the original denial is returned
	switch {
	case preview.GetGranted(): // the old lease has just been released or has expired
		return s.Checkout(ctx, items...)
	case preview.GetBookingWaitMs() == 0:
		return nil, refusal
	}
	wait := min(cli.Millis(preview.GetBookingWaitMs())+expiryMargin, lease.MaxWait)
	fmt.Fprintf(a.Stderr, "seatkeeper: another step holds the seats of booking %s; waiting up to %s for its lease to be released or to expire\n", f.booking, wait)
	return s.CheckoutWait(ctx, wait, items...)
}

// The reacquire function checks out a lost seat again, so that the child process does not keep running without a seat.
// The function gives up if an operator or the idle timeout revoked the lease. The new checkout joins the wait queue,
// because a busy pool serves queued requests first.
func reacquire(ctx context.Context, a *cli.App, s *client.Session, l *client.Lease, item client.Item) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-l.Lost():
		}
		if why := string(l.Reason()); why == lease.ReleasedByAdmin.String() || why == lease.ReleasedTimeout.String() {
			return
		}
		got, err := s.CheckoutWait(ctx, lease.MaxWait, item)
		if err == nil {
			if got[0].ID() != l.ID() && l.Borrowed() == nil { // leaseChanged reports a restored lease, so report only a new one here
				fmt.Fprintf(a.Stderr, "seatkeeper: checked out a seat of %s again (lease %d)\n", item.Feature, got[0].ID())
			}
			l = got[0]
			continue
		}
		if e := (*client.Error)(nil); errors.As(err, &e) && e.Final && ctx.Err() == nil {
			fmt.Fprintf(a.Stderr, "seatkeeper: cannot check out a seat of %s again: %s\n", item.Feature, cli.OneLine(e.Message))
			return
		}
		pause(ctx, retryPause)
	}
}

// borrowedUntil returns the earliest expiry of the borrowed seats among leases, or the zero time if none is borrowed.
func borrowedUntil(leases []*client.Lease) (first time.Time) {
	for _, l := range leases {
		if seat := l.Borrowed(); seat != nil && (first.IsZero() || seat.Until().Before(first)) {
			first = seat.Until()
		}
	}
	return first
}

// replaceBorrowed briefly tries to get a new seat after a borrowed seat has expired, and reports whether it succeeded.
func replaceBorrowed(l *client.Lease) bool {
	ctx, cancel := context.WithTimeout(context.Background(), replaceTimeout)
	defer cancel()
	return l.Retake(ctx) == nil
}

// idleSince returns a function that measures the time since a file was last modified, or nil if no file is named. A
// missing file counts as zero idle time.
func idleSince(file string) func() time.Duration {
	if file == "" {
		return nil
	}
	return func() time.Duration {
		info, err := os.Stat(file)
		if err != nil {
			return 0
		}
		return max(0, time.Since(info.ModTime()))
	}
}

// runItems is like ParseItems, but returns the SDK's item type.
func runItems(features []string, count int) ([]client.Item, error) {
	wire, err := ParseItems(features, count)
	if err != nil {
		return nil, err
	}
	items := make([]client.Item, len(wire))
	for i, w := range wire {
		items[i] = client.Item{Feature: w.Feature, Version: w.Version, Count: int(w.Count)}
	}
	return items, nil
}

// leaseEnv returns the environment variables that tell the child process its session ID, lease IDs and fencing tokens.
// The child can pass the fencing tokens to resources that check them.
func leaseEnv(s *client.Session, leases []*client.Lease) []string {
	var ids, tokens []string
	for _, l := range leases {
		ids = append(ids, l.ID().String())
		tokens = append(tokens, strconv.FormatUint(uint64(l.Token()), 10))
	}
	return []string{
		"SEATKEEPER_SESSION_ID=" + s.ID().String(),
		"SEATKEEPER_LEASE_ID=" + strings.Join(ids, ","),
		"SEATKEEPER_FENCING_TOKEN=" + strings.Join(tokens, ","),
	}
}

// leaseChanged prints a line to stderr when a seat is lost or restored while the child process is running. With
// --on-lost=term, losing a seat also terminates the child.
func leaseChanged(a *cli.App, c client.Change, onLost string, signals *signalRelay) {
	l := c.Lease
	switch {
	case c.To == client.Lost && l.Borrowed() != nil && replaceBorrowed(l):
	case c.To == client.Lost:
		fmt.Fprintf(a.Stderr, "seatkeeper: lost the seat of %s (lease %d): %s\n", l.Feature(), l.ID(), lostText(c.Reason, onLost))
		if onLost == "term" {
			signals.send(cli.TerminateSignal)
		}
	case c.From == client.Lost:
		fmt.Fprintf(a.Stderr, "seatkeeper: the seat of %s (lease %d) is valid again, because the cluster had not revoked it\n", l.Feature(), l.ID())
	}
}

func lostText(reason lease.Reason, onLost string) string {
	why := string(reason)
	switch why {
	case "":
		why = "the cluster was unreachable for too long"
	case string(offline.Expired):
		why = "the borrow period expired or the seat was returned"
	case lease.ReleasedTimeout.String():
		why += " (the seat was idle for longer than the policy allows)"
	}
	if onLost == "term" {
		return why + "; sending SIGTERM to the command"
	}
	return why + "; the command keeps running (use --on-lost=term to terminate it)"
}

// releaseSeats closes the session, even if a signal has canceled ctx.
func releaseSeats(ctx context.Context, a *cli.App, cl *client.Client) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), returnTimeout)
	defer cancel()
	if err := cl.Close(ctx); err != nil {
		fmt.Fprintf(a.Stderr, "seatkeeper: failed to release the seats: %s\n", cli.OneLine(err.Error()))
	}
}
