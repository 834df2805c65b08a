package history

import (
	"cmp"
	"slices"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// activity is what the summary of a day shows about one daemon. It stands in for the records that have expired.
type activity struct {
	source Source
	// logged is true if the daemon's log had a checkout, and mirrored if a mirror saw one that the log lacked.
	logged, mirrored bool
	// denied is true if the daemon denied a request, and lackedSeats if it did so for lack of seats.
	denied, lackedSeats bool
	// mayHaveLacked is true if the daemon denied a request, and a request for that feature continued after a lack of seats.
	mayHaveLacked bool
}

// expiredPeriods returns the time that some logs cover, and for which the summaries have outlasted the records.
func (r *Reader) expiredPeriods(list logs) (Ranges, error) {
	oldest, err := r.number("SELECT min(day) FROM summaries")
	if err != nil || oldest == 0 {
		return nil, err
	}
	return list.periods().Within(Dates(lease.Date(oldest), max(r.Deleted[Usage], r.Deleted[Denials], r.expired))), nil
}

// addSummarizedCheckouts extends the result of checkoutDates by the checkouts in the summaries of some periods.
func (r *Reader) addSummarizedCheckouts(source Source, periods Ranges, first, last lease.Date) (lease.Date, lease.Date, error) {
	logged := func(a activity) bool { return a.logged }
	days := daysOf(periods)
	earliest, err := r.findDay(source, days, logged)
	if err != nil || earliest == 0 {
		return first, last, err
	}
	later := slices.DeleteFunc(days, func(day lease.Date) bool { return day <= last })
	slices.Reverse(later)
	latest, err := r.findDay(source, later, logged)
	return min(cmp.Or(first, earliest), earliest), max(last, latest), err
}

// summariesShowBusy is like wasBusy, for periods whose records have expired. The result doubtful is true if they cannot tell.
func (r *Reader) summariesShowBusy(source Source, periods Ranges, loggedBefore bool) (busy, doubtful bool, err error) {
	days := daysOf(periods)
	day, err := r.findDay(source, days, func(a activity) bool { return a.mirrored || a.lackedSeats || a.denied && !loggedBefore })
	switch {
	case err != nil || day != 0:
		return day != 0, false, err
	case !loggedBefore: // a probe would show that the daemon was in use, but no summary counts probes
		return false, periods.Length() >= MinSilence, nil
	}
	day, err = r.findDay(source, days, func(a activity) bool { return a.mayHaveLacked })
	return day != 0, day != 0, err
}

// daysOf returns the start of each day that some periods touch.
func daysOf(periods Ranges) (days []lease.Date) {
	for _, period := range periods {
		from, to := period.Span()
		for day := DayOf(from); day < to; day += Day {
			days = append(days, day)
		}
	}
	return days
}

// findDay returns the first day of a list on which a daemon had the wanted activity, or 0.
func (r *Reader) findDay(source Source, days []lease.Date, wanted func(activity) bool) (lease.Date, error) {
	for _, day := range days {
		list, err := r.activityOn(day)
		if err != nil {
			return 0, err
		}
		if slices.ContainsFunc(list, func(a activity) bool { return wanted(a) && a.source.mayBe(source) }) {
			return day, nil
		}
	}
	return 0, nil
}

// activityOn reads the summary of a day, at most once for all daemons.
func (r *Reader) activityOn(day lease.Date) (list []activity, err error) {
	if list, known := r.activity[day]; known {
		return list, nil
	}
	head, err := r.summary(day, hv1.Part_PART_UNSPECIFIED)
	if err != nil || head == nil {
		return nil, err
	}
	pools, err := r.storedPools(head)
	if err != nil {
		return nil, err
	}
	features := dayOfFeatures{reader: r, day: day, parts: map[hv1.Part]map[seriesKey]*hv1.Series{}}
	for _, u := range pools {
		if ownSeats := head.HasPools && !External(u.Pool) && len(u.Timeline.GetCapacity()) > 0; ownSeats || !u.OfServer {
			continue
		}
		if a := features.activityOf(u); !slices.Contains(list, a) {
			list = append(list, a)
		}
	}
	r.activity[day] = list
	return list, features.err
}

// dayOfFeatures has the series of each feature in a day's summary, which add up all servers. It reads a part when it is needed.
type dayOfFeatures struct {
	reader *Reader
	day    lease.Date
	parts  map[hv1.Part]map[seriesKey]*hv1.Series
	err    error
}

func (d *dayOfFeatures) series(part hv1.Part, p *hv1.Pool) *hv1.Series {
	if d.parts[part] == nil {
		list, err := d.reader.series(d.day, part, func(s *hv1.Series) bool { return scopeOf(s) == EachFeature && s.Version == "" })
		d.err = cmp.Or(d.err, err)
		d.parts[part] = map[seriesKey]*hv1.Series{}
		for _, s := range list {
			d.parts[part][seriesKey{tenant: s.Tenant, vendor: s.Vendor, feature: s.Feature}] = s
		}
	}
	return d.parts[part][seriesKey{tenant: p.Tenant, vendor: p.Vendor, feature: p.Feature}]
}

func (d *dayOfFeatures) activityOf(u *hv1.PoolUse) activity {
	a := activity{source: sourceOf(u.Pool), lackedSeats: u.Total.GetShortages() > 0}
	switch {
	case u.Total.GetCheckouts() > 0:
		withoutVersion := func(t *hv1.Total) bool { return t.Key == "" && t.Checkouts > 0 } // unlike a mirror, a log names no version
		a.logged = u.Pool.Mirror == "" || slices.ContainsFunc(d.series(hv1.Part_PART_VERSION, u.Pool).GetTotals(), withoutVersion)
		a.mirrored = !a.logged
	case u.Total.GetPeak() == 0 && len(u.Timeline.GetCapacity()) == 0: // only a denial can have put the pool into the summary
		a.denied = true
		line := d.series(hv1.Part_PART_TIMELINE, u.Pool).GetTimeline()
		for step, refused := range line.GetRefused() {
			unmet := step < len(line.Denials) && line.Denials[step] >= refused
			a.mayHaveLacked = a.mayHaveLacked || refused > 0 && !unmet
		}
	}
	return a
}
