//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var runProcedures = flag.Bool("procedures", false, "run the procedures of the manual, as make test-procedures does")

// testedPages are the pages of the manual on which every section must have a test.
var testedPages = []string{
	"operate/troubleshooting.md", "operate/membership.md", "operate/backups.md", "operate/disaster-recovery.md", "use/denied.md",
}

// sectionsWithoutSteps gives the reason for each section that has no test.
var sectionsWithoutSteps = map[string]string{
	"What cannot be prevented": "it only describes a limit",
}

// commandsNotRun gives the reason for each command that a section contains, but that the section's test does not run.
var commandsNotRun = map[string]string{
	"seatkeeper init": "it is only mentioned, and creates the cluster of every test",
	"seatkeeper join": "it is only mentioned; the tests run it as in \"Set up a new machine\"",
	"dmesg":           "the machines have no kernel of their own",
}

var (
	headingLine = regexp.MustCompile(`(?m)^##+ .*$`)
	codeSpan    = regexp.MustCompile("(?s)```.*?```|`[^`]*`")
	commandText = regexp.MustCompile(`^(seatkeeper|systemctl|systemd-run|export|mv|cp|chown|chmod|rm|du|jq) \S|^dmesg|^0 3 `)
)

// manualCommands returns the commands of the testedPages by the title of their section or subsection.
func manualCommands(t *testing.T) map[string][]string {
	t.Helper()
	sections := map[string][]string{}
	for _, page := range testedPages {
		text := string(readAll(t, "../../../docs/"+page))
		bodies := headingLine.Split(text, -1)[1:]
		for i, heading := range headingLine.FindAllString(text, -1) {
			title := strings.TrimLeft(heading, "# ")
			if _, taken := sections[title]; taken {
				t.Fatalf("two sections have the title %q", title)
			}
			sections[title] = commandsIn(bodies[i])
		}
	}
	return sections
}

func commandsIn(text string) (commands []string) {
	for _, code := range codeSpan.FindAllString(text, -1) {
		lines := []string{strings.Trim(code, "`")}
		if strings.HasPrefix(code, "```") {
			lines = strings.Split(code, "\n")
		}
		for _, line := range lines {
			line = strings.Join(strings.Fields(line), " ")
			if commandText.MatchString(line) && !slices.Contains(commands, line) {
				commands = append(commands, line)
			}
		}
	}
	return commands
}

// findCommand returns the command that equals prefix, or else the first one that starts with it.
func findCommand(commands []string, prefix string) (string, bool) {
	if slices.Contains(commands, prefix) {
		return prefix, true
	}
	at := slices.IndexFunc(commands, func(command string) bool { return strings.HasPrefix(command, prefix) })
	if at < 0 {
		return "", false
	}
	return commands[at], true
}

// The test checks that the procedure tests run every command on the manual pages in testedPages. It only scans the tests' source
// code, so it needs neither root nor a cluster. A call of procedure.command counts for the last section title above it.
func TestEveryCommandInDocumentedProceduresIsTested(t *testing.T) {
	sections := manualCommands(t)
	tested := map[string][]string{}
	call := regexp.MustCompile(`(startProcedure\(t, |\.procedure\(|\.command\()"([^"]+)"`)
	files, _ := filepath.Glob("procedures_*_test.go")
	for _, file := range append(files, "site_init_test.go") {
		title := ""
		for _, m := range call.FindAllStringSubmatch(string(readAll(t, file)), -1) {
			if m[1] != ".command(" {
				title = m[2]
				tested[title] = append(tested[title], "")
			} else if command, found := findCommand(sections[title], m[2]); found {
				tested[title] = append(tested[title], command)
			} else {
				t.Errorf("%s runs %q, which is not in the section %q", file, m[2], title)
			}
		}
	}
	for _, title := range slices.Concat(slices.Collect(maps.Keys(tested)), slices.Collect(maps.Keys(sectionsWithoutSteps))) {
		if _, exists := sections[title]; !exists {
			t.Errorf("the manual has no section %q", title)
		}
	}
	for title, commands := range sections {
		if tested[title] == nil && sectionsWithoutSteps[title] == "" {
			t.Errorf("the section %q has no test", title)
		}
		for _, command := range commands {
			if !slices.Contains(tested[title], command) && commandsNotRun[command] == "" {
				t.Errorf("no test of the section %q runs %q", title, command)
			}
		}
	}
}

// A procedure is a section of the manual that a test follows on a network of simulated machines.
type procedure struct {
	*site
	title string
}

// startProcedure returns a healthy cluster of three nodes, created with "seatkeeper init" and "seatkeeper join", in which node-1
// is the leader and ann's program holds a seat. The disks are in memory, so that the doctor finds nothing wrong with the test
// machine.
func startProcedure(t *testing.T, title string) procedure {
	t.Helper()
	if !*runProcedures {
		t.Skip("slow: make test-procedures runs it")
	}
	s := newSite(t)
	s.sh(onMachines("mount -t tmpfs -o size=20g,mode=755 disk /var/lib", 1, 2, 3, 4, 5))
	s.initAndJoin()
	s.waitUntilHealthy(3)
	s.makeLeader(1)
	return s.procedure(title)
}

func (s *site) procedure(title string) procedure { return procedure{s, title} }

// command returns the section's command that starts with prefix. Pairs of old and new text fill in its placeholders.
func (p procedure) command(prefix string, replacements ...string) string {
	p.t.Helper()
	command, found := findCommand(manualCommands(p.t)[p.title], prefix)
	if !found {
		p.t.Fatalf("the section %q has no command %q", p.title, prefix)
	}
	return strings.NewReplacer(replacements...).Replace(command)
}

// curlCheckout sends a client's checkout to node-1, for tests that need to see the HTTP response.
const curlCheckout = `curl -s --cacert ca.pem -H "Authorization: Bearer $(cat client.token)" 'https://10.9.0.1:7800/v1/checkout' \
	-d '{"session_id":"0123456789abcdef0123456789abcdef","session_secret":"a-secret-of-the-test","seq":1,"feature":"cad","user":"bob","host":"ws2"}'`

// withConfirmation returns a script that runs a command on a terminal and answers "yes" to its confirmation prompt.
func withConfirmation(command string) string {
	return `echo yes | SHELL=/bin/sh script -qec "` + command + `" /dev/null`
}

// withToken makes a script that runs a command on a machine, with an access token of the given role.
func withToken(role, command string, machine int) string {
	return fmt.Sprintf("test -s %s.token || seatkeeper token create --role %[1]s >%[1]s.token\n", role) +
		onMachines("export SEATKEEPER_TOKEN_FILE=/mnt/admin/"+role+".token; "+command, machine)
}

// checkSeatKept verifies that the program with which the user ann holds a seat is still running, and that the cluster receives
// its heartbeats.
func (s *site) checkSeatKept() {
	s.t.Helper()
	elapse(s.t, siteProfile.Lifespan) // without a heartbeat, the lease is no longer active after this time
	s.waitForOutput("seatkeeper leases | grep ' ann '", " active ")
	s.sh("kill -0 $(cat ann.pid) || { cat ann.log; false; }")
}

// checkServing verifies that the cluster is healthy, that the user ann has kept her seat, and that another client gets one.
func (s *site) checkServing(voters int) {
	s.t.Helper()
	s.waitUntilHealthy(voters)
	s.checkSeatKept()
	s.sh(asClient("seatkeeper run cad --user newcomer --timeout 1m -- true"))
}

// waitForPermanentExit waits until a node has exited with code 78, and has logged the reason.
func (s *site) waitForPermanentExit(machine int, reason string) {
	s.t.Helper()
	s.waitForOutput(onMachines("systemctl status seatkeeper", machine), "exited with 78", reason)
}

// memberID returns the ID that is stored in a machine's data directory.
func (s *site) memberID(machine int) string {
	s.t.Helper()
	return strings.TrimPrefix(regexp.MustCompile(`node=[\w-]+`).FindString(s.waitForOutput(onMachines("grep ready: /var/log/journal", machine), "node=")), "node=")
}

// blockPort makes a script that keeps machines from connecting to a port of the target, and a script that undoes it.
func blockPort(port, target int, machines ...int) (block, unblock string) {
	rule := fmt.Sprintf(" to 10.9.0.%d dport %d prohibit", target, port)
	return onMachines("ip rule add"+rule, machines...), onMachines("ip rule del"+rule, machines...)
}

// useOwnCertificate replaces a node's automatic certificate with one that the administrator keeps in the directory pki.
func (s *site) useOwnCertificate(machine int) {
	s.t.Helper()
	name := fmt.Sprint("node-", machine)
	s.sh(fmt.Sprintf("mkdir -p pki; cp ca.pem ca-key.pem pki; seatkeeper tls cert create %s --dir pki --host 10.9.0.%d\n", name, machine) + copyPair("pki/"+name, name))
	s.sh(onMachines(editConfig(`s|^  ca_key:.*|  cert: /etc/seatkeeper/node.pem\n  key: /etc/seatkeeper/node-key.pem|; /^  hosts:/d`)+restartNode, machine))
}
