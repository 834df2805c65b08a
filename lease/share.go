package lease

import (
	"fmt"
	"slices"
	"time"
)

// Sessions with the same share key share a seat, up to the number of sessions that the license allows.
// A new session joins the group with the most seats that is not full. If all groups are full, the new
// session replaces the longest-silent session whose TTL has passed. If there is no such session, the
// new session takes another seat. Ties go to the lowest seat number, so that all replicas choose the
// same group.
//
// Sessions share either the seats of a feature (a charge) or the suite seats that pay for all of a
// suite's components (a draw). The type seatGroup covers both.

// seatGroup identifies the GroupRecord or DrawRecord that holds a seat. As in SeatRecord.Group, the
// value is the record's slot, with drawMark set for a DrawRecord.
type seatGroup uint32

func groupOfDraw(slot uint32) seatGroup { return seatGroup(slot | drawMark) }

// draw returns the slot of the DrawRecord that g refers to, or 0 if g refers to
// a GroupRecord.
func (g seatGroup) draw() uint32 {
	if g&drawMark == 0 {
		return 0
	}
	return uint32(g &^ drawMark)
}

// groupOf returns the group through which a lease shares seats. A suite component shares its suite
// seats, and any other lease shares its own seats.
func (b *Book) groupOf(lease uint32) seatGroup {
	charge := b.leases.At(lease).Group
	if b.pools.At(b.groups.At(charge).Pool).Draw.Suite {
		return groupOfDraw(b.drawOf[charge])
	}
	return seatGroup(charge)
}

// groupOn returns the group that holds a seat of a pool, or 0 if the seat is free.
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

// sharer is a session on a shared seat, together with one of its leases on that seat.
type sharer struct {
	session, lease uint32
	// stays is the time until which the session cannot be replaced. It is Never for a borrowed lease.
	stays Time
}

// sharers appends the sessions that share a group to the given list, leaving out replaced leases. On
// an ordinary seat, each remaining lease counts. On a suite seat, a session counts once regardless of
// how many components it uses, and lingering leases do not count.
func (b *Book) sharers(list []sharer, g seatGroup) []sharer {
	slot := g.draw()
	if slot == 0 {
		for _, m := range b.members(uint32(g)) {
			if !b.replaced(m) {
				list = append(list, sharer{b.leases.At(m).Session, m, b.replaceableFrom(m)})
			}
		}
		return list
	}
	for _, charge := range b.draws.At(slot).Charges {
		for _, m := range b.members(charge) {
			if b.replaced(m) || b.lingers(m) {
				continue
			}
			x := sharer{b.leases.At(m).Session, m, b.replaceableFrom(m)}
			if i := slices.IndexFunc(list, func(y sharer) bool { return y.session == x.session }); i < 0 {
				list = append(list, x)
			} else {
				list[i].stays = max(list[i].stays, x.stays)
			}
		}
	}
	return list
}

// replaceableFrom returns the time from which another session may replace a lease on a shared seat. A
// lingering lease can be replaced immediately, and an ordinary lease once its TTL has passed. Other
// leases with a fixed end can never be replaced.
func (b *Book) replaceableFrom(slot uint32) Time {
	switch p := b.pinAt(slot); {
	case p == nil:
		return b.deadlineOf(slot)
	case p == nil || p.Kind == PinLingering:
		return 0
	}
	return Never
}

// firstReplaceable returns the session that can be replaced first. Ties go to the one that joined first.
func firstReplaceable(list []sharer) (x sharer) {
	x.stays = Never
	for _, y := range list {
		if y.stays < x.stays {
			x = y
		}
	}
	return x
}

// openFrom returns the time from which another session can join a group, and the lease that it would replace.
// For a group that is not full, the time is the negative of its number of seats, so that larger groups sort
// first.
func (b *Book) openFrom(pool uint32, g seatGroup) (from Time, replaces uint32) {
	var some [maxMembers]sharer
	list := b.sharers(some[:0], g)
	switch most := b.pools.At(pool).Share.MaxSessions; {
	case len(list) < most:
		return Time(-len(b.seatsAt(g))), 0
	case len(list) > most: // a restore can add borrowed leases beyond the limit
		return Never, 0
	}
	x := firstReplaceable(list)
	return x.stays, x.lease
}

// opening describes how a new session can join a shared seat.
type opening struct {
	group    seatGroup // the group to join, or 0 if the session needs its own seat
	replaces uint32    // a lease of the session that must be replaced, or 0
}

// findOpening finds a shared seat that a new session with the share key k can join. It returns a refusal if the
// key has reached the license's limit on total sessions.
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

// countSharers counts the sessions of a share key across all of its seats, and returns the one that can be
// replaced first.
func (b *Book) countSharers(k shareKey) (n int, x sharer) {
	x.stays = Never
	on := uint32(0)                          // the first seat of x
	b.eachOtherJob(k, func(other shareKey) { // other jobs' sessions count, but cannot be replaced
		b.eachGroupOf(other, func(g seatGroup) { n += len(b.sharers(nil, g)) })
	})
	b.eachGroupOf(k, func(g seatGroup) {
		list := b.sharers(nil, g)
		n += len(list)
		if y, seat := firstReplaceable(list), b.seatsAt(g)[0]; y.stays < x.stays || y.stays == x.stays && seat < on {
			x, on = y, seat
		}
	})
	return n, x
}

// sessionsExceeded returns the refusal for a principal that has reached the license's limit on total
// sessions. The stays argument is the earliest time at which one of the principal's sessions can be
// replaced.
func (b *Book) sessionsExceeded(pool uint32, who Principal, n int, stays Time) *Refusal {
	until := ""
	if stays < Never {
		until = fmt.Sprintf(" (a crashed session still counts for another %v)", stays.Sub(b.Now()).Round(time.Second))
	}
	return refuse(SessionsExceeded, "feature %s: %s already has %s, the most that the license allows; close one%s",
		b.pools.At(pool).Feature, nameOf(who), countText(n, "session"), until)
}

// evictSharer removes a lease from a shared seat that another session is joining. For a suite, it removes the
// session's leases of all components.
func (b *Book) evictSharer(slot uint32) {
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

// replaceLease handles a lease whose place on a shared seat another session has taken. A lingering
// lease is released. A silent holder may keep working until its grace period ends, so its lease keeps
// the seat in use until then. A group of seats keeps only one replaced lease, which gets the largest
// count and the latest end of all replaced leases.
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

// replaced reports whether another session has replaced the lease on its shared seat.
func (b *Book) replaced(slot uint32) bool {
	p := b.pinAt(slot)
	return p != nil && p.Kind == PinReplaced
}

// shareKey holds a pool and the fields of a principal that the pool's ShareRule compares. Sessions with equal
// keys can share seats.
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

// shares reports whether a principal can share seats under a mask. Every field in the mask must be set, because
// otherwise unrelated anonymous users would share a seat. Windows and batch jobs have no display, so the host
// is used instead.
func (b *Book) shares(by Mask, p Principal) bool {
	return by != 0 &&
		(by&MaskUser == 0 || p.User != "") && (by&MaskHost == 0 || p.Host != "") &&
		(by&MaskDisplay == 0 || p.Display != "" || p.Host != "" && b.corrects(displayDefaultsToHost)) &&
		(by&MaskVendor == 0 || p.VendorDefined != "")
}
