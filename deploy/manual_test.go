package deploy_test

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// manualDir is where the packages install the manual.
const manualDir = "usr/share/doc/seatkeeper"

// filesIn returns the paths of all files below dir, relative to dir.
func filesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// stageManual prepares the manual in source as "make packages" does, and returns the directory of the copy.
func stageManual(t *testing.T, source string) string {
	t.Helper()
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("sh is missing")
	}
	dir := t.TempDir()
	if out, err := exec.Command("sh", "stage-manual.sh", source, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir
}

// checkLinks verifies that dir has the changelog, and that every relative link and image in its pages points to a file in dir. It
// ignores anchors, because the tests in tools/check verify those and packaging the manual does not change them.
func checkLinks(t *testing.T, dir string) {
	t.Helper()
	code := regexp.MustCompile("(?ms)^ *```.*?^ *```$|`[^`]+`")
	link := regexp.MustCompile(`(?m)\]\(([^)\s]+)[^)]*\)|^\[[^\]]+\]: +(\S+)|\b(?:src|href)="([^"]+)"`)
	files, checked := filesIn(t, dir), 0
	for _, page := range files {
		if path.Ext(page) != ".md" {
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, page))
		if err != nil {
			t.Error(err)
		}
		for _, m := range link.FindAllStringSubmatch(code.ReplaceAllString(string(text), ""), -1) {
			target, _, _ := strings.Cut(m[1]+m[2]+m[3], "#")
			if target == "" || strings.Contains(target, ":") {
				continue // skip anchors within the page and absolute URLs
			}
			checked++
			if !slices.Contains(files, path.Join(path.Dir(page), target)) {
				t.Errorf("%s links to %s, which is not part of the installed manual", page, target)
			}
		}
	}
	if !slices.Contains(files, "CHANGELOG.md") {
		t.Errorf("%s lacks the changelog", dir)
	}
	if checked < 100 {
		t.Errorf("found only %d links in %s: pages are missing, or the pattern misses links", checked, dir)
	}
}

func TestManualPreparedForPackagingHasNoBrokenLinks(t *testing.T) {
	checkLinks(t, stageManual(t, "../docs"))
}

func TestPackagesHoldAManualWithoutBrokenLinks(t *testing.T) {
	checkLinks(t, filepath.Join(unpackDeb(t), manualDir))
}

func TestPackagingTheManualReplacesSourceCodeLinksWithPlainText(t *testing.T) {
	for page, want := range map[string]string{
		"[a](a.md#x), [b](../lease/DESIGN.md#y) and ![c](images/c.svg)\n": "[a](a.md#x), b (`lease/DESIGN.md` in the source tree) and ![c](images/c.svg)\n",
		"[x] and [two\nlines](../sdk)\n":                                  "[x] and two\nlines (`sdk` in the source tree)\n",
		"[`lease/proof`](../lease/proof), [sdk/c](../sdk/c)\n":            "`lease/proof` (in the source tree), `sdk/c` (in the source tree)\n",
	} {
		source := t.TempDir()
		nested := strings.ReplaceAll(page, "(../", "(../../")
		files := fstest.MapFS{"docs/index.md": {Data: []byte(page)}, "docs/guides/page.md": {Data: []byte(nested)}, "CHANGELOG.md": {}}
		if err := os.CopyFS(source, files); err != nil {
			t.Fatal(err)
		}
		staged := stageManual(t, filepath.Join(source, "docs"))
		for _, name := range []string{"index.md", "guides/page.md"} {
			if got, err := os.ReadFile(filepath.Join(staged, name)); err != nil || string(got) != want {
				t.Errorf("%q was staged in %s as %q (%v), want %q", page, name, got, err, want)
			}
		}
	}
}

func TestPackagingTheManualKeepsTheLinksToAndFromTheChangelog(t *testing.T) {
	source := t.TempDir()
	err := os.CopyFS(source, fstest.MapFS{
		"CHANGELOG.md":        {Data: []byte("[a](docs/guides/page.md#x), [b](#y)\n")},
		"docs/index.md":       {Data: []byte("[c](../CHANGELOG.md)\n")},
		"docs/guides/page.md": {Data: []byte("[d](../../CHANGELOG.md#y)\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	staged := stageManual(t, filepath.Join(source, "docs"))
	for name, want := range map[string]string{
		"CHANGELOG.md":   "[a](guides/page.md#x), [b](#y)\n",
		"index.md":       "[c](CHANGELOG.md)\n",
		"guides/page.md": "[d](../CHANGELOG.md#y)\n",
	} {
		if got, err := os.ReadFile(filepath.Join(staged, name)); err != nil || string(got) != want {
			t.Errorf("%s was staged as %q (%v), want %q", name, got, err, want)
		}
	}
}
