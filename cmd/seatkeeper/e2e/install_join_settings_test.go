//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/admin/backups"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// shownSettings returns the output of "config show" for the node's config.
func (h *nodeHost) shownSettings() string {
	return h.mustRun("config", "show", "--config", h.file("seatkeeper.yaml"))
}

// makeLeader transfers the leadership of the host's cluster to a node.
func (h *nodeHost) makeLeader(name string) {
	h.t.Helper()
	eventually(h.t, name+" is the leader", func() error {
		run(h.t, nil, "operator", "raft", "transfer-leader", name, "--config", h.file("admin.yaml"))
		if _, state, _ := run(h.t, nil, "operator", "autopilot", "state", "--config", h.file("admin.yaml")); !strings.Contains(state, "Leader: "+name) {
			return errNotYet
		}
		return nil
	})
}

func (h *nodeHost) waitForFinding(want string) {
	h.t.Helper()
	h.waitForStdout(want, "doctor", "--config", h.file("admin.yaml"))
}

// waitForBackup waits until one of the hosts has written a backup. Only the leader writes them.
func waitForBackup(t *testing.T, hosts ...*nodeHost) {
	t.Helper()
	eventually(t, "a backup", func() error {
		for _, h := range hosts {
			if backups, _ := filepath.Glob(h.file("data/backups/*.snap")); len(backups) > 0 {
				return nil
			}
		}
		return os.ErrNotExist
	})
}

func TestNewClusterWritesBackupsByDefault(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newHosts(t, 1)[0]
	if out := h.mustRun(h.setupArgs("init")...); !strings.Contains(out, "keep a copy of the directory "+filepath.Dir(h.file("admin.yaml"))+" ") {
		t.Errorf("init does not say to copy the configuration directory:\n%s", out)
	}
	if text := string(readAll(t, h.file("seatkeeper.yaml"))); strings.Contains(text, "backups:") {
		t.Errorf("init repeats the defaults of the backups:\n%s", text)
	}
	h.start()
	h.waitForTolerance(0)
	if _, report, _ := run(t, nil, "doctor", "--config", h.file("admin.yaml")); !strings.Contains(report, "1 of 3 voters has joined") {
		t.Errorf("doctor does not report the missing voters:\n%s", report)
	}
	waitForBackup(t, h)
	h.waitForFinding("the newest backup is")
}

func TestJoinedNodesInheritClusterSettings(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	first, second, third := hosts[0], hosts[1], hosts[2]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	template := writeTempFile(t, "body.tmpl", `{"text": "{{.Text}}"}`)
	const script = `cat >/dev/null && : "<#>"`
	command, _ := json.Marshal(script)
	first.replaceInConfig("acl:", fmt.Sprintf(`audit: {file: %s}
notify: {command: %s, template: %s}
oidc: {issuer: "https://%s", client_id: seats, client_secret: "a&b: c", admins: [it], scopes: [], ca: %s}
acl:`, first.file("data/audit.log"), command, template, first.apiAddress(), first.file("ca.pem")))
	first.replaceInConfig("audit:", "backups: {every: 1m}\naudit:")
	first.start()
	first.waitForTolerance(0)
	if _, stdout, stderr := run(t, nil, "status", "--config", first.file("admin.yaml")); !strings.Contains(stdout, "1 of 3 voters has joined") {
		t.Errorf("status does not report the missing voters: %s", stderr)
	}
	for _, h := range hosts[1:] {
		h.mustRun(h.setupArgs("join", token)...)
		h.start()
	}
	first.waitForTolerance(1)
	for _, path := range []string{"data/audit.log", "notify.tmpl", "oidc-ca.pem"} {
		if _, err := os.Stat(second.file(path)); err != nil || !strings.Contains(second.shownSettings(), second.file(path)) {
			t.Errorf("the joined node does not use its own %s (%v):\n%s", path, err, second.shownSettings())
		}
	}
	if _, err := os.Stat(second.file("data/backups")); err != nil {
		t.Errorf("the joined node has no backup directory of its own: %v", err)
	}

	third.replaceInConfig("notify:", "access: {show_holders: true}\nnotify:\n  resolved: true")
	third.server.signal(syscall.SIGHUP)
	first.waitForStdout("(access is not set on node-1", "status", "--config", first.file("admin.yaml"))
	status := first.runAsAdmin("status")
	if !strings.Contains(status, "; notify differs on node-3") {
		t.Errorf("the alarm does not name the config section that differs:\n%s", status)
	}
	if strings.Contains(status, "oidc") || strings.Contains(status, "audit") || strings.Contains(status, "backups") {
		t.Errorf("the settings were not copied exactly:\n%s", status)
	}

	first.runAsAdmin("operator", "raft", "transfer-leader", "node-2")
	first.kill()
	waitForBackup(t, second, third)              // either of the joined nodes can win a further election
	first.waitForFinding("the newest backup is") // doctor must work although admin.yaml names only the node that is down
}

func TestTrustedProxiesAreReloadedCopiedAndCompared(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 3)
	first, third := hosts[0], hosts[2]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.start()
	first.waitForTolerance(0)

	first.replaceInConfig("acl:", "trusted_proxies: [127.0.0.0/8]\naccess: {networks: [127.0.0.0/8=default, 192.0.2.0/24=default]}\nacl:")
	first.server.signal(syscall.SIGHUP)
	settings, err := cli.ClientTLS(config.Client{CACert: first.file("ca.pem")})
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: settings, DisableKeepAlives: true}}
	statusFor := func(client string) int {
		request, _ := http.NewRequest(http.MethodGet, "https://"+first.apiAddress()+"/v1/whoami", nil)
		request.Header.Set("X-Forwarded-For", client)
		response, err := web.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.StatusCode
	}
	eventually(t, "a listed network is admitted", func() error {
		if statusFor("192.0.2.7") != http.StatusOK {
			return errNotYet
		}
		return nil
	})
	if got := statusFor("198.51.100.7"); got != http.StatusUnauthorized {
		t.Fatalf("a caller from another network behind the proxy got status %d", got)
	}

	for _, h := range hosts[1:] {
		h.mustRun(h.setupArgs("join", token)...)
		h.start()
	}
	first.waitForTolerance(1)
	third.replaceInConfig(`trusted_proxies: ["127.0.0.0/8"]`, "")
	third.server.signal(syscall.SIGHUP)
	first.waitForStdout("(trusted_proxies differs on node-3", "status", "--config", first.file("admin.yaml"))
}

func TestRestoreWarnsIfBackupHasDifferentCA(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 2)
	for _, h := range hosts {
		h.mustRun(h.setupArgs("init")...)
		h.start()
	}
	lost, replacement := hosts[0], hosts[1]
	warns := func(h *nodeHost, flags ...string) bool {
		t.Helper()
		h.waitForTolerance(0)
		code, _, stderr := run(t, nil, append([]string{"snapshot", "restore", lost.file("backup"), "--yes", "--config", h.file("admin.yaml")}, flags...)...)
		if code != 0 {
			t.Fatal(stderr)
		}
		return strings.Contains(stderr, "another CA")
	}
	lost.waitForTolerance(0)
	lost.runAsAdmin("snapshot", "save", lost.file("backup"))
	if warns(lost) {
		t.Error("a restore warns of the cluster's own CA")
	}
	lost.kill()
	if !warns(replacement, "--force-cluster-id") {
		t.Error("a restore does not warn of another CA")
	}
}

func TestRestoreDescribesTheBackupAndNamesMissingSettings(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 2)
	lost, replacement := hosts[0], hosts[1]
	for _, h := range hosts {
		h.mustRun(h.setupArgs("init")...)
	}
	const secret = "a-secret-argument"
	lost.replaceInConfig("# Use the same", "trusted_proxies: [10.20.0.5]\naccess: {networks: [10.20.0.0/16=default]}\nnotify: {command: [echo, "+secret+"]}\n# Use the same")
	for _, h := range hosts {
		h.start()
		h.waitForTolerance(0)
	}
	file := lost.file("backup")
	var saved backups.SnapshotInfo
	if err := json.Unmarshal([]byte(lost.runAsAdmin("snapshot", "save", file, "--no-history", "-o", "json")), &saved); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(readAll(t, file)), secret) {
		t.Error("the backup contains the value of a setting")
	}
	restore := func(h *nodeHost) string {
		t.Helper()
		code, stdout, stderr := run(t, nil, "snapshot", "restore", file, "--yes", "--force-cluster-id", "--config", h.file("admin.yaml"))
		if code != 0 || !strings.HasPrefix(stdout, "restored ") {
			t.Fatalf("exit code %d: %s%s", code, stdout, stderr)
		}
		return stderr
	}
	description := []string{"cluster " + saved.ClusterID, saved.MadeAt.Format(time.RFC3339), "0 licenses", "warning: the backup has no licenses"}
	if stderr := restore(lost); !containsAll(stderr, description) || strings.Contains(stderr, "settings") {
		t.Errorf("want %q and no warning about settings, got:\n%s", description, stderr)
	}
	lost.kill()
	if stderr := restore(replacement); !strings.Contains(stderr, "settings that this cluster lacks (access, notify, trusted_proxies)") {
		t.Errorf("the restore does not name the missing settings:\n%s", stderr)
	}
}

func TestLeftoverBootstrapExpectSettingRaisesAlarm(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	hosts := newHosts(t, 2)
	first, second := hosts[0], hosts[1]
	token := joinTokenText.FindString(first.mustRun(first.setupArgs("init")...))
	first.replaceInConfig("bootstrap_expect: 0", "bootstrap_expect: 1")
	first.start()
	first.waitForTolerance(0)
	second.mustRun(second.setupArgs("join", token)...)
	second.start()
	first.waitForStdout("it has bootstrap_expect: 1", "status", "--config", first.file("admin.yaml"))
	first.waitForFinding("WARN  config/bootstrap")
}
