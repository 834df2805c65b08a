//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// waitForStderr waits until the process has written text to stderr.
func (p *process) waitForStderr(text string) {
	p.t.Helper()
	eventually(p.t, text, func() error {
		if said := p.stderr.String(); !strings.Contains(said, text) {
			return fmt.Errorf("stderr: %q", said)
		}
		return nil
	})
}

// "booking create --wait" queues until seats are free, even across a leader kill. Commands and clients of the agent use the
// booking that SEATKEEPER_BOOKING names. If that booking does not exist, they check out without it, whereas an unknown --booking
// is an error.
func TestBookingsQueueForSeatsAndAreSelectedByEnvironment(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 2, longGraceProfile), unsharedFeature("mesh", 1, longGraceProfile)))
	in := func(job string, want int, line string) string {
		t.Helper()
		args := strings.Fields(line)
		env := s.envFor(args)
		env["SEATKEEPER_BOOKING"] = job
		code, out, stderr := run(t, env, args...)
		if code != want {
			t.Fatalf("%s: exit code %d, want %d: %s", line, code, want, stderr)
		}
		return out
	}
	waiter := func(job string, position int) *process {
		p := s.startCommand(t, "booking", "create", job, "cad=2", "--for", "1h", "--wait", "2h")
		p.waitForStderr(fmt.Sprint("position ", position))
		return p
	}
	for _, line := range []string{"preview mesh", "run mesh -- true", "checkout mesh"} {
		in("over", 0, line)
	}
	in("", cli.ExitError1, "run cad --booking over -- true")
	in("", 0, "booking create first cad --for 1h")
	if got := in("", 0, "free cad") + in("", 0, "free mesh") + in("", cli.ExitError1, "free cad:9"); got != "1\n0\n" {
		t.Errorf("free prints %q", got)
	}
	if status := in("", 0, "status"); !regexp.MustCompile(`(?m) BOOKED\n *cad .* 1$`).MatchString(status) {
		t.Errorf("status does not show the booked seat:\n%s", status)
	}
	in("", cli.ExitUsage, "booking create odd cad=0 --for 1h")
	in("", cli.ExitNoSeat, "booking create hasty cad=2 --for 1h --wait 10ms")
	if denials := in("", 0, "denials"); strings.Contains(denials, "booking_unknown") {
		t.Errorf("a booking that no longer exists counts as a denial:\n%s", denials)
	}

	interrupted, second := waiter("interrupted", 1), waiter("second", 2)
	interrupted.signal(syscall.SIGTERM)
	if code := interrupted.exitCode(); code != cli.ExitSignal+int(syscall.SIGTERM) || strings.Contains(in("", 0, "queue"), "interrupted") {
		t.Errorf("exit code %d, and the queue is\n%s", code, in("", 0, "queue"))
	}
	in("", cli.ExitNoSeat, "run cad -- true")
	in("first", 0, "run cad -- true")
	in("first", 0, "checkout cad") // this lease is never checked in
	s.leader(t).Kill()
	in("", 0, "booking cancel first --take-back")
	if code := second.exitCode(); code != 0 {
		t.Fatalf("exit code %d: %s", code, second.stderr.String())
	}

	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is missing: the agent is not tested")
	}
	agent := s.startAgent(t)
	for _, line := range []string{
		`../../../deploy/examples/client.sh cad true`,
		`curl -sS --fail-with-body --unix-socket "$SEATKEEPER_AGENT_SOCKET" --data '{"feature":"cad"}' http://agent/v1/checkout`,
	} {
		cmd := exec.Command("sh", "-c", line)
		cmd.Env = append(os.Environ(), "SEATKEEPER_AGENT_SOCKET="+agent.socket, "SEATKEEPER_BOOKING=second")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", line, err, out)
		}
	}
}

func TestRunQueuesForItsSeatAgainAfterLeaseExpires(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(briefSeat))
	p := s.startCommand(t, "run", "cad", "--", "sh", "-c", "echo up; exec sleep 600")
	p.line()
	p.signalJob(syscall.SIGSTOP)
	s.mustSucceed(t, "booking", "create", "other", "cad", "--for", "1h", "--wait", waitTimeout.String())
	p.signalJob(syscall.SIGCONT)
	p.waitForStderr("waiting at position 1")
	s.mustSucceed(t, "booking", "cancel", "other")
	p.waitForStderr("checked out a seat of cad again")
	p.signal(syscall.SIGTERM)
	if code, used := p.exitCode(), s.inUse(t, "cad"); code != cli.ExitSignal+int(syscall.SIGTERM) || used != 0 {
		t.Errorf("exit code %d, %d seats in use: %s", code, used, p.stderr.String())
	}
}
