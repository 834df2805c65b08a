//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// An operator can cancel a queued checkout. Checkouts are blocked for a while after a restore, and an admin can unblock them
// early. All requests are sent to a follower.
func TestOperatorCanCancelAQueuedCheckoutAndAdminCanUnblockCheckouts(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 1, longTTLProfile), unsharedFeature("mesh", 1, longTTLProfile)), withLogs())
	leader, follower := s.leader(t), s.follower(t)
	says := func(token string, want int, command string, words ...string) string {
		t.Helper()
		out, stderr := runExpecting(t, want, s.envWithToken(token, follower), strings.Fields(command)...)
		wantWords(t, command, out+stderr, words...)
		return strings.TrimSpace(out)
	}
	admin, user, operator := s.adminToken, s.clientToken, s.newToken(t, "--role", "operator")
	labAdmin := s.newToken(t, "--role", "admin", "--only-tenant", "lab")
	says(user, 0, "checkout cad")

	cancel := func() {
		t.Helper()
		var queue pb.QueueListResponse
		eventually(t, "a waiter", func() error {
			if mustJSON(t, says(operator, 0, "queue -o json"), &queue); len(queue.Places) != 1 {
				return fmt.Errorf("%d are waiting", len(queue.Places))
			}
			return nil
		})
		handle := fmt.Sprint(queue.Places[0].Handle)
		says(operator, 0, "queue", "HANDLE", handle)
		says(operator, cli.ExitUsage, "kill "+handle, "seatkeeper queue cancel "+handle)
		says(user, cli.ExitNotAllowed, "queue cancel "+handle)
		says(labAdmin, cli.ExitNotAllowed, "queue cancel --tenant default "+handle)
		says(labAdmin, cli.ExitUsage, "queue cancel --tenant lab "+handle, "no waiting request")
		says(operator, 0, "queue cancel", "queue cancel HANDLE") // lists the feature "cancel"
		says(operator, 0, "queue cancel "+handle, "cad")
	}
	ended := make(chan string, 1)
	wantEnd := func(who string, words ...string) {
		t.Helper()
		select {
		case text := <-ended:
			wantWords(t, who, text, append(words, "an operator removed this request")...)
		case <-time.After(waitTimeout):
			t.Fatalf("%s keeps waiting", who)
		}
	}

	go func() {
		c, err := client.New(s.sdkConfig(follower))
		if err != nil {
			ended <- err.Error()
			return
		}
		session, err := c.OpenSession(t.Context(), client.SessionConfig{})
		if err == nil {
			_, err = session.CheckoutWait(t.Context(), time.Hour, client.Item{Feature: "cad"})
		}
		_ = c.Close(t.Context())
		e, _ := errors.AsType[*client.Error](err)
		ended <- fmt.Sprint(err, " final: ", e != nil && e.Final)
	}()
	cancel()
	wantEnd("the SDK", "final: true")

	post := func(token, path, request string) string {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, s.url(follower)+path, strings.NewReader(request))
		req.Header.Set("Authorization", "Bearer "+token)
		req.Header.Set("X-Seatkeeper-Forward", "1")
		resp, err := (&http.Transport{TLSClientConfig: s.tlsConfig(), DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp.Status + " " + string(body)
	}
	go func() { ended <- post(user, "/v1/checkout", `{"feature":"cad","user":"bob","wait_ms":60000}`) }()
	cancel()
	wantEnd("the HTTP request", "409", `"final":true`)

	go func() {
		_, _, stderr := run(t, s.clientEnv(follower), "checkout", "cad", "--wait", "1h")
		ended <- stderr
	}()
	cancel()
	wantEnd("checkout --wait")

	backup := filepath.Join(t.TempDir(), "backup")
	says(admin, 0, "snapshot save "+backup)
	says(admin, 0, "snapshot restore --yes "+backup, "each feature")
	says(admin, cli.ExitUsage, "operator lift-fence", "twice", "--yes")
	says(admin, cli.ExitUsage, "operator lift-fence --yes --feature=")
	says(admin, cli.ExitUsage, "operator lift-fence --yes --tenant=")
	says(operator, cli.ExitNotAllowed, "operator lift-fence --yes")
	says(labAdmin, cli.ExitNotAllowed, "operator lift-fence --yes --tenant default")
	says(labAdmin, cli.ExitNotAllowed, "operator lift-fence --yes --all-tenants")
	says(labAdmin, cli.ExitUsage, "operator lift-fence --yes --tenant lab", "no fence was lifted")
	wantWords(t, "a request without a tenant", post(labAdmin, "/v1/operator/lift-fence", `{"accept_double_use":true}`), "400", "none applies to tenant lab")
	wantWords(t, "an empty request", post(admin, "/v1/operator/lift-fence", `{}`), "400", "twice")
	says(admin, 0, "status", "checkouts of cad, mesh are blocked")
	says(admin, 0, "operator lift-fence --yes --feature mesh", "twice")
	says(user, 0, "checkout mesh")
	says(admin, 0, "status", "checkouts of cad are blocked", "lifted the fence")
	says(admin, 0, "operator lift-fence --yes --all-tenants", "all tenants")
	says(user, cli.ExitNoSeat, "checkout cad --user bob", "no_seats")

	eventually(t, "the audit log names who asked", func() error {
		text, _ := os.ReadFile(auditFile(leader))
		for _, kind := range []string{"cancel_waiter", "lift_fence"} {
			if _, rest, _ := strings.Cut(string(text), `"`+kind+`"`); !strings.Contains(strings.SplitN(rest, "\n", 2)[0], `"by":"`) {
				return fmt.Errorf("no %s with an author", kind)
			}
		}
		return nil
	})
}
