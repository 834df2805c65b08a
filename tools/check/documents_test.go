package check_test

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// documents returns the text of the repository's Markdown documentation, by path.
func documents(t *testing.T) map[string]string {
	t.Helper()
	pages := map[string]string{}
	for _, pattern := range []string{"*.md", "docs/*.md", "docs/*/*.md", "contributing/*.md", "*/DESIGN.md", "*/*/DESIGN.md"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range found {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			pages[filepath.ToSlash(page)] = string(text)
		}
	}
	return pages
}

// A document that cites a test as evidence must cite one that exists.
func TestEveryTestCitedInTheDocumentationExists(t *testing.T) {
	var there []string
	for _, s := range sources(t) {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test {
				there = append(there, f.Name.Name)
			}
		}
	}
	named := 0
	pages := documents(t)
	for page, text := range pages {
		for _, m := range regexp.MustCompile(`(-run .?|RUN=.?)?\b((?:Test|Fuzz)[A-Z]\w*)`).FindAllStringSubmatch(fencedCode.ReplaceAllString(text, ""), -1) {
			named++
			name, prefix := m[2], m[1] != ""
			if !slices.ContainsFunc(there, func(test string) bool { return test == name || prefix && strings.HasPrefix(test, name) }) {
				t.Errorf("%s names %s, which is not a test", page, name)
			}
		}
		for _, m := range regexp.MustCompile("`([a-z]+\\.txtar)`").FindAllStringSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join("cmd/seatkeeper/e2e/testdata", m[1])); err != nil {
				t.Errorf("%s names a transcript that does not exist: %v", page, err)
			}
		}
	}
	if named == 0 {
		t.Errorf("%d tests are named in %d documents: the pattern misses them", named, len(pages))
	}
}

// A pattern that matches no test makes "go test" pass without running anything.
func TestEveryDocumentedTestCommandSelectsATest(t *testing.T) {
	command := regexp.MustCompile(`(?:go test |make quick PKG=)\./([\w/]+) [^\n` + "`" + `]*?(?:-run |RUN=)'?([A-Z][^\s/'` + "`" + `]*)`)
	commands := 0
	for page, text := range documents(t) {
		for _, m := range command.FindAllStringSubmatch(text, -1) {
			commands++
			pattern := regexp.MustCompile(m[2])
			selected := slices.ContainsFunc(sources(t), func(s source) bool {
				return s.test && s.dir == m[1] && slices.ContainsFunc(s.file.Decls, func(d ast.Decl) bool {
					f, ok := d.(*ast.FuncDecl)
					return ok && strings.HasPrefix(f.Name.Name, "Test") && pattern.MatchString(f.Name.Name)
				})
			})
			if !selected {
				t.Errorf("%s: -run %s selects no test in %s", page, m[2], m[1])
			}
		}
	}
	if commands == 0 {
		t.Error("the pattern finds no test command in the documents")
	}
}
