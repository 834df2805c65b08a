// Package doctest lets tests generate the tables of the reference pages from the code. A test fails if its table is
// stale, and rewrites the table if it runs with -write-reference, as it does in "make gen".
package doctest

import (
	"flag"
	"os"
	"regexp"
	"strings"
	"testing"
)

var write = flag.Bool("write-reference", false, "rewrite the generated tables in docs/reference")

// pointer matches the path of a page of the manual, with an optional anchor.
var pointer = regexp.MustCompile(`\bdocs/([\w/-]+\.md(?:#[\w-]+)?)`)

// Table checks or rewrites the named region of a page in docs/reference. Paths of other pages become links.
func Table(t *testing.T, page, region string, header []string, rows [][]string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	begin, end := "<!-- begin generated: "+region+" -->\n", "<!-- end generated -->\n"
	before, rest, _ := strings.Cut(string(text), begin)
	got, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s has no region from %q to %q", page, begin, end)
	}
	want := "\n" + line(header) + strings.Repeat("|---", len(header)) + "|\n"
	for _, row := range rows {
		want += pointer.ReplaceAllString(line(row), "[$1](../$1)")
	}
	want += "\n"
	if got == want {
		return
	}
	if !*write {
		t.Errorf("the table %q in %s does not match the code; edit the code, not the table, and run make gen", region, page)
		return
	}
	if err := os.WriteFile(page, []byte(before+begin+want+end+after), 0o644); err != nil {
		t.Fatal(err)
	}
}

func line(cells []string) string {
	text := "|"
	for _, cell := range cells {
		if cell != "" {
			text += " " + strings.ReplaceAll(cell, "|", `\|`)
		}
		text += " |"
	}
	return text + "\n"
}
