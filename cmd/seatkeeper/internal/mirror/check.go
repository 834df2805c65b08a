package mirror

import (
	"context"
	"fmt"
	"maps"
	"os/signal"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/rpc/mirror/report"
)

var mirrorSection = regexp.MustCompile(`(?m)^mirror:\s`)

func checkCommand(a *cli.App) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Show how the mirror interprets a license server report (- for stdin)",
		Long: `Shows how the mirror interprets each line of a saved report, such as the output
of "lmstat -a". Without FILE, it runs mirror.command from the config file once
and checks the output. It does not need a cluster.

Exits with 1 if a line is not understood or the report is unusable.`,
		Example: `  seatkeeper mirror check --config mirror.yaml
  lmstat -a | seatkeeper mirror check -`,
		Annotations: cli.Traits(cli.Offline),
		Args:        cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			data, form, err := reportToCheck(cmd.Context(), a, args)
			if err != nil {
				return err
			}
			if format != "" {
				form = report.Format(format)
			}
			if err := form.Check(); err != nil {
				return cli.Usagef("--format %w", err)
			}
			r, parseErr := report.Parse(form, data)
			if err := a.Print(r, func(t *cli.Table) { draw(t, r) }); err != nil {
				return err
			}
			if i := slices.IndexFunc(r.Lines, func(l report.Line) bool { return l.Fate == report.NotUnderstood }); parseErr == nil && i >= 0 {
				return fmt.Errorf("line %d is not understood: %s", r.Lines[i].Number, r.Lines[i].Becomes)
			}
			return parseErr
		},
	}
	cmd.Flags().StringVar(&format, "format", "", "report format: lmstat, rlmstat or list (default: detected from FILE)")
	return cmd
}

func reportToCheck(ctx context.Context, a *cli.App, args []string) (data []byte, format report.Format, err error) {
	switch {
	case len(args) == 0:
		if err := a.Cfg.CheckMirror(); err != nil {
			return nil, "", err
		}
		ctx, stop := signal.NotifyContext(ctx, cli.StopSignals...)
		defer stop()
		_, stale := a.Cfg.Mirror.Times()
		ctx, cancel := context.WithTimeout(ctx, stale/2)
		defer cancel()
		data, err = runReportCommand(ctx, &a.Cfg.Mirror)
		return data, report.Format(a.Cfg.Mirror.Format), err
	case args[0] == "-":
		if data, err = a.ReadFile("-", report.MaxBytes); err != nil {
			return nil, "", err
		}
	default:
		if data, err = files.ReadLimited(args[0], report.MaxBytes); mirrorSection.Match(data) {
			return nil, "", cli.Usagef("%s is a config file, not a report: to check the output of its command, run `seatkeeper mirror check --config %[1]s`", args[0])
		}
	}
	if err != nil {
		return nil, "", fmt.Errorf("%s: %s", args[0], files.Message(err))
	}
	return data, report.Guess(data), nil
}

func draw(t *cli.Table, r *report.Report) {
	for _, l := range r.Lines {
		t.Text("%d: %s: %s (%s)", l.Number, l.Fate, l.Text, l.Becomes)
	}
	t.Text("")
	t.Row("FEATURE", "TOTAL", "IN USE", "HOLDER", "SEATS")
	for _, name := range slices.Sorted(maps.Keys(r.Features)) {
		f, total := r.Features[name], ""
		if f.Total != report.NoTotal {
			total = fmt.Sprint(f.Total)
		}
		if len(f.Holders) == 0 {
			t.Row(name, total, 0, "", 0)
		}
		for _, h := range f.Holders {
			t.Row(name, total, f.InUse, h.Name(), h.Count)
		}
	}
}
