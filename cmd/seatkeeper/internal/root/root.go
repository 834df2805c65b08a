package root

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/backups"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/certificates"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/leases"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/licenses"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/operator"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/policies"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/reports"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/status"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/tenants"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/tokens"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/agent"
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
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/winservice"
)

// Main runs the command line of this process and returns its exit code. The argument is the release version, which is
// empty in a development build.
func Main(version string) int {
	cli.BuiltAs = version
	if len(os.Args) > 1 { // on Windows, cobra would take a shortcut or a file association for a double click, and exit
		cobra.MousetrapHelpText = ""
	}

	reloads := cli.ReloadsFromTheStart(os.Args[1:])
	a := &cli.App{Reloads: reloads, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, LookupEnv: os.LookupEnv}
	return winservice.Run(a, flexnet.LmArgs(os.Args), func(ctx context.Context, args []string) int {
		return a.RunLine(ctx, CommandFor(a, args), args)
	})
}

// CommandFor returns a command tree that can execute the arguments. The tree for "run" has no other commands, because
// "run" starts once for every job.
func CommandFor(a *cli.App, args []string) *cobra.Command {
	if len(args) == 0 || args[0] != "run" {
		return Command(a)
	}
	root := emptyRoot(a)
	root.AddCommand(seats.RunCommand(a))
	addHelp(root)
	cli.ApplyRules(root)
	return root
}

// emptyRoot returns the root command with the global flags and no subcommands.
func emptyRoot(a *cli.App) *cobra.Command {
	root := &cobra.Command{
		Use:   "seatkeeper",
		Short: "A highly available floating license server",
		Long: `Seatkeeper is a highly available floating license server. It replicates its
state with Raft, usually across three or five nodes.

Every node serves the dashboard at /ui/ and the manual at /ui/docs/. Messages
name the manual's pages as docs/PAGE.`,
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
	return root
}

// Command returns the whole command tree. The commands use the input, output and environment of the given App, so
// tests can run them in process.
func Command(a *cli.App) *cobra.Command {
	root := emptyRoot(a)
	group := func(title string, cmds ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range cmds {
			c.GroupID = title
			root.AddCommand(c)
		}
	}
	group("Common commands:",
		dev.DemoCommand(a), setup.InitCommand(a), licenses.LicenseCommand(a), status.StatusCommand(a))
	group("For users:",
		seats.BorrowCommand(a), tokens.ConnectCommand(a), reports.DenialsCommand(a), seats.PreviewCommand(a), seats.ReturnCommand(a), seats.RunCommand(a))
	group("For license administrators:",
		reports.ChangesCommand(a), tokens.ConnectionStringCommand(a), leases.KillCommand(a), leases.LeasesCommand(a), mirror.Command(a), reports.PlanCommand(a), policies.PolicyCommand(a),
		reports.PriceCommand(a), seats.QueueCommand(a), tenants.TenantCommand(a), tokens.TokenCommand(a), top.TopCommand(a), reports.UsageCommand(a))
	group("For cluster operators:",
		tokens.ACLCommand(a), operator.AuditCommand(a), dev.BenchCommand(a), server.ConfigCommand(a), doctor.DebugCommand(a), doctor.DoctorCommand(a),
		server.HealthCommand(a), setup.JoinCommand(a), operator.MembersCommand(a), top.MonitorCommand(a), operator.OperatorCommand(a),
		server.ServerCommand(a), backups.SnapshotCommand(a), certificates.TLSCommand(a))
	group("For vendors and integrations:",
		agent.AgentCommand(a), seats.BookingCommand(a), seats.CheckinCommand(a), seats.CheckoutCommand(a), dev.DevCommand(a), seats.FreeCommand(a),
		gate.Command(a), flexnet.LmutilCommand(a), seats.RenewCommand(a), scheduler.Command(a), seats.VerifyCommand(a))
	root.AddCommand(a.VersionCommand(), manCommand(a))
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
	backup := take(backups.SnapshotCommand(a), "save", "backup")
	backup.AddCommand(backups.SnapshotCommand(a).Commands()...) // "backup save" must not write a file named save
	backup.Args = cobra.MatchAll(backup.Args, func(_ *cobra.Command, args []string) error {
		if slices.Contains([]string{"list", "ls", "show", "create", "help"}, args[0]) {
			return cli.Usagef("`seatkeeper backup` has no subcommand %s: it takes a file name, so use ./%[1]s for a file of that name", args[0])
		}
		return nil
	})
	return []*cobra.Command{backup, take(backups.SnapshotCommand(a), "restore", "restore"), take(tokens.TokenCommand(a), "whoami", "whoami")}
}
