package history

import (
	"errors"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// If the calendar is set back, the records since the wrong jump move back by the same amount. They then end just before
// the entry that took the calendar back, so positions keep increasing. Imported logs have dates of their own.

// observeRewind queues the move of the records, before the entry that causes it is observed. It returns the entry's events
// with corrected dates. The caller holds s.mu.
func (s *Store) observeRewind(ld *lease.Ledger, events []lease.Event) []lease.Event {
	o := &s.observer
	s.enqueueProgress()
	o.rewind = ld.Rewind
	o.at.Date = min(ld.Rewind.Correct(o.at.Date), ld.Calendar())
	s.enqueue(entry{cluster: o.cluster, covers: Range{o.at, o.at}, rewinds: true, live: ld.Freeze(), policies: o.policies, events: events})
	events = slices.Clone(events)
	for i := range events {
		if x := &events[i]; x.StartDate > ld.Calendar() {
			x.StartDate = ld.Rewind.Correct(x.StartDate)
		}
		if x := &events[i]; x.Deducted.Until > ld.Calendar() {
			x.Deducted.Until = ld.Rewind.Correct(x.Deducted.Until)
		}
	}
	return events
}

// moveRecords corrects the dates of the records. Their days change, so it also replaces the records that begin and end
// each day.
func (u *update) moveRecords(e *entry, convert *converter) error {
	r := e.rewind
	outages, err := u.correctedOutages(r)
	if err != nil {
		return err
	}
	err = errors.Join(u.flushLeases(), u.flushCounts(), u.forgetDaysAfter(r),
		u.run("DELETE FROM booked_leases WHERE date >= ? AND log_index = ?", r.Kept, int64(lastIndex)),
		u.run("UPDATE booked_leases SET date = "+corrected("date")+", deducted_until = "+corrected("deducted_until")+ownRecords, r.Kept, r.Shift),
		u.run("DELETE FROM leases WHERE date >= ? AND ending = ? AND log_index >= 0", r.Kept, int64(midnight)),
		u.run("DELETE FROM capacities WHERE date > ? AND log_index = 0", r.Kept),
		u.run("DELETE FROM pollings WHERE date > ? AND log_index = 0", r.Kept),
		u.run("UPDATE leases SET date = "+corrected("date")+", start = "+corrected("start")+ownRecords, r.Kept, r.Shift),
		u.run("UPDATE denials SET date = "+corrected("date")+", queued = "+corrected("queued")+", decided = 0, retry = 0, served = 0"+ownRecords, r.Kept, r.Shift),
		u.run("UPDATE changes SET date = "+corrected("date")+ownRecords, r.Kept, r.Shift),
		u.run("UPDATE denial_rules SET date = "+corrected("date")+ownRecords, r.Kept, r.Shift),
		u.run("UPDATE capacities SET date = "+corrected("date")+ownRecords, r.Kept, r.Shift),
		u.run("UPDATE pollings SET date = "+corrected("date")+ownRecords, r.Kept, r.Shift))
	for _, outage := range outages {
		for _, day := range outage.byDay() {
			from, to := day.Span()
			err = errors.Join(err, u.addOutage(&hv1.Outage{Date: int64(from), Index: e.covers.Through.Index, End: int64(to)}))
		}
	}
	u.Started = r.Correct(u.Started)
	for _, stream := range allStreams {
		u.Covered[stream] = u.Covered[stream].corrected(r)
	}
	for day := DayOf(max(r.Kept, u.Started)) + Day; day <= e.covers.Through.Date && err == nil; day += Day {
		err = u.restoreMidnight(day, e, outages, convert)
	}
	return err
}

// corrected returns the SQL for lease.Rewind.Correct. Its parameters are Kept and Shift.
func corrected(column string) string {
	return "min(" + column + ", max(?1, " + column + " - ?2))"
}

const ownRecords = " WHERE date > ?1 AND log_index >= 0"

func (list Ranges) corrected(r lease.Rewind) (moved Ranges) {
	for _, x := range list {
		x.After.Date = r.Correct(x.After.Date)
		x.Through.Date = r.Correct(x.Through.Date)
		moved = moved.With(x)
	}
	return moved
}

// correctedOutages returns what remains of the outages since a jump, the first of which is the jump itself.
func (u *update) correctedOutages(r lease.Rewind) (outages Ranges, err error) {
	err = u.each("SELECT date, until FROM outages WHERE date >= ?", []any{r.Kept}, func(x row) error {
		outages = outages.With(Dates(r.Correct(x.date(0)), r.Correct(x.date(1))))
		return nil
	})
	return outages, err
}

// forgetDaysAfter deletes the outages and summaries since a jump.
func (u *update) forgetDaysAfter(r lease.Rewind) error {
	u.Rewinds = r.Count
	u.Counted = min(u.Counted, r.Kept)
	return errors.Join(u.run("DELETE FROM outages WHERE date >= ?", r.Kept), u.deleteSummaries(DayOf(r.Kept), everything.Through.Date))
}

// restoreMidnight writes the records that end the day before a midnight, and those that begin the day after it.
func (u *update) restoreMidnight(day lease.Date, e *entry, outages Ranges, convert *converter) error {
	err := errors.Join(u.restate("capacities", "seats", day), u.restate("pollings", "state", day))
	if len(outages.Lacking(Dates(day-Day, day))) == 0 {
		return err // the cluster was down all day
	}
	// The first record of a lease after the midnight describes it as it was at the midnight.
	const later = " WHERE date >= ?1 AND start < ?1 AND ending != ?3 AND log_index >= 0 ORDER BY date, log_index"
	args := []any{day, int64(lastIndex), int64(midnight)}
	err = errors.Join(err, u.run(`INSERT OR IGNORE INTO booked_leases
		SELECT ?1 - 1, ?2, id, booking, deducted, deducted_drawn, deducted_until
		FROM booked_leases JOIN leases USING (date, log_index, id)`+later, args...))
	err = errors.Join(err, u.run(`INSERT OR IGNORE INTO leases
		SELECT ?1 - 1, ?2, id, ?3, pool, holder, start, 0, 0, count, shared_seat, shared_payment, drawn, overdraft, wait, session, instance_id
		FROM leases`+later, args...))
	var l hv1.Lease
	add := func(x *lease.Event, _ hv1.Ending) error {
		if x.StartDate >= day {
			return nil
		}
		return u.addLease(convert.lease(&l, x, Before(day), midnight, e.policies))
	}
	err = errors.Join(err, eachEnd(e.events, add))
	for x := range e.live.LiveLeases {
		if err == nil {
			err = add(x, midnight)
		}
	}
	return err
}

// restate repeats the last value of each pool at the start of a day.
func (u *update) restate(table, column string, day lease.Date) error {
	return u.run("INSERT OR IGNORE INTO "+table+" SELECT ?1, 0, pool, "+column+" FROM "+table+" WHERE date >= ?2 AND date < ?1 ORDER BY date DESC, log_index DESC", day, day-Day)
}

// dropWrongDates deletes the records since a jump, if this node has missed the entry that took the calendar back. The node
// then fetches the corrected records from its peers.
func (u *update) dropWrongDates(r lease.Rewind) error {
	err := errors.Join(u.flushLeases(), u.flushCounts(), u.forgetDaysAfter(r), u.deleteChanges(where{"date >= ?", []any{r.Kept}}))
	for _, table := range []string{"leases", "booked_leases", "denials", "denial_rules", "capacities", "pollings"} {
		err = errors.Join(err, u.run("DELETE FROM "+table+" WHERE date >= ? AND log_index >= 0", r.Kept))
	}
	if u.Started > r.Kept {
		u.Started = 0
	}
	for _, stream := range allStreams {
		u.Covered[stream] = u.Covered[stream].Within(Range{everything.After, Before(r.Kept)})
	}
	return err
}
