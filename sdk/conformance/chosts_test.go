package conformance_test

import (
	"bufio"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const cPrefix = packages + "/" + native

// cHostScenarios run the C library in programs that fork, load plug-ins, receive signals or have tight resource limits. Each
// scenario must release all of its seats.
var cHostScenarios = []struct {
	name     string
	repeated bool // whether to run the scenario as often as the -repeat flag says; false if it repeats itself
	run      func(m *machine)
}{
	{"a plug-in exports nothing of the library", false, pluginExportsOnlyItsOwn},
	{"a plug-in can be unloaded", true, pluginIsUnloaded},
	{"a plug-in runs next to another Go plug-in", true, pluginRunsNextToGo},
	{"a plug-in calls its own copy", true, pluginCallsItsOwnCopy},
	{"a C++ plug-in releases only its own seat", true, cppPluginsStayApart},
	{"the variables of Go programs are ignored", false, goVariablesAreIgnored},
	{"a signal releases the seats of all copies", true, signalReachesAllCopies},
	{"a host's handler is not mistaken for a copy", false, hostHandlerIsKept},
	{"the library's threads block the host's signals", true, threadsBlockSignals},
	{"the build checks its assumptions about the Go runtime", false, buildChecksTheRuntime},
	{"a POSIX timer reaches the host", true, succeeds("signals", "timer")},
	{"a signalfd reports every child", true, succeeds("signals", "children")},
	{"a profiler's handler runs only on the host's threads", true, succeeds("signals", "profiler")},
	{"blocked signals stay pending", true, succeeds("signals", "blocked")},
	{"an ignored SIGTERM changes nothing", true, succeeds("signals", "ignored")},
	{"standard descriptors are closed before the first session", true, succeeds("daemon", "before-open")},
	{"standard descriptors are closed before the first checkout", true, succeeds("daemon", "before-checkout")},
	{"standard descriptors are closed after the checkout", false, descriptorsAreClosedLater},
	{"the library prints nothing", true, libraryPrintsNothing},
	{"quick_exit releases the seats", true, succeeds("ending", "quick")},
	{"a host exits with its last thread", false, hostExitsWithItsLastThread},
	{"a host with several copies exits with its last thread", false, pluginHostExitsWithItsLastThread},
	{"SIGTERM ends a host whose main thread has exited", false, terminates("without-main")},
	{"SIGTERM ends a host whose wait it interrupts", false, terminates("interrupted")},
	{"SIGTERM ends a host whose library is stuck", false, terminates("stuck")},
	{"each session reads the environment", false, environmentIsReadAgain},
	{"Valgrind reports only the host's own errors", false, valgrindFindsTheHostsError},
	{"a resource limit gives a seat or an error", true, limitsNeverAbort},
	{"a forked child follows the parent's seat", true, childFollowsParent},
	{"a forked child notices sleep and pauses", false, childNoticesClockJumps},
	{"a forked child stops before the seat is free", true, childStopsBeforeCheckIn},
	{"a forked child follows renewals until the parent is killed", false, childOutlivesParent},
	{"a forked child follows the seat of a machine license", false, childFollowsMachineLicense},
	{"a stale handle is never valid", false, func(m *machine) { m.run("handles") }},
	{"a validity check neither locks nor waits", false, func(m *machine) { m.run("realtime") }},
	{"options select and share seats", false, optionsReachTheCluster},
	{"a program from the last release runs unchanged", false, releasedProgramRuns},
}

func TestCLibraryCopesWithForksSignalsPluginsAndResourceLimits(t *testing.T) {
	t.Parallel()
	// Child processes inherit ignored signals but not signal handlers, so installing a handler here restores the default signal
	// action in the test programs.
	for _, ending := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(ending) {
			signal.Notify(make(chan os.Signal, 1), ending)
		}
	}
	m := startHostNode(t, buildHosts(t))
	for _, scenario := range cHostScenarios {
		t.Run(scenario.name, func(t *testing.T) {
			m.t = t
			defer func() {
				if t.Failed() {
					m.removeLeftoverLeases()
				}
			}()
			for run := 0; run == 0 || scenario.repeated && run < *repeat; run++ {
				scenario.run(m)
				m.awaitLeases(0)
			}
		})
	}
}

// tool runs a build tool that must succeed, and returns its output.
func tool(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(out)
}

// buildHosts builds the C test programs in ../c/test/hosts, and three copies of the test plug-in named a.so, b.so and c.so.
func buildHosts(t *testing.T) (dir string) {
	dir = t.TempDir()
	prefix, err := filepath.Abs(cPrefix)
	must(t, err)
	tool(t, "cmake", "-S", "../c/test/hosts", "-B", dir, "-DCMAKE_PREFIX_PATH="+prefix)
	tool(t, "cmake", "--build", dir)
	for _, name := range []string{"a.so", "b.so", "c.so"} {
		tool(t, "cp", filepath.Join(dir, "libplugin.so"), filepath.Join(dir, name))
	}
	tool(t, "env", "CGO_ENABLED=1", "go", "build", "-C", "../c", "-buildmode=c-shared", "-buildvcs=false", "-o", filepath.Join(dir, "go.so"), "./test/hosts/goplugin")
	return dir
}

// startHostNode starts a single node, because a test program could not release its seats in time during a leader election.
// Leases of the features "steady" and "many" do not expire during the test, so their seats become free only when they are
// released.
func startHostNode(t *testing.T, dir string) *machine {
	m := &machine{folder: dir, cluster: &cluster{t: t}}
	acme := m.newVendor("acme")
	m = m.onNewNode(acme)
	m.VerifierKey = acme.key
	lasting := []string{"share: none", "borrow: 24h", "profile: lifespan 30m grace 30m"}
	m.issue(acme, "2020-01-01",
		entry("steady", "1", 100, "2099-06-30", lasting...),
		entry("many", "2", 100, "never", lasting...),
		entry("fleeting", "3", 1000, "never", "share: none", "profile: lifespan 6s grace 3s"),
		entry("job", "4", 1, "never", "share: vendor max 8"),
		entry("screen", "5", 1, "never", "share: display max 8"),
		entry("suite", "6", 1, "never", "variant: basic"),
		entry("suite", "7", 1, "never", "variant: pro", "#@attribute: cores=16", "#@attribute: formula=a=b"))
	return m
}

// removeLeftoverLeases revokes the leases that a failed scenario left behind, so that the next scenario does not fail too.
func (c *cluster) removeLeftoverLeases() {
	for _, l := range c.get("/v1/leases").Leases {
		cmd := exec.Command(binary, "kill", "--user", l.User)
		cmd.Env = environment(c.addrEnv())
		_ = cmd.Run() // can fail, because an earlier iteration may have revoked this user's leases
	}
}

// startHost starts a test program that responds to each line of input with one line of output.
func (m *machine) startHost(cmd *exec.Cmd) *driver {
	t := m.t
	var stderr strings.Builder
	cmd.Stderr = &stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		if _ = cmd.Wait(); t.Failed() {
			t.Logf("%s: %v\n%.2000s", filepath.Base(cmd.Path), cmd.ProcessState, stderr.String())
		}
	})
	return &driver{t: t, cmd: cmd, in: in, out: bufio.NewScanner(out)}
}
