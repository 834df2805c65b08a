package conformance_test

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
)

// startForked starts a C test program that holds a seat and has forked. The child process exits when its input is closed.
func (m *machine) startForked(feature string, settings ...string) (parent, child *driver) {
	return m.checkOutAndFork(m.program("forking", settings...), feature)
}

func (m *machine) checkOutAndFork(cmd *exec.Cmd, feature string) (parent, child *driver) {
	childIn, toChild, err := os.Pipe()
	must(m.t, err)
	fromChild, childOut, err := os.Pipe()
	must(m.t, err)
	cmd.ExtraFiles = []*os.File{childIn, childOut}
	parent = m.startHost(cmd)
	childIn.Close()
	childOut.Close()
	m.t.Cleanup(func() { toChild.Close(); fromChild.Close() })
	child = &driver{t: m.t, in: toChild, out: bufio.NewScanner(fromChild)}
	parent.do("take "+feature, "fork")
	child.expect("valid", "true")
	return parent, child
}

func childFollowsParent(m *machine) {
	parent, child := m.startForked("steady")
	child.do("watch")
	parent.do("borrow", "renew")
	child.expect("stop", "true")
	parent.do("return")
	child.expect("valid", "after_fork")
	parent.exit()
	child.in.Close()

	parent, child = m.startForked("steady")
	me, err := user.Current()
	must(m.t, err)
	m.command("kill", "--user", me.Username)
	parent.expect("renew", "removed_by_admin")
	child.expect("valid", "after_fork")
	parent.exit()
	child.in.Close()
}

func childFollowsMachineLicense(m *machine) {
	acme := m.newVendor("acme")
	id := m.machineID("home")
	file := m.t.TempDir() + "/machine.lic"
	code := m.requestMachineCode(id)
	for _, expiry := range []string{"never", "9999-12-31", "2099-06-30"} {
		must(m.t, os.WriteFile(file, m.signForMachine(acme.signerFile, code, entry("sketch", "1", 1, expiry)), 0o600))
		cmd := m.program("forking")
		cmd.Args = append(cmd.Args, "vendor_key="+acme.key, "license_path="+file)
		parent, child := m.checkOutAndFork(m.offline(cmd, id), "sketch")
		parent.do("checkin")
		child.expect("valid", "after_fork")
		parent.do("take sketch") // the child must not keep the only seat locked
		parent.exit()
		child.in.Close()
	}
}

func childNoticesClockJumps(m *machine) {
	parent, child := m.startForked("steady")
	child.expect("suspend", "after_fork")
	child.expect("pause", "after_fork")
	child.expect("valid", "true")
	parent.exit()
}

// The parent process gets no response to its check-in, so it is still waiting when the cluster has freed the seat. By then, the
// forked child must already treat the seat as invalid.
func childStopsBeforeCheckIn(m *machine) {
	for _, release := range []func(parent *driver){
		func(parent *driver) { parent.send("checkin") },
		func(parent *driver) { parent.send("close") },
		func(parent *driver) { must(m.t, parent.in.Close()) },
		func(parent *driver) { must(m.t, parent.cmd.Process.Signal(syscall.SIGTERM)) },
	} {
		var muted atomic.Bool
		parent, child := m.startForked("steady", "SEATKEEPER_ADDR="+m.mutableRelay(&muted), "SEATKEEPER_FORWARD=1")
		muted.Store(true)
		release(parent)
		m.awaitLeases(0)
		child.expect("valid", "after_fork")
		_ = parent.cmd.Process.Kill() // the parent process may have exited already
		child.in.Close()
	}
}

// mutableRelay returns the address of a TCP relay to a node. While muted is true, the relay drops the node's responses.
func (m *machine) mutableRelay(muted *atomic.Bool) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(m.t, err)
	m.t.Cleanup(func() { listener.Close() })
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			far, err := net.Dial("tcp", m.Addresses[0])
			if err != nil {
				near.Close()
				continue
			}
			go func() { _, _ = io.Copy(far, near); far.Close() }()
			go func() { _, _ = io.Copy(mutedWriter{near, muted}, far); near.Close() }()
		}
	}()
	return listener.Addr().String()
}

type mutedWriter struct {
	to    io.Writer
	muted *atomic.Bool
}

func (w mutedWriter) Write(data []byte) (int, error) {
	if w.muted.Load() {
		return len(data), nil
	}
	return w.to.Write(data)
}

// childOutlivesParent has to wait for leases to expire, so it runs all of its repetitions concurrently to save time.
func childOutlivesParent(m *machine) {
	var parents, children []*driver
	for range *repeat {
		parent, child := m.startForked("fleeting")
		parents, children = append(parents, parent), append(children, child)
	}
	last := parents[len(parents)-1]
	last.send("remaining")
	millis, err := strconv.Atoi(last.read())
	must(m.t, err)
	firstDeadline := time.Now().Add(time.Duration(millis+1) * time.Millisecond)
	eventually(m.t, "the first deadlines have passed", func() bool { return time.Now().After(firstDeadline) })
	for i, child := range children {
		child.expect("valid", "true")
		parents[i].killWith(syscall.SIGKILL)
	}
	m.awaitLeases(0)
	for _, child := range children {
		child.expect("valid", "after_fork")
	}
}
