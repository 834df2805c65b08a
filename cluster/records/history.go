package records

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// Limits of a node's history of usage and denials.
const (
	historyDir = "history"
	// historySegment and historySegments bound it to 64 MiB, some 300,000 records: a year
	// of an office, a day of a build farm. The oldest file goes when a new one begins.
	historySegment  = 4 << 20
	historySegments = 16
	// historyPending bounds the events that wait for a slow disk; what comes beyond is
	// left out, and the history says so.
	historyPending = 1 << 17
	// historyDelay gathers the events of many entries into one write. Nothing is lost by it: a query
	// flushes first, and after a crash the entries are applied again.
	historyDelay = 100 * time.Millisecond
	// historyBuffer is how large a buffer is kept from one write to the next: more than twice
	// what 20,000 leases that end in a second bring in historyDelay.
	historyBuffer = 1 << 20
)

// History keeps what ended and what was denied in files of this node, fed by the entries
// it applies: equal on all nodes that applied the same entries. After a restart entries
// are applied again from the newest snapshot on; what is here already is skipped, and
// before a snapshot counts the files are synced, so that nothing falls between the two.
type History struct {
	dir string
	log hclog.Logger
	max int64 // of a file, in bytes
	out *spool[historyItem]

	mu       sync.Mutex
	applied  uint64 // entries up to here are not recorded again
	segments []segment
	decoded  decodedSegment

	// Owned by the writer.
	last     usage.DenialID // of the newest record
	file     *os.File
	size     int64
	unserved usage.Unserved
	failed   bool
	buf      []byte // of the last write, for the next
	maker    recordMaker
}

// historyItem is one thing for the writer to do.
type historyItem struct {
	index  uint64
	date   lease.Calendar
	events []lease.Event
	gap    bool // events up to index are missing
	mark   bool // all up to index is recorded
}

// segment is one file.
type segment struct {
	number int
	// newest is the date of its last record; gapped that of its last gap.
	newest, gapped lease.Calendar
	first          usage.DenialID // of its records
	damaged        bool
}

func (h *History) path(number int) string {
	return filepath.Join(h.dir, fmt.Sprintf("%08d.rec", number))
}

// openHistory reads what there is and goes on with it. What cannot be read is left out:
// history is never a reason not to start.
func openHistory(dataDir string, log hclog.Logger) (*History, error) {
	h := &History{dir: filepath.Join(dataDir, historyDir), log: log, max: historySegment}
	if err := os.MkdirAll(h.dir, 0o700); err != nil {
		return nil, fmt.Errorf("history cannot be kept: %w", err)
	}
	entries, err := os.ReadDir(h.dir)
	if err != nil {
		return nil, fmt.Errorf("history cannot be read: %w", err)
	}
	for _, e := range entries { // in order of names
		var number int
		if _, err := fmt.Sscanf(e.Name(), "%d.rec", &number); err == nil && strings.HasSuffix(e.Name(), ".rec") {
			h.load(number)
		}
	}
	if len(h.segments) == 0 {
		h.segments = []segment{{number: 1}}
	}
	if err := h.openFile(h.segments[len(h.segments)-1].number); err != nil {
		return nil, fmt.Errorf("history cannot be written: %w", err)
	}
	h.out = startSpool(historyPending, historyDelay, h.write)
	return h, nil
}

// load reads a file of an earlier run; a torn end of it is cut off.
func (h *History) load(number int) {
	s := segment{number: number}
	f, err := os.OpenFile(h.path(number), os.O_RDWR, 0)
	if err != nil {
		h.log.Warn("history: a file is left out", "file", h.path(number), "error", err)
		return
	}
	defer f.Close()
	good, err := readHistory(f, func(r *logv1.HistoryRecord) { s.include(r); h.resumeFrom(r) })
	if err != io.EOF {
		s.damaged = errors.Is(err, errHistoryDamaged)
		if err := f.Truncate(good); err != nil {
			h.log.Warn("history: the end of a file is damaged", "file", f.Name(), "error", err)
		}
	}
	h.segments = append(h.segments, s)
}

func (s *segment) include(r *logv1.HistoryRecord) {
	s.newest = max(s.newest, lease.Calendar(r.GetDate()))
	if s.first == (usage.DenialID{}) {
		s.first = idOf(r)
	}
	if r.GetGap() {
		s.gapped = lease.Calendar(r.GetDate())
	}
}

// resumeFrom restores the writer's state from a record of an earlier run.
func (h *History) resumeFrom(r *logv1.HistoryRecord) {
	switch k := r.GetKind().(type) {
	case *logv1.HistoryRecord_Mark, *logv1.HistoryRecord_Gap:
		h.applied = max(h.applied, r.GetIndex())
		return
	case *logv1.HistoryRecord_Denial:
		d := denialFrom(r)
		h.unserved.Denied(&lease.Event{Tenant: d.Tenant, Feature: d.Feature, Session: d.Session, Principal: d.Principal, Version: d.Version, Count: d.Count, Date: d.Date, Final: d.Final}, d.ID)
	case *logv1.HistoryRecord_Served:
		h.unserved.Served(usage.DenialID{Index: k.Served.GetIndex(), Place: k.Served.GetPlace()})
	}
	h.last = idOf(r)
	h.applied = max(h.applied, r.GetIndex()-1)
}

// openFile opens the file that is written to.
func (h *History) openFile(number int) error {
	f, err := os.OpenFile(h.path(number), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	h.file = f
	info, err := f.Stat()
	if err == nil {
		h.size = info.Size()
	}
	return err
}

// observe notes the events of one applied entry.
func (h *History) observe(l *raft.Log, date lease.Calendar, events []lease.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.Index <= h.applied {
		return
	}
	h.applied = l.Index
	if len(events) > 0 {
		h.out.add(historyItem{index: l.Index, date: date, events: events}, len(events))
	}
}

// restored notes that the state was replaced: what happened up to there is not known here.
func (h *History) restored(s fsm.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.AppliedIndex > h.applied {
		h.applied = s.AppliedIndex
		h.out.add(historyItem{index: s.AppliedIndex, date: s.Calendar, gap: true}, 0)
	}
}

// persist returns once all that was noted so far is safe on the disk, or cannot be.
func (h *History) persist(date lease.Calendar) {
	h.mu.Lock()
	h.out.add(historyItem{index: h.applied, date: date, mark: true}, 0)
	h.mu.Unlock()
	h.out.flush(true)
}

// write is the spool's writer.
func (h *History) write(b batch[historyItem]) {
	if b.dropped > 0 {
		b.items = append(b.items, historyItem{index: b.lastDropped.index, date: b.lastDropped.date, gap: true})
	}
	seen := h.writeItems(b.items, b.sync)
	h.mu.Lock()
	defer h.mu.Unlock()
	s := &h.segments[len(h.segments)-1]
	s.newest, s.gapped = max(s.newest, seen.newest), max(s.gapped, seen.gapped)
	if s.first == (usage.DenialID{}) {
		s.first = seen.first
	}
	if h.size >= h.max {
		h.rotate()
	}
}

// writeItems writes items to the current file.
func (h *History) writeItems(items []historyItem, sync bool) (seen segment) {
	buf := h.buf[:0]
	add := func(r *logv1.HistoryRecord) {
		if id := idOf(r); r.GetUsage() != nil || r.GetDenial() != nil || r.GetServed() != nil {
			if id.Compare(h.last) <= 0 {
				return // written before a restart
			}
			h.last = id
		}
		seen.include(r)
		buf, _ = appendHistory(buf, r) // plain data: it cannot fail
	}
	for _, it := range items {
		switch {
		case it.gap:
			add(&logv1.HistoryRecord{Index: it.index, Date: int64(it.date), Kind: &logv1.HistoryRecord_Gap{Gap: true}})
		case it.mark:
			add(&logv1.HistoryRecord{Index: it.index, Date: int64(it.date), Kind: &logv1.HistoryRecord_Mark{Mark: true}})
		default:
			h.makeRecords(it, add)
		}
	}
	_, err := h.file.Write(buf)
	if err == nil && sync {
		err = h.file.Sync()
	}
	if err != nil && !h.failed {
		h.failed = true
		h.log.Error("history cannot be written: usage and denials are not complete", "file", h.file.Name(), "error", err)
	}
	h.size += int64(len(buf))
	if h.buf = buf; cap(buf) > historyBuffer {
		h.buf = nil
	}
	return seen
}

// placesPerEvent spaces the events of an entry, so that each denial that a grant makes up for gets a
// place of its own.
const placesPerEvent = 1024

// makeRecords makes the records of an entry's events; add does not keep them.
func (h *History) makeRecords(it historyItem, add func(*logv1.HistoryRecord)) {
	for i := range it.events {
		e, place := &it.events[i], uint32(i)*placesPerEvent
		switch e.Kind {
		case lease.Granted:
			for k, id := range h.unserved.Granted(e) {
				if k < placesPerEvent {
					add(&logv1.HistoryRecord{Index: it.index, Place: place + uint32(k), Date: int64(e.Date),
						Kind: &logv1.HistoryRecord_Served{Served: &logv1.HistoryServed{Index: id.Index, Place: id.Place}}})
				}
			}
		case lease.Denied:
			h.unserved.Denied(e, usage.DenialID{Index: it.index, Place: place})
			fallthrough
		default:
			if r := h.maker.record(e, it.index, place); r != nil {
				add(r)
			}
		}
	}
}

// rotate begins a new file and drops the oldest. mu is held, and let go while the disk
// works: entries are applied meanwhile.
func (h *History) rotate() {
	number, drop := h.segments[len(h.segments)-1].number+1, 0
	if len(h.segments) >= historySegments {
		drop = h.segments[0].number
	}
	h.mu.Unlock()
	err := errors.Join(h.file.Sync(), h.file.Close(), h.openFile(number))
	if drop > 0 {
		err = errors.Join(err, os.Remove(h.path(drop)))
	}
	h.mu.Lock()
	if err != nil {
		h.log.Error("history: its files cannot be changed over", "dir", h.dir, "error", err)
	}
	if drop > 0 {
		h.segments = slices.Clone(h.segments[1:])
	}
	h.segments = append(h.segments, segment{number: number})
}

func (h *History) close() error {
	if !h.out.close() {
		h.log.Warn("history: its disk does not answer")
		return nil
	}
	return h.file.Close()
}
