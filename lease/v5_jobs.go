package lease

import (
	"iter"
	"slices"
)

// This file holds the rules for bookings and for the jobs of mirrors that log version 6 replaced.

// refuseRepeatedFeaturesV5 refuses a booking that names a feature twice, even in different versions.
func refuseRepeatedFeaturesV5(items []Item) *Refusal {
	for i, it := range items {
		if slices.ContainsFunc(items[:i], func(x Item) bool { return x.Feature == it.Feature }) {
			return listedTwice(it.Feature)
		}
	}
	return nil
}

// poolsToMoveToV5 treats every pool of the same vendor as a continuation of a booked item's pool.
func (ld *Ledger) poolsToMoveToV5(tenant string, line BookedLine) ([]poolSlot, func(poolSlot) bool) {
	pools, _ := ld.bookable(tenant, line.Item)
	vendor := ld.pools.At(line.pool()).Vendor
	return pools, func(i poolSlot) bool { return ld.pools.At(i).Vendor == vendor }
}

// slotOrderV5 implements mirrorOrder by table slots.
type slotOrderV5 struct{}

func (slotOrderV5) checkouts(_ *Ledger, checkouts iter.Seq[externalCheckoutSlot]) []externalCheckoutSlot {
	return slices.Sorted(checkouts)
}

func (slotOrderV5) leases(_ *Ledger, leases iter.Seq[leaseSlot]) []leaseSlot {
	return slices.Sorted(leases)
}
func (slotOrderV5) sortRemovals([]ExternalChange) {}

// restrictionMatcherV5 implements jobMatcher. It recognizes a job only by the restriction of its booking, and never
// corrects a match.
type restrictionMatcherV5 struct{}

func (restrictionMatcherV5) mayHaveMade(*Ledger, *job, *ExternalCheckoutRecord) bool { return true }

func (restrictionMatcherV5) namesOfJob(ld *Ledger, r *BookingRecord, anyHost bool) []jobName {
	return []jobName{ld.jobNameOf(r.Only, anyHost)}
}

func (restrictionMatcherV5) correctJobs(*Ledger, *MirrorRecord, []externalCheckoutSlot, jobIndex) []externalCheckoutSlot {
	return nil
}
