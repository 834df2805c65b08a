package productfile

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/timetext"
	"github.com/seatkeeper/seatkeeper/lease"
)

// monthNames has the names of each month in English, German, French, Spanish, Italian, Portuguese and Dutch.
var monthNames = [12]string{
	"january januar jänner janvier enero gennaio janeiro januari",
	"february februar février febrero febbraio fevereiro februari",
	"march märz mrz mars marzo março maart mrt",
	"april avril abril aprile",
	"may mai mayo maggio maio mei",
	"june juni juin junio giugno junho",
	"july juli juillet julio luglio julho",
	"august août agosto augustus",
	"september septembre septiembre settembre setembro",
	"october oktober octobre octubre ottobre outubro",
	"november novembre noviembre novembro",
	"december dezember décembre diciembre dicembre dezembro",
}

// monthOf returns the month that a name or an abbreviation stands for, or 0.
func monthOf(word string) (month int) {
	for i, names := range monthNames {
		if len(word) >= 3 && strings.Contains(" "+names, " "+word) {
			if month != 0 {
				return 0
			}
			month = i + 1
		}
	}
	return month
}

var (
	timeOfDay = lazyregexp.New(`(,? +|t)\d\d?:\d\d(:\d\d(\.\d+)?)? *([ap]m)? *(z|utc|[+-]\d\d:?\d\d)?$`)
	// fillers matches a leading English or German weekday, the suffix of an ordinal number, and words between the parts.
	fillers  = lazyregexp.New(`^(mon|tue|wed|thu|fri|sat|sun|die|mit|don|fre|sam|son)\pL*|(\d)(?:st|nd|rd|th|er)\b|\b(?:de|of)\b|[年月日년월일]`)
	datePart = lazyregexp.New(`(\d+)|[./,-]`)
	noDate   = lazyregexp.New(`(?i)^(|never|perpetual|permanent)$`)
)

// readDate returns the two possible values of a cell. A value is 0 if the cell is invalid in that order.
func readDate(cell string) (dayFirst, monthFirst lease.Date) {
	text := timeOfDay().ReplaceAllString(strings.ToLower(cell), "")
	parts := strings.Fields(datePart().ReplaceAllString(fillers().ReplaceAllString(text, "$2 "), " $1 "))
	if len(parts) == 1 && len(parts[0]) == len("20060102") {
		parts = []string{parts[0][:4], parts[0][4:6], parts[0][6:]}
	}
	if len(parts) == 1 {
		date := serialDate(parts[0])
		return date, date
	}
	if len(parts) != 3 {
		return 0, 0
	}
	named := slices.IndexFunc(parts[:2], func(part string) bool { return monthOf(part) != 0 })
	if named >= 0 {
		parts[named] = strconv.Itoa(monthOf(parts[named]))
	}
	dayFirst = dateOf(parts[2], parts[1], parts[0])
	monthFirst = dateOf(parts[2], parts[0], parts[1])
	switch {
	case len(parts[0]) == 4:
		date := dateOf(parts[0], parts[1], parts[2])
		return date, date
	case named == 0:
		return monthFirst, monthFirst
	case named == 1, strings.Count(text, ".") >= 2: // no country writes the month first with dots
		return dayFirst, dayFirst
	}
	return dayFirst, monthFirst
}

func dateOf(year, month, day string) lease.Date {
	if len(year) == 2 {
		year = "20" + year
	}
	t, err := timetext.ParseTime(fmt.Sprintf("%s-%02s-%02s", year, month, day), time.UTC)
	if err != nil || t.Unix() <= 0 {
		return 0
	}
	return lease.DateOf(t)
}

// serialDate converts the number that a spreadsheet saves for a date without a format. It accepts the years 2000 to 2099.
func serialDate(text string) lease.Date {
	days, err := strconv.Atoi(text)
	t := time.Date(1899, time.December, 30+days, 0, 0, 0, 0, time.UTC)
	if err != nil || len(text) != 5 || t.Year()/100 != 20 {
		return 0
	}
	return lease.DateOf(t)
}

// dateOrder says which orders the dates of a file are known to have.
type dateOrder struct{ dayFirst, monthFirst bool }

func dateOrderOf(t *table, records []record, decimalComma bool) (o dateOrder) {
	for _, r := range records {
		dayFirst, monthFirst := readDate(t.cell(r, Renewal))
		o.dayFirst = o.dayFirst || dayFirst != 0 && monthFirst == 0
		o.monthFirst = o.monthFirst || monthFirst != 0 && dayFirst == 0
	}
	if decimalComma && !o.monthFirst { // no country has both a decimal comma and the month first
		o.dayFirst = true
	}
	return o
}

// parse returns the start of a day in UTC, or 0 if the cell has no date.
func (o dateOrder) parse(cell string) (lease.Date, error) {
	if noDate().MatchString(cell) {
		return 0, nil
	}
	dayFirst, monthFirst := readDate(cell)
	switch {
	case dayFirst == 0 && monthFirst == 0:
		return 0, fmt.Errorf("%.40q is not a valid date: write it as year-month-day, such as 2027-03-31", cell)
	case dayFirst == 0 || monthFirst == 0 || dayFirst == monthFirst:
		return cmp.Or(dayFirst, monthFirst), nil
	case o.dayFirst && !o.monthFirst:
		return dayFirst, nil
	case o.monthFirst && !o.dayFirst:
		return monthFirst, nil
	}
	return 0, fmt.Errorf("%.40q means different dates in different countries: write %s or %s",
		cell, dayFirst.Time().Format(time.DateOnly), monthFirst.Time().Format(time.DateOnly))
}
