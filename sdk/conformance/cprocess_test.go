package conformance_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

// succeeds returns a scenario in which the C test program "host" must exit with status 0.
func succeeds(host, scenario string) func(m *machine) {
	return func(m *machine) { m.run(host, scenario) }
}

// startScenario starts the C test program "host" with the name of a scenario as its argument.
func (m *machine) startScenario(host, scenario string) *driver {
	cmd := m.program(host)
	cmd.Args = append(cmd.Args, scenario)
	return m.startHost(cmd)
}

// together starts a batch of test programs, one for each repetition, before it finishes any of them. Programs that have to wait
// therefore wait concurrently.
func together(start func() *driver, finish func(host *driver)) {
	const batch = 10 // limits how many test programs run at once, so that they do not run out of seats
	for left := *repeat; left > 0; left -= batch {
		var hosts []*driver
		for range min(left, batch) {
			hosts = append(hosts, start())
		}
		for _, host := range hosts {
			finish(host)
		}
	}
}

func threadsBlockSignals(m *machine) {
	// exempt is the mask of signals that the C library's threads need not block: SIGKILL and SIGSTOP, signals raised by faults,
	// and the two internal signals that glibc sends to single threads.
	var exempt uint64
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP,
		syscall.SIGILL, syscall.SIGTRAP, syscall.SIGBUS, syscall.SIGFPE, syscall.SIGSEGV, 32, 33} {
		exempt |= 1 << (signal - 1)
	}
	host := m.startHost(m.program("loader", "GODEBUG=asyncpreemptoff=0"))
	host.do("local ./a.so", "start ./a.so", "local ./b.so", "start ./b.so")
	pid := strconv.Itoa(host.cmd.Process.Pid)
	threads, err := os.ReadDir(filepath.Join("/proc", pid, "task"))
	must(m.t, err)
	if len(threads) < 1+2*12 {
		m.t.Fatalf("the host has %d threads, want its own and 12 for each copy of the library", len(threads))
	}
	for _, thread := range threads {
		status, err := os.ReadFile(filepath.Join("/proc", pid, "task", thread.Name(), "status"))
		must(m.t, err)
		_, field, _ := strings.Cut(string(status), "SigBlk:")
		var blocked uint64
		_, err = fmt.Sscanf(field, "%x", &blocked)
		must(m.t, err)
		if thread.Name() == pid && blocked != 0 {
			m.t.Errorf("the host's own thread blocks the signals %v", signalsIn(blocked))
		}
		if open := ^(blocked | exempt); thread.Name() != pid && open != 0 {
			m.t.Errorf("thread %s can receive the signals %v", thread.Name(), signalsIn(open))
		}
	}
	host.exit()
}

func signalsIn(mask uint64) (numbers []int) {
	for bit := range 64 {
		if mask>>bit&1 == 1 {
			numbers = append(numbers, bit+1)
		}
	}
	return numbers
}

func descriptorsAreClosedLater(m *machine) {
	together(func() *driver { return m.startScenario("daemon", "after-checkout") }, (*driver).exit)
}

// The C library wraps the Go SDK, which logs a warning if a cluster seems to have been rolled back. The C library must not
// print that warning.
func libraryPrintsNothing(m *machine) {
	run := func(option string) (string, error) {
		cmd := m.program("daemon", "KEY_OPTION=vendor_key="+m.VerifierKey, "OPTION="+option)
		cmd.Args = append(cmd.Args, "verifying")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	_, err := run("refuse_forked=true")
	must(m.t, err)
	file := filepath.Join(m.folder, "marks")
	marks, err := os.ReadFile(file)
	must(m.t, err)
	must(m.t, os.WriteFile(file, regexp.MustCompile(`(?i)("index":"?)`).ReplaceAll(marks, []byte("${1}999")), 0o600))
	if out, _ := run("refuse_forked=true"); !strings.Contains(out, "earlier state") {
		m.t.Fatalf("the library does not notice the rollback: %q", out)
	}
	if out, err := run("refuse_forked=false"); err != nil || out != "" {
		m.t.Errorf("the host must succeed without output: %v: %s", err, out)
	}
	must(m.t, os.Remove(file))
}

func hostExitsWithItsLastThread(m *machine) {
	together(func() *driver { return m.startScenario("ending", "last-thread") }, func(host *driver) {
		host.expectResponse("finished")
		host.exit()
	})
}

func pluginHostExitsWithItsLastThread(m *machine) {
	together(func() *driver {
		host := m.startHost(m.program("loader"))
		host.do("local ./a.so", "local ./b.so", "local ./c.so", "start ./a.so", "start ./b.so", "start ./c.so")
		host.send("exit thread")
		return host
	}, (*driver).exit)
}

// terminates returns a scenario in which SIGTERM must terminate a C test program.
func terminates(scenario string) func(m *machine) {
	return func(m *machine) {
		together(func() *driver {
			host := m.startScenario("ending", scenario)
			host.expectResponse("ok")
			must(m.t, host.cmd.Process.Signal(syscall.SIGTERM))
			return host
		}, func(host *driver) { host.awaitKilledBy(syscall.SIGTERM) })
	}
}

// buildChecksTheRuntime tests check-runtime.sh, which must stop the build if the internals of the Go runtime have changed. It
// gives the script an archive or a source file that differs from the current runtime.
func buildChecksTheRuntime(m *machine) {
	t, dir := m.t, m.t.TempDir()
	_, arch, _ := strings.Cut(native, "-")
	built := filepath.Join(packages+"-build", native, "go.a")
	check := func(archive, tested string, settings ...string) (string, error) {
		cmd := exec.Command("../c/check-runtime.sh", archive, arch, tested, "sigaction")
		cmd.Env = environment(settings...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := check(built, "go1.1"); err != nil || !strings.Contains(out, "was tested with go1.1,") {
		t.Errorf("an untested version must get a warning: %v: %s", err, out)
	}
	for _, symbol := range []string{"runtime.sigtable", "sigaction", "_rt0_" + arch + "_linux_lib"} {
		changed := filepath.Join(dir, "go.a")
		tool(t, "objcopy", "--redefine-sym", symbol+"=renamed", built, changed)
		if out, err := check(changed, "go1.1"); err == nil || !strings.Contains(out, symbol) {
			t.Errorf("a runtime without %s must fail the check: %v: %s", symbol, err, out)
		}
	}
	const file = "src/runtime/signal_unix.go"
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(tool(t, "go", "env", "GOROOT")), file))
	must(t, err)
	must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o700))
	for _, text := range []string{"flags int32", "flags&_SigUnblock"} {
		must(t, os.WriteFile(filepath.Join(dir, file), []byte(strings.ReplaceAll(string(source), text, "changed")), 0o600))
		if out, err := check(built, "go1.1", "GOROOT="+dir); err == nil || !strings.Contains(out, "cannot build libseatkeeper") {
			t.Errorf("a runtime without %q must fail the check: %v: %s", text, err, out)
		}
	}
}
