package model

import (
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// restored is the release reason of a lease that a restore removed.
const restored = "removed_by_admin"

// recoveryFence is one second. When the harness recovers a cluster, it blocks checkouts for at least that long.
const recoveryFence = 1e9

// restore resets the model to the state in a backup. The model rebuilds that state by replaying the log up to the
// backup's index. Cluster time, counters and each session's last response are not rolled back. Leases that ended after
// the backup stay ended.
func (h *House) restore(c *history.Command) {
	if !h.expectReason(c, "") {
		return
	}
	if c.Restore == nil {
		h.mismatch("the log dump does not identify the restored backup")
		return
	}
	was := New()
	for _, e := range h.past {
		if e.Index <= c.Restore.Index {
			was.Apply(e)
		}
	}
	if was.lastHash != c.Restore.Hash && c.Restore.Hash != "" {
		h.mismatch("the backup of entry %d has the hash %.16s, but the log has %.16s", c.Restore.Index, c.Restore.Hash, was.lastHash)
	}
	h.fenceFor(0, h, was)
	was.keepOnly(h)
	for id := range h.leases {
		if was.leases[id] == nil {
			h.ended[id] = restored
		}
	}
	h.licenses, h.pools, h.sessions, h.leases = was.licenses, was.pools, was.sessions, was.leases
	h.minToken = max(h.minToken, h.topToken, was.minToken, was.topToken) + restoreTokenGap
	h.tokensRaised = true
	h.recount()
	for _, s := range h.sessions {
		h.heartbeat(s)
	}
	h.epochIndex = h.at
}

// recovered updates the model after a cluster that lost its quorum is recovered from one surviving node. The lost nodes
// may have renewed and granted leases that the survivor never saw. Every known lease therefore gets a full TTL, and
// checkouts are refused until any unknown lease must have expired.
func (h *House) recovered(e *history.Entry) {
	h.clock(e, h.Now)
	h.fenceFor(recoveryFence, h)
	h.forgottenUntil = h.closedUntil
	for _, until := range h.fences {
		h.forgottenUntil = max(h.forgottenUntil, until)
	}
	h.minToken, h.tokensRaised = max(h.minToken, h.topToken)+restoreTokenGap, true
	for _, s := range h.sessions {
		h.heartbeat(s)
	}
	h.epochIndex, h.epochTerm = e.Index, e.Term
}

// mayHaveReleased reports whether a session has a lease whose check-in the cluster may have lost in a recovery.
func (h *House) mayHaveReleased(s *session) bool {
	return h.Now < h.forgottenUntil && slices.ContainsFunc(s.leases, func(t *lease) bool {
		p := t.seatGroup.pool
		return h.Now < max(h.closedUntil, h.fences[featureOf{p.tenant, p.terms.Feature}])
	})
}

// keepOnly removes leases and sessions from the backup's state if they no longer exist in the current state. Each
// remaining session keeps its current sequence number and last response.
func (h *House) keepOnly(now *House) {
	for _, id := range slices.Sorted(maps.Keys(h.leases)) {
		if t := now.leases[id]; t == nil || t.token != h.leases[id].token || t.session.id != h.leases[id].session.id {
			h.drop(id, "normal")
		} else {
			h.leases[id].over = t.over
		}
	}
	for _, id := range slices.Sorted(maps.Keys(h.sessions)) {
		s, later := h.sessions[id], now.sessions[id]
		switch {
		case later == nil:
			delete(h.sessions, id)
			continue
		case later.closed && !s.closed:
			h.closeSession(s)
		}
		s.run, s.seq, s.last = later.run, later.seq, later.last
	}
}
