package lease

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease/internal/table"
)

// externalIndex holds the data that is derived from the records of mirrors.
type externalIndex struct {
	poolSlots     table.Numbers[externalPoolSlot]
	checkoutSlots table.Numbers[externalCheckoutSlot]
	pools         map[mirrorKey]map[ExternalKey]externalPoolSlot
	ofFeature     map[featureKey][]externalPoolSlot                    // the external pools of each feature, in slot order
	checkouts     map[externalPoolSlot]map[uint64]externalCheckoutSlot // the checkouts of each external pool, by ID
	use           map[string]externalUse                               // by tenant
	// checkoutsOf lists the checkouts that each lease counts, and confirmed is the sum of their seats.
	checkoutsOf map[leaseSlot][]externalCheckoutSlot
	confirmed   map[leaseSlot]int
	loose       map[mirrorKey]map[externalCheckoutSlot]bool // the checkouts with seats that no lease counts
	jobLeases   map[uint64]map[leaseSlot]bool               // by booking number: the leases that were created for the job's checkouts
	// nextStale is the earliest moment at which a report can become stale.
	nextStale Moment
}

// externalUse is what counts toward the limits of a tenant.
type externalUse struct{ pools, checkouts, seats int }

func (x *externalIndex) count(tenant string, more externalUse) {
	u := x.use[tenant]
	if x.use[tenant] = (externalUse{u.pools + more.pools, u.checkouts + more.checkouts, u.seats + more.seats}); x.use[tenant] == (externalUse{}) {
		delete(x.use, tenant)
	}
}

// putIn and dropFrom edit a map of maps, which never contains an empty map.
func putIn[K, L comparable, V any](m map[K]map[L]V, k K, l L, v V) {
	if m[k] == nil {
		m[k] = map[L]V{}
	}
	m[k][l] = v
}

func dropFrom[K, L comparable, V any](m map[K]map[L]V, k K, l L) {
	if delete(m[k], l); len(m[k]) == 0 {
		delete(m, k)
	}
}

// setMember adds a slot to a sorted list in a map, or removes it.
func setMember[K comparable, S table.Slot](m map[K][]S, k K, slot S, member bool) {
	at, _ := slices.BinarySearch(m[k], slot)
	if member {
		m[k] = slices.Insert(m[k], at, slot)
	} else if m[k] = slices.Delete(m[k], at, at+1); len(m[k]) == 0 {
		delete(m, k)
	}
}

func (ld *Ledger) reindexExternal() {
	ld.indexExternalPools()
	for slot, h := range ld.eachExternalCheckout {
		ld.external.checkoutSlots.MarkTaken(slot)
		ld.indexExternalCheckout(slot, h, 1)
	}
}

// indexExternalPools starts a new index that has the external pools, but not their checkouts.
func (ld *Ledger) indexExternalPools() {
	ld.external = externalIndex{
		pools: map[mirrorKey]map[ExternalKey]externalPoolSlot{}, ofFeature: map[featureKey][]externalPoolSlot{}, checkouts: map[externalPoolSlot]map[uint64]externalCheckoutSlot{},
		use: map[string]externalUse{}, checkoutsOf: map[leaseSlot][]externalCheckoutSlot{}, confirmed: map[leaseSlot]int{},
		loose: map[mirrorKey]map[externalCheckoutSlot]bool{}, jobLeases: map[uint64]map[leaseSlot]bool{},
	}
	for slot, p := range ld.eachExternalPool {
		ld.external.poolSlots.MarkTaken(slot)
		ld.indexExternalPool(slot, p, 1)
	}
}

// indexExternalPool adds a pool to the index (sign 1), or removes it (sign -1).
func (ld *Ledger) indexExternalPool(slot externalPoolSlot, p *ExternalPoolRecord, sign int) {
	x := &ld.external
	x.count(p.Tenant, externalUse{pools: sign})
	if setMember(x.ofFeature, p.feature(), slot, sign > 0); sign > 0 {
		putIn(x.pools, p.mirror(), p.ExternalKey, slot)
	} else {
		dropFrom(x.pools, p.mirror(), p.ExternalKey)
	}
}

// indexExternalCheckout adds a checkout to the index (sign 1), or removes it (sign -1).
func (ld *Ledger) indexExternalCheckout(slot externalCheckoutSlot, h *ExternalCheckoutRecord, sign int) {
	x, p := &ld.external, ld.externalPoolAt(h.pool())
	x.count(p.Tenant, externalUse{checkouts: sign, seats: sign * h.Count})
	if sign < 0 {
		dropFrom(x.checkouts, h.pool(), h.ID)
		dropFrom(x.loose, p.mirror(), slot)
	} else if putIn(x.checkouts, h.pool(), h.ID, slot); h.loose() > 0 {
		putIn(x.loose, p.mirror(), slot, true)
	}
	for _, part := range h.Parts {
		setMember(x.checkoutsOf, part.lease(), slot, sign > 0)
		if x.confirmed[part.lease()] += sign * part.Seats; x.confirmed[part.lease()] == 0 {
			delete(x.confirmed, part.lease())
		}
		switch pin, job := ld.pinAt(part.lease()), ld.bookedLease(part.lease()).Number; {
		case pin == nil || pin.Kind != PinExternalJob:
		case sign > 0:
			putIn(x.jobLeases, job, part.lease(), true)
		default:
			dropFrom(x.jobLeases, job, part.lease())
		}
	}
}

// setExternalCheckout replaces a listed checkout, or removes it if the record is nil.
func (ld *Ledger) setExternalCheckout(slot externalCheckoutSlot, h *ExternalCheckoutRecord) {
	if old := ld.externalCheckoutAt(slot); old != nil {
		ld.postExternalCheckout(old, -1)
		ld.indexExternalCheckout(slot, old, -1)
	}
	if *ld.externalCheckouts.Edit(ld.gen, slot) = h; h == nil {
		ld.external.checkoutSlots.Put(slot)
		return
	}
	ld.indexExternalCheckout(slot, h, 1)
	ld.postExternalCheckout(h, 1)
}

// poolsOfMirror returns the slots of a mirror's external pools in ascending order.
func (ld *Ledger) poolsOfMirror(k mirrorKey) []externalPoolSlot {
	return slices.Sorted(maps.Values(ld.external.pools[k]))
}

// Mirror adds a mirror. Mirrors must be added in sorted order.
func (l *Loader) Mirror(m MirrorRecord) {
	if last := len(l.ledger.mirrors) - 1; last >= 0 && compareMirrors(l.ledger.mirrors[last], m.key()) >= 0 {
		l.fail("mirror %q is out of order", m.Name)
	}
	l.ledger.mirrors = append(l.ledger.mirrors, &m)
}

// ExternalPool adds an external pool at the given slot.
func (l *Loader) ExternalPool(row uint32, r ExternalPoolRecord) {
	slot := externalPoolSlot(row)
	l.fresh("external pool", row, r.Feature != "", l.ledger.externalPoolAt(slot) == nil)
	*l.ledger.externalPools.Edit(l.ledger.gen, slot) = &r
}

// ExternalCheckout adds a listed checkout at the given slot.
func (l *Loader) ExternalCheckout(row uint32, r ExternalCheckoutRecord) {
	slot := externalCheckoutSlot(row)
	l.fresh("external checkout", row, r.Count > 0, l.ledger.externalCheckoutAt(slot) == nil)
	*l.ledger.externalCheckouts.Edit(l.ledger.gen, slot) = &r
}

func (l *Loader) checkExternal() {
	ld := l.ledger
	for slot, p := range ld.eachExternalPool {
		if ld.findMirror(p.mirror()) == nil || p.ExternalKey.check() != nil || p.ExternalFacts.check() != nil {
			l.fail("external pool %d is not valid", slot)
		}
	}
	for slot, h := range ld.eachExternalCheckout {
		broken := func(part CheckoutPart) bool {
			x := ld.leases.At(part.lease())
			return x == nil || x.free() || part.Seats < 1
		}
		if ld.externalPoolAt(h.pool()) == nil || h.check() != nil || h.loose() < 0 || slices.ContainsFunc(h.Parts, broken) {
			l.fail("external checkout %d is not valid", slot)
		}
	}
}

// checkExternal rebuilds the index and the counters of mirrored seats, and compares them with the maintained ones.
func (ld *Ledger) checkExternal() (err error) {
	ld.eachLease(func(slot leaseSlot, l *leaseRow) bool {
		if n := ld.external.confirmed[slot]; n > int(l.Count) || ld.isExternal(slot) && n != int(l.Count) {
			err = fmt.Errorf("lease %d has %d seats, but counts %d seats of external checkouts", l.id(slot), l.Count, n)
		}
		return err == nil
	})
	if err != nil || len(ld.mirrors) == 0 && len(ld.external.use) == 0 {
		return err
	}
	fresh := *ld
	fresh.poolIndex = ld.poolIndex.withOwnStates()
	fresh.reindexExternal()
	fresh.external.poolSlots, fresh.external.checkoutSlots, fresh.external.nextStale = ld.external.poolSlots, ld.external.checkoutSlots, ld.external.nextStale
	if !reflect.DeepEqual(fresh.external, ld.external) {
		return errors.New("the index of external pools and checkouts does not match their records")
	}
	for _, tenant := range ld.tenantsMatching("") {
		fresh.groupMirrored(tenant)
	}
	for i := range ld.eachPool {
		if have, want := ld.mirroredIn(i), fresh.mirroredIn(i); !reflect.DeepEqual(have, want) {
			return fmt.Errorf("pool %d: the counters of mirrored seats are %+v, expected %+v", i, have, want)
		}
	}
	return nil
}
