package records

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	debugPlaceFile = "debuglog.place"
	// debugPlaceEvery is how often the place is noted while the log grows. What came after
	// it is made again after a crash, and compared with what is there.
	debugPlaceEvery = time.Second
)

// debugLog writes what this node applies in the words of FlexNet's debug log. Each line is
// written once, also across restarts: the file debuglog.place says up to which entry the
// log is written and how long it was then; entries that come again are compared with what
// stands behind. After a snapshot instead of entries the OUT lines without an IN are
// balanced against the live leases.
type debugLog struct {
	log       hclog.Logger
	placePath string
	out       *spool[debugItem]

	mu     sync.Mutex
	seen   uint64         // entries up to here are not logged again
	minute lease.Calendar // of the last entry queued
	behind bool           // entries were left out: the next item must balance the log

	// Owned by the writer.
	file    *os.File
	text    *debugText
	place   debugPlace
	savedAt time.Time
	tail    []byte // what a crash left in the file after the saved place
	failed  bool
}

// debugPlace is what debuglog.place holds.
type debugPlace struct {
	Index uint64 `json:"index"`
	Size  int64  `json:"size"`
	// Clock and Stamp are the local time of the last line and of the last TIMESTAMP, in
	// seconds as if it were UTC.
	Clock int64 `json:"clock"`
	Stamp int64 `json:"stamp"`
}

// debugItem is one thing for the writer to do.
type debugItem struct {
	index     uint64
	date      lease.Calendar
	events    []lease.Event
	live      []lease.UsageRecord // with balance: what is held now
	balance   bool
	placeOnly bool // nothing is written, but the place moves to index
}

func openDebugLog(path, dataDir string, zone *time.Location, log hclog.Logger) (*debugLog, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o640)
	if err == nil {
		err = cutTornLine(f)
	}
	if err != nil {
		return nil, fmt.Errorf("debug log cannot be written: %w", err)
	}
	d := &debugLog{log: log, placePath: filepath.Join(dataDir, debugPlaceFile), file: f}
	if data, err := os.ReadFile(d.placePath); err == nil && json.Unmarshal(data, &d.place) != nil {
		d.place = debugPlace{} // as if it were a new log: balanced by the first snapshot
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("debug log: %w", err)
	}
	if size := info.Size(); d.place.Index > 0 && size > d.place.Size {
		d.tail = make([]byte, size-d.place.Size)
		if _, err := f.ReadAt(d.tail, d.place.Size); err != nil {
			f.Close()
			return nil, fmt.Errorf("debug log: %w", err)
		}
	} else {
		d.place.Size = size // a new log, or the old one was rotated away
	}
	d.seen = d.place.Index
	d.text = newDebugText(zone, d.place)
	d.out = startSpool(historyPending, 0, d.write)
	return d, nil
}

// observe queues the events of an applied entry. b is the ledger after it.
func (d *debugLog) observe(index uint64, date lease.Calendar, events []lease.Event, b *lease.Book) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if index <= d.seen {
		return
	}
	d.seen = index
	switch minute := date / 60_000; {
	case d.behind:
		d.catchUp(date, b)
	case len(events) > 0 || minute != d.minute: // an idle cluster ticks; a minute is fine enough for time stamps
		d.minute = minute
		d.behind = !d.out.add(debugItem{index: index, date: date, events: events}, 1)
	}
}

func (d *debugLog) restored(s fsm.Status, b *lease.Book) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.AppliedIndex > d.seen {
		d.seen = s.AppliedIndex
		d.catchUp(s.Calendar, b)
	}
}

// catchUp queues the live leases in place of entries that were left out; mu is held. Listing them
// is expensive, so it is put off while the spool would drop the list.
func (d *debugLog) catchUp(date lease.Calendar, b *lease.Book) {
	d.behind = d.out.overflowing() || !d.out.add(debugItem{index: d.seen, date: date, live: b.LiveUsage(""), balance: true}, 1)
}

func (d *debugLog) persist() {
	d.mu.Lock()
	if !d.behind { // otherwise the old place makes the next start catch up
		d.out.add(debugItem{index: d.seen, placeOnly: true}, 0)
	}
	d.mu.Unlock()
	d.out.flush(true)
}

// write is the spool's writer.
func (d *debugLog) write(b batch[debugItem]) {
	for i := range b.items {
		d.writeItem(&b.items[i])
	}
	if b.sync {
		if err := d.file.Sync(); err != nil {
			d.logFailure(err)
		}
	}
	if b.sync || time.Since(d.savedAt) >= debugPlaceEvery {
		d.savePlace()
	}
}

// noticeRotation begins the file anew if logrotate's copytruncate has emptied it.
func (d *debugLog) noticeRotation() {
	if info, err := d.file.Stat(); err == nil && info.Size() < d.place.Size {
		d.place.Size, d.tail = info.Size(), nil
		d.text.started = false // a reader of this file alone needs the date
	}
}

// writeItem carries out one item.
func (d *debugLog) writeItem(it *debugItem) {
	d.noticeRotation()
	switch {
	case it.placeOnly:
	case it.balance:
		d.writeLines(d.text.balance(d.file.Name(), it.date, it.live))
	default:
		// While old lines are compared, the time stamp of this start waits.
		d.writeLines(d.text.lines(it.date, it.events, len(d.tail) == 0))
	}
	d.place.Index = it.index
}

// writeLines appends lines, unless they are already there from before a crash.
func (d *debugLog) writeLines(lines []byte) {
	if len(d.tail) > 0 {
		n := 0
		for n < len(lines) && n < len(d.tail) && lines[n] == d.tail[n] {
			n++
		}
		d.place.Size += int64(n)
		lines, d.tail = lines[n:], d.tail[n:]
		if len(lines) > 0 && len(d.tail) > 0 { // they differ: what stands there was never finished
			d.tail = nil
			if err := d.file.Truncate(d.place.Size); err != nil {
				d.logFailure(err)
			}
		}
	}
	if len(lines) == 0 {
		return
	}
	n, err := d.file.Write(lines)
	d.place.Size += int64(n)
	if err != nil {
		d.logFailure(err)
	}
}

func (d *debugLog) logFailure(err error) {
	if !d.failed {
		d.failed = true
		d.log.Error("debug log cannot be written: it is not complete", "file", d.file.Name(), "error", err)
	}
}

// savePlace saves how far the log is written. After a crash the place may be older than the log; see
// tail.
func (d *debugLog) savePlace() {
	d.savedAt = time.Now()
	d.place.Clock, d.place.Stamp = d.text.clock, d.text.stamp
	data, _ := json.Marshal(d.place) // plain data: it cannot fail
	if err := atomicfile.Write(d.placePath, data, atomicfile.NoSync, atomicfile.SingleWriter); err != nil {
		d.logFailure(err)
	}
}

func (d *debugLog) close() error {
	if !d.out.close() {
		d.log.Warn("debug log: its disk does not answer")
		return nil
	}
	return d.file.Close()
}
