package lease

import (
	"cmp"
	"slices"
	"strings"
)

// This file decides which pools can serve an item.

// fittingPools returns the pools that the item accepts and that are licensed for its version, in their order. The
// result is a refusal if no pool could grant the item even with all of its seats free.
func (ld *Ledger) fittingPools(tenant string, it Item) ([]poolSlot, *Refusal) {
	all := ld.poolIndex.ofFeature(featureKey{tenant, it.Feature})
	var fit, unaccepted []poolSlot
	var expired, early bool
	var unpaid poolSlot // a valid pool that has no seats, because its license tokens or suite cannot pay for one
	highest := ""
	largest := 0
	for _, i := range all {
		switch ld.licenseFit(i, it) {
		case notOffered:
			continue
		case notAccepted:
			unaccepted = append(unaccepted, i)
			continue
		case versionTooLow:
			highest, _ = ld.versionLimit(i)
			continue
		}
		hasExpired, hasEarly := ld.poolIndex.invalidLines(i)
		expired = expired || hasExpired
		early = early || hasEarly
		if ld.hasSeats(i) {
			fit = append(fit, i)
			largest = max(largest, ld.largestCheckout(i))
		} else if ld.poolIndex.valid(i) && ld.pools.At(i).Draw.Of != "" {
			unpaid = cmp.Or(unpaid, i)
		}
	}
	var r *Refusal
	switch {
	case len(fit) > 0 && it.Count > largest && ld.headroomOf(fit[0]) > 0:
		return nil, refuse(TooManyRequested, "feature %s: requested %s, but jobs can get at most %d, because the mirror leaves the rest as headroom", it.Feature, seatsText(it.Count), largest)
	case len(fit) > 0 && it.Count > largest:
		return nil, refuse(TooManyRequested, "feature %s: requested %s, but the license allows at most %d%s", it.Feature, seatsText(it.Count), largest, ld.splitTokensText(fit, it.Count))
	case len(fit) > 0:
		ld.preferPools(fit, it.Accept)
		return fit, nil
	case early:
		r = refuse(NotStarted, "feature %s: its license is not valid yet (the cluster's date is %s)", it.Feature, dayText(ld.Calendar()))
	case expired:
		r = refuse(LicenseExpired, "feature %s: its license has expired (the cluster's date is %s); install a new one", it.Feature, dayText(ld.Calendar()))
	case highest != "":
		r = refuse(BadVersion, "feature %s: requested version %s, but it is licensed only up to version %s", it.Feature, it.Version, highest)
	default:
		r = ld.refuseKnownName(tenant, it, all)
	}
	if r != nil && unpaid != 0 && len(ld.payers(ld.pools.At(unpaid))) > 0 { // the other pools decide only the reason code
		r.Message = ld.unpaidText(ld.pools.At(unpaid))
	}
	if r != nil {
		return nil, r
	}
	if len(unaccepted) > 0 {
		return nil, ld.refuseUnaccepted(it, unaccepted)
	}
	return nil, refuseUnlicensed(NoFeature, it.Feature, "%s", missingLicenseText(tenant, it.Feature))
}

// poolFit says whether the licenses of a pool cover an item.
type poolFit uint8

const (
	fitting poolFit = iota
	notOffered
	notAccepted
	versionTooLow
)

// licenseFit compares an item with a pool of its feature. It does not look at dates or numbers of seats.
func (ld *Ledger) licenseFit(pool poolSlot, it Item) poolFit {
	if !ld.poolIndex.licensed(pool) || ld.pools.At(pool).Suite {
		return notOffered // suite seats cannot be checked out directly, and an unlicensed pool only tracks old leases
	}
	if !ld.accepts(it.Accept, pool) {
		return notAccepted
	}
	if v, known := ld.versionLimit(pool); known && CompareVersions(v, it.Version) < 0 {
		return versionTooLow
	}
	return fitting
}

// refuseKnownName explains why a name that appears in a license cannot be checked out. The name may be that of a
// package or suite, or the feature may cost more license tokens than any pool has. refuseKnownName returns nil in
// all other cases.
func (ld *Ledger) refuseKnownName(tenant string, it Item, pools []poolSlot) *Refusal {
	feature := it.Feature
	if parts := ld.componentsOf(tenant, feature); parts != "" {
		kind := "package"
		if ld.poolIndex.packageNamed(tenant, feature).Package.Suite {
			kind = "suite"
		}
		return refuse(NoFeature, "%s is a %s and cannot be checked out directly; check out its components: %s", feature, kind, parts)
	}
	for _, i := range pools {
		if p := ld.pools.At(i); ld.poolIndex.valid(i) && p.Draw.Of != "" && ld.accepts(it.Accept, i) {
			return refuse(NoFeature, "%s", ld.unpaidText(p))
		}
	}
	return nil
}

// poolsThatServe returns the pools that could serve an item. The "books" argument is true for a booking and false for
// a checkout.
func (ld *Ledger) poolsThatServe(tenant string, it Item, books bool) ([]poolSlot, *Refusal) {
	if books {
		return ld.bookable(tenant, it)
	}
	return ld.fittingPools(tenant, it)
}

// MaxAcceptedKeys limits the keys that one item can list, because queue entries and bookings store them.
const MaxAcceptedKeys = 8

// Accept limits the pools that may serve an item to those whose seats the program would use. The zero value accepts all
// pools.
type Accept struct {
	// Keys lists vendors or their key IDs, separated by spaces, as in "acme+1a2b3c4d zeta". A license must be signed by
	// one of them.
	Keys string
	// Bound accepts only licenses that are bound to the cluster's key.
	Bound bool
	// Variant, if set, must equal the variant of the license entry.
	Variant string
}

// Check refuses a list of keys that is malformed or too long.
func (a Accept) Check() *Refusal {
	n := 0
	for key := range strings.FieldsSeq(a.Keys) {
		vendor, hash, hasHash := strings.Cut(key, "+")
		validHash := len(hash) == 8 && strings.Trim(hash, "0123456789abcdef") == ""
		if checkName("vendor", vendor, false) != nil || hasHash && !validHash {
			return refuse(Invalid, "%.60q is not a vendor or a key ID such as acme+1a2b3c4d", key)
		}
		n++
	}
	if n > MaxAcceptedKeys || len(a.Keys) > MaxAcceptedKeys*(MaxNameLen+10) {
		return refuse(Invalid, "a request can accept at most %d vendors or keys", MaxAcceptedKeys)
	}
	return checkName("variant", a.Variant, true)
}

// Matches reports whether a vendor and a variant are accepted. It does not compare keys or the binding.
func (a Accept) Matches(vendor, variant string) bool {
	return a.namesVendor(vendor) && (a.Variant == "" || a.Variant == variant)
}

// namesVendor reports whether a vendor, or one of its keys, is accepted.
func (a Accept) namesVendor(vendor string) bool {
	for key := range strings.FieldsSeq(a.Keys) {
		if name, _, _ := strings.Cut(key, "+"); name == vendor {
			return true
		}
	}
	return a.Keys == ""
}

// Verified returns the part that a program also checks in the license proof. A cluster that does not support Accept yet
// can ignore that part.
func (a Accept) Verified() Accept {
	for key := range strings.FieldsSeq(a.Keys) {
		if !strings.Contains(key, "+") {
			return Accept{}
		}
	}
	return Accept{Keys: a.Keys, Bound: a.Bound && a.Keys != ""}
}

// verifies reports whether the request comes from a program that will verify the license proof.
func (a Accept) verifies() bool { return a.Bound || strings.Contains(a.Keys, "+") }

// Allows reports whether a license of a vendor has an accepted signature and binding.
func (a Accept) Allows(vendor string, p Provenance) bool {
	if a.Bound && !p.Bound {
		return false
	}
	for key := range strings.FieldsSeq(a.Keys) {
		if key == vendor {
			return true
		}
		for signer := range strings.FieldsSeq(p.Keys) {
			if signer == key {
				return true
			}
		}
	}
	return a.Keys == ""
}

// trusts reports whether a pool has a license with an accepted signature and binding. A mirrored pool has no license, so
// only its vendor's name can match.
func (ld *Ledger) trusts(a Accept, pool poolSlot) bool {
	if a.Keys == "" && !a.Bound {
		return true
	}
	vendor := ld.pools.At(pool).Vendor
	list := ld.poolIndex.provenances(pool)
	if len(list) == 0 {
		return a.Allows(vendor, Provenance{})
	}
	return slices.ContainsFunc(list, func(p Provenance) bool { return a.Allows(vendor, p) })
}

// acceptedPayers returns the pools that can pay for a pool's seats, and that a request accepts.
func (ld *Ledger) acceptedPayers(p *PoolRecord, a Accept) []poolSlot {
	return slices.DeleteFunc(ld.payers(p), func(i poolSlot) bool { return !ld.trusts(a, i) })
}

// accepts reports whether a request accepts the seats of a pool, and the license tokens that they cost.
func (ld *Ledger) accepts(a Accept, pool poolSlot) bool {
	if a == (Accept{}) {
		return true
	}
	p := ld.pools.At(pool)
	if a.Variant != "" && a.Variant != p.Variant || !ld.trusts(a, pool) {
		return false
	}
	return p.Draw.Of == "" || len(ld.payers(p)) == 0 || len(ld.acceptedPayers(p, a)) > 0
}

// refuseUnaccepted explains why a request accepts none of the licensed pools of a feature.
func (ld *Ledger) refuseUnaccepted(it Item, pools []poolSlot) *Refusal {
	a := it.Accept
	none := func(a Accept) bool {
		return !slices.ContainsFunc(pools, func(i poolSlot) bool { return ld.accepts(a, i) })
	}
	switch {
	case none(Accept{Keys: a.Keys}) && a.Verified().Keys == "":
		return refuseUnlicensed(NoFeature, it.Feature, "feature %s"+unacceptedPhrase+"from the vendor %s", it.Feature, strings.ReplaceAll(a.Keys, " ", " or "))
	case none(Accept{Keys: a.Keys}):
		return refuseUnlicensed(NotGenuine, it.Feature, "feature %s"+unacceptedPhrase+"that is signed with this program's vendor key (%s); install a license from that vendor", it.Feature, strings.ReplaceAll(a.Keys, " ", " or "))
	case none(Accept{Keys: a.Keys, Bound: a.Bound}):
		return refuse(NotGenuine, "feature %s: this program requires a license that is bound to the cluster's key (see seatkeeper license request), but none is installed", it.Feature)
	}
	return refuseUnlicensed(NoFeature, it.Feature, "feature %s"+unacceptedPhrase+"for the edition %q", it.Feature, a.Variant)
}

// deniedVendor returns the vendor whose seats a denied item asked for, or "" if that is unknown. If several vendors sell
// the feature, it prefers one whose license covers the item, because a vendor can read the denials that name it.
func (ld *Ledger) deniedVendor(tenant string, it Item) string {
	var named, covering string
	for _, i := range ld.poolIndex.ofFeature(featureKey{tenant, it.Feature}) {
		vendor := ld.pools.At(i).Vendor
		if !it.Accept.namesVendor(vendor) {
			continue
		}
		if !ld.applies(denialsNameCoveringVendor) {
			return vendor
		}
		named = cmp.Or(named, vendor)
		limit, known := ld.versionLimit(i)
		tooOld := known && CompareVersions(limit, it.Version) < 0
		if tooOld || !ld.poolIndex.licensed(i) || !ld.accepts(it.Accept, i) {
			continue
		}
		if ld.poolIndex.total(i) > 0 {
			return vendor
		}
		covering = cmp.Or(covering, vendor)
	}
	if named != "" {
		return cmp.Or(covering, named)
	}
	first, _, _ := strings.Cut(it.Accept.Keys, " ")
	vendor, _, _ := strings.Cut(first, "+")
	return vendor
}
