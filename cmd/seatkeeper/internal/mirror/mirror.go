package mirror

import (
	"cmp"
	"context"
	"os/exec"
	"os/signal"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/mirror"
	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
	"github.com/seatkeeper/seatkeeper/rpc/mirrors"
)

// Command returns the "seatkeeper mirror" command.
func Command(a *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mirror",
		Short: "Mirror the seats of a FlexNet, RLM or other license server into the cluster",
		Long: `Polls a third-party license server and keeps a lease in this cluster for each
checkout that was made directly on that server. The wait queue, bookings, usage
reports and dashboard then also work for that server's licenses.

Pass a config file like this one with --config:

    mirror:
      name: old
      command: [/opt/flexnet/lmutil, lmstat, -a, -c, 27000@old.example.com]
      key: /etc/seatkeeper/site.signer.key

A second process with the same config file runs as a standby. The mirror's
leases and reservations remain when it stops. See docs/mirror.md.`,
		Example:     `  seatkeeper mirror --config mirror.yaml`,
		Annotations: cli.Traits(cli.PerTenant, cli.Service),
		Args:        cobra.NoArgs,
		RunE:        func(cmd *cobra.Command, _ []string) error { return run(cmd.Context(), a) },
	}
	cmd.AddCommand(checkCommand(a), &cobra.Command{
		Use:         "remove NAME",
		Short:       "Remove the license, leases, reservations and alarms of a stopped mirror",
		Example:     `  seatkeeper mirror remove old`,
		Aliases:     []string{"rm", "delete"},
		Annotations: cli.Traits(cli.PerTenant),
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
	cfg := mirror.Config{Logger: seats.Logger(a).With("mirror", c.Name), Name: c.Name, Format: report.Format(c.Format),
		Features: c.Features, Prefix: c.Prefix, AnyHost: c.AnyHost, Headroom: c.Headroom,
		Read: func(ctx context.Context) ([]byte, error) { return runReportCommand(ctx, c) }}
	cfg.Every, cfg.Stale = c.Times()
	if c.Key != "" {
		key, err := files.ReadLimited(c.Key, files.MaxStateBytes)
		if err != nil {
			return cli.Exitf(cli.ExitConfig, "mirror.key %s: %s", c.Key, files.Message(err))
		}
		if cfg.SignerKey, err = license.ParseSignerKey(key); err != nil {
			return cli.Exitf(cli.ExitConfig, "mirror.key %s: %w", c.Key, err)
		}
	}
	conn, err := a.Dial(0)
	if err != nil {
		return err
	}
	defer conn.Close()
	cfg.Client, cfg.Secret = conn.Client, cmp.Or(cfg.SignerKey, a.Cfg.Client.Token)
	m, err := mirror.New(cfg)
	if err != nil {
		return cli.Exitf(cli.ExitConfig, "mirror.key %s: %w", c.Key, err)
	}
	ctx, stop := signal.NotifyContext(ctx, cli.StopSignals...)
	defer stop()
	cfg.Logger.Info("started; on standby until no other process is active for this mirror", "cluster", a.Cfg.Client.Addr)
	return cli.APIError(m.Run(ctx))
}

func remove(ctx context.Context, a *cli.App, name string) error {
	if err := mirrors.CheckName(name); err != nil {
		return cli.Usagef("%w", err)
	}
	conn, err := a.Dial(0)
	if err != nil {
		return err
	}
	defer conn.Close()
	m, err := mirror.New(mirror.Config{Client: conn.Client, Logger: seats.Logger(a), Name: name})
	if err != nil {
		return err
	}
	if err := m.Remove(ctx); err != nil {
		return cli.APIError(err)
	}
	return a.Print(map[string]string{"removed": name}, func(t *cli.Table) { t.Text("removed mirror %s", name) })
}
