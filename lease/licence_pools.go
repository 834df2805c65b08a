package lease

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

// PoolKey is what the seats of a pool have in common. Entitlements that agree in all of it
// add up to one pool.
type PoolKey struct {
	Tenant, Vendor, Feature, Version string
	Profile                          Profile
	Share                            ShareRule
	Terms
}

// poolKey is that of the pool that an entitlement's seats are in.
func (x *Licence) poolKey(e *Entitlement) PoolKey {
	return PoolKey{Tenant: x.Tenant, Vendor: x.Vendor, Feature: e.Feature, Version: e.Version, Profile: e.Profile, Share: e.Share, Terms: e.Terms}
}

// feature is where the pool is found.
func (k *PoolKey) feature() featureKey { return featureKey{k.Tenant, k.Feature} }

// compare orders the pools of a feature: the lowest version that fits is used first, so that
// newer seats stay for those who need them, and of one version those that cost nothing
// elsewhere: tokens and seats of a suite serve others too. No two pools are equal to it.
func (k *PoolKey) compare(o *PoolKey) int {
	return cmp.Or(k.compareWithoutSuite(o), compareBool(k.Suite, o.Suite))
}

func (k *PoolKey) compareWithoutSuite(o *PoolKey) int {
	return cmp.Or(CompareVersions(k.Version, o.Version), compareBool(k.Draw.Of != "", o.Draw.Of != ""), cmp.Compare(k.Vendor, o.Vendor), cmp.Compare(k.Version, o.Version),
		cmp.Compare(k.Profile.Lifespan, o.Profile.Lifespan), cmp.Compare(k.Profile.Grace, o.Profile.Grace),
		cmp.Compare(k.Share.By, o.Share.By), cmp.Compare(k.Share.MaxSessions, o.Share.MaxSessions), cmp.Compare(k.Share.Total, o.Share.Total), compareTerms(&k.Terms, &o.Terms))
}

// findPool finds the pool with the key; 0 if there is none.
func (b *Book) findPool(k PoolKey) uint32 {
	const short = 8 // a list up to this length is faster to scan than to bisect
	list := b.poolsByFeature[k.feature()]
	if len(list) > short && b.corrects(suiteSeatsHaveAPlace) {
		at, _ := b.searchPools(list, &k)
		list = list[at:min(at+1, len(list))]
	}
	for _, i := range list {
		if b.pools.At(i).PoolKey == k {
			return i
		}
	}
	return 0
}

// searchPools finds the position of a key among the sorted pools of its feature.
func (b *Book) searchPools(list []uint32, k *PoolKey) (at int, found bool) {
	return slices.BinarySearchFunc(list, 0, func(i uint32, _ int) int { return b.pools.At(i).compare(k) })
}

// ensurePool makes the pool with the key where there is none; it says whether it did.
func (b *Book) ensurePool(k PoolKey) (added bool) {
	if b.findPool(k) != 0 {
		return false
	}
	i := b.poolSlots.Take()
	p := b.pools.Edit(b.gen, i)
	*p = PoolRecord{PoolKey: k}
	b.indexPool(i, p)
	return true
}

// maxVersionLen is generous: FlexNet allows ten characters.
const maxVersionLen = 20

// CheckVersion accepts a decimal version: digits with at most one dot ("2026.0"). The
// empty version means any.
func CheckVersion(v string) error {
	if v == "" {
		return nil
	}
	whole, frac, dotted := strings.Cut(v, ".")
	if len(v) > maxVersionLen || whole == "" && frac == "" || dotted && frac == "" || !digits(whole) || !digits(frac) {
		return errors.New("a version is a decimal number such as 2026.0")
	}
	return nil
}

func digits(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return r < '0' || r > '9' }) < 0
}

// CompareVersions compares two valid versions as decimals: 1.10 is 1.1, before 1.9.
// The empty version comes first.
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

// SplitItem takes FEATURE[:VERSION] apart. A name may have colons, so only digits and dots after the last
// one are a version; "tool:2:" is any version of "tool:2".
func SplitItem(s string) (feature, version string) {
	if at := strings.LastIndexByte(s, ':'); at == 0 || at > 0 && digits(strings.ReplaceAll(s[at+1:], ".", "")) {
		return s[:at], s[at+1:]
	}
	return s, ""
}
