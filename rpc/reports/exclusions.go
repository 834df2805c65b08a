package reports

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	"github.com/seatkeeper/seatkeeper/rpc/encode"
)

// MaxExclusions limits the users, and also the periods, that one request leaves out.
const MaxExclusions = 100

// exclusions is what a recommendation leaves out.
type exclusions struct {
	users   []string
	found   map[string]bool // the users who have records in the report
	periods history.Ranges
	// namesFrom is the end of the last period that cannot leave out the users because its records have expired, or 0.
	namesFrom lease.Date
}

func decodeExclusions(users, periods []string) (x exclusions, err error) {
	if len(users) > MaxExclusions || len(periods) > MaxExclusions {
		return x, apierror.Invalid(fmt.Sprintf("a report can leave out at most %d users and %d periods", MaxExclusions, MaxExclusions))
	}
	if slices.ContainsFunc(users, func(user string) bool { return user == "" || len(user) > lease.MaxNameLen }) {
		return x, apierror.Invalid(fmt.Sprintf("the name of an excluded user must have 1 to %d bytes", lease.MaxNameLen))
	}
	x.users = users
	x.found = map[string]bool{}
	for _, p := range periods {
		start, end, _ := strings.Cut(p, "/")
		from, err := decode.Date("the start of an excluded period", start)
		if err != nil {
			return x, err
		}
		to, err := decode.Date("the end of an excluded period", end)
		if err != nil {
			return x, err
		}
		if from == 0 || to <= from {
			return x, apierror.Invalid("an excluded period needs a start, a slash and a later end, such as 2026-11-17T00:00:00Z/2026-11-18T00:00:00Z")
		}
		x.periods = x.periods.With(history.Dates(from, to))
	}
	return x, nil
}

// edges returns the starts and ends of the periods in ascending order.
func (x exclusions) edges() (list []lease.Date) {
	for _, r := range x.periods {
		from, to := r.Span()
		list = append(list, from, to)
	}
	return list
}

func (x exclusions) has(date lease.Date) bool {
	return len(x.periods.Within(history.Dates(date, date+1))) > 0
}

func (x exclusions) describe() (notes []string) {
	var found, missing []string
	for _, user := range x.users {
		if x.found[user] {
			found = append(found, user)
		} else {
			missing = append(missing, user)
		}
	}
	if len(found) > 0 {
		notes = append(notes, "The figures leave out these users: "+strings.Join(found, ", ")+".")
	}
	if len(missing) > 0 && x.namesFrom != 0 {
		notes = append(notes, "These excluded users have no records"+sinceNames(x.namesFrom)+": "+strings.Join(missing, ", ")+".")
	} else if len(missing) > 0 {
		notes = append(notes, "These excluded users have no records in the report: "+strings.Join(missing, ", ")+". Check the spelling.")
	}
	var periods []string
	for _, r := range x.periods {
		from, to := r.Span()
		periods = append(periods, encode.Date(from)+" to "+encode.Date(to))
	}
	if len(periods) > 0 {
		notes = append(notes, "The figures leave out these periods: "+strings.Join(periods, ", ")+".")
	}
	return notes
}
