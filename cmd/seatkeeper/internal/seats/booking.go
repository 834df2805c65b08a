package seats

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seatrequest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func BookingCommand(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "booking",
		Short: "Book seats for a job that is about to start",
		Long: `A job scheduler books seats when it decides to start a job. No other client can
check out the booked seats. When the job checks out with the booking's ID, the
seats become leases. Seats that are still unused when the booking expires become
free again.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(bookingCreateCommand(a), bookingExtendCommand(a), bookingListCommand(a), bookingCancelCommand(a))
	return cmd
}

func bookingCreateCommand(a *cli.App) *cobra.Command {
	var count int
	var span, wait time.Duration
	var user, host, project, label string
	var job jobFlags
	var accept acceptFlags
	cmd := &cobra.Command{
		Use:   "create JOB FEATURE[:VERSION][=N]… --for 10m [--wait 2h]",
		Short: "Book seats for a job, for all listed features or none",
		Long: `Books seats for the job JOB. Programs use the booked seats if
SEATKEEPER_BOOKING=JOB is set in their environment. Exits with 0 if the seats
are booked, and with 75 if not enough seats are free.

A scheduler can safely repeat the command. Without --wait, repeating it returns
the existing booking and does not extend it. With --wait, the request joins the
wait queue like a checkout, and --for counts from the moment the command
succeeds, even if the booking already existed.

The policy is applied to the user, host and project that the flags name. --user,
--host and --project also restrict who may use the booking. The --job flags do
not. The booked seats are counted under --job-user and --job-project, whoever
checks them out.`,
		Example: `  seatkeeper booking create job-4711 solver=4 mesh --for 15m --wait 2h --user ann
  SEATKEEPER_BOOKING=job-4711 seatkeeper run solver=4 -- solve input.dat`,
		Annotations: cli.Traits(cli.PerTenant, cli.TakesSeats),
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 {
				return cli.Usagef("missing job or feature: use `seatkeeper booking create JOB FEATURE --for 10m`")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			items, err := accept.items(args[1:], count)
			if err != nil {
				return err
			}
			if err := seatrequest.CheckBookingTimes(span, wait); err != nil {
				return err
			}
			if wait > 0 {
				return holdBooking(cmd.Context(), a, &pb.BookingHoldRequest{Id: args[0], Items: items, User: user, Host: host, Project: project, Job: job.identity(), Label: label}, span, wait)
			}
			return a.WithConn(func(c *cli.Conn) error {
				answer, err := c.Client.Queue().BookingCreate(cmd.Context(), &pb.BookingCreateRequest{
					Id: args[0], Items: items, ForMs: uint64(span.Milliseconds()), User: user, Host: host, Project: project, Tenant: a.Cfg.Client.Tenant,
					Job: job.identity(), Label: label,
				})
				if err != nil {
					return cli.APIError(err)
				}
				return a.Print(answer, func(t *cli.Table) { view.DrawBookings(t, []*pb.Booking{answer.Booking}) })
			})
		},
	}
	cmd.Flags().IntVarP(&count, "count", "n", 1, countHelp)
	cmd.Flags().DurationVar(&span, "for", 0, "how long the booking lasts, counted from now (1s to 168h)")
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to wait for free seats")
	cmd.Flags().StringVar(&user, "user", "", "restrict the booking to this user")
	cmd.Flags().StringVar(&host, "host", "", "restrict the booking to this host")
	cmd.Flags().StringVar(&project, "project", "", "restrict the booking to this project")
	cmd.Flags().StringVar(&label, "label", "", "name of the job to show in listings")
	job.add(cmd, "job-")
	accept.add(cmd)
	return cmd
}

// jobFlags holds the flags that give the identity of a job.
type jobFlags struct{ user, host, project, ip string }

func (j *jobFlags) add(cmd *cobra.Command, prefix string) {
	cmd.Flags().StringVar(&j.user, prefix+"user", "", "apply the policy to this user, who owns the job")
	cmd.Flags().StringVar(&j.host, prefix+"host", "", "apply the policy to this host, which runs the job")
	cmd.Flags().StringVar(&j.project, prefix+"project", "", "apply the policy to this project, which pays for the job")
	cmd.Flags().StringVar(&j.ip, prefix+"ip", "", "apply the policy to this IP address of the job's host")
}

// identity returns nil if no flag is set.
func (j jobFlags) identity() *pb.JobIdentity {
	if j == (jobFlags{}) {
		return nil
	}
	return &pb.JobIdentity{User: j.user, Host: j.host, Project: j.project, Ip: j.ip}
}

func bookingExtendCommand(a *cli.App) *cobra.Command {
	var span time.Duration
	cmd := &cobra.Command{
		Use:         "extend JOB --for 10m",
		Short:       "Set a booking to expire after the given duration, counted from now",
		Example:     `  seatkeeper booking extend job-4711 --for 15m`,
		Annotations: cli.Traits(cli.PerTenant, cli.TakesSeats),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := seatrequest.CheckBookingTimes(span, 0); err != nil {
				return err
			}
			// Set QueueMs so that a booking that is still waiting keeps its queue entry.
			return holdBooking(cmd.Context(), a, &pb.BookingHoldRequest{Id: args[0], QueueMs: uint32(seatrequest.BookingQueueTTL.Milliseconds())}, span, 0)
		},
	}
	cmd.Flags().DurationVar(&span, "for", 0, "how long the booking lasts, counted from now (1s to 168h)")
	return cmd
}

// holdBooking creates or extends a booking and prints it. If the seats are not free, holdBooking waits up to the given
// time.
func holdBooking(ctx context.Context, a *cli.App, req *pb.BookingHoldRequest, span, wait time.Duration) error {
	c, err := seatrequest.DialForBooking(a, wait)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, signals := cancelOnSignal(seatrequest.ReportOutages(ctx, a, wait))
	defer signals.Stop()
	answer, err := seatrequest.HoldBooking(ctx, a, c, req, span, wait)
	if err != nil {
		return signals.orElse(cli.APIError(err))
	}
	return a.Print(answer, func(t *cli.Table) { view.DrawBookings(t, []*pb.Booking{answer.Booking}) })
}

func bookingListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "list",
		Short:       "List bookings and how many of their seats are in use",
		Example:     `  seatkeeper booking list`,
		Aliases:     []string{"ls"},
		Annotations: cli.Traits(cli.PerTenant, cli.Query),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithConn(func(c *cli.Conn) error {
				answer, err := cli.AllBookings(cmd.Context(), c, a.Cfg.Client.Tenant)
				if err != nil {
					return err
				}
				if len(answer.Bookings) == 0 {
					a.WarnOfUnknownName(cmd.Context(), c, "")
				}
				return a.Print(answer, func(t *cli.Table) { view.DrawBookings(t, answer.Bookings) })
			})
		},
	}
}

func bookingCancelCommand(a *cli.App) *cobra.Command {
	var takeBack, ifExists bool
	cmd := &cobra.Command{
		Use:   "cancel JOB",
		Short: "Cancel a booking or remove it from the wait queue; its job keeps existing leases",
		Example: `  seatkeeper booking cancel job-4711
  seatkeeper booking cancel job-4711 --take-back --if-exists`,
		Aliases:     []string{"rm", "delete"},
		Annotations: cli.Traits(cli.PerTenant),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithConn(func(c *cli.Conn) error {
				answer, err := c.Client.Queue().BookingCancel(cmd.Context(), &pb.BookingCancelRequest{Id: args[0], Tenant: a.Cfg.Client.Tenant, TakeBack: takeBack})
				if ifExists && client.ReasonOf(err) == lease.BookingUnknown {
					return a.PrintIfStructured(&pb.BookingCancelResponse{})
				}
				if err != nil {
					return cli.APIError(err)
				}
				return a.Print(answer, func(t *cli.Table) { view.DrawBookings(t, []*pb.Booking{answer.Booking}) })
			})
		},
	}
	cmd.Flags().BoolVar(&takeBack, "take-back", false, "also revoke the leases on the booked seats; use this after the job has exited, to clean up after killed programs")
	cmd.Flags().BoolVar(&ifExists, "if-exists", false, "exit with 0 even if the booking does not exist")
	return cmd
}
