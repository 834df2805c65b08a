package transport

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// maxAborted is how many transfers to a follower may break off before further transfers stop counting as progress.
// Without the limit, a follower that is sent the same data again and again would appear to be catching up.
const maxAborted = 3

// transfers describes the large messages to one follower.
type transfers struct {
	delivered time.Time // when the follower last received a part of one
	aborted   int       // how many have broken off since the follower's log last advanced
}

// ReportTransfers makes the transport record in a when a follower receives a part of a large message.
func (r *Raft) ReportTransfers(a *Acks) { r.stream.acks.Store(a) }

func (a *Acks) updateTransfers(id raft.ServerID, update func(*transfers)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.transfers == nil {
		a.transfers = make(map[raft.ServerID]transfers)
	}
	t := a.transfers[id]
	update(&t)
	a.transfers[id] = t
}

// deliver records that the server has received a part of a large message.
func (a *Acks) deliver(id raft.ServerID) {
	a.updateTransfers(id, func(t *transfers) { t.delivered = time.Now() })
}

// abort records the failure of a request with entries or a snapshot. The failure counts only if data was flowing.
func (a *Acks) abort(id raft.ServerID, began time.Time) {
	a.updateTransfers(id, func(t *transfers) {
		if t.delivered.After(began) {
			t.aborted++
		}
	})
}

// Receiving reports whether a large message, such as a snapshot, is on its way to the server and making progress.
func (a *Acks) Receiving(id raft.ServerID) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.transfers[id]
	return t.aborted < maxAborted && time.Since(t.delivered) < raftIOTimeout
}

// Stalled returns how long replication to the server has made no progress in the given term. The result is 0 if the
// server has the entry with the index last, or has not responded in that term.
func (a *Acks) Stalled(id raft.ServerID, term, last uint64) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := a.peers[id]
	t := a.transfers[id]
	switch {
	case p.Term != term || p.At.IsZero() || p.Index >= last:
		return 0
	case t.aborted < maxAborted && t.delivered.After(p.advanced):
		return time.Since(t.delivered)
	}
	return time.Since(p.advanced)
}

// InstallSnapshot sends a snapshot and records whether the transfer broke off.
func (t *wrapped) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	began := time.Now()
	err := t.Transport.InstallSnapshot(id, target, req, resp, data)
	if err != nil || !resp.Success {
		t.acks.abort(id, began)
	}
	return err
}
