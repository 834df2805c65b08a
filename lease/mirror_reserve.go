package lease

import (
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// This file decides which free seats of a mirrored pool jobs may not take: all of them while the report is stale, and
// otherwise the headroom and the seats that the third-party server has reserved or owes to its own queue.

// mirrorGroup links external pools to the pools that count their seats. Usually it has one of each. If an installed
// license describes a feature's seats, the group has all of the license's pools and all external pools of the feature.
type mirrorGroup struct {
	pools   []poolSlot
	records []externalPoolSlot
	// conflict is true if an installed license also provides the feature, but does not describe these seats. A program
	// can use only one of the two servers, so the mirrored seats are not granted.
	conflict bool
	// withheld is how many free seats no job may take.
	withheld     int
	reservations []ExternalReservation
	// A report shows only the unused part of a reservation, so jobs that it does not reflect must be allowed for. pending
	// counts the seats of jobs that it does not list yet, by the reservations that they can fill. returned counts, for
	// each reservation, the seats of jobs that it still lists although they have ended.
	pending  map[class]int
	returned []int
}

// groupOfRecord returns the group of an external pool, or nil if no pool counts its seats.
func (ld *Ledger) groupOfRecord(slot externalPoolSlot) *mirrorGroup {
	p := ld.externalPoolAt(slot)
	if !p.Licensed {
		return ld.mirroredIn(ld.findPool(p.ownKey()))
	}
	for _, i := range ld.installedPools(p.feature()) {
		return ld.mirroredIn(i)
	}
	return nil
}

func (ld *Ledger) groupMirrored(tenant string) {
	for _, i := range ld.poolsOf(tenant) {
		ld.poolIndex.setMirrored(i, nil)
	}
	if ld.external.use[tenant].pools > 0 {
		ld.groupMirroredPools(tenant, ld.poolsOf(tenant))
	}
}

// groupMirroredPools rebuilds the groups and counters of some features. The list must have all of their pools.
func (ld *Ledger) groupMirroredPools(tenant string, pools []poolSlot) {
	booked := map[poolSlot]bool{}
	for _, i := range pools {
		ld.poolIndex.setMirrored(i, nil)
	}
	for _, i := range pools {
		if k := ld.pools.At(i).feature(); ld.poolIndex.ofFeature(k)[0] == i {
			for _, g := range ld.newGroups(k) {
				ld.countGroup(g, booked)
			}
		}
	}
	if len(booked) == 0 {
		return
	}
	for slot := range ld.booking.all(tenant) { // the order does not affect the sums
		r := ld.bookingAt(slot)
		for _, l := range r.Lines {
			if booked[l.pool()] {
				ld.countPending(l.pool(), r.booker(), l.Item.Count-l.Used)
			}
		}
	}
}

func (ld *Ledger) newGroups(k featureKey) (groups []*mirrorGroup) {
	licensed := &mirrorGroup{}
	native := func(i poolSlot) bool {
		return !ld.pools.At(i).mirrored() && !ld.pools.At(i).Suite && ld.poolIndex.valid(i)
	}
	for _, slot := range ld.external.ofFeature[k] {
		if p := ld.externalPoolAt(slot); p.Licensed {
			licensed.records = append(licensed.records, slot)
		} else if pool := ld.findPool(p.ownKey()); pool != 0 && p.hasOwnPool() {
			groups = append(groups, &mirrorGroup{
				pools:    []poolSlot{pool},
				records:  []externalPoolSlot{slot},
				conflict: slices.ContainsFunc(ld.poolIndex.ofFeature(k), native),
			})
		}
	}
	if len(licensed.records) > 0 {
		licensed.pools = ld.installedPools(k)
		if len(licensed.pools) > 0 {
			groups = append(groups, licensed)
		}
	}
	return groups
}

// countGroup fills in a new group, except for its bookings. It notes the pools whose bookings must be counted.
func (ld *Ledger) countGroup(g *mirrorGroup, booked map[poolSlot]bool) {
	surplus := 0
	known := true // the seats that an installed license has beyond those of the server
	for _, i := range g.pools {
		ld.poolIndex.setMirrored(i, g)
		surplus += ld.seatsOf(i)
	}
	for _, slot := range g.records {
		p := ld.externalPoolAt(slot)
		surplus -= p.Total
		known = known && p.Total != UnknownTotal
		g.withheld += p.Headroom
		for _, w := range p.Queue {
			g.withheld += w.Count
		}
		for _, r := range p.Reservations {
			if len(g.reservations) < MaxReservations {
				g.reservations = append(g.reservations, r)
			} else {
				g.withheld += r.Seats
			}
		}
	}
	if known {
		g.withheld += max(0, surplus)
	}
	if len(g.reservations) == 0 {
		return
	}
	g.pending = map[class]int{}
	g.returned = make([]int, len(g.reservations))
	for _, i := range g.pools {
		for slot := range ld.leaseIndex.inPool(i) {
			l := ld.leases.At(slot)
			ld.countPending(i, ld.holderOf(slot), int(l.Count)-ld.external.confirmed[slot])
		}
		if ld.booking.booked(i) > 0 {
			booked[i] = true
		}
	}
	for _, slot := range g.records {
		for _, checkout := range ld.external.checkouts[slot] {
			ld.countReturned(g, ld.externalCheckoutAt(checkout), 1)
		}
	}
}

// reservationsOwnedBy returns the reservations of a group that a client owns. The tenant's policy defines the groups.
func (ld *Ledger) reservationsOwnedBy(g *mirrorGroup, who Principal) (c class) {
	tenant := ld.pools.At(g.pools[0]).Tenant
	var client matched // matching is slow, so it is done only if a group owns a reservation
	for n, r := range g.reservations {
		var owns bool
		switch r.For.Type {
		case SubjectUser:
			owns = glob(ld.jobNameOf(Principal{User: r.For.Name}, true).user, ld.jobNameOf(who, true).user)
			if who.guest && ld.applies(namesHaveOneRule) {
				owns = glob(names.Fold(r.For.Name), names.Fold(who.User))
			}
		case SubjectHost:
			byName := who.Host != "" && glob(ld.jobNameOf(Principal{Host: r.For.Name}, false).host, ld.jobNameOf(who, false).host)
			owns = byName || who.IP != "" && glob(r.For.Name, who.IP)
		case SubjectDisplay:
			owns = who.Display == r.For.Name
		case SubjectInternet:
			owns = who.IP != "" && glob(r.For.Name, who.IP)
		case SubjectProject:
			owns = ld.sameName(SubjectProject, who.Project, r.For.Name)
		case SubjectGroup, SubjectHostGroup:
			if client.is == nil {
				client = ld.match(tenant, who)
			}
			owns = ld.inGroup(tenant, client, r.For)
		}
		if owns {
			c.add(n)
		}
	}
	return c
}

func (ld *Ledger) countPending(pool poolSlot, who Principal, seats int) {
	g := ld.mirroredIn(pool)
	if g == nil || g.pending == nil || seats == 0 {
		return
	}
	if c := ld.reservationsOwnedBy(g, who); !c.empty() {
		g.pending[c] += seats
		if g.pending[c] == 0 {
			delete(g.pending, c)
		}
	}
}

func (ld *Ledger) countReturned(g *mirrorGroup, h *ExternalCheckoutRecord, sign int) {
	if g == nil || g.returned == nil || h.loose() == 0 {
		return
	}
	c := ld.reservationsOwnedBy(g, Principal{User: h.User, Host: h.Host, Display: h.Display})
	for n := range c.each {
		g.returned[n] += sign * h.loose()
		return
	}
}

// postMirrored counts seats that a job has gained (positive) or given up (negative) toward the reservations of the
// third-party server.
func (ld *Ledger) postMirrored(pool poolSlot, who Principal, seats int) {
	g := ld.mirroredIn(pool)
	if g == nil {
		return
	}
	ld.countPending(pool, who, seats)
	if g.pending != nil || len(g.pools) > 1 {
		for _, i := range g.pools {
			ld.markForService(i)
		}
	}
}

// postExternalCheckout adds a listed checkout to the counters (sign 1), or subtracts it (sign -1).
func (ld *Ledger) postExternalCheckout(h *ExternalCheckoutRecord, sign int) {
	for _, part := range h.Parts {
		ld.postMirrored(ld.poolAt(part.lease()), ld.holderOf(part.lease()), -sign*part.Seats)
	}
	if g := ld.groupOfRecord(h.pool()); g != nil && g.returned != nil {
		ld.countReturned(g, h, sign)
		for _, i := range g.pools {
			ld.markForService(i)
		}
	}
}

// unusedExternal returns the unused seats of each external reservation, given the seats that the report does not list
// yet. If the policy has the same reservation, the seats that it keeps are not kept a second time. A reservation with
// an unknown owner is assumed to be one of the policy's.
func (ld *Ledger) unusedExternal(g *mirrorGroup, pending map[class]int) []int {
	want := slices.Clone(g.returned)
	for n, r := range g.reservations {
		want[n] += r.Seats
	}
	unused := fill(want, pending)
	x := ld.rulesOf(g.pools[0])
	if x == nil || x.shortfall() == 0 {
		return unused
	}
	kept := x.unfilledReservations()
	for _, unknown := range [...]bool{false, true} {
		for n, r := range g.reservations {
			for i := range kept {
				own := &kept[i]
				same := own.For.Matches(r.For)
				if !ld.applies(namesHaveOneRule) {
					same = own.For.Type == r.For.Type && strings.EqualFold(own.For.Name, r.For.Name)
				}
				if unknown {
					same = r.For.Type == Everybody
				}
				if same {
					both := min(unused[n], own.Seats)
					unused[n] -= both
					own.Seats -= both
				}
			}
		}
	}
	return unused
}

func sum(list []int) (n int) {
	for _, x := range list {
		n += x
	}
	return n
}

// grantsNothing reports whether a group grants no seats at all.
func (ld *Ledger) grantsNothing(g *mirrorGroup) bool { return g.conflict || ld.staleRecord(g) != nil }

func (ld *Ledger) staleRecord(g *mirrorGroup) *ExternalPoolRecord {
	for _, slot := range g.records {
		if p := ld.externalPoolAt(slot); ld.stale(p) {
			return p
		}
	}
	return nil
}

// keptByMirror returns how many free, unbooked seats of a pool are kept from jobs in general. If an installed license
// has several pools, the seats are kept in the lowest version.
func (ld *Ledger) keptByMirror(pool poolSlot) int {
	g := ld.mirroredIn(pool)
	if g == nil {
		return 0
	}
	if ld.grantsNothing(g) {
		return ld.unbooked(pool)
	}
	kept := g.withheld
	if g.pending != nil {
		kept += sum(ld.unusedExternal(g, g.pending))
	}
	for _, i := range g.pools[:slices.Index(g.pools, pool)] {
		kept -= ld.unbooked(i)
	}
	return min(max(0, kept), ld.unbooked(pool))
}

// ownExternal returns how many of n kept seats of a pool the third-party server has reserved for a client.
func (ld *Ledger) ownExternal(pool poolSlot, who Principal, n int) int {
	g := ld.mirroredIn(pool)
	if n == 0 || g.pending == nil || ld.grantsNothing(g) {
		return 0
	}
	c := ld.reservationsOwnedBy(g, who)
	if c.empty() {
		return 0
	}
	more := maps.Clone(g.pending)
	more[c] += n
	return sum(ld.unusedExternal(g, g.pending)) - sum(ld.unusedExternal(g, more))
}

// mostMirrored returns the most seats that a client could get from a pool's group by a deadline.
func (ld *Ledger) mostMirrored(g *mirrorGroup, who Principal, by deadline) int {
	most := -g.withheld
	own := ld.reservationsOwnedBy(g, who)
	for _, i := range g.pools {
		most += ld.seatsBy(i, by)
	}
	reserved := 0
	for n, r := range g.reservations {
		if own.has(n) {
			reserved += r.Seats
		} else if r.For.Type != Everybody {
			most -= r.Seats
		}
	}
	return max(most, reserved)
}

// refuseStale returns a refusal if all of the pools are closed because their reports are stale.
func (ld *Ledger) refuseStale(pools []poolSlot) *Refusal {
	var p *ExternalPoolRecord
	for _, i := range pools {
		g := ld.mirroredIn(i)
		if g == nil || ld.staleRecord(g) == nil {
			return nil
		}
		p = ld.staleRecord(g)
	}
	if p == nil {
		return nil
	}
	r := refuse(NoSeats, "feature %s: no seats are granted, because mirror %s"+staleMirrorPhrase+"from %s; try again later", p.Feature, p.Mirror, serverText(p.source()))
	r.Detail = DetailStaleMirror
	return r
}

// headroomOf returns how many of a pool's seats no job can ever get. It is 0 if the pool has a reservation, whose owner
// is exempt from the headroom, or if the headroom can be kept in another pool.
func (ld *Ledger) headroomOf(pool poolSlot) (seats int) {
	if g := ld.mirroredIn(pool); g != nil && len(g.pools) == 1 && len(g.reservations) == 0 {
		for _, slot := range g.records {
			seats += ld.externalPoolAt(slot).Headroom
		}
	}
	return min(seats, max(0, ld.seatsOf(pool)-1))
}

// refuseMirrored explains why a request cannot have the seats that a mirror keeps free.
func (ld *Ledger) refuseMirrored(pool poolSlot) *Refusal {
	g := ld.mirroredIn(pool)
	feature := ld.pools.At(pool).Feature
	if ld.grantsNothing(g) {
		return nil
	}
	server := serverText(ld.externalPoolAt(g.records[0]).source())
	if len(ld.externalReservations(g)) > 0 {
		return refuse(ReservedForOthers, "feature %s: %s has reserved free seats for others; try again later", feature, server)
	}
	return refuse(ReservedForOthers, "feature %s: too few seats are available, because %d must stay free for direct users of %s; try again later", feature, g.withheld, server)
}

// externalReservations lists the reservations of the third-party server that keep seats beyond those of the policy.
func (ld *Ledger) externalReservations(g *mirrorGroup) (list []ExternalReservation) {
	for n, seats := range ld.unusedExternal(g, g.pending) {
		if seats > 0 {
			list = append(list, ExternalReservation{g.reservations[n].For, seats})
		}
	}
	return list
}
