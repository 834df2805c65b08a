package conformance_test

import (
	"flag"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/proxytest"
)

const native = runtime.GOOS + "-" + runtime.GOARCH

var platforms = flag.String("platforms", native, "the platforms whose libraries were built")

type language struct {
	name, platform      string
	emulator            string   // the emulator that runs a C test program built for another platform
	allowsNUL           bool     // the language's strings can contain NUL bytes
	hasStrainCommand    bool     // its driver implements "strain"
	hasInterruptCommand bool     // its driver implements "interrupt"
	bundlesLibrary      bool     // the language's package contains and loads libseatkeeper
	ownTests            []string // language-specific test programs that install.sh builds
}

var wine = language{name: "wine", platform: "windows-amd64", emulator: "wine"}

var languages = []language{
	wine,
	{name: "dotnet", platform: native, allowsNUL: true, hasStrainCommand: true, hasInterruptCommand: true, bundlesLibrary: true},
	{name: "java", platform: native, allowsNUL: true, hasStrainCommand: true, hasInterruptCommand: true, bundlesLibrary: true},
	{name: "node", platform: native, allowsNUL: true, hasStrainCommand: true, hasInterruptCommand: true, bundlesLibrary: true},
	{name: "python", platform: native, allowsNUL: true, hasInterruptCommand: true, bundlesLibrary: true, ownTests: []string{"test_package"}},
	{name: "c", platform: native, ownTests: []string{"library_test", "footprint"}},
	{name: "cpp", platform: native, allowsNUL: true},
	{name: "qemu", platform: "linux-arm64", emulator: "qemu-aarch64"},
}

func (l language) skipUnlessRunnable(t *testing.T) {
	if _, err := exec.LookPath(l.emulator); l.emulator != "" && (err != nil || l.platform == native || !strings.Contains(*platforms, l.platform)) {
		t.Skipf("%s is NOT emulated: that needs its cross compiler and %s", l.platform, l.emulator)
	}
}

func exampleWorks(m *machine) {
	if out := m.run("example"); strings.Count(out, "working") != 3 {
		m.t.Fatalf("the example prints %q", out)
	}
}

// A customer can create a key with the vendor's name, and sign a license with it.
func exampleRejectsForgedLicense(m *machine) {
	forger := m.newVendor("acme")
	m = m.onNewNode(forger)
	m.issue(forger, "2020-01-01", entry("cad", "1", 1, "never"))
	if out, err := m.program("example").CombinedOutput(); err == nil || !strings.Contains(string(out), "no license") {
		m.t.Fatalf("the example prints %q, %v", out, err)
	}
}

// scenarios lists the SDK conformance scenarios, which run in order for each language. Each must release all of its seats.
var scenarios = []struct {
	name string
	run  func(m *machine)
}{
	{"the example works", exampleWorks},
	{"the example rejects a forged license", exampleRejectsForgedLicense},
	{"the bundled library wins over one on the search path", bundledLibraryWins},
	{"a noexec cache directory is explained", noexecIsExplained},
	{"workers release their seats", workersReleaseSeats},
	{"a killed process gets the same seat and token", func(m *machine) {
		d := m.start()
		d.do("take draw")
		before := m.wantShowOutput("draw", false)
		d.killWith(syscall.SIGKILL)
		d = m.start()
		d.do("take draw")
		d.expect("show draw", before)
		d.exit()
	}},
	{"a job that follows a crashed one is charged for its own time", nextJobIsChargedAsItself},
	{"a seat becomes invalid before the cluster frees it, and is recovered", seatsOutlastOutages},
	{"a requeued seat comes back from the queue, but only with reacquire", requeuedSeatComesBack},
	{"the proxy option reaches a server that has no direct route", func(m *machine) {
		away := unreachableServerEnv(m.t)
		routes := map[string]string{strings.TrimPrefix(away, "SEATKEEPER_ADDR="): m.Addresses[0]}
		for _, address := range m.Addresses {
			routes[address] = address
		}
		d := m.startWith(sessionOptions{key: m.VerifierKey, proxy: proxytest.Start(m.t, routes).Authorized()}, away, "SEATKEEPER_PROXY=none")
		d.do("take draw")
		d.expect("show draw", m.wantShowOutput("draw", false))
		d.exit()
	}},
	{"a borrowed seat works without network", func(m *machine) {
		d := m.start()
		d.do("take draw", "borrow draw")
		borrowed := m.wantShowOutput("draw", true)
		d.expect("show draw", borrowed)
		d.exit()
		d = m.start(unreachableServerEnv(m.t))
		d.do("take draw")
		d.expect("show draw", borrowed)
		d.expect("take plot", "unreachable") // the test log shows how long the SDK took to give up
		d.exit()
		d = m.start()
		d.do("take draw", "renew draw", "return draw")
		d.expect("show draw", "closed")
		d.exit()
	}},
	{"a machine license works without a server", machineLicenseWorks},
	{"a paid seat survives trials, purchases and trouble with its files", paidSeatsKeepWorking},
	{"a server with a forged license is refused", func(m *machine) {
		// This new vendor key is a forgery: it has the same name as the key that the server trusts.
		d := m.startWith(sessionOptions{key: m.newVendor("acme").key})
		d.expect("take draw", "not_genuine")
		d.exit()
	}},
	{"two vendors share a cluster", twoVendors},
	{"a connection string connects a workstation to a secured cluster", oneStringConnects},
	{"an open program follows what its user does", programFollowsItsUser},
	{"denials have reasons, and waiting can be canceled", func(m *machine) {
		other := filepath.Join(m.t.TempDir(), "other")
		m.command("checkout", "single", "--state", other)
		d := m.start()
		d.do("take draw")
		d.expect("take single", "no_seats")
		d.expect("take nothing", "no_feature")
		if m.allowsNUL {
			d.expect("take plot\x00ter", "invalid")
		}
		d.send("cancel single")
		m.awaitWaitingRequest()
		d.do("now")
		m.awaitQueue(0)
		d.send("queue single")
		m.awaitQueue(1)
		m.command("checkin", "--state", other)
		d.expectResponse("ok")
		d.do("checkin single")
		d.expect("valid single", "false")
		m.awaitLeases(1)
		d.exit()
	}},
	{"a job's program finds the booked seat", func(m *machine) {
		m.command("booking", "create", "job-1", "single", "--for", "1h")
		d := m.start("SEATKEEPER_BOOKING=job-without-one")
		d.do("take draw")
		d.expect("take single", "no_seats")
		d.exit()
		d = m.start("SEATKEEPER_BOOKING=job-1")
		d.do("take single", "take draw")
		d.exit()
		m.command("booking", "cancel", "job-1")
	}},
	{"the program is notified when its seat is revoked", func(m *machine) {
		d := m.start()
		d.do("take draw")
		if m.hasStrainCommand {
			d.do("strain draw")
		}
		d.send("lose draw")
		m.command("kill", "--user", "Zoë 李")
		d.expectResponse("ok")
		d.expect("show draw", "removed_by_admin")
		d.expect("renew draw", "removed_by_admin")
		d.exit()
	}},
	{"a termination signal releases the seats", func(m *machine) {
		if m.emulator == "wine" {
			m.t.Skip("Windows has no such signals")
		}
		for _, ending := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP} {
			d := m.start()
			d.do("take draw")
			d.send("lose draw")
			d.killWith(ending)
			m.awaitLeases(0)
		}
	}},
	{"SIGTERM releases the seats with every runtime, unless the program cancels it", dotnetHandlesSIGTERM},
	{"a missing library is an ordinary error", dotnetReportsAMissingLibrary},
	{"the language's own tests pass", func(m *machine) {
		for _, name := range m.ownTests {
			m.t.Log(name, "\n", m.run(name))
		}
	}},
	{"two seats survive the loss of the leader", func(m *machine) {
		d := m.start()
		d.do("take draw", "take plot")
		draw, plot := m.wantShowOutput("draw", false), m.wantShowOutput("plot", false)
		m.killLeader()
		m.awaitLeases(2)
		d.awaitHeartbeat("draw")
		d.do("renew plot")
		d.expect("show draw", draw)
		d.expect("show plot", plot)
		d.exit()
	}},
}

func TestEverySDKPassesTheConformanceScenarios(t *testing.T) {
	// Child processes inherit ignored signals, as under nohup, but not signal handlers. Installing a handler here therefore
	// restores the default signal action in the SDK test programs.
	for _, ending := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		if signal.Ignored(ending) {
			signal.Notify(make(chan os.Signal, 1), ending)
		}
	}
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			l.skipUnlessRunnable(t)
			t.Parallel()
			m := &machine{language: l, folder: install(t, l), cluster: startCluster(t)}
			for _, step := range scenarios {
				if !m.subtest(step.name, func(m *machine) { step.run(m); m.awaitLeases(0) }) {
					return
				}
			}
		})
	}
}
