package lease

import (
	"fmt"
	"slices"
	"time"
)

// Sessions can share a seat if they match in the fields that the license names, such as user and host. The values of
// these fields form the session's share key. The license also limits how many sessions share one seat.
//
// The sessions that share the same seats form a share group. Among the groups that are not full, a new session joins
// the one with the most seats. If all groups are full, the new session replaces a session whose TTL has passed,
// starting with the one that expired first. If no session can be replaced, the new session takes another seat. Ties go
// to the lowest seat number, so that all replicas choose the same group.
//
// Sessions share either the seats of one feature (a charge) or the seats of a whole suite (a draw). A seatGroup can
// refer to either.

// Mask selects the client details, such as user and host, that must be equal for two leases to share seats. The zero
// Mask disables sharing.
type Mask uint8

// The bits of a Mask correspond to the letters in FlexNet's DUP_GROUP=UHDV.
const (
	MaskUser Mask = 1 << iota
	MaskHost
	MaskDisplay
	MaskVendor
)

// ShareRule lets several sessions share a seat if they match in certain details, such as user and host. The By field
// selects those details.
type ShareRule struct {
	By Mask
	// MaxSessions is how many sessions can share one seat, from 1 to MaxShareSessions. When a seat is full, the next
	// session takes another seat.
	MaxSessions int
	// Total limits how many sessions one user can have across all seats. Sessions belong to the same user if they
	// match in the fields that By selects. The limit ranges from MaxSessions to MaxShareTotal, and 0 means no limit.
	Total int
}

// Limits of a ShareRule.
const (
	// MaxShareSessions bounds the work that a command does for one shared seat.
	MaxShareSessions = 8
	// MaxShareTotal bounds the number of sessions that a checkout must count.
	MaxShareTotal = 1000
)

// DefaultShareRule applies when a license specifies no share rule. It lets four sessions of one user on one
// host share a seat.
var DefaultShareRule = ShareRule{By: MaskUser | MaskHost, MaxSessions: 4}

// seatGroup identifies the charge or draw that holds a seat. The value is its slot, with the drawMark bit set for a
// draw. SeatRecord.Group uses the same encoding.
type seatGroup uint32

func groupOfDraw(slot drawSlot) seatGroup { return seatGroup(slot | drawMark) }

// charge returns the slot of the charge that g refers to. It is valid only if g.draw() is 0.
func (g seatGroup) charge() chargeSlot { return chargeSlot(g) }

// draw returns the slot of the draw that g refers to, or 0 if g refers to a charge.
func (g seatGroup) draw() drawSlot {
	if g&drawMark == 0 {
		return 0
	}
	return drawSlot(g &^ drawMark)
}

// groupOf returns the share group of a lease. For a suite component, the group is the one that shares the suite's
// seats. For any other feature, the group is the one that shares the lease's seats.
func (ld *Ledger) groupOf(lease leaseSlot) seatGroup {
	charge := ld.leases.At(lease).Charge
	if ld.pools.At(ld.charges.At(charge).Pool).Draw.Suite {
		return groupOfDraw(ld.drawOf(charge))
	}
	return seatGroup(charge)
}

// groupOn returns the group that holds a seat of a pool, or 0 if the seat is free.
func (ld *Ledger) groupOn(pool poolSlot, seat uint32) seatGroup {
	if s := ld.pools.At(pool).Seats.At(seat); s != nil {
		return seatGroup(s.group())
	}
	return 0
}

func (ld *Ledger) seatsAt(g seatGroup) []uint32 {
	if slot := g.draw(); slot != 0 {
		return ld.draws.At(slot).Seats
	}
	return ld.seats(g.charge())
}

// sharer is a session on a shared seat, together with one of its leases on that seat.
type sharer struct {
	session sessionSlot
	lease   leaseSlot
	// The "stays" field is the earliest time when another session may replace this one. A borrowed lease is never
	// replaced.
	stays Time
}

// sharers appends the sessions of a share group to the given list. Leases that another session has replaced are left
// out. On an ordinary seat, every other lease counts as one session. On a suite seat, a session counts once however
// many components it uses, and lingering leases do not count.
func (ld *Ledger) sharers(list []sharer, g seatGroup) []sharer {
	slot := g.draw()
	if slot == 0 {
		for _, m := range ld.members(g.charge()) {
			if !ld.replaced(m) {
				list = append(list, sharer{ld.leases.At(m).Session, m, ld.replaceableFrom(m)})
			}
		}
		return list
	}
	for _, charge := range ld.draws.At(slot).Charges {
		for _, m := range ld.members(charge) {
			if ld.replaced(m) || ld.lingers(m) {
				continue
			}
			x := sharer{ld.leases.At(m).Session, m, ld.replaceableFrom(m)}
			if i := slices.IndexFunc(list, func(y sharer) bool { return y.session == x.session }); i < 0 {
				list = append(list, x)
			} else {
				list[i].stays = max(list[i].stays, x.stays)
			}
		}
	}
	return list
}

// replaceableFrom returns the earliest time when another session may replace a lease on a shared seat. A lingering
// lease can be replaced immediately, and an ordinary lease can be replaced once its TTL has passed. Other leases, such
// as borrowed ones, can never be replaced.
func (ld *Ledger) replaceableFrom(slot leaseSlot) Time {
	switch p := ld.pinAt(slot); {
	case p == nil:
		return ld.deadlineOf(slot)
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

// openFrom returns the earliest time when another session can join a share group, and the lease that the session would
// replace. If the group is not full, the returned time is the negated number of seats, so that larger groups sort
// first.
func (ld *Ledger) openFrom(pool poolSlot, g seatGroup) (from Time, replaces leaseSlot) {
	var some [maxMembers]sharer
	list := ld.sharers(some[:0], g)
	switch most := ld.pools.At(pool).Share.MaxSessions; {
	case ld.isExcess(g) && len(ld.seatsAt(g)) > 1 && len(list) < most:
		return 0, 0 // the license may cover some of the seats, but other groups come first
	case ld.isExcess(g):
		return Never, 0
	case len(list) < most && ld.mayNotBeReusable(g):
		return 0, 0
	case len(list) < most:
		return Time(-len(ld.seatsAt(g))), 0
	case len(list) > most: // a restore can add borrowed leases beyond the limit
		return Never, 0
	}
	x := firstReplaceable(list)
	return x.stays, x.lease
}

// opening describes how a new session can join a shared seat.
type opening struct {
	group    seatGroup // the group to join, or 0 if the session needs a separate seat
	replaces leaseSlot // a lease of the session that the new session replaces, or 0
}

// findOpening finds a shared seat that a new session can join. It returns a refusal if the user already has as many
// sessions as the license allows.
func (ld *Ledger) findOpening(k shareKey, who Principal) (opening, *Refusal) {
	if total := ld.pools.At(k.pool).Share.Total; total > 0 {
		n, x := ld.countSharers(k, who)
		n += ld.sessionsInOtherPools(k.pool, who)
		if n >= total {
			if x.stays > ld.Now() {
				return opening{}, ld.sessionsExceeded(k.pool, who, n, x.stays)
			}
			return opening{ld.groupOf(x.lease), x.lease}, nil
		}
	}
	g := ld.firstOpen(k)
	if g != 0 && !ld.mayJoin(g, who) {
		g = ld.firstOpenTo(k, who)
	}
	if g != 0 {
		if from, replaces := ld.openFrom(k.pool, g); from <= ld.Now() {
			return opening{g, replaces}, nil
		}
	}
	return opening{}, nil
}

// countSharers counts the sessions of a user that have the given share key, on all seats. It also returns the session that can
// be replaced first.
func (ld *Ledger) countSharers(k shareKey, who Principal) (n int, x sharer) {
	x.stays = Never
	on := uint32(0)                           // the first seat of x
	ld.eachOtherJob(k, func(other shareKey) { // other jobs' sessions count, but cannot be replaced
		ld.eachGroupOpenTo(other, who, func(g seatGroup) { n += len(ld.sharers(nil, g)) })
	})
	ld.eachGroupOpenTo(k, who, func(g seatGroup) {
		list := ld.sharers(nil, g)
		n += len(list)
		if y, seat := firstReplaceable(list), ld.seatsAt(g)[0]; y.stays < x.stays || y.stays == x.stays && seat < on {
			x = y
			on = seat
		}
	})
	return n, x
}

// sessionsInOtherPools counts a user's sessions in the other pools of a pool's family.
func (ld *Ledger) sessionsInOtherPools(pool poolSlot, who Principal) (n int) {
	if !ld.poolIndex.hasSiblings(pool) || !ld.applies(sessionsCountAcrossPools) {
		return 0
	}
	for _, i := range ld.familyOf(pool) {
		if by := ld.pools.At(i).Share.By; i != pool && ld.shares(by, who) {
			more, _ := ld.countSharers(ld.shareKeyOf(i, by, who), who)
			n += more
		}
	}
	return n
}

// sessionsExceeded returns the refusal for a user who already has as many sessions as the license allows. The last
// argument is the earliest time when one of the user's sessions can be replaced.
func (ld *Ledger) sessionsExceeded(pool poolSlot, who Principal, n int, stays Time) *Refusal {
	if ld.lacksPlace(pool, who) { // closing a session would not help
		return refuse(NotIncluded, "%s", ld.noPlaceText(pool, who))
	}
	until := ""
	if stays < Never {
		until = fmt.Sprintf(" (a crashed session still counts for another %v)", stays.Sub(ld.Now()).Round(time.Second))
	}
	return refuse(SessionsExceeded, "feature %s: %s already has %s, the most that the license allows; close one%s",
		ld.pools.At(pool).Feature, nameOf(who), Plural(n, "session"), until)
}

// evictSharer removes a lease from a shared seat to make room for another session. On a suite seat, it removes the
// evicted session's leases for all components of the suite.
func (ld *Ledger) evictSharer(slot leaseSlot) {
	g := ld.groupOf(slot)
	if g.draw() == 0 {
		ld.replaceLease(slot)
		return
	}
	var all []leaseSlot
	ld.eachLeaseOf(ld.sessions.At(ld.leases.At(slot).Session), func(m leaseSlot, _ *leaseRow) {
		if ld.groupOf(m) == g && ld.pinAt(m) == nil {
			all = append(all, m)
		}
	})
	for _, m := range all {
		ld.replaceLease(m)
	}
}

// replaceLease handles a lease that has lost its shared seat to another session. A lingering lease is released. A
// holder that stopped sending heartbeats may keep working until its grace period ends, so its lease keeps the seat in
// use until then. If several leases in one charge have been replaced, only the one with the most seats is kept. The
// kept lease lasts until the latest of their end times.
func (ld *Ledger) replaceLease(slot leaseSlot) {
	if ld.lingers(slot) {
		ld.release(slot, ld.dueReason(slot))
		return
	}
	l := *ld.leases.At(slot)
	end := ld.leaseDue(slot)
	if i := slices.IndexFunc(ld.members(l.Charge), ld.replaced); i >= 0 {
		other := ld.members(l.Charge)[i]
		end = max(end, ld.pinAt(other).End)
		if ld.leases.At(other).Count >= l.Count {
			ld.pin(other, Pin{Kind: PinReplaced, End: end})
			ld.release(slot, ReleasedMissedHeartbeat)
			return
		}
		ld.release(other, ReleasedMissedHeartbeat)
	}
	ld.rememberLost(l.Session, Lost{
		Ref:     Ref{l.id(slot), l.Token},
		Feature: ld.pools.At(ld.charges.At(l.Charge).Pool).Feature,
		Reason:  ReleasedMissedHeartbeat,
	})
	ld.pin(slot, Pin{Kind: PinReplaced, End: end})
}

func (ld *Ledger) replaced(slot leaseSlot) bool {
	p := ld.pinAt(slot)
	return p != nil && p.Kind == PinReplaced
}

// shareKey holds a pool and the client details that decide seat sharing there, such as user and host. Sessions with
// equal keys can share seats, unless they are namesakes (see mayJoin).
type shareKey struct {
	pool                        poolSlot
	user, host, display, vendor string
	// job is the number of the booking that the seats come from, or 0.
	job uint64
}

func (ld *Ledger) shareKeyOf(pool poolSlot, by Mask, p Principal) shareKey {
	p = ld.seatKeyOf(p)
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

// shares reports whether a client has supplied every field that the sharing rule compares. Without this check,
// unrelated anonymous users would share a seat. Windows programs and batch jobs have no display, so their host name is
// used as the display.
func (ld *Ledger) shares(by Mask, p Principal) bool {
	switch {
	case by&MaskUser != 0 && p.User == "", by&MaskHost != 0 && p.Host == "", by&MaskVendor != 0 && p.VendorDefined == "":
		return false
	case by&MaskDisplay != 0 && p.Display == "":
		return p.Host != "" && ld.applies(displayDefaultsToHost)
	}
	return by != 0
}

// planSuiteSharing is like planSharing, but for a component of a suite. If the session shares a suite seat, the
// requested item reuses the component seats that are already checked out under that suite seat.
func (ld *Ledger) planSuiteSharing(p *plan, session sessionSlot, who Principal, earlier []plan) *Refusal {
	for _, payer := range ld.payers(ld.pools.At(p.pool)) {
		x, refusal := ld.findDrawFor(payer, session, who, earlier)
		if refusal != nil {
			return refusal
		}
		if slot := x.group.draw(); slot != 0 {
			leaves := x.replaces
			for i := range earlier {
				if earlier[i].draw.slot == slot {
					leaves = max(leaves, earlier[i].replaces)
				}
			}
			p.charge, p.lingers = ld.chargeOn(slot, p.pool, leaves)
		}
		if ld.covered(x.group.draw(), payer, earlier) > 0 {
			break // this pool pays for the item
		}
	}
	return nil
}

// chargeOn finds component seats that another session can share, among those checked out under the given suite seats.
// The "leaves" argument is a lease whose session is about to be replaced, or 0. That session does not count toward the
// sharing limit. The second result is a lingering lease that must end to make room, or 0.
func (ld *Ledger) chargeOn(draw drawSlot, pool poolSlot, leaves leaseSlot) (charge chargeSlot, lingers leaseSlot) {
	most := ld.pools.At(pool).Share.MaxSessions
	for _, ch := range ld.draws.At(draw).Charges {
		if x := ld.charges.At(ch); x.Pool != pool || !x.Shared {
			continue
		}
		n := 0
		idle := leaseSlot(0)
		for _, m := range ld.members(ch) {
			switch {
			case ld.replaced(m), leaves != 0 && ld.pinAt(m) == nil && ld.leases.At(m).Session == ld.leases.At(leaves).Session:
				continue
			case ld.lingers(m):
				idle = m
			}
			n++
		}
		if n < most {
			return ch, 0
		}
		if idle != 0 && charge == 0 {
			charge = ch
			lingers = idle
		}
	}
	return charge, lingers
}

// findDrawFor finds the suite seats that a session already has or can share. It returns a zero value if the session
// needs new suite seats.
func (ld *Ledger) findDrawFor(pool poolSlot, session sessionSlot, who Principal, earlier []plan) (opening, *Refusal) {
	by := ld.pools.At(pool).Share.By
	if ld.applies(nextSeat) && ld.shares(by, who) {
		if slot := ld.drawHeld(pool, session); slot != 0 {
			return opening{group: groupOfDraw(slot)}, nil
		}
		for i := range earlier {
			if d := &earlier[i].draw; d.pool == pool && d.slot != 0 {
				return opening{group: groupOfDraw(d.slot)}, nil
			} else if d.pool == pool {
				return opening{}, nil // the earlier item takes the suite seat
			}
		}
		x, refusal := ld.findOpening(ld.shareKeyOf(pool, by, who), who)
		return ld.unlessRequeued(x, session, 0), refusal
	}
	slot := ld.findDraw(ld.holderKeyOf(pool, session, who))
	if slot == 0 {
		return opening{}, nil
	}
	x := opening{group: groupOfDraw(slot)}
	if ld.drawFullV1(slot, session) {
		return x, sharedSeatFull
	}
	return x, nil
}

// drawHeld returns the suite seats that a session is using in the given pool, or 0 if there are none.
func (ld *Ledger) drawHeld(pool poolSlot, session sessionSlot) (slot drawSlot) {
	if session == 0 {
		return 0
	}
	ld.eachLeaseOf(ld.sessions.At(session), func(m leaseSlot, l *leaseRow) {
		if d := ld.drawOf(l.Charge); d != 0 && ld.draws.At(d).Pool == pool && !ld.lingers(m) && !ld.replaced(m) && !ld.isRequeued(m) {
			slot = d
		}
	})
	return slot
}

// canShare reports whether a session can share seats that are already in use. For a suite component, it looks at the
// suite's seats.
func (ld *Ledger) canShare(pool poolSlot, session sessionSlot, who Principal) bool {
	p := ld.pools.At(pool)
	suites := []poolSlot{pool}
	switch {
	case p.Draw.Suite:
		suites = ld.payers(p)
	case !p.Suite:
		x, _ := ld.findOpening(ld.shareKeyOf(pool, p.Share.By, who), who)
		return x.group != 0
	}
	return slices.ContainsFunc(suites, func(i poolSlot) bool {
		x, _ := ld.findDrawFor(i, session, who, nil)
		return x.group != 0
	})
}
