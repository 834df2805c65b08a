package timetext

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

func zone(t testing.TB, name string) *time.Location {
	t.Helper()
	loc, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return loc
}

func TestParseTimeAcceptsAllSupportedForms(t *testing.T) {
	for _, c := range []struct{ text, zone, want string }{
		{"2026-12-25T12:00:00Z", "Europe/Berlin", "2026-12-25T12:00:00Z"},
		{"2026-12-25t12:00:00.25z", "Europe/Berlin", "2026-12-25T12:00:00.25Z"},
		{"2026-12-25T12:00:00+05:30", "Europe/Berlin", "2026-12-25T06:30:00Z"},
		{"2026-12-25 12:00:00 -0800", "Europe/Berlin", "2026-12-25T20:00:00Z"},
		{"2026-12-25 12:00 UTC", "Europe/Berlin", "2026-12-25T12:00:00Z"},
		{"20261225T120000Z", "Europe/Berlin", "2026-12-25T12:00:00Z"},
		{"2026-12-25 12:00:00", "Europe/Berlin", "2026-12-25T11:00:00Z"},
		{"2026-07-25T12:00", "Europe/Berlin", "2026-07-25T10:00:00Z"},
		{" 2026-12-25\u00a012:00\r\n", "Europe/Berlin", "2026-12-25T11:00:00Z"},
		{"2026-12-25", "Europe/Berlin", "2026-12-24T23:00:00Z"},
		{"5-dec-2026", "UTC", "2026-12-05T00:00:00Z"},
		{"25-Dec-2026 23:59", "UTC", "2026-12-25T23:59:00Z"},
		// These times occur twice, because daylight saving time ends.
		{"2026-10-25 02:30:00", "Europe/Berlin", "2026-10-25T00:30:00Z"},
		{"2026-11-01 01:30:00", "America/New_York", "2026-11-01T05:30:00Z"},
		// This day began at 01:00, because daylight saving time started at midnight.
		{"2018-11-04", "America/Sao_Paulo", "2018-11-04T03:00:00Z"},
	} {
		got, err := ParseTime(c.text, zone(t, c.zone))
		if err != nil || got.UTC().Format(time.RFC3339Nano) != c.want {
			t.Errorf("%q in %s = %v, %v; want %s", c.text, c.zone, got.UTC(), err, c.want)
		}
	}
	if got, err := ParseTime("2026-12-25", nil); err != nil || got != time.Date(2026, 12, 25, 0, 0, 0, 0, time.UTC) {
		t.Errorf("without a location: %v, %v", got, err)
	}
}

func TestInvalidTimesSayWhatIsAccepted(t *testing.T) {
	const example = "a date and time (2026-12-25 12:00:00)"
	for text, want := range map[string]string{
		"": example, "yesterday": example, "12:00:00": example, "01/02/2026": example, "25-12-2026": example, "7d": example,
		"2026-12-25 12:00:00 CET": example, "2026-12-25 12": example,
		"2026-02-29": "day out of range", "2026-13-01": "month out of range", "2026-12-25 24:00": "hour out of range",
		"2026-03-29 02:30:00":                        "daylight saving time",
		"2026-12-25" + strings.Repeat(" ", maxBytes): "longer than 128 bytes",
	} {
		if got, err := ParseTime(text, zone(t, "Europe/Berlin")); err == nil || !got.IsZero() || !strings.Contains(err.Error(), want) {
			t.Errorf("%q = %v, %v; want an error with %q", text, got, err, want)
		}
	}
}

func TestFormattedTimesCanBeParsedAgain(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, name := range []string{"UTC", "Europe/Berlin", "America/Sao_Paulo", "Australia/Lord_Howe", "Pacific/Apia", "Asia/Kolkata"} {
		loc := zone(t, name)
		for i := range 300 {
			at := time.Unix(946684800+r.Int64N(35*365*86400), 0).In(loc)
			if _, change := at.ZoneBounds(); i%2 == 0 && !change.IsZero() {
				at = change.Add(time.Duration(r.IntN(4*3600)-2*3600) * time.Second)
			}
			if got, err := ParseTime(at.Format(time.RFC3339), time.UTC); err != nil || !got.Equal(at) {
				t.Fatalf("%v in RFC 3339 reads as %v, %v", at, got, err)
			}
			// A time without a zone is parsed as the earliest instant that is formatted as the same text.
			for _, format := range []string{time.DateTime, time.DateOnly, "2-Jan-2006 15:04"} {
				text := at.Format(format)
				got, err := ParseTime(strings.ToLower(text), loc)
				if err != nil || got.After(at) || got.Format(format) != text || got.Add(-time.Second).Format(format) == text {
					t.Fatalf("%v is printed as %s, which reads as %v, %v", at, text, got, err)
				}
			}
		}
	}
}

func FuzzParseTime(f *testing.F) {
	for _, seed := range []string{"2026-12-25", "2026-12-25 12:00:00", "9999-12-31T23:59:59.999999999-14:00", "0000-01-01", "1-jan-2026 0:00 UTC", "\x1b[2J"} {
		f.Add(seed)
	}
	loc := time.FixedZone("", 330*60)
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseTime(text, loc)
		if want, stdErr := time.Parse(time.RFC3339, text); stdErr == nil && len(text) <= maxBytes && (err != nil || !got.Equal(want)) {
			t.Fatalf("%q = %v, %v; the standard library reads %v", text, got, err, want)
		}
		if err != nil {
			checkMessage(t, err)
			return
		}
		if _, offset := got.Zone(); max(offset, -offset) >= 25*3600 {
			return // time.Parse accepts the zone offset 24:60, but Format prints it as 25:00, which time.Parse rejects
		}
		if again, err := ParseTime(got.Format(time.RFC3339Nano), time.UTC); err != nil || !again.Equal(got) {
			t.Errorf("%q is printed as %v, which reads as %v, %v", text, got, again, err)
		}
	})
}
