package invariants

import (
	"maps"

	"github.com/seatkeeper/seatkeeper/lease"
)

// A requestChecker verifies that duplicate and outdated requests have no effect, and that a closed session is not
// opened again while a duplicate could still arrive.
type requestChecker struct {
	run *run
	// done contains the requests that had a sequence number and succeeded.
	done map[requestID]bool
	// latest records two numbers for each session: the number of its newest client process (incarnation), and the highest
	// sequence number among its successful requests.
	latest      map[lease.SessionID]requestID
	closedUntil map[lease.SessionID]lease.Time
}

type requestID struct {
	session          lease.SessionID
	incarnation, seq uint64
}

func newRequestChecker(r *run) requestChecker {
	return requestChecker{run: r, done: map[requestID]bool{}, latest: map[lease.SessionID]requestID{}, closedUntil: map[lease.SessionID]lease.Time{}}
}

// requestOf returns the session, incarnation and sequence number that identify a client's request. Heartbeats have no sequence
// number.
func requestOf(cmd lease.Command) (id requestID, ok bool) {
	var ref lease.SessionRef
	switch cmd := cmd.(type) {
	case lease.Checkout:
		ref = cmd.Session
	case lease.Borrow:
		ref = cmd.Session
	case lease.CheckIn:
		ref = cmd.Session
	case lease.Renew:
		return requestID{session: cmd.Session.ID, incarnation: cmd.Session.Incarnation}, true
	default:
		return id, false
	}
	return requestID{ref.ID, ref.Incarnation, ref.Seq}, true
}

// sessionEnd returns the time until which the ledger must remember a session.
func sessionEnd(s lease.SessionRecord) lease.Time { return s.Renewed.Add(s.Lifespan).Add(s.Grace) }

func (k requestChecker) check(c *change) {
	k.forgetEndedSessions(c)
	k.checkClosedSessions(c)
	k.checkBatchedHeartbeats(c)
	id, ok := requestOf(c.cmd)
	if ok {
		k.checkRequest(c, id)
	}
	for session, s := range c.after.sessions { // even a refused request from a newer client process can take over a session
		if s.Incarnation > k.latest[session].incarnation {
			k.latest[session] = requestID{session: session, incarnation: s.Incarnation}
		}
	}
	if last, live := k.latest[id.session]; ok && live && c.ok() {
		last.seq = max(last.seq, id.seq)
		k.latest[id.session] = last
		k.done[id] = id.seq != 0 && id.incarnation != 0
	}
}

func (k requestChecker) forgetEndedSessions(c *change) {
	ended := func(id lease.SessionID) bool {
		_, live := c.after.sessions[id]
		return !live || c.foreign
	}
	maps.DeleteFunc(k.done, func(id requestID, _ bool) bool { return ended(id.session) })
	maps.DeleteFunc(k.latest, func(id lease.SessionID, _ requestID) bool { return ended(id) })
	if c.restored() {
		maps.DeleteFunc(k.closedUntil, func(id lease.SessionID, _ lease.Time) bool { return ended(id) })
	}
}

func (k requestChecker) checkClosedSessions(c *change) {
	for _, e := range c.events {
		if e.Kind == lease.Granted {
			require(c.at >= k.closedUntil[e.Session], "the closed session of %s got a lease", describe(e.Session))
		}
	}
	if cmd, ok := c.cmd.(lease.CheckIn); ok && cmd.Close && c.ok() && !c.Replayed {
		if s := c.before.sessions[cmd.Session.ID]; !s.Ephemeral {
			k.closedUntil[s.ID] = sessionEnd(s)
		}
	}
}

func (k requestChecker) checkRequest(c *change, id requestID) {
	if k.done[id] {
		k.run.Note("duplicate request", true)
		c.checkNoEffect("a duplicate request", id.session)
	}
	last := k.latest[id.session]
	replacedProcess := id.incarnation != 0 && id.incarnation < last.incarnation
	sameProcess := id.incarnation == 0 || id.incarnation == last.incarnation
	if replacedProcess || sameProcess && id.seq != 0 && id.seq < last.seq {
		k.run.Note("outdated request", true)
		require(!c.ok(), "a request was accepted after incarnation %d had sent request %d", last.incarnation, last.seq)
		c.checkNoEffect("an outdated request", id.session)
	}
}

func (k requestChecker) checkBatchedHeartbeats(c *change) {
	many, _ := c.cmd.(lease.RenewMany)
	if short, ok := c.cmd.(lease.RenewAt); ok {
		many = c.ledger.Named(short)
	}
	for i, renewed := range c.Renewed {
		beat := many.Sessions[i]
		replacedProcess := beat.Incarnation != 0 && beat.Incarnation < k.latest[beat.ID].incarnation
		require(!replacedProcess || renewed.Reason != "", "a batched heartbeat was accepted from a replaced process of %s", describe(beat.ID))
	}
}

// checkNoEffect verifies that a command did not grant, extend or release a lease. If requests were waiting in the queue, only the
// given session's leases are checked, because any command may grant seats to waiters.
func (c *change) checkNoEffect(what string, session lease.SessionID) {
	if c.has(lease.Dequeued, session) {
		return
	}
	compared := func(holder lease.SessionID) bool { return holder == session || len(c.before.queue) == 0 }
	for _, l := range c.after.leases {
		old := c.before.byID[l.ID]
		unchanged := old != nil && old.Deadline == l.Deadline && old.Token == l.Token
		require(unchanged || !compared(l.Session), what+" granted or changed lease %v", l.ID)
	}
	for _, e := range c.events {
		if e.Kind == lease.Ended && compared(e.Session) {
			require(e.Release == lease.ReleasedMissedHeartbeat, what+" ended lease %v", e.Lease.ID)
		}
	}
}

func (v *listing) checkOneLeasePerPool() {
	type sessionInPool struct {
		session lease.SessionID
		pool    lease.PoolKey
	}
	held := map[sessionInPool]lease.ID{}
	for _, l := range v.leases {
		if l.State == lease.Lingering || l.State == lease.Quarantined {
			continue
		}
		key := sessionInPool{l.Session, l.pool}
		require(held[key] == 0, "one session holds the leases %v and %v in the same pool", held[key], l.ID)
		held[key] = l.ID
	}
}

// checkSessionsAreSmall verifies that a session stores a bounded amount of data to recognize duplicates.
func (c *change) checkSessionsAreSmall() {
	for _, s := range c.after.sessions {
		bounded := len(s.Lost) <= lease.MaxLost && len(s.Last.Granted) <= lease.MaxItems && len(s.Last.Released) <= lease.MaxLeasesPerSession
		empty := len(s.Lost) == 0 && s.Last.Kind == lease.DoneNothing
		if !bounded || s.Closed && !empty {
			require(false, "a session stores too much: %s", describe(s))
		}
	}
}
