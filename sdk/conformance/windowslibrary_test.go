package conformance_test

import (
	"debug/pe"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	windowsPrefix   = packages + "/windows-amd64"
	windowsPrograms = "../c/test/windows"
	mingw           = "x86_64-w64-mingw32-"
)

func TestWindowsLibraryKeepsItsHostsSettingsAndCanBeLinked(t *testing.T) {
	wine.skipUnlessRunnable(t)
	t.Parallel()
	m := &machine{language: wine, cluster: &cluster{t: t}}
	acme := exampleVendor(t)
	m = m.onNewNode(acme)
	m.issue(acme, "2020-01-01", entry("cad", "1", 1, "never"))
	m.folder = install(t, wine)
	m.compileForWindows("host.exe", windowsPrograms+"/host.c")

	m.subtest("the DLL keeps the error mode", func(m *machine) {
		m.expectErrorMode("0", "host.exe")
		m.expectErrorMode("0x1", "host.exe", "0x1")
		m.expectErrorMode("0x8003", "host.exe", "0x8003") // the mode that the Go runtime would set
	})
	m.subtest("the static library keeps the error mode", func(m *machine) {
		m.compileForWindows("static.exe", "-DSTATIC", "-static", windowsPrograms+"/host.c", windowsPrefix+"/lib/libseatkeeper.a", "-lpthread")
		m.expectErrorMode("0", "static.exe")
		m.expectErrorMode("0x1", "static.exe", "0x1")
	})
	m.subtest("no function that changes a setting is imported", settersAreNotImported)
	m.subtest("no thread is suspended", threadsAreNotSuspended)
	m.subtest("the DLL has a version resource", dllHasVersionResource)
	m.subtest("a program links with the import library", func(m *machine) {
		m.exampleWorksWith(windowsPrefix + "/lib/seatkeeper.lib")
	})
	m.subtest("the module-definition file gives a complete import library", definitionFileIsComplete)
}

// compileForWindows builds a program in the machine's directory.
func (m *machine) compileForWindows(name string, args ...string) {
	m.t.Helper()
	flags := []string{"-Wall", "-Wextra", "-Werror", "-I" + windowsPrefix + "/include", "-o", filepath.Join(m.folder, name)}
	tool(m.t, mingw+"gcc", append(flags, args...)...)
}

func (m *machine) expectErrorMode(mode string, host ...string) {
	m.t.Helper()
	want := fmt.Sprintf(" loaded=%s open=%[1]s closed=%[1]s", mode)
	if got := m.run("start", host...); !strings.HasSuffix(got, want) {
		m.t.Errorf("%v prints %q, want %q", host, got, want)
	}
}

// Wine ignores the priority boost and the flags of Windows Error Reporting, so a host cannot observe them there.
func settersAreNotImported(m *machine) {
	t := m.t
	setters := []string{"SetErrorMode", "SetProcessPriorityBoost", "WerSetFlags"}
	runtimeNeeds := strings.Fields(tool(t, mingw+"nm", "--undefined-only", packages+"-build/windows-amd64/go.a"))
	for _, setter := range setters {
		if !slices.Contains(runtimeNeeds, setter) {
			t.Errorf("the Go runtime no longer imports %s: check whether it changes that setting in another way", setter)
		}
	}
	for _, name := range []string{"libseatkeeper.dll", "example.exe"} { // the example links the static library
		file, err := pe.Open(filepath.Join(m.folder, name))
		must(t, err)
		defer file.Close()
		imports, err := file.ImportedSymbols()
		must(t, err)
		if len(imports) == 0 {
			t.Errorf("%s imports no symbols", name)
		}
		for _, symbol := range imports {
			if function, _, _ := strings.Cut(symbol, ":"); slices.Contains(setters, function) {
				t.Errorf("%s imports %s", name, function)
			}
		}
	}
}

// The static library has the same Go runtime as the DLL. Frequent garbage collections give it reasons to preempt goroutines.
func threadsAreNotSuspended(m *machine) {
	m.compileForWindows("suspend.exe", "-static", "-Wl,--wrap=SuspendThread", windowsPrograms+"/suspend.c", m.folder+"/example.c",
		windowsPrefix+"/lib/libseatkeeper.a", "-lpthread")
	example := m.program("start", "GOGC=1")
	example.Args = append(example.Args, "suspend.exe")
	if out, err := example.CombinedOutput(); err != nil {
		m.t.Errorf("the example fails: %v\n%s", err, out)
	}
}

func dllHasVersionResource(m *machine) {
	metadata, err := os.ReadFile(windowsPrefix + "/lib/pkgconfig/seatkeeper.pc")
	must(m.t, err)
	numbers := regexp.MustCompile(`Version: (\d+\.\d+\.\d+)`).FindSubmatch(metadata)[1]
	version := strings.TrimPrefix(strings.Fields(m.run("start", "host.exe"))[0], "version=")
	m.compileForWindows("version.exe", windowsPrograms+"/version.c", "-lversion")
	if got, want := m.run("start", "version.exe"), string(numbers)+" "+version; got != want {
		m.t.Errorf("the version resource says %q, want %q", got, want)
	}
}

func definitionFileIsComplete(m *machine) {
	t := m.t
	library := filepath.Join(t.TempDir(), "own.lib")
	tool(t, mingw+"dlltool", "--input-def", windowsPrefix+"/lib/seatkeeper.def", "--output-lib", library, "--temp-prefix", library)
	header, err := os.ReadFile(windowsPrefix + "/include/seatkeeper.h")
	must(t, err)
	var flags []string
	for _, match := range regexp.MustCompile(`(?m)^SEATKEEPER_API [^(]*?(seatkeeper_\w+)\(`).FindAllSubmatch(header, -1) {
		flags = append(flags, "-Wl,--require-defined="+string(match[1]))
	}
	m.exampleWorksWith(append(flags, library)...)
}

// exampleWorksWith links the example with the given arguments, and runs it.
func (m *machine) exampleWorksWith(args ...string) {
	m.compileForWindows("linked.exe", append([]string{m.folder + "/example.c"}, args...)...)
	if out := m.run("start", "linked.exe"); strings.Count(out, "working") != 3 {
		m.t.Errorf("the example prints %q", out)
	}
}
