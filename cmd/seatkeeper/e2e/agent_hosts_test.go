//go:build linux

package e2e

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/tokens"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// The subtests cover common ways to run agents on a host: two agents side by side, an agent on a TCP port, an agent
// that reloads its config, and an agent that restarts while callers query it.
func TestAgentKeepsSeatsInCommonHostSetups(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("two", 4, longGraceProfile), unsharedFeature("tcp", 2, longGraceProfile), unsharedFeature("few", 9, longGraceProfile),
		unsharedFeature("kept", 2, longGraceProfile), unsharedFeature("led", 2, longGraceProfile), unsharedFeature("own", 2, longGraceProfile)))
	runConcurrently(t, map[string]func(*testing.T){
		"two agents side by side":     func(t *testing.T) { testTwoAgentsAreIndependent(t, s) },
		"TCP listener":                func(t *testing.T) { testAgentOnTCP(t, s) },
		"config reload":               func(t *testing.T) { testAgentReloadsConfig(t, s) },
		"restart keeps seats":         func(t *testing.T) { testAgentRestartKeepsSeats(t, s) },
		"caller-generated session ID": func(t *testing.T) { testAgentCallerSessionID(t, s) },
	})
	// A leader change does not affect the seats that programs hold through the agent.
	a := s.startAgent(t)
	p := startSleeper(t)
	before := a.mustRequest(t, "/v1/checkout", checkoutForPID("led", p.Process.Pid)).onlySeat(t)
	s.leader(t).Kill()
	eventually(t, "a checkout by the new leader", func() error {
		if status, got := a.request(t, "/v1/checkout", `{"feature":"led","ttl_ms":60000}`); status != http.StatusOK {
			return fmt.Errorf("%d %s", status, got.Message)
		}
		return nil
	})
	if after := a.mustRequest(t, "/v1/session?pid="+strconv.Itoa(p.Process.Pid), "").onlySeat(t); after.FencingToken != before.FencingToken || after.ID != before.ID {
		t.Errorf("after a leader change, the program has %+v, want %+v", after, before)
	}
}

func testTwoAgentsAreIndependent(t *testing.T, s *testCluster) {
	first, second := s.startAgent(t), s.startAgent(t)
	p, q := startSleeper(t), startSleeper(t)
	one := first.mustRequest(t, "/v1/checkout", checkoutForPID("two", p.Process.Pid)).onlySeat(t)
	two := second.mustRequest(t, "/v1/checkout", checkoutForPID("two", q.Process.Pid)).onlySeat(t)
	if one.ID == two.ID {
		t.Fatalf("both agents got the same lease: %+v", one)
	}
	if status, got := first.request(t, "/v1/session?pid="+strconv.Itoa(q.Process.Pid), ""); status != http.StatusNotFound {
		t.Errorf("the first agent knows a session of the second: %d %+v", status, got)
	}
	for want, args := range map[string][]string{
		"another agent is listening on " + first.socket: {"--socket", first.socket, "--state-dir", filepath.Join(t.TempDir(), "s")},
		"is used by another agent":                      {"--socket", first.socket + "2", "--state-dir", filepath.Join(first.dir, "state")},
	} {
		code, _, stderr := run(t, s.clientEnv(), append([]string{"agent"}, args...)...)
		if code != cli.ExitError1 || !strings.Contains(stderr, want) || !strings.Contains(stderr, "--state-dir") {
			t.Errorf("%v: exit code %d, %q, want %q and a hint about --state-dir", args, code, stderr, want)
		}
	}
	second.signal(syscall.SIGKILL)
	<-second.exited
	if got := first.mustRequest(t, "/v1/session?pid="+strconv.Itoa(p.Process.Pid), "").onlySeat(t); got != one {
		t.Errorf("killing one agent changed the other agent's seat: %+v, want %+v", got, one)
	}
	second.launch(t)
	if got := second.mustRequest(t, "/v1/session?pid="+strconv.Itoa(q.Process.Pid), "").onlySeat(t); got.FencingToken != two.FencingToken {
		t.Errorf("after its restart, the second agent has fencing token %s, want %s", got.FencingToken, two.FencingToken)
	}
	if n := s.inUse(t, "two"); n != 2 {
		t.Errorf("%d seats in use, want 2", n)
	}
}

func testAgentOnTCP(t *testing.T, s *testCluster) {
	dir, address := t.TempDir(), unusedAddress(t)
	tokenFile := filepath.Join(dir, "token")
	args := []string{"--socket", "none", "--listen", address, "--token-file", tokenFile}
	p := start(t, environment(s.clientEnv()), append([]string{"agent", "--state-dir", filepath.Join(dir, "state")}, args...)...)
	status := func() (int, string, string) { return run(t, nil, append([]string{"agent", "status"}, args...)...) }
	eventually(t, "the agent to respond", func() error {
		if code, _, stderr := status(); code != 0 {
			return errors.New(stderr + p.stderr.String())
		}
		return nil
	})
	if info, err := os.Stat(tokenFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the token's file: %v %v, want mode 0600", info, err)
	}
	data, err := os.ReadFile(tokenFile)
	if err != nil {
		t.Fatal(err)
	}
	token := strings.TrimSpace(string(data))
	ask := func(path, body string, headers ...string) (int, agentResponse) {
		req, err := http.NewRequest("POST", "http://"+address+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i < len(headers); i += 2 {
			req.Header.Set(headers[i], headers[i+1])
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var got agentResponse
		if err := json.NewDecoder(resp.Body).Decode(&got); err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, got
	}
	const seat = `{"feature":"tcp","ttl_ms":60000}`
	for name, headers := range map[string][]string{
		"no token":       nil,
		"another token":  {"Authorization", "Bearer " + strings.Repeat("0", len(token))},
		"half the token": {"Authorization", "Bearer " + token[:len(token)/2]},
		"a browser":      {"Authorization", "Bearer " + token, "Origin", "https://evil.example.com"},
	} {
		if status, got := ask("/v1/checkout", seat, headers...); status != http.StatusUnauthorized || got.Reason != "unauthenticated" || len(got.Leases) != 0 {
			t.Errorf("%s: got %d %+v", name, status, got)
		}
	}
	code, got := ask("/v1/checkout", seat, "Authorization", "Bearer "+token)
	if code != http.StatusOK {
		t.Fatalf("with the token: %d %+v", code, got)
	}
	got.onlySeat(t)
	if _, out, _ := status(); !strings.Contains(out, got.Session.ID) || strings.Contains(out+p.stderr.String(), token) {
		t.Errorf("status says\n%s\nand the log\n%s", out, p.stderr.String())
	}
	if err := os.Chmod(tokenFile, 0o644); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := status(); code != cli.ExitConfig || !strings.Contains(stderr, "chmod 600") {
		t.Errorf("status with a world-readable token file: %d %s", code, stderr)
	}
	p.signal(syscall.SIGTERM)
	if code := p.exitCode(); code != 0 {
		t.Errorf("the agent exited with %d: %s", code, p.stderr.String())
	}
}

func testAgentReloadsConfig(t *testing.T, s *testCluster) {
	file := filepath.Join(t.TempDir(), "agent.yaml")
	config := func(text string) {
		if err := os.WriteFile(file, []byte("agent: {"+text+"}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	config("sessions: 2, on_exit: keep")
	a := s.startAgent(t, "--config", file)
	const seat = `{"feature":"few","ttl_ms":600000}`
	first := a.mustRequest(t, "/v1/checkout", seat)
	a.mustRequest(t, "/v1/checkout", seat)
	status, got := a.request(t, "/v1/checkout", seat)
	if status != http.StatusTooManyRequests || got.Reason != "overloaded" || got.Final || !strings.Contains(got.Message, "agent.sessions") {
		t.Errorf("a third session with a limit of two got %d %+v", status, got)
	}
	reload := func(want string) {
		t.Helper()
		n := strings.Count(a.stderr.String(), want)
		a.signal(syscall.SIGHUP)
		eventually(t, "the log to say "+want, func() error {
			if strings.Count(a.stderr.String(), want) == n {
				return errors.New(a.stderr.String())
			}
			return nil
		})
	}
	config("sessions: 3, on_exit: return")
	reload("config reloaded")
	a.mustRequest(t, "/v1/checkout", seat)
	config("sessions: 1, sesions: 2")
	reload("failed to reload the config file; keeping the old settings")
	if !strings.Contains(a.stderr.String(), `did you mean \"agent.sessions\"`) && !strings.Contains(a.stderr.String(), "sesions") {
		t.Errorf("the log does not name the mistake: %s", a.stderr.String())
	}
	config("sessions: 1, on_exit: return")
	reload("config reloaded")
	if again := a.mustRequest(t, "/v1/session?session_id="+first.Session.ID, "").onlySeat(t); again.FencingToken != first.Leases[0].FencingToken {
		t.Errorf("lowering the limit changed an existing session: %+v", again)
	}
	if _, got := a.request(t, "/v1/checkout", seat); got.Reason != "overloaded" {
		t.Errorf("above the lower limit: %+v", got)
	}
	a.signal(syscall.SIGTERM)
	if code := a.exitCode(); code != 0 {
		t.Errorf("the agent exited with %d: %s", code, a.stderr.String())
	}
	s.waitInUse(t, "few", 0) // the reloaded config tells the agent to release its seats when it exits
}

// While the agent restarts, callers get the correct state, an "unreachable" error or no response. They must never be
// told that a seat is lost while the agent still holds it.
func testAgentRestartKeepsSeats(t *testing.T, s *testCluster) {
	a := s.startAgent(t)
	p := startSleeper(t)
	before := a.mustRequest(t, "/v1/checkout", checkoutForPID("kept", p.Process.Pid)).onlySeat(t)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://agent/v1/hold", strings.NewReader(`{"feature":"kept"}`))
	if err != nil {
		t.Fatal(err)
	}
	held, err := unixSocketClient(a.socket).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer held.Body.Close()
	lines := bufio.NewReader(held.Body)
	line, err := lines.ReadBytes('\n')
	var first agentResponse
	if err != nil || json.Unmarshal(line, &first) != nil {
		t.Fatalf("%q %v", line, err)
	}
	first.onlySeat(t)
	done := make(chan struct{})
	var asking sync.WaitGroup
	for range 4 {
		asking.Go(func() {
			for {
				select {
				case <-done:
					return
				default:
				}
				resp, err := a.http.Get("http://agent/v1/session?pid=" + strconv.Itoa(p.Process.Pid))
				if err != nil {
					// The agent is down. Retry almost at once, to reach it while it is still starting.
					elapse(t, time.Millisecond)
					continue
				}
				var got agentResponse
				err = json.NewDecoder(resp.Body).Decode(&got)
				resp.Body.Close()
				if err == nil && resp.StatusCode == http.StatusOK && !got.Valid || err == nil && resp.StatusCode != http.StatusOK && got.Reason != "unreachable" {
					t.Errorf("during the agent's restart, a caller got %d %+v", resp.StatusCode, got)
					return
				}
			}
		})
	}
	a.signal(syscall.SIGTERM)
	if code := a.exitCode(); code != 0 {
		t.Errorf("the agent exited with %d: %s", code, a.stderr.String())
	}
	if rest, _ := io.ReadAll(lines); strings.Contains(string(rest), `"valid":false`) {
		t.Errorf("the /v1/hold stream reported a lost seat: %s", rest)
	}
	a.launch(t)
	after := a.mustRequest(t, "/v1/session?pid="+strconv.Itoa(p.Process.Pid), "").onlySeat(t)
	close(done)
	asking.Wait()
	if after.FencingToken != before.FencingToken {
		t.Errorf("after the restart, the program has fencing token %s, want %s", after.FencingToken, before.FencingToken)
	}
	// The caller that held its seat through an open /v1/hold request reconnects with its session ID before the session expires.
	again, err := unixSocketClient(a.socket).Post("http://agent/v1/hold", "application/json",
		strings.NewReader(fmt.Sprintf(`{"feature":"kept","session_id":%q}`, first.Session.ID)))
	if err != nil {
		t.Fatal(err)
	}
	line, _ = bufio.NewReader(again.Body).ReadBytes('\n')
	var back agentResponse
	if err := json.Unmarshal(line, &back); err != nil || back.onlySeat(t).FencingToken != first.Leases[0].FencingToken {
		t.Errorf("after reconnecting, the caller got %s (%v), want token %s", line, err, first.Leases[0].FencingToken)
	}
	again.Body.Close()
	s.waitInUse(t, "kept", 1)
}

// A caller that generates its own session ID can safely repeat a checkout whose response was lost.
func testAgentCallerSessionID(t *testing.T, s *testCluster) {
	a := s.startAgent(t)
	own := `{"feature":"own","ttl_ms":60000,"session_id":"` + strings.Repeat("0a", 16) + `"}`
	one := a.mustRequest(t, "/v1/checkout", own)
	if two := a.mustRequest(t, "/v1/checkout", own); two.onlySeat(t) != one.onlySeat(t) {
		t.Errorf("a repeated checkout returned %+v, want %+v", two, one)
	}
	a.mustRequest(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q}`, one.Session.ID))
	if three := a.mustRequest(t, "/v1/checkout", own); three.onlySeat(t).FencingToken == one.onlySeat(t).FencingToken {
		t.Errorf("after the check-in, the same lease was granted again: %+v", three)
	}
	if left, _ := filepath.Glob(filepath.Join(a.dir, "state", "*.json")); len(left) != 1 {
		t.Errorf("the recreated session has the state files %v, want one", left)
	}
	a.mustRequest(t, "/v1/checkin", fmt.Sprintf(`{"session_id":%q}`, one.Session.ID))
}

// The cluster requires TLS and access tokens, and the agent uses the normal client settings. The agent must keep its
// seats across a crash, return a clear error once its access token is revoked, and never expose its secrets.
func TestAgentWorksOnASecureClusterWithoutLeakingSecrets(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 3, longGraceProfile)))
	out := s.mustSucceed(t, "token", "create", "--role", "client", "-o", "json")
	var made tokens.NewToken
	if err := json.Unmarshal([]byte(out), &made); err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "skagent")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	env := environment(s.envWithToken(made.Token))
	socket, state := filepath.Join(dir, "a.sock"), filepath.Join(dir, "state")
	speak := unixSocketClient(socket)
	begin := func() *process {
		p := start(t, env, "agent", "--socket", socket, "--state-dir", state, "--host", "ws1")
		eventually(t, "the agent to respond", func() error {
			_, err := speak.Get("http://agent/livez")
			return err
		})
		return p
	}
	agent := begin()
	p := startSleeper(t)
	_, got := requestAgent(t, speak, "/v1/checkout", checkoutForPID("cad", p.Process.Pid))
	before := got.onlySeat(t)
	secrets := map[string]string{"token": made.Token}
	records, _ := filepath.Glob(filepath.Join(state, "*.json"))
	for _, file := range records {
		var r struct{ Session struct{ Secret string } }
		data, err := os.ReadFile(file)
		if err != nil || json.Unmarshal(data, &r) != nil || len(r.Session.Secret) < 16 {
			t.Fatalf("%s: %v %s", file, err, data)
		}
		secrets["session secret"] = r.Session.Secret
	}
	args, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", agent.cmd.Process.Pid))
	if err != nil || len(records) != 1 {
		t.Fatal(err, records)
	}
	logs := agent.stderr.String()
	agent.signal(syscall.SIGKILL)
	<-agent.exited
	agent = begin()
	_, got = requestAgent(t, speak, "/v1/session?pid="+strconv.Itoa(p.Process.Pid), "")
	if after := got.onlySeat(t); after.FencingToken != before.FencingToken {
		t.Errorf("after the agent was killed and restarted, the fencing token is %s, want %s", after.FencingToken, before.FencingToken)
	}
	s.mustSucceed(t, "token", "revoke", made.ID)
	status, got := requestAgent(t, speak, "/v1/checkout", `{"feature":"cad","ttl_ms":60000}`)
	if status != http.StatusUnauthorized || got.Reason != "unauthenticated" || got.Message == "" {
		t.Errorf("checkout with a revoked access token: %d %+v", status, got)
	}
	agent.signal(syscall.SIGTERM)
	agent.exitCode()
	logs += agent.stderr.String()
	for what, secret := range secrets {
		for place, text := range map[string]string{"log": logs, "arguments": string(args), "answers": fmt.Sprintf("%+v", got)} {
			if strings.Contains(text, secret) {
				t.Errorf("the agent's %s has the %s", place, what)
			}
		}
	}
}
