//go:build linux

package e2e

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func TestFiftyClientsSurviveALeaderKill(t *testing.T) {
	s := startCluster(t, withFeatures(unsharedFeature("crowd", workloadSeats, workloadProfile)))
	c := &workload{t: t, s: s, stop: make(chan struct{}), seatHolders: map[int]string{}, held: map[string]*client.Lease{}}
	var wg sync.WaitGroup
	for i := range workloadHolders + workloadRenewers + workloadChurners {
		user := fmt.Sprintf("user%d", i)
		_, session := s.newSDKSession(t, user, nil, client.SessionConfig{})
		wg.Go(func() {
			switch {
			case i < workloadHolders:
				c.keepHolding(user, session)
			case i < workloadHolders+workloadRenewers:
				c.keepRenewing(user, session)
			default:
				c.checkOutAndIn(user, session, i)
			}
		})
	}
	c.waitForOperations(t, 500)
	old := s.leader(t)
	old.Kill()
	killed := time.Now()
	c.waitForOperations(t, 1)
	t.Logf("the first operation after the kill succeeded within %s", dev.Since(killed))
	c.waitForOperations(t, 1000)
	// Wait until every client has sent a heartbeat since the leader was killed.
	elapse(t, workloadProfile.Lifespan/lease.HeartbeatFraction+time.Second-time.Since(killed))
	close(c.stop)
	wg.Wait()

	if now := s.leader(t); now == old {
		t.Errorf("%s was killed, but is still the leader", old.Name)
	}
	c.checkSeatsInUse(t)
	if err := old.Start(); err != nil {
		t.Fatal(err)
	}
	s.waitForSameState(t)
	c.checkSeatsInUse(t)
	t.Logf("%d operations, %d denials because no seat was free", c.operations.Load(), c.denied)
}

// All nodes are killed at once, and stay down for longer than a lease's TTL plus grace period. Clients could not renew during the
// outage, so it must not count against their leases.
func TestLeasesSurviveFullOutageLongerThanTheirTTL(t *testing.T) {
	t.Parallel()
	profile := lease.Profile{Lifespan: 2 * time.Second, Grace: 3 * time.Second}
	patient := lease.Profile{Lifespan: profile.Lifespan, Grace: longGraceProfile.Grace}
	s := startCluster(t, withFeatures(sampleFeature("kept", 10, patient), sampleFeature("late", 10, patient), sampleFeature("silent", 10, profile)))

	// The seats are held by programs that use the SDK, HTTP clients with active leases, an HTTP client whose lease is in its
	// grace period, and an HTTP client that never renews.
	var apps []*client.Lease
	for i := range 4 {
		_, session := s.newSDKSession(t, fmt.Sprintf("app%d", i), nil, client.SessionConfig{})
		apps = append(apps, mustCheckout(t, session, "kept", 1))
	}
	late := s.newWebSession(t, "late", nil)
	lateLease := late.checkout(t, "late", 1)
	eventually(t, "a lease in its grace period", func() error {
		if got := s.leases(t, "late"); len(got) != 1 || got[0].State != "expiring" {
			return fmt.Errorf("%v", got)
		}
		return nil
	})
	scripts, scriptLeases := []*webSession{}, []*pb.Lease{}
	for i := range 4 {
		web := s.newWebSession(t, fmt.Sprintf("script%d", i), nil)
		scripts, scriptLeases = append(scripts, web), append(scriptLeases, web.checkout(t, "kept", 1))
	}
	s.newWebSession(t, "silent", nil).checkout(t, "silent", 1)
	before, was := map[lease.Ref]bool{}, s.status(t)
	for _, a := range apps {
		before[a.Ref()] = true
	}

	s.killAll()
	elapse(t, 3*profile.Lifespan)
	back := time.Now()
	if err := s.Start(); err != nil {
		t.Fatal(err)
	}
	s.leader(t)
	moved := time.Duration(s.status(t).ClusterTimeMs-was.ClusterTimeMs) * time.Millisecond
	if most := cluster.MaxStep + time.Since(back); moved > most {
		t.Errorf("cluster time advanced by %s while there was no leader, want at most %s", moved, most)
	}

	var wg sync.WaitGroup
	scripts, scriptLeases = append(scripts, late), append(scriptLeases, lateLease)
	for i, web := range scripts {
		wg.Go(func() {
			var answer pb.RenewResponse
			r, err := web.call(t.Context(), "/v1/renew", &pb.RenewRequest{SessionId: web.id, SessionSecret: web.secret}, &answer)
			if err != nil || r != nil || len(answer.Leases) != 1 || answer.Leases[0].Id != scriptLeases[i].Id ||
				answer.Leases[0].FencingToken != scriptLeases[i].FencingToken || answer.Leases[0].State != "active" {
				t.Errorf("%s renews and gets %v %+v %v, want lease %d", web.user, &answer, r, err, scriptLeases[i].Id)
			}
		})
	}
	wg.Wait()
	for i, a := range apps {
		eventually(t, "an application's heartbeat", func() error {
			if a.State() != client.Active {
				return fmt.Errorf("app%d: %s %s", i, a.State(), a.Reason())
			}
			return nil
		})
	}
	for _, l := range s.leases(t, "kept") {
		delete(before, lease.Ref{ID: lease.ID(l.Id), Token: lease.Token(l.FencingToken)})
	}
	if len(before) > 0 {
		t.Errorf("leases lost in the outage: %v", before)
	}
	st := s.status(t)
	if inUse(st, "kept") != 8 || inUse(st, "late") != 1 {
		t.Errorf("%d and %d seats in use, want 8 and 1", inUse(st, "kept"), inUse(st, "late"))
	}
	// A lease that is never renewed still expires, because its remaining time continues to run after the restart.
	s.waitInUse(t, "silent", 0)
	held, _ := s.onlyEndedLease(t, "silent")
	if bound := reclaimedWithin(profile, s.status(t).Term-was.Term); held > bound {
		t.Errorf("the silent client's seat was reclaimed after %s, want within %s", held, bound)
	}
	s.waitForSameState(t)
}
