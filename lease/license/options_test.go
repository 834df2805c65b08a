package license

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var updateOptionsReport = flag.Bool("update-account", false, "rewrite the import report of testdata/options.opt")

// optionsReport returns the import report of an options file, with the information that "policy check" prints.
func optionsReport(o *Options) string {
	var b strings.Builder
	for _, l := range o.Lines {
		fmt.Fprintf(&b, "%d:%d\t%s\t%s\n\t%s\n", l.Line, l.Column, l.Fate, l.Text, l.Becomes)
	}
	return b.String()
}

// The sample options file has 200 lines and uses every construct. The golden file records how released versions import each line.
func TestImportReportCoversEveryLineOfAnOptionsFile(t *testing.T) {
	file, err := os.ReadFile("testdata/options.opt")
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(file, []byte("\n")); n != 200 {
		t.Errorf("%d lines, want 200", n)
	}
	o, err := ParseOptions(file)
	if err != nil {
		t.Fatal(err)
	}
	got := []byte(optionsReport(o))
	const golden = "testdata/options.account"
	if *updateOptionsReport {
		if err := os.WriteFile(golden, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the report differs from %s:\n%s", golden, got)
	}
	for f, want := range map[Fate]int{Unknown: 1, Malformed: 9, NotUsed: 10} {
		if n := o.Count(f); n != want {
			t.Errorf("%d lines are %s, want %d", n, f, want)
		}
	}
	for keyword := range options {
		if !strings.Contains(strings.ToUpper(string(file)), "\n"+strings.Replace(keyword, "ALL_", "_", 1)+" ") {
			t.Errorf("the sample has no %s", keyword)
		}
	}
}

func TestFlexNetOptionLinesAreConvertedToPolicyRules(t *testing.T) {
	ann := lease.Subject{Type: lease.SubjectUser, Name: "ann"}
	for _, c := range []struct {
		text string
		want lease.Rule
	}{
		{"MAX 3 cad USER ann", lease.Rule{Kind: lease.RuleMax, Feature: "cad", Who: ann, Seats: 3}},
		{"max 3 cad \\\n  user \"ann\" # more", lease.Rule{Kind: lease.RuleMax, Feature: "cad", Who: ann, Seats: 3}},
		{"\ufeffRESERVE 1 cad:VERSION=2.0 USER ann\r\n", lease.Rule{Kind: lease.RuleReserve, Feature: "cad:VERSION=2.0", Who: ann, Seats: 1}},
		{"EXCLUDEALL USER ann", lease.Rule{Kind: lease.RuleExclude, Who: ann}},
		{"INCLUDEALL USER ann", lease.Rule{Kind: lease.RuleInclude, Who: ann}},
		{"EXCLUDEALL_BORROW USER ann", lease.Rule{Kind: lease.RuleExcludeBorrow, Who: ann}},
		{"INCLUDEALL_BORROW USER ann", lease.Rule{Kind: lease.RuleIncludeBorrow, Who: ann}},
		{"TIMEOUTALL 7200", lease.Rule{Kind: lease.RuleIdleTimeout, Time: 2 * time.Hour}},
		{"LINGER cad 600", lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Time: 10 * time.Minute}},
		{"MAX_BORROW_HOURS cad 72", lease.Rule{Kind: lease.RuleMaxBorrow, Feature: "cad", Seats: 72}},
		{"EXCLUDE \"cad VERSION=2.0\" USER ann", lease.Rule{Kind: lease.RuleExclude, Feature: "cad:VERSION=2.0", Who: ann}},
		{"EXCLUDE cad:VENDOR_STRING=\"site A\" USER ann", lease.Rule{Kind: lease.RuleExclude, Feature: "cad:VENDOR_STRING=site A", Who: ann}},
		// The Unicode spaces are as in text that was pasted from a web page.
		{"EXCLUDE\u00a0cad USER\u2003ann", lease.Rule{Kind: lease.RuleExclude, Feature: "cad", Who: ann}},
		{"EXCLUDE cad PROJECT \"big one\"", lease.Rule{Kind: lease.RuleExclude, Feature: "cad", Who: lease.Subject{Type: lease.SubjectProject, Name: "big one"}}},
	} {
		o, err := ParseOptions([]byte(c.text))
		if err != nil || len(o.Policy.Rules) != 1 || o.Policy.Rules[0] != c.want || o.Count(Used) != 1 {
			t.Errorf("%q: %+v, %v", c.text, o, err)
		}
	}
}

// A line of an options file is refused if importing it would change its meaning. A rule that applied to the wrong seats or the
// wrong users would silently lift a restriction.
func TestFlexNetOptionIsRejectedIfImportingWouldChangeItsMeaning(t *testing.T) {
	for text, want := range map[string]string{
		"GROUP banned \"joe sue\nEXCLUDE cad GROUP banned": "1:14 this quote is not closed: close it",
		"EXCLUDE cad USER joe \"":                          "1:22 this quote is not closed: close it",
		"INCLUDE \"cad NOTIZ=site A\" USER ann":            "1:9 \"NOTIZ\" is not a license line key: use a key such as VERSION, EXPDATE, SN, VENDOR_STRING or asset_info",
		"INCLUDE \"cad mesh\" USER ann":                    "1:9 \"cad mesh\" is neither a name nor NAME:KEY=VALUE",
		"INCLUDE \" \" USER ann":                           "1:9 the feature name is empty",
	} {
		o, err := ParseOptions([]byte(text))
		if err != nil || o.Count(Malformed) == 0 {
			t.Errorf("%q: %v, %s", text, err, optionsReport(o))
			continue
		}
		if l := o.Lines[0]; fmt.Sprintf("%d:%d %s", l.Line, l.Column, l.Becomes) != want {
			t.Errorf("%q: %d:%d %s", text, l.Line, l.Column, l.Becomes)
		}
	}
}

func TestReportSaysWhichNamesStayCaseInsensitive(t *testing.T) {
	o, err := ParseOptions([]byte("GROUPCASEINSENSITIVE ON\nGROUPCASEINSENSITIVE off\n"))
	if err != nil {
		t.Fatal(err)
	}
	if o.Policy.FoldCase || !strings.Contains(o.Lines[1].Becomes, "users, hosts and projects never are") {
		t.Errorf("FoldCase is %v, and the report is:\n%s", o.Policy.FoldCase, optionsReport(o))
	}
}

func TestParseOptionsRefusesBinaryAndOversizedFiles(t *testing.T) {
	for name, file := range map[string][]byte{
		"binary": {'M', 0, 'X'}, "not UTF-8": {0xe9}, "too large": bytes.Repeat([]byte("#"), MaxOptionsBytes+1),
	} {
		if _, err := ParseOptions(file); CodeOf(err) == "" {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Applying a file that contains no options would remove every rule of the current policy.
func TestFileWithoutOptionsOrCommentsIsMalformed(t *testing.T) {
	for text, wrong := range map[string]int{
		"": 1, " \n\t\n": 1, "SERVER n1 ANY\nFEATURE cad acme 1.0 permanent 5\n": 1, "# none just now\n": 0, "DEBUGLOG +x.log\n": 0, "MIX 1\nTIMEOUTALL 900\n": 0,
	} {
		if o, err := ParseOptions([]byte(text)); err != nil || o.Count(Malformed) != wrong {
			t.Errorf("%q: %v, %s", text, err, optionsReport(o))
		}
	}
}

// FuzzParseOptions checks that, for any input, the import report lists its lines in order, each with a one-line
// description. If no line is malformed, the ledger must accept the resulting policy.
func FuzzParseOptions(f *testing.F) {
	sample, err := os.ReadFile("testdata/options.opt")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(sample)
	for line := range bytes.Lines(sample) {
		f.Add(line)
	}
	f.Add([]byte("GROUP a \\\n\\\n b\\\n# c \\\nMAX 1 x GROUP a"))
	f.Fuzz(func(t *testing.T, file []byte) {
		o, err := ParseOptions(file)
		if err != nil {
			checkRefusal(t, err)
			return
		}
		last := 0
		for _, l := range o.Lines {
			if l.Fate != Malformed && l.Line <= last || l.Line < 1 || l.Column < 1 || l.Line > strings.Count(decodeText(file), "\n")+1 {
				t.Errorf("line %d, column %d follows line %d", l.Line, l.Column, last)
			}
			last = max(last, l.Line)
			if strings.ContainsAny(l.Text+l.Becomes, "\r\n\x1b\x00") || l.Becomes == "" || l.Text == "" {
				t.Errorf("not one clear line: %q: %q", l.Text, l.Becomes)
			}
			switch l.Fate {
			case Used, NotUsed, Unknown, Malformed:
			default:
				t.Errorf("fate %q", l.Fate)
			}
		}
		if len(o.OfRule) != len(o.Policy.Rules) || len(o.OfGroup) != len(o.Policy.Groups) {
			t.Errorf("%d of %d rules and %d of %d groups have a line", len(o.OfRule), len(o.Policy.Rules), len(o.OfGroup), len(o.Policy.Groups))
		}
		if o.Count(Malformed) > 0 {
			return
		}
		b := lease.NewLedger()
		if r := b.Apply(1, lease.ApplyPolicy{Policy: o.Policy}); r.Refusal != nil && len(o.Lines) > 0 {
			t.Errorf("the report has no errors, but the ledger refuses the policy: %v", r.Refusal)
		}
	})
}
