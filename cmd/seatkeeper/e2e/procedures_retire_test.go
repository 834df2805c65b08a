//go:build linux

package e2e

import (
	"regexp"
	"strings"
	"testing"
)

const autopilotState = "seatkeeper operator autopilot state"

func TestProcedureRetireHostFromClusterAndAdmitItAgain(t *testing.T) {
	p := startProcedure(t, "Retire a host")
	p.join(4, "")
	p.succeeds("seatkeeper operator raft retire-peer node-3", "is retired", "--untrusted")
	p.waitForOutput(autopilotState, "Healthy: true\nFailure Tolerance: 1", "retired: node-3-")
	report := p.waitForOutput("seatkeeper doctor -q --addr https://10.9.0.3:7800", "cluster/retired")
	if strings.Contains(report, "Raft port") {
		t.Errorf("the doctor blames the network:\n%s", report)
	}
	p.sh(`SEATKEEPER_ADDR=https://10.9.0.1:7800,https://10.9.0.2:7800,https://10.9.0.4:7800`)
	p.sh(onMachines("systemctl disable --now seatkeeper", 3))
	p.checkServing(3)
	p.waitForOutput("seatkeeper doctor -q", nothingFound)

	p.sh(onMachines(startEmpty, 3))
	p.waitForOutput(autopilotState, "was retired")
	p.waitForOutput(onMachines(printJournal, 3), "an administrator has retired it")
	p = p.procedure("Admit a retired host again")
	p.sh(p.command("seatkeeper operator raft admit-peer"))
	p.waitForCount(listPeers+" | grep node-3", "node-3-", 1)
	p.waitForCount(autopilotState, "retired", 0)
}

// The untrusted host is the one on which "seatkeeper init" ran. It is the leader, and keeps running while it is retired.
func TestProcedureRetireUntrustedHost(t *testing.T) {
	p := startProcedure(t, "Retire a host that you no longer trust")
	p.join(4, "")
	steps := p.sh(p.command("seatkeeper operator raft retire-peer", "node-3", "node-1"))
	printed := func(command string) string {
		t.Helper()
		if !strings.Contains(steps, command) {
			t.Fatalf("the printed steps lack %q:\n%s", command, steps)
		}
		return command
	}
	p.sh(printed("seatkeeper token create --role admin") + ` >admin.token
		unset SEATKEEPER_CONFIG
		export SEATKEEPER_TOKEN_FILE=/mnt/admin/admin.token SEATKEEPER_ADDR=https://10.9.0.2:7800,https://10.9.0.3:7800,https://10.9.0.4:7800`)
	p.sh(strings.Join(regexp.MustCompile(`seatkeeper token revoke \w+`).FindAllString(steps, -1), "\n"))
	p.fails(onMachines("seatkeeper token list --addr https://10.9.0.2:7800 --config "+adminConfig, 1), "unauthenticated")
	p.sh("seatkeeper operator gossip rotate-key >gossip.key")
	p.sh(onMachines(editConfig(`s|^  key: .*|  key: $(cat /mnt/admin/gossip.key)|`)+restartNode, 2, 3, 4))

	install := func(from, to string) {
		t.Helper()
		p.sh(onMachines("cat /mnt/admin/"+from+" >/etc/seatkeeper/"+to+"; systemctl reload seatkeeper", 2, 3, 4))
		p.checkServing(3)
	}
	p.sh("seatkeeper tls ca create --dir next; cat next/ca.pem >>ca.pem")
	install("ca.pem", "ca.pem")
	install("next/ca-key.pem", "ca-key.pem")
	install("next/ca.pem", "ca.pem")
	p.sh("cp next/ca.pem ca.pem")
	p.sh(printed("seatkeeper borrow rotate"))
	p.waitForCount(printed("seatkeeper token list")+tokenDescriptions, "first admin token", 0)

	p.waitForOutput("seatkeeper doctor -q", nothingFound)
	p.sh(onMachines(powerCut+"; rm /var/log/journal;"+boot, 1))
	p.waitForOutput(onMachines(printJournal, 1), "an administrator has retired it")
}
