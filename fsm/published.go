package fsm

import "sync"

// published describes the state after the last entry that has been applied completely. It has its own lock, because
// Raft's requests and the queries between nodes read it. If they waited for a slow entry, the leader would lose its quorum.
type published struct {
	mu          sync.RWMutex
	status      Status
	ancestry    Ancestry
	digests     digests
	trustedKeys []string
}

// publish copies the current state, and lets the given function update the digests in the same step. The caller holds the
// FSM's write lock.
func (f *FSM) publish(update func(*digests)) {
	p := &f.published
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status = f.statusLocked()
	p.ancestry = f.ancestry
	p.trustedKeys = f.ledger.TrustedKeys()
	update(&p.digests)
}

// Status returns the status after the last applied entry. It does not wait for an entry that is being applied.
func (f *FSM) Status() Status {
	f.published.mu.RLock()
	defer f.published.mu.RUnlock()
	return f.published.status
}

// Ancestry returns the ancestry of the entries that have been applied. Like Status, it does not wait.
func (f *FSM) Ancestry() Ancestry {
	f.published.mu.RLock()
	defer f.published.mu.RUnlock()
	return f.published.ancestry
}

// Digest returns the state hash at a log index. If that entry has not been applied yet, Digest returns the newest
// hash. If the entry's hash is no longer kept, Digest returns the oldest hash that it has. If two nodes have different
// hashes for the same index, their states have diverged. Like Status, Digest does not wait.
func (f *FSM) Digest(upTo uint64) Digest {
	f.published.mu.RLock()
	defer f.published.mu.RUnlock()
	return f.published.digests.upTo(upTo)
}

// TrustedKeys is like lease.Ledger.TrustedKeys. Like Status, it does not wait.
func (f *FSM) TrustedKeys() []string {
	f.published.mu.RLock()
	defer f.published.mu.RUnlock()
	return f.published.trustedKeys
}
