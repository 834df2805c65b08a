package mirror

import (
	"cmp"
	"context"
	"os/exec"
	"os/signal"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror/report"
	"github.com/seatkeeper/seatkeeper/internal/hint"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Command returns the "seatkeeper mirror" command.
func Command(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mirror",
		Short: "Mirror the seats of a FlexNet, RLM or other license server into the cluster",
		Long: `Polls a third-party license server and keeps its pools, checkouts, reservations
and queue in this cluster. The wait queue, bookings, usage reports and dashboard
then also work for that server's licenses.

Pass a config file like this one with --config:

    client:
      addr: https://node-1.example.com:7800
      cacert: ` + hint.ConfigDir + `ca.pem
      token: TOKEN
    mirror:
      name: old
      command: [/opt/flexnet/lmutil, lmstat, -a, -i, -c, 27000@old.example.com]
      debug_logs: [/var/log/flexnet/debug.log]

A second process with the same config file runs as a standby. If no process
delivers a report for the time set in mirror.stale, the cluster stops granting
the mirrored seats. See docs/flexnet/first-report.md and docs/flexnet/mirror.md.`,
		Example:     `  seatkeeper mirror --config mirror.yaml`,
		Annotations: cli.Traits(cli.PerTenant, cli.Service, cli.LongRunning),
		Args:        cobra.NoArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), a) },
	}
	cmd.AddCommand(checkCommand(a), installCommand(a), listCommand(a), &cobra.Command{
		Use:         "remove NAME",
		Short:       "Remove the pools, checkouts and alarms of a stopped mirror",
		Example:     `  seatkeeper mirror remove old`,
		Aliases:     []string{"rm", "delete"},
		Annotations: cli.Traits(cli.PerTenant, cli.HighImpact),
		Args:        cobra.ExactArgs(1),
		RunE:        func(cmd *cobra.Command, args []string) error { return remove(cmd.Context(), a, args[0]) },
	})
	return cmd
}

func run(ctx context.Context, a *cli.App) error {
	if err := a.Cfg.CheckMirror(); err != nil {
		return err
	}
	c := &a.Cfg.Mirror
	if _, err := exec.LookPath(c.Command[0]); err != nil {
		return cli.Exitf(cli.ExitConfig, "mirror.command: %w: use the form [PROGRAM, ARGUMENT, …]", err)
	}
	follow, err := followSettings(c)
	if err != nil {
		return err
	}
	if a.Cfg.Client.Token != "" {
		a.AdoptTenant(ctx)
	}
	return a.WithConn(func(conn *cli.Conn) error {
		s := settings{client: conn.Client, logger: cli.Logger(a).With("mirror", c.Name), name: c.Name, format: report.Format(c.Format), anyHost: c.AnyHost,
			read:      func(ctx context.Context) ([]byte, error) { return runReportCommand(ctx, c) },
			codePage:  follow.Encoding,
			selection: selection{features: map[string]bool{}, prefix: c.Prefix, headroomSeats: c.HeadroomSeats, headroomPercent: c.Headroom}}
		s.every, s.stale = c.Times()
		for _, name := range c.Features {
			s.features[name] = true
			s.useLicense = c.UsesLicenses()
		}
		s.whileActive = func(ctx context.Context, alarm func(key, text string)) {
			followLogs(ctx, &s, follow, c.DebugLogs, alarm)
		}
		ctx, stop := signal.NotifyContext(ctx, cli.StopSignals...)
		defer stop()
		s.logger.Info("started; on standby until no other process is active for this mirror", "cluster", a.Cfg.Client.Addr)
		return cli.APIError(newProcess(s).run(ctx))
	})
}

func remove(ctx context.Context, a *cli.App, name string) error {
	if err := lease.CheckMirrorName(name); err != nil {
		return cli.Usagef("%w", err)
	}
	return a.WithConn(func(conn *cli.Conn) error {
		response, err := pb.NewMirrorsClient(conn.Client).MirrorRemove(ctx, &pb.MirrorRemoveRequest{Tenant: conn.Client.Tenant(), Name: name})
		if err != nil {
			return cli.APIError(err)
		}
		// This is not an error, so that a script can repeat the command.
		if !slices.Contains(response.Mirrors, name) {
			a.Warnf("nothing was removed, because there is no mirror named %s; existing mirrors: %s", name, cmp.Or(strings.Join(response.Mirrors, ", "), "none"))
			return a.PrintIfStructured(map[string]string{"removed": ""})
		}
		return a.Print(map[string]string{"removed": name}, func(t *cli.Table) { t.Text("removed mirror %s", name) })
	})
}
