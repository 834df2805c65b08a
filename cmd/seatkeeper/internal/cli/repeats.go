package cli

import (
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// RepeatEvery is the minimum interval between identical log messages about one peer. Without this limit, Raft would
	// log an unreachable node seven times a second.
	RepeatEvery = 10 * time.Second
	// maxRepeats limits how many recent log messages the filter remembers. A seven-node cluster needs only about 28
	// entries, because Raft repeats four messages per node.
	maxRepeats = 256
)

// repeatedMessages lists the log messages that Raft repeats while a peer is down. Each map value is the name of the log
// field that identifies the peer. Messages that are not in this list are never suppressed.
var repeatedMessages = map[string]string{
	"failed to heartbeat to":         "peer",
	"failed to appendEntries to":     "peer",
	"failed to make requestVote RPC": "target",
	"failed to contact":              "server-id",
}

// repeatFilter suppresses a log message about a peer if the same message was logged recently.
type repeatFilter struct {
	now  func() time.Time
	mu   sync.Mutex
	last map[string]time.Time // when each message was last logged for each peer
}

func NewRepeats() *repeatFilter { return &repeatFilter{now: time.Now, last: map[string]time.Time{}} }

// Exclude reports whether the logger should drop a message. The filter does not affect "seatkeeper monitor", which
// receives every message.
func (r *repeatFilter) Exclude(_ hclog.Level, msg string, args ...any) bool {
	name, known := repeatedMessages[msg]
	if !known {
		return false
	}
	key := msg
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == name {
			key = fmt.Sprintf("%s\x00%v", msg, args[i+1])
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.now()
	if at, seen := r.last[key]; seen && now.Sub(at) < RepeatEvery {
		return true
	}
	if len(r.last) >= maxRepeats {
		clear(r.last)
	}
	r.last[key] = now
	return false
}
