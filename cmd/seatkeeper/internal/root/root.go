package root

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/flexnet"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/gate"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/scheduler"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/server"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/setup"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/top"
)

// Main runs the command line of this process and returns its exit code. The argument is the release version, which is
// empty in a development build.
func Main(version string) int {
	cli.BuiltAs = version
	reloads := cli.ReloadsFromTheStart(os.Args[1:])
	a := &cli.App{Reloads: reloads, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, LookupEnv: os.LookupEnv}
	return a.RunLine(context.Background(), Command(a), flexnet.LmArgs(os.Args))
}

// Command returns the command tree. The commands use the input, output and environment of the given App, so
// tests can run them in process.
func Command(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "seatkeeper",
		Short: "A highly available floating license server",
		Long: `Seatkeeper is a highly available floating license server. It replicates its
state with Raft, usually across three or five nodes.

    Try it:           seatkeeper dev
    Make a cluster:   seatkeeper init
    Use a seat:       seatkeeper run cad -- CMD…
    Show the status:  seatkeeper status

Flags override SEATKEEPER_* environment variables, which override the config
file. Run "seatkeeper config show" to see where each setting comes from.

` + exitCodes,
		Example: `  seatkeeper dev
  seatkeeper run cad -- /opt/cad/bin/cad
  seatkeeper help license apply`,
		Version:       cli.VersionLine(),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.NoArgs,
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := cmp.Or(cmd.ValidateRequiredFlags(), cmd.ValidateFlagGroups()); err != nil {
				return cli.AsUsage(cmd, err) // cobra checks these only later, when errors are no longer usage errors
			}
			return a.Prepare(cmd)
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	root.SetVersionTemplate("seatkeeper {{.Version}}\n")
	root.SetFlagErrorFunc(cli.AsUsage)
	a.AddGlobalFlags(root)
	root.AddGroup(
		&cobra.Group{ID: "cluster", Title: "Run a cluster:"},
		&cobra.Group{ID: "seats", Title: "Check out and release seats:"},
		&cobra.Group{ID: "look", Title: "Monitor and administer:"},
	)
	grouped := func(id string, cmds ...*cobra.Command) {
		for _, c := range cmds {
			c.GroupID = id
			root.AddCommand(c)
		}
	}
	grouped("cluster", dev.DevCommand(a), setup.InitCommand(a), setup.JoinCommand(a), server.ServerCommand(a), server.ConfigCommand(a), admin.TLSCommand(a), server.HealthCommand(a))
	grouped("seats", admin.ConnectCommand(a), seats.RunCommand(a), seats.CheckoutCommand(a), seats.CheckinCommand(a), seats.RenewCommand(a),
		seats.PreviewCommand(a), seats.FreeCommand(a), seats.VerifyCommand(a), seats.BorrowCommand(a), seats.ReturnCommand(a), seats.QueueCommand(a), seats.BookingCommand(a), seats.AgentCommand(a))
	grouped("look", admin.StatusCommand(a), top.TopCommand(a), admin.LeasesCommand(a), admin.KillCommand(a), admin.UsageCommand(a), admin.DenialsCommand(a), admin.PlanCommand(a), admin.PriceCommand(a),
		admin.LicenseCommand(a), admin.MembersCommand(a), admin.OperatorCommand(a), admin.SnapshotCommand(a), dev.BenchCommand(a))
	grouped("seats", mirror.Command(a), scheduler.Command(a), gate.Command(a))
	grouped("look", admin.PolicyCommand(a), admin.ACLCommand(a), admin.TokenCommand(a), admin.ConnectionStringCommand(a), admin.TenantCommand(a), doctor.DoctorCommand(a), top.MonitorCommand(a))
	root.AddCommand(admin.AuditCommand(a), flexnet.LmutilCommand(a), a.VersionCommand(), dev.DemoCommand(a), manCommand(a), doctor.DebugCommand(a))
	root.AddCommand(shortcuts(a)...)
	addHelp(root)
	cli.ApplyRules(root)
	return root
}

// shortcuts returns top-level names for subcommands that people look for there.
func shortcuts(a *cli.App) []*cobra.Command {
	take := func(group *cobra.Command, name, as string) *cobra.Command {
		cmd, _, _ := group.Find([]string{name})
		group.RemoveCommand(cmd)
		cmd.Use, cmd.Hidden = as+strings.TrimPrefix(cmd.Use, name), true
		return cmd
	}
	backup := take(admin.SnapshotCommand(a), "save", "backup")
	backup.AddCommand(admin.SnapshotCommand(a).Commands()...) // "backup save" must not write a file named save
	backup.Args = cobra.MatchAll(backup.Args, func(_ *cobra.Command, args []string) error {
		if slices.Contains([]string{"list", "ls", "show", "create", "help"}, args[0]) {
			return cli.Usagef("`seatkeeper backup` has no subcommand %s: it takes a file name, so use ./%[1]s for a file of that name", args[0])
		}
		return nil
	})
	return []*cobra.Command{backup, take(admin.SnapshotCommand(a), "restore", "restore"), take(admin.TokenCommand(a), "whoami", "whoami")}
}
