package check_test

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	fencedCode = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	inlineCode = regexp.MustCompile("`([^`]+)`")
)

// anchors returns the URL fragments of a page's headings, generated as GitHub generates them.
func anchors(text string) map[string]bool {
	found := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^#+ +(.+?) *$`).FindAllStringSubmatch(fencedCode.ReplaceAllString(text, ""), -1) {
		heading := regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`).ReplaceAllString(m[1], "$1")
		base := regexp.MustCompile(`[^\p{L}\p{N}_ -]`).ReplaceAllString(strings.ToLower(heading), "")
		base = strings.ReplaceAll(base, " ", "-")
		anchor := base
		for n := 1; found[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", base, n)
		}
		found[anchor] = true
	}
	return found
}

func TestLinksBetweenDocumentsAreNotBroken(t *testing.T) {
	link := regexp.MustCompile(`(?m)\]\(([^)\s]+)\)|^\[[^\]]+\]: +(\S+)`)
	pages, checked := documents(t), 0
	for page, text := range pages {
		text = inlineCode.ReplaceAllString(fencedCode.ReplaceAllString(text, ""), "")
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			target, fragment, _ := strings.Cut(m[1]+m[2], "#")
			if strings.Contains(target, ":") {
				continue // an external URL
			}
			checked++
			file := page
			if target != "" {
				file = path.Join(path.Dir(page), target)
			}
			if _, err := os.Stat(file); err != nil {
				t.Errorf("%s links to %s, which does not exist", page, target)
				continue
			}
			if fragment == "" {
				continue
			}
			there, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if !anchors(string(there))[fragment] {
				t.Errorf("%s links to #%s, which is not a heading of %s", page, fragment, file)
			}
		}
	}
	if checked < 20 {
		t.Errorf("%d links in %d documents: the pattern misses them", checked, len(pages))
	}
}

// Messages, help texts, alert rules, systemd units and scripts refer to pages of the manual, and those pages must exist. Test
// data from released versions is exempt, because it keeps its old references. So are the tests that bring sample pages of their
// own, and pointers to a page of another commit, as in "git show HASH:PATH".
func TestEveryReferenceToTheManualPointsToAnExistingPageAndHeading(t *testing.T) {
	found, err := exec.Command("git", "grep", "--untracked", "-I", "-o", "-E", `([0-9a-f]{8}:|HASH:)?(docs|/usr/share/doc/seatkeeper)/[A-Za-z/-]+\.md(#[a-z0-9_-]+)?`,
		"--", ":!*/testdata/released/*", ":!deploy/*_test.go", ":!rpc/console/manual/*_test.go").Output()
	if err != nil {
		t.Fatal(err)
	}
	pages := documents(t)
	for line := range strings.FieldsSeq(string(found)) {
		file, pointer, _ := strings.Cut(line, ":")
		if strings.Contains(pointer, ":") {
			continue
		}
		page, fragment, _ := strings.Cut(strings.Replace(pointer, "/usr/share/doc/seatkeeper", "docs", 1), "#")
		text, ok := pages[page]
		if !ok || fragment != "" && !anchors(text)[fragment] {
			t.Errorf("%s points to %s, which the manual does not have", file, pointer)
		}
	}
}

// Inline code counts as a path in this repository if it ends in .go, or if it begins with a directory that exists
// relative to the root or to the page.
func TestEveryFileCitedInTheDocumentationExists(t *testing.T) {
	goFiles := "\n"
	for _, s := range sources(t) {
		goFiles += "/" + s.path + "\n"
	}
	named := regexp.MustCompile(`^[\w.*-]+(/[\w.*-]+)*/?$`)
	for page, text := range documents(t) {
		for _, m := range inlineCode.FindAllStringSubmatch(fencedCode.ReplaceAllString(text, ""), -1) {
			name := m[1]
			first, _, nested := strings.Cut(name, "/")
			switch {
			case !named.MatchString(name) || first == "bin":
			case strings.HasSuffix(name, ".go") && !strings.Contains(name, "*"):
				if !strings.Contains(goFiles, "/"+name+"\n") {
					t.Errorf("%s names %s, which does not exist", page, name)
				}
			case nested:
				there, ours := false, false
				for _, dir := range []string{".", path.Dir(page)} {
					found, err := filepath.Glob(path.Join(dir, name))
					if err != nil {
						t.Fatal(err)
					}
					folder, err := os.Stat(path.Join(dir, first))
					there, ours = there || len(found) > 0, ours || err == nil && folder.IsDir()
				}
				if ours && !there {
					t.Errorf("%s names %s, which does not exist", page, name)
				}
			}
		}
	}
}

// makeRules returns the text of the Makefile, with its included files expanded.
func makeRules(t *testing.T) []byte {
	t.Helper()
	read := func(line []byte) (all []byte) {
		for name := range strings.FieldsSeq(strings.TrimPrefix(string(line), "include ")) {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, text...)
		}
		return all
	}
	return regexp.MustCompile(`(?m)^include .+$`).ReplaceAllFunc(read([]byte("Makefile")), read)
}

func TestEveryMakeTargetCitedInTheDocumentationExists(t *testing.T) {
	makefile := makeRules(t)
	named := 0
	for page, text := range documents(t) {
		for _, code := range regexp.MustCompile("(?ms)^ *```.*?^ *```$|^(?: {4}|\t)[^\n]+$|`[^`]+`").FindAllString(text, -1) {
			for _, m := range regexp.MustCompile("(?m)(?:^ *|[`;&] *)make[ \n]+([a-z][a-z0-9-]*)").FindAllStringSubmatch(code, -1) {
				named++
				if !regexp.MustCompile("(?m)^" + m[1] + ":").Match(makefile) {
					t.Errorf("%s names make %s, which is not a target", page, m[1])
				}
			}
		}
	}
	if named < 20 {
		t.Errorf("%d targets are named: the pattern misses them", named)
	}
}

// This test uses docs/reference/metrics.md as the list of metrics. Another test compares that page with what the nodes expose.
func TestEveryMetricCitedInTheDocumentationExists(t *testing.T) {
	pages := documents(t)
	delete(pages, "docs/integrate/sdks.md") // the C API's names have the same prefix as the metrics
	delete(pages, "CHANGELOG.md")           // it names the metrics that were removed
	for page, text := range pages {
		text = regexp.MustCompile("(?s)```c\n.*?```").ReplaceAllString(text, "")
		for _, name := range regexp.MustCompile(`\bseatkeeper_[a-z_]+[a-z]\b`).FindAllString(text, -1) {
			base := regexp.MustCompile(`_(bucket|sum|count)$`).ReplaceAllString(name, "")
			library := strings.HasPrefix(name, "seatkeeper_raft") || strings.HasPrefix(name, "seatkeeper_memberlist")
			if !library && !strings.Contains(pages["docs/reference/metrics.md"], "| `"+base+"` |") {
				t.Errorf("%s names %s, which docs/reference/metrics.md does not list", page, name)
			}
		}
	}
}
