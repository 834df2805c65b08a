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
	// The size limit of a history is divided among at least historySegments files. Each file holds at most about
	// historySegment bytes. Files are kept small because old records are deleted one file at a time, and a query loads
	// a whole file into memory.
	historySegment  = 4 << 20
	historySegments = 16
	// historyPending limits the events queued for a slow disk. Further events are dropped, and the history records
	// a gap.
	historyPending = 1 << 17
	// historyDelay batches the events of many entries into one write. The delay cannot lose records, because a query
	// first flushes the queue and Raft replays the entries after a crash.
	historyDelay = 100 * time.Millisecond
	// historyBuffer is the largest write buffer that is kept for reuse. The limit is more than twice what
	// one write needs when 20,000 leases finish per second.
	historyBuffer = 1 << 20
)

// series stores one kind of history (usage or denials) in local files. The files have the same content on all nodes
// that applied the same entries. After a restart, Raft replays the entries since the newest snapshot. Entries that are
// already recorded in the files are skipped. The files are synced before a snapshot completes, so no record is lost.
type series struct {
	denials bool  // true for denials and waits, false for usage
	limit   int64 // total size limit in bytes
	dir     string
	log     hclog.Logger
	max     int64 // size limit of one file in bytes
	out     *spool[historyItem]

	mu       sync.Mutex
	applied  uint64 // entries up to this index are not recorded again
	segments []segment
	decoded  decodedSegment

	// Only the writer goroutine uses the following fields.
	last     usage.DenialID // ID of the newest record
	file     *os.File
	unserved usage.Unserved
	failed   bool
	buf      []byte // reused between writes
	maker    recordMaker
}

// historyItem is one unit of work for the writer.
type historyItem struct {
	index  uint64
	date   lease.Calendar
	events []lease.Event
	gap    bool // events up to index are missing
	mark   bool // all entries up to index are recorded
}

// segment describes one history file.
type segment struct {
	number int
	size   int64
	// The dates of the file's first record, last record and last gap.
	oldest, newest, gapped lease.Calendar
	lastDenial             usage.DenialID
	first                  usage.DenialID // ID of the file's first record
	damaged                bool
}

func (h *series) path(number int) string {
	return filepath.Join(h.dir, fmt.Sprintf("%08d.rec", number))
}

// openSeries loads the existing files and opens the newest for appending. Unreadable or corrupt files are skipped, so
// that they do not prevent the node from starting.
func openSeries(dir string, denials bool, limit int64, log hclog.Logger) (*series, error) {
	h := &series{dir: dir, denials: denials, limit: limit, max: min(historySegment, limit/historySegments), log: log}
	if err := os.MkdirAll(h.dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create the history directory: %w", err)
	}
	entries, err := os.ReadDir(h.dir)
	if err != nil {
		return nil, fmt.Errorf("cannot read the history directory: %w", err)
	}
	for _, e := range entries { // sorted by name
		var number int
		if _, err := fmt.Sscanf(e.Name(), "%d.rec", &number); err == nil && strings.HasSuffix(e.Name(), ".rec") {
			h.load(number)
		}
	}
	if len(h.segments) == 0 {
		h.segments = []segment{{number: 1}}
	}
	if err := h.openFile(h.segments[len(h.segments)-1].number); err != nil {
		return nil, fmt.Errorf("cannot open the history for writing: %w", err)
	}
	return h, nil
}

// load reads an existing file and truncates it after its last valid record.
func (h *series) load(number int) {
	s := segment{number: number}
	f, err := os.OpenFile(h.path(number), os.O_RDWR, 0)
	if err != nil {
		h.log.Warn("skipping a history file that cannot be opened", "file", h.path(number), "error", err)
		return
	}
	defer f.Close()
	good, err := readHistory(f, func(r *logv1.HistoryRecord) { s.include(r); h.resumeFrom(r) })
	if err != io.EOF {
		s.damaged = errors.Is(err, errHistoryDamaged)
		if err := f.Truncate(good); err != nil {
			h.log.Warn("failed to truncate the damaged end of a history file", "file", f.Name(), "error", err)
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

func (h *series) openFile(number int) error {
	f, err := os.OpenFile(h.path(number), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	h.file = f
	return nil
}

// observe queues the events of one applied entry.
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

// restored notes a gap in the history after a snapshot has replaced the state, because this node never saw the events
// that led to the snapshot.
func (h *series) restored(s fsm.Status) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.AppliedIndex > h.applied {
		h.applied = s.AppliedIndex
		h.out.add(historyItem{index: s.AppliedIndex, date: s.Calendar, gap: true}, 0)
	}
}

// persist waits until all queued events are durable or the write has failed.
func (h *series) persist(date lease.Calendar) {
	h.mu.Lock()
	h.out.add(historyItem{index: h.applied, date: date, mark: true}, 0)
	h.mu.Unlock()
	h.out.flush(true)
}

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

// store collects records from the produce callback and appends them to the current file in one write.
// Only the writer modifies the list of files, so store reads that list without the lock.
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
		h.log.Error("failed to write the history; usage and denial records will be incomplete", "file", h.file.Name(), "error", err)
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

// Each history record has a position within its log entry. placesPerEvent is how many positions are reserved for each
// event. One grant can resolve several earlier denials, and each resolved denial needs a record with a separate
// position.
const placesPerEvent = 1024

// makeRecords passes the records for an entry's events to a callback. The callback must not keep a reference to the
// records.
func (h *series) makeRecords(it historyItem, add func(*logv1.HistoryRecord)) {
	for i := range it.events {
		e, place := &it.events[i], uint32(i)*placesPerEvent
		if isUsage := e.Kind == lease.Ended; isUsage == h.denials {
			continue // the event belongs to the other series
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

// rotate starts a new file and deletes the oldest files that exceed the size limit.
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
		h.log.Error("failed to rotate the history files", "dir", h.dir, "error", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.segments = append(slices.Clone(kept), segment{number: number})
}

func (h *series) close() error {
	if !h.out.close() {
		h.log.Warn("timed out closing the history: its disk is not responding")
		return nil
	}
	return h.file.Close()
}
