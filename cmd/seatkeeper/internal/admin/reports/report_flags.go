package reports

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/timetext"
)

// historyFlags holds the flags that the reports on the usage history share.
type historyFlags struct {
	feature, vendor, user, host, project string
	since, until, period, zone           string
	allowGaps, allTenants                bool
}

// add adds all filters and the flags of the period.
func (f *historyFlags) add(cmd *cobra.Command) {
	f.addPools(cmd)
	f.addPeriod(cmd)
	l := cmd.Flags()
	l.StringVar(&f.user, "user", "", "only this user")
	l.StringVar(&f.host, "host", "", "only this host")
	l.StringVar(&f.project, "project", "", "only this project")
}

func (f *historyFlags) addPools(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.feature, "feature", "", "only this feature")
	cmd.Flags().StringVar(&f.vendor, "vendor", "", "only the features of this vendor")
}

func (f *historyFlags) addPeriod(cmd *cobra.Command) {
	l := cmd.Flags()
	l.StringVar(&f.since, "since", "", "start of the period: a date (2026-02-10), a time (2026-02-10 08:00:00) or an age (24h, 30d)")
	l.StringVar(&f.until, "until", "", "end of the period, in the same formats as --since")
	l.StringVar(&f.since, "from", "", "the same as --since")
	l.StringVar(&f.until, "to", "", "the same as --until")
	l.StringVar(&f.period, "period", "", "a calendar period: "+periodSyntax)
	l.StringVar(&f.zone, "zone", "", "time zone of dates, calendar units and displayed times, such as Europe/Berlin; default: this host's zone")
	l.BoolVar(&f.allowGaps, "allow-gaps", false, "exit with 0 even if a CSV, JSON or YAML export is incomplete because the history has gaps")
	cmd.MarkFlagsMutuallyExclusive("since", "from", "period")
	cmd.MarkFlagsMutuallyExclusive("until", "to", "period")
}

// location returns the time zone of a report. If byName is true, the server needs the zone too.
func (f *historyFlags) location(a *cli.App, byName bool) (*time.Location, error) {
	if f.zone != "" {
		zone, ok := cli.LoadZone(f.zone)
		if !ok {
			return nil, cli.Usagef("unknown time zone %.80q: set --zone to a name such as Europe/Berlin or UTC", f.zone)
		}
		return zone, nil
	}
	zone, named := a.LocalZone()
	if byName && !named {
		a.Warnf("cannot find the name of this host's time zone, so this report uses UTC; set --zone to a name such as Europe/Berlin")
		return time.UTC, nil
	}
	return zone, nil
}

// bounds returns the start and the end of the period. A bound that was not given is the zero time.
func (f *historyFlags) bounds(now time.Time, zone *time.Location) (from, to time.Time, err error) {
	if f.period != "" {
		return parsePeriod(f.period, now.In(zone))
	}
	if from, err = timeArg("--since", f.since, now.In(zone)); err == nil {
		to, err = timeArg("--until", f.until, now.In(zone))
	}
	return from, to, err
}

// timeArg parses a time in the time zone of now, or an age such as 30d.
func timeArg(flag, s string, now time.Time) (time.Time, error) {
	if s == "" {
		return time.Time{}, nil
	}
	if t, err := timetext.ParseTime(s, now.Location()); err == nil {
		return t, nil
	}
	if d, err := timetext.ParseDuration(s); err == nil && d >= 0 {
		return now.Add(-d).Truncate(time.Second), nil
	}
	return time.Time{}, cli.Usagef("invalid %s %.80q: use a date (2026-02-10), a time (2026-02-10 08:00:00) or an age (24h, 30d)", flag, s)
}

const periodSyntax = "last-month, last-quarter, last-year, a month (2026-11), a quarter (2026-Q4) or a year (2026)"

var namedPeriod = lazyregexp.New(`^([2-9]\d\d\d)(?:-(0[1-9]|1[0-2])|-q([1-4]))?$`)

// parsePeriod returns the bounds of a calendar period in the time zone of now.
func parsePeriod(s string, now time.Time) (from, to time.Time, err error) {
	text := strings.ToLower(s)
	year, first := now.Year(), 0 // first counts months from January of that year
	months := map[string]int{"last-month": 1, "last-quarter": 3, "last-year": 12}[text]
	if m := namedPeriod().FindStringSubmatch(text); m != nil {
		year, _ = strconv.Atoi(m[1])
		months = 12
		if month, err := strconv.Atoi(m[2]); err == nil {
			first, months = month-1, 1
		} else if quarter, err := strconv.Atoi(m[3]); err == nil {
			first, months = 3*(quarter-1), 3
		}
	} else if months > 0 {
		first = (int(now.Month()-1)/months - 1) * months
	} else {
		return from, to, cli.Usagef("invalid --period %.80q: use %s", s, periodSyntax)
	}
	start := func(month int) (time.Time, error) { // unlike time.Date, ParseTime handles a day whose midnight is skipped
		return timetext.ParseTime(time.Date(year, time.Month(month+1), 1, 0, 0, 0, 0, time.UTC).Format(time.DateOnly), now.Location())
	}
	if from, err = start(first); err == nil {
		to, err = start(first + months)
	}
	if err != nil {
		return from, to, cli.Usagef("invalid --period %.80q: use %s", s, periodSyntax)
	}
	return from, to, nil
}

// apiTime formats a bound of a period for a request.
func apiTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return t.UTC().Format(time.RFC3339)
}
