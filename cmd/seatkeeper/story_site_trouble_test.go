//go:build linux

package main

import "testing"

// The pages that look for a cause: with the trouble there, their commands name it.
func TestSiteFindsCausesByTheRunbook(t *testing.T) {
	s := newSite(t)
	s.install()
	s.healthy(3)
	says := func(script, text string) {
		t.Helper()
		s.until("{ "+script+"\n} >said 2>&1 || true; grep -qF '"+text+"' said && echo it-does || cat said", "it-does", 1)
	}
	s.sh("cp floating.lic FILE; seatkeeper checkout cad -n 4 --user bob --host ws2")

	page := "A client cannot obtain a licence"
	says("seatkeeper checkout cad --user eve", "5 of 5")
	says(s.quote(page, "seatkeeper denials"), "no_seats")
	says(s.quote(page, "seatkeeper doctor -q"), "all 5 seats are taken")
	says(s.quote(page, "seatkeeper doctor FILE"), "FILE")
	s.sh(s.quote(page, "seatkeeper policy show"))

	page = "Who holds all the seats"
	says(s.quote(page, "seatkeeper leases"), "ws2")
	says(s.quote(page, "seatkeeper kill"), "ws1")
	s.sh("seatkeeper kill --user bob")
	says(s.quote(page, "seatkeeper usage"), "bob")

	page = "A licence is to be changed"
	says(s.quote(page, "seatkeeper license inspect"), "L-1")
	says(s.quote(page, "seatkeeper license apply")+" "+s.quote(page, "--replace")+" && echo done", "done")

	page = "A program behind an agent has no seat"
	status := s.quote(page, "seatkeeper agent status")
	s.sh("mount -t tmpfs none /run; mkdir /run/seatkeeper-agent")
	says(status, "no agent listens")
	s.sh("seatkeeper agent --socket /run/seatkeeper-agent/agent.sock --state-dir agent >agent.log 2>&1 &")
	says(status+" && echo answers", "answers")

	s.lead(1)
	says("SEATKEEPER_ADDR=https://node-1.example.com:7800 "+s.quote("Clients intermittently lose licences", "seatkeeper monitor"), "leading")
	says(s.quote("Anything else: ask the doctor", "seatkeeper debug bundle")+" && ls", ".tar.gz")

	s.sh(on("systemctl power-cut", 3))
	says(s.quote("A node is lost", "seatkeeper operator autopilot"), "Failure Tolerance: 0")
	s.sh(on("systemctl power-cut", 2))
	says(s.quote("No leader", "seatkeeper status")+" || echo exit $?", "exit 2")
	says(s.quote("No leader", "seatkeeper doctor"), "1 of 3 voters answer")
	s.sh(on("systemctl boot", 2, 3))
	s.healthy(3)
}
