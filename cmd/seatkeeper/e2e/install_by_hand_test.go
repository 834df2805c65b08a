//go:build linux

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The test sets up a cluster manually, as an operator would: it creates keys, a license and three config files, and starts three
// servers. It then calls the JSON API of each node as curl would.
func TestManuallyConfiguredClusterServesJSONAPIOnEveryNode(t *testing.T) {
	t.Parallel()
	dir, block := t.TempDir(), reserveAddresses(t)
	ips := []string{block.nextIP(), block.nextIP(), block.nextIP()}
	address := func(i, k int) string { return hostPort(ips[i], nodePort+k) }
	must := func(args ...string) string {
		t.Helper()
		code, out, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": address(1, 0)}, args...)
		if code != 0 {
			t.Fatalf("seatkeeper %s: exit code %d: %s", strings.Join(args, " "), code, stderr)
		}
		return out
	}
	vendor := filepath.Join(dir, "acme")
	must("license", "keygen", "acme", "--out", vendor)
	verifier, err := os.ReadFile(vendor + ".verifier.key")
	if err != nil {
		t.Fatal(err)
	}
	gossipKey, err := dev.NewGossipKey()
	if err != nil {
		t.Fatal(err)
	}
	names, servers := []string{"alpha", "beta", "gamma"}, []*process{}
	for i, name := range names {
		file := writeTempFile(t, name+".yaml", fmt.Sprintf(`# Node %[1]s
name: %[1]s
cluster_name: by-hand
insecure: true
data_dir: %[2]s
api: {bind: "%[3]s"}
raft: {bind: "%[4]s"}
gossip:
  bind: %[5]s
  key: %[6]s
bootstrap_expect: 3
join: ["%[7]s", "%[8]s"]
trusted_keys:
  - %[9]s
`, name, filepath.Join(dir, name), address(i, 0), address(i, 1), address(i, 2), gossipKey, address((i+1)%3, 2), address((i+2)%3, 2), strings.TrimSpace(string(verifier))))
		must("config", "validate", file)
		servers = append(servers, start(t, nil, "server", "--config", file))
	}
	var leader string
	eventually(t, "three voters and a leader", func() error {
		var st pb.StatusResponse
		code, out, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": address(0, 0)}, "status", "-o", "json")
		if code != 0 {
			return errors.New(stderr)
		}
		mustJSON(t, out, &st)
		roles := 0
		for _, n := range st.Nodes {
			if n.Role == "leader" || n.Role == "follower" {
				roles++
			}
		}
		leader = st.Leader
		if roles != 3 || leader == "" {
			return fmt.Errorf("nodes %v", st.Nodes)
		}
		return nil
	})
	document := filepath.Join(dir, "floating.txt")
	if err := os.WriteFile(document, dev.SampleLicense("L-1", "acme", []dev.SampleFeature{sampleFeature("cad", 10, longGraceProfile)}, time.Now().AddDate(0, 0, -1)), 0o600); err != nil {
		t.Fatal(err)
	}
	must("license", "sign", document, "--key", vendor+".signer.key", "--out", filepath.Join(dir, "floating.lic"))
	must("license", "apply", filepath.Join(dir, "floating.lic"))

	for i, name := range names {
		t.Run(name, func(t *testing.T) { checkJSONAPI(t, address(i, 0), i+1) })
	}
	for i, name := range names {
		if strings.HasPrefix(leader, name+"-") {
			continue
		}
		checkFollowerRedirect(t, address(i, 0), leader)
	}
	for i, p := range servers {
		p.signal(syscall.SIGTERM)
		if code := p.exitCode(); code != 0 {
			t.Errorf("%s exits with %d: %s", names[i], code, p.stderr.String())
		}
	}
}

// checkJSONFields checks that a JSON object has the wanted fields, and returns the object. The kind of each field is text, int64,
// number, list or object. An int64 is a positive number that is encoded as a string.
func checkJSONFields(t *testing.T, what string, object any, want map[string]string) map[string]any {
	t.Helper()
	o, ok := object.(map[string]any)
	if !ok {
		t.Fatalf("%s is a %T", what, object)
	}
	for name, kind := range want {
		value, there := o[name]
		got := map[bool]string{true: fmt.Sprintf("%T", value), false: "missing"}[there]
		wantType := map[string]string{"text": "string", "int64": "string", "number": "float64", "list": "[]interface {}", "object": "map[string]interface {}"}[kind]
		if got != wantType {
			t.Errorf("%s.%s is %s, want %s", what, name, got, kind)
			continue
		}
		if kind == "int64" {
			if n, err := strconv.ParseUint(value.(string), 10, 64); err != nil || n == 0 {
				t.Errorf("%s.%s is %q, want a number above 0", what, name, value)
			}
		}
	}
	return o
}

// checkJSONAPI checks out, renews, lists, verifies and checks in a seat through one node, following redirects.
func checkJSONAPI(t *testing.T, address string, user int) {
	curl := func(method, path, body string) map[string]any {
		t.Helper()
		req, err := http.NewRequest(method, "http://"+address+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if body != "" {
			req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		data, _ := io.ReadAll(resp.Body)
		var answer map[string]any
		if err := json.Unmarshal(data, &answer); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s responds with %d %s", path, resp.StatusCode, data)
		}
		return answer
	}
	answer := checkJSONFields(t, "checkout", curl("POST", "/v1/checkout", fmt.Sprintf(`{"feature":"cad","user":"ann%d","host":"ws1"}`, user)),
		map[string]string{"session": "object", "leases": "list", "raft_index": "int64", "term": "int64"})
	session := checkJSONFields(t, "session", answer["session"], map[string]string{"id": "text", "secret": "text", "incarnation": "int64", "heartbeat_ms": "number"})
	if got := session["heartbeat_ms"].(float64); got != float64(shortHeartbeat.Milliseconds()) {
		t.Errorf("heartbeat_ms %v, want a third of the lease TTL", got)
	}
	granted := answer["leases"].([]any)
	if len(granted) != 1 {
		t.Fatalf("leases: %v", granted)
	}
	held := checkJSONFields(t, "lease", granted[0], map[string]string{"id": "int64", "handle": "number", "feature": "text", "version": "text", "count": "number",
		"seats": "list", "fencing_token": "int64", "state": "text", "remaining_ms": "number", "grace_ms": "number"})
	if held["state"] != "active" || held["count"] != 1.0 || len(held["seats"].([]any)) != 1 || held["grace_ms"] != float64(longGraceProfile.Grace.Milliseconds()) {
		t.Errorf("lease %v", held)
	}
	me := fmt.Sprintf(`"session_id":%q,"session_secret":%q`, session["id"], session["secret"])
	if renewed := curl("POST", "/v1/renew", "{"+me+"}")["leases"].([]any); len(renewed) != 1 || renewed[0].(map[string]any)["id"] != held["id"] {
		t.Errorf("renew returns %v", renewed)
	}
	status := checkJSONFields(t, "status", curl("GET", "/v1/status", ""), map[string]string{"cluster_id": "text", "leader": "text", "epoch": "int64", "nodes": "list", "pools": "list"})
	for _, n := range status["nodes"].([]any) {
		checkJSONFields(t, "node", n, map[string]string{"id": "text", "address": "text", "role": "text", "applied_index": "int64", "state_hash": "text"})
	}
	pool := checkJSONFields(t, "pool", status["pools"].([]any)[0], map[string]string{"feature": "text", "version": "text", "total": "number", "in_use": "number", "reserved": "number", "queued": "number"})
	if pool["in_use"] != 1.0 || pool["total"] != 10.0 {
		t.Errorf("pool %v, want 1 of 10 in use", pool)
	}
	listed := curl("GET", "/v1/leases", "")["leases"].([]any)
	if len(listed) != 1 {
		t.Fatalf("leases: %v", listed)
	}
	entry := checkJSONFields(t, "leases", listed[0], map[string]string{"id": "int64", "handle": "number", "feature": "text", "count": "number", "seats": "list", "user": "text", "host": "text",
		"session_id": "text", "state": "text", "fencing_token": "int64", "since": "text", "remaining_ms": "number"})
	if entry["id"] != held["id"] || entry["session_id"] != session["id"] || entry["host"] != "ws1" {
		t.Errorf("listed as %v", entry)
	}
	if valid := curl("POST", "/v1/verify", fmt.Sprintf(`{"lease_id":%q,"fencing_token":%q}`, held["id"], held["fencing_token"]))["valid"]; valid != true {
		t.Errorf("verify says %v", valid)
	}
	if back := curl("POST", "/v1/checkin", fmt.Sprintf(`{%s,"lease_ids":[%q]}`, me, held["id"]))["released"].([]any); len(back) != 1 {
		t.Errorf("checkin returns %v", back)
	}
}

// checkFollowerRedirect checks that a follower redirects a request to the leader, or forwards it if the client asks for that.
func checkFollowerRedirect(t *testing.T, address, leader string) {
	stay := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := stay.Post("http://"+address+"/v1/checkout", "", strings.NewReader(`{"feature":"cad","user":"ann","host":"ws1"}`))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var body errorResponse
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
		t.Fatal(err)
	}
	location := resp.Header.Get("Location")
	if resp.StatusCode != http.StatusTemporaryRedirect || !strings.HasSuffix(location, "/v1/checkout") || strings.Contains(location, address) {
		t.Errorf("follower %s responds with %d and the location %q, want 307 to the leader", address, resp.StatusCode, location)
	}
	if body.Reason != "not_leader" || !strings.Contains(body.Message, leader) || resp.Header.Get("X-Seatkeeper-Leader") != leader {
		t.Errorf("the response does not name the leader %s: %+v", leader, body)
	}
	// A client behind a load balancer can ask the follower to forward the request.
	req, err := http.NewRequest("GET", "http://"+address+"/v1/leases", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("X-Seatkeeper-Forward", "1")
	if resp, err = stay.Do(req); err != nil {
		t.Fatal(err)
	}
	data, _ := io.ReadAll(resp.Body)
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK || !bytes.Contains(data, []byte(`"leases"`)) {
		t.Errorf("forwarded: %d %s", resp.StatusCode, data)
	}
}
