package lease

import (
	"encoding/binary"
	"time"
)

// grantsLift is how far a restore lifts the count of grants, and with it lease ids: more
// than are made between a backup and its restore where the ledger that was lost in
// between cannot say. The 40 bits of an id that count grants last for 4,000 restores.
const grantsLift = 1 << 28

// Resume makes b, which was loaded from a backup, the successor of old, the ledger that
// it replaces in one step of the log:
//
//   - time and calendar go on from the later of the two, never back;
//   - every session of the backup is renewed: its holder has heartbeat meanwhile, and was
//     promised a time that the backup does not know of;
//   - checkouts wait until every lease that either ledger may have granted has run out:
//     those granted since the backup are unknown to b, and their holders still believe;
//   - tokens and lease ids start above all that either gave.
//
// known says that old is where b's own cluster went since the backup. Then what has ended
// since does not come back: its seat may be somebody else's by now. Requests that were
// answered since stay answered. If it is not known, nobody can say, and the fence lasts
// for one term of the default profile at least; what nobody renews runs out.
func (b *Book) Resume(old *Book, known bool) {
	longest := max(b.longestTerm(), old.longestTerm())
	if known = known && old.Now() >= b.Now(); !known {
		longest = max(longest, DefaultProfile.Lifespan+DefaultProfile.Grace)
	}
	fence := max(b.FenceUntil.Sub(b.Now()), old.FenceUntil.Sub(old.Now()), longest)
	was, date := b.Now(), b.Header.Calendar
	if old.Now() >= b.Now() { // else b is of a cluster that got further: its own clock holds
		h := &old.Header
		b.Header.Now, b.Anchor, b.AnchorTime, b.HeldSince = h.Now, h.Anchor, h.AnchorTime, h.HeldSince
		b.Header.Calendar = h.Calendar
	}
	if date = max(date, old.Header.Calendar); b.Header.Calendar < date { // of the other ledger, whose anchor is of another time
		b.Header.Calendar, b.Anchor, b.AnchorTime, b.HeldSince = date, date, b.Now(), 0
	}
	b.emptyQueue()
	b.recount()
	b.FenceUntil = b.Now().Add(fence)
	b.High = max(b.High, b.Floor, old.High, old.Floor) + generation
	b.Floor = b.High
	b.Grants = max(b.Grants, old.Grants) + grantsLift
	b.Places, b.Bookings = max(b.Places, old.Places), max(b.Bookings, old.Bookings)
	if known {
		b.keepPins(old)
		b.dropEnded(old)
	} else {
		b.movePins(b.Now() - was)
		b.moveNotes(b.Now() - was)
	}
	b.eachSession(func(slot uint32, _ *sessionRow) bool {
		b.heartbeat(b.sessions.Edit(b.gen, slot))
		return true
	})
	b.keepKeys(old, known)
	b.offerClusterKey(old.clusterSeed) // the backup's own comes first: its licences name it
	b.restoreBorrowed(old, b.Now()-old.Now())
	b.acceptAllOffers()
	old.endMissing(b)
}

// Recover makes b, the ledger of one node that is left of a cluster that has lost its
// majority, one to go on with. It is the last known state of unknown age: the lost nodes may
// have acknowledged more. So it is treated like a backup of a cluster that nobody can ask:
// sessions get a whole term, tokens and lease ids are lifted, and checkouts wait. fence is
// for how long, but never less than the longest term that the ledger knows; 0 means that
// and one term of the default profile at least, for licences that the lost nodes may have
// known of.
func (b *Book) Recover(fence time.Duration) {
	left := b.FenceUntil.Sub(b.Now())
	b.Resume(NewBook(), false)
	if fence > 0 {
		b.FenceUntil = b.Now().Add(max(fence, left, b.longestTerm()))
	}
}

// hasLease says whether the ledger has this lease of this session.
func (b *Book) hasLease(ref Ref, id SessionID) bool {
	slot := b.findLease(ref.ID)
	return slot != 0 && b.leases.At(slot).Token == ref.Token && b.sessions.At(b.leases.At(slot).Session).ID == id
}

// dropEnded takes out what the later ledger knows to have ended. That was told and
// recorded when it happened.
func (b *Book) dropEnded(later *Book) {
	var leases, sessions []uint32
	b.eachLease(func(slot uint32, l *leaseRow) bool {
		if !later.hasLease(Ref{l.id(slot), l.Token}, b.sessions.At(l.Session).ID) {
			leases = append(leases, slot)
		}
		return true
	})
	for _, slot := range leases {
		b.release(slot, ReleasedNormal)
	}
	b.events = nil
	b.eachSession(func(slot uint32, _ *sessionRow) bool {
		sessions = append(sessions, slot)
		return true
	})
	for _, slot := range sessions {
		s := b.sessions.Edit(b.gen, slot)
		at := later.findSession(s.ID)
		if at == 0 {
			b.forgetSession(slot)
			continue
		}
		now := later.sessions.At(at)
		s.Incarnation, s.Seq = now.Incarnation, now.Seq
		b.setLastAnswer(slot, later.lastAnswer(at))
		if now.closed() && !s.closed() {
			b.closeSession(slot)
		}
	}
}

// endMissing ends the places in the queue and the leases that the successor does not have, for
// the records.
func (b *Book) endMissing(next *Book) {
	b.endAllPlaces()
	var gone []uint32
	b.eachLease(func(slot uint32, l *leaseRow) bool {
		if !next.hasLease(Ref{l.id(slot), l.Token}, b.sessions.At(l.Session).ID) {
			gone = append(gone, slot)
		}
		return true
	})
	for _, slot := range gone {
		b.release(slot, ReleasedByAdmin)
	}
}

// longestTerm is the longest time that a lease of the ledger may be held or believed in
// after its last heartbeat. A pool stays for as long as it has a lease.
func (b *Book) longestTerm() (longest time.Duration) {
	longest = b.longestProfile()
	b.pools.All(func(_ uint32, p *PoolRecord) bool {
		longest = max(longest, p.Profile.Lifespan+p.Profile.Grace)
		return true
	})
	return longest
}

// fence starts the time after a restore in which leases may be held that the ledger
// does not know.
func (b *Book) fence() Reply {
	longest := max(DefaultProfile.Lifespan+DefaultProfile.Grace, b.longestTerm())
	b.FenceUntil = max(b.FenceUntil, b.Now().Add(longest))
	b.High = max(b.High, b.Floor) + generation
	b.Floor = b.High
	return Reply{}
}

// generation is how far a restore lifts the tokens: more entries than a cluster can
// write between a backup and its restore.
const generation = 1 << 32

// restoreBorrowed keeps seats charged that were borrowed in the old ledger after the backup: their
// tokens are valid for days, and no fence can wait that long. Each comes back quarantined under a
// new id and ends with its token, whatever licence, policy and bookings the backup has. moved is how
// far the clock of old is behind.
func (b *Book) restoreBorrowed(old *Book, moved Time) {
	var lent []uint32
	old.pins.All(func(i uint32, p **Pin) bool {
		if *p != nil && (*p).Kind == PinBorrowed && (*p).End > old.Now() {
			l := old.leases.At(i)
			if !b.hasLease(Ref{l.id(i), l.Token}, old.sessions.At(l.Session).ID) {
				lent = append(lent, i)
			} else if q := b.pinAt(i); q == nil || q.End < (*p).End+moved { // borrowed, or for longer, since
				longer := **p
				longer.End += moved
				b.pin(i, longer)
			}
		}
		return true
	})
	b.restorePools(old, lent)
	for _, slot := range lent {
		kept, ok := b.keepLent(old, slot)
		if !ok {
			continue
		}
		p := *old.pinAt(slot)
		p.End, p.Revoked = p.End+moved, true
		b.pin(kept, p)
	}
}

// restorePools makes the pools that some leases of old charge, where the backup is from before their
// licence.
func (b *Book) restorePools(old *Book, leases []uint32) {
	added := false
	for _, slot := range leases {
		for _, i := range [...]uint32{old.poolAt(slot), old.payerOf(old.leases.At(slot).Group)} {
			if i != 0 && b.ensurePool(old.pools.At(i).PoolKey) {
				added = true
			}
		}
	}
	if added {
		b.recount()
	}
}

// keepLent grants the seats of a lease of old to a closed session of their own.
func (b *Book) keepLent(old *Book, slot uint32) (kept uint32, ok bool) {
	l := old.leases.At(slot)
	pool := b.findPool(old.pools.At(old.poolAt(slot)).PoolKey)
	who := old.principalOf(l.Session)
	p := plan{item: Item{Feature: b.pools.At(pool).Feature, Count: int(l.Count)}, pool: pool, seats: int(l.Count)}
	if rule := b.pools.At(pool).Share; b.corrects(nextSeat) && b.shares(rule.By, who) {
		p.group = b.shareOn(pool, old.seats(l.Group)[0], who)
	} else if b.shares(rule.By, who) {
		if p.group = b.findGroup(shareKeyOf(pool, rule.By, who)); p.group != 0 && len(b.members(p.group)) >= rule.MaxSessions {
			p.group, p.alone = 0, true // those who share the seat may all give it back before
		}
	}
	if p.group != 0 {
		p.seats = max(0, p.seats-len(b.seats(p.group)))
	}
	if payer := old.payerOf(l.Group); payer != 0 {
		p.draw.pool = b.findPool(old.pools.At(payer).PoolKey)
		if b.sharedByDraw(pool) && b.shares(b.pools.At(pool).Share.By, who) {
			if x, full := b.findDrawFor(p.draw.pool, 0, who, nil); full == nil && x.replaces == 0 {
				p.draw.slot = x.group.draw()
			}
		}
	}
	record := SessionRecord{Tenant: old.owner(l.Session).tenant(), Principal: who, InstanceID: old.owner(l.Session).instance(), Incarnation: 1,
		Renewed: b.Now(), Rev: unleasedRev, Lifespan: DefaultProfile.Lifespan, Grace: DefaultProfile.Grace, Closed: true}
	binary.BigEndian.PutUint64(record.ID[:], uint64(l.id(slot)))
	binary.BigEndian.PutUint64(record.ID[8:], uint64(l.Token))
	if b.findSession(record.ID) != 0 {
		return 0, false
	}
	session := b.sessionSlots.Take()
	b.putSession(session, &record)
	b.sessionByID.Add(b.sessionHash(session), session, b.sessionHash)
	b.dueSessions.Push(session, b.sessionDue(session))
	b.countSession(record.Tenant, 0, 1) // until it has its lease
	seats := &b.state[pool].seats
	others := seats.SetAside(old.seats(l.Group)) // its holder believes in these very seats
	kept = b.grant(0, session, b.matchSession(session), &p)
	for _, n := range others {
		seats.Put(n)
	}
	return kept, true
}

// shareOn returns the charge on a seat if one more session of the principal can share it, else 0.
func (b *Book) shareOn(pool, seat uint32, who Principal) uint32 {
	g := b.groupOn(pool, seat)
	if g == 0 || g.draw() != 0 || !b.groups.At(uint32(g)).Shared || b.shareKeyAt(uint32(g)) != shareKeyOf(pool, b.pools.At(pool).Share.By, who) {
		return 0
	}
	if len(b.sharers(nil, g)) >= b.pools.At(pool).Share.MaxSessions {
		return 0
	}
	return uint32(g)
}
