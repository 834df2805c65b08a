//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// queuedUsers lists the users that wait for seats, in the order of their arrival.
var queuedUsers = []struct {
	user  string
	seats int
}{{"u1", 1}, {"u2", 1}, {"u3", 2}, {"u4", 1}, {"u5", 1}}

// Five users wait for two seats, and one of them needs both. A job has booked two seats of another feature. After a leader kill,
// the queue keeps its order, the user who needs two seats is not starved, and the job can check out its booked seats.
func TestQueueOrderAndBookingSurviveLeaderKill(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 2, longGraceProfile), unsharedFeature("solver", 2, longGraceProfile)))
	_, holder := s.newSDKSession(t, "ann", nil, client.SessionConfig{})
	mustCheckout(t, holder, "cad", 2)

	got := make(chan string, len(queuedUsers))
	for i, w := range queuedUsers {
		_, session := s.newSDKSession(t, w.user, nil, client.SessionConfig{})
		go func() {
			_, err := session.CheckoutWait(t.Context(), 2*time.Minute, client.Item{Feature: "cad", Count: w.seats})
			if err != nil {
				got <- fmt.Sprint(w.user, ": ", err)
				return
			}
			got <- w.user
			_ = session.Close(t.Context())
		}()
		eventually(t, w.user+" to be queued", func() error { return s.checkQueue(i + 1) })
	}
	if code, out, text := s.cli(t, "booking", "create", "job-1", "solver", "-n", "2", "--for", "5m", "--user", "zoe"); code != 0 {
		t.Fatal(code, out, text)
	}
	if code, _, text := s.cli(t, "checkout", "solver"); code != cli.ExitNoSeat || !strings.Contains(text, "2 booked") {
		t.Errorf("checkout without the booking: exit %d, %s", code, text)
	}

	old := s.leader(t)
	old.Kill()
	eventually(t, "another leader serves the same queue", func() error { return s.checkQueue(len(queuedUsers)) })
	if code, _, text := s.cli(t, "checkout", "solver"); code != cli.ExitNoSeat {
		t.Errorf("checkout without the booking, after the kill: exit %d, %s", code, text)
	}
	code, out, text := s.cli(t, "run", "solver", "-n", "2", "--user", "zoe", "--booking", "job-1", "--", "sh", "-c", "echo $SEATKEEPER_LEASE_ID")
	if code != 0 || strings.TrimSpace(out) == "" {
		t.Errorf("the job: exit %d, %q %s", code, out, text)
	}

	if err := holder.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	var order []string
	for range queuedUsers {
		select {
		case user := <-got:
			order = append(order, user)
		case <-time.After(waitTimeout):
			t.Fatalf("after %v nobody gets a seat", order)
		}
	}
	slices.Sort(order[:2]) // two seats became free at once
	slices.Sort(order[3:])
	if want := []string{"u1", "u2", "u3", "u4", "u5"}; !slices.Equal(order, want) {
		t.Errorf("served in the order %v, want %v", order, want)
	}
	s.waitInUse(t, "cad", 0)
	if err := old.Start(); err != nil {
		t.Fatal(err)
	}
	s.waitForSameState(t)
}

// checkQueue returns an error unless the queue consists of the first n queuedUsers, in order.
func (s *testCluster) checkQueue(n int) error {
	code, out, text := s.cli(s.t, "queue", "cad", "-o", "json")
	if code != 0 {
		return fmt.Errorf("exit %d: %s", code, text)
	}
	var answer struct {
		Places []struct {
			User     string
			Position int
		}
	}
	if err := json.Unmarshal([]byte(out), &answer); err != nil {
		return err
	}
	if len(answer.Places) != n {
		return fmt.Errorf("%d wait, want %d", len(answer.Places), n)
	}
	for i, p := range answer.Places {
		if p.User != queuedUsers[i].user || p.Position != i+1 {
			return fmt.Errorf("queue entry %d is %+v, want %s", i+1, p, queuedUsers[i].user)
		}
	}
	return nil
}
