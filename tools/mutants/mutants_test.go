//go:build linux

package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/run"
)

func TestEveryMutationCanBeAppliedToTheCurrentSource(t *testing.T) {
	files, err := mutate("../..", mutants)
	if err != nil {
		t.Fatal(err)
	}
	if err := addSnapshotSetting("../..", files); err != nil {
		t.Fatal(err)
	}
}

func TestEveryMutantHasATestOrAChaosScenario(t *testing.T) {
	known := map[string]bool{}
	for _, m := range mutants {
		if known[m.name] || m.name == "" || m.what == "" || len(m.edits) == 0 {
			t.Errorf("mutant %q needs a unique name, a description and an edit", m.name)
		}
		known[m.name] = true
		if len(m.tests) == 0 && !slices.ContainsFunc(run.Mutants(), func(x run.Mutant) bool { return x.Server == m.name }) {
			t.Errorf("mutant %s has no test, and the chaos harness does not use it", m.name)
		}
	}
	for _, m := range run.Mutants() {
		if m.Server != "" && !known[m.Server] {
			t.Errorf("the chaos harness uses mutant %s, which is not in the table", m.Server)
		}
	}
}

// "make test-mutants" finds a renamed test too, but CI does not run it.
func TestEveryTestOfAMutantExists(t *testing.T) {
	declaration := regexp.MustCompile(`(?m)^func (Test\w+)\(`)
	names := map[string][]string{} // by package
	for _, m := range mutants {
		for _, selected := range m.tests {
			if names[selected.pkg] == nil {
				files, _ := filepath.Glob(filepath.Join("../..", selected.pkg, "*_test.go")) // the pattern is valid
				for _, file := range files {
					source, err := os.ReadFile(file)
					if err != nil {
						t.Fatal(err)
					}
					for _, match := range declaration.FindAllSubmatch(source, -1) {
						names[selected.pkg] = append(names[selected.pkg], string(match[1]))
					}
				}
			}

			pattern, _, _ := strings.Cut(selected.run, "/")
			if !slices.ContainsFunc(names[selected.pkg], regexp.MustCompile(pattern).MatchString) {
				t.Errorf("mutant %s: no test in %s matches %s", m.name, selected.pkg, pattern)
			}
		}
	}
}

func TestSelectingMutantsRejectsUnknownNames(t *testing.T) {
	if list, err := choose(mutants, "seq,max,seq"); err != nil || len(list) != 2 {
		t.Errorf("got %d mutants and error %v, want 2 mutants", len(list), err)
	}
	if _, err := choose(mutants, "seq,typo"); err == nil {
		t.Error("an unknown name was accepted")
	}
}

func TestMutantCountsAsCaughtOnlyIfItsTestFailsAsExpected(t *testing.T) {
	root := t.TempDir()
	for name, text := range map[string]string{
		"go.mod": "module example\n\ngo 1.24\n",
		"p/p.go": `package p

import "os"

const limit = 10

var exit = os.Exit

func Clamp(n int) (clamped int) {
	if n < 0 {
		return 0
	}
	clamped = min(n, limit)
	return
}

func Reset(n *int) { *n = 0 }
`,
		"p/p_test.go": `package p

import "testing"

func TestGood(t *testing.T) {
	n := Clamp(11)
	if n != 10 {
		t.Fatal("not clamped")
	}
	if Reset(&n); n != 0 {
		t.Fatal("not reset")
	}
}

func TestBad(t *testing.T) { t.Fatal("always fails") }
`,
	} {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ name, old, new, run, want, err string }{
		{"caught", "min(n, limit)", "n", "Good", "not clamped", ""},
		{"caught without results", "*n = 0", "", "Good", "not reset", ""},
		{"survives", "n < 0", "false", "Good", "", "were not caught"},
		{"other failure", "min(n, limit)", "n", "Good", "not reset", "were not caught"},
		{"process exits", "*n = 0", "exit(1)", "Good", "", "were not caught"},
		{"does not compile", "n < 0", "undefined", "Good", "", "does not compile"},
		{"test always fails", "n < 0", "false", "Bad", "", "fails without a mutant"},
		{"no such test", "n < 0", "false", "Missing", "", "no test in p"},
		{"no match", "n <= 0", "false", "Good", "", "occurs 0 times"},
		{"two matches", "return", "", "Good", "", "occurs 2 times"},
		{"no change", "n < 0", "n < 0", "Good", "", "changes nothing"},
		{"outside a function", "limit = 10", "limit = 11", "Good", "", "not inside a function body"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := mutant{name: "m", edits: []edit{{"p/p.go", c.old, c.new}}, tests: []test{{pkg: "p", run: c.run, want: c.want}}}
			err := testMutants(t.Context(), io.Discard, root, []mutant{m})
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("got error %v, want %q", err, c.err)
			}
		})
	}
}
