package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Limits of imported debug logs.
const (
	// MaxLogBatch limits the records of one LogBatch.
	MaxLogBatch = 1000
	// MaxListedBytes limits the names of the features that an import lists.
	MaxListedBytes = 16 << 10
	// MaxLogLead is how far a log's clock may be ahead of the cluster's.
	MaxLogLead = 5 * time.Minute
	// MaxLogs limits a tenant's imports that still have records. An import that continues another is not a new one, unless
	// the leader has changed.
	MaxLogs = 5000
	// MaxSharedSeat is the highest number that an importer may give to a shared seat.
	MaxSharedSeat = 1<<seatBits - 1
)

var (
	// ErrCannotContinue is returned for a batch that does not continue an import of this node.
	ErrCannotContinue = errors.New("the import cannot be continued, because the leader has changed, another program has continued it, or it has been removed")
	// ErrTooManyLogs is returned if a tenant has MaxLogs imports.
	ErrTooManyLogs = fmt.Errorf("the tenant already has %d separate imports of debug logs; try again when the oldest ones have expired", MaxLogs)
)

// LogBatch is the records of a debug log for a period within one UTC day.
type LogBatch struct {
	// ID is the import to continue, or 0.
	ID int64
	Source
	From, To lease.Date
	// Events has Ended events for checkouts, and Denied and Dequeued events. A checkout that is still open has no Date.
	// The Charge of a checkout is the importer's number of its shared seat, or 0.
	Events []lease.Event
	// Features replaces Log.Features, unless it is empty.
	Features []string
}

// AppendLog stores a batch and returns the ID of its import. Only the process that started an import can continue it, so
// all nodes that hold a part of an import hold the same records.
func (s *Store) AppendLog(ctx context.Context, b LogBatch) (id int64, err error) {
	view := s.cfg.View()
	err = s.use(func(d *database) error {
		if d.cluster != view.Cluster {
			return ErrUnavailable
		}
		if err := errors.Join(ctx.Err(), s.checkSpace(d)); err != nil {
			return err
		}
		return d.update(func(u *update) error {
			l := u.logs.find(b.ID)
			if b.ID == 0 {
				if len(u.logs.where(func(l *Log) bool { return l.Tenant == b.Tenant && (len(l.Held[Usage]) > 0 || l.From == l.To) })) >= MaxLogs {
					return ErrTooManyLogs
				}
				l = Log{ID: u.nextLogID(view.Position().Date), Source: b.Source, From: b.From, To: b.From}
				d.ownLogs.Store(l.ID, true)
			}
			floors, _ := s.floors(&u.state)
			if _, own := d.ownLogs.Load(l.ID); !own || l.Source != b.Source || l.To != b.From || b.From < floors[Usage] {
				return ErrCannotContinue
			}
			id = l.ID
			l.To = b.To
			if len(b.Features) > 0 {
				l.Features = b.Features
			}
			return u.addLogBatch(l, b, view.Ledger.AllPolicies())
		})
	})
	if err == nil {
		s.revision.Add(1)
	}
	return id, err
}

const (
	// An import's ID is the date at which it was started, followed by randomBits random bits.
	randomBits = 16
	// The stored number of a shared seat consists of loggedSeat, the import's slot and the importer's number. The ledger's own
	// numbers are far below loggedSeat. The slot is the last slotBits of the import's ID.
	loggedSeat = 1 << 31
	slotBits   = 13
	seatBits   = 18
)

func slotOf(id int64) int64 { return id % (1 << slotBits) }

// nextLogID returns an ID that is higher than all known ones. Its random part keeps two leaders from choosing the same ID. If
// possible, no other import that has records has the same slot.
func (s *state) nextLogID(now lease.Date) int64 {
	date := int64(now)
	taken := map[int64]bool{}
	for _, l := range slices.Concat(s.logs, s.removed) {
		date = max(date, l.ID>>randomBits+1)
		if l.hasRecords() || l.To == l.From {
			taken[slotOf(l.ID)] = true
		}
	}
	random := rand.Int64N(1 << randomBits)
	for taken[slotOf(random)] && len(taken) < 1<<slotBits {
		random = (random + 1) % (1 << randomBits)
	}
	return date<<randomBits | random
}

func (u *update) addLogBatch(l Log, b LogBatch, policies lease.Policies) error {
	var convert converter
	var record hv1.Lease
	for _, e := range b.Events {
		e.Tenant, e.Vendor = l.Tenant, l.Vendor
		var err error
		if e.Kind != lease.Ended {
			err = u.addDenial(convert.denial(&e, Position{e.Date, -l.ID}, 0, policies))
		} else {
			at := Position{e.Date, -l.ID}
			ending := ended
			if e.Date == 0 {
				at.Date = DayOf(b.From) + Day - 1
				ending = midnight
			}
			convert.lease(&record, &e, at, ending, policies)
			record.Id = uint64(e.StartDate)
			record.Session = nil
			if e.Charge != 0 {
				record.SharedSeat = loggedSeat | uint32(slotOf(l.ID))<<seatBits | e.Charge
			}
			if ending == ended {
				record.Duration = int64(e.Date - e.StartDate)
			}
			err = u.addLoggedLease(&record)
		}
		if err != nil {
			return err
		}
	}
	if b.From == b.To {
		return u.putLog(l)
	}
	l.Held[Denials] = l.Held[Denials].With(Dates(b.From, b.To))
	return u.holdLog(l, Usage, Dates(b.From, b.To))
}

// LogState describes the imported parts of a vendor daemon's log.
type LogState struct {
	// Imported leaves out the periods whose records are missing, so that they are imported again.
	Imported Ranges
	// Earliest is the earliest date that can be imported. Started is when the cluster started, or 0 if that is unknown.
	Earliest, Started lease.Date
	// Open lists the checkouts that were open at the requested date. ID is the import that can be continued from there, or 0.
	Open []*hv1.Lease
	ID   int64
}

// LogState returns the state of a daemon's log. The date "resume" is the end of an imported period, or 0.
func (s *Store) LogState(ctx context.Context, source Source, resume lease.Date) (st LogState, err error) {
	err = s.read(ctx, func(d *database, r *Reader) error {
		// The summary of a day cannot be computed again once some of its records have been deleted.
		floors, _ := s.floors(&r.state)
		deleted := max(floors[Usage], floors[Denials], r.Deleted[Usage], r.Deleted[Denials])
		list := r.logs.of(source)
		imported := list.periods().Without(r.missingOfAll(list, floors))
		st = LogState{Imported: imported, Earliest: max(min(DayOf(deleted+Day-1), DayOf(r.at.Date)), floors[Usage]), Started: r.Started}
		before := list.overlapping(resume-1, resume)
		if len(before) == 0 {
			return nil
		}
		l := before[len(before)-1]
		if _, own := d.ownLogs.Load(l.ID); own && l.To == resume && l.Source == source {
			st.ID = l.ID
		}
		day := DayOf(resume - 1)
		w := inRange(Dates(resume-1, day+Day)).and("log_index = ? AND start < ? AND (ending != 0 OR date >= ?)", -l.ID, resume, resume)
		return r.leases(usageColumns, w, false, func(x *hv1.Lease) error {
			x.SharedSeat &= MaxSharedSeat // the importer's own number
			st.Open = append(st.Open, x)
			return nil
		})
	})
	return st, err
}
