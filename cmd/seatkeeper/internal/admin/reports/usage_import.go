package reports

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/codepage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/debuglog"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/view"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// copyTimeout limits the wait until the other nodes have fetched an import.
const copyTimeout = 10 * time.Minute

func usageImportCommand(a *cli.App) *cobra.Command {
	var o debuglog.Options
	var zone historyFlags
	var sharing []string
	var codePage string
	cmd := &cobra.Command{
		Use:   "import FILE...",
		Short: "Add the checkouts and denials in FlexNet debug logs to the usage history",
		Long: `Imports the debug log of one FlexNet server. Give the log and its rotated files
in any order. They may overlap, and may be compressed with gzip.

Periods that were imported before are skipped, so you can repeat the command
when the log has grown. Where a log covers a mirrored server, reports use the
log instead of the mirror's polls, so no checkout counts twice.

A debug log states its time zone only if lmgrd runs with -datestamp. Otherwise,
set --zone if the server is in another zone than this host. Check the result
with --dry-run first. To undo an import, run "seatkeeper usage imports remove".`,
		Example: `  seatkeeper usage import /var/log/flexlm/lmgrd.log*
  seatkeeper usage import lmgrd.log --zone America/Chicago --server 27000@lic2 --dry-run
  seatkeeper usage import lmgrd.log --share acme=user+host --share acme:solver=none`,
		Annotations: cli.Traits(cli.PerTenant),
		Args:        cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if o.Zone, err = zone.location(a, false); err != nil {
				return err
			}
			o.Sharing, err = debuglog.ParseSharing(sharing)
			if err != nil {
				return cli.Usagef("invalid --share: %w", err)
			}
			o.Encoding, err = codepage.Parse(codePage)
			if err != nil {
				return cli.Usagef("invalid --encoding: %w", err)
			}
			return a.WithConn(func(c *cli.Conn) error {
				o.Client, o.Tenant = c.Client, a.Cfg.Client.Tenant
				return importLogs(cmd.Context(), a, o, args)
			})
		},
	}
	f := cmd.Flags()
	f.StringVar(&zone.zone, "zone", "", "time zone of the log, such as Europe/Berlin; default: this host's")
	f.StringVar(&o.Server, "server", "", "server that wrote the log, such as 27000@lic1; needed only if several servers have the same vendor daemon")
	f.StringVar(&o.Prefix, "prefix", "", "text to put before each feature's name, as mirror.prefix does")
	f.BoolVar(&o.Replace, "replace", false, "replace the periods that were imported before, instead of skipping them")
	f.StringArrayVar(&sharing, "share", nil, "checkouts that share a seat: user, host, user+host or none, optionally after VENDOR= or VENDOR:FEATURE=; can be repeated")
	f.StringVar(&codePage, "encoding", "", "code page of the names that are not in UTF-8, such as cp1251, gbk or shift_jis")
	f.BoolVar(&o.DryRun, "dry-run", false, "show what would be imported, and change nothing")
	return cmd
}

func importLogs(ctx context.Context, a *cli.App, o debuglog.Options, paths []string) error {
	bar := view.NewBar(a, "importing", 0)
	o.Progress = bar.Set
	summary, err := debuglog.Import(ctx, o, paths)
	bar.End()
	if err != nil {
		return importError(err)
	}
	if len(summary.Vendors) > 0 && !o.DryRun {
		if err := awaitCopies(ctx, a, o); err != nil {
			return err
		}
	}
	if err := a.Print(summary, func(t *cli.Table) { drawImport(t, summary, &o) }); err != nil {
		return err
	}
	warnOfImport(a, summary, &o)
	switch {
	case len(summary.Vendors) == 0:
		return cli.Exitf(cli.ExitError1, "nothing was imported, because the files have no OUT, IN, DENIED or QUEUED line: if the options file has a DEBUGLOG line, import the file that it names")
	case summary.AllTooOld:
		return cli.Exitf(cli.ExitError1, "nothing was imported, because the whole log is older than the history keeps records: raise history.record_days on every node, unless history.name_days limits it")
	}
	return nil
}

// warnOfImport names the lines that were left out, and the settings that the log appears to need.
func warnOfImport(a *cli.App, s *debuglog.Summary, o *debuglog.Options) {
	warn := func(format string, args ...any) { a.Warnf("%s", cli.Printable(fmt.Sprintf(format, args...))) }
	again := ", and import again with --replace"
	if o.DryRun {
		again = ""
	}
	for _, x := range s.Examples {
		warn("%s:%d: not understood: %s", x.File, x.Line, x.Text)
	}
	if s.UnknownEncoding > 0 {
		warn("the names in %s may be misspelled, because their code page is unknown: set --encoding, such as cp1251 or cp1252%s",
			cli.Plural(s.UnknownEncoding, "line"), again)
	}
	for _, v := range s.Vendors {
		if v.Denials > 0 && v.Checkouts+v.Skipped+v.TooOld == 0 {
			warn("the vendor daemon %s has denials but no OUT line: if its options file has NOLOG IN or NOLOG OUT, remove those lines", v.Vendor)
		}
		if p := v.Parallel; p != nil {
			warn("%s@%s had %d checkouts of %s at once, and each counts as a seat: if the server lets them share one, add --share %s=user+host%s",
				p.User, p.Host, p.Sessions, p.Feature, v.Vendor, again)
		}
	}
	if len(s.UnusedRules) > 0 {
		warn("--share has no effect for %s, because the log has no such checkouts", strings.Join(s.UnusedRules, ", "))
	}
	all := totalOf(s)
	if all.Skipped > 0 && !o.Replace && (len(o.Sharing) > 0 || o.Encoding != nil) {
		warn("--share and --encoding do not change the periods that were imported before, unless you add --replace")
	}
	if s.NoGroups && all.Checkouts > 0 {
		warn("the policy defines no groups, and users get their groups at the time of the import: to report by group, apply a policy with groups%s", again)
	}
}

// totalOf adds up the counts of all vendor daemons.
func totalOf(s *debuglog.Summary) (all debuglog.VendorSummary) {
	for _, v := range s.Vendors {
		all.Checkouts += v.Checkouts
		all.Skipped += v.Skipped
		all.TooOld += v.TooOld
		all.UnmatchedIn += v.UnmatchedIn
		all.Earlier += v.Earlier
		all.Open += v.Open
		all.Interrupted += v.Interrupted
	}
	return all
}

func importError(err error) error {
	if refusal, ok := errors.AsType[*client.Error](err); ok {
		return cli.APIError(refusal)
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return cli.Exitf(cli.ExitError1, "%s: %s", e.Path, files.Message(e))
	}
	if errors.Is(err, debuglog.ErrOwnLog) {
		return cli.Exitf(cli.ExitError1, "%v; if another server wrote it, name that server with --server", err)
	}
	return err
}

// awaitCopies waits until every node that is up has the imported records, so that the next report includes them.
func awaitCopies(ctx context.Context, a *cli.App, o debuglog.Options) error {
	const pause = 200 * time.Millisecond
	bar := view.NewBar(a, "", 0)
	for deadline := time.Now().Add(copyTimeout); ; time.Sleep(pause) {
		r, err := pb.NewDebugLogsClient(o.Client).DebugLogSync(ctx, &pb.DebugLogSyncRequest{Tenant: o.Tenant})
		bar.End()
		if err != nil {
			return cli.APIError(err)
		}
		if len(r.Fetching) == 0 || time.Now().After(deadline) {
			if behind := append(r.Fetching, r.Unreachable...); len(behind) > 0 {
				a.Warnf("these nodes do not have the imported records yet, and will fetch them when they can: %s", cli.Printable(strings.Join(behind, ", ")))
			}
			return nil
		}
		if bar.W != nil {
			fmt.Fprint(bar.W, "copying to the other nodes")
		}
	}
}

func drawImport(t *cli.Table, s *debuglog.Summary, o *debuglog.Options) {
	all := totalOf(s)
	zone := o.Zone
	if len(s.Vendors) > 0 {
		t.Row("VENDOR", "SERVER", "FROM", "TO", "CHECKOUTS", "DENIALS", "WAITS")
	}
	for _, v := range s.Vendors {
		t.Row(v.Vendor, cmp.Or(v.Server, "unknown"), v.From.In(zone).Format(time.DateTime), v.To.In(zone).Format(time.DateTime), v.Checkouts, v.Denials, v.Waits)
	}
	name := zone.String()
	if zone == time.Local {
		name = "of this host"
	}
	t.Text("Read %s in the time zone %s.", cli.Plural(s.Lines, "line"), name)
	for _, note := range []struct {
		n    int
		text string
	}{
		{all.Skipped, "Lines that were skipped because their period had been imported before"},
		{all.TooOld, "Lines that were skipped because they are older than the history keeps records (history.record_days or history.name_days)"},
		{all.Earlier, "Checkouts without an OUT line, which count from the start of the log"},
		{all.Open, "Checkouts without an IN line, which count until the end of the log"},
		{all.Interrupted, "Checkouts that ended because their vendor daemon stopped"},
		{all.UnmatchedIn, "IN lines that were ignored because they match no checkout"},
		{s.Moved, "Lines that were moved forward because the log's clock went backward (check --zone)"},
		{s.NotUnderstood, "Lines that were not understood"},
	} {
		if note.n > 0 {
			t.Text("%s: %d", note.text, note.n)
		}
	}
	if o.DryRun {
		t.Text("Nothing was imported, because this is a dry run.")
	}
}
