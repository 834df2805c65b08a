package debuglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/text/encoding"
	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/sleep"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// pollInterval is how often a followed file is checked for new lines.
	pollInterval = time.Second
	// sendInterval limits how often new records are sent, and idleInterval is how often a period without any is sent.
	sendInterval = 15 * time.Second
	idleInterval = time.Minute
	// writeDelay is how long after its time a line is assumed to be in the file.
	writeDelay = 30 * time.Second
	// maxDelay is the age of a new line from which the time zone must be wrong.
	maxDelay = 20 * time.Minute
	// copyTimeout limits how long the end of an import waits for the other nodes to fetch its records.
	copyTimeout = 10 * time.Minute
	// The pause after a failure doubles from minRetry to maxRetry, because each attempt reads the whole log.
	minRetry, maxRetry = 2 * time.Second, time.Minute
)

// FollowConfig configures Follow. Options describes the fields that the two have in common.
type FollowConfig struct {
	Client         grpc.ClientConnInterface
	Tenant         string
	Mirror, Server string
	Prefix         string
	Path           string
	Zone           *time.Location
	Encoding       encoding.Encoding
	Sharing        Sharing
	Logger         *slog.Logger
	// Problem, if set, is called with a message when the log cannot be followed, and with "" when it can be again.
	Problem func(string)
}

// Follow imports a log file and its rotated predecessors, and then imports new lines as they are written. It retries after
// any failure, and returns only when ctx is done. It keeps no state, because the cluster knows which periods it has.
func Follow(ctx context.Context, cfg FollowConfig) error {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	f := &follower{FollowConfig: cfg, ctx: ctx, pause: minRetry, warned: map[string]bool{}}
	for {
		err := f.follow()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if f.pause > minRetry { // one failure is usual when the leader changes or the mirror starts
			f.setProblem(fmt.Sprintf("cannot follow the debug log %s: %v", cfg.Path, err))
		}
		if err := sleep.For(ctx, f.pause); err != nil {
			return err
		}
		f.pause = min(2*f.pause, maxRetry)
	}
}

type follower struct {
	FollowConfig
	ctx     context.Context
	pause   time.Duration
	problem string
	// checking is true for Check.
	checking bool
	// importing is true from the log message about the start of an import until the one about its end.
	importing bool
	// warned has the warnings that have been logged, because each is logged only once.
	warned map[string]bool
	// The remaining fields belong to the current attempt.
	r        *reader
	skipped  int       // rotated files that could not be used
	caughtUp time.Time // when the end of the log was first reached, or zero
	late     bool      // the newest line was old when it appeared
	// These are the reader's figures at the previous poll.
	lines, examples int
}

func (f *follower) setProblem(text string) {
	if text == f.problem {
		return
	}
	f.problem = text
	if text != "" {
		f.Logger.Warn(text)
	}
	if f.Problem != nil {
		f.Problem(text)
	}
}

// Check reads the log and its rotated files as Follow would, but needs no cluster and imports nothing.
func Check(ctx context.Context, cfg FollowConfig) (*Summary, error) {
	f := &follower{FollowConfig: cfg, ctx: ctx, warned: map[string]bool{}, checking: true}
	current, err := f.openTail()
	if err != nil {
		return nil, err
	}
	defer current.Close()
	if err := f.readRotated(current); err != nil {
		return nil, err
	}
	if err := f.r.read(f.Path, current.contents(), current.first); err != nil {
		return nil, err
	}
	f.warnOfSettings()
	return f.r.finish()
}

// readRotated surveys all files of the log, and imports the rotated ones.
func (f *follower) readRotated(current *tail) error {
	o := &Options{Client: f.Client, Tenant: f.Tenant, Mirror: f.Mirror, Server: f.Server, Prefix: f.Prefix, Zone: cmp.Or(f.Zone, time.Local),
		Encoding: f.Encoding, Sharing: f.Sharing, DryRun: f.checking, following: true}
	older, skipped := f.openRotated(o.Zone)
	defer closeAll(older)
	// A file that was rotated recently may have no date yet. It then continues its predecessor.
	if err := current.findStart(o.Zone); err != nil && (len(older) == 0 || !errors.Is(err, errNoDate) && current.info.Size() > 0) {
		if current.info.Size() > 0 {
			return err
		}
		current.first = time.Now().Add(-writeDelay).Truncate(time.Second)
	}
	f.skipped = skipped
	f.logStart(append(older, current.file))
	survey := newReader(f.ctx, o, nil)
	if err := cmp.Or(survey.readAll(older, &progress{}), survey.read(f.Path, current.contents(), current.first), survey.checkPairs()); err != nil {
		return err
	}
	survey.foreign = survey.foreign || survey.summary.Lines == 0
	f.r = newReader(f.ctx, o, survey)
	f.caughtUp = time.Time{}
	f.late = false
	f.lines = 0
	f.examples = 0
	return f.r.readAll(older, &progress{})
}

// follow follows the log until something fails.
func (f *follower) follow() error {
	current, err := f.openTail()
	if err != nil {
		return err
	}
	defer func() { current.Close() }()
	if err := f.readRotated(current); err != nil {
		return err
	}
	for {
		if err := f.r.read(f.Path, current, current.first); err != nil {
			return err
		}
		f.Logger.Info("the debug log was rotated", "file", f.Path)
		next, err := f.openTail()
		if err != nil {
			return err
		}
		current.Close()
		current = next
		// A file that was replaced by a copy of itself has lines that were read before.
		if err := current.findStart(f.r.Zone); err != nil || !current.first.Before(f.r.clock.now) {
			current.first = time.Time{}
		}
	}
}

// rotatedSuffix matches what log rotation appends to the name of a file.
var rotatedSuffix = lazyregexp.New(`^[._-](old|\d[\d._-]*)(\.gz)?$`)

// rotatedPaths returns the paths of a log's rotated files, sorted by name.
func rotatedPaths(log string) (paths []string) {
	entries, _ := os.ReadDir(filepath.Dir(log)) // the log itself may still be readable
	for _, e := range entries {
		if suffix, found := strings.CutPrefix(e.Name(), filepath.Base(log)); found && rotatedSuffix().MatchString(suffix) {
			paths = append(paths, filepath.Join(filepath.Dir(log), e.Name()))
		}
	}
	return paths
}

// openRotated opens the predecessors of the log. They have the lines that were written while no follower was running, and the
// OUT lines of old checkouts.
func (f *follower) openRotated(zone *time.Location) (files []*file, skipped int) {
	for _, path := range rotatedPaths(f.Path) {
		old, err := openFile(path)
		if err == nil {
			if err = old.findStart(zone); err == nil {
				files = append(files, old)
				continue
			}
			old.Close()
		}
		if errors.Is(err, errNoDate) {
			err = fmt.Errorf("%w: if reports lack its lines, %s, and import the log with `seatkeeper usage import --replace`", err, dateRemedy)
		}
		// This raises no alarm, because the file's lines have usually been imported before it was rotated.
		if !errors.Is(err, errNoLines) {
			skipped++
			f.Logger.Warn("skipped a rotated debug log", "file", path, "error", err)
		}
	}
	return files, skipped
}

// idle sends what is due, after all lines of the file have been read. The first time, everything is due.
func (f *follower) idle() error {
	r := f.r
	now := time.Now()
	first := f.caughtUp.IsZero()
	if r.summary.Lines > f.lines {
		f.late = !first && now.Sub(r.clock.now) > maxDelay
	}
	for _, x := range r.summary.Examples[f.examples:] {
		f.Logger.Warn("a line of the debug log was not understood", "file", x.File, "line", x.Line, "text", x.Text)
	}
	f.lines, f.examples = r.summary.Lines, len(r.summary.Examples)
	f.warnOfSettings()
	// A log that has fallen silent may no longer be the server's, so it must not hide the polled usage.
	silentFrom := max(r.last, r.file.first) + maxSilence.Milliseconds()
	until := min(now.Add(-writeDelay).UnixMilli(), silentFrom)
	for _, d := range r.daemons {
		if !d.begun {
			continue
		}
		u := d.upload
		if since := now.Sub(u.sent); !first && (since < sendInterval || since < idleInterval && len(u.checkouts)+len(u.denials) == 0) {
			continue
		}
		if err := d.abandonWaits(now.UnixMilli() - grantDelay); err != nil {
			return err
		}
		// A daemon that has not written to this file may have a file of its own now.
		to := d.read()
		if _, appears := r.file.next[d]; appears {
			to = max(to, until)
		} else {
			to = max(to, min(until, d.end+maxSilence.Milliseconds()))
		}
		if err := u.reach(to, false); err != nil {
			return err
		}
		if err := u.flush(); err != nil {
			return err
		}
	}
	if first {
		f.caughtUp = now
	}
	if f.importing && f.stored() {
		f.logEnd()
	}
	switch f.pause = minRetry; {
	case f.late:
		f.setProblem(fmt.Sprintf("new lines in the debug log %s are more than %.0f minutes old %s", f.Path, maxDelay.Minutes(), r.zoneAdvice()))
	case until == silentFrom:
		f.setProblem(fmt.Sprintf("the debug log %s has had no new line for more than six hours: check that the server still writes to it", f.Path))
	default:
		f.setProblem("")
	}
	return nil
}

// warnOfSettings logs the settings that the log appears to need.
func (f *follower) warnOfSettings() {
	warn := func(key, message string, args ...any) {
		if !f.warned[key] {
			f.warned[key] = true
			f.Logger.Warn(message, append([]any{"file", f.Path}, args...)...)
		}
	}
	if f.r.summary.UnknownEncoding > 0 {
		warn("encoding", "names in the debug log may be misspelled, because their code page is unknown; set mirror.debug_log_encoding")
	}
	if f.r.summary.NoGroups {
		warn("groups", "the policy defines no groups; to report by group, apply a policy with groups, and import the log again with seatkeeper usage import --replace")
	}
	if len(f.r.daemons) == 0 {
		warn("empty", "the debug log has no usage line yet; if the options file has a DEBUGLOG line, list the file that it names in mirror.debug_logs")
	}
	for _, d := range f.r.daemons {
		if d.outs == 0 {
			warn("nolog "+d.Vendor, "the debug log has no OUT line yet; if the options file has NOLOG IN or NOLOG OUT, remove those lines", "vendor", d.Vendor)
		}
		if p := d.Parallel; p != nil {
			warn("sharing "+d.Vendor, "one user has many checkouts on one host; if they share a seat, set mirror.debug_log_sharing",
				"vendor", d.Vendor, "feature", p.Feature, "user", p.User, "host", p.Host, "checkouts", p.Sessions)
		}
	}
}

// logStart logs the start of an import, unless this attempt repeats one that failed.
func (f *follower) logStart(files []*file) {
	if f.importing || f.checking {
		return
	}
	var size int64
	for _, x := range files {
		size += x.info.Size()
	}
	f.importing = true
	f.Logger.Info("importing the debug log", "file", f.Path, "files", len(files), "bytes", size)
}

// stored reports whether all running nodes have the records that were sent, or have had enough time to fetch them.
func (f *follower) stored() bool {
	nodes, err := pb.NewDebugLogsClient(f.Client).DebugLogSync(f.ctx, &pb.DebugLogSyncRequest{Tenant: f.Tenant})
	return err == nil && len(nodes.Fetching) == 0 || time.Since(f.caughtUp) > copyTimeout
}

// logEnd logs that reports now include the log.
func (f *follower) logEnd() {
	to := max(f.r.first, f.r.last)
	checkouts := 0
	denials := 0
	tooOld := 0
	for _, d := range f.r.daemons {
		to = max(to, d.upload.reached())
		checkouts += d.Checkouts
		denials += d.Denials
		tooOld += d.TooOld
	}
	format := func(at millis) string { return time.UnixMilli(at).In(f.r.Zone).Format(time.DateTime) }
	f.importing = false
	f.Logger.Info("imported the debug log; following new lines", "file", f.Path, "from", format(f.r.first), "to", format(to),
		"new_checkouts", checkouts, "new_denials", denials, "skipped_files", f.skipped, "too_old_lines", tooOld)
	if unused := f.r.unusedRules(); len(unused) > 0 {
		f.Logger.Info("no checkout in the debug log has matched these sharing rules yet", "file", f.Path, "rules", strings.Join(unused, " "))
	}
}
