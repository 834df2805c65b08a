package model

import (
	"cmp"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// session is a client session with its most recent response.
type session struct {
	id, digest, tenant                 string
	user, host, display, vendorDefined string
	run                                uint64 // the client's incarnation number
	seq                                uint64
	last                               answer
	renewed                            int64
	rev                                uint64
	life, grace                        int64 // the longest TTL and grace period of any of its leases
	leases                             []*lease
	ephemeral, closed                  bool
	lostLeases                         []lostLease // lost leases that the client may not know about
}

// lostLease is a lease that ended although its holder did not release it.
type lostLease struct {
	id     uint64
	reason string
	told   bool
}

// maxLostLeases is how many lost leases the service remembers for each session.
const maxLostLeases = 64

// answer is the stored response to a session's last numbered request.
type answer struct {
	kind     string
	reason   string
	leases   []history.Ref
	released []history.AuditEnded
	lost     []uint64
}

// lease is a live lease in the model.
type lease struct {
	id, token uint64
	count     int
	session   *session
	seatGroup *seatGroup
	// over is 0 unless another session has taken over this lease's shared seats. After a takeover, over is when the
	// lease expires.
	over int64
}

func (t *lease) deadline() int64 { return t.session.renewed + t.seatGroup.pool.terms.LifespanNS }

func (t *lease) dueAt() int64 {
	if t.over != 0 {
		return t.over
	}
	return t.deadline() + t.seatGroup.pool.terms.GraceNS
}

// held returns the leases that the session may use.
func (s *session) held() (list []*lease) {
	for _, t := range s.leases {
		if t.over == 0 {
			list = append(list, t)
		}
	}
	return list
}

// occupied returns the lease's seat numbers. A lease of n seats uses the first n seats of its seat group.
func (t *lease) occupied() []int {
	return t.seatGroup.occupied[:min(t.count, len(t.seatGroup.occupied))]
}

// enter returns the session that a request is authorized to use, or the reason for a refusal. A request from a
// restarted client, which has a higher incarnation number, takes over the session.
func (h *House) enter(c *history.Command) (*session, string) {
	s := h.sessions[c.Session]
	switch {
	case s == nil:
		return nil, "session_unknown"
	case s.digest != c.Digest, c.Digest == "" && c.Result.Reason == "forbidden":
		return nil, "forbidden"
	}
	if reason := h.barred(s, c.Incarnation); reason != "" {
		return nil, reason
	}
	if c.Incarnation > s.run {
		s.run, s.seq, s.last = c.Incarnation, 0, answer{}
	}
	return s, ""
}

// barred returns why a client with this incarnation number may not act for the session, or "" if it may.
func (h *House) barred(s *session, incarnation uint64) string {
	switch {
	case s.closed:
		return "session_unknown"
	case incarnation != 0 && incarnation < s.run:
		return "fenced"
	case incarnation > s.run && h.mayHaveReleased(s):
		return "session_unknown"
	}
	return ""
}

// order classifies a request by its sequence number as new, repeated or refused.
func (s *session) order(seq uint64, kind string) (again bool, refusal string) {
	if seq == 0 || seq > s.seq {
		return false, ""
	}
	if seq < s.seq || s.last.kind != kind {
		return false, "stale_request"
	}
	return true, ""
}

func (s *session) remember(seq uint64, a answer) {
	if seq != 0 {
		s.seq, s.last = seq, a
	}
}

func (h *House) open(c *history.Command, tenant string) *session {
	s := &session{
		id: c.Session, digest: c.Digest, tenant: tenant,
		user: c.User, host: c.Host, display: c.Display, vendorDefined: c.VendorDefined,
		run: max(1, c.Incarnation), renewed: h.Now, rev: 1,
		life: standardLife, grace: standardGrace, ephemeral: c.Ephemeral,
	}
	h.sessions[s.id] = s
	return s
}

// heartbeat renews a session. The session's revision number increases only if the session has ever had a lease.
func (h *House) heartbeat(s *session) {
	s.renewed = h.Now
	if s.rev > 1 {
		s.rev++
	}
}

// drop ends a lease and frees its seats, except for seats that another lease still shares.
func (h *House) drop(id uint64, why string) {
	t := h.leases[id]
	if t == nil {
		return
	}
	delete(h.leases, id)
	h.ended[id] = why
	s, seatGroup := t.session, t.seatGroup
	s.leases = slices.DeleteFunc(s.leases, func(x *lease) bool { return x == t })
	seatGroup.leases = slices.DeleteFunc(seatGroup.leases, func(x *lease) bool { return x == t })
	need := 0
	for _, x := range seatGroup.leases {
		need = max(need, x.count)
	}
	for _, n := range seatGroup.occupied[min(need, len(seatGroup.occupied)):] {
		if seatGroup.pool.occupied[n] == seatGroup {
			delete(seatGroup.pool.occupied, n)
		}
	}
	seatGroup.occupied = seatGroup.occupied[:min(need, len(seatGroup.occupied))]
	if len(seatGroup.leases) == 0 && seatGroup.key != "" {
		seatGroup.leave()
	}
	if why != "normal" && why != "client_exit" && t.over == 0 {
		s.tell(id, why)
	}
}

// leave removes an empty seat group from its pool.
func (y *seatGroup) leave() {
	y.pool.seatGroups[y.key] = slices.DeleteFunc(y.pool.seatGroups[y.key], func(x *seatGroup) bool { return x == y })
}

// tell records a lost lease, which the session's next heartbeat must report.
func (s *session) tell(id uint64, why string) {
	s.lostLeases = append(s.lostLeases, lostLease{id: id, reason: why})
	s.lostLeases = s.lostLeases[max(0, len(s.lostLeases)-maxLostLeases):]
}

// replace evicts an overdue lease from its shared seats. The seats stay in use for as long as the evicted client may
// still believe that it holds them. If several leases are evicted from the same seats, the model keeps only one of
// them, with the latest expiry time.
func (h *House) replace(t *lease) {
	end := t.dueAt()
	for _, x := range t.seatGroup.leases {
		if x.over == 0 {
			continue
		}
		end = max(end, x.over)
		if x.count >= t.count {
			x.over = end
			h.drop(t.id, "missed_heartbeat")
			return
		}
		h.drop(x.id, "missed_heartbeat")
		break
	}
	t.session.tell(t.id, "missed_heartbeat")
	t.over = end
}

// longestDue returns the lease that expired first among the pools of the requested features, or nil if none has
// expired. Expired leases in other pools would not help the request, so they remain until the leader expires them.
//
// The server breaks a tie by a lease's position in its tables, which clients cannot observe. Any of the tied leases is
// correct, so the model takes the first one that the command released.
func (h *House) longestDue(tenant string, c *history.Command) (first *lease) {
	order := func(t *lease) uint {
		at := slices.IndexFunc(c.Events, func(e history.AuditEvent) bool { return e.Kind == history.EventEnded && e.ID == t.id })
		return uint(at) // a lease that was not released comes last
	}
	for _, t := range h.leases {
		p := t.seatGroup.pool
		if t.dueAt() > h.Now || p.tenant != tenant ||
			!slices.ContainsFunc(c.Items, func(it history.Item) bool { return it.Feature == p.terms.Feature }) {
			continue
		}
		if first == nil || cmp.Or(cmp.Compare(t.dueAt(), first.dueAt()), cmp.Compare(order(t), order(first)), cmp.Compare(t.id, first.id)) < 0 {
			first = t
		}
	}
	return first
}

// Live reports whether the lease with this fencing token is held and its grace period has not ended.
func (h *House) Live(id, token uint64) bool {
	t := h.leases[id]
	return t != nil && t.over == 0 && t.token == token && t.dueAt() > h.Now
}

// LeaseIDs returns the sorted IDs of the live leases of a feature, or of all features if feature is "".
func (h *House) LeaseIDs(feature string) []uint64 {
	var ids []uint64
	for id, t := range h.leases {
		if feature == "" || t.seatGroup.pool.terms.Feature == feature {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
