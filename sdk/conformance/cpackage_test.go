package conformance_test

import (
	"debug/elf"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestLinuxLibrariesNeedNoGlibcNewerThan2_28(t *testing.T) {
	if sysroot, set := os.LookupEnv("SYSROOT"); set && sysroot == "" {
		t.Skip("the libraries were built for this machine's glibc")
	}
	for platform := range strings.FieldsSeq(*platforms) {
		if !strings.HasPrefix(platform, "linux-") {
			continue
		}
		library, err := elf.Open(filepath.Join(cPrefix, "..", platform, "lib/libseatkeeper.so"))
		must(t, err)
		defer library.Close()
		symbols, err := library.ImportedSymbols()
		must(t, err)
		if len(symbols) == 0 {
			t.Errorf("%s imports no symbols", platform)
		}
		for _, s := range symbols {
			minor, _, _ := strings.Cut(strings.TrimPrefix(s.Version, "GLIBC_2."), ".")
			if n, err := strconv.Atoi(minor); s.Version != "" && (err != nil || n > 28) {
				t.Errorf("%s needs %s@%s", platform, s.Name, s.Version)
			}
		}
	}
}

func TestSharedLibraryHasAVersionedName(t *testing.T) {
	for _, name := range []string{"libseatkeeper.so", "libseatkeeper.so.1"} {
		library, err := elf.Open(filepath.Join(cPrefix, "lib", name))
		must(t, err)
		defer library.Close()
		if soname, _ := library.DynString(elf.DT_SONAME); !slices.Equal(soname, []string{"libseatkeeper.so.1"}) {
			t.Errorf("%s has the SONAME %v", name, soname)
		}
	}
}

// releasedFile returns a source file of the last release's C library. The end-to-end tests name the release.
func releasedFile(t *testing.T, path string) []byte {
	fixture, err := os.ReadFile("../../cmd/seatkeeper/e2e/fixture_releases_test.go")
	must(t, err)
	commit := regexp.MustCompile(`\b[0-9a-f]{40}\b`).Find(fixture)
	if commit == nil {
		t.Fatal("the end-to-end tests name no release")
	}
	content, err := exec.Command("git", "show", string(commit)+":sdk/c/"+path).Output()
	if err != nil && os.Getenv("REQUIRE_RELEASED_COMMITS") == "" {
		t.Skipf("cannot read the released commit; fetch the full history (git fetch --unshallow): %v", err)
	}
	must(t, err)
	return content
}

// The test program of the last release is linked against a stub library that has that release's library name and functions
// but no code. The result is the same program as with the real library of that release, which would take minutes to build.
func releasedProgramRuns(m *machine) {
	t, dir := m.t, m.t.TempDir()
	header := releasedFile(t, "include/seatkeeper.h")
	var functions string
	for _, match := range regexp.MustCompile(`(?m)^SEATKEEPER_API .*?(seatkeeper_\w+)\(`).FindAllSubmatch(header, -1) {
		functions += "void " + string(match[1]) + "(void) {}\n"
	}
	must(t, os.WriteFile(dir+"/seatkeeper.h", header, 0o600))
	must(t, os.WriteFile(dir+"/driver.c", releasedFile(t, "test/driver.c"), 0o600))
	must(t, os.WriteFile(dir+"/imports.c", []byte(functions), 0o600))
	tool(t, "cc", "-shared", "-fPIC", "-Wl,-soname,libseatkeeper.so.1", "-o", dir+"/libseatkeeper.so", dir+"/imports.c")
	tool(t, "cc", "-I"+dir, "-o", filepath.Join(m.folder, "driver"), dir+"/driver.c", "-L"+dir, "-lseatkeeper", "-Wl,-z,now")

	libraries, err := filepath.Abs(cPrefix + "/lib")
	must(t, err)
	d := m.startDriver([]string{m.VerifierKey}, "LD_LIBRARY_PATH="+libraries)
	d.do("take steady", "renew steady")
	held := m.get("/v1/leases").Leases[0]
	d.expect("show steady", held.ID+" "+held.Token+" false default 2099")
	d.expect("take nothing", "no_feature")
	d.do("borrow steady", "return steady", "take many", "checkin many")
	d.expect("show many", "closed")
	d.do("take many")
	d.exit()
}

var valgrind = flag.Bool("valgrind", false, "run a host under Valgrind, which is slow")

func valgrindFindsTheHostsError(m *machine) {
	const file = cPrefix + "/seatkeeper.supp"
	_, err := os.Stat(file)
	must(m.t, err)
	if !*valgrind {
		m.t.Skip("run make sdk-test SDK_TEST_FLAGS=-valgrind")
	}

	cmd := exec.CommandContext(m.t.Context(), "valgrind", "--suppressions="+file, filepath.Join(m.folder, "overflow"))
	cmd.Env = environment(m.addrEnv())
	out, err := cmd.CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?s)Invalid write of size 1.*ERROR SUMMARY: 1 errors`).Match(out) {
		m.t.Fatalf("Valgrind must report only the overflow: %v\n%s", err, out)
	}
}
