package conformance_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// guide is a working directory in which the test runs the commands of the manual's vendor guide.
type guide struct {
	*machine
	root string
}

// TestExampleProgramsOfTheVendorGuideBuildAndRun builds the Python and C programs of the vendor guide with the guide's own commands, and runs them.
func TestExampleProgramsOfTheVendorGuideBuildAndRun(t *testing.T) {
	t.Parallel()
	for _, program := range []struct {
		name, section string
		blocks        int // how many command blocks of the manual's section are needed to build and run the program
	}{{"python", "### Python", 1}, {"pyinstaller", "### Python", 2}, {"c", "### C", 1}} {
		t.Run(program.name, func(t *testing.T) {
			if program.name == "pyinstaller" && *repository == "" {
				t.Skip("run make sdk-test-installs")
			}
			t.Parallel()
			g := followFirstSteps(t)
			var last string
			for _, block := range g.read("integrate/vendors.md", program.section)[:program.blocks] {
				lines := strings.Split(block, "\n")
				g.shell(strings.Join(lines[:len(lines)-1], "\n"))
				last = lines[len(lines)-1]
			}
			g.exercise(last)
			if program.name == "python" {
				g.subtest("trial", func(*machine) { g.offerTrial() })
				g.subtest("test with a cluster", func(*machine) { g.testWithCluster() })
				g.subtest("test with a machine license", func(*machine) { g.testWithMachineLicense() })
			}
		})
	}
	t.Run("key rotation follows the guide", func(t *testing.T) {
		g := followFirstSteps(t)
		g.shell(g.read("integrate/license-lifecycle.md", "## Rotate your key")[0])
	})
}

// offerTrial runs the guide's commands for a machine license without a network.
func (g *guide) offerTrial() {
	id := g.machineID("home")
	blocks := g.read("integrate/vendors.md", "## Trials and single users")
	home := "HOME=" + g.t.TempDir()
	out, err := g.offline(g.bash(strings.Join(blocks, "\n"), home), id).CombinedOutput()
	want := regexp.MustCompile(`(?s)^no license: .*` + g.requestMachineCode(id) + `.*\nlicensed to Ann Miller until 2`)
	if err != nil || !want.Match(out) {
		g.t.Fatalf("the program must print its machine's code, and then run: %v\n%s", err, out)
	}

	for name, script := range map[string]string{
		"from another directory": `cd / && "$OLDPWD/venv/bin/python" "$OLDPWD/sketch.py"`,
		// The added line opens a second window while the first has its seat.
		"with two windows": `sed -E '/with seatkeeper.checkout/{p;s/with (.*) as seat:/    second = \1/}' sketch.py >windows.py
			grep -q 'second = ' windows.py
			venv/bin/python windows.py`,
	} {
		out, err := g.offline(g.bash(script, home), id).CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), "licensed to Ann Miller") {
			g.t.Errorf("the program must run %s: %v\n%s", name, err, out)
		}
	}
}

// testWithCluster runs a vendor's test under the guide's script, on a machine that has only a loopback interface and no ID.
func (g *guide) testWithCluster() {
	g.read("integrate/vendors.md", "## 3. Sign a license") // restores order.txt
	g.read("integrate/vendors.md", "## Test in any language")
	const test = `venv/bin/python -u draw.py 2>&1 | {
		head -n 1
		seatkeeper leases -o json | grep grace_ms
		seatkeeper kill --user root --yes
		cat
	}
	exit 7`
	const script = `ip link set lo up
		bash with-cluster.sh bash -c "$TEST" || echo "exit code $?"
		ss --listening --tcp --no-header`
	out, err := g.offline(g.bash(script, "TEST="+test), noMachineID).CombinedOutput()
	want := regexp.MustCompile(`(?s)licensed to Janée.*?"grace_ms": 3000,.*?saved your work\nno license.*?exit code 7\n$`)
	if err != nil || !want.Match(out) {
		g.t.Fatalf("the script must provide a short lease, pass on the test's exit code and stop its cluster: %v\n%s", err, out)
	}
}

// testWithMachineLicense runs the guide's commands on a machine that has no network and no installed license.
func (g *guide) testWithMachineLicense() {
	script := g.read("integrate/vendors.md", "## Test in any language")[0]
	out, err := g.offline(g.bash(script, "HOME="+g.t.TempDir()), g.machineID("build server")).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "licensed to Ann Miller") {
		g.t.Fatalf("the program must accept the test's license: %v\n%s", err, out)
	}
}

// followFirstSteps creates the signing key and the license as the vendor guide describes. A node on a free port replaces the
// guide's test cluster.
func followFirstSteps(t *testing.T) *guide {
	root, err := filepath.Abs("../..")
	must(t, err)
	g := &guide{&machine{folder: t.TempDir(), cluster: &cluster{t: t}}, root}
	g.shell(g.read("integrate/vendors.md", "## 1. Create a signing key")[0])
	key, err := os.ReadFile(filepath.Join(g.folder, "acme.verifier.key"))
	must(t, err)
	g.machine = g.onNewNode(vendor{key: strings.TrimSpace(string(key))})
	g.shell(g.read("integrate/vendors.md", "## 2. Start a test cluster")[1])
	sign := g.read("integrate/vendors.md", "## 3. Sign a license")[0]
	// With a short lease, the test need not wait for minutes until a seat is lost.
	g.shell("echo 'profile: lifespan 6s grace 3s' >>order.txt\n" + sign)
	return g
}

// read writes the files that a section of the manual shows, and returns the section's blocks of commands.
func (g *guide) read(page, heading string) (commands []string) {
	text, err := os.ReadFile(filepath.Join(g.root, "docs", page))
	must(g.t, err)
	_, section, found := strings.Cut(string(text), "\n"+heading+"\n")
	if !found {
		g.t.Fatalf("%s has no heading %q", page, heading)
	}
	section, _, _ = strings.Cut(section, "\n##")
	for _, block := range regexp.MustCompile("(?s)(?:Write `([^`]+)`[^\n]*\n\n)?```\\w+\n(.*?)\n```").FindAllStringSubmatch(section, -1) {
		if file := block[1]; file != "" {
			must(g.t, os.WriteFile(filepath.Join(g.folder, file), []byte(block[2]+"\n"), 0o600))
		} else {
			commands = append(commands, block[2])
		}
	}
	return commands
}

func (g *guide) bash(script string, settings ...string) *exec.Cmd {
	script = strings.NewReplacer("/path/to/seatkeeper", strconv.Quote(g.root), "linux-amd64", native).Replace(script)
	path := "PATH=" + filepath.Join(g.root, "bin") + ":" + os.Getenv("PATH")
	cmd := g.program("", append(settings, path, "PYTHONUTF8=1")...)
	cmd.Path, cmd.Args = "/bin/bash", []string{"bash", "-e", "-c", script}
	return cmd
}

func (g *guide) shell(script string) {
	g.t.Helper()
	if out, err := g.bash(script).CombinedOutput(); err != nil {
		g.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
}

// exercise runs an example program with the command from the vendor guide, but substitutes the test's own server address.
func (g *guide) exercise(command string) {
	const greeting = "licensed to Janée & Söhne"
	run := func(address string) *exec.Cmd {
		cmd := g.bash("exec env "+strings.Replace(command, "127.0.0.1:7800", address, 1)+" 2>&1", "SEATKEEPER_ADDR=")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // uses a process group, because a PyInstaller program forks
		return cmd
	}
	program := g.startHost(run(g.Addresses[0]))
	program.expectResponse(greeting)
	g.awaitLeases(1)
	program.killWith(syscall.SIGTERM)
	if leases := g.get("/v1/leases").Leases; len(leases) > 0 {
		g.t.Fatalf("the program has not released its seat: %v", leases)
	}

	program = g.startHost(run(g.Addresses[0]))
	program.expectResponse(greeting)
	group := -program.cmd.Process.Pid
	must(g.t, syscall.Kill(group, syscall.SIGSTOP))
	g.awaitLeases(0)
	// The booking keeps the seat lost until the program has noticed. Otherwise the seat can return between two of its checks.
	g.command("booking", "create", "other", "draw=10", "--for", "1h")
	must(g.t, syscall.Kill(group, syscall.SIGCONT))
	program.expectResponse("saved your work")
	g.awaitQueue(1)
	g.command("booking", "cancel", "other")
	program.expectResponse("the seat is back")

	g.command("kill", "--user", g.get("/v1/leases").Leases[0].User)
	program.expectResponse("saved your work")
	program.expectResponse("no license")
	if _ = program.cmd.Wait(); program.cmd.ProcessState.ExitCode() != 1 {
		g.t.Fatalf("after the loss of its seat: %v", program.cmd.ProcessState)
	}

	// Forge a license for a second cluster: sign order.txt with a new key that has the real vendor's name.
	forger := g.newVendor("acme")
	forged := &guide{g.onNewNode(forger), g.root}
	forged.shell("seatkeeper license sign order.txt --out forged.lic --key " + strconv.Quote(forger.signerFile) + "\nseatkeeper license apply forged.lic")
	out, err := run(forged.Addresses[0]).Output()
	if lines := strings.Split(string(out), "\n"); err == nil || slices.Contains(lines, greeting) || !strings.Contains(lines[0], "sign") {
		g.t.Fatalf("the program must reject the signature of a forged license: %v\n%s", err, out)
	}
}
