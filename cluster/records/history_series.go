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
	// A series is kept in at least historySegments files of at most about historySegment bytes: it
	// shrinks by whole files, and a query holds one in memory.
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

// series keeps one part of the history in files of this node, fed by the entries
// it applies: equal on all nodes that applied the same entries. After a restart entries
// are applied again from the newest snapshot on; what is here already is skipped, and
// before a snapshot counts the files are synced, so that nothing falls between the two.
type series struct {
	denials bool  // it keeps denials and waits; else usage
	limit   int64 // of all files, in bytes
	dir     string
	log     hclog.Logger
	max     int64 // of a file, in bytes
	out     *spool[historyItem]

	mu       sync.Mutex
	applied  uint64 // entries up to here are not recorded again
	segments []segment
	decoded  decodedSegment

	// Owned by the writer.
	last     usage.DenialID // of the newest record
	file     *os.File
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
	size   int64
	// The dates of its first and last record, and of its last gap.
	oldest, newest, gapped lease.Calendar
	lastDenial             usage.DenialID
	first                  usage.DenialID // of its records
	damaged                bool
}

func (h *series) path(number int) string {
	return filepath.Join(h.dir, fmt.Sprintf("%08d.rec", number))
}

// openSeries reads what there is and goes on with it. What cannot be read is left out:
// history is never a reason not to start.
func openSeries(dir string, denials bool, limit int64, log hclog.Logger) (*series, error) {
	h := &series{dir: dir, denials: denials, limit: limit, max: min(historySegment, limit/historySegments), log: log}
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
	return h, nil
}

// load reads a file of an earlier run; a torn end of it is cut off.
func (h *series) load(number int) {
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
	s.size = good
	h.segments = append(h.segments, s)
}

func (s *segment) include(r *logv1.HistoryRecord) {
	s.newest = max(s.newest, lease.Calendar(r.GetDate()))
	if s.first == (usage.DenialID{}) {
		s.first = idOf(r)
	}
	if s.oldest == 0 {
		s.oldest = s.newest
	}
	if r.GetDenial() != nil {
		s.lastDenial = idOf(r)
	}
	if r.GetGap() {
		s.gapped = lease.Calendar(r.GetDate())
	}
}

// resumeFrom restores the writer's state from a record of an earlier run.
func (h *series) resumeFrom(r *logv1.HistoryRecord) {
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
func (h *series) openFile(number int) error {
	f, err := os.OpenFile(h.path(number), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	h.file = f
	return nil
}

// observe notes the events of one applied entry.
func (h *series) observe(l *raft.Log, date lease.Calendar, events []lease.Event) {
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
func (h *series) restored(s fsm.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.AppliedIndex > h.applied {
		h.applied = s.AppliedIndex
		h.out.add(historyItem{index: s.AppliedIndex, date: s.Calendar, gap: true}, 0)
	}
}

// persist returns once all that was noted so far is safe on the disk, or cannot be.
func (h *series) persist(date lease.Calendar) {
	h.mu.Lock()
	h.out.add(historyItem{index: h.applied, date: date, mark: true}, 0)
	h.mu.Unlock()
	h.out.flush(true)
}

// write is the spool's writer.
func (h *series) write(b batch[historyItem]) {
	if b.dropped > 0 {
		b.items = append(b.items, historyItem{index: b.lastDropped.index, date: b.lastDropped.date, gap: true})
	}
	h.store(b.sync, func(add func(*logv1.HistoryRecord)) {
		for _, it := range b.items {
			switch {
			case it.gap:
				add(gapRecord(it.index, it.date))
			case it.mark:
				add(&logv1.HistoryRecord{Index: it.index, Date: int64(it.date), Kind: &logv1.HistoryRecord_Mark{Mark: true}})
			default:
				h.makeRecords(it, add)
			}
		}
	})
}

func gapRecord(index uint64, date lease.Calendar) *logv1.HistoryRecord {
	return &logv1.HistoryRecord{Index: index, Date: int64(date), Kind: &logv1.HistoryRecord_Gap{Gap: true}}
}

// store appends the records that produce adds to the current file, in one write. Only the writer
// changes segments, so it reads them without the lock.
func (h *series) store(sync bool, produce func(add func(*logv1.HistoryRecord))) {
	buf, current := h.buf[:0], h.segments[len(h.segments)-1]
	produce(func(r *logv1.HistoryRecord) {
		if id := idOf(r); !r.GetGap() && !r.GetMark() {
			if id.Compare(h.last) <= 0 {
				return // written before a restart
			}
			h.last = id
		}
		current.include(r)
		buf, _ = appendHistory(buf, r) // plain data: it cannot fail
	})
	_, err := h.file.Write(buf)
	if err == nil && sync {
		err = h.file.Sync()
	}
	if err != nil && !h.failed {
		h.failed = true
		h.log.Error("history cannot be written: usage and denials are not complete", "file", h.file.Name(), "error", err)
	}
	current.size += int64(len(buf))
	if h.buf = buf; cap(buf) > historyBuffer {
		h.buf = nil
	}
	h.mu.Lock()
	h.segments[len(h.segments)-1] = current
	h.mu.Unlock()
	if current.size >= h.max {
		h.rotate()
	}
}

// placesPerEvent spaces the events of an entry, so that each denial that a grant makes up for gets a
// place of its own.
const placesPerEvent = 1024

// makeRecords makes the records of an entry's events; add does not keep them.
func (h *series) makeRecords(it historyItem, add func(*logv1.HistoryRecord)) {
	for i := range it.events {
		e, place := &it.events[i], uint32(i)*placesPerEvent
		if isUsage := e.Kind == lease.Ended; isUsage == h.denials {
			continue // of the other series
		}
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

// rotate begins a new file and drops the oldest ones beyond the limit.
func (h *series) rotate() {
	kept := h.segments
	number := kept[len(kept)-1].number + 1
	err := errors.Join(h.file.Sync(), h.file.Close(), h.openFile(number))
	var size int64
	for _, s := range kept {
		size += s.size
	}
	for ; size >= h.limit && len(kept) > 1; kept = kept[1:] {
		size -= kept[0].size
		err = errors.Join(err, os.Remove(h.path(kept[0].number)))
	}
	if err != nil {
		h.log.Error("history: its files cannot be changed over", "dir", h.dir, "error", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.segments = append(slices.Clone(kept), segment{number: number})
}

func (h *series) close() error {
	if !h.out.close() {
		h.log.Warn("history: its disk does not answer")
		return nil
	}
	return h.file.Close()
}
