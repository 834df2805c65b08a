//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// recordedCalls makes changes, and checks the row that each one adds to the record.
type recordedCalls struct {
	*testing.T
	cluster *testCluster
	// methods has the names of the API methods that have been seen to add a row.
	methods map[string]bool
}

const changeColumns = "KIND ACTION SUBJECT DETAILS"

// wantRow checks that a call of the method adds a row that matches a pattern.
func (r recordedCalls) wantRow(method, pattern string, call func()) {
	r.Helper()
	matches := func() int {
		rows := listChanges(r.T, r.cluster.adminEnv(r.cluster.leader(r.T)), changeColumns)
		return len(slices.DeleteFunc(rows, func(row string) bool { return !regexp.MustCompile(pattern).MatchString(row) }))
	}
	before := matches()
	call()
	eventually(r.T, method+" to add the row "+pattern, func() error {
		if matches() == before {
			return fmt.Errorf("got %q", listChanges(r.T, r.cluster.adminEnv(), changeColumns))
		}
		return nil
	})
	r.methods[method] = true
}

// command is like wantRow, for a command that calls the method.
func (r recordedCalls) command(method, pattern string, args ...string) {
	r.Helper()
	r.wantRow(method, pattern, func() { r.cluster.mustSucceed(r.T, args...) })
}

func (r recordedCalls) repeatUntilDone(args ...string) {
	r.Helper()
	eventually(r.T, strings.Join(args, " "), func() error {
		if code, _, stderr := r.cluster.cli(r.T, args...); code != cli.ExitOK {
			return errors.New(stderr)
		}
		return nil
	})
}

func (r recordedCalls) must(_ any, err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func TestEveryMethodThatChangesSomethingIsRecordedOrExemptInTheManual(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	methods := map[string]bool{}
	r := recordedCalls{t, startCluster(t, withFeatures(borrowableFeature("cad"), unsharedFeature("solver", 2, longTTLProfile))), methods}
	r.changeSeats()
	r.changeSettings()
	r.changeMembers()
	r.restore()
	r = recordedCalls{t, startCluster(t, withNodes(1), plain()), methods}
	r.wantRow("AclBootstrap", "^token created .* role admin", func() { r.cluster.bootstrapACL(t) })

	_, exempt, _ := strings.Cut(string(readAll(t, "../../../docs/operate/changes.md")), "| Calls | Reason |")
	exempt, _, _ = strings.Cut(exempt, "\n\n")
	for name, row := range wire.Methods {
		name = path.Base(name)
		listed := strings.Contains(exempt, "`"+name+"`")
		if listed && methods[name] {
			t.Errorf("%s is recorded, but the manual says that it is not", name)
		}
		if !listed && !methods[name] && row.Safety(nil) != wire.ReadOnly {
			t.Errorf("%s changes something: record it and call it in this test, or give the reason for its exemption in docs/operate/changes.md", name)
		}
	}
}

func (r recordedCalls) changeSeats() {
	s := r.cluster
	s.checkout(r.T, "solver", "bob", "ws2")
	r.command("Kill", `^lease revoked \d+ bob on ws2 holds 1 seat of solver`, "kill", "--user", "bob", "--yes")
	s.checkout(r.T, "solver", "bob", "ws2")
	r.command("Requeue", `^lease requeued \d+ bob on ws2 holds 1 seat of solver`, "kill", "--requeue", "--user", "bob")
	s.mustSucceed(r.T, "booking", "create", "job-0", "solver=2", "--for", "1h", "--user", "kim")
	r.command("Requeue", "^booking requeued job-0 2 seats of solver for kim$", "kill", "--requeue", "--booking", "job-0")

	s.mustSucceed(r.T, "borrow", "cad", "--for", "1h", "--folder", r.TempDir())
	r.command("RevokeBorrow", "^lease revoked .* of cad", "borrow", "revoke", fmt.Sprint(s.leases(r.T, "cad")[0].Handle))
	r.command("RotateBorrowKey", "^key rotated", "borrow", "rotate")

	s.mustSucceed(r.T, "booking", "create", "job-1", "solver=2", "--for", "1h", "--user", "kim")
	s.startCommand(r.T, "run", "solver", "--wait", "2h", "--user", "ann", "--host", "ws1", "--", "true").waitForStderr("waiting")
	queue, err := s.conn.Client.Queue().QueueList(r.Context(), &pb.QueueListRequest{})
	r.must(queue, err)
	r.command("QueueCancel", `^lease dequeued \d+ ann on ws1 waits for solver$`, "queue", "cancel", fmt.Sprint(queue.Places[0].Handle))
	r.command("BookingCancel", "^booking canceled job-1 2 seats of solver for kim$", "booking", "cancel", "job-1")
}

func (r recordedCalls) changeSettings() {
	s, api, ctx := r.cluster, r.cluster.conn.Client, r.Context()
	r.wantRow("LicenseApply", "^license applied extra", func() { s.applyLicense(r.T, "extra", unsharedEntry("mesh", 1)) })
	r.command("LicenseRemove", "^license removed extra", "license", "remove", "extra", "--yes")
	key := newKeyPair(r.T, "other").public
	r.command("TrustedKeyAdd", "^key trusted", "license", "trust", key)
	r.command("TrustedKeyRemove", "^key removed", "license", "untrust", key)
	r.command("PolicyApply", "^policy applied", "policy", "apply", writeTempFile(r.T, "policy.yaml", "groups: [{name: design, members: [kim]}]\n"))

	r.command("PriceSet", "^price changed", "price", "set", "cad", "100")
	r.command("PriceEnd", "^price changed .*has no price", "price", "remove", "cad")
	r.wantRow("ProductSet", `^product changed .*\+ product`, func() {
		r.must(pb.NewPricesClient(api).ProductSet(ctx, &pb.ProductSetRequest{Products: []*pb.Product{{Vendor: "acme", Name: "Suite", Features: []string{"cad"}}}}))
	})
	r.command("ProductEnd", "^product changed .*left out of reports", "price", "remove-product", "Suite")
	r.wantRow("ProductRemove", "^product changed .*- product", func() {
		r.must(pb.NewPricesClient(api).ProductRemove(ctx, &pb.ProductRemoveRequest{Vendor: "acme", Name: "Suite"}))
	})

	var token string
	r.wantRow("TokenCreate", "^token created .* role viewer", func() { token = s.newToken(r.T, "--role", "viewer") })
	r.command("TokenRevoke", "^token revoked .* role viewer", "token", "revoke", idOfToken(token))
	r.wantRow("NoteSet", "^note set finding/warn/grace/cad for 1h: ordered$", func() {
		r.must(pb.NewNotesClient(api).NoteSet(ctx, &pb.NoteSetRequest{Key: "finding/warn/grace/cad", Text: "ordered", KeepMs: uint64(time.Hour.Milliseconds())}))
	})
	r.command("ConfirmDate", "^cluster date confirmed", "operator", "confirm-date", time.Now().UTC().Format(time.DateOnly))

	claim, err := pb.NewMirrorsClient(api).MirrorClaim(ctx, &pb.MirrorClaimRequest{Name: "old", Process: "test", StaleAfterMs: 60_000})
	r.must(claim, err)
	r.must(pb.NewMirrorsClient(api).MirrorUpdate(ctx, &pb.MirrorUpdateRequest{Name: "old", Claim: claim.Claim, Resign: true}))
	r.command("MirrorRemove", "^mirror removed old", "mirror", "remove", "old")
	s.mustSucceed(r.T, "usage", "import", "--zone", "UTC", writeTempFile(r.T, "debug.log", dailyLog("sigma", "draw", "kim", time.Now().AddDate(0, 0, -3), 1)))
	logs, err := pb.NewDebugLogsClient(api).DebugLogList(ctx, &pb.DebugLogListRequest{})
	r.must(logs, err)
	r.wantRow("DebugLogRemove", "^mirror imports removed", func() {
		r.must(pb.NewDebugLogsClient(api).DebugLogRemove(ctx, &pb.DebugLogRemoveRequest{Ids: []int64{logs.Imports[0].Id}}))
	})
}

func (r recordedCalls) changeMembers() {
	s := r.cluster
	r.command("GossipKeys", "^key rotated gossip", "operator", "gossip", "rotate-key")

	old := s.follower(r.T)
	id := serverID(s.readAutopilotState(r.T), old.Name)
	stopNode(old)
	r.wantRow("Join", "^member joined node-4", func() {
		r.wantRow("ReplacePeer", "^member removed "+id+" to replace .* with node-4", func() { s.replaceVoter(r.T, old, id, "node-4") })
	})

	last := s.follower(r.T)
	lastID := serverID(s.readAutopilotState(r.T), last.Name)
	stopNode(last)
	r.wantRow("RemovePeer", "^member removed "+lastID, func() { r.repeatUntilDone("operator", "raft", "remove-peer", lastID) })
	editNodeConfig(r.T, last, func(c *config.Config) { c.Gossip.Key = strings.Repeat("A", 43) + "=" }) // so that it cannot join by itself
	startNode(r.T, last)
	r.wantRow("AddPeer", "^member added "+lastID, func() { r.repeatUntilDone("operator", "raft", "add-peer", lastID, last.Raft) })

	r.command("RetirePeer", "^member retired "+id, "operator", "raft", "retire-peer", id, "--untrusted")
	r.command("AdmitPeer", "^member admitted "+id, "operator", "raft", "admit-peer", id)
}

func (r recordedCalls) restore() {
	backup := filepath.Join(r.TempDir(), "backup")
	r.command("SnapshotSave", "^backup downloaded", "snapshot", "save", backup)
	r.command("SnapshotRestore", "^backup restored", "snapshot", "restore", backup, "--yes")
	r.command("LiftFence", "^cluster fence lifted", "operator", "lift-fence", "--all-tenants", "--yes")
}

func TestOneCommandMakesOneRowThatItsTenantsManagerSees(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(unsharedFeature("cad", 1, longTTLProfile)))
	manager := s.envWithToken(s.newToken(t, "--role", "manager", "--tenant", "default"))
	s.checkout(t, "cad", "bob", "ws2")
	for i := range 30 {
		_, err := s.conn.Client.Queue().BookingHold(t.Context(), &pb.BookingHoldRequest{Id: fmt.Sprint("job-", i), User: "ann",
			Items: []*pb.Item{{Feature: "cad", Count: 1}}, ForMs: 600_000, QueueMs: 240_000})
		if client.ReasonOf(err) != lease.InQueue {
			t.Fatal(err)
		}
		s.newToken(t, "--role", "client", "--user", "ann")
	}
	s.newToken(t, "--role", "client", "--user", "ann", "--all-tenants")

	eve := s.envWithToken(s.newToken(t, "--role", "admin", "--description", "Eve"))
	runExpecting(t, cli.ExitOK, eve, "kill", "--user", "ann", "--yes")
	runExpecting(t, cli.ExitOK, eve, "token", "revoke", "--user", "ann")
	waitForChanges(t, manager, "KIND ACTION SUBJECT", []string{"lease dequeued 30 requests", "token revoked 30 tokens"}, "--person", "Eve")
	waitForChanges(t, s.adminEnv(), "TENANT ACTION", []string{"default dequeued", "default revoked", "revoked"}, "--person", "Eve")
	wantWords(t, "the details", strings.Join(listChanges(t, manager, "DETAILS", "--person", "Eve"), "\n"), "ann", "waits for cad", "user ann")

	// A scheduler's own cancellations would drown all other rows.
	s.mustSucceed(t, "kill", "--user", "bob", "--yes")
	for job, env := range []map[string]string{s.envWithRole(t, "scheduler"), eve} {
		runExpecting(t, cli.ExitOK, env, "booking", "create", fmt.Sprint("last-", job), "cad", "--for", "1h")
		runExpecting(t, cli.ExitOK, env, "booking", "cancel", fmt.Sprint("last-", job))
	}
	waitForChanges(t, manager, "SUBJECT", []string{"last-1"}, "--kind", "booking")
}
