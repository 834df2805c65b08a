package workload

import (
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// The checkers would raise a false alarm if they took two sessions of a client for different users or machines.
func TestEverySessionHasANewSpellingThatTheCheckersTakeForItsClient(t *testing.T) {
	recorded(t, 1, func(r *Recorder) {
		h := newHolder(nil, &worker{cfg: &Config{}, recording: r.recording("waiter-1", "grpc")}, "")
		seen := map[[2]string]bool{}
		for range 12 {
			if history.Person(h.user) != "waiter-1" || history.Machine(h.host) != "waiter-1-host" || seen[[2]string{h.user, h.host}] {
				t.Errorf("a session has the user %s and the host %s after %v", h.user, h.host, seen)
			}
			seen[[2]string{h.user, h.host}] = true
			h.newSession()
		}
	})
}
