//go:build linux && (!cgo || osusergo)

// A build with cgo, such as one with the race detector, queries the name service without the getent that these tests replace.

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// The user ann and the group cae exist only in the name service.
const (
	directoryUID = 51234
	directoryGID = 51300
)

const mockGetent = `#!/bin/sh
while [ -e DIR/down ]; do sleep 0.1; done
case "$*" in
"passwd "*51234) echo 'ann:*:51234:51300:Ann:DIR/ann:/bin/sh' ;;
"group "*cae) echo 'cae:*:51300:' ;;
*) exit 2 ;;
esac
`

// directoryHost is a host with a directory service, which does not respond while the file "down" exists.
type directoryHost struct{ dir string }

func newDirectoryHost(t *testing.T) directoryHost {
	t.Helper()
	if exec.Command("unshare", "--mount", "true").Run() != nil {
		t.Skip("needs root and mount namespaces")
	}
	dir, err := os.MkdirTemp("", "skdir") // the path of a Unix socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })

	h := directoryHost{dir}
	h.write(t, "getent", strings.ReplaceAll(mockGetent, "DIR", dir))
	h.write(t, "seatkeeper", "")
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return h
}

func (h directoryHost) path(name string) string { return filepath.Join(h.dir, name) }

func (h directoryHost) write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(h.path(name)), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(h.path(name), []byte(text), 0o755); err != nil {
		t.Fatal(err)
	}
}

// start runs a shell line on the host. Every user can run the program under test as ./seatkeeper.
func (h directoryHost) start(t *testing.T, env map[string]string, line string) *process {
	t.Helper()
	const mounts = `mount --bind getent /usr/bin/getent && mount --bind "$0" seatkeeper && exec `
	cmd := exec.Command("unshare", "--mount", "sh", "-c", mounts+line, programUnderTest(t))
	cmd.Dir = h.dir
	return startProcess(t, environment(env), cmd)
}

func (h directoryHost) startAgent(t *testing.T, s *testCluster) *process {
	t.Helper()
	p := h.start(t, s.clientEnv(), "./seatkeeper agent --config agent.yaml --socket a.sock --socket-mode 0666 --state-dir state")
	eventually(t, "the agent to respond", func() error {
		resp, err := unixSocketClient(h.path("a.sock")).Get("http://agent/livez")
		if err != nil {
			return fmt.Errorf("%w: %s", err, p.stderr.String())
		}
		return resp.Body.Close()
	})
	return p
}

// requestAs sends a request to the agent, and repeats it while a busy machine makes the lookup of the user time out.
func requestAs(t *testing.T, c *http.Client, body string) (got agentResponse) {
	t.Helper()
	eventually(t, "the agent to know the user", func() error {
		if _, got = requestAgent(t, c, "/v1/checkout", body); got.Reason == "unreachable" {
			return errNotYet
		}
		return nil
	})
	return got
}

func TestUsersAndGroupsComeFromTheNameService(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newDirectoryHost(t)
	s := startCluster(t, withNodes(1), withFeatures(unsharedFeature("cad", 9, longGraceProfile), unsharedFeature("solver", 9, longGraceProfile)))
	s.mustSucceed(t, "policy", "apply", "--from-options", writeTempFile(t, "site.opt", "INCLUDE cad USER ann\nEXCLUDE solver USER ann\n"))
	h.write(t, "agent.yaml", "agent: {trusted_users: [uid-51234]}\n")
	agent := h.startAgent(t, s)
	ann := clientAsUser(t, h.path("a.sock"), directoryUID)
	stranger := clientAsUser(t, h.path("a.sock"), directoryUID+1)

	t.Run("the agent names its callers", func(t *testing.T) {
		for _, c := range []struct {
			who                *http.Client
			body, user, reason string
		}{
			{ann, `{"feature":"cad"}`, "ann", ""},
			{ann, `{"feature":"solver"}`, "", "excluded"},
			{ann, `{"feature":"solver","user":"bob"}`, "bob", ""},
			{stranger, `{"feature":"solver"}`, "uid-51235", ""},
			{stranger, `{"feature":"cad","user":"ann"}`, "", "forbidden"},
		} {
			if got := requestAs(t, c.who, c.body); got.Session.User != c.user || got.Reason != c.reason {
				t.Errorf("%s: user %q, reason %q (%s), want %q and %q", c.body, got.Session.User, got.Reason, got.Message, c.user, c.reason)
			}
		}
	})

	t.Run("the socket gets a group", func(t *testing.T) {
		p := h.start(t, s.clientEnv(), "./seatkeeper agent --socket b.sock --socket-mode 0660 --socket-group cae --state-dir other")
		eventually(t, "the socket to have the group", func() error {
			var info syscall.Stat_t
			if err := syscall.Stat(h.path("b.sock"), &info); err != nil || info.Gid != directoryGID {
				return fmt.Errorf("group %d, %v: %s", info.Gid, err, p.stderr.String())
			}
			return nil
		})
	})

	t.Run("a job without an environment finds its name and its home", func(t *testing.T) {
		h.write(t, "ann/string", s.mustSucceed(t, "connection-string", "--new-token", "--tenant", "default"))
		if err := os.Chown(h.path("ann"), directoryUID, directoryGID); err != nil {
			t.Fatal(err)
		}
		p := h.start(t, nil, `setpriv --reuid 51234 --regid 51300 --clear-groups env -i /bin/sh -c '
			./seatkeeper connect - <ann/string >&2 && [ -e ann/.config/seatkeeper/connection.txt ] && ./seatkeeper run cad -- /bin/echo granted'`)
		if out, _ := io.ReadAll(p.stdout); string(out) != "granted\n" {
			<-p.exited
			t.Errorf("the job printed %q: %s", out, p.stderr.String())
		}
	})

	t.Run("an outage of the directory affects only new sessions", func(t *testing.T) {
		id := strings.Repeat("a", 32)
		checkout := `{"feature":"cad","ttl_ms":3600000,"session_id":"` + id + `"}`
		seat := requestAs(t, ann, checkout).onlySeat(t)
		h.write(t, "down", "")
		agent.signal(syscall.SIGKILL) // the next agent knows no names
		<-agent.exited
		h.startAgent(t, s)
		ann.CloseIdleConnections()

		session := `{"session_id":"` + id + `"}`
		for path, body := range map[string]string{"/v1/renew": session, "/v1/checkout": checkout} {
			if _, got := requestAgent(t, ann, path, body); got.onlySeat(t) != seat {
				t.Errorf("%s returned %+v, want %+v", path, got, seat)
			}
		}
		if status, got := requestAgent(t, ann, "/v1/checkout", `{"feature":"solver"}`); status != http.StatusServiceUnavailable || got.Final {
			t.Errorf("a new checkout returned %d %+v, want an error that can be retried", status, got)
		}
		if _, got := requestAgent(t, ann, "/v1/checkin", session); len(got.Released) != 1 {
			t.Errorf("the check-in returned %+v", got)
		}

		if err := os.Remove(h.path("down")); err != nil {
			t.Fatal(err)
		}
		requestAs(t, ann, `{"feature":"cad"}`).onlySeat(t)
	})
}
