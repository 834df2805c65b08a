//go:build linux

package e2e

import (
	"bufio"
	"bytes"
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A devCommand is an invocation of "seatkeeper dev". By default, it runs the program under test on newly reserved ports.
type devCommand struct {
	binary     string
	port       int
	env, flags []string
}

// startDev runs "seatkeeper dev" and waits until it prints that the cluster is ready. Use it only to test that command.
func startDev(t *testing.T, c devCommand) (*process, dev.Ready) {
	t.Helper()
	if c.port == 0 {
		c.port = reservePorts(t)
	}
	args := append([]string{"dev", "--port", strconv.Itoa(c.port), "-o", "json"}, c.flags...)
	// "seatkeeper dev" must ignore these settings of another cluster.
	others := []string{"SEATKEEPER_CACERT=another-cluster.pem", "SEATKEEPER_TOKEN=of another cluster"}
	p := startProcess(t, append(others, c.env...), exec.Command(cmp.Or(c.binary, programUnderTest(t)), args...))
	var ready dev.Ready
	if err := json.Unmarshal([]byte(p.line()), &ready); err != nil {
		t.Fatal(err)
	}
	return p, ready
}

// runAt runs a command against a dev cluster, checks its exit code, and returns its stdout.
func runAt(r dev.Ready, t *testing.T, want int, args ...string) string {
	t.Helper()
	code, out, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": strings.Join(r.Addresses, ",")}, args...)
	if code != want {
		t.Fatalf("seatkeeper %s: exit code %d, want %d\n%s%s", strings.Join(args, " "), code, want, out, stderr)
	}
	return out
}

func statusAt(r dev.Ready, t *testing.T) *pb.StatusResponse {
	t.Helper()
	var st pb.StatusResponse
	if err := protojson.Unmarshal([]byte(runAt(r, t, 0, "status", "-o", "json")), &st); err != nil {
		t.Fatal(err)
	}
	return &st
}

func findReadyNode(r dev.Ready, id string) dev.ReadyNode {
	for _, n := range r.Nodes {
		if strings.HasPrefix(id, n.Name+"-") {
			return n
		}
	}
	return dev.ReadyNode{}
}

// The subtests share one dev cluster, because none of them kills a node.
func TestDevClusterAnswersCLICommandsAndHTTPRequests(t *testing.T) {
	t.Parallel()
	cluster, ready := startDev(t, devCommand{})
	t.Run("curl gets a seat from each node", func(t *testing.T) { testCurl(t, ready) })
	t.Run("checkout, renew and checkin commands", func(t *testing.T) { testSessionCommands(t, ready) })
	t.Run("monitor skips an unreachable address", func(t *testing.T) {
		nobody := ready
		nobody.Addresses = append([]string{unusedAddress(t)}, ready.Addresses...)
		if lines := runAt(nobody, t, 0, "monitor", "--follow=false"); !strings.Contains(lines, "ready: node=node-1-") {
			t.Errorf("with an unreachable first address, monitor printed %q", lines)
		}
	})
	t.Run("lists in each format", func(t *testing.T) { testFormats(t, ready) })
	t.Run("shells complete features", func(t *testing.T) { testCompletion(t, ready) })
	t.Run("kill", func(t *testing.T) { testKill(t, ready) })
	t.Run("run", func(t *testing.T) { testRun(t, ready) })
	t.Run("licenses", func(t *testing.T) { testLicenses(t, ready) })
	t.Run("leadership transfer", func(t *testing.T) { testTransfer(t, ready) })
	t.Run("a second cluster on these ports", func(t *testing.T) {
		port := ready.Addresses[0][strings.LastIndexByte(ready.Addresses[0], ':')+1:]
		code, _, stderr := run(t, nil, "dev", "--port", port)
		if code != 1 || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, ready.Addresses[0]+" for node-1 is in use") || !strings.Contains(stderr, "--port") {
			t.Errorf("exit code %d, stderr %q", code, stderr)
		}
	})
	t.Run("metrics match the documented list", func(t *testing.T) { testMetrics(t, ready) })

	cluster.signal(syscall.SIGINT)
	if code := cluster.exitCode(); code != 0 {
		t.Errorf("dev exited with %d: %s", code, cluster.stderr.String())
	}
	assertGone(t, ready)
}

// assertGone checks that a dev cluster left nothing behind.
func assertGone(t *testing.T, ready dev.Ready) {
	t.Helper()
	if _, err := os.Stat(ready.DataDir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("%s is still there", ready.DataDir)
	}
	for _, pid := range ready.PIDs {
		if err := syscall.Kill(pid, 0); !errors.Is(err, syscall.ESRCH) {
			t.Errorf("server %d still runs: %v", pid, err)
		}
	}
}

func testCurl(t *testing.T, ready dev.Ready) {
	leader := findReadyNode(ready, statusAt(ready, t).Leader)
	body := `{"feature":"cad","user":"%s","host":"ws1"}`
	for i, address := range ready.Addresses {
		resp, err := http.Post("http://"+address+"/v1/checkout", "application/x-www-form-urlencoded", strings.NewReader(fmt.Sprintf(body, "curl"+strconv.Itoa(i))))
		if err != nil {
			t.Fatal(err)
		}
		data, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		var answer pb.CheckoutResponse
		if err := protojson.Unmarshal(data, &answer); err != nil || resp.StatusCode != http.StatusOK || len(answer.Leases) != 1 || answer.Session.Secret == "" {
			t.Fatalf("%s returned %d %s (%v)", address, resp.StatusCode, data, err)
		}
		renew := fmt.Sprintf(`{"session_id":%q,"session_secret":%q}`, answer.Session.Id, answer.Session.Secret)
		if resp, err = http.Post("http://"+address+"/v1/checkin", "", strings.NewReader(renew)); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("checkin at %s: %v %v", address, resp, err)
		}
		resp.Body.Close()
		if address == leader.Address {
			continue
		}
		stay := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
		if resp, err = stay.Post("http://"+address+"/v1/checkout", "", strings.NewReader(fmt.Sprintf(body, "x"))); err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if want := "http://" + leader.Address + "/v1/checkout"; resp.StatusCode != http.StatusTemporaryRedirect || resp.Header.Get("Location") != want {
			t.Errorf("follower %s returned %d to %q, want 307 to %q", address, resp.StatusCode, resp.Header.Get("Location"), want)
		}
	}
	if n := inUse(statusAt(ready, t), "cad"); n != 0 {
		t.Errorf("%d cad seats in use, want 0", n)
	}
}

// A script can run several checkouts with the same state file in parallel. Each one must get the feature that it requested.
func testParallelCheckouts(t *testing.T, ready dev.Ready, state string) {
	var steps sync.WaitGroup
	for range 3 {
		for _, feature := range []string{"cad", "mesh", "solver"} {
			steps.Go(func() {
				var got pb.CheckoutResponse
				code, out, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": strings.Join(ready.Addresses, ",")}, "checkout", feature, "--state", state, "-o", "json")
				if err := protojson.Unmarshal([]byte(out), &got); code != 0 || err != nil || len(got.Leases) != 1 || got.Leases[0].Feature != feature {
					t.Errorf("concurrent checkout of %s: exit code %d, %v %s", feature, code, got.Leases, stderr)
				}
			})
		}
	}
	steps.Wait()
	runAt(ready, t, 0, "checkin", "--state", state)

	runAt(ready, t, 1, "checkout", "no-such-feature", "--state", state) // a failed checkout must not open a session
	runAt(ready, t, 0, "checkout", "cad", "--state", state)
	kept, err := os.ReadFile(state)
	if err != nil {
		t.Fatal(err)
	}
	// Change the state file as if the response to the checkout had been lost.
	kept = bytes.Replace(kept, []byte(`"opened": true`), []byte(`"opened": false`), 1)
	if err := os.WriteFile(state, kept, 0o600); err != nil {
		t.Fatal(err)
	}
	if out := runAt(ready, t, 0, "checkout", "mesh", "--state", state); !strings.Contains(out, "mesh") {
		t.Errorf("after a lost response, the next checkout returned the wrong lease: %s", out)
	}
	runAt(ready, t, 0, "checkin", "--state", state)
	if st := statusAt(ready, t); inUse(st, "cad")+inUse(st, "mesh")+inUse(st, "solver") != 0 {
		t.Errorf("after all seats were checked in: %v", st.Pools)
	}
}

func testSessionCommands(t *testing.T, ready dev.Ready) {
	state := filepath.Join(t.TempDir(), "job.seat")
	var first, again pb.CheckoutResponse
	mustJSON(t, runAt(ready, t, 0, "checkout", "cad:2026.0", "mesh", "-n", "2", "--state", state, "-o", "json"), &first)
	if info, err := os.Stat(state); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("state file: %v %v, want mode 0600", info.Mode(), err)
	}
	if len(first.Leases) != 2 || first.Leases[0].Count != 2 {
		t.Fatalf("leases %v, want 2 seats of two features", first.Leases)
	}
	mustJSON(t, runAt(ready, t, 0, "checkout", "cad:2026.0", "mesh", "-n", "2", "--state", state, "-o", "json"), &again)
	if len(again.Leases) != 2 || again.Leases[0].Id != first.Leases[0].Id || again.Leases[0].FencingToken != first.Leases[0].FencingToken {
		t.Errorf("a repeated checkout returned %v, want the leases %v", again.Leases, first.Leases)
	}
	if out := runAt(ready, t, 0, "renew", "--state", state); !strings.Contains(out, "active") {
		t.Errorf("renew says %s", out)
	}
	id, token := strconv.FormatUint(first.Leases[0].Id, 10), strconv.FormatUint(first.Leases[0].FencingToken, 10)
	runAt(ready, t, 0, "verify", id, "--token", token)
	runAt(ready, t, 77, "verify", id, "--token", "1")
	runAt(ready, t, 75, "checkout", "mesh", "--user", "other")
	runAt(ready, t, 75, "preview", "mesh", "--user", "other")
	runAt(ready, t, 0, "preview", "cad")
	runAt(ready, t, 1, "checkout", "no-such-feature")
	runAt(ready, t, 1, "checkout", "cad:9999.0")
	runAt(ready, t, 0, "checkin", id, "--state", state)
	if st := statusAt(ready, t); inUse(st, "cad") != 0 || inUse(st, "mesh") != 2 {
		t.Errorf("after returning cad: cad %d, mesh %d in use", inUse(st, "cad"), inUse(st, "mesh"))
	}
	runAt(ready, t, 0, "checkin", "--all", "--state", state)
	if _, err := os.Stat(state); !errors.Is(err, os.ErrNotExist) {
		t.Error("the state file outlived its session")
	}
	if n := inUse(statusAt(ready, t), "mesh"); n != 0 {
		t.Errorf("%d mesh seats in use, want 0", n)
	}
	// Without a state file, the session secret is passed in an environment variable.
	var loose pb.CheckoutResponse
	mustJSON(t, runAt(ready, t, 0, "checkout", "cad", "-o", "json"), &loose)
	env := map[string]string{"SEATKEEPER_ADDR": ready.Addresses[0], "SEATKEEPER_SESSION_SECRET": loose.Session.Secret}
	if code, _, stderr := run(t, env, "checkin", "--session", loose.Session.Id); code != 0 {
		t.Errorf("checkin by secret: %d %s", code, stderr)
	}
	env["SEATKEEPER_SESSION_SECRET"] = "wrong"
	if code, _, _ := run(t, env, "renew", "--session", loose.Session.Id); code == 0 {
		t.Error("a closed session is renewed with a wrong secret")
	}
	testParallelCheckouts(t, ready, state)
}

func testFormats(t *testing.T, ready dev.Ready) {
	for _, args := range [][]string{{"status"}, {"leases"}, {"usage"}, {"members"}, {"license", "list"}, {"operator", "raft", "list-peers"}} {
		out := runAt(ready, t, 0, append(args, "-o", "json")...)
		if !json.Valid([]byte(out)) {
			t.Errorf("%v -o json is not JSON: %s", args, out)
		}
		runAt(ready, t, 0, append(args, "-o", "yaml")...)
	}
	// The CLI's JSON output must have the same field names and types as the API's response.
	resp, err := http.Get("http://" + ready.Addresses[0] + "/v1/status?stale=true")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var api, cli map[string]any
	if err := json.NewDecoder(resp.Body).Decode(&api); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(runAt(ready, t, 0, "status", "-o", "json")), &cli); err != nil {
		t.Fatal(err)
	}
	for name, value := range api {
		if fmt.Sprintf("%T", cli[name]) != fmt.Sprintf("%T", value) {
			t.Errorf("field %s: the API returns %T, the command prints %T", name, value, cli[name])
		}
	}
	if head := strings.Fields(runAt(ready, t, 0, "operator", "raft", "list-peers")); head[0] != "Node" || head[1] != "ID" || head[2] != "Address" {
		t.Errorf("list-peers begins with %v, want Consul's columns", head[:3])
	}
}

func testKill(t *testing.T, ready dev.Ready) {
	state := filepath.Join(t.TempDir(), "s")
	runAt(ready, t, 0, "checkout", "solver", "--user", "ann", "--host", "h1", "--state", state)
	runAt(ready, t, 0, "checkout", "solver", "--user", "bob", "--host", "h2")
	if out := runAt(ready, t, 0, "kill", "--user", "ann", "--dry-run"); !strings.Contains(out, "1 lease would be revoked") {
		t.Errorf("dry run says %s", out)
	}
	if n := inUse(statusAt(ready, t), "solver"); n != 2 {
		t.Fatalf("after a dry run %d seats are in use, want 2", n)
	}
	runAt(ready, t, 0, "kill", "--user", "ann", "--host", "h1")
	if n := inUse(statusAt(ready, t), "solver"); n != 1 {
		t.Errorf("after the kill %d seats are in use, want 1", n)
	}
	if out := runAt(ready, t, 1, "renew", "--state", state); !strings.Contains(out, "removed_by_admin") {
		t.Errorf("renew after the revocation printed: %s", out)
	}
	if out := runAt(ready, t, 0, "kill", "--requeue", "--feature", "solver"); !strings.Contains(out, "1 lease requeued") {
		t.Errorf("requeue says %s", out)
	}

	for range 4 { // four checkouts by the same user on the same host share one seat
		runAt(ready, t, 0, "checkout", "solver", "--user", "ann", "--host", "h1")
	}
	leases := func() []*pb.LeaseEntry {
		var all pb.LeasesResponse
		mustJSON(t, runAt(ready, t, 0, "leases", "--feature", "solver", "-o", "json"), &all)
		return all.Leases
	}
	one := leases()[1]
	if out := runAt(ready, t, 0, "kill", "--lease", fmt.Sprint(one.Id)); !strings.Contains(out, "1 lease revoked") || !strings.Contains(out, "stay in use, because other sessions share them") {
		t.Errorf("one of the sessions that share a seat: %s", out)
	}
	if out := runAt(ready, t, 0, "kill", fmt.Sprint(leases()[0].Handle), "--dry-run"); !strings.Contains(out, "3 leases would be revoked") {
		t.Errorf("dry run of a shared seat says %s", out)
	}
	if out := runAt(ready, t, 0, "kill", fmt.Sprint(leases()[0].Handle)); !strings.Contains(out, "3 leases revoked") || strings.Contains(out, "stay in use") {
		t.Errorf("a shared seat: %s", out)
	}
	if n := inUse(statusAt(ready, t), "solver"); n != 0 {
		t.Errorf("after the kill %d seats are in use", n)
	}
}

func testRun(t *testing.T, ready dev.Ready) {
	env := []string{"SEATKEEPER_ADDR=" + strings.Join(ready.Addresses, ",")}
	shell := func(script string) *process {
		return start(t, env, "run", "cad,solver", "-n", "2", "--", "sh", "-c", script)
	}
	for script, want := range map[string]int{"exit 0": 0, "exit 7": 7, "kill -9 $$": 128 + 9, "test -n \"$SEATKEEPER_FENCING_TOKEN\"": 0} {
		if got := shell(script).exitCode(); got != want {
			t.Errorf("sh -c %q: exit code %d, want %d", script, got, want)
		}
	}
	for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGUSR1} {
		// The shell runs a trap only between two commands, so the loop uses short sleeps.
		p := shell(fmt.Sprintf(`trap "echo got; exit 42" %d; echo up; while :; do sleep 0.02; done`, s))
		if up := p.line(); up != "up" {
			t.Fatalf("the command says %q", up)
		}
		if n := inUse(statusAt(ready, t), "solver"); n != 2 {
			t.Errorf("while it runs %d solver seats are in use, want 2", n)
		}
		p.signal(s)
		if got := p.exitCode(); got != 42 {
			t.Errorf("%v: exit code %d, want the command's 42: %s", s, got, p.stderr.String())
		}
	}
	if st := statusAt(ready, t); inUse(st, "cad") != 0 || inUse(st, "solver") != 0 {
		t.Errorf("after all commands exited: cad %d, solver %d in use", inUse(st, "cad"), inUse(st, "solver"))
	}
	// After "seatkeeper run" crashes, a second run with the same state file resumes the session. The second run releases any
	// seats of that session that it did not request itself.
	state := filepath.Join(t.TempDir(), "run")
	start(t, env, "run", "cad,solver", "--state", state, "--", "sh", "-c", "kill -9 $PPID").exitCode()
	runAt(ready, t, 1, "checkout", "mesh", "--state", state)
	next := start(t, env, "run", "solver", "--state", state, "--", "sh", "-c", "echo up; while :; do sleep 0.02; done")
	next.line()
	if st := statusAt(ready, t); inUse(st, "cad") != 0 || inUse(st, "solver") != 1 {
		t.Errorf("after a crash the next run keeps cad %d, solver %d", inUse(st, "cad"), inUse(st, "solver"))
	}
	next.signal(syscall.SIGTERM)
	next.exitCode()
	runAt(ready, t, 0, "checkout", "cad", "--state", state)
	if p := start(t, env, "run", "solver", "--state", state, "--", "true"); p.exitCode() != 1 || !strings.Contains(p.stderr.String(), "checkin --state") {
		t.Errorf("run must reject a state file from checkout: exit code %d, %s", p.exitCode(), p.stderr.String())
	}
	runAt(ready, t, 0, "checkin", "--state", state)
	killed := start(t, env, "run", "solver", "--on-lost", "term", "--", "sh", "-c", `trap "echo ended; exit" TERM; echo up; for i in $(seq 300); do sleep 0.02; done; echo "goes on"`)
	killed.line()
	killed.signal(syscall.SIGKILL)
	if line := killed.line(); line != "ended" {
		t.Errorf("the command was not terminated after run was killed, and printed: %s", line)
	}
	runAt(ready, t, 0, "kill", "--feature", "solver")
	// If all seats are in use, run fails immediately. With --wait, it starts as soon as a seat is free.
	runAt(ready, t, 0, "checkout", "solver", "-n", "5", "--user", "hog", "--host", "h")
	busy := start(t, env, "run", "solver", "--", "true")
	if got := busy.exitCode(); got != 75 || strings.Count(busy.stderr.String(), "\n") != 1 {
		t.Errorf("no seat free: exit code %d, want 75 and one line: %s", got, busy.stderr.String())
	}
	waiting := start(t, env, "run", "solver", "--wait", "1m", "--", "sh", "-c", "echo got it")
	runAt(ready, t, 0, "kill", "--user", "hog")
	if line := waiting.line(); line != "got it" || waiting.exitCode() != 0 {
		t.Errorf("run with --wait printed %q, exit code %d", line, waiting.exitCode())
	}
}

func testLicenses(t *testing.T, ready dev.Ready) {
	doc := writeTempFile(t, "more.txt", string(dev.SampleLicense("more-1", "acme", []dev.SampleFeature{{Name: "extra", Version: "1.0", Count: 3, Profile: "ci", Borrow: ""}}, time.Now())))
	signed := filepath.Join(t.TempDir(), "more.lic")
	runAt(ready, t, 0, "license", "sign", doc, "--key", ready.SignerFile, "--out", signed)
	runAt(ready, t, 0, "license", "apply", signed)
	if code, _, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": ready.Addresses[0]}, "license", "apply", signed); code != 0 || !strings.Contains(stderr, "already installed") {
		t.Errorf("the same license twice: exit code %d, stderr %q", code, stderr)
	}
	runAt(ready, t, 77, "license", "apply", doc) // the license is rejected because it is not signed
	if out := runAt(ready, t, 0, "license", "list", "more-1", "--text"); !strings.Contains(out, "feature: extra") {
		t.Errorf("license list --text says %s", out)
	}
	runAt(ready, t, 0, "license", "remove", "more-1")
	runAt(ready, t, 1, "checkout", "extra")
}

func testTransfer(t *testing.T, ready dev.Ready) {
	old := statusAt(ready, t).Leader
	runAt(ready, t, 0, "operator", "raft", "transfer-leader")
	eventually(t, "another leader", func() error {
		if now := statusAt(ready, t).Leader; now == old {
			return fmt.Errorf("%s still leads", old)
		}
		return nil
	})
	runAt(ready, t, 0, "operator", "raft", "transfer-leader", "--id", old)
}

func TestLeasesAndStateSurviveALeaderKillAndRestart(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	cluster, ready := startDev(t, devCommand{})
	state := filepath.Join(t.TempDir(), "s")
	var before pb.CheckoutResponse
	mustJSON(t, runAt(ready, t, 0, "checkout", "cad", "-n", "3", "--state", state, "-o", "json"), &before)

	leader := findReadyNode(ready, statusAt(ready, t).Leader)
	if err := syscall.Kill(leader.PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	var renewed pb.RenewResponse
	mustJSON(t, runAt(ready, t, 0, "renew", "--state", state, "-o", "json"), &renewed)
	if len(renewed.Leases) != 1 || renewed.Leases[0].Id != before.Leases[0].Id || renewed.Leases[0].FencingToken != before.Leases[0].FencingToken {
		t.Fatalf("before the kill %v, after it %v", before.Leases, renewed.Leases)
	}
	st := statusAt(ready, t)
	if now := findReadyNode(ready, st.Leader); now.Name == leader.Name || inUse(st, "cad") != 3 {
		t.Errorf("leader %s, cad in use %d; want another leader and 3", now.Name, inUse(st, "cad"))
	}
	runAt(ready, t, 0, "checkout", "mesh", "--user", "new", "--host", "h")

	back := start(t, nil, "server", "--config", leader.Config)
	eventually(t, "the same state on all nodes", func() error {
		_, err := dev.SameState(statusAt(ready, t), 3)
		return err
	})
	runAt(ready, t, 0, "checkin", "--state", state)

	// With two of three nodes down, there is no leader. The status command says so, shows the remaining node's state,
	// and exits with code 2.
	back.signal(syscall.SIGKILL)
	left := findReadyNode(ready, statusAt(ready, t).Leader)
	for _, n := range ready.Nodes {
		if n.Name != leader.Name && n.Name != left.Name {
			_ = syscall.Kill(n.PID, syscall.SIGKILL)
		}
	}
	eventually(t, "a status without a leader", func() error {
		code, out, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": left.Address}, "status")
		if code != 2 || !strings.Contains(stderr, "no leader") || !strings.Contains(out, "cad") {
			return fmt.Errorf("exit code %d\n%s%s", code, out, stderr)
		}
		return nil
	})
	runAt(ready, t, 69, "checkout", "cad")
	cluster.signal(syscall.SIGTERM)
	if code := cluster.exitCode(); code != 0 {
		t.Errorf("dev exited with %d: %s", code, cluster.stderr.String())
	}
}

func TestDevServersExitWhenTheirParentIsKilled(t *testing.T) {
	t.Parallel()
	cluster, ready := startDev(t, devCommand{})
	t.Cleanup(func() { os.RemoveAll(ready.DataDir) })
	cluster.signal(os.Kill)
	<-cluster.exited
	eventually(t, "all servers to exit", func() error {
		for _, pid := range ready.PIDs {
			// A killed orphan can remain as a zombie if no process reaps it.
			stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
			if err == nil && !bytes.Contains(stat, []byte(") Z ")) {
				return fmt.Errorf("%d still runs", pid)
			}
		}
		return nil
	})
}

func TestDemoRunsToCompletionAndCleansUp(t *testing.T) {
	t.Parallel()
	p := start(t, nil, "demo")
	out, _ := io.ReadAll(p.stdout)
	if code := p.exitCode(); code != 0 || !strings.Contains(string(out), "cleaned up: stopped three servers and removed") {
		t.Fatalf("exit code %d\n%s%s", code, out, p.stderr.String())
	}
}

func TestDevPassesOnlyAValidRaftTimeoutToItsServers(t *testing.T) {
	t.Parallel()
	for value, valid := range map[string]bool{"300ms": true, "soon": false} {
		setting := "SEATKEEPER_RAFT_TIMEOUT=" + value
		p, ready := startDev(t, devCommand{env: []string{setting}, flags: []string{"--nodes", "1", "--data-dir", t.TempDir()}})
		passed := bytes.Contains(readAll(t, fmt.Sprintf("/proc/%d/environ", ready.PIDs[0])), []byte(setting))
		p.signal(syscall.SIGINT)
		code := p.exitCode()
		if warned := strings.Contains(p.stderr.String(), "ignoring SEATKEEPER_RAFT_TIMEOUT"); code != 0 || passed != valid || warned == valid {
			t.Errorf("%s: passed to the server: %t, exit code %d, stderr %q", setting, passed, code, p.stderr.String())
		}
	}
}

func TestDevClusterKeepsLeasesAcrossRestart(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	command := devCommand{port: reservePorts(t), flags: []string{"--nodes", "1", "--data-dir", t.TempDir()}}
	first, ready := startDev(t, command)
	runAt(ready, t, 0, "checkout", "cad", "--user", "ann", "--host", "h")
	first.signal(syscall.SIGTERM)
	if code := first.exitCode(); code != 0 {
		t.Fatalf("dev exits with %d: %s", code, first.stderr.String())
	}
	again, _ := startDev(t, command)
	if out := runAt(ready, t, 0, "leases"); !strings.Contains(out, "ann") {
		t.Errorf("the lease did not survive: %s", out)
	}
	again.signal(syscall.SIGTERM)
	if code := again.exitCode(); code != 0 {
		t.Fatalf("dev exits with %d: %s", code, again.stderr.String())
	}
}

func testCompletion(t *testing.T, ready dev.Ready) {
	for typed, want := range map[string]string{
		"run ":              "cad mesh solver :4",
		"run cad,s":         "cad,solver :4",
		"run cad -- ":       ":0", // ":0" means no suggestions, so the shell uses its default completion
		"checkout cad m":    "mesh :4",
		"preview c":         "cad :4",
		"leases --feature ": "cad mesh solver :4",
		"leases --tenant ":  "default :4",
		"license remove ":   "sample-1 :4",
		"usage --by ":       "user host feature version project group host_group :4",
	} {
		out := runAt(ready, t, cli.ExitOK, append([]string{"__complete"}, strings.Split(typed, " ")...)...)
		if got := strings.Join(strings.Fields(out), " "); got != want {
			t.Errorf("%q is completed with %q, not %q", typed, got, want)
		}
	}
}

// testMetrics compares the metrics of a node that has served requests with docs/reference/metrics.md, on which alert rules and
// dashboards rely.
func testMetrics(t *testing.T, ready dev.Ready) {
	text, err := os.ReadFile("../../../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	listed, always := map[string]string{}, 0
	for _, m := range regexp.MustCompile("(?m)^\\| `(seatkeeper_[a-z_]+)` \\| ([a-z]+) \\| ([a-z_, ]*)\\|").FindAllStringSubmatch(string(text), -1) {
		listed[m[1]] = m[2]
	}
	resp, err := http.Get("http://" + ready.Addresses[0] + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	told := map[string]string{}
	for in := bufio.NewScanner(resp.Body); in.Scan(); {
		if f := strings.Fields(in.Text()); len(f) == 4 && f[1] == "TYPE" && strings.HasPrefix(f[2], "seatkeeper_") {
			told[f[2]] = f[3]
		}
	}
	for name, kind := range told {
		library := strings.HasPrefix(name, "seatkeeper_raft_") || strings.HasPrefix(name, "seatkeeper_memberlist_")
		if listed[name] != kind && !(library && listed[name] == "") {
			t.Errorf("%s is a %s, docs/reference/metrics.md has %q", name, kind, listed[name])
		}
	}
	for name, kind := range listed {
		plain := regexp.MustCompile("`" + name + "` \\| " + kind + " \\| +\\|").MatchString(string(text))
		if !plain {
			continue // a metric with labels appears only after its first use
		}
		always++
		if _, ok := told[name]; !ok && !strings.HasPrefix(name, "seatkeeper_raft_") {
			t.Errorf("the node does not export %s; if it is optional or belongs to another process, its labels in docs/reference/metrics.md must be (none)", name)
		}
	}
	if always < 20 {
		t.Errorf("the reference lists only %d metrics without labels", always)
	}
	for _, name := range []string{"seatkeeper_pool_seats", "seatkeeper_pool_seats_in_use", "seatkeeper_rpc_requests_total"} {
		if told[name] == "" {
			t.Errorf("%s is not exported", name)
		}
	}
}

// Every thread needs the timer slack (the allowed delay of timers), including the Go runtime's monitor thread.
func TestServerSetsItsOwnTimerSlack(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only root may look at the timer slack of another process")
	}
	node := startCluster(t, withNodes(1)).Nodes[0]
	build, err := buildinfo.ReadFile(fmt.Sprintf("/proc/%d/exe", node.PID()))
	if err != nil {
		t.Fatal(err)
	}
	if slices.Contains(build.Settings, debug.BuildSetting{Key: "CGO_ENABLED", Value: "1"}) {
		t.Skip("a build with cgo cannot reach all of its threads")
	}
	eventually(t, "the timer slack", func() error { return checkTimerSlack(node.PID(), 4*time.Millisecond) })
}

// checkTimerSlack returns an error if a thread of a running process does not have the wanted timer slack.
func checkTimerSlack(pid int, want time.Duration) error {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	if err != nil || len(threads) < 3 {
		return fmt.Errorf("threads %v, %v", threads, err)
	}
	for _, thread := range threads {
		slack, err := os.ReadFile(filepath.Join("/proc", filepath.Base(thread), "timerslack_ns"))
		if err != nil {
			continue // the thread has exited
		}
		if got := strings.TrimSpace(string(slack)); got != fmt.Sprint(want.Nanoseconds()) {
			return fmt.Errorf("thread %s has a slack of %s ns, want %d", filepath.Base(thread), got, want.Nanoseconds())
		}
	}
	return nil
}
