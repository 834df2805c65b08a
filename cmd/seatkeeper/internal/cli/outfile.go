package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
)

// AddOutFlag adds --out to a command whose output a person edits and gives to another command. The redirection of
// Windows PowerShell would damage the names in it. With --out, the output has the given format unless -o selects another.
func (a *App) AddOutFlag(cmd *cobra.Command, format, usage string) {
	out := cmd.Flags().String("out", "", usage)
	Stdio.Mark(cmd, "out")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *out != "" && a.Flags["client.format"] == "" {
			a.Cfg.Client.Format = format
		}
		if *out == "" || *out == "-" {
			return run(cmd, args)
		}

		var text strings.Builder
		if a.format() == "csv" {
			text.WriteString("\ufeff") // Excel recognizes UTF-8 only by this mark
		}
		stdout := a.Stdout
		defer func() { a.Stdout = stdout }()
		a.Stdout, a.Width = &text, 0
		if err := run(cmd, args); err != nil {
			return err
		}
		return files.WriteNew(*out, text.String(), 0o644)
	}
}
