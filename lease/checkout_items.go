package lease

import "slices"

// A checkout or booking may list a feature several times, for example once for each edition, but each item needs a pool
// of its own.

func listedTwice(feature string) *Refusal {
	return refuse(Invalid, "feature %s is listed twice; list it once with the total count", feature)
}

func plannedIn(earlier []plan, pool poolSlot) bool {
	for i := range earlier {
		if earlier[i].refusal == nil && earlier[i].pool == pool {
			return true
		}
	}
	return false
}

// othersFor returns the earlier items that count against an item in a pool. If one of them uses the same pool, none
// counts, so that planItem can report the feature as listed twice.
func othersFor(pool poolSlot, earlier []plan) []plan {
	if plannedIn(earlier, pool) {
		return nil
	}
	return earlier
}

// refuseRepeatedItems refuses a request with two items that the same pools can serve. It is called for a booking or a
// waiting checkout that cannot get its seats now, and that would otherwise be refused only when they are free.
func (ld *Ledger) refuseRepeatedItems(req *request) *Refusal {
	if !ld.applies(duplicateItemsHaveOneRule) {
		return nil
	}
	poolsFor := func(it Item) []poolSlot {
		if ld.heldBy(req.row, it) != 0 {
			return nil
		}
		pools, _ := ld.poolsThatServe(req.Tenant, it, req.books != nil)
		slices.Sort(pools)
		return pools
	}
	for i, it := range req.Items {
		for _, earlier := range req.Items[:i] {
			if earlier.Feature != it.Feature {
				continue
			}
			if pools := poolsFor(it); len(pools) > 0 && slices.Equal(pools, poolsFor(earlier)) {
				return listedTwice(it.Feature)
			}
		}
	}
	return nil
}

// needsHigherVersion reports whether a request also lists the feature of an item with a higher version.
func needsHigherVersion(items []Item, it Item) bool {
	return slices.ContainsFunc(items, func(other Item) bool {
		return other.Feature == it.Feature && CompareVersions(other.Version, it.Version) > 0
	})
}
