package conformance_test

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

var repeat = flag.Int("repeat", 2, "how many times to run each host scenario")

// hostScenarios lists the arguments of each language's "workers" program. The program ends threads or processes that
// use seats. It must exit successfully, and it must leave no lease and no queue entry behind.
var hostScenarios = map[string][]string{
	"node": {"churn", "holders", "queued", "stalled", "signaled"},
	"python": {
		"fork pool_join", "fork pool_terminate", "fork executor", "fork process", "fork inherited",
		"forkserver pool_join", "forkserver pool_terminate", "forkserver executor", "forkserver process",
		"spawn pool_join", "spawn pool_terminate", "spawn executor", "spawn process",
	},
}

func workersReleaseSeats(m *machine) {
	if hostScenarios[m.name] == nil {
		m.t.Skip("the language has no scenarios with workers")
	}
	// A single node has no leader elections, during which a worker could not release its seats in time.
	acme := m.newVendor("acme")
	m = m.onNewNode(acme)
	terms := []string{"share: none", "profile: lifespan 6s grace 30m"}
	m.issue(acme, "2020-01-01", entry("many", "1", 100, "never", terms...), entry("single", "2", 1, "never", terms...))
	for _, scenario := range hostScenarios[m.name] {
		passed := m.subtest(scenario, func(m *machine) {
			for range *repeat {
				m.run("workers", strings.Fields(scenario)...)
				if scenario == "stalled" { // in this scenario, the worker cannot reach the cluster to release its seat
					m.command("kill", "--user", "stalled")
				}
				m.awaitQueue(0)
				m.awaitLeases(0)
			}
		})
		if !passed {
			return // the seats that the failed scenario leaked would make the remaining scenarios fail
		}
	}
}

// bundledLibraryWins checks that an SDK package loads its own libseatkeeper, even if an unrelated library with the same file
// name is on the search path.
func bundledLibraryWins(m *machine) {
	if !m.bundlesLibrary {
		m.t.Skip("the program's own link options select the library")
	}
	directory := m.t.TempDir()
	libraries, err := filepath.Glob(filepath.Join(packages, native, "lib", "libseatkeeper.so*"))
	must(m.t, err)
	if len(libraries) == 0 {
		m.t.Fatal("the C package has no shared library")
	}
	for _, library := range libraries {
		cc := exec.Command("cc", "-shared", "-x", "c", "-o", filepath.Join(directory, filepath.Base(library)), "-")
		cc.Stdin, cc.Stderr = strings.NewReader("int unrelated;"), m.t.Output()
		must(m.t, cc.Run())
	}
	d := m.start("LD_LIBRARY_PATH=" + directory)
	d.do("take draw")
	d.exit()
}

// noexecIsExplained checks the error message of a Java program whose cache directory is a noexec file system. The program runs
// in a private mount namespace.
func noexecIsExplained(m *machine) {
	if m.name != "java" {
		m.t.Skip("only Java extracts its library")
	}
	if out, err := exec.Command("unshare", "--map-root-user", "--mount", "true").CombinedOutput(); err != nil {
		m.t.Skipf("noexec is NOT tested, because unshare failed: %v: %s", err, out)
	}
	cache := m.t.TempDir()
	script := "#!/bin/sh\nexec unshare --map-root-user --mount sh -c 'mount -t tmpfs -o noexec none \"$XDG_CACHE_HOME\" && exec ./example'\n"
	must(m.t, os.WriteFile(filepath.Join(m.folder, "noexec"), []byte(script), 0o700))
	run := func(settings ...string) (string, error) {
		cmd := m.program("noexec", append(settings, "XDG_CACHE_HOME="+cache)...)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := run(); err == nil || !strings.Contains(out, "-Djna.tmpdir=") {
		m.t.Fatalf("the example must fail and name the property: %v\n%s", err, out)
	}
	extracted := m.t.TempDir()
	if out, err := run("JAVA_TOOL_OPTIONS=-Djna.tmpdir=" + extracted); err != nil {
		m.t.Fatalf("the example fails with the property set: %v\n%s", err, out)
	}
	if left, err := os.ReadDir(extracted); err != nil || len(left) > 0 {
		m.t.Fatalf("the extracted libraries were not deleted: %v, %v", left, err)
	}
}
