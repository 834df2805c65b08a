package cli

import (
	"encoding/csv"
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// The cases in testdata/csv-cases.json are shared with the dashboard's test, tools/web/csv.test.mjs.
func TestCSVOutputPreventsSpreadsheetFormulaInjection(t *testing.T) {
	data, err := os.ReadFile("testdata/csv-cases.json")
	if err != nil {
		t.Fatal(err)
	}
	var cases []struct{ Name, Text string }
	if err := json.Unmarshal(data, &cases); err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		line := csvLine(t, "cad", c.Name, "ws1")
		if row, err := csv.NewReader(strings.NewReader(line)).Read(); err != nil || len(row) != 3 || row[1] != c.Text {
			t.Errorf("%q is read back as %q (%v), want %q", c.Name, row, err, c.Text)
		}
		// Split the line as a spreadsheet does if its separator is the semicolon. Such a spreadsheet ignores quotes that follow a
		// comma.
		for _, cell := range strings.FieldsFunc(line, func(r rune) bool { return r == ';' || r == '\r' || r == '\n' }) {
			if strings.IndexAny(strings.TrimLeft(cell, " \t\""), "=+-@＝＋－＠") == 0 {
				t.Errorf("%q yields the formula %q", c.Name, cell)
			}
		}
	}
}

func TestCSVQuotesOnlyWhereNeeded(t *testing.T) {
	if got, want := csvLine(t, "ann lee", "", -5, 1.5, "a,b", "a;b", " a", `a"b`), `ann lee,,-5,1.5,"a,b","a;b"," a","a""b"`+"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func csvLine(t *testing.T, cells ...any) string {
	var out strings.Builder
	w := newCSVWriter(&out)
	w.Row(cells...)
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestCSVOutputSendsTableRowsToStdoutAndOtherTextToStderr(t *testing.T) {
	for _, c := range []struct {
		name           string
		draw           func(*Table)
		stdout, stderr string
	}{
		{"two tables", func(t *Table) {
			t.Text("leader n1")
			t.Row("USER", "HOST", "COUNT")
			t.Row("=ann", "", -1)
			t.Text("")
			t.Row("FEATURE")
			t.Text("alarm: disk")
		}, "USER,HOST,COUNT\n'=ann,,-1\n\nFEATURE\n", "seatkeeper: leader n1\nseatkeeper: alarm: disk\n"},
		{"only text", func(t *Table) { t.Text("the token") },
			"the token\n", "seatkeeper: warning: the output has no table, so it is not converted to csv\n"},
		{"nothing", func(*Table) {}, "", ""},
	} {
		var stdout, stderr strings.Builder
		a := &App{Stdout: &stdout, Stderr: &stderr, Flags: map[string]string{"client.format": "csv"}}
		if err := a.Print(nil, c.draw); err != nil || stdout.String() != c.stdout || stderr.String() != c.stderr {
			t.Errorf("%s: error %v, stdout %q, stderr %q", c.name, err, stdout.String(), stderr.String())
		}
	}
}
