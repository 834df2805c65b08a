package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func (n *fakeNode) RenewBatch(ctx context.Context, r *pb.RenewBatchRequest) (*pb.RenewBatchResponse, error) {
	return serve(n, ctx, "batch", r, func() (*pb.RenewBatchResponse, error) {
		f := n.f
		resp := &pb.RenewBatchResponse{}
		width := len(r.SessionSecrets) / len(r.Incarnations)
		for i, inc := range r.Incarnations {
			id := lease.SessionID(r.SessionIds[16*i:])
			s, err := f.find(id.String(), string(r.SessionSecrets[width*i:width*(i+1)]), inc)
			result, sum := pb.RenewResult_RENEW_RESULT_RENEWED, uint64(0)
			if err != nil {
				result = pb.RenewResult_RENEW_RESULT_SESSION_UNKNOWN
			} else {
				s.renewed = time.Now()
				if len(s.lost) > 0 && !f.omitBatchLosses {
					result = pb.RenewResult_RENEW_RESULT_RENEWED_WITH_NEWS
				}
				sum = lease.SumRefs(func(yield func(lease.Ref) bool) {
					for _, l := range s.leases {
						if !yield(lease.Ref{ID: lease.ID(l.Id), Token: lease.Token(l.FencingToken)}) {
							return
						}
					}
				})
			}
			resp.Results = append(resp.Results, result)
			resp.RemainingMs = append(resp.RemainingMs, uint32(f.ttl.Milliseconds()))
			resp.GraceMs = append(resp.GraceMs, uint32(f.grace.Milliseconds()))
			resp.HeldSums = append(resp.HeldSums, sum)
		}
		if f.omitBatchChecksums {
			resp.HeldSums = nil
		}
		return resp, nil
	})
}

// openMany creates one client with n sessions that hold one seat each. The sessions start at different times.
func (f *fakeCluster) openMany(t *testing.T, n int) []*Lease {
	t.Helper()
	f.set(func() { f.total = n })
	cfg := f.config("a:1")
	cfg.BatchHeartbeats = true
	c, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeNow(c) })
	var leases []*Lease
	for i := range n {
		s, err := c.OpenSession(t.Context(), SessionConfig{Principal: lease.Principal{User: fmt.Sprint("u", i), Host: "h"}})
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, mustCheckout(t, s, "cad"))
		time.Sleep(40 * time.Second / time.Duration(n))
	}
	return leases
}

func TestHeartbeatsOfManySessionsAreSentInOneBatch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		leases := f.openMany(t, 200)
		time.Sleep(2 * time.Minute) // lets the client align all sessions' heartbeats into one batch
		f.set(func() { f.calls = nil })
		for range 100 {
			time.Sleep(6 * time.Second)
			for _, l := range leases {
				wantState(t, l, Active)
			}
		}
		// The preceding loop ran for 600 s, and the client sends one batch of heartbeats every 32 to 40 s.
		if n := f.count("batch"); n < 15 || n > 19 {
			t.Errorf("%d batches for 200 sessions in ten minutes, want 15 to 19", n)
		}
		if n := f.count("renew"); n != 0 {
			t.Errorf("%d heartbeats were sent outside a batch", n)
		}
	})
}

func TestBatchedHeartbeatDetectsARevokedLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		leases := f.openMany(t, 3)
		lost := leases[1].Lost()
		f.set(func() {
			s := f.sessions[leases[1].Session().ID().String()]
			l := s.leases[0]
			s.leases, s.lost = nil, []*pb.LostLease{{Id: l.Id, FencingToken: l.FencingToken, Feature: l.Feature, Reason: "removed_by_admin"}}
		})
		time.Sleep(41 * time.Second)
		synctest.Wait()
		if !isClosed(lost) || leases[1].Reason() != "removed_by_admin" {
			t.Errorf("lost: %v, reason %q", isClosed(lost), leases[1].Reason())
		}
		wantState(t, leases[0], Active)
		wantState(t, leases[2], Active)
	})
}

// After a restore from a backup, the cluster and the client may disagree about which leases a session has. The lease checksum
// in a batched heartbeat's response then does not match, and the client must not treat its lease as renewed.
func TestBatchedHeartbeatDoesNotRenewALeaseIfTheResponseHasAWrongChecksum(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		leases := f.openMany(t, 3)
		f.set(func() {
			f.omitBatchLosses = true
			l := f.sessions[leases[1].Session().ID().String()].leases[0]
			l.Id, l.FencingToken = 9999, 9999
		})
		time.Sleep(41 * time.Second)
		synctest.Wait()
		if leases[1].Valid() || leases[1].Reason() != lease.Fenced {
			t.Errorf("valid %v, reason %q: want lost, fenced", leases[1].Valid(), leases[1].Reason())
		}
		wantState(t, leases[0], Active)
	})
}

func TestHeartbeatsAreSentSinglyIfABatchResponseIsIncomplete(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		f.set(func() { f.omitBatchChecksums = true })
		leases := f.openMany(t, 3)
		for range 50 {
			time.Sleep(5 * time.Second)
			for _, l := range leases {
				wantState(t, l, Active)
			}
		}
	})
}

func TestSessionsWithBatchedHeartbeatsSurviveAnOutageWithinTheGracePeriod(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		leases := f.openMany(t, 20)
		f.set(func() { f.nodes["a:1"].down, f.leader = true, "" })
		// The last renewal can be one heartbeat interval old, and the client needs time to retry after the outage.
		recovery := 2 * DefaultRetryInterval
		time.Sleep(f.ttl + f.grace - f.ttl/lease.HeartbeatFraction - recovery)
		for _, l := range leases {
			wantState(t, l, Expiring)
		}
		f.set(func() { f.nodes["a:1"].down, f.leader = false, "a:1" })
		time.Sleep(recovery)
		for _, l := range leases {
			wantState(t, l, Active)
		}
	})
}

func TestSuspendedSessionIsResumedFromItsSavedState(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		var kept SavedSession
		remember := func(s SavedSession) error { kept = s; return nil }
		_, first := f.open(t, f.config("a:1"), SessionConfig{Remember: remember})
		l := mustCheckout(t, first, "cad")
		first.Suspend()
		if l.Valid() || f.seatsInUse() != 1 || f.count("checkin") != 0 {
			t.Fatalf("after a suspend: valid %v, %d seats in use, %d check-ins", l.Valid(), f.seatsInUse(), f.count("checkin"))
		}
		_, second := f.open(t, f.config("a:1"), SessionConfig{Remember: remember, Resumed: kept})
		if second.ID() != first.ID() || second.Incarnation() <= 1 || kept.Incarnation != second.Incarnation() {
			t.Errorf("session %s, incarnation %d (saved: %d), want %s and a later incarnation", second.ID(), second.Incarnation(), kept.Incarnation, first.ID())
		}
		if held := second.Leases(); len(held) != 1 || held[0].Ref() != l.Ref() || !held[0].Valid() {
			t.Errorf("the next run holds %v, want lease %v", held, l.Ref())
		}
	})
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		c, err := New(f.config("a:1"))
		if err != nil {
			t.Fatal(err)
		}
		defer closeNow(c)
		full := errors.New("no space")
		if _, err := c.OpenSession(t.Context(), SessionConfig{Remember: func(SavedSession) error { return full }}); !errors.Is(err, full) {
			t.Errorf("opening a session whose state cannot be saved: %v", err)
		}
	})
}

// A batched heartbeat has no field for the user's idle time, so a session that reports idle time sends its own heartbeats.
func TestHeartbeatsThatReportUserIdleTimeAreNotBatched(t *testing.T) {
	bubble(t, func(t *testing.T) {
		f := newFake(t, "a:1")
		leases := f.openMany(t, 3)
		f.set(func() { f.total++ })
		var told atomic.Int64
		s, err := leases[0].Session().c.OpenSession(t.Context(), SessionConfig{Idle: func() time.Duration { told.Add(1); return time.Minute }})
		if err != nil {
			t.Fatal(err)
		}
		mustCheckout(t, s, "cad")
		time.Sleep(2 * time.Minute)
		if n := told.Load(); n < 3 {
			t.Errorf("Idle was called %d times in three heartbeat intervals", n)
		}
	})
}
