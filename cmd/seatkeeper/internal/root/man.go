package root

import (
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
)

// manCommand writes the man pages of all commands. The man pages are generated when the Linux packages are built.
func manCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:         "man DIR",
		Short:       "Write the man pages of all commands to DIR",
		Hidden:      true,
		Example:     `  seatkeeper man /usr/local/share/man/man1`,
		Annotations: cli.Traits(cli.Offline, cli.OwnSettings, cli.NoConfig, cli.TextOnly),
		Args:        cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "-" {
				return cli.Usagef("the man pages are separate files, so they cannot go to stdout: name a directory")
			}
			if err := os.MkdirAll(args[0], 0o755); err != nil {
				return cli.Exitf(cli.ExitError1, "%s: %s", args[0], files.Message(err))
			}
			date, err := sourceDate(a)
			if err != nil {
				return err
			}
			root := cmd.Root()
			root.Long += "\n\n" + exitCodes // help topics get no page of their own
			return writeManPages(args[0], root, date)
		},
	}
}

// sourceDate returns the time in SOURCE_DATE_EPOCH, or the current time if the variable is not set. Reproducible builds
// set SOURCE_DATE_EPOCH.
func sourceDate(a *cli.App) (time.Time, error) {
	text, _ := a.LookupEnv("SOURCE_DATE_EPOCH")
	if text == "" {
		return time.Now(), nil
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return time.Time{}, cli.Usagef("invalid SOURCE_DATE_EPOCH=%.40q: use the number of seconds since 1970", text)
	}
	return time.Unix(seconds, 0).UTC(), nil
}
