package lease

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"slices"
)

// Every seat of a listed checkout is counted by one lease. If the checkout belongs to a job that has a lease here, that
// lease counts it. Otherwise the ledger creates a lease, which uses the job's booking if there is one.

// The leases that the ledger creates for listed checkouts. They last until a report no longer lists the checkout.
const (
	// PinExternal marks the lease of a checkout that was made directly on the third-party server. Its end time is
	// unknown, so waiting requests do not keep other seats idle for it.
	PinExternal PinKind = 70
	// PinExternalJob marks the lease of a booked job. It also ends when the booking is cancelled.
	PinExternalJob PinKind = 71
)

func (p *Pin) external() bool { return p != nil && (p.Kind == PinExternal || p.Kind == PinExternalJob) }

func (t *tables) isExternal(lease leaseSlot) bool { return t.pinAt(lease).external() }

// addCheckouts stores the new checkouts of an update and returns their slots.
func (ld *Ledger) addCheckouts(k mirrorKey, changes []ExternalChange) (slots []externalCheckoutSlot) {
	for i := range changes {
		pool := ld.external.pools[k][changes[i].ExternalKey]
		for _, c := range changes[i].Begun {
			if ld.external.checkouts[pool][c.ID] == 0 {
				slots = append(slots, ld.external.checkoutSlots.Take())
				ld.setExternalCheckout(slots[len(slots)-1], &ExternalCheckoutRecord{Pool: uint32(pool), ExternalCheckout: c})
			}
		}
	}
	return slots
}

func (ld *Ledger) checkoutsIn(pool externalPoolSlot) []externalCheckoutSlot {
	return ld.mirrorOrder.checkouts(ld, maps.Values(ld.external.checkouts[pool]))
}

// mirrorOrder decides in which order a mirror's checkouts, leases and pools are processed.
type mirrorOrder interface {
	checkouts(ld *Ledger, checkouts iter.Seq[externalCheckoutSlot]) []externalCheckoutSlot
	leases(ld *Ledger, leases iter.Seq[leaseSlot]) []leaseSlot
	sortRemovals(changes []ExternalChange)
}

// identityOrder sorts by keys and IDs, because slots would depend on other tenants.
type identityOrder struct{}

// checkouts orders the checkouts of a tenant by pool and ID.
func (identityOrder) checkouts(ld *Ledger, checkouts iter.Seq[externalCheckoutSlot]) []externalCheckoutSlot {
	return slices.SortedFunc(checkouts, func(x, y externalCheckoutSlot) int {
		a, b := ld.externalCheckoutAt(x), ld.externalCheckoutAt(y)
		if a.Pool == b.Pool {
			return cmp.Compare(a.ID, b.ID)
		}
		p, q := ld.externalPoolAt(a.pool()), ld.externalPoolAt(b.pool())
		return cmp.Or(cmp.Compare(p.Mirror, q.Mirror), p.ExternalKey.Compare(q.ExternalKey))
	})
}

// leases orders leases from oldest to newest.
func (identityOrder) leases(ld *Ledger, leases iter.Seq[leaseSlot]) []leaseSlot {
	return slices.SortedFunc(leases, func(x, y leaseSlot) int { return cmp.Compare(ld.leases.At(x).id(x), ld.leases.At(y).id(y)) })
}

func (identityOrder) sortRemovals(changes []ExternalChange) {
	slices.SortFunc(changes, func(a, b ExternalChange) int { return a.Compare(b.ExternalKey) })
}

// endCheckouts removes the checkouts that a change ends.
func (ld *Ledger) endCheckouts(pool externalPoolSlot, c *ExternalChange) {
	end := func(slot externalCheckoutSlot) {
		ld.endLeasesOf(slot)
		ld.setExternalCheckout(slot, nil)
	}
	for _, id := range c.Ended {
		if slot := ld.external.checkouts[pool][id]; slot != 0 {
			end(slot)
		}
	}
	if c.Presence == PoolRemoved {
		for _, slot := range ld.checkoutsIn(pool) {
			end(slot)
		}
	}
}

// loosenCheckouts detaches the checkouts of an external pool from their leases, so that the next report counts them again.
func (ld *Ledger) loosenCheckouts(pool externalPoolSlot) {
	for _, slot := range ld.checkoutsIn(pool) {
		ld.endLeasesOf(slot)
		ld.setExternalCheckout(slot, &ExternalCheckoutRecord{Pool: uint32(pool), ExternalCheckout: ld.externalCheckoutAt(slot).ExternalCheckout})
	}
}

// endLeasesOf ends the leases that were created for a checkout.
func (ld *Ledger) endLeasesOf(checkout externalCheckoutSlot) {
	for _, part := range ld.externalCheckoutAt(checkout).Parts {
		if ld.isExternal(part.lease()) {
			ld.endExternalLease(part.lease())
		}
	}
}

func (ld *Ledger) endExternalLease(slot leaseSlot) {
	session := ld.leases.At(slot).Session
	ld.release(slot, ReleasedNormal)
	ld.forgetSession(session)
}

// endJobLeases ends the leases that were created for a booked job, so that the next job need not wait for a report.
func (ld *Ledger) endJobLeases(booking uint64) {
	for _, slot := range ld.mirrorOrder.leases(ld, maps.Keys(ld.external.jobLeases[booking])) {
		ld.endExternalLease(slot)
	}
}

// detachCheckouts runs before a lease ends. The job has most likely released its seats on the third-party server too, so
// they count as free until a later report says otherwise.
func (ld *Ledger) detachCheckouts(lease leaseSlot) {
	for _, slot := range slices.Clone(ld.external.checkoutsOf[lease]) {
		h := *ld.externalCheckoutAt(slot)
		h.Parts = slices.DeleteFunc(slices.Clone(h.Parts), func(part CheckoutPart) bool { return part.lease() == lease })
		h.Loosened = ld.Now()
		ld.setExternalCheckout(slot, &h)
	}
}

// countCheckouts finds or creates the leases for new checkouts. After a complete report, it does the same for checkouts
// that have outlived their job's lease. New checkouts come first, because they are more likely to belong to a new job.
func (ld *Ledger) countCheckouts(index uint64, m *MirrorRecord, checkouts []externalCheckoutSlot, complete bool) {
	if complete {
		isNew := map[externalCheckoutSlot]bool{}
		for _, slot := range checkouts {
			isNew[slot] = true
		}
		for _, slot := range ld.mirrorOrder.checkouts(ld, maps.Keys(ld.external.loose[m.key()])) {
			if h := ld.externalCheckoutAt(slot); !isNew[slot] && h.Loosened <= max(0, m.Reported.At) && ld.externalPoolAt(h.pool()).Listed {
				checkouts = append(checkouts, slot)
			}
		}
	}
	checkouts = slices.DeleteFunc(checkouts, func(slot externalCheckoutSlot) bool {
		return ld.groupOfRecord(ld.externalCheckoutAt(slot).pool()) == nil
	})
	jobs := ld.findJobs(m, checkouts)
	// A job that names its user and host is matched before one that leaves them open.
	for _, form := range [...]struct{ user, host bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		for _, slot := range checkouts {
			if h := ld.externalCheckoutAt(slot); len(jobs.open) > 0 && h.Host != "" && h.loose() > 0 {
				for _, who := range h.readings() {
					name := ld.jobNameOf(who, m.AnyHost)
					if !form.user {
						name.user = ""
					}
					if !form.host {
						name.host = ""
					}
					ld.matchJobs(index, m, slot, who, name, jobs)
				}
			}
		}
	}
	checkouts = append(checkouts, ld.jobMatcher.correctJobs(ld, m, checkouts, jobs)...)
	for _, slot := range checkouts {
		if h := ld.externalCheckoutAt(slot); h.loose() > 0 {
			who := h.readings()[0]
			who.Project = MirrorProjectPrefix + m.Name
			ld.addExternalLease(index, m, slot, who, plan{pool: ld.poolForCheckout(h), item: Item{Count: h.loose()}})
		}
	}
}

// partOf returns the index of the part that a lease counts, or -1.
func (h *ExternalCheckoutRecord) partOf(lease leaseSlot) int {
	return slices.IndexFunc(h.Parts, func(part CheckoutPart) bool { return part.lease() == lease })
}

// attachCheckout lets a lease count more seats of a checkout, or fewer if the number is negative.
func (ld *Ledger) attachCheckout(checkout externalCheckoutSlot, lease leaseSlot, seats int) {
	h := *ld.externalCheckoutAt(checkout)
	if at := h.partOf(lease); at >= 0 {
		h.Parts = slices.Clone(h.Parts)
		h.Parts[at].Seats += seats
		h.Parts = slices.DeleteFunc(h.Parts, func(part CheckoutPart) bool { return part.Seats == 0 })
	} else {
		h.Parts = append(slices.Clip(h.Parts), CheckoutPart{uint32(lease), seats})
	}
	ld.setExternalCheckout(checkout, &h)
}

// addExternalLease creates a lease for seats of a listed checkout. The third-party server has already granted them, so
// they are not subject to admit, but they count toward the pool, its caps and its reservations like any other lease.
func (ld *Ledger) addExternalLease(index uint64, m *MirrorRecord, checkout externalCheckoutSlot, who Principal, p plan) {
	var id SessionID
	for n := 0; id.IsZero() || ld.findSession(id) != 0; n++ {
		sum := sha256.Sum256(fmt.Appendf(nil, "external checkout %d %d", ld.Grants, n))
		copy(id[:], sum[:])
	}
	session := ld.addSession(SessionRecord{
		ID:          id,
		Tenant:      m.Tenant,
		Principal:   who,
		InstanceID:  MirrorProjectPrefix + m.Name,
		Incarnation: 1,
		Ephemeral:   true,
		Closed:      true,
	})
	p.item.Feature = ld.pools.At(p.pool).Feature
	p.item.Version = ld.externalCheckoutAt(checkout).Version
	p.alone = true
	lease := ld.grant(index, session, ld.match(m.Tenant, who), &p, 0)
	pin := Pin{Kind: PinExternal, End: Never}
	if p.booked.Seats > 0 {
		pin.Kind = PinExternalJob
	}
	ld.pin(lease, pin)
	ld.attachCheckout(checkout, lease, p.item.Count)
}

// poolForCheckout chooses the pool that counts a checkout. Among the pools of an installed license, it prefers those
// that continue the pool that the report names. It then prefers the reported version, and then the lowest one that covers
// the requested version and has room.
func (ld *Ledger) poolForCheckout(h *ExternalCheckoutRecord) poolSlot {
	reported := ld.externalPoolAt(h.pool()).ownKey()
	version := cmp.Or(h.PoolVersion, reported.Version)
	reported.Version = version
	unrelated := func(i poolSlot) int {
		p := ld.pools.At(i)
		reported.Variant = p.Variant // a report does not name the variant
		if ld.applies(seatsFollowTheirFamily) && ld.poolIndex.valid(i) && p.Continues(&reported) {
			return 0
		}
		return 1
	}
	rank := func(i poolSlot) int {
		switch p := ld.pools.At(i); {
		case !ld.poolIndex.valid(i):
			return 4
		case version != "" && CompareVersions(p.Version, version) == 0:
			return 0
		case !p.covers(h.Version):
			return 3
		case ld.freeSeats(i) < h.loose():
			return 2
		}
		return 1
	}
	return slices.MinFunc(ld.groupOfRecord(h.pool()).pools, func(x, y poolSlot) int {
		return cmp.Or(cmp.Compare(unrelated(x), unrelated(y)), cmp.Compare(rank(x), rank(y)))
	})
}

// refuseExternalKill explains that only the third-party server can reclaim the seats of a listed checkout.
func (ld *Ledger) refuseExternalKill(lease leaseSlot) *Refusal {
	p := ld.externalPoolAt(ld.externalCheckoutAt(ld.external.checkoutsOf[lease][0]).pool())
	return refuse(Invalid, "no lease was killed, because lease %d is a checkout on %s; remove it there with that server's own lmremove or rlmremove",
		ld.leases.At(lease).id(lease), serverText(p.source()))
}

func serverText(s ExternalSource) string {
	if s.Server == "" {
		return "the third-party server of mirror " + s.Mirror
	}
	return "the third-party server " + s.Server
}
