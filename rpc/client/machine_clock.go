package client

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/lease/proof"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
)

// clockRecords detects a clock that was set back to extend a machine license. One file for each signed document and expiry
// date records the latest time at which the license was used. A new document therefore starts without a record, and a time
// after the expiry is never recorded.
type clockRecords struct {
	dir      string // empty if the user has no configuration directory
	readOnly bool
	now      func() Instant
	checked  map[string]clockCheck // by file name
}

// clockCheck is the latest time that a check has found, and when it did.
type clockCheck struct {
	latest time.Time
	at     Instant
}

func (c Config) clockRecords(now func() Instant) clockRecords {
	r := clockRecords{now: now, checked: map[string]clockCheck{}}
	if marks := c.markFile(); marks != "" {
		r.dir = filepath.Join(filepath.Dir(marks), "license-clock")
	}
	return r
}

// check records the time where it can, and reports whether the clock is plausible. The line must be valid at that time.
func (r *clockRecords) check(l machineLine, wall time.Time, unfit *misfits) bool {
	if l.Expiry == 0 {
		return true
	}
	// The text is normalized. The signatures are left out, because a user can add or remove them.
	document, _, _ := bytes.Cut(l.file.Text, []byte("\n\n"+lease.SignatureMark))
	name := fmt.Sprintf("%x-%d", sha256.Sum256(document), l.Expiry)
	recorded := r.read(name)
	latest := later(recorded, wall)
	last, running := r.checked[name]
	if running {
		// Running time counts even if the clock is set back. A longer interval may be a mistaken jump of the clock.
		latest = later(latest, last.latest.Add(min(r.now().Sub(last.at), 2*reloadEvery)))
	}
	if least := later(latest, l.file.Issued.Time()); least.Sub(wall) > proof.ClockLeeway {
		unfit.add(lease.NotStarted, "%s was issued or last used at %s, but the system clock shows %s: correct the clock, or if it is right, ask %s for a file with a new issue date",
			l.name, least.UTC().Format(time.RFC3339), wall.UTC().Format(time.RFC3339), l.file.Vendor).Detail = string(offline.ClockBack)
		return false
	}
	// If a running program created the directories of an unreachable volume again, its licenses there would seem deleted.
	unreachable := running && !disk.HasParent(r.dir)
	if latest.Sub(recorded) > seenStep && r.dir != "" && !r.readOnly && !unreachable {
		// A failure is ignored, because a user who can prevent the record can also delete it.
		_ = disk.WriteLine(filepath.Join(r.dir, name), []byte(latest.UTC().Format(time.RFC3339)), atomicfile.NoSync)
	}
	r.checked[name] = clockCheck{latest, r.now()}
	return true
}

// read returns the zero time if the record is missing or damaged.
func (r *clockRecords) read(name string) time.Time {
	const maxRecord = 64
	if r.dir == "" {
		return time.Time{}
	}
	data, _ := disk.Read(filepath.Join(r.dir, name), maxRecord)
	t, _ := time.Parse(time.RFC3339, string(bytes.TrimSpace(data)))
	return t
}
