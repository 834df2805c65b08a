package client

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/disk"
	"github.com/seatkeeper/seatkeeper/rpc/client/internal/route"
)

// This file finds a cluster whose nodes have changed since its connection string was printed. The addresses come from the
// member list that earlier programs have remembered, and from a newly saved string. Neither file needs to be trusted,
// because the string's fingerprints verify every node before it gets a secret.
//
// A program fetches the member list after its first checkout, when it finds a new leader, and whenever membersDue says so.
//
// A home directory can hang, so all file access runs in the background, with at most one read and one write at a time.

// recallEvery is the shortest time between two reads of the files.
const recallEvery = time.Second

// recall holds the state of the file access.
type recall struct {
	fileName string // of the member list; empty if the client uses no files
	started  time.Time

	reading sync.Mutex
	readAt  time.Time // guarded by reading
	saved   []string  // the addresses of the last saved connection of the client's cluster; guarded by reading
	writing sync.Mutex
	// outdated is the content of the member list's file, if the client has failed to replace it with a newer list.
	outdated atomic.Pointer[[]byte]
}

// newRecall gives each combination of CAs and addresses its own member list, so that a new string starts without one.
func newRecall(cfg Config, addresses []string) *recall {
	if !cfg.trust.Pinned() || cfg.Forward {
		return &recall{}
	}
	key := sha256.Sum256(fmt.Append(nil, cfg.trust.Fingerprints, slices.Sorted(slices.Values(addresses))))
	return &recall{fileName: fmt.Sprintf("members-%x.json", key[:8]), started: time.Now()}
}

// membersFile returns the path of the member list, or "" if the user has no home directory.
func (r *recall) membersFile() string {
	if dir, err := os.UserCacheDir(); err == nil {
		return filepath.Join(dir, "seatkeeper", r.fileName)
	}
	if saved := connection.UserFile(os.LookupEnv); saved != "" { // a service may have an empty environment
		return filepath.Join(filepath.Dir(saved), r.fileName)
	}
	return ""
}

// remember saves a member list for later programs.
func (r *recall) remember(members []string) {
	if r.fileName == "" || !r.writing.TryLock() {
		return
	}
	go func() {
		defer r.writing.Unlock()

		path := r.membersFile()
		old, _ := connection.ReadSmall(path)
		list, _ := json.Marshal(slices.Sorted(slices.Values(members)))
		if path == "" || bytes.Equal(bytes.TrimSpace(old), list) {
			return
		}
		if disk.WriteLine(path, list, atomicfile.NoSync) != nil {
			r.outdated.Store(&old)
		}
	}()
}

// remembered returns the saved member list, or nil if it is missing, damaged or outdated.
func (r *recall) remembered() (members []string) {
	data, _ := connection.ReadSmall(r.membersFile())
	if old := r.outdated.Load(); old != nil && bytes.Equal(*old, data) {
		return nil
	}
	if json.Unmarshal(data, &members) != nil {
		return nil
	}
	return members
}

// recallAddresses reads the files for a round that has run out of addresses, and reports whether it did. It waits briefly
// for the result, unless one of the round's slow addresses connects first.
func (c *Client) recallAddresses(ctx context.Context, l *route.Lap) bool {
	r := c.recall
	answered := l.Over || len(l.Passed) > 0
	if r.fileName == "" || answered || !r.reading.TryLock() {
		return false
	}
	if time.Since(r.readAt) < recallEvery {
		r.reading.Unlock()
		return false
	}

	ctx, finished := context.WithCancel(ctx)
	go func() {
		defer finished()
		defer r.reading.Unlock()
		if saved, ok := c.savedConnection(c.links.access.Load()); ok {
			r.saved = hostPorts(saved.Addresses)
		}
		c.routes.Recall(r.saved, hostPorts(r.remembered()))
		r.readAt = time.Now()
	}()
	c.links.await(ctx, l.Slow, connectStagger)
	return true
}

// hostPorts returns up to maxAddresses of the valid addresses, as host:port.
func hostPorts(addresses []string) (valid []string) {
	for _, address := range addresses {
		if e, err := route.ParseAddress(address); err == nil && len(valid) < maxAddresses {
			valid = append(valid, e.HostPort)
		}
	}
	return valid
}
