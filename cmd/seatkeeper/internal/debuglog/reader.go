package debuglog

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

const (
	// maxVendors limits the vendor daemons in one log.
	maxVendors = 100
	// maxExamples is how many of the lines that were not understood a Summary quotes, and maxQuoted limits each of them.
	maxExamples = 10
	maxQuoted   = 160
	// maxDisorder is how far a line may lie before the previous one. It is then moved forward in time.
	maxDisorder = 2 * time.Hour
	// maxDowntime is the longest silence before a start of lmgrd that still counts as observed time.
	maxDowntime = 2 * day
)

// millis is a time in Unix milliseconds, or a length of time.
type millis = int64

const second millis = 1000

// reader passes the lines of a log's files to their vendor daemons. The files must be read in the order of their starts.
type reader struct {
	ctx context.Context
	*Options
	// survey is the reader of the first pass, and nil during that pass. The first pass sends nothing. It finds the checkouts
	// that began before the log, and any reason to refuse the log.
	survey  *reader
	summary Summary
	daemons map[string]*daemon
	clock   clock
	file    *fileState
	// hosts has the last time in the files of each host that a startup line names.
	hosts map[string]millis
	// foreign is true if a line differs from those in Seatkeeper's own debug log.
	foreign     bool
	first, last millis
	usedRules   map[shareScope]bool
	listings    map[string]*listing // by vendor daemon
}

// fileState is what a reader knows about the current file.
type fileState struct {
	first, last millis
	continues   bool // all lines of the file are new
	// alive is the time of the last line that shows a working server.
	alive millis
	host  string
	// next has the earliest time for the next line of each daemon that has appeared in the file. The lines of one second
	// get consecutive milliseconds, which keeps their order and identifies them in any copy of the file.
	next map[*daemon]millis
	// restarts has the first start or exit of each vendor daemon that has not appeared yet, and of lmgrd under "".
	restarts map[string]restart
}

// restart is a line that ends all checkouts of a daemon. The checkouts ended at or before the time of the line.
type restart struct{ line, ended millis }

func newReader(ctx context.Context, o *Options, survey *reader) *reader {
	return &reader{ctx: ctx, Options: o, survey: survey, daemons: map[string]*daemon{}, hosts: map[string]millis{}, clock: clock{zone: o.Zone},
		listings: map[string]*listing{}, usedRules: map[shareScope]bool{}, summary: Summary{Vendors: []VendorSummary{}, Examples: []Example{}}}
}

// ownLine matches the lines of Seatkeeper's own debug log. FlexNet also writes other messages, and pads its lines.
var ownLine = lazyregexp.New(`^\d+:\d\d:\d\d \((lmgrd\) TIMESTAMP|\w+\) (OUT|IN|DENIED|QUEUED|DEQUEUED):) .*\S$`)

// read reads one file. If first is zero, the file continues the previous one.
func (r *reader) read(name string, contents io.Reader, first time.Time) error {
	if !first.IsZero() {
		r.clock.now = first
	}
	f := r.beginFile(r.clock.now.UnixMilli())
	f.continues = first.IsZero()
	number, dated := 0, false
	err := eachLine(contents, r.Encoding, func(text string, doubtful bool) error {
		number++
		if number%1024 == 0 && r.ctx.Err() != nil {
			return r.ctx.Err()
		}
		if strings.TrimSpace(text) == "" {
			return nil
		}
		r.summary.Lines++
		r.foreign = r.foreign || !ownLine().MatchString(text)
		l, ok := parseDated(text)
		if ok && l.feature != "" {
			l.feature = r.Prefix + l.feature
			ok = validNames(l.feature)
		}
		if !ok {
			r.summary.reject(name, number, text)
			return nil
		}
		at := r.clock.advance(&l).UnixMilli()
		if f.continues && !dated {
			f.first, dated = max(f.first, at), true
		}
		if l.kind == started && l.vendor == "" && at > f.last+maxDowntime.Milliseconds() {
			if err := r.endFile(name); err != nil {
				return err
			}
			f = r.beginFile(at)
		}
		if at < f.last-maxDisorder.Milliseconds() {
			r.summary.reject(name, number, "(earlier than the lines before it) "+text)
			return nil
		}
		if l.kind >= out && at < f.last-jitter.Milliseconds() {
			r.summary.Moved++
		}
		if l.kind >= out && doubtful {
			r.summary.UnknownEncoding++
		}
		f.last = max(f.last, at)
		r.last = max(r.last, at)
		return r.apply(&l, at)
	})
	return cmp.Or(err, r.endFile(name))
}

// beginFile begins a file, or the part of a file that follows a long downtime of the server.
func (r *reader) beginFile(first millis) *fileState {
	r.file = &fileState{first: first, last: first, alive: first, next: map[*daemon]millis{}, restarts: map[string]restart{}}
	r.first = min(cmp.Or(r.first, first), first)
	return r.file
}

func (r *reader) endFile(name string) error {
	f := r.file
	for d := range f.next {
		d.end = max(d.end, f.last)
	}
	if f.host == "" {
		return nil
	}
	return r.noteHost(name, f)
}

// noteHost refuses a file that overlaps a file of another host, because its lines would be taken for repeated ones.
func (r *reader) noteHost(name string, f *fileState) error {
	for host, last := range r.hosts {
		if host != f.host && f.first < last {
			return fmt.Errorf("%s is a log of the host %s, but another file is a log of %s from the same period: import each host's files separately", name, f.host, host)
		}
	}
	r.hosts[f.host] = max(r.hosts[f.host], f.last)
	return nil
}

// host returns the host that wrote all of the files, or "" if that is unknown.
func (r *reader) host() string {
	if len(r.hosts) != 1 {
		return ""
	}
	return slices.Collect(maps.Keys(r.hosts))[0]
}

func (r *reader) apply(l *line, at millis) error {
	f := r.file
	if l.server != "" {
		f.host = strings.ToLower(l.server)
	}
	r.noteListing(l, at)
	switch l.kind {
	case other:
		return nil
	case started:
		return r.restart(l.vendor, restart{at, f.alive})
	case exited:
		return r.restart(l.vendor, restart{at, at})
	}
	f.alive = max(f.alive, at)
	if l.vendor == "" {
		return nil
	}
	d, err := r.daemonOf(l.vendor)
	if err != nil || l.kind == timestamp {
		return err
	}
	if err := d.begin(); err != nil {
		return err
	}
	if at, fresh := r.tick(d, at); fresh {
		return d.apply(l, at)
	}
	d.Skipped++
	return nil
}

// tick returns the unique time of a daemon's line. The result is false if an earlier file had the same line.
func (r *reader) tick(d *daemon, at millis) (millis, bool) {
	at = max(at, r.file.next[d])
	r.file.next[d] = at + 1
	fresh := at >= d.seen
	d.seen = max(d.seen, at+1)
	return at, fresh
}

// restart ends the checkouts of a vendor daemon, or of all daemons if the name is empty.
func (r *reader) restart(vendor string, x restart) error {
	f := r.file
	if _, known := f.restarts[vendor]; !known && len(f.restarts) <= maxVendors {
		f.restarts[vendor] = x
	}
	for d := range f.next {
		if vendor == "" || vendor == d.Vendor {
			if err := r.restartDaemon(d, x); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *reader) restartDaemon(d *daemon, x restart) error {
	if at, fresh := r.tick(d, x.line); fresh {
		return d.restart(restart{at, x.ended})
	}
	return nil
}

// daemonOf returns the daemon that wrote a usage or TIMESTAMP line. Only such a line shows that a file covers the daemon,
// because a daemon can write to a file of its own.
func (r *reader) daemonOf(vendor string) (*daemon, error) {
	d, f := r.daemons[vendor], r.file
	if _, known := f.next[d]; known {
		return d, nil
	}
	if d == nil {
		if len(r.daemons) == maxVendors {
			return nil, fmt.Errorf("the log has more than %d vendor daemons", maxVendors)
		}
		d = newDaemon(r, strings.Clone(vendor))
		r.daemons[d.Vendor] = d
	}
	f.next[d] = 0
	if f.first > d.end+maxSilence.Milliseconds() { // this is the first file, or a file is missing
		if err := d.finish(); err != nil {
			return nil, err
		}
		d.from = f.first
	} else if f.continues || f.first > d.fileStart && continuesSecond(f.first, d.seen) {
		f.next[d] = d.seen
	}
	d.fileStart, d.end = f.first, max(d.end, f.first)
	x, restarted := f.restarts[vendor]
	if all, found := f.restarts[""]; found && (!restarted || all.line < x.line) {
		x, restarted = all, true
	}
	if restarted {
		return d, r.restartDaemon(d, x)
	}
	return d, nil
}

// continuesSecond reports whether a file begins in the second in which the known lines end. The log was then rotated within
// that second, and the file's first lines are new.
func continuesSecond(first, known millis) bool { return first < known && known < first+second }

// finish sends the rest of the log, and returns the summary.
func (r *reader) finish() (*Summary, error) {
	for _, vendor := range slices.Sorted(maps.Keys(r.daemons)) {
		d := r.daemons[vendor]
		if err := d.finish(); err != nil {
			return nil, err
		}
		if !d.From.IsZero() {
			r.summary.Vendors = append(r.summary.Vendors, d.VendorSummary)
		}
	}
	r.summary.UnusedRules = r.unusedRules()
	return &r.summary, nil
}

func (s *Summary) reject(file string, number int, text string) {
	s.NotUnderstood++
	if len(s.Examples) < maxExamples {
		text = strings.TrimSpace(text)
		s.Examples = append(s.Examples, Example{file, number, strings.Clone(strings.ToValidUTF8(text[:min(len(text), maxQuoted)], ""))})
	}
}
