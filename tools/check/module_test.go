package check_test

import (
	"cmp"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/zip"
)

// trackedFile is the slash-separated path of a file that git tracks.
type trackedFile string

func (f trackedFile) Path() string                 { return string(f) }
func (f trackedFile) Lstat() (fs.FileInfo, error)  { return os.Lstat(filepath.FromSlash(string(f))) }
func (f trackedFile) Open() (io.ReadCloser, error) { return os.Open(filepath.FromSlash(string(f))) }

// "go get" and "go install" create a zip archive of the tracked files. They reject the whole module if any file cannot
// be extracted on every system, for example because two names differ only in case, Windows reserves a name, or a file
// is too large.
func TestGoToolsAcceptEveryFileOfTheModule(t *testing.T) {
	if _, err := os.Stat(".git"); err != nil {
		t.Skip("not a git checkout, so the module's files cannot be listed")
	}
	out, err := exec.Command("git", "ls-files", "-z").Output()
	if err != nil {
		t.Fatalf("git ls-files: %v", err)
	}
	var files []zip.File
	for name := range strings.SplitSeq(strings.TrimSuffix(string(out), "\x00"), "\x00") {
		files = append(files, trackedFile(name))
	}
	checked, err := zip.CheckFiles(files)
	if err != nil {
		t.Error(err)
	}
	if len(checked.Valid) < 500 {
		t.Errorf("%d files of %d belong to the module", len(checked.Valid), len(files))
	}
}

// Without a toolchain line, an older Go downloads the release in the go line, which lacks all security fixes.
func TestBuildsUseAPatchedToolchain(t *testing.T) {
	var first string
	for _, file := range []string{"go.mod", "sdk/c/go.work", "sdk/conformance/go.work"} {
		data, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(data), "\ntoolchain ")
		toolchain, _, _ := strings.Cut(rest, "\n")
		first = cmp.Or(first, toolchain)
		if toolchain == "" || strings.HasSuffix(toolchain, ".0") || toolchain != first {
			t.Errorf("%s has the toolchain %q, want the same patch release in all files", file, toolchain)
		}
	}
}

func TestModuleHasNoReplaceDirective(t *testing.T) {
	data, err := os.ReadFile("go.mod")
	if err != nil {
		t.Fatal(err)
	}
	mod, err := modfile.Parse("go.mod", data, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(mod.Replace) > 0 {
		t.Errorf("go.mod has a replace directive, which breaks go install %s/cmd/seatkeeper@version", module)
	}
}
