package license

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// withLines returns a license document whose only feature block has the given lines, starting at line 11 of the document.
func withLines(lines string) string {
	if !strings.Contains(lines, "expiry:") {
		lines += "\nexpiry: never"
	}
	return "seatkeeper-license/1\nlicense: L\nvendor: acme\ntenant: t\ncluster: any\nissued: 2026-01-01\nfeature: cad\nversion: 1\ncount: 1\nserial: s\n" + lines + "\n"
}

func TestSignConvertsDurationsAndDatesToTheSyntaxThatReleasedSDKsRead(t *testing.T) {
	signer, trusted := keyPair(t, "acme")
	for written, want := range map[string]string{
		"borrow: 7d":                              "borrow: 168h",
		"borrow:   1d12h":                         "borrow:   36h",
		"grace: 14d":                              "grace: 14 days",
		"grace: 2 weeks":                          "grace: 14 days",
		"grace: 1 day":                            "grace: 1 days",
		"linger: 1h30m":                           "linger: 90m",
		"idle-floor: 1w":                          "idle-floor: 168h",
		"min-checkout: 1.5s":                      "min-checkout: 1500ms",
		"max-lease-time: 2d":                      "#@max-lease-time: 48h",
		"#@max-lease-time: 5m0s":                  "#@max-lease-time: 5m",
		"profile: lifespan 1m30s grace 1 min":     "profile: lifespan 90s grace 1m",
		"expiry: 31-dec-2027":                     "expiry: 2027-12-31",
		"expiry: 2027-12-31 23:59:59":             "expiry: 2027-12-31",
		"start: 2026-02-10 00:00:00":              "start: 2026-02-10",
		"start: 2026-02-09T23:00:00Z\ntz: +01:00": "start: 2026-02-10\ntz: +01:00",
		"issued: 2026-02-10T23:15:00-08:00":       "issued: 2026-02-10",
	} {
		file, err := Sign([]byte(withLines(written)), signer)
		if err != nil {
			t.Errorf("%q: %v", written, err)
			continue
		}
		if expected := signedUnchecked(t, withLines(want), signer); string(file) != string(expected) {
			t.Errorf("%q is signed as\n%s\nwant\n%s", written, file, expected)
		}
		verified, err := Verify(file, []string{trusted})
		if err != nil {
			t.Fatalf("%q: %v", written, err)
		}
		inspected, _, err := Inspect([]byte(withLines(written)))
		if err != nil {
			t.Fatalf("%q: %v", written, err)
		}
		sameLicense(t, inspected, verified)

		// A vendor's own signing code does not convert values such as "7d" to "168h", as Sign does. Released SDKs would
		// reject the unconverted file, so servers must reject it too.
		unconverted := signedUnchecked(t, withLines(written), signer)
		if _, err := Verify(unconverted, []string{trusted}); CodeOf(err) != BadSyntax {
			t.Errorf("Verify of %q in a signed file: %v", written, err)
		}
		if _, _, err := Inspect(unconverted); CodeOf(err) != BadSyntax {
			t.Errorf("Inspect of %q in a signed file: %v", written, err)
		}
	}
}

func TestSignKeepsTheSpellingOfValidValues(t *testing.T) {
	signer, _ := keyPair(t, "acme")
	document := withLines("linger: 120m\nborrow: off\nprofile: lifespan 060s grace 0ms\nvariant: 7d\n# borrow: 7d")
	if got, want := signed(t, document, signer), signedUnchecked(t, document, signer); string(got) != string(want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestDurationOrDateThatWouldNeedRoundingIsRejected(t *testing.T) {
	for written, want := range map[string]string{
		"borrow: 90m":                  `line 11, column 9: borrow: "90m" is not a whole number of hours: use a value such as "2h"`,
		"borrow: 367d":                 "use 0 to 8784 hours",
		"borrow: -1d":                  "use 0 to 8784 hours",
		"borrow: no":                   `or 7d, or "off"`,
		"grace: 36h":                   `not a whole number of days: use a value such as "2 days"`,
		"linger: 8d":                   "use 0s to 168h",
		"linger: 1500us":               "whole number of milliseconds",
		"expiry: 2028-01-01T00:00:00Z": "write only the date",
		"expiry: 20280101T000000Z":     "write only the date",
		"start: 2026-02-10 09:00":      "write only the date",
		"start: 2026-02-10T00:00:00Z\ntz: +01:00": "write only the date",
		"expiry: 01/02/2027":                      `such as 2027-12-31 or 31-dec-2027, or "never"`,
	} {
		if _, err := Parse([]byte(withLines(written))); CodeOf(err) != BadSyntax || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", written, err, want)
		}
	}
}

func TestSigningALicenseDoesNotChangeTheLengthOfItsDurations(t *testing.T) {
	signer, trusted := keyPair(t, "acme")
	r := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		hours, days, linger := r.IntN(366*24), r.IntN(92), time.Duration(r.IntN(7*86400_000))*time.Millisecond
		document := withLines(fmt.Sprintf("borrow: %dd%dh\ngrace: %dw %dd\nlinger: %v\nexpiry: 2030-01-01", hours/24, hours%24, days/7, days%7, linger))
		l, err := Verify(signed(t, document, signer), []string{trusted})
		if err != nil {
			t.Fatal(err)
		}
		if e := l.Entitlements[0]; e.BorrowHours != hours || e.GraceDays != days || e.LingerMin != linger {
			t.Fatalf("%s\nreads as %+v", document, e)
		}
	}
}
