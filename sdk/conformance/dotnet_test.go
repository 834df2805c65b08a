package conformance_test

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

var dotnet10 = flag.String("dotnet10", "", "the directory of a dotnet command that has only the .NET 10 runtime")

// dotnetHandlesSIGTERM runs the driver with the SDK's own runtime, and with .NET 10, which does not raise ProcessExit on SIGTERM.
func dotnetHandlesSIGTERM(m *machine) {
	if m.name != "dotnet" {
		m.t.Skip("only .NET has several runtimes")
	}
	m.subtest("default runtime", func(m *machine) { terminateDotnet(m, "PATH="+os.Getenv("PATH")) })
	m.subtest(".NET 10", func(m *machine) {
		if *dotnet10 == "" {
			m.t.Skip("run make sdk-test")
		}
		path := "PATH=" + *dotnet10 + ":" + os.Getenv("PATH")
		d := m.start(path)
		d.expect("runtime major", "10")
		d.exit()
		terminateDotnet(m, path)
	})
}

func terminateDotnet(m *machine, path string) {
	for _, commands := range [][]string{{"take draw"}, {"take draw", "sigterm observe"}} {
		d := m.start(path)
		d.do(commands...)
		d.killWith(syscall.SIGTERM)
		m.awaitLeases(0)
	}

	survive := func(d *driver) {
		must(m.t, d.cmd.Process.Signal(syscall.SIGTERM))
		d.expectResponse("canceled")
		d.do("renew draw")
		m.awaitLeases(1)
		d.exit()
		m.awaitLeases(0)
	}
	early := m.start(path, "CANCEL_SIGTERM=before the first session")
	early.do("take draw")
	survive(early)
	late := m.start(path)
	late.do("take draw", "sigterm cancel")
	survive(late)
}

func dotnetReportsAMissingLibrary(m *machine) {
	if m.name != "dotnet" {
		m.t.Skip("the other languages have tests of their own")
	}
	program := m.t.TempDir()
	for _, name := range []string{"Driver.dll", "Driver.runtimeconfig.json", "Seatkeeper.dll"} {
		tool(m.t, "cp", filepath.Join(m.folder, "built", name), program)
	}

	out, err := exec.CommandContext(m.t.Context(), "dotnet", filepath.Join(program, "Driver.dll"), "load").CombinedOutput()
	const want = "system DllNotFoundException: cannot load the native library"
	if err != nil || strings.Count(string(out), want) != 3 || !strings.Contains(string(out), "DOTNET_BUNDLE_EXTRACT_BASE_DIR") {
		m.t.Fatalf("each of three calls must report %q with advice: %v\n%s", want, err, out)
	}
}
