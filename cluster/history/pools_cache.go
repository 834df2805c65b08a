package history

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
)

const (
	// maxNeedBytes limits a needCache. That is enough for about 300 features with reservations over a year.
	maxNeedBytes = 64 << 20
	// needOverhead is roughly the memory of an entry without its curves.
	needOverhead = 128
	// A full cache drops only the entries that have not been read for needRest, so that two reports cannot keep each other
	// from finishing.
	needRest = 15 * time.Minute
)

// needCache keeps the needs of closed days under reservations. They depend on the policy, so the summaries do not have them.
type needCache struct {
	mu      sync.Mutex
	entries map[needKey]*cachedNeed
	bytes   int
	swept   time.Time
}

// needKey is a digest of everything that the needs of one pool on one day depend on.
type needKey [32]byte

type cachedNeed struct {
	encoded []byte // a PoolUse with only the fields that copyNeeds copies
	read    time.Time
}

func copyNeeds(to, from *hv1.PoolUse) {
	to.Needs, to.NeedsIfShared, to.DeniedHolders = from.Needs, from.NeedsIfShared, from.DeniedHolders
}

// apply replaces the needs of a pool with the cached ones, and reports whether there are any.
func (c *needCache) apply(key needKey, u *hv1.PoolUse, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	var needs hv1.PoolUse
	entry := c.entries[key]
	if entry == nil || proto.Unmarshal(entry.encoded, &needs) != nil {
		return false
	}
	entry.read = now
	copyNeeds(u, &needs)
	return true
}

// keep stores the needs of a pool, and reports whether there was room for them.
func (c *needCache) keep(key needKey, u *hv1.PoolUse, now time.Time) bool {
	var needs hv1.PoolUse
	copyNeeds(&needs, u)
	encoded, err := proto.Marshal(&needs)
	size := len(encoded) + needOverhead

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[key] != nil {
		return true
	}
	if c.bytes+size > maxNeedBytes && now.Sub(c.swept) > time.Minute {
		c.sweep(now)
	}
	if err != nil || c.bytes+size > maxNeedBytes {
		return false
	}
	if c.entries == nil {
		c.entries = map[needKey]*cachedNeed{}
	}
	c.entries[key] = &cachedNeed{encoded, now}
	c.bytes += size
	return true
}

func (c *needCache) sweep(now time.Time) {
	c.swept = now
	for key, entry := range c.entries {
		if now.Sub(entry.read) > needRest {
			c.bytes -= len(entry.encoded) + needOverhead
			delete(c.entries, key)
		}
	}
}
