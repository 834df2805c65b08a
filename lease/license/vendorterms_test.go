package license

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/note"
)

const withVendorTerms = `seatkeeper-license/1
license: l
vendor: acme
tenant: default
cluster: any
issued: 2026-01-01

feature: cad
version: 1
count: 1
expiry: never
serial: s
max-lease-time: 5m
borrow-reclaim: off
`

func TestSignWritesNewLicenseTermsAsCommentsSoThatOlderSDKsIgnoreThem(t *testing.T) {
	private, public, err := GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	file, err := Sign([]byte(withVendorTerms), private)
	if err != nil {
		t.Fatal(err)
	}
	if regexp.MustCompile(`(?m)^(max-lease-time|borrow-reclaim)`).Match(file) {
		t.Errorf("an earlier SDK would reject a key of:\n%s", file)
	}
	l, err := Verify(file, []string{public})
	if err != nil {
		t.Fatal(err)
	}
	if e := l.Entitlements[0]; e.MaxLeaseTime != 5*time.Minute || !e.NoBorrowReclaim {
		t.Errorf("terms: %+v", e.Terms)
	}
	if _, err := Verify([]byte(strings.Replace(string(file), "#@borrow-reclaim: off\n", "", 1)), []string{public}); CodeOf(err) != BadSignature {
		t.Errorf("without a term: %v", err)
	}

	// Unlike Sign, a vendor's own signing code does not add the "#@" prefix that hides new terms from older SDKs.
	s, err := signer(private)
	if err != nil {
		t.Fatal(err)
	}
	if file, err = note.Sign(&note.Note{Text: withVendorTerms}, s); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(file, []string{public}); CodeOf(err) != BadSyntax || !strings.Contains(err.Error(), "#@max-lease-time") {
		t.Errorf("signed without the prefix: %v", err)
	}
}

func TestInvalidMaxLeaseTimeAndBorrowReclaimTermsAreRejected(t *testing.T) {
	for _, line := range []string{"max-lease-time: 0s", "max-lease-time: 1m", "max-lease-time: 49h", "#@max-lease-time: soon",
		"max-lease-time: 5m\n#@max-lease-time: 6m", "borrow-reclaim: no"} {
		document, _, _ := strings.Cut(withVendorTerms, "max-lease-time")
		if _, err := Parse([]byte(document + line + "\n")); CodeOf(err) != BadSyntax {
			t.Errorf("%s: %v", line, err)
		}
	}
}
