package lease

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

// PoolKey holds the properties that all seats of a pool have in common. Entitlements with equal keys add up to
// one pool.
type PoolKey struct {
	Tenant, Vendor, Feature, Version string
	Profile                          Profile
	Share                            ShareRule
	Terms
	// Partition is that of the pool's licenses.
	Partition uint32
	// Source is set if the pool was created for an external pool.
	Source ExternalSource
}

// poolKey returns the key of the pool that an entitlement's seats belong to.
func (x *License) poolKey(e *Entitlement) PoolKey {
	return PoolKey{Tenant: x.Tenant, Vendor: x.Vendor, Feature: e.Feature, Version: e.Version, Profile: e.Profile, Share: e.Share, Terms: e.Terms, Partition: x.Partition}
}

func (k *PoolKey) feature() featureKey { return featureKey{k.Tenant, k.Feature} }

// compare defines the order in which the pools of a feature are used. The lowest matching version comes first, which
// leaves newer seats for requests that need them. Within a version, seats that cost nothing come first, which saves
// license tokens and suite seats for other features. Different pools never compare as equal.
func (k *PoolKey) compare(o *PoolKey) int {
	return cmp.Or(k.compareWithoutSuite(o), compareBool(k.Suite, o.Suite), cmp.Compare(k.Partition, o.Partition), cmp.Compare(k.Source.Mirror, o.Source.Mirror), cmp.Compare(k.Source.Server, o.Source.Server))
}

func (k *PoolKey) compareWithoutSuite(o *PoolKey) int {
	return cmp.Or(CompareVersions(k.Version, o.Version), compareBool(k.Draw.Of != "", o.Draw.Of != ""), cmp.Compare(k.Vendor, o.Vendor), cmp.Compare(k.Version, o.Version),
		cmp.Compare(k.Profile.Lifespan, o.Profile.Lifespan), cmp.Compare(k.Profile.Grace, o.Profile.Grace),
		cmp.Compare(k.Share.By, o.Share.By), cmp.Compare(k.Share.MaxSessions, o.Share.MaxSessions), cmp.Compare(k.Share.Total, o.Share.Total), compareTerms(&k.Terms, &o.Terms))
}

// findPool returns the slot of the pool with the given key, or 0 if there is none.
func (ld *Ledger) findPool(k PoolKey) poolSlot {
	const short = 8 // up to this length, a linear scan is faster than a binary search
	list := ld.poolIndex.ofFeature(k.feature())
	if len(list) > short && ld.applies(suitePoolsSortLast) {
		at, _ := ld.searchPools(list, &k)
		list = list[at:min(at+1, len(list))]
	}
	for _, i := range list {
		if ld.pools.At(i).PoolKey == k {
			return i
		}
	}
	return 0
}

func (ld *Ledger) searchPools(list []poolSlot, k *PoolKey) (at int, found bool) {
	return slices.BinarySearchFunc(list, 0, func(i poolSlot, _ int) int { return ld.pools.At(i).compare(k) })
}

// ensurePool creates the pool with the given key if it does not exist, and reports whether it did so.
func (ld *Ledger) ensurePool(k PoolKey) (added bool) {
	if ld.findPool(k) != 0 {
		return false
	}
	i := ld.poolIndex.slots.Take()
	p := ld.pools.Edit(ld.gen, i)
	*p = PoolRecord{PoolKey: k}
	ld.indexPool(i, p)
	return true
}

// maxVersionLen is twice the ten characters that FlexNet allows in a version.
const maxVersionLen = 20

// CheckVersion verifies that v is a decimal number such as "2026.0". CheckVersion also accepts the empty string, which
// means any version.
func CheckVersion(v string) error {
	if v == "" {
		return nil
	}
	whole, frac, dotted := strings.Cut(v, ".")
	if len(v) > maxVersionLen || whole == "" && frac == "" || dotted && frac == "" || !digits(whole) || !digits(frac) {
		return errors.New("a version must be a decimal number such as 2026.0")
	}
	return nil
}

func digits(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return r < '0' || r > '9' }) < 0
}

// CompareVersions compares two valid versions as decimal numbers, so 1.10 equals 1.1 and is lower than 1.9. The
// empty version is the lowest.
func CompareVersions(a, b string) int {
	aw, af, _ := strings.Cut(a, ".")
	bw, bf, _ := strings.Cut(b, ".")
	aw, bw = strings.TrimLeft(aw, "0"), strings.TrimLeft(bw, "0")
	if c := cmp.Compare(len(aw), len(bw)); c != 0 {
		return c
	}
	if c := cmp.Compare(aw, bw); c != 0 {
		return c
	}
	return cmp.Compare(strings.TrimRight(af, "0"), strings.TrimRight(bf, "0"))
}

// SplitItem splits FEATURE[:VERSION]. A feature name may contain colons, so the text after the last colon is a
// version only if it consists of digits and dots. For example, "tool:2:" means any version of the feature
// "tool:2".
func SplitItem(s string) (feature, version string) {
	if at := strings.LastIndexByte(s, ':'); at == 0 || at > 0 && digits(strings.ReplaceAll(s[at+1:], ".", "")) {
		return s[:at], s[at+1:]
	}
	return s, ""
}
