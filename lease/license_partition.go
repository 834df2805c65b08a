package lease

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"slices"
)

// Licenses that differ in their keys or their binding put their seats into separate pools, which are called partitions.
// The ledger chooses a partition for each feature of a license when the license is installed.
//
// A pool also remembers the licenses that have left it while seats were in use. Without that, a customer could leave
// running programs to a forged license, and install the genuine one again in another partition.

// partitionKey identifies the lines of a license that are always in the same partition. The components of a suite have
// the key of their suite, because only a suite of the same partition can pay for them.
type partitionKey struct{ feature, version, variant string }

func partitionKeyOf(e *Entitlement) partitionKey {
	if e.Draw.Suite {
		return partitionKey{e.Draw.Of, e.Draw.Version, e.Variant}
	}
	return partitionKey{e.Feature, e.Version, e.Variant}
}

// partitionOf returns the partition of one of the license's lines.
func (x *License) partitionOf(e *Entitlement) uint32 {
	if partition, ok := x.partitions[partitionKeyOf(e)]; ok {
		return partition
	}
	return x.Partition
}

func (x *License) setPartition(k partitionKey, partition uint32) {
	if x.partitions == nil {
		x.partitions = map[partitionKey]uint32{}
	}
	x.partitions[k] = partition
}

// FeaturePartition is the partition of one feature or suite of a license.
type FeaturePartition struct {
	Feature, Version, Variant string
	Partition                 uint32
}

// Partitions lists the features of an installed license that are not in the partition License.Partition.
func (x *License) Partitions() (list []FeaturePartition) {
	for k, partition := range x.partitions {
		list = append(list, FeaturePartition{k.feature, k.version, k.variant, partition})
	}
	slices.SortFunc(list, func(p, q FeaturePartition) int {
		return cmp.Or(cmp.Compare(p.Feature, q.Feature), cmp.Compare(p.Version, q.Version), cmp.Compare(p.Variant, q.Variant))
	})
	return list
}

// partitionChoice collects what decides the partition of one feature of a license that is being installed.
type partitionChoice struct {
	// own is the feature's partition in the license that is being replaced, and inUse is true if seats are in use there.
	own   uint32
	inUse bool
	// former lists the partitions in which seats that the license once provided may still be in use.
	former []uint32
	// joinable has the partitions in which the feature would share pools with other licenses. The value is true if each
	// of those pools has a license of the same provenance.
	joinable map[uint32]bool
}

// choose returns the partition. A license does not join a pool whose licenses all have another provenance. The extended
// argument is true if the license replaces one whose provenance was the same, or had fewer keys. It then never gets a new
// partition, and it joins an existing one only while none of its seats is in use.
func (c *partitionChoice) choose(extended bool) uint32 {
	if extended && c.inUse && len(c.former) == 0 || slices.Contains(c.former, c.own) {
		return c.own
	}
	if len(c.former) > 0 {
		return slices.Min(c.former)
	}
	partitions := slices.Sorted(maps.Keys(c.joinable))
	for _, partition := range slices.Backward(partitions) {
		if c.joinable[partition] {
			return partition
		}
	}
	if _, used := c.joinable[c.own]; !used || extended {
		return c.own
	}
	return slices.Max(partitions) + 1
}

// assignPartitions chooses the partitions of a license that is being installed.
func (ld *Ledger) assignPartitions(x *License) {
	x.partitions = nil
	if !ld.applies(partitionsPerFeature) {
		x.Partition = ld.partitionForV5(x)
		return
	}
	x.Partition = 0
	choices := map[partitionKey]*partitionChoice{}
	byPool := map[PoolKey]*partitionChoice{}
	x.eachLine(func(e *Entitlement, _ string) {
		k := partitionKeyOf(e)
		if choices[k] == nil {
			choices[k] = &partitionChoice{}
		}
		byPool[x.poolKey(e)] = choices[k]
	})
	extended, kept := false, map[partitionKey]bool{}
	if old := ld.findLicense(x); old != nil {
		extended = x.Provenance().extends(old.Provenance())
		old.eachLine(func(e *Entitlement, _ string) {
			if c := choices[partitionKeyOf(e)]; c != nil {
				kept[partitionKeyOf(e)] = true
				c.own = old.partitionOf(e)
				c.inUse = c.inUse || ld.pools.At(ld.findPool(old.poolKey(e))).Charged > 0
			}
		})
	}
	ld.findPartitions(x, byPool)
	for k, c := range choices { // the choices are independent, so the map order does not matter
		if partition := c.choose(extended && kept[k]); partition != 0 {
			x.setPartition(k, partition)
		}
	}
}

// findPartitions fills in the existing partitions that matter to a license. The keys of the map are those of the license's
// pools in partition 0.
func (ld *Ledger) findPartitions(x *License, choices map[PoolKey]*partitionChoice) {
	features := map[string]bool{}
	x.eachLine(func(e *Entitlement, _ string) { features[e.Feature] = true })
	choiceFor := func(k PoolKey) *partitionChoice {
		k.Partition = 0
		return choices[k]
	}
	document := x.document()
	for _, pool := range ld.poolsOf(x.Tenant) {
		if p := ld.pools.At(pool); p.remembers(document) && choiceFor(p.PoolKey) != nil {
			c := choiceFor(p.PoolKey)
			c.former = append(c.former, p.Partition)
		}
	}
	provenance := x.Provenance()
	alike := map[PoolKey]bool{}
	for _, other := range ld.licensesOf(x.Tenant) {
		if other.Vendor != x.Vendor || other.ID == x.ID {
			continue
		}
		same := other.Provenance() == provenance
		other.eachLine(func(e *Entitlement, _ string) {
			if !features[e.Feature] { // this is much cheaper than looking up the pool
				return
			}
			if k := other.poolKey(e); choiceFor(k) != nil {
				alike[k] = alike[k] || same
			}
		})
	}
	for k, same := range alike { // the order does not affect the result
		c := choiceFor(k)
		if c.joinable == nil {
			c.joinable = map[uint32]bool{}
		}
		ok, seen := c.joinable[k.Partition]
		c.joinable[k.Partition] = same && (ok || !seen)
	}
}

// FormerLicense is a license that was removed or replaced while seats of one of its pools were in use.
type FormerLicense struct {
	// Document is a digest of the license file without its signatures.
	Document uint64
	Provenance
}

// maxFormerLicenses limits the licenses that a pool remembers. A pool that has reached the limit treats every license as
// one of them, until all of its seats are free.
const maxFormerLicenses = 16

func (x *License) document() uint64 {
	text, _ := x.split()
	digest := sha256.Sum256(slices.Concat([]byte(x.ID+"\n"), text))
	return binary.BigEndian.Uint64(digest[:])
}

func (p *PoolRecord) remembers(document uint64) bool {
	return len(p.Former) >= maxFormerLicenses || slices.ContainsFunc(p.Former, func(x FormerLicense) bool { return x.Document == document })
}

// rememberLicense runs before a license is removed or replaced, and records it in its pools that have seats in use.
func (ld *Ledger) rememberLicense(x *License) {
	if !ld.applies(poolsRememberLicenses) {
		return
	}
	former := FormerLicense{x.document(), x.Provenance()}
	x.eachLine(func(e *Entitlement, _ string) {
		pool := ld.findPool(x.poolKey(e))
		if p := ld.pools.At(pool); p.Charged > 0 && len(p.Former) < maxFormerLicenses && !slices.Contains(p.Former, former) {
			ld.pools.Edit(ld.gen, pool).Former = append(slices.Clone(p.Former), former)
		}
	})
}

// forgetFormerLicenses clears the former licenses of pools in which licenses of the same provenance have taken over.
func (ld *Ledger) forgetFormerLicenses(tenant string) {
	for _, pool := range ld.poolsOf(tenant) {
		if len(ld.pools.At(pool).Former) > 0 && len(ld.poolIndex.provenances(pool)) > 0 && !ld.hasHadOtherSigners(pool) {
			ld.pools.Edit(ld.gen, pool).Former = nil
		}
	}
}

// hasHadOtherSigners reports whether the seats in use in a pool may come from licenses with different provenances.
func (ld *Ledger) hasHadOtherSigners(pool poolSlot) bool {
	current := ld.poolIndex.provenances(pool)
	former := ld.pools.At(pool).Former
	if len(current) != 1 {
		return len(current) > 1
	}
	other := func(x FormerLicense) bool { return x.Provenance != current[0] }
	return len(former) >= maxFormerLicenses || slices.ContainsFunc(former, other)
}
