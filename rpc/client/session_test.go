package client

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/statefile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func readState(t *testing.T, path string) (s statefile.State) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &s); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRestartedProcessAdoptsTheLeasesOfTheCrashedOne(t *testing.T) {
	path := filepath.Join(t.TempDir(), "deep", "app.json")
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		c, s := f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
		if readState(t, path).Incarnation != 1 {
			t.Error("not stored before use")
		}
		first, ref := s.ID(), mustCheckout(t, s, "cad").Ref()
		f.set(func() { f.nodes["a:1"].down = true })
		closeNow(c) // simulates a crash, so nothing is checked in

		f.set(func() {
			f.nodes["a:1"].down = false
			f.before = func(method string, req any) error {
				if r, ok := req.(*pb.RenewRequest); ok && readState(t, path).Incarnation != r.Incarnation {
					t.Error("incarnation used before it was stored")
				}
				return nil
			}
		})
		_, s = f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
		if s.ID() != first || s.Incarnation() <= 1 {
			t.Errorf("session %v incarnation %d", s.ID(), s.Incarnation())
		}
		adopted := s.Leases()
		if len(adopted) != 1 || adopted[0].Ref() != ref || !adopted[0].Valid() {
			t.Fatalf("adopted %v", adopted)
		}
		again := mustCheckout(t, s, "cad")
		if again.Ref() != ref || f.seatsInUse() != 1 {
			t.Errorf("repeated checkout: %v, %d seats in use", again.Ref(), f.seatsInUse())
		}
		// Session.Leases and Checkout returned two handles to one lease. Closing one must not release the seat while the other
		// is open.
		if err := adopted[0].Close(); err != nil || f.seatsInUse() != 1 || !again.Valid() {
			t.Errorf("closing the handle from Leases: %v, %d seats", err, f.seatsInUse())
		}
		if err := again.Close(); err != nil || f.seatsInUse() != 0 {
			t.Errorf("closing the lease: %v, %d seats", err, f.seatsInUse())
		}
	})
}

// The restarted process resumes the session. Unless it checks in the leases that it does not request again, its
// heartbeats would renew them for as long as it runs.
func TestResumedSessionReleasesLeasesThatAreNotRequestedAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.json")
	for name, c := range map[string]struct {
		ask  Item
		want int
	}{"only one of two features": {Item{Feature: "cad"}, 1}, "another count": {Item{Feature: "cad", Count: 2}, 2}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				f.total = 3
				_, s := f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
				mustCheckout(t, s, "cad", "mesh")
				s.Suspend()
				_, s = f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
				leases, err := s.Checkout(t.Context(), c.ask)
				if err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Hour)
				if n := f.seatsInUse(); n != c.want || !leases[0].Valid() {
					t.Errorf("%d seats in use, want %d", n, c.want)
				}
			})
		})
	}
}

// A machine image or a synchronized directory can put the same state file on many machines.
func TestProcessesWithCopiesOfOneStateFileGetSeparateSessions(t *testing.T) {
	dir := t.TempDir()
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.total = 3
		config := func(name string) SessionConfig {
			return SessionConfig{StateFile: filepath.Join(dir, name), FreshIfInUse: true}
		}
		_, template := f.open(t, f.config("a:1"), config("template"))
		mustCheckout(t, template, "solver")
		template.Suspend()
		state, err := os.ReadFile(filepath.Join(dir, "template"))
		if err != nil {
			t.Fatal(err)
		}
		var runs []*Session
		for _, name := range []string{"one", "two"} {
			if err := os.WriteFile(filepath.Join(dir, name), state, 0o600); err != nil {
				t.Fatal(err)
			}
			_, s := f.open(t, f.config("a:1"), config(name))
			runs = append(runs, s)
		}
		mesh, cad := mustCheckout(t, runs[1], "mesh"), mustCheckout(t, runs[0], "cad")
		time.Sleep(time.Hour)
		if mesh.Feature() != "mesh" || cad.Feature() != "cad" || !mesh.Valid() || !cad.Valid() || runs[0].ID() == runs[1].ID() {
			t.Errorf("they got %s (valid %v) and %s (valid %v)", mesh.Feature(), mesh.Valid(), cad.Feature(), cad.Valid())
		}
	})
}

func TestRestartedClientOpensANewSessionIfItsSavedSessionHasExpired(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.json")
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		c, s := f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
		old := s.ID()
		mustCheckout(t, s, "cad")
		f.set(func() { f.nodes["a:1"].down = true })
		closeNow(c)
		time.Sleep(10 * time.Minute)
		f.set(func() { f.nodes["a:1"].down = false })
		_, s = f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
		if s.ID() == old || s.Incarnation() != 1 || readState(t, path).SessionID != s.ID().String() {
			t.Error("want a new id, stored")
		}
	})
}

func TestSessionNeverTouchesItsStateFileAfterDiscardingIt(t *testing.T) {
	cfg := SessionConfig{StateFile: filepath.Join(t.TempDir(), "app.json")}
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, first := f.open(t, f.config("a:1"), cfg)
		l := mustCheckout(t, first, "cad")
		if err := first.DiscardStateFile(); err != nil {
			t.Fatal(err)
		}
		_, second := f.open(t, f.config("a:1"), cfg)
		if second.ID() == first.ID() || !l.Valid() {
			t.Fatal("the second session has taken over the first")
		}
		f.set(func() { clear(f.sessions) }) // makes the first session generate and save new credentials
		time.Sleep(time.Hour)
		mustCheckout(t, first, "cad")
		if err := first.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if saved, err := os.ReadFile(cfg.StateFile); err != nil || !strings.Contains(string(saved), second.ID().String()) {
			t.Errorf("the state file no longer holds the second session: %v %s", err, saved)
		}
	})
}

func TestSessionCloseReleasesAllLeasesAndDeletesTheStateFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.json")
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
		a, b := mustCheckout(t, s, "cad"), mustCheckout(t, s, "mesh")
		f.before = func(string, any) error {
			if a.Valid() || b.Valid() {
				t.Error("a lease is still valid when the check-in reaches the cluster")
			}
			return nil
		}
		lost := a.Lost()
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) || f.seatsInUse() != 0 || !isClosed(lost) {
			t.Errorf("state file: %v, %d seats", err, f.seatsInUse())
		}
		if _, err := s.Checkout(t.Context(), Item{Feature: "cad"}); ReasonOf(err) != Closed {
			t.Errorf("checkout after close: %v", err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Errorf("second close: %v", err)
		}
	})
}

// A program may call Close twice, for example in a deferred call and in a signal handler. It may exit as soon as the
// second call returns, so that call must wait for the check-in too.
func TestSecondCloseWaitsUntilTheSeatIsReleased(t *testing.T) {
	for name, closing := range map[string]func(*Lease) error{
		"of the lease":   (*Lease).Close,
		"of the session": func(l *Lease) error { return l.Session().Close(context.Background()) },
		"of the client":  func(l *Lease) error { return l.Session().c.Close(context.Background()) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				_, s := f.open(t, f.config("a:1"), SessionConfig{})
				l := mustCheckout(t, s, "cad")
				f.before = func(string, any) error {
					time.Sleep(time.Second)
					return nil
				}
				first := make(chan error, 1)
				go func() { first <- closing(l) }()
				synctest.Wait()
				if err := closing(l); err != nil || f.seatsInUse() != 0 {
					t.Errorf("second: %v, %d seats in use", err, f.seatsInUse())
				}
				if err := <-first; err != nil {
					t.Errorf("first: %v", err)
				}
			})
		})
	}
}

// The state file may be on a network file system that hangs.
func TestValidDoesNotBlockWhileTheSessionStateIsSaved(t *testing.T) {
	f := newFake(t, "a:1")
	var l *Lease
	var kept []SavedSession
	_, s := f.open(t, f.config("a:1"), SessionConfig{Remember: func(x SavedSession) error {
		if kept = append(kept, x); l == nil {
			return nil
		}
		answer := make(chan bool, 1)
		go func() { answer <- l.Valid() }()
		select {
		case <-answer:
		case <-time.After(5 * time.Second):
			t.Error("Valid blocked while the state was being saved")
		}
		return nil
	}})
	l = mustCheckout(t, s, "cad")
	f.set(func() { clear(f.sessions) })
	mustCheckout(t, s, "mesh")
	if len(kept) != 2 || kept[1].ID != s.ID() {
		t.Errorf("saved %d sessions, want the new one too", len(kept))
	}
}

func TestNoSessionIsOpenedWhileTheClientCloses(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		c, _ := f.open(t, f.config("a:1"), SessionConfig{})
		_, err := c.OpenSession(t.Context(), SessionConfig{Remember: func(SavedSession) error { return c.Close(t.Context()) }})
		if ReasonOf(err) != Closed {
			t.Errorf("got %v, want the reason closed, because nothing would close the new session", err)
		}
	})
}

func TestCloseReportsAnUnreachableClusterAndStopsHeartbeats(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.json")
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
		l := mustCheckout(t, s, "cad")
		f.set(func() { f.leader = "" })
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		if err := s.Close(ctx); ReasonOf(err) != Unreachable || time.Since(start) != 3*time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		if l.Valid() {
			t.Error("valid after close")
		}
		if _, err := os.Stat(path); err != nil {
			t.Error("the state file was deleted although the cluster did not close the session")
		}
		n := f.count("renew")
		time.Sleep(5 * time.Minute)
		if f.count("renew") != n {
			t.Error("heartbeats continue after Close")
		}
	})
}

func TestClosingASessionInterruptsACheckoutThatWaitsForASeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.total = 0
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		result := make(chan error, 1)
		go func() {
			_, err := s.CheckoutWait(context.Background(), time.Hour, Item{Feature: "cad", Count: 1})
			result <- err
		}()
		time.Sleep(time.Minute)
		start := time.Now()
		if err := s.Close(t.Context()); err != nil || time.Since(start) > time.Second {
			t.Errorf("%v after %v", err, time.Since(start))
		}
		if err := <-result; err == nil {
			t.Error("the wait ended with a lease")
		}
	})
}

func TestStateFileIsReadableOnlyByItsOwnerAndUsedByOneSessionAtATime(t *testing.T) {
	path := filepath.Join(t.TempDir(), "app.json")
	f := newFake(t, "a:1")
	c, s := f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Errorf("mode %v", info.Mode())
	}
	if _, err := c.OpenSession(t.Context(), SessionConfig{StateFile: path}); !errors.Is(err, ErrStateInUse) {
		t.Errorf("second user: %v", err)
	}
	fresh, err := c.OpenSession(t.Context(), SessionConfig{StateFile: path, FreshIfInUse: true})
	if err != nil || fresh.ID() == s.ID() {
		t.Errorf("fresh session: %v", err)
	}
	if err := s.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.OpenSession(t.Context(), SessionConfig{StateFile: path}); err != nil {
		t.Errorf("after the first user closed: %v", err)
	}
}

func TestCheckoutSucceedsWithoutAWritableStateFile(t *testing.T) {
	for _, home := range []string{"HOME", "XDG_CONFIG_HOME", "AppData"} {
		t.Setenv(home, "")
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f := newFake(t, "a:1")
	for name, cfg := range map[string]SessionConfig{
		"no home":                         {Application: "app"},
		"the directory cannot be created": {StateFile: filepath.Join(file, "app.json")},
		"the folder is gone by then":      {StateFile: filepath.Join(dir, "folder", "app.json")},
	} {
		if name == "the folder is gone by then" && runtime.GOOS == "windows" {
			continue // Windows cannot remove the open lock file
		}
		cfg.FreshIfInUse = true
		c, s := f.open(t, f.config("a:1"), cfg)
		if err := os.RemoveAll(filepath.Join(dir, "folder")); err != nil {
			t.Fatal(err)
		}
		_ = mustCheckout(t, s, "cad")
		f.set(func() { clear(f.sessions) }) // forces a new session ID, which the client tries to save
		_ = mustCheckout(t, s, "mesh")
		if err := s.Close(t.Context()); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if cfg.FreshIfInUse = false; name != "the folder is gone by then" {
			if _, err := c.OpenSession(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "StateFile") {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	if _, err := Checkout(t.Context(), "cad", WithApplication("a/b"), WithConfig(f.config("a:1"))); ReasonOf(err) != lease.Invalid {
		t.Errorf("an invalid application name: %v", err)
	}
}

func TestCorruptStateFileStartsANewSession(t *testing.T) {
	for name, text := range map[string]string{"empty": "", "torn": `{"version":1,"sess`, "short secret": `{"version":1,"session_id":"00000000000000000000000000000001","session_secret":"00","incarnation":1}`} {
		path := filepath.Join(t.TempDir(), "app.json")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{StateFile: path})
		if s.Incarnation() != 1 || readState(t, path).SessionID != s.ID().String() {
			t.Errorf("%s: incarnation %d", name, s.Incarnation())
		}
	}
	for _, name := range []string{"", "..", "a/b", `a\b`, "a\x00"} {
		if _, err := StatePath(name); err == nil {
			t.Errorf("application name %q accepted", name)
		}
	}
}

func TestTwoCheckoutsShareALeaseUntilTheLastIsClosed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		a, b := mustCheckout(t, s, "cad"), mustCheckout(t, s, "cad")
		for range 2 { // closing the same handle again has no effect
			if err := a.Close(); err != nil || f.seatsInUse() != 1 || !b.Valid() || a.Valid() {
				t.Fatalf("%v, %d seats, a %v, b %v", err, f.seatsInUse(), a.Valid(), b.Valid())
			}
		}
		if err := b.Close(); err != nil || f.seatsInUse() != 0 {
			t.Errorf("%v, %d seats", err, f.seatsInUse())
		}
	})
}

func TestOneCheckoutCanRequestSeveralFeatures(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		leases, err := s.Checkout(t.Context(), Item{Feature: "cad", Count: 1}, Item{Feature: "mesh", Count: 1})
		if err != nil || len(leases) != 2 || leases[0].Feature() != "cad" || leases[1].Feature() != "mesh" || leases[0].Count() != 1 {
			t.Fatalf("%v, %v", leases, err)
		}
		if _, err := s.Checkout(t.Context()); ReasonOf(err) != lease.Invalid {
			t.Errorf("checkout without items: %v", err)
		}
	})
}

func TestFailedCheckInIsRetriedByTheHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		l := mustCheckout(t, s, "cad")
		f.set(func() { f.leader = "" })
		if err := l.Close(); ReasonOf(err) != Unreachable || l.Valid() {
			t.Errorf("%v, valid %v", err, l.Valid())
		}
		f.set(func() { f.leader = "a:1" })
		time.Sleep(time.Minute)
		if f.seatsInUse() != 0 {
			t.Error("the seat was never returned")
		}
	})
}

func TestCheckoutUsesTheServerAddressFromTheEnvironment(t *testing.T) {
	bubble(t, func(t *testing.T) {
		t.Setenv(EnvAddr, "http://a:1")
		f := newFake(t, "a:1")
		cfg := f.config()
		lic, err := Checkout(t.Context(), "cad:2026.1", WithConfig(cfg))
		if err != nil || !lic.Valid() {
			t.Fatal(err)
		}
		if err := lic.Close(); err != nil || f.seatsInUse() != 0 || lic.Valid() {
			t.Errorf("close: %v, %d seats", err, f.seatsInUse())
		}
		f.set(func() {
			f.before = func(string, any) error { return problem(codes.NotFound, lease.NoFeature, true, 0) }
		})
		if _, err := Checkout(t.Context(), "cad", WithConfig(cfg)); ReasonOf(err) != lease.NoFeature {
			t.Errorf("no such feature: %v", err)
		}
		if _, err := Checkout(t.Context(), ":1", WithConfig(cfg)); ReasonOf(err) != lease.Invalid {
			t.Errorf("no feature named: %v", err)
		}
	})
}

// A waiting checkout gets a queue entry, and then fails because the node is stopping. Close must still tell the cluster to
// close the session. Otherwise the next free seat would be held for a client that no longer waits.
func TestClosingASessionRemovesTheQueueEntryOfAFailedCheckout(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		f.before = func(_ string, req any) error {
			if _, ok := req.(*pb.CheckoutRequest); !ok {
				return nil
			}
			st, err := status.New(codes.Unavailable, "node is stopping").WithDetails(protoadapt.MessageV1Of(&pb.Problem{Reason: string(NotLeader), Ticket: 7}))
			if err != nil {
				t.Error(err)
			}
			return st.Err()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := s.CheckoutWait(ctx, time.Minute, Item{Feature: "cad"}); ReasonOf(err) != Unreachable {
			t.Error(err)
		}
		if err := s.Close(t.Context()); err != nil {
			t.Error(err)
		}
		if f.count("checkin") != 1 {
			t.Error("Close sent no check-in, so the queue entry remains")
		}
	})
}

// If a later request overtakes the one that opens the session, the cluster responds that the session is unknown. If the
// client then switched to a new session ID, the first request would take a seat that no client knows about.
func TestNoSeatIsLeakedIfTheFirstRequestsOfASessionArriveOutOfOrder(t *testing.T) {
	for name, next := range map[string]func(*testing.T, *Session){
		"by another checkout": func(t *testing.T, s *Session) { mustCheckout(t, s, "solver") },
		"by Close":            func(*testing.T, *Session) {},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				_, s := f.open(t, f.config("a:1"), SessionConfig{})
				f.before = func(_ string, req any) error {
					if r, ok := req.(*pb.CheckoutRequest); ok && r.Seq == 1 && r.Items[0].Feature == "cad" {
						time.Sleep(200 * time.Millisecond)
					}
					return nil
				}
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				defer cancel()
				if _, err := s.Checkout(ctx, Item{Feature: "cad"}); err == nil {
					t.Fatal("the first checkout did not time out")
				}
				next(t, s)
				if err := s.Close(t.Context()); err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
				if n := f.seatsInUse(); n != 0 {
					t.Errorf("%d seats have leaked", n)
				}
			})
		})
	}
}

// A heartbeat reaches the cluster before the request that opens its session, and is refused with SessionUnknown. The client
// must ignore that refusal if it arrives after the session has received a lease.
func TestClientIgnoresAnOutdatedUnknownSessionErrorForAHeartbeat(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		granted := make(chan struct{})
		f.before = func(_ string, req any) error {
			switch r := req.(type) {
			case *pb.CheckoutRequest:
				if r.Seq == 1 {
					time.Sleep(120 * time.Millisecond)
				}
			case *pb.RenewRequest:
				if len(r.Held) == 0 {
					<-granted
					return problem(codes.NotFound, lease.SessionUnknown, true, 0)
				}
			}
			return nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := s.Checkout(ctx, Item{Feature: "cad"}); err == nil {
			t.Fatal("the first checkout did not time out")
		}
		solver := mustCheckout(t, s, "solver")
		close(granted)
		time.Sleep(time.Second)
		if !solver.Valid() {
			t.Error("the lease was lost")
		}
	})
}

// A checkout reaches the cluster before the request that opens its session, and is refused with SessionUnknown. If a heartbeat
// has confirmed the session by the time the refusal arrives, the client must keep the session.
func TestClientKeepsItsSessionIfACheckoutGetsAnOutdatedUnknownSessionError(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		_, s := f.open(t, f.config("a:1"), SessionConfig{})
		var openings atomic.Int32
		f.before = func(_ string, req any) error {
			r, _ := req.(*pb.CheckoutRequest)
			switch r.GetSeq() {
			case 1:
				openings.Add(1)
				time.Sleep(120 * time.Millisecond)
			case 2:
				time.Sleep(220 * time.Millisecond)
				return problem(codes.NotFound, lease.SessionUnknown, true, 0)
			}
			return nil
		}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := s.Checkout(ctx, Item{Feature: "cad"}); err == nil {
			t.Fatal("the first checkout did not time out")
		}
		mustCheckout(t, s, "solver")
		if n := openings.Load(); n != 1 {
			t.Errorf("the SDK opened %d sessions, want 1", n)
		}
	})
}

// A checkout times out but is granted, so the program has a lease that it cannot check in. That lease would block a new
// checkout of the same feature with a different seat count, so the client library must check it in.
func TestTimedOutCheckoutDoesNotBlockANewCheckoutWithADifferentSeatCount(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Minute} {
		t.Run(wait.String(), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				f := newFake(t, "a:1")
				f.after = func(string, any) error {
					// Delay every response, so that the client does not learn from a heartbeat that its timed-out checkout was
					// granted.
					time.Sleep(100 * time.Millisecond)
					return nil
				}
				_, s := f.open(t, f.config("a:1"), SessionConfig{})
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				defer cancel()
				if _, err := s.Checkout(ctx, Item{Feature: "cad"}); err == nil {
					t.Fatal("the first checkout did not time out")
				}
				leases, err := s.CheckoutWait(t.Context(), wait, Item{Feature: "cad", Count: 2})
				if err != nil || !leases[0].Valid() || f.seatsInUse() != 2 {
					t.Fatalf("%v, %d seats in use", err, f.seatsInUse())
				}
				if _, err := s.Checkout(t.Context(), Item{Feature: "cad"}); ReasonOf(err) != lease.Invalid || !leases[0].Valid() {
					t.Errorf("a different count while the program holds the lease: %v", err)
				}
			})
		})
	}
}
