package admin

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease/timetext"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// maxHistory limits how many usage or denial records one command fetches. To export more records, run the command for
// several shorter periods.
const maxHistory = 500_000

// historyFlags holds the filters of the "usage" and "denials" commands.
type historyFlags struct {
	feature, user, host, project string
	since, until                 string
}

func (f *historyFlags) add(cmd *cobra.Command) {
	l := cmd.Flags()
	l.StringVar(&f.feature, "feature", "", "only this feature")
	l.StringVar(&f.user, "user", "", "only this user")
	l.StringVar(&f.host, "host", "", "only this host")
	l.StringVar(&f.project, "project", "", "only this project")
	l.StringVar(&f.since, "since", "", "start of the period: a date (2026-02-10), a time (2026-02-10 08:00:00) or an age (24h, 30d)")
	l.StringVar(&f.until, "until", "", "end of the period, in the same formats as --since")
	l.StringVar(&f.since, "from", "", "the same as --since")
	l.StringVar(&f.until, "to", "", "the same as --until")
	cmd.MarkFlagsMutuallyExclusive("since", "from")
	cmd.MarkFlagsMutuallyExclusive("until", "to")
}

// span returns --since and --until as RFC 3339 times.
func (f *historyFlags) span(now time.Time) (from, to string, err error) {
	if from, err = timeArg("--since", f.since, now); err == nil {
		to, err = timeArg("--until", f.until, now)
	}
	return from, to, err
}

// printRows prints a report in the selected output format. For table and CSV output, printRows prints the rows,
// starting with the header row. For JSON and YAML output, printRows encodes v instead.
func printRows(a *cli.App, v any, rows [][]any, notes ...string) error {
	if a.Cfg.Client.Format != "csv" {
		return a.Print(v, func(t *cli.Table) {
			t.Secondary("LEASE", "FLEXNET", "FINAL", "VERSION", "PROJECT", "END", "SERVED", "HOST")
			for _, r := range rows {
				t.Row(r...)
			}
			for _, n := range notes {
				t.Text("%s", n)
			}
		})
	}
	w := csv.NewWriter(a.Stdout)
	for _, r := range rows {
		cells := make([]string, len(r))
		for i, c := range r {
			cells[i] = csvCell(c)
		}
		_ = w.Write(cells) // w.Error reports any failure below
	}
	w.Flush()
	for _, n := range notes {
		fmt.Fprintln(a.Stderr, "seatkeeper: "+n)
	}
	return w.Error()
}

// csvCell formats a CSV cell and guards against CSV injection (see OWASP). A client could choose a user or host name
// that a spreadsheet would run as a formula. A leading apostrophe makes the spreadsheet treat the cell as text.
func csvCell(v any) string {
	text := fmt.Sprint(v)
	if _, ok := v.(string); ok && len(text) > 1 && strings.ContainsAny(text[:1], "=+-@\t\r") {
		return "'" + text
	}
	return text
}

// formatTime returns a time in the local time zone for table output, and unchanged for other formats.
func formatTime(a *cli.App, s string) string {
	if a.Cfg.Client.Format == "table" {
		return cli.LocalTime(s)
	}
	return s
}

const truncatedNote = "the results are incomplete: older records, or records that this node does not have, are left out"

func notesOf(truncated bool) []string {
	if truncated {
		return []string{truncatedNote}
	}
	return nil
}

func UsageCommand(a *cli.App) *cobra.Command {
	var f historyFlags
	var by string
	var peaks, heatmap bool
	var zone string
	var step time.Duration
	cmd := &cobra.Command{
		Use:   "usage",
		Short: "Report seat usage: individual leases, totals, peaks and concurrency",
		Long: `By default, lists past leases with their start time, end time and the reason why
each one ended.

--by totals seat time, peaks and denials by user, host, feature, version or
project, including leases that are still active. It can also total them by the
groups of the current policy. A user or host in several groups counts toward
each of them.

--concurrency shows how many seats were in use in each time interval.

Each node serves reports from its own history files. The files of all nodes
agree unless a node fell behind, in which case the output says that records are
missing.`,
		Example: `  seatkeeper usage --since 24h
  seatkeeper usage --since 30d --by user -o csv
  seatkeeper usage --since 8h --concurrency 15m --feature cad`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query, cli.CSV),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			from, to, err := f.span(time.Now())
			if err != nil {
				return err
			}
			if by != "" && !slices.Contains([]string{"user", "host", "feature", "version", "project", "group", "host_group"}, by) {
				return cli.Usagef("invalid --by %q: use user, host, feature, version, project, group or host_group", by)
			}
			if err := cmp.Or(cli.Needs(cmd, heatmap, "with --heatmap", "zone"),
				cli.Needs(cmd, !peaks && (by == "" || by == "feature" || by == "version"), "without --peaks, and with no --by other than feature or version", "concurrency")); err != nil {
				return err
			}
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			switch {
			case heatmap:
				return usageHeatmap(cmd.Context(), a, c, &f, from, to, zone)
			case cmd.Flags().Changed("concurrency"):
				return concurrency(cmd.Context(), a, c, &f, from, to, step, by == "version")
			case by != "" || peaks:
				return usageSums(cmd.Context(), a, c, &f, from, to, by)
			}
			return usageRecords(cmd.Context(), a, c, &f, from, to)
		},
	}
	f.add(cmd)
	cmd.Flags().StringVar(&by, "by", "", "show totals by user, host, feature, version, project, group or host_group")
	cmd.Flags().BoolVar(&peaks, "peaks", false, "show the peak number of seats in use (by feature, unless --by is set)")
	cmd.Flags().DurationVar(&step, "concurrency", 15*time.Minute, "show the seats in use over time, in intervals of this length")
	cmd.Flags().BoolVar(&heatmap, "heatmap", false, "show the seats in use and true denials for each hour of the week")
	cmd.Flags().StringVar(&zone, "zone", "UTC", "time zone of --heatmap, such as Europe/Berlin")
	for _, other := range []string{"by", "peaks", "concurrency"} {
		cmd.MarkFlagsMutuallyExclusive("heatmap", other)
	}
	return cmd
}

func usageRecords(ctx context.Context, a *cli.App, c *cli.Conn, f *historyFlags, from, to string) error {
	req := &pb.UsageRequest{Tenant: a.Cfg.Client.Tenant, Feature: f.feature, User: f.user, Host: f.host, Project: f.project, From: from, To: to}
	all := &pb.UsageResponse{}
	for {
		page, err := c.Cluster.Usage(ctx, req)
		if err != nil {
			return cli.APIError(err)
		}
		all.Records = append(page.Records, all.Records...)
		all.Truncated = page.Truncated
		if page.NextPageToken == "" || len(all.Records) >= maxHistory {
			break
		}
		req.PageToken = page.NextPageToken
	}
	if len(all.Records) == 0 {
		a.WarnOfUnknownName(ctx, c, f.feature)
	}
	rows := [][]any{{"FEATURE", "VERSION", "COUNT", "USER", "HOST", "PROJECT", "START", "END", "SECONDS", "REASON", "LEASE"}}
	for _, r := range all.Records {
		rows = append(rows, []any{r.Feature, r.Version, r.Count, r.User, r.Host, r.Project, formatTime(a, r.Start), formatTime(a, r.End), seconds(float64(r.DurationMs) / 1000), r.Reason, r.LeaseId})
	}
	return printRows(a, all, rows, notesOf(all.Truncated)...)
}

func seconds(s float64) string { return fmt.Sprintf("%.3f", s) }

func usageSums(ctx context.Context, a *cli.App, c *cli.Conn, f *historyFlags, from, to, by string) error {
	answer, err := c.History.UsageSums(ctx, &pb.UsageSumsRequest{Tenant: a.Cfg.Client.Tenant, Feature: f.feature, User: f.user, Host: f.host,
		Project: f.project, From: from, To: to, By: by})
	if err != nil {
		return cli.APIError(err)
	}
	if len(answer.Sums) == 0 {
		a.WarnOfUnknownName(ctx, c, f.feature)
	}
	rows := [][]any{{"FEATURE", "KEY", "CHECKOUTS", "SEAT_SECONDS", "PEAK", "DENIALS"}}
	for _, s := range answer.Sums {
		rows = append(rows, []any{s.Feature, s.Key, s.Checkouts, seconds(s.SeatSeconds), s.Peak, s.Denials})
	}
	return printRows(a, answer, rows, notesOf(answer.Truncated)...)
}

func concurrency(ctx context.Context, a *cli.App, c *cli.Conn, f *historyFlags, from, to string, step time.Duration, byVersion bool) error {
	if step < time.Second {
		return cli.Usagef("--concurrency %v is too short: use an interval of 1s or more", step)
	}
	if from == "" {
		from = time.Now().Add(-24 * time.Hour).Format(time.RFC3339)
	}
	answer, err := c.History.Concurrency(ctx, &pb.ConcurrencyRequest{Tenant: a.Cfg.Client.Tenant, Feature: f.feature, User: f.user, Host: f.host,
		Project: f.project, From: from, To: to, ByVersion: byVersion, StepMs: uint64(step.Milliseconds())})
	if err != nil {
		return cli.APIError(err)
	}
	if len(answer.Points) == 0 {
		a.WarnOfUnknownName(ctx, c, f.feature)
	}
	rows := [][]any{{"START", "FEATURE", "PEAK", "MEAN"}}
	for _, p := range answer.Points {
		rows = append(rows, []any{formatTime(a, p.Start), p.Feature, p.Peak, fmt.Sprintf("%.2f", p.Mean)})
	}
	if byVersion {
		rows[0] = append(rows[0], "VERSION")
		for i, p := range answer.Points {
			rows[i+1] = append(rows[i+1], p.Version)
		}
	}
	return printRows(a, answer, rows, notesOf(answer.Truncated)...)
}

func usageHeatmap(ctx context.Context, a *cli.App, c *cli.Conn, f *historyFlags, from, to, zone string) error {
	answer, err := c.History.Heatmap(ctx, &pb.HeatmapRequest{Tenant: a.Cfg.Client.Tenant, Feature: f.feature, User: f.user, Host: f.host,
		Project: f.project, From: from, To: to, Zone: zone})
	if err != nil {
		return cli.APIError(err)
	}
	if !slices.ContainsFunc(answer.Cells, func(x *pb.HeatmapCell) bool { return x.Peak > 0 || x.Denials > 0 }) {
		a.WarnOfUnknownName(ctx, c, f.feature)
	}
	rows := [][]any{{"DAY", "HOUR", "MEAN", "PEAK", "DENIALS"}}
	for _, x := range answer.Cells {
		if x.Peak > 0 || x.Denials > 0 || a.Cfg.Client.Format != "table" {
			rows = append(rows, []any{time.Weekday(x.Weekday % 7).String(), x.Hour, fmt.Sprintf("%.2f", x.Mean), x.Peak, x.Denials})
		}
	}
	return printRows(a, answer, rows, append(notesOf(answer.Truncated), "hours are in "+zone+" (--zone)")...)
}

func DenialsCommand(a *cli.App) *cobra.Command {
	var f historyFlags
	var onlyTrue, totals bool
	var reason, search string
	cmd := &cobra.Command{
		Use:   "denials",
		Short: "List denied checkouts and their reasons",
		Long: `Lists denied checkouts, oldest first.

SERVED shows when the same session, or the same user and host, later got the
seat, if that happened within an hour. Such a denial does not count as a true
denial, and --true omits it. FINAL means that retrying could not have succeeded
at that time.`,
		Example: `  seatkeeper denials --since 24h --feature cad
  seatkeeper denials --since 30d --true -o csv`,
		Annotations: cli.Traits(cli.PerTenant, cli.Query, cli.CSV),
		Args:        cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			from, to, err := f.span(time.Now())
			if err != nil {
				return err
			}
			c, err := a.Dial(0)
			if err != nil {
				return err
			}
			defer c.Close()
			req := &pb.DenialsRequest{Tenant: a.Cfg.Client.Tenant, Feature: f.feature, User: f.user, Host: f.host,
				Project: f.project, From: from, To: to, Reason: reason, Search: search, OnlyTrue: onlyTrue}
			if totals {
				return denialTotals(cmd.Context(), a, c, req)
			}
			return denials(cmd.Context(), a, c, req)
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&onlyTrue, "true", false, "only true denials: omit those where the client got the seat within an hour")
	cmd.Flags().StringVar(&reason, "reason", "", "only this reason, such as no_seats")
	cmd.Flags().StringVar(&search, "search", "", "only denials whose user, host, display, project or feature contain all these words")
	cmd.Flags().BoolVar(&totals, "totals", false, "count the denials by feature, reason and user")
	cli.FreeText.Mark(cmd, "search")
	return cmd
}

func denialTotals(ctx context.Context, a *cli.App, c *cli.Conn, req *pb.DenialsRequest) error {
	req.Totals, req.PageSize = true, 1
	answer, err := c.History.Denials(ctx, req)
	if err != nil {
		return cli.APIError(err)
	}
	totals := answer.Totals
	if totals == nil {
		return errors.New("this server is too old to count denials: upgrade it, or omit --totals")
	}
	if totals.Denials == 0 {
		a.WarnOfUnknownName(ctx, c, req.Feature)
	}
	rows := [][]any{{"BY", "KEY", "DENIALS", "TRUE"}, {"all", "", totals.Denials, totals.TrueDenials}}
	add := func(by string, counts []*pb.DenialCount) {
		for _, x := range counts {
			rows = append(rows, []any{by, x.Key, x.Denials, x.TrueDenials})
		}
	}
	add("feature", totals.ByFeature)
	add("reason", totals.ByReason)
	add("user", totals.ByUser)
	return printRows(a, totals, rows, notesOf(totals.Truncated)...)
}

func denials(ctx context.Context, a *cli.App, c *cli.Conn, req *pb.DenialsRequest) error {
	all := &pb.DenialsResponse{}
	for {
		page, err := c.History.Denials(ctx, req)
		if err != nil {
			return cli.APIError(err)
		}
		all.Denials = append(page.Denials, all.Denials...)
		all.Truncated = page.Truncated
		if page.NextPageToken == "" || len(all.Denials) >= maxHistory {
			break
		}
		req.PageToken = page.NextPageToken
	}
	if req.OnlyTrue { // older servers ignore this filter
		all.Denials = slices.DeleteFunc(all.Denials, func(d *pb.Denial) bool { return d.Served != "" })
	}
	if len(all.Denials) == 0 {
		a.WarnOfUnknownName(ctx, c, req.Feature)
	}
	rows := [][]any{{"TIME", "FEATURE", "VERSION", "COUNT", "USER", "HOST", "PROJECT", "REASON", "FLEXNET", "FINAL", "SERVED"}}
	for _, d := range all.Denials {
		rows = append(rows, []any{formatTime(a, d.Time), d.Feature, d.Version, d.Count, d.User, d.Host, d.Project, d.Reason, d.Flexnet, cli.YesNo(d.Final), formatTime(a, d.Served)})
	}
	return printRows(a, all, rows, notesOf(all.Truncated)...)
}

// timeArg parses a time in this host's time zone, or an age such as 30d, and returns it as an RFC 3339 time.
func timeArg(flag, s string, now time.Time) (string, error) {
	if s == "" {
		return "", nil
	}
	if t, err := timetext.ParseTime(s, time.Local); err == nil {
		return t.Format(time.RFC3339), nil
	}
	if d, err := timetext.ParseDuration(s); err == nil && d >= 0 {
		return now.Add(-d).Format(time.RFC3339), nil
	}
	return "", cli.Usagef("invalid %s %.80q: use a date (2026-02-10), a time (2026-02-10 08:00:00) or an age (24h, 30d)", flag, s)
}
