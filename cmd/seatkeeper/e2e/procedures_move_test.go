//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

// These tests change the members as fast as a script can, and never touch the workstation afterwards.

// moveProfile has a heartbeat interval that is longer than the replacement of a node takes.
var moveProfile = lease.Profile{Lifespan: 30 * time.Second, Grace: 10 * time.Minute}

const (
	// workstationMachine is the number of the machine that runs the programs.
	workstationMachine = 9
	shortProgram       = "seatkeeper run cad -- echo started"
)

// newMovingSite returns a site with machines for seven nodes and a workstation. It has no cluster yet.
func newMovingSite(t *testing.T) *site {
	t.Helper()
	if !*runProcedures {
		t.Skip("slow: make test-procedures runs it")
	}
	s := newSite(t)
	s.sh(fmt.Sprintf("for i in 6 7 %d; do machine node-$i 10.9.0.$i; done", workstationMachine))
	s.sh(onMachines("mount -t tmpfs -o size=20g,mode=755 disk /var/lib", 1, 2, 3, 4, 5, 6, 7))
	return s
}

// initSingle creates a cluster of one node with a license for cad, and makes the test's shell its administrator.
func (s *site) initSingle(flags string) {
	s.t.Helper()
	key := s.signLicense(sampleFeature("cad", 5, siteProfile))
	s.sh(onMachines("seatkeeper init "+flags, 1) + `
		cp /mnt/node-1/etc/admin.yaml /mnt/node-1/etc/ca.pem .
		export SEATKEEPER_CONFIG=/mnt/admin/admin.yaml SEATKEEPER_CACERT=/mnt/admin/ca.pem SEATKEEPER_ADDR=https://10.9.0.1:7800
		seatkeeper license apply floating.lic --trust ` + key)
}

// connectWorkstation saves a new connection string on the workstation. It returns the administrator's warnings.
func (s *site) connectWorkstation() (warnings string) {
	s.t.Helper()
	warnings = s.sh("seatkeeper connection-string --new-token --tenant default >first.txt")
	s.sh(onWorkstation("seatkeeper connect - </mnt/admin/first.txt"))
	return warnings
}

func onWorkstation(script string) string {
	return onMachines("export HOME=/root; "+script, workstationMachine)
}

// replaceAtOnce joins a machine, retires another, and turns that off. It returns the output of the retirement.
func (s *site) replaceAtOnce(old, next int) string {
	s.t.Helper()
	s.join(next, "")
	p := s.procedure("Replace a node")
	return s.sh(p.command("seatkeeper operator raft retire-peer", "node-2", fmt.Sprint("node-", old)) + " --timeout 10s\n" + onMachines(powerCut, old))
}

// buildWithCLibrary builds testdata/cprogram with the static library.
func buildWithCLibrary(t *testing.T) string {
	t.Helper()
	return buildOnce(t, "cprogram", func(path string) {
		platform := "linux-" + runtime.GOARCH
		library := filepath.Join("../../../bin/e2e-clients", platform)
		_ = os.MkdirAll(filepath.Dir(path), 0o755) // the compiler reports a failure
		for _, command := range [][]string{
			{"make", "-C", "../../..", "library-" + platform, "CLIENT_PLATFORMS=" + platform, "SYSROOT=", "CLIENTS=bin/e2e-clients", "STAGE=bin/e2e-clients-build"},
			{"cc", "-o", path, "testdata/cprogram/main.c", "-I", library + "/include", library + "/lib/libseatkeeper.a", "-lpthread", "-ldl"},
		} {
			if out, err := exec.CommandContext(t.Context(), "nice", command...).CombinedOutput(); err != nil {
				t.Fatalf("%q: %v\n%s", command, err, out)
			}
		}
	})
}

func TestProcedureQuickMoveCostsNoProgramItsSeat(t *testing.T) {
	s := newMovingSite(t)
	released := releasedBuild(t)
	cProgram := buildWithCLibrary(t)
	goProgram := buildOnce(t, "runningprogram", func(path string) { goBuild(t, ".", "-o", path, "./testdata/runningprogram") })
	s.sh(fmt.Sprintf("cp %s /mnt/bin/released; cp %s %s /mnt/bin", released, cProgram, goProgram))

	programs := map[string]string{
		"run":      "seatkeeper run run -- sleep 1d",
		"released": "released run released -- sleep 1d",
		"go":       `sleep 1d | runningprogram go "$(cat /mnt/admin/vendor.verifier.key)"`,
		"c":        "cprogram c",
		"agent": `seatkeeper agent --socket /run/agent.sock --state-dir /root/agent &
			until curl -sf --unix-socket /run/agent.sock -d '{"feature":"agent","pid":'$!'}' http://agent/v1/checkout; do sleep 0.2; done`,
	}
	var features []dev.SampleFeature
	for feature := range programs {
		features = append(features, sampleFeature(feature, 1, moveProfile))
	}
	s.initAndJoin(features...)
	s.waitUntilHealthy(3)
	s.makeLeader(1)
	s.connectWorkstation()
	for feature, command := range programs {
		s.sh(onWorkstation(fmt.Sprintf("(%s) >/var/log/%s 2>&1 &", command, feature)))
	}
	const activeLeases = `seatkeeper leases -o json | jq -r '.leases[] | select(.state == "active") | "lease \(.id) of \(.feature)"' | sort`
	s.waitForCount(activeLeases, "lease ", len(programs)+1) // ann's program has the other one
	before := s.sh(activeLeases)

	var out string
	s.step("replace all nodes", func() { out = s.replaceAtOnce(2, 4) + s.replaceAtOnce(3, 5) + s.replaceAtOnce(1, 6) })
	elapse(t, moveProfile.Lifespan) // without a heartbeat, a lease is no longer active after this time
	if after := s.sh(activeLeases); after != before {
		t.Errorf("active before the move:\n%safter it:\n%s", before, after)
	}
	if !strings.Contains(out, "before retiring node-1, because running programs") || strings.Count(out, "failure tolerance is now 1.") != 3 {
		t.Errorf("the retirements printed:\n%s", out)
	}
}

func TestProcedureWorkstationFollowsAMoveWithItsFirstString(t *testing.T) {
	s := newMovingSite(t)
	s.initAndJoin()
	s.waitUntilHealthy(3)
	s.connectWorkstation()
	for old := 1; old <= 3; old++ {
		s.replaceAtOnce(old, old+3)
		s.sh(onWorkstation(fmt.Sprint("seatkeeper run cad -- sleep ", (siteProfile.Lifespan / lease.HeartbeatFraction).Seconds())))
	}
	s.succeeds(onWorkstation(shortProgram), "started")

	s.sh(onMachines(powerCut, 4))
	s.succeeds(onWorkstation(shortProgram), "started")
	s.succeeds(onWorkstation("seatkeeper token whoami"), "client")
	s.fails(onWorkstation("seatkeeper health"), "10.9.0.") // it asks only the nodes of the string

	s.sh(onWorkstation("rm /root/.cache/seatkeeper/members-*.json"))
	s.fails(onWorkstation(shortProgram), "10.9.0.1:7800")
}

func TestProcedureWorkstationFollowsGrowthFromOneNode(t *testing.T) {
	const warning = "fewer nodes are running"
	s := newMovingSite(t)
	s.initSingle("")
	if warnings := s.connectWorkstation(); !strings.Contains(warnings, warning) {
		t.Errorf("with one of three nodes, connection-string says: %s", warnings)
	}
	s.waitForCount("seatkeeper connection-string --address licenses.example.com", warning, 0)

	s.join(2, "")
	s.join(3, "")
	s.waitForOutput(autopilotState, "Healthy: true\nFailure Tolerance: 1")
	s.waitForCount("seatkeeper connection-string", warning, 0)
	s.sh(onWorkstation("seatkeeper run cad -- sleep 1"))

	s.sh(onMachines(powerCut, 1))
	s.succeeds(onWorkstation(shortProgram), "started")
	s.waitUntilFailed(1)
	s.succeeds("seatkeeper connection-string -o json", "https://10.9.0.1:7800", warning)
}

func TestProcedureProgramKeepsItsSeatWhenItsOnlyNodeIsRetiredAfterGrowth(t *testing.T) {
	s := newMovingSite(t)
	s.initSingle("")
	s.sh("seatkeeper token create --role client >client.token")
	s.startProgram("ann", "cad")

	s.join(2, "")
	s.join(3, "")
	s.replaceAtOnce(1, 4)
	s.checkServing(3)
}

func TestProcedureReplaceSingleServer(t *testing.T) {
	s := newMovingSite(t)
	s.initSingle("--voters 1")
	s.connectWorkstation()
	s.sh(pastDaysRestore(s))

	s.replaceAtOnce(1, 2) // no program holds a seat, so only the usage history delays the retirement
	s.waitForCount("seatkeeper usage --from 5d", "ann-ws", 2)

	s.sh("seatkeeper token create --role client >client.token; SEATKEEPER_ADDR=https://10.9.0.2:7800")
	s.startProgram("ann", "cad")
	s.replaceAtOnce(2, 3)
	s.checkServing(1)
}

// pastDaysRestore returns a command that adds two days of usage history.
func pastDaysRestore(s *site) string {
	clusterID := strings.TrimSpace(s.sh("seatkeeper status -o json | jq -r .cluster_id"))
	return "seatkeeper snapshot restore --history-only " + pastDaysBackup(s.t, clusterID, time.Now().Truncate(time.Second), 2)
}

func TestProcedureFiveVotersRemainFiveWhenTheNewestAreReplaced(t *testing.T) {
	s := newMovingSite(t)
	s.initAndJoin()
	s.join(4, "--voters 5")
	s.join(5, "--voters 5")
	s.waitUntilHealthy(5)
	s.sh(onMachines(powerCut, 4, 5))
	s.waitUntilFailed(4)
	s.waitUntilFailed(5)

	s.replaceAtOnce(4, 6)
	s.replaceAtOnce(5, 7)
	s.checkServing(5)
}
