package license

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func (s *site) seats() (n int) {
	for _, d := range s.imported.Documents {
		for _, e := range d.License.Entitlements {
			n += e.Count
		}
	}
	return n
}

func TestFlexNetImportReadsAValueInBracesAsOneWord(t *testing.T) {
	for _, c := range []struct {
		name, text string
		seats      int
		note       string
	}{
		{"one line", tower + `4 AUTH={ acme=( SIGN="0000 1111" ) }`, 4, ""},
		{"two vendors", tower + "4 AUTH={ acme=( LK=0123456789AB \\\n SIGN=\"00 \\\n 11\" ) \\\n zeta=( SIGN=\"22}\" ) } SN=7\n" + crane, 11, ""},
		{"no backslashes", tower + "4 AUTH={\nacme=( SIGN=\"00\n11\"\n)\n}\n" + crane, 11, ""},
		{"a package", "INCREMENT kit acme 1.0 permanent 2\nPACKAGE kit acme 1.0 COMPONENTS=hook AUTH={ acme=( SIGN=00 ) }", 2, ""},
		{"only the signatures differ", tower + "4 AUTH={ acme=( SIGN=00 ) }\n" + tower + "4 AUTH={ acme=( SIGN=11 ) }", 4, ""},
		{"a list of signatures", tower + "1 SIGN=0A\n" + crane + tower + "2 SUPERSEDE_SIGN={ tower:0A, crane:0B }", 2, ""},
		{"a brace in another value", tower + "4 VENDOR_STRING={a SN=7", 4, ""},
		{"a restriction after the braces", tower + "uncounted AUTH={ acme=( SIGN=00 ) } HOSTID=0011", 0, "node-locked"},
		{"not closed", tower + "4 AUTH={ acme=( SIGN=00 ) START=1-jan-2040\n" + crane, 7, "this brace is not closed"},
	} {
		s := newSite(t, c.text, nil)
		if report := importReport(s.imported); s.seats() != c.seats || !strings.Contains(report, c.note) || (s.imported.Summary()[NotTaken] > 0) != (c.note != "") {
			t.Errorf("%s: %d seats, want %d and %q:\n%s", c.name, s.seats(), c.seats, c.note, report)
		}
	}
}

func TestAFeatureNameMayContainPlusSigns(t *testing.T) {
	p := policyOf(t, "EXCLUDE lint-C++ USER eve\nRESERVE 1 lint-C++:VERSION=1.0 USER ann")
	s := newSite(t, "INCREMENT lint-C++ acme 1.0 permanent 2 ISSUED=1-jan-2026 SUPERSEDE=\"lint-C++ lint+\"\n"+
		"INCREMENT kit+ acme 1.0 permanent 1\nPACKAGE kit+ acme 1.0 COMPONENTS=\"g++:2.0\"", &p)
	s.must(lease.ApplyPolicy{Policy: p})
	s.try("eve lint-C++ excluded, bob lint-C++, ann lint-C++, ann g++")
}

func TestAGroupAndAHostGroupMayHaveTheSameName(t *testing.T) {
	s := newSite(t, crane+tower+"9\nINCREMENT f1 sampled 1.0 permanent 9", nil)
	names := VendorNames{"acme": {"crane", "tower"}, "sampled": {"f1"}}
	apply := func(vendor, text string) {
		t.Helper()
		p, _ := names.Merge(s.ledger.Policy(""), policyOf(t, text), vendor)
		s.must(lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion})
	}
	apply("sampled", "GROUP g bob\nEXCLUDE f1 GROUP g")
	for range 2 { // both vendors define a user group g, so each merge renames acme's; acme's host group g keeps its name
		apply("acme", "GROUP g eve\nHOST_GROUP g lab\nEXCLUDE crane GROUP g\nEXCLUDE tower HOST_GROUP g")
		s.try("eve@ws crane excluded, eve@ws tower, bob@lab crane, bob@lab tower excluded, bob@ws f1 excluded, eve@lab f1")
	}
	apply("acme", "# no rules")
	if groups := s.ledger.Policy("").Groups; len(groups) != 1 {
		t.Errorf("unused groups were kept: %v", groups)
	}
}

func TestALargeImportIsSplitIntoSeveralLicenses(t *testing.T) {
	lines := func(n int, format string) string {
		var file strings.Builder
		for i := range n {
			fmt.Fprintf(&file, format+"\n", i)
		}
		return file.String()
	}
	const long = "INCREMENT f%d acme 1.0 31-dec-2030 1 SN=%[1]d ISSUED=1-jan-2026 SUPERSEDE VENDOR_STRING=site-%030[1]d"
	packages := "PACKAGE kit acme 1.0 COMPONENTS=\"" + strings.ReplaceAll(lines(101, "c%d"), "\n", " ") + "\"\n" + lines(100, "INCREMENT kit acme 1.0 permanent 1 SN=%d")
	signer, _ := keyPair(t, "acme")
	for limit, c := range map[string]struct {
		file  string
		seats int
	}{
		"bytes":            {lines(1500, long), 1500},
		"entries":          {lines(2001, "INCREMENT f acme 1 permanent 1 SN=%d"), 2001},
		"expanded entries": {packages, 100},
	} {
		s := newSite(t, c.file, nil) // newSite imports the file and installs every resulting license
		if docs := s.imported.Documents; s.seats() != c.seats || len(docs) < 2 || docs[0].License.ID != "L" || docs[1].License.ID != "L-part2" {
			t.Errorf("%s: %d seats in %d documents", limit, s.seats(), len(docs))
		}
		for _, d := range s.imported.Documents {
			if _, err := Sign(d.Text, signer); err != nil {
				t.Errorf("%s: %v", limit, err)
			}
		}
	}

	// A large FlexNet file is imported as several licenses, and a serial number may not move from one license to another.
	// Licenses imported from a longer, reordered file must still be able to replace the installed ones.
	s := newSite(t, lines(500, long), nil)
	for _, file := range []string{lines(1500, long), lines(700, strings.Replace(long, " f", " e", 1)) + lines(1500, long)} {
		for _, d := range newSite(t, file, nil).imported.Documents {
			s.must(lease.InstallLicense{License: d.License, Replace: true})
		}
	}
	s.try("ann f0, bob f0 no_seats, ann f1499, ann e699")
}
