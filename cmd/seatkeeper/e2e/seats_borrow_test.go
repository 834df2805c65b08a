//go:build linux

package e2e

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/offline"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// borrower is a test cluster together with a client machine's directory of borrowed seats.
type borrower struct {
	*testCluster
	borrowDir string
}

func newBorrower(t *testing.T, name string, count int) *borrower {
	f := unsharedFeature(name, count, longGraceProfile)
	f.Borrow = "24h"
	return &borrower{startCluster(t, withFeatures(f)), t.TempDir()}
}

func (v *borrower) cli(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	env := v.envFor(args)
	env["SEATKEEPER_BORROW_FOLDER"] = v.borrowDir
	return run(t, env, args...)
}

// mustRun runs a command that must succeed, and decodes its JSON output unless into is nil.
func (v *borrower) mustRun(t *testing.T, into any, args ...string) {
	t.Helper()
	code, stdout, stderr := v.cli(t, append(args, "-o", "json")...)
	if code != 0 {
		t.Fatalf("seatkeeper %s: exit code %d: %s", strings.Join(args, " "), code, stderr)
	}
	if into != nil {
		if err := json.Unmarshal([]byte(stdout), into); err != nil {
			t.Fatalf("%v in %s", err, stdout)
		}
	}
}

// mustFail runs a command that must exit with the given code and print the given words to stderr.
func (v *borrower) mustFail(t *testing.T, code int, words string, args ...string) {
	t.Helper()
	got, _, stderr := v.cli(t, args...)
	if got != code || !strings.Contains(stderr, words) {
		t.Errorf("seatkeeper %s: exit code %d, want %d with %q: %s", strings.Join(args, " "), got, code, words, stderr)
	}
}

// A borrowed seat outlives its session and a leader failure, and the new leader keeps the key that signs borrow tokens.
func TestBorrowedSeatSurvivesALeaderFailure(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	v := newBorrower(t, "van", 2)
	var got, renewed seats.Shown
	v.mustRun(t, &got, "borrow", "van", "--for", "1h")
	v.mustRun(t, nil, "borrow", "van", "--for", "1h", "--folder", t.TempDir())
	v.mustFail(t, cli.ExitNoSeat, "borrow_none_left", "borrow", "van", "--for", "1h")
	anybody := v.httpClient("", nil)
	keysOf := func(n *dev.Node) string {
		r, err := anybody.Get(v.url(n) + "/.well-known/jwks.json")
		if err != nil {
			return err.Error()
		}
		defer r.Body.Close()
		var keys offline.Keys
		if err := json.NewDecoder(r.Body).Decode(&keys); err != nil || len(keys.Keys) != 1 {
			return fmt.Sprint(keys, err)
		}
		return keys.Keys[0].Kid + " " + keys.Keys[0].X
	}
	v.waitForSameState(t)
	want := keysOf(v.Nodes[0])
	for _, n := range v.Nodes {
		if got := keysOf(n); got != want {
			t.Errorf("%s publishes %s, want %s", n.Name, got, want)
		}
	}

	old := v.leader(t)
	old.Kill()
	v.waitInUse(t, "van", 2)
	if now := v.leader(t); now == old || keysOf(now) != want {
		t.Errorf("%s leads and publishes %s, want %s", now.Name, keysOf(now), want)
	}
	found := false
	for _, l := range v.leases(t, "van") {
		if fmt.Sprint(l.Id) == got.Lease {
			found = l.State == "borrowed" && l.GetUntil() != "" && fmt.Sprint(l.FencingToken) == got.Token
		}
	}
	if !found {
		t.Errorf("lease %s is not listed as borrowed: %v", got.Lease, v.leases(t, "van"))
	}
	v.mustRun(t, nil, "borrow", "verify", "van")
	v.mustRun(t, &renewed, "borrow", "renew", "van", "--for", "2h")
	if renewed.Until <= got.Until || renewed.Lease != got.Lease {
		t.Errorf("renewed until %s, was %s", renewed.Until, got.Until)
	}
	v.mustRun(t, nil, "borrow", "rotate")
	v.mustRun(t, nil, "borrow", "verify", "van", "--offline") // a borrow token stays valid after its signing key is rotated
	v.mustRun(t, nil, "return", "van")
	v.waitInUse(t, "van", 1)
	v.mustFail(t, cli.ExitError1, "no seat of van is borrowed", "return", "van")

	var gone seats.Shown
	v.mustRun(t, &gone, "borrow", "van", "--for", "1h")
	v.mustRun(t, nil, "borrow", "revoke", "--lease", gone.Lease)
	v.mustFail(t, cli.ExitNotAllowed, "was revoked or has expired", "borrow", "verify", "van")
	v.mustFail(t, cli.ExitNoSeat, "was revoked or has expired", "run", "van", "--", "true")
	// The client remembers the revocation, even when it is offline.
	v.mustFail(t, cli.ExitNotAllowed, "was revoked or has expired", "borrow", "verify", "van", "--offline")
	v.mustRun(t, nil, "return", "van")

	// Simulate a borrow whose response was lost, for example because the user pressed Ctrl-C.
	v.mustRun(t, nil, "borrow", "van", "--for", "1h")
	v.dropToken(t)
	if _, out, _ := v.cli(t, "borrow", "list"); !strings.Contains(out, "unanswered") {
		t.Errorf("borrow list says %s", out)
	}
	v.mustRun(t, nil, "return", "van")
	v.waitInUse(t, "van", 1)

	// A borrowed seat stays in use after "borrow revoke", unless the command is run with --now.
	other := v.leases(t, "van")[0]
	v.mustRun(t, nil, "borrow", "revoke", "--lease", fmt.Sprint(other.Id))
	if l := v.leases(t, "van"); len(l) != 1 || l[0].State != "quarantined" || v.inUse(t, "van") != 1 {
		t.Errorf("after the revocation: %v", l)
	}
	v.mustRun(t, nil, "borrow", "revoke", "--lease", fmt.Sprint(other.Id), "--now")
	v.waitInUse(t, "van", 0)
	// Whether the killed node has its alarm by now depends on the speed of the machine.
	aboutKilledNode := func(a *pb.Alarm) bool { return a.Kind == "node_lost" && v.Node(a.Subject) == old }
	if a := slices.DeleteFunc(v.status(t).ActiveAlarms, aboutKilledNode); len(a) != 1 || !strings.Contains(a[0].Text, "van") {
		t.Errorf("want one alarm about the overdraft: %q", a)
	}
	if err := old.Start(); err != nil {
		t.Fatal(err)
	}
	v.waitForSameState(t)
}

// The test borrows a seat, runs a program on the borrow token while the cluster is down, lets a borrowed seat expire,
// and returns seats once the cluster is back.
func TestBorrowedSeatWorksOfflineUntilItExpires(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	v := newBorrower(t, "van", 1)
	var got seats.Shown
	v.mustRun(t, &got, "borrow", "van", "--for", "1h")
	if code, _, stderr := v.cli(t, "run", "van", "--", "true"); code != 0 || !strings.Contains(stderr, "using seats that are borrowed") {
		t.Errorf("online, with all seats borrowed by ourselves: %d %s", code, stderr)
	}

	first := start(t, append(environment(v.clientEnv()), "SEATKEEPER_BORROW_FOLDER="+v.borrowDir), "run", "van", "--", "sh", "-c", "echo up; while :; do sleep 0.02; done")
	first.line()
	v.mustFail(t, cli.ExitNoSeat, "another program on this machine is using the borrowed seat of van", "run", "van", "--", "true")
	first.signal(syscall.SIGTERM)
	first.exitCode()

	v.killAll()
	code, stdout, stderr := v.cli(t, "run", "van", "--wait", "1h", "--", "sh", "-c", "echo $SEATKEEPER_LEASE_ID $SEATKEEPER_FENCING_TOKEN $SEATKEEPER_BORROWED_UNTIL")
	if code != 0 || strings.TrimSpace(stdout) != got.Lease+" "+got.Token+" "+got.Until || strings.Count(stderr, "\n") != 1 || !strings.Contains(stderr, "using seats that are borrowed") {
		t.Errorf("offline: exit code %d, %q, %q", code, stdout, stderr)
	}
	v.mustRun(t, nil, "borrow", "verify", "van", "--offline")
	v.mustFail(t, cli.ExitNotAllowed, "bound to", "borrow", "verify", "van", "--offline", "--host", "elsewhere")
	v.checkTamperedTokens(t)

	if err := v.Start(); err != nil {
		t.Fatal(err)
	}
	v.leader(t)
	v.mustRun(t, nil, "return", "van")
	v.mustRun(t, &got, "borrow", "van", "--for", "5s")
	v.killAll()
	until, err := time.Parse(time.RFC3339, got.Until)
	if err != nil {
		t.Fatal(err)
	}
	// Poll the wall clock instead of using a timer, because the borrow token expires by the wall clock. The printed time is
	// rounded down to a whole second.
	eventually(t, "the end of the borrow period", func() error {
		if time.Now().Before(until.Add(time.Second)) {
			return errNotYet
		}
		return nil
	})
	v.mustFail(t, cli.ExitNotAllowed, "the borrowed seat of van expired at", "borrow", "verify", "van", "--offline")
	v.mustFail(t, cli.ExitUnreachable, "the borrowed seat of van expired at", "run", "van", "--", "true")

	// The cluster's clock stopped during the outage, so the cluster frees the borrowed seat only after it has restarted and the
	// rest of the borrow period has passed.
	if err := v.Start(); err != nil {
		t.Fatal(err)
	}
	v.waitInUse(t, "van", 0)
	v.mustRun(t, nil, "return", "--all") // returning an expired seat only removes the local record

	v.mustRun(t, nil, "borrow", "van", "--for", "1h")
	if n := v.inUse(t, "van"); n != 1 {
		t.Errorf("%d seats in use, want 1", n)
	}
	v.mustRun(t, nil, "return", "van")
	if n := v.inUse(t, "van"); n != 0 {
		t.Errorf("%d seats in use after the return, want 0", n)
	}
	if left, _ := filepath.Glob(filepath.Join(v.borrowDir, "*.seat.json")); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
	v.waitForSameState(t)
}

// dropToken removes the borrow token from the seat file, as if the response to the borrow had never arrived.
func (v *borrower) dropToken(t *testing.T) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(v.borrowDir, "*.seat.json"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	text, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	text = regexp.MustCompile(`"token":"[^"]*",`).ReplaceAll(text, nil)
	if err := os.WriteFile(files[0], text, 0o600); err != nil {
		t.Fatal(err)
	}
}

// checkTamperedTokens alters the borrow token in the seat file, checks that each forgery is rejected, and restores the file.
func (v *borrower) checkTamperedTokens(t *testing.T) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(v.borrowDir, "*.seat.json"))
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	whole, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	var file map[string]any
	if err := json.Unmarshal(whole, &file); err != nil {
		t.Fatal(err)
	}
	token := file["token"].(string)
	part := strings.Split(token, ".")
	body, err := base64.RawURLEncoding.DecodeString(part[1])
	if err != nil {
		t.Fatal(err)
	}
	claims, _ := offline.Peek(token)
	claims.Expires += 3600
	longer, _ := json.Marshal(claims)
	more := strings.Replace(string(body), `"count":1`, `"count":9`, 1)
	for name, forged := range map[string]string{"a longer term": string(longer), "more seats": more} {
		file["token"] = part[0] + "." + base64.RawURLEncoding.EncodeToString([]byte(forged)) + "." + part[2]
		text, _ := json.Marshal(file)
		if err := os.WriteFile(files[0], text, 0o600); err != nil {
			t.Fatal(err)
		}
		if code, _, stderr := v.cli(t, "borrow", "verify", "van", "--offline"); code != cli.ExitNotAllowed || !strings.Contains(stderr, "tampered") {
			t.Errorf("%s: %d %s", name, code, stderr)
		}
	}
	v.mustFail(t, cli.ExitUnreachable, "tampered", "run", "van", "--", "true")
	if err := os.WriteFile(files[0], whole, 0o600); err != nil {
		t.Fatal(err)
	}
}

// An application keeps a borrowed seat with the SDK's KeepBorrowed, which must continue to renew the seat after the
// leader is killed.
func TestBorrowedSeatIsRenewedAcrossALeaderKill(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	v := newBorrower(t, "van", 1)
	c := v.clientConn.Client
	cfg := client.BorrowConfig{Item: client.Item{Feature: "van"}, For: 30 * time.Second, Folder: v.borrowDir, Principal: lease.Principal{User: "ann", Host: "laptop"}}
	seat, err := c.Borrow(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	holder := offline.Holder{User: "ann", Host: "laptop"}
	first := seat.Until()
	kept := make(chan error, 1)
	go func() { kept <- c.KeepBorrowed(t.Context(), seat) }()
	v.leader(t).Kill()
	eventually(t, "a borrow token with a later expiry", func() error {
		now, err := client.LookForBorrowed(v.borrowDir, cfg.Item, holder)
		switch {
		case err != nil:
			return err
		case !now.Until().After(first):
			return errors.New("the token has not been renewed yet")
		}
		return nil
	})
	select {
	case err := <-kept:
		t.Error("KeepBorrowed returned early:", err)
	default:
	}
}

// Borrowing a seat that is already checked out converts its lease in one step, so a waiting client cannot get the seat in
// between. The test borrows with the SDK first, and then with the CLI.
func TestWaitingClientCannotTakeASeatWhileItsHolderBorrowsIt(t *testing.T) {
	t.Parallel()
	v := newBorrower(t, "van", 1)
	_, ann := v.newSDKSession(t, "ann", nil, client.SessionConfig{})
	held, err := ann.Checkout(t.Context(), client.Item{Feature: "van", Count: 1})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	_, bob := v.newSDKSession(t, "bob", nil, client.SessionConfig{})
	go func() {
		_, err := bob.CheckoutWait(t.Context(), time.Minute, client.Item{Feature: "van", Count: 1})
		served <- err
	}()
	eventually(t, "bob waits", func() error {
		if v.pool(t, "van").Queued != 1 {
			return errNotYet
		}
		return nil
	})
	seat, err := held[0].Borrow(t.Context(), time.Hour, v.borrowDir)
	if err != nil {
		t.Fatal(err)
	}
	if held[0].Valid() || held[0].Reason() != "borrowed" || seat.Claims.LeaseID != held[0].ID() || seat.Claims.FencingToken != held[0].Token() {
		t.Errorf("the lease is valid: %v (%s); borrowed %+v of %d", held[0].Valid(), held[0].Reason(), seat.Claims, held[0].ID())
	}
	if err := seat.Verify(client.Here("")); err == nil {
		t.Error("ann's borrowed seat is valid for another user")
	}
	if _, err := held[0].Borrow(t.Context(), time.Hour, v.borrowDir); client.ReasonOf(err) != "fenced" {
		t.Errorf("borrowed twice: %v", err)
	}
	// Neither a heartbeat nor closing the session releases the borrowed seat.
	for range 2 {
		if err := ann.Renew(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if err := held[0].Close(); err != nil {
		t.Error(err)
	}
	if err := ann.Close(t.Context()); err != nil {
		t.Error(err)
	}
	var list struct {
		Leases []struct{ ID, User, State string }
	}
	v.mustRun(t, &list, "leases")
	if len(list.Leases) != 1 || list.Leases[0].State != "borrowed" || list.Leases[0].User != "ann" || list.Leases[0].ID != held[0].ID().String() {
		t.Errorf("leases: %+v", list)
	}
	seat.Release()
	v.mustRun(t, nil, "return", "van")
	if err := <-served; err != nil {
		t.Errorf("bob was not served after the return: %v", err)
	}
	_ = bob.Close(t.Context())

	state := filepath.Join(t.TempDir(), "job.seat")
	v.mustRun(t, nil, "checkout", "van", "--state", state)
	var got seats.Shown
	v.mustRun(t, &got, "borrow", "van", "--for", "1h", "--state", state)
	v.mustRun(t, nil, "checkin", "--state", state)
	v.mustRun(t, &list, "leases")
	if len(list.Leases) != 1 || list.Leases[0].State != "borrowed" || list.Leases[0].ID != got.Lease || got.State != "valid" {
		t.Errorf("leases: %+v, borrowed %+v", list, got)
	}
}
