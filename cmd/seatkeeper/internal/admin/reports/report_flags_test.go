package reports

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/decode"
)

func TestParsePeriodUsesCalendarBoundariesInTheGivenTimeZone(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2026, 12, 31, 23, 30, 0, 0, time.UTC).In(berlin) // already 2027 in Berlin
	for period, want := range map[string]string{
		"last-month":   "2026-11-30T23:00:00Z 2026-12-31T23:00:00Z",
		"last-quarter": "2026-09-30T22:00:00Z 2026-12-31T23:00:00Z",
		"last-year":    "2025-12-31T23:00:00Z 2026-12-31T23:00:00Z",
		"2026-03":      "2026-02-28T23:00:00Z 2026-03-31T22:00:00Z",
		"2026-Q2":      "2026-03-31T22:00:00Z 2026-06-30T22:00:00Z",
		"2025":         "2024-12-31T23:00:00Z 2025-12-31T23:00:00Z",
		"2026-13":      "", "2026-Q5": "", "2026-11-01": "", "last-decade": "", "9999": "",
	} {
		from, to, err := parsePeriod(period, now)
		if got := apiTime(from) + " " + apiTime(to); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%s: %s (%v), want %s", period, got, err, want)
		}
	}
	if from, _, _ := parsePeriod("last-quarter", time.Date(2026, 5, 31, 0, 0, 0, 0, time.UTC)); apiTime(from) != "2026-01-01T00:00:00Z" {
		t.Errorf("the quarter before May begins at %v", from)
	}
}

func TestParsePriceRejectsAmbiguousAndInvalidNumbers(t *testing.T) {
	for text, want := range map[string]float64{"4000": 4000, "1299.5": 1299.5, "0.07": 0.07, "0": 0} {
		if got, err := decode.PriceText(text); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"1,200", "1.200", "12,50", "1.200,50", "1,200.50", "1 200", "1'200", "1_200", "$5", "-1", "1e3", "NaN", "10000000001"} {
		if got, err := decode.PriceText(text); err == nil {
			t.Errorf("%s is read as %v", text, got)
		}
	}
}

func TestExcludingADateRangeFromAReportAlsoExcludesItsEndDate(t *testing.T) {
	now := time.Date(2026, 12, 29, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"2026-11-17":                         "2026-11-16T23:00:00Z/2026-11-17T23:00:00Z",
		"2026-11-17..2026-11-30":             "2026-11-16T23:00:00Z/2026-11-30T23:00:00Z",
		"2026-11-17 09:00..2026-11-17 11:00": "2026-11-17T08:00:00Z/2026-11-17T10:00:00Z",
		"last-month":                         "2026-10-31T23:00:00Z/2026-11-30T23:00:00Z",
		"2026-11-17..2026-11-01":             "",
		"2026-11-17 09:00":                   "",
		"":                                   "",
	} {
		got, err := (&demandFlags{periods: []string{text}}).excludedPeriods(now)
		if strings.Join(got, "") != want || (err != nil) != (want == "") {
			t.Errorf("%q: %v, %v; want %q", text, got, err, want)
		}
	}
}
