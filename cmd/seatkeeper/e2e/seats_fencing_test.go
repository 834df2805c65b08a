//go:build linux

package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seats"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// An application is a program that runs under "seatkeeper run", in a separate client process.
type application struct {
	*process
	programPID int // the command that "run" has started
	session    string
	id, token  uint64
}

// startApplication starts a program that holds one seat until it is terminated.
func (s *testCluster) startApplication(t *testing.T, feature, state string) *application {
	t.Helper()
	p := s.startCommand(t, "run", feature, "--state", state, "--user", feature, "--host", "ws", "--",
		"sh", "-c", "echo $$ $SEATKEEPER_SESSION_ID $SEATKEEPER_LEASE_ID $SEATKEEPER_FENCING_TOKEN; exec sleep 600")
	a := &application{process: p}
	if _, err := fmt.Sscan(p.line(), &a.programPID, &a.session, &a.id, &a.token); err != nil {
		t.Fatal(err)
	}
	// Nothing else terminates the program if its parent dies early.
	t.Cleanup(func() { _ = syscall.Kill(a.programPID, syscall.SIGKILL) })
	return a
}

// crash kills the program and the process that holds its seat, so that the seat is not checked in.
func (a *application) crash() {
	a.signal(syscall.SIGKILL)
	_ = syscall.Kill(a.programPID, syscall.SIGKILL)
	<-a.exited
}

// quit terminates the program gracefully.
func (a *application) quit() {
	a.t.Helper()
	a.signal(syscall.SIGTERM)
	if code := a.exitCode(); code != 128+int(syscall.SIGTERM) {
		a.t.Errorf("the application exits with %d: %s", code, a.stderr.String())
	}
}

// waitForLeaseState waits until a feature's only lease is in the wanted state, and returns the lease.
func (s *testCluster) waitForLeaseState(t *testing.T, feature string, want lease.State) *pb.LeaseEntry {
	t.Helper()
	var found *pb.LeaseEntry
	eventually(t, fmt.Sprintf("a lease of %s that is %s", feature, want), func() error {
		list := s.leases(t, feature)
		if len(list) != 1 || list[0].State != want.String() {
			return fmt.Errorf("there are %v", list)
		}
		found = list[0]
		return nil
	})
	return found
}

// The subtests follow a lease and its fencing token through missed heartbeats, crashes, seat sharing and revocation.
func TestLeaseLifecycleFromCheckoutToExpiryOrRevocation(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("beat", 2, lease.Profile{Lifespan: shortTTL, Grace: 3 * shortGrace}), unsharedFeature("app", 2, longGraceProfile),
		unsharedFeature("crash", 2, longGraceProfile), sampleFeature("shared", 2, lease.DefaultProfile), sampleFeature("loop", 2, lease.DefaultProfile), unsharedFeature("killed", 2, longGraceProfile)))
	stop := s.trackPeakUsage(t)
	runConcurrently(t, map[string]func(*testing.T){
		"missed heartbeats":            func(t *testing.T) { testMissedHeartbeats(t, s) },
		"missed heartbeats in the SDK": func(t *testing.T) { testSDKMissedHeartbeats(t, s) },
		"crash":                        func(t *testing.T) { testCrashAndRestart(t, s) },
		"crashes in a row":             func(t *testing.T) { testRepeatedCrashes(t, s) },
		"four sessions share a seat":   func(t *testing.T) { testSeatSharing(t, s) },
		"kill":                         func(t *testing.T) { testKillFreesSeat(t, s) },
	})
	// In the subtests of these features, a user opens five sessions. Only four can share a seat, so a second seat is needed.
	second := map[string]int32{"shared": 1, "loop": 1}
	for feature, most := range stop() {
		if most < 1 || most > 1+second[feature] {
			t.Errorf("%s: up to %d seats were in use, want %d", feature, most, 1+second[feature])
		}
	}
}

// testMissedHeartbeats checks that a lease without heartbeats enters its grace period, in which its seat stays in use. A
// heartbeat in the grace period makes the lease active again. Without one, the lease expires.
func testMissedHeartbeats(t *testing.T, s *testCluster) {
	web := s.newWebSession(t, "beat", nil)
	held := web.checkout(t, "beat", 1)
	entry := s.waitForLeaseState(t, "beat", lease.Expiring)
	if entry.Id != held.Id || entry.FencingToken != held.FencingToken || entry.RemainingMs != 0 || s.inUse(t, "beat") != 1 {
		t.Errorf("in its grace period the lease is %v, %d seats in use", entry, s.inUse(t, "beat"))
	}
	if !web.verify(t, held.Id, held.FencingToken) {
		t.Error("the fencing token is rejected in the grace period")
	}
	answer, refusal := web.renew(t)
	if refusal != nil || len(answer.Leases) != 1 || answer.Leases[0].Id != held.Id || answer.Leases[0].FencingToken != held.FencingToken ||
		answer.Leases[0].State != "active" || answer.Leases[0].RemainingMs < uint32(shortHeartbeat.Milliseconds()) {
		t.Fatalf("a heartbeat in the grace period returns %v %+v", answer, refusal)
	}
	s.waitForLeaseState(t, "beat", lease.Active)
	s.waitForLeaseState(t, "beat", lease.Expiring)
	s.waitInUse(t, "beat", 0)
	if web.verify(t, held.Id, held.FencingToken) {
		t.Error("the fencing token is still valid after the grace period")
	}
	if answer, refusal := web.renew(t); refusal != nil || len(answer.Leases) != 0 || len(answer.Lost) != 1 || answer.Lost[0].Id != held.Id || answer.Lost[0].Reason != "missed_heartbeat" {
		t.Errorf("a heartbeat after the grace period returns %v %+v", answer, refusal)
	}
	records, err := s.conn.Cluster.Usage(t.Context(), &pb.UsageRequest{Feature: "beat"})
	if err != nil || len(records.Records) != 1 || records.Records[0].Reason != "missed_heartbeat" || records.Records[0].LeaseId != held.Id {
		t.Errorf("usage: %v %v", records, err)
	}
}

// testSDKMissedHeartbeats checks the state changes that the SDK reports when its link is cut for longer than the lease TTL.
func testSDKMissedHeartbeats(t *testing.T, s *testCluster) {
	w := newFaultyLink(t, s)
	changes := make(chan client.Change, 10)
	_, session := s.newSDKSession(t, "app", w.dial, client.SessionConfig{OnStateChange: func(c client.Change) { changes <- c }})
	held := mustCheckout(t, session, "app", 1)
	ref := held.Ref()
	next := func(from, to client.State) {
		t.Helper()
		select {
		case c := <-changes:
			if c.From != from || c.To != to || c.Reason != "" {
				t.Errorf("notified of a change from %s to %s (%s), want %s to %s", c.From, c.To, c.Reason, from, to)
			}
		case <-time.After(waitTimeout):
			t.Fatalf("never notified of a change from %s to %s", from, to)
		}
	}
	w.cutConnections()
	next(client.Active, client.Expiring)
	if !held.Valid() {
		t.Error("the lease is not valid in its grace period")
	}
	w.allowNewConnections()
	next(client.Expiring, client.Active)
	if held.Ref() != ref || s.waitForLeaseState(t, "app", lease.Active).Id != uint64(ref.ID) {
		t.Errorf("the lease is %v, want %v", held.Ref(), ref)
	}
}

// testCrashAndRestart checks that an application that crashes and restarts in time resumes the same lease, with the same fencing
// token.
func testCrashAndRestart(t *testing.T, s *testCluster) {
	state := filepath.Join(t.TempDir(), "crash.json")
	first := s.startApplication(t, "crash", state)
	first.crash()
	if n := s.inUse(t, "crash"); n != 1 {
		t.Errorf("after the crash %d seats are in use, want 1 because the application may restart", n)
	}
	second := s.startApplication(t, "crash", state)
	if second.id != first.id || second.token != first.token || second.session != first.session {
		t.Errorf("lease %d token %d of session %s, want %d %d of %s", second.id, second.token, second.session, first.id, first.token, first.session)
	}
	second.quit()
	if n := s.inUse(t, "crash"); n != 0 {
		t.Errorf("after the application exited %d seats are in use", n)
	}
	third := s.startApplication(t, "crash", state)
	if third.id == first.id || third.token <= first.token {
		t.Errorf("a new run has lease %d token %d; the one returned was %d %d", third.id, third.token, first.id, first.token)
	}
	third.quit()
}

// testRepeatedCrashes crashes an application four times, with a new session each time. The four abandoned leases share one seat,
// which is the limit for sharing, so the fifth start must immediately get a second seat.
func testRepeatedCrashes(t *testing.T, s *testCluster) {
	for range 4 {
		s.startApplication(t, "loop", filepath.Join(t.TempDir(), "state.json")).crash()
	}
	if n := s.inUse(t, "loop"); n != 1 {
		t.Errorf("after four crashes %d seats are in use, want the one that they shared", n)
	}
	fifth := s.startApplication(t, "loop", filepath.Join(t.TempDir(), "state.json"))
	if n := s.inUse(t, "loop"); n != 2 {
		t.Errorf("when it is started a fifth time %d seats are in use, want 2", n)
	}
	fifth.quit()
}

// testSeatSharing checks that four sessions of one user on one host share one seat, and that a fifth takes another seat.
func testSeatSharing(t *testing.T, s *testCluster) {
	ann := client.SessionConfig{Principal: lease.Principal{User: "ann", Host: "ws1"}}
	var clients []*client.Client
	for i := range 4 {
		c, session := s.newSDKSession(t, "ann", nil, ann)
		held := mustCheckout(t, session, "shared", 1)
		if got := held.Seats(); len(got) != 1 || got[0] != 1 {
			t.Errorf("session %d has seats %v, want the one they share", i+1, got)
		}
		clients = append(clients, c)
	}
	if n := s.inUse(t, "shared"); n != 1 {
		t.Errorf("four sessions use %d seats, want 1", n)
	}
	c, fifth := s.newSDKSession(t, "ann", nil, ann)
	if got := mustCheckout(t, fifth, "shared", 1).Seats(); len(got) != 1 || got[0] != 2 {
		t.Errorf("the fifth has seats %v, want the next one", got)
	}
	if n := s.inUse(t, "shared"); n != 2 {
		t.Errorf("five sessions use %d seats, want 2", n)
	}
	if err := c.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	for i, c := range clients {
		if n := s.inUse(t, "shared"); n != 1 {
			t.Errorf("%d closed: %d seats in use, want 1", i, n)
		}
		if err := c.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n := s.inUse(t, "shared"); n != 0 {
		t.Errorf("all closed: %d seats in use", n)
	}
}

// testKillFreesSeat checks that "seatkeeper kill" frees a seat immediately, and that the next heartbeat notifies the holder.
func testKillFreesSeat(t *testing.T, s *testCluster) {
	_, session := s.newSDKSession(t, "eve", nil, client.SessionConfig{})
	held := mustCheckout(t, session, "killed", 1)
	lost, token := held.Lost(), held.Token()
	if code, out, stderr := s.cli(t, "kill", "--feature", "killed", "--user", "eve"); code != 0 {
		t.Fatalf("kill: %d %s %s", code, out, stderr)
	}
	if n := s.inUse(t, "killed"); n != 0 {
		t.Errorf("after the kill %d seats are in use", n)
	}
	select {
	case <-lost:
	case <-time.After(waitTimeout):
		t.Fatal("the holder is never notified")
	}
	// The reason ReleasedByAdmin proves that the SDK learned of the revocation from a heartbeat response, not from a timeout.
	if held.Valid() || held.Reason() != lease.Reason(lease.ReleasedByAdmin.String()) {
		t.Errorf("valid %v, reason %q", held.Valid(), held.Reason())
	}
	if again := mustCheckout(t, session, "killed", 1); again.Token() <= token {
		t.Errorf("token %d, want above %d", again.Token(), token)
	}
	if err := session.Close(t.Context()); err != nil {
		t.Fatal(err)
	}

	web := s.newWebSession(t, "eve", nil)
	mine := web.checkout(t, "killed", 1)
	if code, out, stderr := s.cli(t, "kill", "--lease", strconv.FormatUint(mine.Id, 10)); code != 0 {
		t.Fatalf("kill: %d %s %s", code, out, stderr)
	}
	answer, refusal := web.renew(t)
	if refusal != nil || len(answer.Leases) != 0 || len(answer.Lost) != 1 || answer.Lost[0].Id != mine.Id || answer.Lost[0].Reason != "removed_by_admin" {
		t.Errorf("the next heartbeat returns %v %+v", answer, refusal)
	}
}

func leaseRefOf(l *pb.Lease) *pb.LeaseRef {
	return &pb.LeaseRef{Id: l.Id, FencingToken: l.FencingToken}
}

// A client is paused until its seat has been granted to another client. When it resumes, its requests must be rejected, and must
// not affect the new holder.
func TestClientThatLostItsLeaseCannotAffectNewHolder(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("process", 1, shortProfile), unsharedFeature("short", 1, shortProfile), unsharedFeature("long", 1, lease.DefaultProfile), unsharedFeature("older", 2, longGraceProfile)))
	stop := s.trackPeakUsage(t)
	runConcurrently(t, map[string]func(*testing.T){
		"a paused process":                          func(t *testing.T) { testPausedProcess(t, s) },
		"a session that outlives one of its leases": func(t *testing.T) { testSessionOutlivesLease(t, s) },
		"an older run of a session":                 func(t *testing.T) { testSessionTakeover(t, s) },
	})
	for feature, most := range stop() {
		if most != 1 {
			t.Errorf("%s: up to %d seats were in use, want 1", feature, most)
		}
	}
}

// testPausedProcess stops a client with SIGSTOP until its lease has expired and a successor has the seat, and then resumes it.
func testPausedProcess(t *testing.T, s *testCluster) {
	state := filepath.Join(t.TempDir(), "zombie.json")
	zombie := s.startApplication(t, "process", state)
	saved, err := os.ReadFile(state)
	if err != nil {
		t.Fatal(err)
	}
	zombie.signalJob(syscall.SIGSTOP)
	_, successor := s.newSDKSession(t, "next", nil, client.SessionConfig{})
	leases, err := successor.CheckoutWait(t.Context(), waitTimeout, client.Item{Feature: "process"})
	if err != nil {
		t.Fatal(err)
	}
	next := leases[0]
	if uint64(next.Token()) <= zombie.token || uint64(next.ID()) == zombie.id {
		t.Fatalf("the successor has lease %d token %d, the zombie %d %d", next.ID(), next.Token(), zombie.id, zombie.token)
	}
	verify := func(id, token uint64, want int) {
		t.Helper()
		if code, out, stderr := s.cli(t, "verify", strconv.FormatUint(id, 10), "--token", strconv.FormatUint(token, 10)); code != want {
			t.Errorf("verify %d --token %d: exit code %d, want %d: %s %s", id, token, code, want, out, stderr)
		}
	}
	verify(zombie.id, zombie.token, cli.ExitNotAllowed)
	zombie.signalJob(syscall.SIGCONT)
	eventually(t, "the zombie to learn of its loss", func() error {
		if !strings.Contains(zombie.stderr.String(), "lost the seat of process") {
			return fmt.Errorf("stderr: %q", zombie.stderr.String())
		}
		return nil
	})
	zombie.quit() // the resumed client tries to check in the seat that it lost while it was paused
	verify(zombie.id, zombie.token, cli.ExitNotAllowed)
	verify(uint64(next.ID()), uint64(next.Token()), cli.ExitOK)

	// Send requests directly, with the credentials of the client that lost its seat and every lease reference that it knows or
	// could guess.
	web := s.newWebSession(t, "zombie", nil)
	var old seats.Session // the state files of "run" and "checkout" use the same names for these fields
	if err := json.Unmarshal(saved, &old); err != nil || old.Secret == "" {
		t.Fatalf("state file %s: %v", saved, err)
	}
	web.id, web.secret = old.ID, old.Secret
	if _, r := web.renew(t, &pb.LeaseRef{Id: zombie.id, FencingToken: zombie.token}); r == nil || r.Reason != "session_unknown" {
		t.Errorf("the zombie's heartbeat returns %+v", r)
	}
	for _, target := range []*pb.LeaseRef{{Id: zombie.id, FencingToken: zombie.token}, {Id: uint64(next.ID()), FencingToken: uint64(next.Token())}, {Id: uint64(next.ID())}} {
		if _, r := web.checkin(t, target); r == nil || r.Reason != "session_unknown" {
			t.Errorf("the zombie's check-in of %v returns %+v", target, r)
		}
	}
	if !next.Valid() || s.inUse(t, "process") != 1 {
		t.Errorf("the successor holds %v, %d seats in use", next.Valid(), s.inUse(t, "process"))
	}
}

// testSessionOutlivesLease lets one lease of a session expire and go to a successor, while another lease keeps the session open.
// No request of that session may affect the successor.
func testSessionOutlivesLease(t *testing.T, s *testCluster) {
	zombie, next := s.newWebSession(t, "slow", nil), s.newWebSession(t, "next", nil)
	var both pb.CheckoutResponse
	if r := zombie.do(t, "/v1/checkout", zombie.checkoutRequest(&pb.Item{Feature: "short"}, &pb.Item{Feature: "long"}), &both); r != nil {
		t.Fatalf("%+v", r)
	}
	old := both.Leases[0]
	request := next.checkoutRequest(&pb.Item{Feature: "short"})
	var answer pb.CheckoutResponse
	eventually(t, "a seat for the successor", func() error {
		if r := next.do(t, "/v1/checkout", request, &answer); r != nil {
			if r.Reason != "no_seats" {
				t.Fatalf("%+v", r)
			}
			request = next.checkoutRequest(request.Items...)
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	mine := answer.Leases[0]
	if mine.FencingToken <= old.FencingToken {
		t.Errorf("the successor's token %d is not above %d", mine.FencingToken, old.FencingToken)
	}
	for _, target := range []*pb.LeaseRef{leaseRefOf(old), {Id: old.Id}, leaseRefOf(mine), {Id: mine.Id}, {Id: old.Id, FencingToken: mine.FencingToken}, {Id: mine.Id, FencingToken: old.FencingToken}} {
		if _, r := zombie.checkin(t, target); r == nil || r.Status != 409 || r.Reason != "fenced" || r.Code != "ABORTED" {
			t.Errorf("the zombie's check-in of %v returns %+v, want fenced", target, r)
		}
	}
	renewed, r := zombie.renew(t, leaseRefOf(old))
	if r != nil || len(renewed.Leases) != 1 || renewed.Leases[0].Feature != "long" || len(renewed.Lost) != 1 || renewed.Lost[0].Id != old.Id || renewed.Lost[0].Reason != "missed_heartbeat" {
		t.Errorf("the zombie's heartbeat returns %v %+v", renewed, r)
	}
	for _, c := range []struct {
		id, token uint64
		want      bool
	}{{old.Id, old.FencingToken, false}, {mine.Id, old.FencingToken, false}, {old.Id, mine.FencingToken, false}, {mine.Id, mine.FencingToken, true}} {
		if got := zombie.verify(t, c.id, c.token); got != c.want {
			t.Errorf("verify of lease %d token %d says %v", c.id, c.token, got)
		}
	}
	if _, r := zombie.checkin(t); r != nil { // checks in its remaining lease, that of the feature "long"
		t.Errorf("%+v", r)
	}
	if n := s.inUse(t, "short"); n != 1 {
		t.Errorf("%d seats in use, want the successor's", n)
	}
}

// testSessionTakeover lets a second process take over the session of a paused one. When the first process resumes, its requests
// are rejected and it loses the seat.
func testSessionTakeover(t *testing.T, s *testCluster) {
	dir := t.TempDir()
	state, moved := filepath.Join(dir, "state.json"), filepath.Join(dir, "moved.json")
	old := s.startApplication(t, "older", state)
	old.signalJob(syscall.SIGSTOP)
	data, err := os.ReadFile(state)
	if err != nil {
		t.Fatal(err)
	}
	// A copy starts its own session, unless it cannot be told from the original, as on a cloned disk.
	data = bytes.Replace(data, []byte(`"lock"`), []byte(`"unknown"`), 1)
	if err := os.WriteFile(moved, data, 0o600); err != nil {
		t.Fatal(err)
	}
	newer := s.startApplication(t, "older", moved)
	if newer.id != old.id || newer.token != old.token {
		t.Errorf("the newer run has lease %d token %d, want %d %d", newer.id, newer.token, old.id, old.token)
	}
	old.signalJob(syscall.SIGCONT)
	eventually(t, "the older run to be fenced", func() error {
		if !strings.Contains(old.stderr.String(), "lost the seat of older") || !strings.Contains(old.stderr.String(), "fenced") {
			return fmt.Errorf("stderr: %q", old.stderr.String())
		}
		return nil
	})
	old.quit()
	if n := s.inUse(t, "older"); n != 1 {
		t.Errorf("the older run has returned the newer one's seat: %d in use", n)
	}
	newer.quit()
	if n := s.inUse(t, "older"); n != 0 {
		t.Errorf("after the newer run %d seats are in use", n)
	}
}
