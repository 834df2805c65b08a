//go:build linux

package e2e

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	siteMachines = 5
	nodeConfig   = "/etc/seatkeeper/seatkeeper.yaml"
)

// A site is a network of machines in Linux namespaces, with node-N.example.com at 10.9.0.N. It also has an administrator's shell,
// in which the manual's commands run as they are written. testdata/site has the mocks of ssh, scp and systemd, and /etc/hosts
// replaces DNS.
type site struct {
	t   *testing.T
	dir string // the directory that the simulated machines see as /mnt
	pid int    // the ID of the process that keeps the Linux namespaces alive
}

func newSite(t *testing.T) *site {
	t.Helper()
	skipIfShort(t)
	if exec.Command("unshare", "--net", "--mount", "ip", "link", "add", "lan", "type", "bridge").Run() != nil {
		t.Skip("needs root, namespaces and iproute2")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	holder := exec.Command("unshare", "--net", "--mount-proc", "--pid", "--kill-child", "testdata/site/site", s.dir, programUnderTest(t))
	holder.Stderr = os.Stderr
	in, _ := holder.StdinPipe()
	out, _ := holder.StdoutPipe()
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		in.Close()
		_ = holder.Wait()
		logs, _ := filepath.Glob(s.dir + "/*/var/log/journal")
		for _, name := range logs {
			log := string(readAll(t, name))
			if races := dataRaces(log); len(races) > 0 {
				t.Errorf("%s: data race\n%s", name, races[0])
			} else if t.Failed() {
				t.Logf("%s:\n%s", name, log[max(0, len(log)-2000):])
			}
		}
	})
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal("the site does not come up: ", err)
	}
	s.pid = holder.Process.Pid
	for i := 1; i <= siteMachines; i++ {
		s.sh(fmt.Sprintf("machine node-%d 10.9.0.%[1]d", i))
	}
	s.resolveTo("10.9.0")
	return s
}

// resolveTo makes the host names of all machines resolve to addresses with the given prefix, such as "10.9.0".
func (s *site) resolveTo(network string) {
	s.sh(fmt.Sprintf(`for i in $(seq %d); do echo %s.$i node-$i.example.com; done >/etc/hosts`, siteMachines, network))
}

// try runs commands in the administrator's shell, which remembers exported variables.
func (s *site) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", fmt.Sprint("--target=", s.pid), "--net", "--mount", fmt.Sprintf("--pid=/proc/%d/ns/pid_for_children", s.pid),
		"sh", "-ec", "cd /mnt/admin; . ./exported\n"+script+"\nexport -p >exported")
	cmd.Env = []string{"PATH=/mnt/bin:/usr/sbin:/usr/bin:/sbin:/bin", "XDG_CACHE_HOME=/mnt/admin/cache", "GORACE=" + os.Getenv("GORACE")}
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s\n%w: %s", script, err, out)
	}
	return string(out), err
}

func (s *site) sh(script string) string {
	s.t.Helper()
	out, err := s.try(script)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// onMachines returns a script that runs commands on each of the machines. In the commands, $i is the machine's number.
func onMachines(script string, machines ...int) string {
	var lines []string
	for _, i := range machines {
		lines = append(lines, fmt.Sprintf("ssh node-%d 'i=%[1]d; %s'", i, strings.ReplaceAll(script, "'", `'\''`)))
	}
	return strings.Join(lines, "\n")
}

// editConfig returns a command that applies a sed script to a node's config file.
func editConfig(script string) string { return `sed -i "` + script + `" ` + nodeConfig }

// waitForCount repeats a script until it succeeds and its output contains the text exactly the given number of times.
func (s *site) waitForCount(script, text string, times int) {
	s.t.Helper()
	eventually(s.t, fmt.Sprintf("%q %d times", text, times), func() error {
		out, err := s.try(script)
		if err == nil && strings.Count(out, text) != times {
			err = fmt.Errorf("%s:\n%s", script, out)
		}
		if err != nil {
			elapse(s.t, 250*time.Millisecond) // pause between retries, because each one starts several processes
		}
		return err
	})
}

// waitForOutput repeats commands, which may fail, until their output contains all the texts. It returns that output.
func (s *site) waitForOutput(script string, texts ...string) (out string) {
	s.t.Helper()
	eventually(s.t, fmt.Sprintf("%q", texts), func() error {
		out, _ = s.try(script)
		if containsAll(out, texts) {
			return nil
		}
		elapse(s.t, 500*time.Millisecond)
		return fmt.Errorf("%s:\n%s", script, out)
	})
	return out
}

// succeeds runs commands once. They must succeed and print all the texts.
func (s *site) succeeds(script string, texts ...string) {
	s.t.Helper()
	if out := s.sh(script); !containsAll(out, texts) {
		s.t.Fatalf("%s\nwant %q, got:\n%s", script, texts, out)
	}
}

// fails runs commands once. They must fail and print all the texts.
func (s *site) fails(script string, texts ...string) {
	s.t.Helper()
	if out, err := s.try(script); err == nil || !containsAll(out, texts) {
		s.t.Fatalf("%s\nwant a failure with %q, got:\n%s", script, texts, out)
	}
}

func containsAll(out string, texts []string) bool {
	return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) })
}

// waitUntilHealthy waits until the cluster is healthy with the given number of voters, and checks that the user ann still has the
// seat that was checked out during the installation.
func (s *site) waitUntilHealthy(voters int) {
	s.t.Helper()
	s.waitForCount("seatkeeper operator autopilot state", fmt.Sprintf("Healthy: true\nFailure Tolerance: %d\n", voters/2), 1)
	s.waitForCount("seatkeeper status", " follower ", voters-1)
	s.waitForCount("seatkeeper leases", " ann ", 1)
}

// waitUntilFailed waits until the leader's gossip reports a machine as failed.
func (s *site) waitUntilFailed(machine int) {
	s.t.Helper()
	s.waitForOutput(fmt.Sprintf("%s | grep '^node-%d-'", autopilotState, machine), " failed ")
}

// step runs a part of a test and logs how long it takes.
func (s *site) step(name string, do func()) {
	s.t.Helper()
	began := time.Now()
	do()
	s.t.Logf("%s: %.1f s", name, time.Since(began).Seconds())
}

// procedurePages are the pages of the manual whose procedures the tests follow on simulated machines.
var procedurePages = []string{
	"operate/troubleshooting.md", "operate/membership.md", "operate/backups.md", "operate/disaster-recovery.md", "operate/upgrades.md",
	"use/denied.md", "deploy/tls.md", "deploy/authentication.md", "deploy/install-by-hand.md",
}

// section returns the text under a second-level heading, which must be on exactly one of the procedurePages.
func (s *site) section(title string) string {
	s.t.Helper()
	pages := slices.DeleteFunc(slices.Clone(procedurePages), func(page string) bool {
		return !strings.Contains(string(readAll(s.t, "../../../docs/"+page)), "\n## "+title+"\n")
	})
	if len(pages) != 1 {
		s.t.Fatalf("want exactly one page with the section %q, found %q", title, pages)
	}
	return sectionOf(s.t, "docs/"+pages[0], title)
}

// blocks returns the shell code blocks in a section of the manual.
func (s *site) blocks(title string) []string {
	return shellBlocks(s.section(title))
}

// inlineCommand returns the first inline command that begins with prefix in a section of the manual.
func (s *site) inlineCommand(title, prefix string) string {
	s.t.Helper()
	codes := regexp.MustCompile("(?s)```.*?```|`[^`]*`").FindAllString(s.section(title), -1)
	at := slices.IndexFunc(codes, func(code string) bool { return strings.HasPrefix(code, "`"+prefix) })
	if at < 0 {
		s.t.Fatalf("%q has no command %q", title, prefix)
	}
	return strings.ReplaceAll(strings.Trim(codes[at], "`"), "\n", " ")
}

// install follows docs/deploy/install-by-hand.md and checks out a seat for ann. The changes are pairs of old and new text, which
// are applied to the page's commands.
func (s *site) install(changes ...string) {
	s.t.Helper()
	adapt := strings.NewReplacer(append(changes, "acme+1b2c3d4e+AbCd", s.signLicense(sampleFeature("cad", 5, lease.Profile{Lifespan: 10 * time.Minute, Grace: 10 * time.Minute})))...).Replace
	blocks := installBlocks(s.t, "Three hosts: Debian, Ubuntu, Red Hat")
	for i := 0; i < len(changes); i += 2 {
		if !strings.Contains(strings.Join(blocks, ""), changes[i]) {
			s.t.Fatalf("the installation's commands no longer have %q", changes[i])
		}
	}
	s.sh(adapt(blocks[0] + blocks[1]))
	s.waitForCount(onMachines("seatkeeper health --config "+nodeConfig, 1), "\n", 1)
	s.sh(adapt(blocks[2]) + "\nseatkeeper checkout cad --user ann --host ws1")
}

// signLicense writes floating.lic in the administrator's directory, and returns the vendor's public key.
func (s *site) signLicense(features ...dev.SampleFeature) string {
	s.t.Helper()
	vendor := &dev.Cluster{Dir: filepath.Join(s.dir, "admin")}
	if err := vendor.MakeVendor(); err != nil {
		s.t.Fatal(err)
	}
	document := writeTempFile(s.t, "floating.txt", string(dev.SampleLicense("L-1", dev.DevVendorName, features, time.Now().AddDate(0, 0, -1))))
	s.sh("seatkeeper license sign " + document + " --out floating.lic --key " + vendor.Vendor.SignerFile)
	return vendor.Vendor.VerifierKey
}

// addMachineByHand follows the manual's section "Add a machine by hand".
func (s *site) addMachineByHand(machine int) {
	s.t.Helper()
	s.sh(strings.ReplaceAll(strings.Join(s.blocks("Add a machine by hand"), "")+
		"\nSEATKEEPER_ADDR=$SEATKEEPER_ADDR,https://node-4.example.com:7800", "node-4", fmt.Sprint("node-", machine)))
}

// makeLeader makes a machine the leader.
func (s *site) makeLeader(machine int) {
	s.t.Helper()
	name := fmt.Sprint("node-", machine)
	s.waitForCount("seatkeeper operator raft transfer-leader "+name+" || true; seatkeeper operator autopilot state", "Leader: "+name, 1)
}
