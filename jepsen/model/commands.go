package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// holders lists the leases of the group, for use in messages.
func (p *seatGroup) holders() string {
	var ids []string
	for _, t := range p.leases {
		ids = append(ids, fmt.Sprintf("lease %d", t.id))
	}
	return strings.Join(ids, ", ")
}

// compare checks a lease in a response against the model.
func (h *House) compare(t *lease, x *history.AuditLease) {
	p := t.seatGroup.pool
	switch {
	case x.Token != t.token:
		h.mismatch("lease %d has fencing token %d, want %d", x.ID, x.Token, t.token)
	case x.Feature != p.terms.Feature || x.Version != p.terms.Version:
		h.mismatch("lease %d is for %s %s, want %s %s", x.ID, x.Feature, x.Version, p.terms.Feature, p.terms.Version)
	case x.Count != t.count || len(x.Seats) != t.count:
		h.mismatch("lease %d has count %d and a seat list of length %d, want %d for both", x.ID, x.Count, len(x.Seats), t.count)
	case !slices.Equal(x.Seats, t.occupied()):
		h.mismatch("lease %d has the seats %v, want %v", x.ID, x.Seats, t.occupied())
	case x.DeadlineNS != t.deadline():
		h.mismatch("lease %d has the deadline %d, want %d", x.ID, x.DeadlineNS, t.deadline())
	case x.Rev != 0 && x.Rev != t.session.rev:
		h.mismatch("lease %d has revision %d, want %d", x.ID, x.Rev, t.session.rev)
	}
}

// shown checks that a response lists exactly the given leases.
func (h *House) shown(c *history.Command, want []*lease) {
	seen := map[uint64]bool{}
	for i := range c.Result.Leases {
		x := &c.Result.Leases[i]
		at := slices.IndexFunc(want, func(t *lease) bool { return t.id == x.ID })
		if at < 0 || seen[x.ID] {
			h.mismatch("the response lists lease %d, which the session does not hold", x.ID)
			continue
		}
		seen[x.ID] = true
		h.compare(want[at], x)
	}
	for _, t := range want {
		if !seen[t.id] {
			h.mismatch("the response omits lease %d, which the session holds", t.id)
		}
	}
}

func (h *House) renew(c *history.Command) {
	s, reason := h.enter(c)
	if !h.expectReason(c, reason) {
		return
	}
	h.heartbeat(s)
	h.shown(c, s.held())
	h.checkLost(c, s)
}

// renewMany validates a batched heartbeat, one session at a time. The result of a batched heartbeat does not list lost
// leases, but only flags the sessions that may have lost one. While checkouts are blocked after a restore, the result
// flags all sessions.
func (h *House) renewMany(c *history.Command) {
	if !h.expectReason(c, "") {
		return
	}
	for i := range c.Renewals {
		x := &c.Renewals[i]
		one := history.Command{Session: x.Session, Digest: x.Digest, Incarnation: x.Incarnation,
			Result: history.CommandResult{Reason: x.Reason}}
		s, reason := h.enter(&one)
		if x.Reason != reason {
			h.mismatch("the result for session %s is %s, want %s", x.Session, word(x.Reason), word(reason))
		}
		if x.Reason != "" || reason != "" {
			continue
		}
		h.heartbeat(s)
		remaining := s.life
		for _, t := range s.held() {
			remaining = min(remaining, t.deadline()-h.Now)
		}
		news := h.Now < h.fencedUntil(s.tenant) || slices.ContainsFunc(s.lostLeases, func(n lostLease) bool { return !n.told })
		if x.Leases != len(s.held()) || x.RemainingNS != remaining || x.News != news {
			h.mismatch("the result for session %s is leases=%d remaining=%d news=%v, want leases=%d remaining=%d news=%v",
				x.Session, x.Leases, x.RemainingNS, x.News, len(s.held()), remaining, news)
		}
	}
}

// checkLost validates the lost leases in a heartbeat response. The response must list every lost lease that was not
// reported before, and every lease that the client wrongly claims to hold. No other lease may be listed.
func (h *House) checkLost(c *history.Command, s *session) {
	believed := func(id uint64) bool {
		return slices.ContainsFunc(c.Refs, func(r history.Ref) bool { return r.ID == id })
	}
	must := map[uint64]bool{}
	for i := range s.lostLeases {
		if n := &s.lostLeases[i]; !n.told || believed(n.id) {
			must[n.id] = true
			n.told = true
		}
	}
	for _, r := range c.Refs {
		if !h.holds(s, r) {
			must[r.ID] = true
		}
	}
	told := map[uint64]bool{}
	for _, x := range c.Result.Lost {
		told[x.ID] = true
		if !must[x.ID] {
			h.mismatch("lease %d is wrongly reported as lost (%s)", x.ID, x.Reason)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(must)) {
		if !told[id] {
			h.mismatch("lease %d is lost, but the heartbeat response does not report it", id)
		}
	}
	s.lostLeases = slices.DeleteFunc(s.lostLeases, func(n lostLease) bool { return !must[n.id] })
}

// holds reports whether the session holds the lease. A fencing token of 0 matches any token.
func (h *House) holds(s *session, r history.Ref) bool {
	t := h.leases[r.ID]
	return t != nil && t.session == s && t.over == 0 && (r.Token == 0 || r.Token == t.token)
}

func (h *House) checkin(c *history.Command) {
	s, reason := h.enter(c)
	again := false
	if reason == "" {
		again, reason = s.order(c.Seq, history.KindCheckin)
	}
	if reason != "" {
		h.expectReason(c, reason)
		return
	}
	if again {
		h.repeatCheckin(c, s)
		return
	}
	if c.Result.Replayed {
		h.mismatch("the response is marked as replayed, but the request is new")
	}
	var back []*lease
	var lost []uint64
	if c.Close || len(c.Refs) == 0 {
		back = s.held()
	}
	for _, r := range c.Refs {
		switch {
		case !h.holds(s, r):
			lost = append(lost, r.ID)
		case !slices.Contains(back, h.leases[r.ID]):
			back = append(back, h.leases[r.ID])
		}
	}
	if len(back) == 0 && len(lost) > 0 && !c.Close {
		h.expectReason(c, "fenced")
		s.remember(c.Seq, answer{kind: history.KindCheckin, reason: "fenced"})
		return
	}
	if !h.expectReason(c, "") {
		s.remember(c.Seq, answer{kind: history.KindCheckin, reason: c.Result.Reason})
		return
	}
	why := "normal"
	if c.Reason == "client_exit" {
		why = c.Reason
	}
	h.releasedAre(c, back, why)
	for _, t := range back {
		h.drop(t.id, why)
	}
	s.remember(c.Seq, answer{kind: history.KindCheckin, released: c.Result.Released, lost: lost})
	if c.Close {
		h.closeSession(s)
	}
}

// closeSession closes a session. A closed session is remembered for a while, so that a delayed duplicate of its first
// request does not reopen it. A session is forgotten immediately if it is ephemeral, which means that the server chose
// its ID.
func (h *House) closeSession(s *session) {
	if s.ephemeral && len(s.leases) == 0 {
		delete(h.sessions, s.id)
		return
	}
	s.closed, s.last, s.lostLeases = true, answer{}, nil
}

func (h *House) repeatCheckin(c *history.Command, s *session) {
	if !c.Result.Replayed {
		h.mismatch("request %d of the session was executed twice", c.Seq)
		return
	}
	h.expectReason(c, s.last.reason)
	if len(c.Result.Released) != len(s.last.released) {
		h.mismatch("the number of released leases is %d, but was %d in the first response", len(c.Result.Released), len(s.last.released))
	}
}

// releasedAre checks that a response lists exactly the given leases as released, with the given reason.
func (h *House) releasedAre(c *history.Command, want []*lease, why string) {
	for _, x := range c.Result.Released {
		at := slices.IndexFunc(want, func(t *lease) bool { return t.id == x.ID })
		switch {
		case at < 0:
			h.mismatch("lease %d is wrongly reported as released", x.ID)
		case want[at].token != x.Token:
			h.mismatch("lease %d was released with fencing token %d, want %d", x.ID, x.Token, want[at].token)
		case x.Reason != why:
			h.mismatch("lease %d has the release reason %s, want %s", x.ID, x.Reason, why)
		}
	}
	for _, t := range want {
		if !names(c.Result.Released, t.id) {
			h.mismatch("lease %d should have ended (%s)", t.id, why)
		}
	}
}

func (h *House) expire(c *history.Command) {
	t := h.leases[c.ID]
	reason := ""
	switch {
	case t == nil, t.token != c.Token, t.session.rev != c.Rev && t.over == 0:
		reason = "fenced"
	case t.dueAt() > h.Now:
		reason = "fenced"
	}
	if !h.expectReason(c, reason) {
		if c.Result.Reason == "" && t != nil { // the server expired a lease that it should have kept
			h.mismatch("lease %d was wrongly reclaimed: that requires cluster time %d, revision %d and fencing token %d", c.ID, t.dueAt(), t.session.rev, t.token)
			h.drop(c.ID, "missed_heartbeat")
		}
		return
	}
	h.releasedAre(c, []*lease{t}, "missed_heartbeat")
	h.drop(c.ID, "missed_heartbeat")
}

func (h *House) expireSession(c *history.Command) {
	s := h.sessions[c.Session]
	reason := ""
	switch {
	case s == nil:
		reason = "session_unknown"
	case s.rev != c.Rev, len(s.leases) > 0, s.renewed+s.life+s.grace > h.Now:
		reason = "fenced"
	}
	h.expectReason(c, reason)
	if c.Result.Reason == "" && s != nil {
		delete(h.sessions, c.Session)
	}
}

const requeued = "requeued"

func (h *House) kill(c *history.Command, why string) {
	if !h.expectReason(c, "") {
		return
	}
	var hit []*lease
	for _, r := range c.Refs {
		if t := h.leases[r.ID]; t != nil && (r.Token == 0 || r.Token == t.token) && !slices.Contains(hit, t) {
			hit = append(hit, t)
		}
	}
	h.releasedAre(c, hit, why)
	for _, t := range hit {
		h.drop(t.id, why)
	}
}
