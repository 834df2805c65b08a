//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// queuedUsers lists the users that wait for seats, in the order of their arrival.
var queuedUsers = []struct {
	user  string
	seats int
}{{"u1", 1}, {"u2", 1}, {"u3", 2}, {"u4", 1}, {"u5", 1}}

// Five users wait for two seats, and one of them needs both. Two seats of another feature are set aside (booked) for a job. After
// a leader kill, the queue keeps its order, the user who needs two seats is not starved, and the job can check out its booked
// seats.
func TestLeaderKillPreservesQueueOrderAndSeatsHeldForJobs(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 2, longGraceProfile), unsharedFeature("solver", 2, longGraceProfile)))
	_, holder := s.newSDKSession(t, "ann", nil, client.SessionConfig{})
	mustCheckout(t, holder, "cad", 2)

	got := make(chan string, len(queuedUsers))
	for i, w := range queuedUsers {
		_, session := s.newSDKSession(t, w.user, nil, client.SessionConfig{})
		go func() {
			_, err := session.CheckoutWait(t.Context(), 2*time.Minute, client.Item{Feature: "cad", Count: w.seats})
			if err != nil {
				got <- fmt.Sprint(w.user, ": ", err)
				return
			}
			got <- w.user
			_ = session.Close(t.Context())
		}()
		eventually(t, w.user+" to be queued", func() error { return s.checkQueue(i + 1) })
	}
	if code, out, text := s.cli(t, "booking", "create", "job-1", "solver", "-n", "2", "--for", "5m", "--user", "zoe"); code != 0 {
		t.Fatal(code, out, text)
	}
	if code, _, text := s.cli(t, "checkout", "solver"); code != cli.ExitNoSeat || !strings.Contains(text, "2 booked") {
		t.Errorf("checkout without the booking: exit %d, %s", code, text)
	}

	old := s.leader(t)
	old.Kill()
	eventually(t, "another leader serves the same queue", func() error { return s.checkQueue(len(queuedUsers)) })
	if code, _, text := s.cli(t, "checkout", "solver"); code != cli.ExitNoSeat {
		t.Errorf("checkout without the booking, after the kill: exit %d, %s", code, text)
	}
	code, out, text := s.cli(t, "run", "solver", "-n", "2", "--user", "zoe", "--booking", "job-1", "--", "sh", "-c", "echo $SEATKEEPER_LEASE_ID")
	if code != 0 || strings.TrimSpace(out) == "" {
		t.Errorf("the job: exit %d, %q %s", code, out, text)
	}

	if err := holder.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	var order []string
	for range queuedUsers {
		select {
		case user := <-got:
			order = append(order, user)
		case <-time.After(waitTimeout):
			t.Fatalf("after %v nobody gets a seat", order)
		}
	}
	slices.Sort(order[:2]) // two seats became free at once, so the first two users may be served in either order
	slices.Sort(order[3:])
	if want := []string{"u1", "u2", "u3", "u4", "u5"}; !slices.Equal(order, want) {
		t.Errorf("served in the order %v, want %v", order, want)
	}
	s.waitInUse(t, "cad", 0)
	if err := old.Start(); err != nil {
		t.Fatal(err)
	}
	s.waitForSameState(t)
}

// checkQueue returns an error unless the queue consists of the first n queuedUsers, in order.
func (s *testCluster) checkQueue(n int) error {
	code, out, text := s.cli(s.t, "queue", "cad", "-o", "json")
	if code != 0 {
		return fmt.Errorf("exit %d: %s", code, text)
	}
	var answer struct {
		Places []struct {
			User     string
			Position int
		}
	}
	if err := json.Unmarshal([]byte(out), &answer); err != nil {
		return err
	}
	if len(answer.Places) != n {
		return fmt.Errorf("%d wait, want %d", len(answer.Places), n)
	}
	for i, p := range answer.Places {
		if p.User != queuedUsers[i].user || p.Position != i+1 {
			return fmt.Errorf("queue entry %d is %+v, want %s", i+1, p, queuedUsers[i].user)
		}
	}
	return nil
}

// "booking create --wait" queues until it can set seats aside for a job, even across a leader kill. Checkouts, including those
// through the agent, use the booking named in SEATKEEPER_BOOKING. An unknown name is ignored in that variable, but is an error in
// the flag --booking.
func TestJobCanQueueToBookSeatsAndThenCheckThemOut(t *testing.T) {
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
