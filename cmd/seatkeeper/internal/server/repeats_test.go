package server

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

func TestRepeatedLogErrorsAboutAnUnreachablePeerAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := NewLogger(config.Log{Level: "info", Format: "text"}, &out)
		lost, other := raft.Server{ID: "n1-1", Address: "127.0.0.1:1"}, raft.Server{ID: "n2-2", Address: "127.0.0.1:2"}
		for range 100 { // log the errors ten times a second for ten seconds
			log.Error("failed to appendEntries to", "peer", lost, "error", "connection refused")
			log.Error("failed to make requestVote RPC", "target", lost, "error", "connection refused", "term", time.Now().UnixNano())
			log.Error("giving up", "reason", "no reason")
			time.Sleep(cli.RepeatEvery / 100)
		}
		log.Error("failed to appendEntries to", "peer", lost, "error", "connection refused")
		log.Error("failed to appendEntries to", "peer", other, "error", "connection refused")
		for line, want := range map[string]int{"appendEntries to: peer=\"{Voter n1-1": 2, "appendEntries to: peer=\"{Voter n2-2": 1, "requestVote": 1, "giving up": 100} {
			if got := strings.Count(out.String(), line); got != want {
				t.Errorf("%q was logged %d times, want %d", line, got, want)
			}
		}
	})
}
