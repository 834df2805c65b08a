//go:build linux

package e2e

import (
	"strings"
	"testing"
)

// The tests in this file follow the sections of docs/operate/disaster-recovery.md about reverted VMs and rehearsals.

// revertToSnapshot restores the data directory that snapshotVMs has saved. The node is down afterward.
const revertToSnapshot = powerCut + "; rm -r /var/lib/seatkeeper; cp -a /root/snapshot /var/lib/seatkeeper"

// snapshotVMs saves the data directories of some nodes, one at a time.
func (s *site) snapshotVMs(machines ...int) {
	s.t.Helper()
	for _, machine := range machines {
		s.sh(onMachines("systemctl stop seatkeeper; cp -a /var/lib/seatkeeper /root/snapshot; systemctl start seatkeeper", machine))
		s.waitUntilHealthy(3)
	}
}

func TestProcedureRevertNodesToVMSnapshotsOneAtATime(t *testing.T) {
	p := startProcedure(t, "Reverted VM snapshots")
	doctor := p.command("seatkeeper doctor")
	p.snapshotVMs(1, 2)
	p.sh(applyLicenseCommands("L-2", "mesh", "expiry: never"))
	for _, machine := range []int{1, 2} {
		p.waitForOutput(doctor, nothingFound)
		p.sh(onMachines(revertToSnapshot+";"+boot, machine))
		p.waitUntilHealthy(3)
	}
	p.waitForOutput(doctor, nothingFound)
	p.makeLeader(1)
	p.sh(asClient("seatkeeper run mesh --timeout 1m -- true"))
	p.checkServing(3)
}

func TestProcedureNodesRevertedToVMSnapshotsCannotElectAStaleLeader(t *testing.T) {
	for _, outcome := range []string{"the member is reconnected", "the member is lost"} {
		t.Run(outcome, func(t *testing.T) {
			p := startProcedure(t, "A node is held back")
			doctor := p.command("seatkeeper doctor")
			p.snapshotVMs(1, 3)
			p.makeLeader(2)
			p.sh(applyLicenseCommands("L-2", "mesh", "expiry: never"))
			// Revert nodes 1 and 3. Block node 2's outgoing Raft connections, so that it can respond but cannot request votes.
			p.sh(onMachines(revertToSnapshot, 1, 3) + "\n" + onMachines("ip rule add dport 7801 prohibit", 2) + "\n" + onMachines(boot, 1, 3))
			p.waitForOutput(doctor, "FAIL  cluster/held_back", "node-2")
			if outcome == "the member is reconnected" {
				p.sh(onMachines("ip rule del dport 7801", 2))
				p.checkServing(3)
				p.succeeds("seatkeeper license list", "L-2")
				p.waitForCount("seatkeeper status", "alarm", 0)
				return
			}
			p.sh(onMachines(powerCut, 2) + "\n" + onMachines("systemctl restart seatkeeper", 1, 3))
			p.waitForOutput(doctor, "FAIL  cluster/held_back", "node-2")
			p.sh(onMachines("systemctl stop seatkeeper", 3))
			p.recoverFrom(1)
			p.wantFenced("cad")
			p.checkSeatKept()
		})
	}
}

func TestProcedureRecoverChangesLostByRevertingNodesToVMSnapshots(t *testing.T) {
	for _, choice := range []string{"replace the node", "continue from the node"} {
		t.Run(choice, func(t *testing.T) {
			p := startProcedure(t, "A node has changes that the others lost")
			p.snapshotVMs(1, 3)
			p.makeLeader(2)
			p.sh(applyLicenseCommands("L-2", "mesh", "expiry: never"))
			p.sh(asClient("seatkeeper checkout cad --user lost"))
			p.sh(onMachines(revertToSnapshot, 1, 3) + "\n" + onMachines("systemctl stop seatkeeper", 2) + "\n" + onMachines(boot, 1, 3))
			p.sh(asClient("seatkeeper run cad --user bob --timeout 1m -- true"))

			p.sh(onMachines(boot, 2))
			p.waitForOutput(p.command("seatkeeper doctor"), "node-2", "/var/lib/seatkeeper/overwritten-")
			p.waitForOutput("seatkeeper status", "has lost leases", fenceAlarm)
			p.wantFenced("cad")
			p.checkSeatKept()
			p.succeeds(onMachines("cd /var/lib/seatkeeper;"+p.command("jq"), 2), "L-2")
			if choice == "replace the node" {
				p.sh("seatkeeper license apply L-2.lic")
				p.sh(onMachines("systemctl stop seatkeeper;"+startEmpty, 2))
				p.replaceOnSameMachine(2)
				p.waitUntilHealthy(3)
			} else {
				p.sh(onMachines("systemctl stop seatkeeper", 1, 3))
				p.recoverFrom(2)
				p.succeeds("seatkeeper leases", " lost ")
			}
			p.succeeds("seatkeeper license list", "L-2")
			p.checkSeatKept()
		})
	}
}

func TestProcedureRehearseRecovery(t *testing.T) {
	p := startProcedure(t, "Rehearse a recovery")
	const clusterID = "seatkeeper status -o json | jq -r .cluster_id"
	production := strings.TrimSpace(p.sh(clusterID))
	p.sh(asClient("seatkeeper run cad --user early -- true"))

	p.sh(onMachines("systemctl stop seatkeeper; cp -a /var/lib/seatkeeper /mnt/admin/data; systemctl start seatkeeper", 3))
	p.sh(onMachines("cp -a /mnt/admin/data /var/lib/seatkeeper; cp -a /mnt/node-3/etc/* /etc/seatkeeper;"+editConfig("/^join/!s/10.9.0.3/10.9.0.4/g"), 4))
	p.sh(onMachines(withConfirmation(p.command("seatkeeper operator recover"))+";"+p.command("systemctl start"), 4))
	const onCopy = "export SEATKEEPER_ADDR=https://10.9.0.4:7800; "
	p.waitForOutput("("+onCopy+p.command("seatkeeper status")+")", " leader ", "rehearsal")
	p.succeeds("("+onCopy+clusterID+";"+p.command("seatkeeper license list")+")", "rehearsal-"+production, "L-1")

	p.backUp()
	p.sh(onMachines("seatkeeper init", 5))
	const onTestCluster = "cd /mnt/admin; export SEATKEEPER_CONFIG=" + adminConfig + ";"
	p.sh(onMachines(onTestCluster+withConfirmation(p.command("seatkeeper snapshot restore")), 5))
	p.waitForOutput(onMachines(onTestCluster+clusterID+"; seatkeeper license list;"+p.command("seatkeeper usage"), 5), "rehearsal-"+production, "L-1", " early ")

	// The clusters that were created to rehearse a recovery must not affect the production cluster. They can reach it, and the
	// one on machine 4 still has production's gossip key and join addresses.
	p.sh(onMachines("systemctl restart seatkeeper", 3, 4))
	p.checkServing(3)
	p.succeeds(clusterID, production)
	p.waitForOutput("seatkeeper doctor -q", nothingFound)
}
