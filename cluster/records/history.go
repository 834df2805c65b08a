package records

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	historyDir = "history"
	denialsDir = "denials" // in historyDir
	// DefaultHistoryMiB is enough for about 300,000 records. An office produces that many in a year, and a build farm
	// in a day.
	DefaultHistoryMiB = 64
	// MaxHistoryMiB keeps startup fast, because a node reads its whole history when it starts.
	MaxHistoryMiB = 4096
)

// HistorySize limits the disk space of the usage and denial histories. A limit of 0 selects DefaultHistoryMiB.
type HistorySize struct{ UsageMiB, DenialsMiB int }

// History stores records of finished leases and of denials. Usage records and denials have separate files and size
// limits, so that a flood of denials cannot displace usage records.
type History struct{ usage, denials *series }

func openHistory(dataDir string, size HistorySize, log hclog.Logger) (h *History, err error) {
	limit := func(mib int) int64 { return int64(cmp.Or(mib, DefaultHistoryMiB)) << 20 }
	h, dir := &History{}, filepath.Join(dataDir, historyDir)
	if h.usage, err = openSeries(dir, false, limit(size.UsageMiB), log); err != nil {
		return nil, err
	}
	if h.denials, err = openSeries(filepath.Join(dir, denialsDir), true, limit(size.DenialsMiB), log); err != nil {
		return nil, errors.Join(err, h.usage.file.Close())
	}
	h.adoptDenials()
	for _, s := range []*series{h.usage, h.denials} {
		s.out = startSpool(historyPending, historyDelay, s.write)
	}
	return h, nil
}

// adoptDenials copies denials from the usage files, where earlier releases stored them, to the denial files. Progress
// markers and gap markers are copied too. The originals are kept, so an interrupted migration loses nothing.
func (h *History) adoptDenials() {
	to := h.denials
	fresh := to.applied == 0
	first := slices.IndexFunc(h.usage.segments, func(s segment) bool { return fresh || s.lastDenial.Compare(to.last) > 0 })
	if first < 0 {
		return
	}
	for i, s := range h.usage.segments[first:] {
		if s.size == 0 {
			continue
		}
		list, err := h.usage.decode(s.number, false)
		to.store(true, func(add func(*logv1.HistoryRecord)) {
			if fresh && i == 0 && s.number > 1 {
				add(gapRecord(0, s.oldest)) // older files were dropped
			}
			for _, r := range list {
				if r.GetUsage() == nil && (idOf(r).Compare(to.last) > 0 || r.GetMark()) {
					add(r)
					to.resumeFrom(r)
				}
			}
			if err != nil || s.damaged {
				add(gapRecord(0, s.newest))
			}
		})
	}
}

func (h *History) observe(l *raft.Log, date lease.Calendar, events []lease.Event) {
	h.denials.observe(l, date, events)
	h.usage.observe(l, date, events)
}

func (h *History) restored(s fsm.Status) {
	h.denials.restored(s)
	h.usage.restored(s)
}

func (h *History) persist(date lease.Calendar) {
	h.denials.persist(date)
	h.usage.persist(date)
}

func (h *History) close() error { return errors.Join(h.denials.close(), h.usage.close()) }
