package license

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var update = flag.Bool("update", false, "rewrite the golden files")

func importSample(t testing.TB) Import {
	data, err := os.ReadFile("testdata/flexnet/sample.lic")
	if err != nil {
		t.Fatal(err)
	}
	m, err := ImportFlexNet([]Source{{Name: "sample.lic", Data: data}}, ImportOptions{ID: "L-1", Tenant: "default", Issued: day(2026, 2, 10), Zone: 60})
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func golden(t *testing.T, name, got string) {
	t.Helper()
	path := "testdata/flexnet/" + name
	if *update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s differs from the golden file; review the difference, then run with -update\n%s", name, got)
	}
}

func importReport(m Import) string {
	var b strings.Builder
	for _, a := range m.Account {
		fmt.Fprintf(&b, "%s:%d:%d %s %s: %s, %s\n", a.File, a.Line, a.Column, a.Keyword, a.Name, a.Outcome, a.Became)
		for _, n := range a.Notes {
			fmt.Fprintf(&b, "    %d:%d %s\n", n.Line, n.Column, n.Text)
		}
	}
	return b.String()
}

// The sample file uses every construct of the FlexNet format. The golden files record the result of importing each line.
func TestImportReportCoversEveryLineOfAFlexNetFile(t *testing.T) {
	m := importSample(t)
	golden(t, "account.golden", importReport(m))
	for _, d := range m.Documents {
		golden(t, d.Vendor+".golden", string(d.Text))
		l, err := Parse(d.Text)
		if err != nil {
			t.Fatalf("%s: %v", d.Vendor, err)
		}
		sameLicense(t, l, d.License)
	}
	if len(m.Documents) != 3 {
		t.Errorf("%d documents, want one of each vendor", len(m.Documents))
	}
	// Every physical line, except comments and empty lines, must appear in the import report exactly once.
	data, _ := os.ReadFile("testdata/flexnet/sample.lic")
	lines := strings.Split(strings.TrimSuffix(string(data), "\n"), "\n")
	if len(lines) != 200 {
		t.Errorf("the sample has %d lines", len(lines))
	}
	covered := map[int]int{}
	for _, a := range m.Account {
		for n := a.Line; n <= a.Last; n++ {
			covered[n]++
		}
	}
	comments := 0
	for i, text := range lines {
		text = strings.TrimSpace(text)
		want := 1
		if text == "" || text[0] == '#' {
			want = 0
			comments += len(text[:min(len(text), 1)])
		}
		if covered[i+1] != want {
			t.Errorf("line %d appears %d times in the report: %s", i+1, covered[i+1], text)
		}
	}
	if m.Comments != comments {
		t.Errorf("%d comments, want %d", m.Comments, comments)
	}
}

// Importing the sample FlexNet file and installing the resulting licenses must give the seat totals that the file specifies.
func TestImportedLicensesGiveTheSeatTotalsOfTheFlexNetFile(t *testing.T) {
	b := lease.NewLedger()
	b.Advance(0, day(2026, 2, 20))
	for i, d := range importSample(t).Documents {
		if r := b.Apply(uint64(i+1), lease.InstallLicense{License: d.License}); r.Refusal != nil {
			t.Fatalf("%s: %v", d.Vendor, r.Refusal)
		}
	}
	total := map[string]int{}
	for _, p := range b.Pools("") {
		total[p.Feature+" "+p.Version] += p.Total
	}
	for name, want := range map[string]int{
		"cad 2026.0": 15, "cad 2025.0": 3, "mesh 1.0": 5, "solver 12.5": 32, "flow 1.0": 0, "flow 2.0": 10, "heat 1.0": 0,
		"stress 1.0": 0, "stress 1.5": 0, "stress 2.0": 0, "stress 2.5": 8, "writer 1.0": 6, "calc 1.0": 3, "studio 3.0": 3, "render 3.0": 12,
		"trial 1.0": 0, "tess_gui 0.5": 12, "tess_api 5": 1,
	} {
		if total[name] != want {
			t.Errorf("%s: %d seats, want %d", name, total[name], want)
		}
	}
	again := importSample(t).Documents[0].License
	again.ID = "another"
	if r := b.Apply(9, lease.InstallLicense{License: again}); r.Refusal == nil || !strings.Contains(r.Refusal.Message, "already used") {
		t.Errorf("the same lines count twice: %+v", r.Refusal)
	}
}

func TestImportExplainsWhyOversizedOrSeatlessFilesAreRefused(t *testing.T) {
	for _, c := range []struct{ data, want string }{
		{strings.Repeat("#\n", MaxImportBytes), "the limit is 64 files and 16777216 bytes"},
		{"SERVER a b\n", "these files contain no seats that can be imported"},
	} {
		m, err := ImportFlexNet([]Source{{Name: "x", Data: []byte(c.data)}}, ImportOptions{ID: "L", Tenant: "t", Issued: day(2026, 1, 1)})
		if err == nil || !strings.Contains(err.Error(), c.want) || len(m.Documents) != 0 {
			t.Errorf("%v, want %q", err, c.want)
		}
	}
}

// FuzzImportFlexNet checks that, for any input, the import report lists its lines in order and explains each skipped one,
// and that the imported documents are valid for signing.
func FuzzImportFlexNet(f *testing.F) {
	data, err := os.ReadFile("testdata/flexnet/sample.lic")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	for _, line := range strings.Split(strings.ReplaceAll(string(data), "\\\n", "\\\r\n"), "\n") {
		f.Add([]byte(line))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := ImportFlexNet([]Source{{Name: "x", Data: data}}, ImportOptions{ID: "L", Tenant: "t", Issued: day(2026, 1, 1), Zone: -90})
		if err != nil {
			checkRefusal(t, err)
		}
		last := 0
		for _, a := range m.Account {
			if a.Line <= last || a.Last < a.Line || a.Column < 1 || a.Outcome == "" || a.Became == "" || strings.ContainsAny(a.Became+a.Name, "\n\x1b") {
				t.Errorf("invalid report entry %+v", a)
			}
			last = a.Last
			if (a.Outcome == NotTaken || a.Outcome == NotKnown) && len(a.Notes) == 0 {
				t.Errorf("line %d was skipped without a note", a.Line)
			}
			for _, n := range a.Notes {
				if n.Line < a.Line || n.Line > a.Last || n.Column < 1 || strings.ContainsAny(n.Text, "\n\r\x1b\x00") {
					t.Errorf("line %d: note %+v", a.Line, n)
				}
			}
		}
		for _, d := range m.Documents {
			l, err := Parse(d.Text)
			if err != nil {
				t.Fatalf("%v\n%s", err, d.Text)
			}
			checkLimits(t, l)
			sameLicense(t, l, d.License)
		}
	})
}

// In each test case, the meaning of a FlexNet line depends on other lines of the file. A naive import would grant the seats to
// nobody or to everybody.
func TestFlexNetImportDecidesWhichOfSeveralLinesForAFeatureApply(t *testing.T) {
	today := day(2026, 12, 21)
	for _, c := range []struct {
		name, file string
		// pools is the expected list of pools on the day of the import, and later is the expected list on 2027-02-01.
		pools, later string
	}{
		{"a renewal that has not begun leaves the running line alone",
			"INCREMENT flow acme 2025.0 31-dec-2026 10 ISSUED=1-jan-2026 SN=1\n" +
				"INCREMENT flow acme 2026.0 31-dec-2027 12 START=1-jan-2027 ISSUED=10-dec-2026 SUPERSEDE SN=2\n",
			"flow 2025.0 10", "flow 2026.0 12"},
		{"a renewal that has begun replaces the running line",
			"INCREMENT flow acme 2025.0 31-dec-2026 10 ISSUED=1-jan-2026 SN=1\n" +
				"INCREMENT flow acme 2026.0 31-dec-2027 12 START=1-dec-2026 ISSUED=10-nov-2026 SUPERSEDE SN=2\n",
			"flow 2026.0 12", "flow 2026.0 12"},
		{"FEATURE lines that are never valid at the same time both count",
			"FEATURE flow acme 2026.0 31-dec-2026 10 ISSUED=1-jan-2026 SN=1\n" +
				"FEATURE flow acme 2026.0 31-dec-2027 12 START=1-jan-2027 ISSUED=10-dec-2026 SN=2\n",
			"flow 2026.0 10", "flow 2026.0 12"},
		{"among overlapping FEATURE lines, the one issued last counts",
			"FEATURE wing acme 2026.0 31-dec-2027 5 ISSUED=1-jan-2026 SN=1\nFEATURE wing acme 2026.0 31-dec-2027 20 ISSUED=1-dec-2026 SN=2\n",
			"wing 2026.0 20", "wing 2026.0 20"},
		{"sort= overrides the issue date",
			"FEATURE wing acme 2026.0 31-dec-2027 5 ISSUED=1-jan-2026 SN=1 sort=50\nFEATURE wing acme 2026.0 31-dec-2027 20 ISSUED=1-dec-2026 SN=2\n",
			"wing 2026.0 5", "wing 2026.0 5"},
		{"a node-locked uncounted line is skipped and hides no other line",
			"FEATURE tail acme 1.0 permanent uncounted HOSTID=001122334455 SN=1\nFEATURE tail acme 1.0 permanent 2 SN=2\n" +
				"FEATURE old acme 1.0 permanent 0 0123456789ABCDEF0123 \"\" 001122334455\nFEATURE all acme 1.0 permanent uncounted HOSTID=ANY SN=3\n",
			"all 1.0 uncounted, tail 1.0 2", "all 1.0 uncounted, tail 1.0 2"},
		{"a package is licensed by name and version",
			"PACKAGE hdl acme 2024.010 COMPONENTS=\"msim msynth\" SIGN=00\nPACKAGE hdl acme 2026.010 COMPONENTS=\"msim mformal\" SIGN=01\n" +
				"INCREMENT hdl acme 2026.01 permanent 3 SN=2\nINCREMENT hdl acme 2024.010 permanent 1 SN=3\n",
			"mformal 2026.01 3, msim 2024.010 1, msim 2026.01 3, msynth 2024.010 1", "mformal 2026.01 3, msim 2024.010 1, msim 2026.01 3, msynth 2024.010 1"},
	} {
		m, err := ImportFlexNet([]Source{{Name: "x.lic", Data: []byte(c.file)}}, ImportOptions{ID: "L", Tenant: "default", Issued: today})
		if err != nil {
			t.Fatalf("%s: %v\n%s", c.name, err, importReport(m))
		}
		b := lease.NewLedger()
		b.Advance(0, today)
		if r := b.Apply(1, lease.InstallLicense{License: m.Documents[0].License}); r.Refusal != nil {
			t.Fatalf("%s: %v", c.name, r.Refusal)
		}
		if got := poolsText(b); got != c.pools {
			t.Errorf("%s: %s, want %s\n%s", c.name, got, c.pools, importReport(m))
		}
		b.Advance(b.Now().Add(42*24*time.Hour), day(2027, 2, 1))
		if got := poolsText(b); got != c.later {
			t.Errorf("%s: later %s, want %s", c.name, got, c.later)
		}
	}
}

// poolsText lists the pools that have seats.
func poolsText(b *lease.Ledger) string {
	var list []string
	for _, p := range b.Pools("") {
		switch {
		case p.Uncounted:
			list = append(list, fmt.Sprintf("%s %s uncounted", p.Feature, p.Version))
		case p.Total > 0:
			list = append(list, fmt.Sprintf("%s %s %d", p.Feature, p.Version, p.Total))
		}
	}
	slices.Sort(list)
	return strings.Join(list, ", ")
}

// The rule for sharing a suite's seats comes from SUITE_DUP_GROUP on the INCREMENT line that licenses the suite.
func TestFlexNetSuiteDupGroupDecidesWhoSharesASeatOfAnImportedSuite(t *testing.T) {
	m, err := ImportFlexNet([]Source{{Name: "x.lic", Data: []byte("PACKAGE s acme 1.0 COMPONENTS=\"sa sb\" OPTIONS=SUITE SIGN=0\n" +
		"INCREMENT s acme 1.0 permanent 2 SUITE_DUP_GROUP=UH SN=2\n")}}, ImportOptions{ID: "L", Tenant: "default", Issued: day(2026, 2, 10)})
	if err != nil {
		t.Fatal(err)
	}
	if share := m.Documents[0].License.Entitlements[0].Share; share.By != lease.MaskUser|lease.MaskHost {
		t.Errorf("shared by %v\n%s", share, importReport(m))
	}
}
