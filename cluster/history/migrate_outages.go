package history

import (
	"slices"
	"sort"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// outageFinder finds the outages in the records of an earlier release, which did not record them. Without them, a lease
// that was live during a weekend without power would be charged for that weekend. Cluster time stops during an outage, so
// the outage shows as a jump in the difference between the date and cluster time.
type outageFinder struct {
	last  instant
	found []foundOutage // in order of time
}

// instant is one moment by both clocks.
type instant struct{ date, clock lease.Date }

func instantOf(date lease.Date, t lease.Time) instant {
	return instant{date, lease.Date(t.Sub(0).Milliseconds())}
}

// downSince returns how long the cluster was down since an earlier instant.
func (i instant) downSince(earlier instant) lease.Date {
	const drift = 50 // cluster time runs slower than the calendar, by less than one part in this many
	served := i.clock - earlier.clock
	if down := i.date - earlier.date - served; down >= minOutage+served/drift {
		return down
	}
	return 0
}

// foundOutage is an outage between two instants.
type foundOutage struct{ after, before instant }

// add examines a lease. Leases must be added in the order of their ends.
func (f *outageFinder) add(e *lease.Event, at Position) {
	start, end := instantOf(e.StartDate, e.Start), instantOf(at.Date, e.At)
	if f.last == (instant{}) {
		f.last = start
	}
	if end.downSince(f.last) > 0 {
		f.found = append(f.found, foundOutage{f.last, end})
	}
	f.last = end
	// The start of the lease narrows down when an outage happened, or shows that there were two.
	i := sort.Search(len(f.found), func(i int) bool { return f.found[i].before.date > start.date })
	if i == len(f.found) || f.found[i].after.date >= start.date {
		return
	}
	var parts []foundOutage
	for _, part := range []foundOutage{{f.found[i].after, start}, {start, f.found[i].before}} {
		if part.before.downSince(part.after) > 0 {
			parts = append(parts, part)
		}
	}
	f.found = slices.Replace(f.found, i, i+1, parts...)
}

// records places each outage in the middle of its interval. No lease starts or ends there, so the exact time does not
// change the total of any lease.
func (f *outageFinder) records() (list []*hv1.Outage) {
	for _, o := range f.found {
		length := min(o.before.downSince(o.after), o.before.date-o.after.date, maxSkippedDays*Day)
		from := (o.after.date + o.before.date - length) / 2
		for _, part := range Dates(from, from+length).byDay() {
			start, end := part.Span()
			list = append(list, &hv1.Outage{Date: int64(start), Index: 1, End: int64(end)})
		}
	}
	return list
}
