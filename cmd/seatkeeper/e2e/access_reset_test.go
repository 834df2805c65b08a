//go:build linux

package e2e

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/localnode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// If all admin tokens are lost, "acl bootstrap --reset" creates a new one. The command proves access to the leader's machine by
// writing a single-use reset file into the leader's data directory. Every other attempt must fail.
func TestAdminTokenResetRequiresLeaderDataDirectory(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 3, longTTLProfile)))
	lost := s.adminToken
	as := func(token string, args ...string) (int, string, string) {
		t.Helper()
		return run(t, s.envWithToken(strings.TrimSpace(token)), args...)
	}
	anonymous := s.dial(t, "")
	defer anonymous.Close()
	tokensBefore := strings.Count(s.mustSucceed(t, "token", "list"), "\n")
	refused := func(want string, args ...string) {
		t.Helper()
		if code, _, stderr := as("", append([]string{"acl", "bootstrap"}, args...)...); code != cli.ExitNotAllowed && code != cli.ExitError1 && code != cli.ExitUsage ||
			!strings.Contains(stderr, want) || strings.Count(stderr, "\n") != 1 {
			t.Errorf("acl bootstrap %s: %d %q, want one line with %q", strings.Join(args, " "), code, stderr, want)
		}
	}
	refused("acl bootstrap --reset")
	refused("--data-dir", "--reset")
	refused("is not the data directory of a node", "--reset", "--data-dir", t.TempDir())

	// Access to a follower's data directory is not enough, and the failed attempt leaves no reset file there.
	leads := s.leader(t)
	for _, n := range s.Nodes {
		if n == leads {
			continue
		}
		refused("run `seatkeeper acl bootstrap --reset", "--reset", "--data-dir", n.Dir)
		if _, err := os.Stat(filepath.Join(n.Dir, localnode.ResetFile)); err == nil {
			t.Errorf("%s still has the reset file", n.Name)
		}
	}

	// A reset file authorizes the creation of only the admin token that the file names, and only until the file expires.
	_, mine, mySum := cli.MintToken()
	text, theirs, theirSum := cli.MintToken()
	path, err := localnode.WriteReset(leads.Dir, theirs, theirSum)
	if err != nil {
		t.Fatal(err)
	}
	ask := func(id string, sum []byte) error {
		_, err := anonymous.Client.Access().AclBootstrap(t.Context(), &pb.AclBootstrapRequest{TokenId: id, TokenDigest: sum, ResetAdmin: true})
		return err
	}
	if err := ask(mine, mySum); err == nil || !strings.Contains(err.Error(), "a different access token") {
		t.Errorf("a reset for another token than the file names: %v", err)
	}
	if err := ask("", nil); err == nil {
		t.Error("a reset without a token ID succeeded")
	}
	old := time.Now().Add(-2 * localnode.ResetLife)
	if err := os.Chtimes(path, old, old); err != nil {
		t.Fatal(err)
	}
	if err := ask(theirs, theirSum); err == nil || !strings.Contains(err.Error(), "older than") {
		t.Errorf("an expired reset file: %v", err)
	}
	if code, _, _ := as(text, "token", "list"); code != cli.ExitNotAllowed {
		t.Errorf("a token that was never created is accepted: %d", code)
	}

	// The admin token reset succeeds with the data directory of the leader. Look the leader up again, because it may have
	// changed.
	leads = s.leader(t)
	path = filepath.Join(leads.Dir, localnode.ResetFile)
	code, out, stderr := as("", "acl", "bootstrap", "--reset", "--data-dir", leads.Dir)
	if code != 0 {
		t.Fatal(code, stderr)
	}
	if _, err := os.Stat(path); err == nil {
		t.Error("the reset file was not removed")
	}
	if code, list, stderr := as(out, "token", "list"); code != 0 || strings.Count(list, "\n") != tokensBefore+1 || !strings.Contains(list, "admin token by reset") {
		t.Errorf("the new token: %d %s%s", code, list, stderr)
	}
	if code, _, stderr := as(lost, "token", "list"); code != 0 {
		t.Errorf("the old token is no longer valid: %s", stderr)
	}
	var log []byte
	for _, n := range s.Nodes {
		one, err := os.ReadFile(n.LogPath())
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, one...)
	}
	for _, want := range []string{"creating an admin token by reset", "refused a request to reset the admin token"} {
		if !strings.Contains(string(log), want) {
			t.Errorf("no log says %q", want)
		}
	}
	if strings.Contains(string(log), strings.TrimSpace(out)) {
		t.Error("the token is in a log")
	}
	// The HTTP route for resetting the admin token needs no access token either. It must therefore reject the request unless a
	// reset file in the leader's data directory authorizes it.
	refusal, err := post(t.Context(), s.httpClient("", nil), s.url(leads), "/v1/acl/bootstrap", `{"reset_admin":true}`, &pb.AclBootstrapResponse{})
	if err != nil || refusal == nil || refusal.Status != http.StatusForbidden {
		t.Errorf("a reset by HTTP: %+v %v", refusal, err)
	}
}
