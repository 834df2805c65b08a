package root

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

const exitCodes = `Exit codes:

    0    success
    1    error
    2    usage error ("status" also exits with 2 if there is no leader)
    69   the cluster is unreachable
    75   no seat is free
    77   not allowed
    78   invalid configuration

"seatkeeper run" exits with the exit code of its command, with 127 if the
command was not found, or with 128+n if signal n terminated it.`

const clusterHealth = `Start with "seatkeeper status". If something is wrong, run "seatkeeper doctor".

    status                    Is there a leader, and how many seats are free?
    doctor                    What is wrong, and how do I fix it?
    top                       Who is using seats right now?
    health                    Is this one node ready? For supervisors.
    members                   Which nodes are alive? Works without a leader.
    operator autopilot state  How many more nodes can fail? Check it before
                              you stop a node.
    operator raft list-peers  Which nodes vote, and how far does each one lag?`

// addHelp adds the help and completion commands, and completes the help of the other commands.
func addHelp(root *cobra.Command) {
	root.AddCommand(&cobra.Command{Use: "exit-codes", Short: "The exit codes of all commands", Long: exitCodes})
	root.AddCommand(&cobra.Command{Use: "cluster-health", Short: "Which command to use to check a cluster", Long: clusterHealth})
	root.InitDefaultCompletionCmd()
	root.InitDefaultHelpCmd()
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "help":
			cmd.Args, cmd.Example = knownTopic, "  seatkeeper help license apply\n  seatkeeper help exit-codes"
		case "completion":
			cmd.Long = "Prints a completion script for a shell. The help of each subcommand says how to install its script."
			cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
			cmd.Annotations = cli.Traits(cli.Offline, cli.OwnSettings)
			for _, shell := range cmd.Commands() {
				shell.Annotations = cli.Traits(cli.Offline, cli.OwnSettings, cli.TextOnly)
				shell.Example = "  seatkeeper completion " + shell.Name()
			}
		}
	}
	addGroupExamples(root)
	show := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		root.PersistentFlags().VisitAll(func(f *pflag.Flag) {
			f.Hidden = !cmd.HasSubCommands() && cli.WhyUnused(cmd, f.Name) != ""
		})
		show(cmd, args)
	})
}

// knownTopic refuses arguments of "help" that name neither a command nor a help topic.
func knownTopic(help *cobra.Command, args []string) error {
	cmd, rest, err := help.Root().Find(args)
	if err != nil || len(rest) == 0 || !cmd.HasSubCommands() {
		return err
	}
	return cli.Usagef("unknown help topic %q%s (see seatkeeper help%s)", strings.Join(args, " "),
		cli.SuggestCommand(cmd, rest[0]), strings.TrimPrefix(cmd.CommandPath(), "seatkeeper"))
}

// addGroupExamples gives each group of commands the first example of each of its subcommands.
func addGroupExamples(cmd *cobra.Command) {
	var examples []string
	for _, sub := range cmd.Commands() {
		addGroupExamples(sub)
		if first, _, _ := strings.Cut(sub.Example, "\n"); first != "" {
			examples = append(examples, first)
		}
	}
	if cmd.Example == "" {
		cmd.Example = strings.Join(examples, "\n")
	}
}
