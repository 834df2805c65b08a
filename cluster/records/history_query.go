package records

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// Query filters usage and denial records. Empty fields match everything.
type Query struct {
	Tenant, Feature, User, Host, Project string
	// The From and To fields select a time range. A record matches if it ended (or was denied) at or after From, and
	// began before To. A zero value leaves that end of the range open.
	From, To lease.Calendar
	// ByEnd selects leases by their end time only. Each usage record then appears in exactly one of several consecutive
	// time ranges.
	ByEnd bool
	// Before is the pagination cursor: only older records are returned. The zero value starts at the newest record.
	Before usage.DenialID
	// Limit is the maximum number of records to return, counted from the newest. A Limit of 0 returns all records.
	Limit int
	// Version filters usage records by feature version.
	Version string
	// Waits makes a denial query also return the records of requests that waited in the queue.
	Waits bool
	// Accept, if set, is called for each matching denial, newest first, and reports whether to include it.
	Accept func(*usage.Denial) bool
}

func (q *Query) matches(r *logv1.HistoryRecord, tenant, feature string, start int64, p *logv1.Principal) bool {
	return (q.Tenant == "" || q.Tenant == tenant) && (q.Feature == "" || q.Feature == feature) &&
		(q.User == "" || q.User == p.GetUser()) && (q.Host == "" || q.Host == p.GetHost()) && (q.Project == "" || q.Project == p.GetProject()) &&
		(q.From == 0 || lease.Calendar(r.GetDate()) >= q.From) && (q.To == 0 || lease.Calendar(start) < q.To) &&
		(q.Before == usage.DenialID{} || idOf(r).Compare(q.Before) < 0)
}

// UsagePage is one page of usage records, oldest first.
type UsagePage struct {
	Records []lease.UsageRecord
	// Next is the Query.Before value for the next, older page. Next is zero on the last page.
	Next usage.DenialID
	// Complete is false if matching records may be missing, because old files were deleted or this node received a
	// snapshot instead of log entries.
	Complete bool
}

// DenialPage is one page of denial records, oldest first.
type DenialPage struct {
	Records  []usage.Denial
	Next     usage.DenialID
	Complete bool
}

// Usage lists the leases that have ended.
func (h *History) Usage(q Query) (page UsagePage) {
	var found []*logv1.HistoryRecord // converted at the end, because growing a slice of full records is expensive
	page.Complete = h.usage.scanBackwards(q.From, q.Before, func(records []*logv1.HistoryRecord) bool {
		for _, r := range slices.Backward(records) {
			u := r.GetUsage()
			if u == nil || q.Version != "" && q.Version != u.GetVersion() {
				continue
			}
			counts := u.GetStartDate()
			if q.ByEnd {
				counts = r.GetDate()
			}
			if !q.matches(r, u.GetTenant(), u.GetFeature(), counts, u.GetPrincipal()) {
				continue
			}
			if q.Limit > 0 && len(found) == q.Limit {
				page.Next = idOf(found[len(found)-1])
				return false
			}
			found = append(found, r)
		}
		return true
	})
	page.Records = slices.Grow(page.Records, len(found))
	for _, r := range slices.Backward(found) {
		page.Records = append(page.Records, usageFrom(r))
	}
	return page
}

// Denials lists the requests that were refused.
func (h *History) Denials(q Query) (page DenialPage) {
	served := map[usage.DenialID]lease.Calendar{}
	// Also read files that are newer than the requested page, because they show which denied requests later got a seat.
	page.Complete = h.denials.scanBackwards(q.From, usage.DenialID{}, func(records []*logv1.HistoryRecord) bool {
		for _, r := range slices.Backward(records) {
			if s := r.GetServed(); s != nil {
				served[usage.DenialID{Index: s.GetIndex(), Place: s.GetPlace()}] = lease.Calendar(r.GetDate())
			}
			d := r.GetDenial()
			if d == nil && q.Waits {
				d = r.GetWait()
			}
			if d == nil || !q.matches(r, d.GetTenant(), d.GetFeature(), r.GetDate(), d.GetPrincipal()) {
				continue
			}
			x := denialFrom(r)
			x.Served = served[x.ID]
			if q.Accept != nil && !q.Accept(&x) {
				continue
			}
			if q.Limit > 0 && len(page.Records) == q.Limit {
				page.Next = page.Records[len(page.Records)-1].ID
				return false
			}
			page.Records = append(page.Records, x)
		}
		return true
	})
	slices.Reverse(page.Records)
	return page
}

// scanBackwards calls fn with the records of each file, newest file first. The scan stops when fn returns false or a
// file is older than the start date. Files that contain no records older than the pagination cursor are skipped. The
// result is false if records are missing from the scanned range.
func (h *series) scanBackwards(from lease.Calendar, before usage.DenialID, fn func([]*logv1.HistoryRecord) bool) (complete bool) {
	h.out.flush(false)
	segments := h.files()
	complete = true
	for _, s := range slices.Backward(segments) {
		if s.newest != 0 && s.newest < from { // a new, empty file has no date
			return complete
		}
		if s.gapped != 0 && s.gapped >= from || s.damaged {
			complete = false
		}
		if before != (usage.DenialID{}) && s.first != (usage.DenialID{}) && s.first.Compare(before) >= 0 {
			continue
		}
		records, err := h.decode(s.number, s.number != segments[len(segments)-1].number)
		if err != nil {
			return false // the file was deleted in the meantime
		}
		if !fn(records) {
			return complete
		}
	}
	return complete && (segments[0].number == 1 || segments[0].oldest < from)
}

func (h *series) files() []segment {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clone(h.segments)
}

// decodedSegment briefly caches the records of the most recently read file, because the query for the next page
// will need them again.
type decodedSegment struct {
	mu      sync.Mutex
	number  int
	records []*logv1.HistoryRecord
	timer   *time.Timer
}

// decodedFor is how long decoded records stay cached. The time is short because the records take
// several times the file's size in memory.
const decodedFor = 5 * time.Second

// decode reads the records of a file. The whole argument means that the file is complete, so the result may be cached.
func (h *series) decode(number int, whole bool) (records []*logv1.HistoryRecord, err error) {
	d := &h.decoded
	d.mu.Lock()
	defer d.mu.Unlock()
	if whole && d.number == number {
		d.timer.Reset(decodedFor)
		return d.records, nil
	}
	f, err := os.Open(h.path(number))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	_, _ = readHistory(f, func(r *logv1.HistoryRecord) { records = append(records, r) })
	if !whole {
		return records, nil
	}
	d.number, d.records = number, records
	if d.timer == nil {
		d.timer = time.AfterFunc(decodedFor, func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.number, d.records = 0, nil
		})
	}
	d.timer.Reset(decodedFor)
	return records, nil
}

// Trouble describes why the history is incomplete, or returns "" if it is complete. The doctor command looks for
// the word "damaged" in the result.
func (h *History) Trouble() string {
	damaged := 0
	for _, s := range slices.Concat(h.usage.files(), h.denials.files()) {
		if s.damaged {
			damaged++
		}
	}
	switch {
	case damaged > 0:
		return fmt.Sprintf("records are missing because history files were damaged (files affected: %d)", damaged)
	case slices.ContainsFunc(h.usage.files(), func(s segment) bool { return s.gapped != 0 }):
		return "it has a gap because this node caught up from a snapshot or its disk was too slow"
	}
	return ""
}
