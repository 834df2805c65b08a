package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/mirror/report"
	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

var mirrorSection = lazyregexp.New(`(?m)^mirror:\s`)

// notGiven stands for a value that the report does not give.
const notGiven = "unknown"

func checkCommand(a *cli.App) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Show how the mirror interprets a license server report (- for stdin)",
		Long: `Shows how the mirror interprets each line of a saved report, such as the output
of "lmstat -a". Without FILE, it runs mirror.command from the config file once
and checks the output. If the settings name a cluster, it then also checks that
the mirror can connect to it. A saved report is checked without a cluster.

A line is "counted" if it adds seats, and "skipped" if it does not. A skipped
line can still name the server or the date, as the text after it explains.

After the lines, it lists each pool with its holders, server, vendor, version,
expiry, reserved seats and queued requests.

Without FILE, it also reads each log in mirror.debug_logs with its rotated files,
and says on standard error what the mirror would import into an empty cluster.
A problem with a log causes only a warning.

Exits with 1 if a line is not understood, if the report says that a server or
vendor daemon is down, or if the report is empty or unusable. If the format is
set to list, an empty report causes at most a warning. Exits with the usual
codes if the cluster is unreachable or refuses the access token.`,
		Example: `  seatkeeper mirror check --config mirror.yaml
  lmstat -a | seatkeeper mirror check -`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query, cli.OwnSettings),
		Args:        cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := loadSettings(cmd, a, len(args) == 0); err != nil {
				return err
			}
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
			codePage, err := serverCodePage(&a.Cfg.Mirror)
			if err != nil {
				return err
			}
			r, parseErr := report.Parse(form, data, codePage, time.Now())
			if err := a.Print(checkResult{sumByFeature(r.Pools), r}, func(t *cli.Table) { draw(t, r) }); err != nil {
				return err
			}
			if guessed := len(args) > 0 && format == ""; guessed && parseErr == nil && len(r.Lines) == 0 {
				return errors.New("the report is empty; if it is a list with no seats in use, add --format list")
			}
			if parseErr == nil && len(r.Pools) == 0 && len(a.Cfg.Mirror.Features) == 0 {
				a.Warnf("without mirror.features, a mirror treats this report as a failed poll, because %v", errEmptyList)
			}
			for _, text := range r.Warnings {
				a.Warnf("%s", text)
			}
			if len(args) == 0 {
				checkLogs(cmd.Context(), a, r.Pools)
			}
			if err := cmp.Or(parseErr, incomplete(r)); err != nil || len(args) > 0 {
				return err
			}
			return checkCluster(cmd.Context(), a)
		},
	}
	cmd.Flags().StringVar(&format, "format", "", "report format: lmstat, rlmstat or list (default: detected from FILE)")
	return cmd
}

// loadSettings loads the settings as the mirror does, which never falls back to a node's admin.yaml.
func loadSettings(cmd *cobra.Command, a *cli.App, connects bool) (err error) {
	var cfg *config.Loaded
	a.FindConfigFile(false)
	if connects {
		cfg, err = a.LoadClientSettings(a.ConfigFile)
	} else {
		a.IgnoreFlags(cmd, "a saved report is checked without a cluster", slices.Concat(cli.ConnectionFlags, []string{"tenant", "timeout"})...)
		cfg, err = config.Load(a.ConfigFile, a.LookupEnv, a.Flags)
	}
	if err != nil {
		return err
	}
	return a.Use(cfg)
}

// checkCluster returns an error if a mirror with these settings could not update the cluster. It changes nothing.
func checkCluster(ctx context.Context, a *cli.App) error {
	if c := a.Cfg.Client; a.Cfg.Origin["client.addr"] == "" && c.Token == "" && c.CACert == "" {
		a.Warnf("the connection to the cluster was not checked, because client.addr is not set")
		return nil
	}
	return a.WithConn(func(conn *cli.Conn) error {
		me, err := conn.Client.Access().WhoAmI(ctx, &pb.WhoAmIRequest{})
		switch {
		case err != nil:
			return cli.APIError(err)
		case !auth.MayCall(me, pb.Mirrors_MirrorUpdate_FullMethodName):
			return cli.Exitf(cli.ExitNotAllowed, "the role %s cannot run a mirror: set client.token to an access token from `seatkeeper token create --role mirror`", me.Role)
		case me.Tenant != "" && !a.TenantIsDefault() && me.Tenant != a.Cfg.Client.Tenant:
			return cli.Exitf(cli.ExitNotAllowed, "the access token is scoped to the tenant %s: correct client.tenant, or remove it", me.Tenant)
		}
		return nil
	})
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
		data, err = fileio.ReadLimited(args[0], report.MaxBytes)
		if mirrorSection().Match(data) {
			return nil, "", cli.Usagef("%s is a config file, not a report: to check the output of its command, run `seatkeeper mirror check --config %[1]s`", args[0])
		}
	}
	if err != nil {
		return nil, "", fmt.Errorf("%s: %s", args[0], files.Message(err))
	}
	return data, report.Guess(data), nil
}

// incomplete returns an error if some pools or holders may be missing from a report.
func incomplete(r *report.Report) error {
	var problems []error
	for _, f := range r.Failures {
		problems = append(problems, f)
	}
	if i := slices.IndexFunc(r.Lines, func(l report.Line) bool { return l.Fate == report.NotUnderstood }); i >= 0 {
		problems = append(problems, fmt.Errorf("line %d is not understood: %s", r.Lines[i].Number, r.Lines[i].Becomes))
	}
	return errors.Join(problems...)
}

// checkResult is the structured output of mirror check.
type checkResult struct {
	Features map[string]*featureSum `json:"features"`
	*report.Report
}

// featureSum holds a feature's seats, summed over all servers, vendors and versions.
type featureSum struct {
	Total    int             `json:"total"`
	InUse    int             `json:"in_use"`
	Reserved int             `json:"reserved"`
	Holders  []report.Holder `json:"holders"`
}

func sumByFeature(pools []report.Pool) map[string]*featureSum {
	sums := map[string]*featureSum{}
	for _, p := range pools {
		if sums[p.Feature] == nil {
			sums[p.Feature] = &featureSum{}
		}
		f := sums[p.Feature]
		f.Total += p.Total // only a list can have NoTotal, and it has one pool for each feature
		f.InUse += p.InUse()
		f.Reserved += p.Reserved()
		f.Holders = append(f.Holders, p.Holders...)
	}
	return sums
}

func draw(t *cli.Table, r *report.Report) {
	for _, l := range r.Lines {
		t.Text("%d: %s: %s (%s)", l.Number, l.Fate, l.Text, l.Becomes)
	}
	t.Text("")
	t.Row("FEATURE", "TOTAL", "IN USE", "HOLDER", "SEATS", "SERVER", "VENDOR", "VERSION", "EXPIRY", "RESERVED", "QUEUED")
	for _, p := range slices.SortedStableFunc(slices.Values(r.Pools), func(a, b report.Pool) int { return strings.Compare(a.Feature, b.Feature) }) {
		total, holders := "", p.Holders
		if p.Total != report.NoTotal {
			total = fmt.Sprint(p.Total)
		}
		if len(holders) == 0 {
			holders = []report.Holder{{}}
		}
		inUse, reserved := p.InUse(), p.Reserved()
		for _, h := range holders {
			t.Row(p.Feature, total, inUse, h.Name(), h.Count, cmp.Or(p.Server, notGiven), cmp.Or(p.Vendor, notGiven),
				cmp.Or(p.Version, notGiven), firstExpiry(p.Ends), reserved, len(p.Queue))
		}
	}
}

// firstExpiry returns the last day on which all seats of a pool are valid.
func firstExpiry(ends []report.End) string {
	switch {
	case len(ends) == 0:
		return notGiven
	case ends[0].At.IsZero():
		return "never"
	}
	return ends[0].At.Add(-12 * time.Hour).Format(time.DateOnly)
}
