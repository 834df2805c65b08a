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

func namedDocument(heading string, lines ...string) []byte {
	header, _, _ := strings.Cut(withVendorTerms, "feature:")
	return []byte(header + heading + "\nversion: 1\nexpiry: never\nserial: s\nnamed-users: yes\n" + strings.Join(lines, "\n") + "\n")
}

func TestSignWritesNamedUsersAsAComment(t *testing.T) {
	private, public, err := GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	file, err := Sign(namedDocument("suite: studio", "count: 5", "share: user max 8 total 8", "component: paint"), private)
	if err != nil || !strings.Contains(string(file), "\n#@named-users: yes\n") {
		t.Fatalf("%v:\n%s", err, file)
	}
	if l, err := Verify(file, []string{public}); err != nil || !l.Entitlements[0].NamedUsers {
		t.Errorf("%v: %+v", err, l)
	}
}

func TestSignRefusesNamedUsersWithTermsThatWouldServeMorePeople(t *testing.T) {
	private, _, err := GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	const share = "share: user max 8 total 8"
	for _, c := range []struct {
		document []byte
		advice   string
	}{
		{namedDocument("feature: cad", "count: 5"), "share: user max"},
		{namedDocument("feature: cad", "count: 5", "share: user max 8"), "share: user max"},
		{namedDocument("feature: cad", "count: 5", "share: user max 4 total 8"), "share: user max"},
		{namedDocument("feature: cad", "count: 5", share, "tokens: 1 of units"), "tokens"},
		{namedDocument("feature: cad", "count: 5", share, "overdraft: 1"), "overdraft"},
		{namedDocument("feature: cad", "count: uncounted", share), "uncounted"},
		{namedDocument("package: office", "count: 5", share, "component: paint"), "package"},
	} {
		if _, err := Sign(c.document, private); err == nil || !strings.Contains(err.Error(), c.advice) || !strings.Contains(err.Error(), "named") {
			t.Errorf("got %v, want an error with %q for:\n%s", err, c.advice, c.document)
		}
	}
}
