package lease

import (
	"fmt"
	"slices"
	"time"
)

// Sessions of one share key share a seat, as many as the licence says. A new one joins the largest
// group that is not full; else it replaces the session that has been silent longest; else it begins
// the next seat. Ties go to the lowest seat number, so the records alone decide. Sessions share a
// charge or, for a suite, the draw that pays for all its components; both are a seatGroup.

// seatGroup is what a seat is charged to, as SeatRecord.Group says it: the slot of a charge, or of a
// draw with drawMark.
type seatGroup uint32

func groupOfDraw(slot uint32) seatGroup { return seatGroup(slot | drawMark) }

// draw is the slot of the draw that a group is; 0: it is none.
func (g seatGroup) draw() uint32 {
	if g&drawMark == 0 {
		return 0
	}
	return uint32(g &^ drawMark)
}

// groupOf is what a lease shares: of a suite's component the draw, else its charge.
func (b *Book) groupOf(lease uint32) seatGroup {
	charge := b.leases.At(lease).Group
	if b.pools.At(b.groups.At(charge).Pool).Draw.Suite {
		return groupOfDraw(b.drawOf[charge])
	}
	return seatGroup(charge)
}

// groupOn is what a seat of a pool is charged to; 0: it is free.
func (b *Book) groupOn(pool, seat uint32) seatGroup {
	if s := b.pools.At(pool).Seats.At(seat); s != nil {
		return seatGroup(s.Group)
	}
	return 0
}

func (b *Book) seatsAt(g seatGroup) []uint32 {
	if slot := g.draw(); slot != 0 {
		return b.draws.At(slot).Seats
	}
	return b.seats(uint32(g))
}

// sharer is a session on shared seats, with one of its leases there.
type sharer struct {
	session, lease uint32
	// stays is until when it need not make way: for ever, if it may use its seats offline.
	stays Time
}

// sharers appends the sessions that share a group; replaced leases do not count. On a charge every
// lease counts. On a draw a session counts once however many components it uses, and lingering
// leases do not.
func (b *Book) sharers(list []sharer, g seatGroup) []sharer {
	slot := g.draw()
	if slot == 0 {
		for _, m := range b.members(uint32(g)) {
			if !b.replaced(m) {
				list = append(list, sharer{b.leases.At(m).Session, m, b.staysUntil(m)})
			}
		}
		return list
	}
	for _, charge := range b.draws.At(slot).Charges {
		for _, m := range b.members(charge) {
			if b.replaced(m) || b.lingers(m) {
				continue
			}
			x := sharer{b.leases.At(m).Session, m, b.staysUntil(m)}
			if i := slices.IndexFunc(list, func(y sharer) bool { return y.session == x.session }); i < 0 {
				list = append(list, x)
			} else {
				list[i].stays = max(list[i].stays, x.stays)
			}
		}
	}
	return list
}

// staysUntil is until when a lease need not make way for another session: what lingers does so
// at once, and one with a heartbeat after its deadline.
func (b *Book) staysUntil(slot uint32) Time {
	switch p := b.pinAt(slot); {
	case p == nil:
		return b.deadlineOf(slot)
	case p == nil || p.Kind == PinLingering:
		return 0
	}
	return Never
}

// firstToGo returns the sharer that may be replaced first; of equal ones the oldest.
func firstToGo(list []sharer) (x sharer) {
	x.stays = Never
	for _, y := range list {
		if y.stays < x.stays {
			x = y
		}
	}
	return x
}

// openFrom returns from when on one more session can join a group, and which lease it would replace.
// A group that is not full gets a negative time, the earlier the more seats it has.
func (b *Book) openFrom(pool uint32, g seatGroup) (from Time, replaces uint32) {
	var some [maxMembers]sharer
	list := b.sharers(some[:0], g)
	switch most := b.pools.At(pool).Share.MaxSessions; {
	case len(list) < most:
		return Time(-len(b.seatsAt(g))), 0
	case len(list) > most: // a restore kept what was borrowed
		return Never, 0
	}
	x := firstToGo(list)
	return x.stays, x.lease
}

// opening is where a session may join.
type opening struct {
	group    seatGroup // 0: on the next seat
	replaces uint32    // a lease of the session that makes way for it; 0: none has to
}

// findOpening finds where a new session of a share key joins. It refuses if the key has as many
// sessions as the licence allows in total.
func (b *Book) findOpening(k shareKey, who Principal) (opening, *Refusal) {
	if total := b.pools.At(k.pool).Share.Total; total > 0 {
		if n, x := b.countSharers(k); n >= total {
			if x.stays > b.Now() {
				return opening{}, b.sessionsExceeded(k.pool, who, n, x.stays)
			}
			return opening{b.groupOf(x.lease), x.lease}, nil
		}
	}
	if g := b.firstOpen(k); g != 0 {
		if from, replaces := b.openFrom(k.pool, g); from <= b.Now() {
			return opening{g, replaces}, nil
		}
	}
	return opening{}, nil
}

// countSharers counts the sessions of a share key on all its seats, and returns the one that may be
// replaced first.
func (b *Book) countSharers(k shareKey) (n int, x sharer) {
	x.stays = Never
	on := uint32(0)                          // the first seat of x
	b.eachOtherJob(k, func(other shareKey) { // these count, but cannot make way
		b.eachGroupOf(other, func(g seatGroup) { n += len(b.sharers(nil, g)) })
	})
	b.eachGroupOf(k, func(g seatGroup) {
		list := b.sharers(nil, g)
		n += len(list)
		if y, seat := firstToGo(list), b.seatsAt(g)[0]; y.stays < x.stays || y.stays == x.stays && seat < on {
			x, on = y, seat
		}
	})
	return n, x
}

// sessionsExceeded refuses a session beyond those that a licence allows altogether. The first of them
// need not make way before stays.
func (b *Book) sessionsExceeded(pool uint32, who Principal, n int, stays Time) *Refusal {
	until := ""
	if stays < Never {
		until = fmt.Sprintf(". If one has crashed, it counts for %v more", stays.Sub(b.Now()).Round(time.Second))
	}
	return refuse(SessionsExceeded, "feature %s: %s has %d sessions, as many as the licence allows altogether; close one%s",
		b.pools.At(pool).Feature, nameOf(who), n, until)
}

// makeWay ends what the session of a lease has on the seats that another one joins: of a suite, all
// components.
func (b *Book) makeWay(slot uint32) {
	g := b.groupOf(slot)
	if g.draw() == 0 {
		b.replaceLease(slot)
		return
	}
	var all []uint32
	b.eachLeaseOf(b.sessions.At(b.leases.At(slot).Session), func(m uint32, _ *leaseRow) {
		if b.groupOf(m) == g && b.pinAt(m) == nil {
			all = append(all, m)
		}
	})
	for _, m := range all {
		b.replaceLease(m)
	}
}

// replaceLease ends the use of a lease whose place another session has taken. A lingering one is
// released. A silent holder may go on until its grace ends, so its seats stay charged that long; a
// charge keeps one such lease, which covers the others.
func (b *Book) replaceLease(slot uint32) {
	if b.lingers(slot) {
		b.release(slot, b.dueReason(slot))
		return
	}
	l, end := *b.leases.At(slot), b.leaseDue(slot)
	if i := slices.IndexFunc(b.members(l.Group), b.replaced); i >= 0 {
		other := b.members(l.Group)[i]
		end = max(end, b.pinAt(other).End)
		if b.leases.At(other).Count >= l.Count {
			b.pin(other, Pin{Kind: PinReplaced, End: end})
			b.release(slot, ReleasedMissedHeartbeat)
			return
		}
		b.release(other, ReleasedMissedHeartbeat)
	}
	b.rememberLost(l.Session, Lost{Ref: Ref{l.id(slot), l.Token}, Feature: b.pools.At(b.groups.At(l.Group).Pool).Feature, Reason: ReleasedMissedHeartbeat})
	b.pin(slot, Pin{Kind: PinReplaced, End: end})
}

// replaced reports whether another session has taken a lease's place on its seats.
func (b *Book) replaced(slot uint32) bool {
	p := b.pinAt(slot)
	return p != nil && p.Kind == PinReplaced
}

// shareKey is a masked principal in a pool.
type shareKey struct {
	pool                        uint32
	user, host, display, vendor string
	// job is the number of the booking that the seats come from, or 0.
	job uint64
}

func shareKeyOf(pool uint32, by Mask, p Principal) shareKey {
	k := shareKey{pool: pool}
	if by&MaskUser != 0 {
		k.user = p.User
	}
	if by&MaskHost != 0 || by&MaskDisplay != 0 && p.Display == "" {
		k.host = p.Host
	}
	if by&MaskDisplay != 0 {
		k.display = p.Display
	}
	if by&MaskVendor != 0 {
		k.vendor = p.VendorDefined
	}
	return k
}

// shares reports whether a principal can share at all. Every field of the mask must be set, or
// unrelated users without a name would share. Windows and batch jobs have no display: there the host
// stands for it.
func (b *Book) shares(by Mask, p Principal) bool {
	return by != 0 &&
		(by&MaskUser == 0 || p.User != "") && (by&MaskHost == 0 || p.Host != "") &&
		(by&MaskDisplay == 0 || p.Display != "" || p.Host != "" && b.corrects(hostStandsForDisplay)) &&
		(by&MaskVendor == 0 || p.VendorDefined != "")
}
