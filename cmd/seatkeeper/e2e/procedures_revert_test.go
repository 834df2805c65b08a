//go:build linux

package e2e

import (
	"strings"
	"testing"
)

// The tests in this file follow the sections of docs/operate/disaster-recovery.md about reverted VMs and rehearsals.

// revertToSnapshot restores the data directory that snapshotVMs has saved. The node is down afterward.
const revert = powerCut + "; rm -r /var/lib/seatkeeper; cp -a /root/snapshot /var/lib/seatkeeper"

// snapshotVMs saves the data directories of some nodes, one at a time.
func (s *site) snapshotVMs(machines ...int) {
	s.t.Helper()
	for _, machine := range machines {
		s.sh(on("systemctl stop seatkeeper; cp -a /var/lib/seatkeeper /root/snapshot; systemctl start seatkeeper", machine))
		s.healthy(3)
	}
}

func TestProcedureRevertNodesSafely(t *testing.T) {
	p := startProcedure(t, "Reverted VM snapshots")
	doctor := p.command("seatkeeper doctor")
	p.snapshotVMs(1, 2)
	p.sh(applyLines("L-2", "mesh", "expiry: never"))
	for _, machine := range []int{1, 2} {
		p.says(doctor, nothingFound)
		p.sh(on(revert+";"+boot, machine))
		p.healthy(3)
	}
	p.says(doctor, nothingFound)
	p.lead(1)
	p.sh(asClient("seatkeeper run mesh --timeout 1m -- true"))
	p.serves(3)
}

func TestProcedureRevertedNodeIsHeldBack(t *testing.T) {
	for _, outcome := range []string{"the member is reconnected", "the member is lost"} {
		t.Run(outcome, func(t *testing.T) {
			p := startProcedure(t, "A node is held back")
			doctor := p.command("seatkeeper doctor")
			p.snapshotVMs(1, 3)
			p.lead(2)
			p.sh(applyLines("L-2", "mesh", "expiry: never"))
			// Node 2 responds to the other nodes, but cannot ask for their votes.
			p.sh(on(revert, 1, 3) + "\n" + on("ip rule add dport 7801 prohibit", 2) + "\n" + on(boot, 1, 3))
			p.says(doctor, "FAIL  cluster/held_back", "node-2")
			if outcome == "the member is reconnected" {
				p.sh(on("ip rule del dport 7801", 2))
				p.serves(3)
				p.succeeds("seatkeeper license list", "L-2")
				p.until("seatkeeper status", "alarm", 0)
				return
			}
			p.sh(on(powerCut, 2) + "\n" + on("systemctl restart seatkeeper", 1, 3))
			p.says(doctor, "FAIL  cluster/held_back", "node-2")
			p.sh(on("systemctl stop seatkeeper", 3))
			p.recoverFrom(1)
			p.isFenced("cad")
			p.keepsSeat()
		})
	}
}

func TestProcedureNodeHasChangesThatOthersLost(t *testing.T) {
	for _, choice := range []string{"replace the node", "continue from the node"} {
		t.Run(choice, func(t *testing.T) {
			p := startProcedure(t, "A node has changes that the others lost")
			p.snapshotVMs(1, 3)
			p.lead(2)
			p.sh(applyLines("L-2", "mesh", "expiry: never"))
			p.sh(asClient("seatkeeper checkout cad --user lost"))
			p.sh(on(revert, 1, 3) + "\n" + on("systemctl stop seatkeeper", 2) + "\n" + on(boot, 1, 3))
			p.sh(asClient("seatkeeper run cad --user bob --timeout 1m -- true"))

			p.sh(on(boot, 2))
			p.says(p.command("seatkeeper doctor"), "node-2", "/var/lib/seatkeeper/overwritten-")
			p.says("seatkeeper status", "has lost leases", fenceAlarm)
			p.isFenced("cad")
			p.keepsSeat()
			p.succeeds(on("cd /var/lib/seatkeeper;"+p.command("jq"), 2), "L-2")
			if choice == "replace the node" {
				p.sh("seatkeeper license apply L-2.lic")
				p.sh(on("systemctl stop seatkeeper;"+startEmpty, 2))
				p.replaceOnSameMachine(2)
				p.healthy(3)
			} else {
				p.sh(on("systemctl stop seatkeeper", 1, 3))
				p.recoverFrom(2)
				p.succeeds("seatkeeper leases", " lost ")
			}
			p.succeeds("seatkeeper license list", "L-2")
			p.keepsSeat()
		})
	}
}

func TestProcedureRehearseRecovery(t *testing.T) {
	p := startProcedure(t, "Rehearse a recovery")
	const clusterID = "seatkeeper status -o json | jq -r .cluster_id"
	production := strings.TrimSpace(p.sh(clusterID))
	p.sh(asClient("seatkeeper run cad --user early -- true"))

	p.sh(on("systemctl stop seatkeeper; cp -a /var/lib/seatkeeper /mnt/admin/data; systemctl start seatkeeper", 3))
	p.sh(on("cp -a /mnt/admin/data /var/lib/seatkeeper; cp -a /mnt/node-3/etc/* /etc/seatkeeper;"+editConfig("/^join/!s/10.9.0.3/10.9.0.4/g"), 4))
	p.sh(on(confirmed(p.command("seatkeeper operator recover"))+";"+p.command("systemctl start"), 4))
	const onCopy = "export SEATKEEPER_ADDR=https://10.9.0.4:7800; "
	p.says("("+onCopy+p.command("seatkeeper status")+")", " leader ", "rehearsal")
	p.succeeds("("+onCopy+clusterID+";"+p.command("seatkeeper license list")+")", "rehearsal-"+production, "L-1")

	p.backUp()
	p.sh(on("seatkeeper init", 5))
	const onTestCluster = "cd /mnt/admin; export SEATKEEPER_CONFIG=" + adminConfig + ";"
	p.sh(on(onTestCluster+confirmed(p.command("seatkeeper snapshot restore")), 5))
	p.says(on(onTestCluster+clusterID+"; seatkeeper license list;"+p.command("seatkeeper usage"), 5), "rehearsal-"+production, "L-1", " early ")

	// The copies can reach production, and the first one still has its gossip key and its join addresses.
	p.sh(on("systemctl restart seatkeeper", 3, 4))
	p.serves(3)
	p.succeeds(clusterID, production)
	p.says("seatkeeper doctor -q", nothingFound)
}
