//go:build linux

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

const (
	powerCut   = "systemctl power-cut"
	boot       = "systemctl boot"
	startEmpty = "mv /var/lib/seatkeeper /var/lib/seatkeeper.old; systemctl enable --now seatkeeper"
	listPeers  = "seatkeeper operator raft list-peers"
)

func TestProcedureNodeIsDown(t *testing.T) {
	p := startProcedure(t, "A node is down")
	p.sh(onMachines(powerCut, 1))
	p.waitForOutput(p.command("seatkeeper status"), "unreachable")
	p.waitForOutput(p.command("seatkeeper operator autopilot state"), "Healthy: false", "Failure Tolerance: 0")
	p.sh(asClient("seatkeeper run cad --user bob --timeout 1m -- true"))
	p.sh(onMachines(boot, 1))
	p.checkServing(3)

	p.sh(onMachines("systemctl stop seatkeeper; truncate -s 5000 /var/lib/seatkeeper/raft.db", 3))
	p.fails(onMachines("systemctl start seatkeeper", 3), "/var/lib/seatkeeper/raft.db", "damaged")
	p.sh(onMachines(startEmpty, 3))
	p.replaceOnSameMachine(3)
	p.checkServing(3)
}

// replaceNode replaces a node with node-4.
func (s *site) replaceNode(machine int) {
	s.t.Helper()
	s.join(4, "")
	s.retireNode(machine, 3)
}

// retireNode follows "Replace a node" from its second step, except that it leaves the old host alone.
func (s *site) retireNode(machine, votersLeft int) {
	s.t.Helper()
	p := s.procedure("Replace a node")
	old := fmt.Sprint("node-", machine)
	tolerance := (votersLeft - 1) / 2
	p.succeeds(p.command("seatkeeper operator raft retire-peer", "node-2", old), fmt.Sprintf("failure tolerance is now %d.", tolerance))
	healthy := fmt.Sprintf("Healthy: true\nFailure Tolerance: %d\n", tolerance)
	p.waitForOutput(p.command("seatkeeper operator autopilot state"), healthy, "retired: "+old)
	p.sh(fmt.Sprintf(`SEATKEEPER_ADDR=$(echo $SEATKEEPER_ADDR | sed 's|https://10.9.0.%d:7800,\?||; s/,$//')`, machine))
	p.waitForCount(listPeers, old, 0)
}

// decommission is like retireNode, and also stops the node.
func (s *site) decommission(machine, votersLeft int) {
	s.t.Helper()
	s.retireNode(machine, votersLeft)
	p := s.procedure("Replace a node")
	p.sh(onMachines(p.command("systemctl disable"), machine))
}

func TestProcedureReplaceNode(t *testing.T) {
	p := startProcedure(t, "Replace a node")
	old := p.memberID(2)
	p.sh(onMachines(powerCut, 2))
	p.waitUntilFailed(2)
	p.succeeds(p.joinCommand(4, ""), "is not a voter", "seatkeeper operator raft retire-peer "+old)
	p.retireNode(2, 3)
	p.checkServing(3)
	p.waitForOutput("seatkeeper doctor -q", nothingFound)

	p.sh(onMachines(boot, 2))
	p.waitForOutput(onMachines(printJournal, 2), "an administrator has retired it")
	p.waitForCount(listPeers, old, 0)
}

// replaceOnSameMachine runs "replace-peer" for a node that has restarted with an empty data directory, so that the node replaces
// its former self as a Raft member.
func (s *site) replaceOnSameMachine(machine int) {
	s.t.Helper()
	p := s.procedure("Replace a node on the same machine")
	p.sh(p.command("seatkeeper operator raft replace-peer", "node-2", fmt.Sprint("node-", machine)))
	p.waitForOutput(p.command("seatkeeper operator autopilot state"), "Healthy: true")
}

func TestProcedureReplaceNodeOnSameMachine(t *testing.T) {
	p := startProcedure(t, "Replace a node on the same machine")
	old := p.memberID(2)
	p.sh(onMachines(powerCut+";"+startEmpty, 2))
	p.waitForOutput(onMachines(printJournal, 2), "a peer expects a different server at this address")
	p.waitForOutput(p.command("seatkeeper status"), "cannot join because member "+old+" has the same address")
	p.replaceOnSameMachine(2)
	p.checkServing(3)

	// Node 1 loses both its data directory and its configuration.
	old = p.memberID(1)
	p.sh(onMachines(powerCut+"; rm -r /var/lib/seatkeeper /etc/seatkeeper/*", 1))
	p.waitUntilFailed(1)
	p.join(1, "")
	p.sh(p.command("seatkeeper operator raft remove-peer", "OLD-ID", old))
	p.checkServing(3)
}

func TestProcedureRebuildTheFirstHost(t *testing.T) {
	p := startProcedure(t, "If the first host was rebuilt")
	const startOver = powerCut + "; rm -r /var/lib/seatkeeper/* /etc/seatkeeper/*"
	wrongToken := joinTokenText.FindString(p.sh(onMachines(startOver+"; seatkeeper init", 1)))
	p.fails(onMachines("seatkeeper join "+wrongToken, 2), "membership.md#if-the-first-host-was-rebuilt")

	p.sh(onMachines(startOver, 1))
	p.waitUntilFailed(1)
	token := joinTokenText.FindString(p.sh(withToken("admin", p.command("seatkeeper token create"), 2)))
	joined := p.sh(onMachines(p.command("seatkeeper join", "TOKEN", token), 1))
	p.sh(withToken("admin", regexp.MustCompile("seatkeeper operator raft replace-peer .*").FindString(joined), 2))
	p.checkServing(3)
}

// The test follows both remedies that the refusal of "retire-peer" names.
func TestProcedureReplaceNodeThatHasTheOnlyCopyOfUsageHistory(t *testing.T) {
	p := startProcedure(t, "Replace a node")
	const (
		usage  = "seatkeeper usage --from 5d"
		retire = "seatkeeper operator raft retire-peer "
	)
	backup := pastDaysBackup(t, strings.TrimSpace(p.sh("seatkeeper status -o json | jq -r .cluster_id")), time.Now().Truncate(time.Second), 2)
	restore := "seatkeeper snapshot restore " + backup + " --history-only"
	complete := func() {
		t.Helper()
		p.waitForCount(usage, "ann-ws", 2)
		p.waitForOutput("seatkeeper doctor", nothingFound)
	}
	loseHistory := func(machines ...int) {
		t.Helper()
		for _, machine := range machines {
			p.sh(onMachines("systemctl stop seatkeeper; rm -r /var/lib/seatkeeper/history; systemctl start seatkeeper", machine))
		}
	}
	leaveLastCopyOn := func(last int, others ...int) {
		t.Helper()
		loseHistory(others...) // fetching the history again tells these nodes which history the node "last" has
		complete()
		p.sh(onMachines("systemctl stop seatkeeper", last))
		loseHistory(others...)
	}
	p.sh(restore)
	complete()

	leaveLastCopyOn(3, 1, 2)
	p.join(4, "")
	p.waitForOutput(retire+"node-3", "it has the last copy of usage history")
	p.sh(onMachines("systemctl start seatkeeper", 3))
	p.waitForCount("seatkeeper doctor || true", "WARN  history", 0)
	p.waitForCount(usage, "ann-ws", 2)
	p.sh(retire + "node-3")
	p.sh(onMachines("systemctl stop seatkeeper", 3))
	p.sh(`SEATKEEPER_ADDR=https://10.9.0.1:7800,https://10.9.0.2:7800`)
	p.waitUntilHealthy(3)

	leaveLastCopyOn(4, 1, 2)
	p.join(5, "")
	p.waitForOutput(retire+"node-4", "it has the last copy of usage history", "--discard-history")
	p.sh(retire + "node-4 --discard-history")
	p.waitForCount(usage, "ann-ws", 0)
	p.sh(restore)
	p.waitForCount(usage, "ann-ws", 2)
	p.checkServing(3)
}

func TestProcedureGossipPortIsBlocked(t *testing.T) {
	p := startProcedure(t, "If the gossip port is blocked")
	p.sh(onMachines("ip rule add dport 7802 prohibit", 4))
	p.fails(p.joinCommand(4, ""), "has not added")
	id := p.memberID(4)
	p.sh(p.command("seatkeeper operator raft add-peer", "RAFT-ADDRESS", "10.9.0.4:7801", "ID", id))
	p.waitForOutput(listPeers, id)
	p.waitForOutput(onMachines("seatkeeper health --config "+nodeConfig+" && echo succeeded", 4), "succeeded")
	p.sh(asClient("seatkeeper run cad --addr https://10.9.0.4:7800 --timeout 1m -- true"))
	p.checkSeatKept()
}

func TestProcedureAddNodes(t *testing.T) {
	p := startProcedure(t, "Add nodes")
	p.join(4, "--voters 5")
	p.join(5, "--voters 5")
	p.waitForOutput(p.command("seatkeeper operator autopilot state"), "Healthy: true\nFailure Tolerance: 2")
	p.checkServing(5)
	p.sh(onMachines(powerCut, 1, 2))
	p.sh(asClient("seatkeeper run cad --timeout 1m -- true"))
}

func TestProcedureMoveToNewMachines(t *testing.T) {
	p := startProcedure(t, "Move to new machines")
	p.sh("machine node-6 10.9.0.6\n" + onMachines("mount -t tmpfs -o size=20g,mode=755 disk /var/lib", 6))
	p.sh(asClient("seatkeeper run cad --user early -- true"))
	p.sh(p.command("seatkeeper snapshot save"))
	for _, move := range [][2]int{{2, 4}, {3, 5}, {1, 6}} {
		p.succeeds(p.joinCommand(move[1], ""), "it is a spare", "retire-peer")
		p.retireNode(move[0], 3)
		p.sh(onMachines("systemctl disable --now seatkeeper", move[0]))
	}
	p.sh(onMachines(powerCut, 4, 5, 6) + "\n" + onMachines(boot, 4, 5, 6))
	p.checkServing(3)
	p.waitForOutput("seatkeeper usage", " early ")
	p.waitForOutput("seatkeeper doctor -q", nothingFound)
}

func TestProcedureShrinkCluster(t *testing.T) {
	p := startProcedure(t, "Shrink the cluster")
	p.join(4, "--voters 5")
	p.join(5, "--voters 5")
	p.waitUntilHealthy(5)
	shrinkTo := func(remaining ...int) {
		t.Helper()
		p.waitForOutput("seatkeeper doctor -q", "quorum/missing")
		for _, machine := range remaining {
			p.sh(onMachines(editConfig(fmt.Sprint("s/^voters:.*/voters: ", len(remaining), "/"))+";"+p.command("systemctl restart"), machine))
			p.waitUntilHealthy(len(remaining))
		}
		p.checkServing(len(remaining))
		p.waitForOutput("seatkeeper doctor -q", nothingFound)
	}
	p.decommission(1, 4)
	p.decommission(2, 3)
	shrinkTo(3, 4, 5)
	p.decommission(3, 2)
	p.decommission(4, 1)
	shrinkTo(5)
}

func TestProcedureChangeNodeAddresses(t *testing.T) {
	p := startProcedure(t, "Change the addresses of all nodes")
	p.useOwnCertificate(3)
	p.sh("(cd pki; " + p.command("seatkeeper tls cert renew", "NAME", "node-3", "ADDRESS", "10.9.2.3") + ")\n" + copyPair("pki/node-3", "node-3"))
	p.sh(onMachines("ip address flush eth0; ip address add 10.9.2.$i/16 dev eth0", 1, 2, 3))
	p.sh(onMachines(editConfig(`/bind\|advertise\|^join/s/10.9.0./10.9.2./g`)+";"+p.command("systemctl restart"), 1, 2, 3))
	p.sh("SEATKEEPER_ADDR=https://10.9.2.1:7800,https://10.9.2.2:7800,https://10.9.2.3:7800")
	p.waitForOutput(p.command("seatkeeper operator raft list-peers"), "10.9.2.1:7801", "10.9.2.2:7801", "10.9.2.3:7801")
	p.waitUntilHealthy(3)
	p.sh(onMachines("sed -i s/10.9.0./10.9.2./ "+adminConfig+"; seatkeeper status --config "+adminConfig, 1))
	p.sh(asClient("seatkeeper run cad --timeout 1m -- true"))
	p.waitForOutput("seatkeeper doctor -q", nothingFound)
}
