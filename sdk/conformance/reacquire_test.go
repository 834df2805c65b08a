package conformance_test

import "syscall"

// seatsOutlastOutages makes three programs miss their heartbeats at the same time, so that the test waits for lease
// expiry only once.
func seatsOutlastOutages(m *machine) {
	cable := startTCPRelay(m.t, m.Addresses[0])
	overCable := []string{"SEATKEEPER_ADDR=" + cable.address, "SEATKEEPER_FORWARD=1"}
	manual, offline, suspended := m.start(overCable...), m.start(overCable...), m.start()
	manual.do("take brief")
	offline.do("keep away")
	suspended.do("keep nap")
	must(m.t, suspended.cmd.Process.Signal(syscall.SIGSTOP))
	cable.cut.Store(true)
	m.awaitLeases(0)

	manual.expect("valid brief", "false")
	manual.expect("remaining brief", "0")
	manual.expect("show brief", "missed_heartbeat")
	manual.expect("await brief", "false")
	offline.expectReacquiring("away")
	if m.hasInterruptCommand {
		offline.do("interrupt away")
	}
	cable.cut.Store(false)
	manual.do("renew brief")
	manual.expect("show brief", m.wantShowOutput("brief", false))
	manual.exit()
	offline.expect("await away", "true")
	offline.awaitNotification("away", "valid")
	offline.expect("show away", m.wantKeptOutput("away"))
	offline.exit()

	m.command("booking", "create", "other", "nap", "--for", "1h")
	must(m.t, suspended.cmd.Process.Signal(syscall.SIGCONT))
	m.awaitQueue(1)
	suspended.expectReacquiring("nap")
	suspended.send("await nap")
	m.command("booking", "cancel", "other")
	suspended.expectResponse("true")
	suspended.awaitNotification("nap", "valid")
	suspended.expect("show nap", m.wantKeptOutput("nap"))

	m.awaitLeases(1)
	m.command("kill", "--feature", "nap")
	suspended.expectFinalLoss("nap")
	suspended.expect("show nap", "removed_by_admin")
	suspended.exit()
}

func requeuedSeatComesBack(m *machine) {
	manual, keeping, urgent := m.start(), m.start(), m.start()
	manual.do("take draw")
	keeping.do("keep single")
	urgent.send("queue single")
	m.awaitQueue(1)
	m.command("kill", "--requeue", "--feature", "draw")
	m.command("kill", "--requeue", "--feature", "single")
	urgent.expectResponse("ok")

	manual.do("lose draw")
	manual.expect("show draw", "requeued")
	manual.expect("await draw", "false")
	manual.expect("reacquiring draw", "false")
	m.awaitQueue(1)
	keeping.expectReacquiring("single")
	urgent.exit()
	keeping.expect("await single", "true")
	keeping.awaitNotification("single", "valid")
	keeping.expect("show single", m.wantKeptOutput("single"))
	m.awaitLeases(1)
	manual.exit()

	m.command("kill", "--feature", "single")
	keeping.expectFinalLoss("single")
	keeping.expect("show single", "removed_by_admin")
	keeping.exit()
}

func (d *driver) expectReacquiring(feature string) {
	d.t.Helper()
	d.expect("valid "+feature, "false")
	d.expect("reacquiring "+feature, "true")
	d.awaitNotification(feature, "lost")
}

func (d *driver) expectFinalLoss(feature string) {
	d.t.Helper()
	d.awaitNotification(feature, "lost")
	d.expect("await "+feature, "false")
	d.expect("reacquiring "+feature, "false")
}

func (d *driver) awaitNotification(feature, state string) {
	d.t.Helper()
	d.awaitResponse("heard "+feature, state)
}
