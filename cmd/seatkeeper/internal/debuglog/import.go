package debuglog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/text/encoding"
	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// Options says where a log comes from and where its records go.
type Options struct {
	// Client is the connection to the cluster, usually a *client.Client. In a dry run, nil stands for an empty cluster.
	Client grpc.ClientConnInterface
	Tenant string
	// Mirror and Server name the log's server as the mirrored pools do. If Server is empty, the cluster looks for the
	// mirrored server that has the log's vendor daemons.
	Mirror, Server string
	// Prefix is prepended to each feature's name.
	Prefix string
	// Zone is the time zone of the log. The default is the local one.
	Zone *time.Location
	// Encoding is the code page of the lines that are not in UTF-8, or nil for Windows-1252.
	Encoding encoding.Encoding
	Sharing  Sharing
	// DryRun sends no records.
	DryRun bool
	// Replace also sends the periods that the cluster already has.
	Replace bool
	// Progress, if set, is called with the work that is done and the total work, both in bytes.
	Progress func(done, total int64)
	// following is true if the mirror follows the log.
	following bool
}

// zoneAdvice completes a message about a time that suggests the wrong time zone.
func (o *Options) zoneAdvice() string {
	name, remedy := o.Zone.String(), "name that zone with --zone"
	if name == "Local" {
		name = time.Now().In(o.Zone).Format("MST (UTC-07:00)")
	}
	if o.following {
		remedy = "set TZ to that zone for the mirror"
	}
	return fmt.Sprintf("in the time zone %s: if the server is in another time zone, %s", name, remedy)
}

// Summary describes an import.
type Summary struct {
	Lines   int             `json:"lines"`
	Vendors []VendorSummary `json:"vendors"`
	// NotUnderstood counts the lines that were left out, and Examples has the first of them.
	NotUnderstood int       `json:"not_understood"`
	Examples      []Example `json:"examples"`
	// Moved counts the usage lines that were moved forward in time, because the log's clock had gone backward.
	Moved int `json:"moved"`
	// UnknownEncoding counts the usage lines whose names may be misspelled, because their code page is unknown.
	UnknownEncoding int `json:"unknown_encoding"`
	// UnusedRules names the vendors and features that have a sharing rule but no checkout.
	UnusedRules []string `json:"unused_rules,omitempty"`
	// AllTooOld is true if the log ends before the earliest time that the history would keep.
	AllTooOld bool `json:"all_too_old"`
	// NoGroups is true if the policy defines no groups for the users.
	NoGroups bool `json:"no_groups"`
}

// Example is a line that was not understood.
type Example struct {
	File string `json:"file"`
	Line int    `json:"line"`
	Text string `json:"text"`
}

// VendorSummary describes the import of one vendor daemon's lines.
type VendorSummary struct {
	Vendor string    `json:"vendor"`
	Server string    `json:"server"`
	From   time.Time `json:"from"`
	To     time.Time `json:"to"`
	// Checkouts, Denials and Waits count the new records.
	Checkouts int `json:"checkouts"`
	Denials   int `json:"denials"`
	Waits     int `json:"waits"`
	// Skipped counts the usage lines that had been imported before. TooOld counts those that the history would not keep.
	Skipped int `json:"skipped"`
	TooOld  int `json:"too_old"`
	// Earlier counts the checkouts that began before the log or during a gap in it, and Open counts those that it never ends.
	// Interrupted counts the checkouts that a restart of the daemon ended.
	Earlier     int `json:"earlier"`
	Open        int `json:"open"`
	Interrupted int `json:"interrupted"`
	// UnmatchedIn counts the IN lines that were ignored, because no checkout can belong to them.
	UnmatchedIn int `json:"unmatched_in"`
	// Parallel is set if many checkouts without a sharing rule may have shared a seat.
	Parallel *Parallel `json:"parallel,omitempty"`
}

// Parallel is the largest number of checkouts that one user had on one host at once.
type Parallel struct {
	Feature  string `json:"feature"`
	User     string `json:"user"`
	Host     string `json:"host"`
	Sessions int    `json:"sessions"`
}

// maxAttempts limits how often an import starts again because the leader has changed.
const maxAttempts = 5

// Import imports the files of one server's log. They may be given in any order, and may overlap.
func Import(ctx context.Context, o Options, paths []string) (*Summary, error) {
	o.Zone = cmp.Or(o.Zone, time.Local)
	var files []*file
	defer func() { closeAll(files) }()
	for _, path := range paths {
		f, err := openFile(path)
		if err != nil {
			return nil, err
		}
		if f.info.Size() == 0 { // rotation leaves empty files
			f.Close()
			continue
		}
		files = append(files, f)
		if err := f.findStart(o.Zone); errors.Is(err, errNoDate) {
			return nil, fmt.Errorf("cannot import %s: %w: leave the file out, or %s", path, err, dateRemedy)
		} else if err != nil {
			return nil, fmt.Errorf("cannot import %s: %w", path, err)
		}
	}
	for attempt := 1; ; attempt++ {
		summary, err := importFiles(ctx, &o, files)
		if !mustStartAgain(err) || attempt == maxAttempts {
			return summary, err
		}
	}
}

func closeAll(files []*file) {
	for _, f := range files {
		f.Close()
	}
}

func mustStartAgain(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Reason == lease.StaleRequest
}

func importFiles(ctx context.Context, o *Options, files []*file) (*Summary, error) {
	p := &progress{report: o.Progress}
	for _, f := range files {
		p.total += f.info.Size()
	}
	survey := newReader(ctx, o, nil)
	if err := cmp.Or(survey.readAll(files, p), survey.checkPairs()); err != nil {
		return nil, err
	}
	r := newReader(ctx, o, survey)
	if err := r.readAll(files, p); err != nil {
		return nil, err
	}
	summary, err := r.finish()
	if err != nil {
		return nil, err
	}
	for i := range summary.Vendors {
		v := &summary.Vendors[i]
		for _, list := range survey.daemons[v.Vendor].earlier {
			v.Earlier += len(list)
		}
	}
	return summary, nil
}

// manyLines is a number of OUT lines among which some must have an IN line, and the reverse.
const manyLines = 10_000

// checkPairs refuses a log that has only one half of each checkout.
func (r *reader) checkPairs() error {
	for _, d := range r.daemons {
		if min(d.outs, d.ins) == 0 && max(d.outs, d.ins) >= manyLines {
			return fmt.Errorf("the vendor daemon %s has %d OUT lines and %d IN lines: remove NOLOG IN and NOLOG OUT from its options file", d.Vendor, d.outs, d.ins)
		}
	}
	return nil
}

// readAll sorts the files and reads them.
func (r *reader) readAll(files []*file, p *progress) error {
	slices.SortStableFunc(files, func(a, b *file) int { return a.first.Compare(b.first) })
	for _, f := range files {
		if err := r.read(f.Name(), io.TeeReader(f.contents(), p), f.first); err != nil {
			return fmt.Errorf("cannot import %s: %w", f.Name(), err)
		}
	}
	return nil
}

// passes is how often an import reads each file.
const passes = 2

// progress counts the bytes that are written to it.
type progress struct {
	done, total int64
	report      func(done, total int64)
}

func (p *progress) Write(data []byte) (int, error) {
	p.done += int64(len(data))
	if p.report != nil {
		p.report(p.done/passes, p.total)
	}
	return len(data), nil
}
