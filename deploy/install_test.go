//go:build linux

package deploy_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// nextSteps matches the instructions that the package prints after installation, and captures the command of the first step.
var nextSteps = regexp.MustCompile(`To create a cluster, run: ([^\r\n]+)`)

// manualConfigCommand writes the configuration of a node without TLS.
const manualConfigCommand = `cd /etc/seatkeeper && seatkeeper config init seatkeeper.yaml &&
	sed -i 's/^insecure: false/insecure: true/' seatkeeper.yaml && chown seatkeeper: seatkeeper.yaml`

func TestPackagePrintsAWorkingSetupCommandAfterInstallation(t *testing.T) {
	m := newMachine(t)
	said := m.install(findPackage(t, "seatkeeper_*_"+strings.TrimSpace(m.run("dpkg", "--print-architecture"))+".deb"))
	hint := nextSteps.FindStringSubmatch(said)
	if hint == nil {
		t.Fatalf("the package does not print the next steps:\n%s", said)
	}
	port := threeFreePorts(t)
	// The machine does not run systemd, so the test starts the service as its unit would.
	if out := m.run("sh", "-c", fmt.Sprint(hint[1], " --advertise 127.0.0.1 --port ", port)); !strings.Contains(out, "seatkeeper server --config") {
		t.Errorf("the command does not say how to start the node:\n%s", out)
	}
	node := m.startService()
	m.run("seatkeeper", "token", "list", "--config", "/etc/seatkeeper/admin.yaml")
	node.stop()
}

// This test covers the whole lifecycle of the package on a machine that has only Debian's required packages. The
// package is installed with that machine's dpkg, configured manually, started as its systemd unit specifies, upgraded
// while the node runs, removed, reinstalled and purged.
func TestDebianPackageLifecyclePreservesConfigAndData(t *testing.T) {
	m := newMachine(t)
	before := m.files()
	deb := findPackage(t, "seatkeeper_*_"+strings.TrimSpace(m.run("dpkg", "--print-architecture"))+".deb")
	m.install(deb)
	m.checkInstalled(t)
	m.checkUsersAndUnits(t)
	m.checkLinksCompletionAndManPages(t)

	m.run("sh", "-c", manualConfigCommand)
	api := m.assignFreePorts(t)
	if got := m.modeAndOwner("/etc/seatkeeper/seatkeeper.yaml"); got != "600 seatkeeper:seatkeeper" {
		t.Errorf("the config is %s", got)
	}
	m.as("seatkeeper", "seatkeeper", "config", "validate", "/etc/seatkeeper/seatkeeper.yaml")
	node := m.startService()
	identity := m.identity(api)
	if out := m.as("nobody", "/usr/lib/seatkeeper/bin/lmstat", "-a", "-c", strings.Split(api, ":")[1]+"@127.0.0.1"); !strings.Contains(out, "license server UP") {
		t.Errorf("lmstat says\n%s", out)
	}

	config := m.read("etc/seatkeeper/seatkeeper.yaml")
	later := strings.TrimSpace(string(member(t, deb, ""))) + "+later"
	if again := m.install(withVersion(t, deb, later)); nextSteps.MatchString(again) {
		t.Errorf("an upgrade prints the setup steps although a configuration exists:\n%s", again)
	}
	m.checkInstalled(t)
	if version := m.run("dpkg-query", "-W", "-f", "${Version}", "seatkeeper"); !strings.HasSuffix(version, "+later") {
		t.Errorf("version %s is installed", version)
	}
	node.waitReady() // the old version keeps running until the operator restarts it
	m.checkConfigUnchanged(t, config)
	node.stop()
	m.startService().stop()

	data := "/var/lib/seatkeeper"
	for _, end := range []string{"--remove", "--purge"} {
		m.run("dpkg", end, "seatkeeper")
		if m.modeAndOwner("/usr/bin/seatkeeper") != "" || m.modeAndOwner("/usr/lib/systemd/system/seatkeeper.service") != "" {
			t.Errorf("the program is still installed after %s", end)
		}
		m.checkConfigUnchanged(t, config)
		if m.modeAndOwner(data) != "700 seatkeeper:seatkeeper" {
			t.Errorf("after %s the data is %q", end, m.modeAndOwner(data))
		}
		if left := m.leftoverFiles(before); left != nil {
			t.Errorf("%s leaves %v", end, left)
		}
		m.install(deb)
		node := m.startService()
		if now := m.identity(api); now != identity {
			t.Errorf("after %s and another install the node is %s, was %s", end, now, identity)
		}
		node.stop()
	}
}

// checkInstalled checks that dpkg reports no problems, and that the installed files match the package.
func (m *machine) checkInstalled(t *testing.T) {
	t.Helper()
	if status := m.run("dpkg-query", "-W", "-f", "${Status}", "seatkeeper"); status != "install ok installed" {
		t.Errorf("dpkg says %q", status)
	}
	if out := m.run("dpkg", "--audit"); out != "" {
		t.Errorf("dpkg complains:\n%s", out)
	}
	if out := m.run("dpkg", "--verify", "seatkeeper"); out != "" {
		t.Errorf("files are not what the package holds:\n%s", out)
	}
	if conffiles := m.run("dpkg-query", "-W", "-f", "${Conffiles}", "seatkeeper"); strings.TrimSpace(conffiles) != "" {
		t.Errorf("the package owns files that are the operator's: %s", conffiles)
	}
}

func (m *machine) checkUsersAndUnits(t *testing.T) {
	t.Helper()
	for _, unit := range []string{"system/seatkeeper.service", "system/seatkeeper-agent.service", "user/seatkeeper-agent.service"} {
		programs := regexp.MustCompile(`(?m)^Exec[A-Za-z]+=(\S+)`).FindAllStringSubmatch(m.read("usr/lib/systemd/"+unit), -1)
		for _, p := range programs {
			if m.modeAndOwner(p[1]) == "" {
				t.Errorf("%s runs %s, which a minimal system does not have", unit, p[1])
			}
		}
		if len(programs) < 2 {
			t.Errorf("%s runs %v", unit, programs)
		}
	}
	if got := m.modeAndOwner("/etc/seatkeeper"); got != "750 root:seatkeeper" {
		t.Errorf("/etc/seatkeeper is %s", got)
	}
	for unit, name := range map[string]string{"seatkeeper.service": "seatkeeper", "seatkeeper-agent.service": "seatkeeper-agent"} {
		u := m.unit(unit)
		if u["User"] != name || u["Group"] != name || u["StateDirectory"] != name {
			t.Errorf("%s runs as %s:%s with %s", unit, u["User"], u["Group"], u["StateDirectory"])
		}
		a := m.user(name)
		if a.uid == 0 || a.uid >= 1000 || a.shell != "/usr/sbin/nologin" || a.home != "/var/lib/"+name {
			t.Errorf("%s: %+v", name, a)
		}
		if group := fmt.Sprintf("\n%s:x:%d:", name, a.gid); !strings.Contains(m.read("etc/group"), group) {
			t.Errorf("%s has no group of its own", name)
		}
		if shadow := regexp.MustCompile(`(?m)^` + name + `:([^:]*):`).FindStringSubmatch(m.read("etc/shadow")); shadow == nil || !strings.HasPrefix(shadow[1], "!") {
			t.Errorf("%s could log in: %v", name, shadow)
		}
	}
}

// checkLinksCompletionAndManPages checks the lmutil symbolic link, the bash completion and the man pages.
func (m *machine) checkLinksCompletionAndManPages(t *testing.T) {
	t.Helper()
	if out := m.as("nobody", "/usr/lib/seatkeeper/bin/lmutil", "lmver"); !strings.HasPrefix(out, "lmver - ") {
		t.Errorf("lmutil lmver says %q", out)
	}
	complete := `set -e
. /usr/share/bash-completion/completions/seatkeeper
complete -p seatkeeper
words=$(seatkeeper __complete sta 2>/dev/null)
case $words in status*) ;; *) echo "sta is completed to $words"; exit 1 ;; esac`
	if out := m.as("nobody", "bash", "-c", complete); !strings.Contains(out, "-F __start_seatkeeper seatkeeper") {
		t.Errorf("bash completes %s", out)
	}
	for _, page := range []string{"seatkeeper", "seatkeeper-server", "seatkeeper-operator-raft-replace-peer"} {
		z, err := gzip.NewReader(strings.NewReader(m.read("usr/share/man/man1/" + page + ".1.gz")))
		if err != nil {
			t.Errorf("%s: %v", page, err)
			continue
		}
		var text bytes.Buffer
		if _, err := text.ReadFrom(z); err != nil || !strings.Contains(text.String(), ".TH") || !strings.Contains(text.String(), strings.ReplaceAll(page, "-", `\-`)) && !strings.Contains(text.String(), page) {
			t.Errorf("%s is not a valid man page (%v)", page, err)
		}
	}
}

// assignFreePorts edits the configuration as an operator would, so that the node uses ports that are free on this host.
// It returns the API address.
func (m *machine) assignFreePorts(t *testing.T) (api string) {
	t.Helper()
	api = freeAddress(t)
	text := strings.NewReplacer("127.0.0.1:7800", api, "127.0.0.1:7801", freeAddress(t), "127.0.0.1:7802", freeAddress(t)).Replace(m.read("etc/seatkeeper/seatkeeper.yaml"))
	if err := os.WriteFile(m.path("etc/seatkeeper/seatkeeper.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return api
}

// identity returns the cluster ID and the leader that the node reports. Both stay unchanged as long as the node's data is kept.
func (m *machine) identity(api string) string {
	m.t.Helper()
	out := m.as("nobody", "seatkeeper", "status", "--addr", api, "-o", "json")
	id := regexp.MustCompile(`"cluster_id": *"([^"]+)"`).FindStringSubmatch(out)
	node := regexp.MustCompile(`"leader": *"([^"]+)"`).FindStringSubmatch(out)
	if id == nil || node == nil {
		m.t.Fatalf("status says\n%s", out)
	}
	return id[1] + " " + node[1]
}

// checkConfigUnchanged checks that the operator's configuration still has its content, owner and mode.
func (m *machine) checkConfigUnchanged(t *testing.T, config string) {
	t.Helper()
	if m.modeAndOwner("/etc/seatkeeper") != "750 root:seatkeeper" || m.modeAndOwner("/etc/seatkeeper/seatkeeper.yaml") != "600 seatkeeper:seatkeeper" || m.read("etc/seatkeeper/seatkeeper.yaml") != config {
		t.Errorf("the config is not as it was: %s, %s", m.modeAndOwner("/etc/seatkeeper"), m.modeAndOwner("/etc/seatkeeper/seatkeeper.yaml"))
	}
}

// rpm runs the host's rpm command on the test's root file system. Debian's rpm installs packages only with --force-debian.
func (m *machine) rpm(args ...string) string {
	m.t.Helper()
	cmd := exec.Command("rpm", append([]string{"--root", m.root}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Fatalf("rpm %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// This test covers the RPM package as far as is possible without an RPM-based distribution. The real rpm command
// installs the package and runs its scripts in a root that has a shell and useradd.
func TestRPMPackageLifecyclePreservesConfigAndData(t *testing.T) {
	m := newMachine(t)
	if _, err := exec.LookPath("rpm"); err != nil {
		t.Skip("rpm is missing: apt-get install rpm")
	}
	arch := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	file, err := filepath.Abs(findPackage(t, "seatkeeper-*."+arch+".rpm"))
	if err != nil {
		t.Fatal(err)
	}
	before := m.files()
	m.rpm("--initdb")
	said := m.rpm("--install", "--force-debian", "--nodeps", file)
	if !nextSteps.MatchString(said) {
		t.Fatalf("the package does not print the next steps:\n%s", said)
	}
	m.checkUsersAndUnits(t)
	m.checkLinksCompletionAndManPages(t)
	if got := m.modeAndOwner("/usr/share/zsh/site-functions/_seatkeeper"); got != "644 root:root" {
		t.Errorf("zsh's completion: %q", got)
	}
	m.run("sh", "-c", manualConfigCommand)
	api := m.assignFreePorts(t)
	node := m.startService()
	config, identity := m.read("etc/seatkeeper/seatkeeper.yaml"), m.identity(api)
	m.rpm("--upgrade", "--force", "--force-debian", "--nodeps", file)
	m.checkConfigUnchanged(t, config)
	node.waitReady()
	node.stop()

	if out := m.rpm("--verify", "--nodeps", "seatkeeper"); out != "" {
		t.Errorf("files are not what the package holds:\n%s", out)
	}
	m.rpm("--restore", "seatkeeper") // hardening tools run this command
	m.checkConfigUnchanged(t, config)
	m.startService().stop()

	m.rpm("--erase", "seatkeeper")
	m.checkConfigUnchanged(t, config)
	// These paths do not count as leftovers of the package: rpm's own database, and directories that an RPM-based distribution
	// would already have.
	others := []string{"/root/.rpmdb", "/usr/lib/sysusers.d", "/usr/lib/systemd/user", "/usr/share/fish", "/usr/share/zsh"}
	left := slices.DeleteFunc(m.leftoverFiles(before), func(name string) bool {
		return slices.ContainsFunc(others, func(o string) bool { return strings.HasPrefix(name, o) })
	})
	if len(left) > 0 {
		t.Errorf("it leaves %v", left)
	}
	m.rpm("--install", "--force-debian", "--nodeps", file)
	node = m.startService()
	if now := m.identity(api); now != identity {
		t.Errorf("after another install the node is %s, was %s", now, identity)
	}
	node.stop()
}

// leftoverFiles returns the files that are not listed in before, except for the operator's configuration and data.
func (m *machine) leftoverFiles(before []string) (names []string) {
	m.t.Helper()
	for _, name := range m.files() {
		if !slices.Contains(before, name) && name != "/etc/seatkeeper" && name != "/etc/seatkeeper/seatkeeper.yaml" && !strings.HasPrefix(name, "/var/lib/seatkeeper") {
			names = append(names, name)
		}
	}
	return names
}

// threeFreePorts returns the first of three consecutive ports that are free on loopback.
func threeFreePorts(t *testing.T) int {
	t.Helper()
	for {
		first, free := int(netip.MustParseAddrPort(freeAddress(t)).Port()), 0
		for port := first; port < first+3; port++ {
			if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
				l.Close()
				free++
			}
		}
		if free == 3 {
			return first
		}
	}
}
