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

// Query narrows usage and denials; empty fields match everything.
type Query struct {
	Tenant, Feature, User, Host, Project string
	// From and To are dates: what ended (or was denied) at From or later, and began before
	// To; 0 is open.
	From, To lease.Calendar
	// ByEnd has usage belong to the span in which it ended, so that each record is in one of
	// several; else To is about when it began.
	ByEnd bool
	// Before continues a listing: what came before it only; zero begins at the newest.
	Before usage.DenialID
	// Limit is the most records wanted, the newest first to be counted; 0 means all.
	Limit int
	// Version narrows usage.
	Version string
	// Waits lists waits in the queue among the denials.
	Waits bool
	// Accept, if set, sees each denial that matches, newest first, and says whether it is listed.
	Accept func(*usage.Denial) bool
}

func (q *Query) matches(r *logv1.HistoryRecord, tenant, feature string, start int64, p *logv1.Principal) bool {
	return (q.Tenant == "" || q.Tenant == tenant) && (q.Feature == "" || q.Feature == feature) &&
		(q.User == "" || q.User == p.GetUser()) && (q.Host == "" || q.Host == p.GetHost()) && (q.Project == "" || q.Project == p.GetProject()) &&
		(q.From == 0 || lease.Calendar(r.GetDate()) >= q.From) && (q.To == 0 || lease.Calendar(start) < q.To) &&
		(q.Before == usage.DenialID{} || idOf(r).Compare(q.Before) < 0)
}

// UsagePage is an answer of usage records, oldest first.
type UsagePage struct {
	Records []lease.UsageRecord
	// Next continues with older records; zero: there are none.
	Next usage.DenialID
	// Complete is false when records that match may be missing: older ones were dropped, or
	// this node was behind and got a snapshot instead of entries.
	Complete bool
}

// DenialPage is an answer of denials, oldest first.
type DenialPage struct {
	Records  []usage.Denial
	Next     usage.DenialID
	Complete bool
}

// Usage lists the leases that have ended.
func (h *History) Usage(q Query) (page UsagePage) {
	var found []*logv1.HistoryRecord // converted at the end: a growing list of whole records is dear to copy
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
	// Newer files are read too, because they show which denials were served later.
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

// scanBackwards calls fn with the records of each file, newest file first, until fn returns
// false or the files are older than from. Files that begin at before or later are passed over. It
// says whether nothing is missing since then.
func (h *series) scanBackwards(from lease.Calendar, before usage.DenialID, fn func([]*logv1.HistoryRecord) bool) (complete bool) {
	h.out.flush(false)
	segments := h.files()
	complete = true
	for _, s := range slices.Backward(segments) {
		if s.newest != 0 && s.newest < from { // a file that was just begun has no date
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
			return false // dropped meanwhile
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

// decodedSegment keeps the records of the file that was read last for a moment: a listing comes
// back for its next page.
type decodedSegment struct {
	mu      sync.Mutex
	number  int
	records []*logv1.HistoryRecord
	timer   *time.Timer
}

// decodedFor is how long they are kept: their memory is some times that of the file.
const decodedFor = 5 * time.Second

// decode reads a file; whole says that nothing is added to it any more.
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

// Trouble says what is missing in the history; "" means nothing.
func (h *History) Trouble() string {
	damaged := 0
	for _, s := range slices.Concat(h.usage.files(), h.denials.files()) {
		if s.damaged {
			damaged++
		}
	}
	switch {
	case damaged > 0:
		return fmt.Sprintf("%d of its files were damaged, what stood behind the damage is missing", damaged)
	case slices.ContainsFunc(h.usage.files(), func(s segment) bool { return s.gapped != 0 }):
		return "it has a gap: this node was so far behind that it was sent a snapshot, or its disk was too slow"
	}
	return ""
}
