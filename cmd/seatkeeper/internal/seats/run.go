package seats

import (
	"errors"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/oneprocessor"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seatrequest"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// maxKillAfter limits --kill-after.
const maxKillAfter = 24 * time.Hour

// These are the values of --on-lost.
const (
	pauseOnLoss = "pause"
	termOnLoss  = "term"
	warnOnLoss  = "warn"
)

// runOptions holds the flags of "seatkeeper run".
type runOptions struct {
	seats         seatFlags
	wait          time.Duration
	waitGiven     bool
	onLost        string
	killAfter     time.Duration
	releaseOnExit bool
	state         string
	folder        string // directory of the borrow tokens
	idle          string // file whose modification time marks the last user activity
}

// runSpec is a validated command line of "seatkeeper run". It is all that the supervisor process knows about the flags
// and settings. Only exported fields reach the supervisor, also within Client.
type runSpec struct {
	Client       config.Client
	CallTimeout  time.Duration
	TimeoutGiven bool

	Items           []client.Item
	Principal       lease.Principal
	InstanceID      string
	Booking         string
	BookingOptional bool
	Wait            time.Duration
	WaitGiven       bool
	StateFile       string
	BorrowFolder    string
	IdleFile        string

	Path          string   // the executable of the command
	Args          []string // the command line, including the command's name
	OnLost        string
	KillAfter     time.Duration
	ReleaseOnExit bool
	IsInit        bool // "run" is PID 1 of a container
	Processors    oneprocessor.Setting
}

func RunCommand(a *cli.App) *cobra.Command {
	var o runOptions
	cmd := &cobra.Command{
		Use:   "run FEATURE[:VERSION][,…] [-n N] [--wait 5m] -- CMD…",
		Short: "Check out seats, run a command, and release the seats when it exits",
		Long: `Checks out seats for all listed features or none, runs CMD, and sends heartbeats
until CMD and all processes that it started have exited. CMD inherits stdin,
stdout and stderr. Its environment includes SEATKEEPER_SESSION_ID,
SEATKEEPER_LEASE_ID and SEATKEEPER_FENCING_TOKEN. The last two are
comma-separated lists in the order of the features.

"run" returns when CMD exits. If CMD leaves processes running, "run" names them
on stderr, and a background process holds the seats until they have exited. Use
--release-on-exit if they are helpers that need no seat.

"run" exits with the exit code of CMD, or with one of these codes:

    75     no seat was free
    126    CMD could not be executed
    127    CMD was not found
    128+n  signal n terminated CMD

SIGTERM and SIGINT are forwarded to CMD and all of its descendants. With
--kill-after, SIGKILL follows. SIGHUP, SIGQUIT, SIGUSR1, SIGUSR2, SIGALRM and
SIGXCPU go to CMD, and to its descendants only if CMD dies of them. If a signal
that "run" received terminates CMD, "run" releases the seats and dies of the
same signal, so Ctrl-C stops a calling script.

A seat can be lost while CMD is running, because the cluster was unreachable or
the job was suspended beyond its TTL and grace period, or because an operator
revoked the lease. "run" then waits to check out the seat again, unless an
operator revoked it without --requeue. After the idle timeout, it first waits for
the user to be active.

By default, "run" warns when the grace period begins, and then pauses CMD and its
descendants until the seat is back. It says how to resume them for five minutes
in order to save your work. If an operator revoked the seat and CMD has neither a
terminal nor a desktop, "run" sends SIGTERM instead.
With --on-lost=warn, "run" only prints a warning, and CMD runs without a seat.

With --on-lost=term, any lost seat makes "run" send SIGTERM to CMD and its
descendants. After a suspension, it first tries once to check out the seat again.
With this flag, the processes also get SIGTERM if "run" itself is killed.

If other leases of the same booking hold the seats, such as those of a job step
that was killed, "run" waits until those leases would expire, unless --wait sets
another time. With the --state file of the killed step, "run" takes over its
seats as soon as all processes of that step have exited.

With --idle-file FILE, the time since FILE was last modified is reported as idle
time. If it exceeds the policy's idle timeout, the seats are revoked.

Seats that were borrowed on this machine with "seatkeeper borrow" are used
first, even when the cluster is reachable. In that case, "run" prints a note to
stderr and sets SEATKEEPER_BORROWED_UNTIL for CMD. Borrowed seats are renewed
while CMD is running and the cluster is reachable.`,
		Example: `  # Hold a seat while a program runs
  seatkeeper run cad -- /opt/cad/bin/cad model.prt

  # Wait up to 10 minutes for two seats of each feature
  seatkeeper run solver:2026.0,mesh -n 2 --wait 10m -- solve input.dat

  # Terminate the job if it loses its seat, and kill it 30 seconds later
  seatkeeper run solver --on-lost term --kill-after 30s -- ./launch-solver.sh

  # Do not hold the seat for a daemon that the build leaves running
  seatkeeper run cad --release-on-exit -- make drawings`,
		Annotations: cli.Traits(cli.PerTenant, cli.TakesSeats, cli.Wrapper),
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
			spec, err := o.spec(a, args[:dash], args[dash:])
			if err != nil {
				return err
			}
			return runSupervised(cmd.Context(), a, spec)
		},
	}
	// If the user omits "--", the child command's flags are parsed as flags of "run", so the error suggests adding
	// "--".
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); !ok || len(cli.SimilarFlags(cmd, unknown)) > 0 {
			return cli.AsUsage(cmd, err)
		}
		return cli.Usagef("%w (put CMD and its flags after --; see seatkeeper help run)", err)
	})
	o.seats.add(cmd)
	cmd.Flags().DurationVar(&o.wait, "wait", 0, "how long to wait for free seats")
	cmd.Flags().StringVar(&o.onLost, "on-lost", pauseOnLoss, "what to do if a seat is lost while CMD is running: pause (until the seat is back), term (send SIGTERM) or warn (let CMD run without a seat)")
	cmd.Flags().DurationVar(&o.killAfter, "kill-after", 0, "send SIGKILL to processes that are still running this long after they were told to terminate (default: never)")
	cmd.Flags().BoolVar(&o.releaseOnExit, "release-on-exit", false, "release the seats when CMD exits, even if it leaves processes running")
	cmd.Flags().StringVar(&o.idle, "idle-file", "", "file that CMD modifies on user activity; its age is reported as idle time for the policy's idle timeout")
	cmd.Flags().StringVar(&o.folder, "borrow-folder", "", "directory for borrow tokens (env SEATKEEPER_BORROW_FOLDER)")
	cmd.Flags().StringVar(&o.seats.instanceID, "instance-id", "", "stable workload identity, such as a pod UID or CI job ID")
	cmd.Flags().StringVar(&o.state, "state", "", "file that lets the next run take over the seats if this one crashes (mode 0600)")
	cli.FreeText.Mark(cmd, "instance-id")
	return cmd
}

// spec validates the command line. It also looks up the command, so that no seat is checked out for a command that
// cannot be run.
func (o runOptions) spec(a *cli.App, features, command []string) (*runSpec, error) {
	items, err := o.seats.accept.sdkItems(features, o.seats.count)
	if err != nil {
		return nil, err
	}
	if _, err := seatrequest.WaitMillis(o.wait); err != nil {
		return nil, err
	}
	if o.onLost != pauseOnLoss && o.onLost != termOnLoss && o.onLost != warnOnLoss {
		return nil, cli.Usagef("invalid --on-lost %q: use pause, term or warn", o.onLost)
	}
	if o.killAfter < 0 || o.killAfter > maxKillAfter {
		return nil, cli.Usagef("--kill-after %s is out of range: use up to %s, or 0s to never send SIGKILL", o.killAfter, maxKillAfter)
	}
	if err := refuseOtherFile(o.state); err != nil {
		return nil, err
	}
	path, err := findCommand(command[0])
	if err != nil {
		return nil, err
	}
	folder, _ := cli.BorrowFolder(a, o.folder) // if there is no borrow directory, there are no borrowed seats
	f := o.seats
	return &runSpec{
		Client: a.Cfg.Client, CallTimeout: a.RequestTimeout(), TimeoutGiven: a.Timeout != 0,
		Items:      items,
		Principal:  lease.Principal{User: f.user, Host: f.host, Display: f.display, VendorDefined: f.vendorDefined, Project: f.project},
		InstanceID: f.instanceID, Booking: f.booking, BookingOptional: f.bookingOptional,
		Wait: o.wait, WaitGiven: o.waitGiven, StateFile: o.state, BorrowFolder: folder, IdleFile: o.idle,
		Path: path, Args: command, OnLost: o.onLost, KillAfter: o.killAfter, ReleaseOnExit: o.releaseOnExit,
		IsInit: os.Getpid() == 1,
	}, nil
}

// refuseOtherFile returns an error if --state names a file with other contents. The SDK would take it for a corrupt
// state file, overwrite it and finally remove it.
func refuseOtherFile(state string) error {
	if info, err := os.Stat(state); err != nil || !info.Mode().IsRegular() {
		return nil // the SDK creates the file or reports the problem
	}
	data, err := fileio.ReadLimited(state, files.MaxStateBytes)
	text := strings.Trim(string(data), "\x00 \r\n") // a power failure can leave a file empty or filled with zeros
	if err != nil || text == "" || strings.Contains(text, `"session_id"`) {
		return nil
	}
	return cli.Exitf(cli.ExitError1, notAStateFile, state)
}
