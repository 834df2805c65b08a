//go:build linux

package e2e

import (
	"testing"
	"time"
)

// says repeats commands, which may fail, until they print a text.
func (s *site) says(script, text string) {
	s.t.Helper()
	s.until("{ "+script+"\n} >said 2>&1 || true; grep -qF '"+text+"' said && echo it-does || cat said", "it-does", 1)
}

// The pages that look for a cause: with the trouble there, their commands name it.
func TestSiteFindsCausesByTheRunbook(t *testing.T) {
	s := newSite(t)
	s.install()
	s.healthy(3)
	s.sh("cp floating.lic FILE; seatkeeper checkout cad -n 4 --user bob --host ws2")

	page := "A user was denied a seat"
	s.says("seatkeeper checkout cad --user eve", "5 of 5")
	s.says(s.quote(page, "seatkeeper denials"), "no_seats")
	s.says(s.quote(page, "seatkeeper doctor -q"), "no seats available (5 licensed")
	s.says(s.quote(page, "seatkeeper doctor FILE"), "FILE: license L-1 from acme can be applied")
	s.sh(s.quote(page, "seatkeeper policy show"))

	page = "All seats are in use"
	s.says(s.quote(page, "seatkeeper leases"), "ws2")
	s.says(s.quote(page, "seatkeeper kill"), "ws1")
	s.sh("seatkeeper kill --user bob")
	s.says(s.quote(page, "seatkeeper usage"), "bob")

	page = "A license must be replaced"
	s.says(s.quote(page, "seatkeeper license inspect"), "L-1")
	s.says(s.quote(page, "seatkeeper license apply")+" "+s.quote(page, "--replace")+" && echo done", "done")

	page = "A program that uses the agent has no seat"
	status := s.quote(page, "seatkeeper agent status")
	s.sh("mount -t tmpfs none /run; mkdir /run/seatkeeper-agent")
	s.says(status, "no agent is listening")
	s.sh("seatkeeper agent --socket /run/seatkeeper-agent/agent.sock --state-dir agent >agent.log 2>&1 &")
	s.says(status+" && echo answers", "answers")

	s.lead(1)
	s.says("SEATKEEPER_ADDR=https://node-1.example.com:7800 "+s.quote("Clients intermittently lose their seats", "seatkeeper monitor"), "leading")
	s.says(s.quote("Run the doctor and collect logs", "seatkeeper debug bundle")+" && ls", ".tar.gz")

	s.sh(on("systemctl power-cut", 3))
	s.says(s.quote("A node is down", "seatkeeper operator autopilot"), "Failure Tolerance: 0")
	s.sh(on("systemctl power-cut", 2))
	s.says(s.quote("No leader", "seatkeeper status")+" || echo exit $?", "exit 2")
	s.says(s.quote("No leader", "seatkeeper doctor"), "1 of 3 voters reachable")
	s.sh(on("systemctl boot", 2, 3))
	s.healthy(3)
}

// The pages that mend one node: their commands name the trouble, and their steps end it.
func TestSiteMendsANodeByTheRunbook(t *testing.T) {
	s := newSite(t)
	s.sh(on("mount -t tmpfs -o size=256m disk /var/lib", 3))
	s.install()
	s.healthy(3)
	s.step("loopback", func() {
		const page = "The server is reachable only on localhost"
		s.sh(on("cp "+nodeConfig+" /root/config;"+editConfig("/^api:/d")+"; systemctl restart seatkeeper", 2))
		s.says("seatkeeper doctor -q", "connection refused")
		s.says(on(s.quote(page, "seatkeeper doctor"), 2), "bound to loopback only: node-2")
		s.sh(on("cp /root/config "+nodeConfig+"; systemctl restart seatkeeper", 2))
		s.healthy(3)
		s.says(s.quote(page, "seatkeeper members"), "node-2.example.com:7800")
	})
	s.step("expired certificate", func() {
		const page = "A certificate has expired"
		s.redateCertificate("node-1", -48*time.Hour)
		s.says(on("systemctl restart seatkeeper", 1), "has expired")
		s.says(on(s.quote(page, "seatkeeper doctor")+" --config "+nodeConfig, 1), "expired on")
		s.sh("(cd pki; " + s.quote(page, "seatkeeper tls cert renew") + ")\n" + copyPair("pki/node-1", "node-1"))
		s.sh(on(s.quote(page, "systemctl"), 1))
		s.healthy(3)
	})
	s.step("full disk", func() {
		const page = "A disk is full, slow or failing"
		s.sh(on("! cat /dev/zero >/var/lib/backups", 3))
		s.says(on("systemctl restart seatkeeper", 3), "is full")
		s.says(on(s.quote(page, "seatkeeper doctor --config"), 3), "FAIL  disk")
		s.sh(on(s.quote(page, "du")+"; rm /var/lib/backups;"+s.quote(page, "systemctl"), 3))
		s.healthy(3)
		s.until(s.quote(page, "seatkeeper doctor -q"), "disk/space", 0)
	})
}
