package lease

import "fmt"

// A changed licence may bring its seats in another pool: a new version, new terms. What is
// out of the old pool stays out until it is returned. Until then it counts against the
// other pools of the feature, as it would if all were one pool: of a feature never more
// seats are granted than are licensed of it, whichever pools they fall into.
//
// Everything here is derived from what is charged and what is licensed.

// siblings are the pools of one feature of one vendor, lowest version first. A feature with
// one pool has none.
type siblings struct {
	pools []uint32
	over  int // seats in use beyond what their own pools have
}

// groupSiblings groups the pools of each feature of a tenant and derives what they hold back for each
// other. It is called when pools, totals or overdrafts have changed.
func (b *Book) groupSiblings(tenant string) {
	for _, i := range b.poolsOf(tenant) {
		st := &b.state[i]
		st.siblings, st.over, st.heldBack = nil, 0, 0
		if p := b.pools.At(i); st.valid && p.Draw.Of != "" {
			b.countPaidOverdraft(i, p)
		}
	}
	for _, i := range b.poolsOf(tenant) {
		p := b.pools.At(i)
		list := b.poolsByFeature[p.feature()]
		if b.state[i].siblings != nil || len(list) < 2 {
			continue
		}
		k := &siblings{}
		for _, other := range list {
			if q := b.pools.At(other); q.Vendor == p.Vendor && q.Suite == p.Suite {
				k.pools = append(k.pools, other)
			}
		}
		if len(k.pools) < 2 {
			continue
		}
		for _, other := range k.pools {
			st := &b.state[other]
			st.siblings, st.over = k, b.overUse(other)
			k.over += st.over
		}
		b.holdBack(k)
	}
}

// overUse is how many seats of a pool are in use beyond seatsOf.
func (b *Book) overUse(pool uint32) int {
	return max(0, int(b.pools.At(pool).Charged)-b.seatsOf(pool))
}

// spare is how many seats of a pool are not charged, including those that are held back.
func (b *Book) spare(pool uint32) int {
	return max(0, b.seatsOf(pool)-int(b.pools.At(pool).Charged))
}

// updateHeldBack is called when seats of a pool were charged or came back.
func (b *Book) updateHeldBack(pool uint32) {
	st := &b.state[pool]
	if st.siblings == nil {
		return
	}
	over := b.overUse(pool)
	if over == 0 && st.siblings.over == 0 {
		return
	}
	st.siblings.over += over - st.over
	st.over = over
	b.holdBack(st.siblings)
}

// holdBack decides which pools hold seats back for their oversold siblings: first those of the same
// version, then higher ones, which would serve the holders as well, then lower ones. A pool that
// holds back less than before is marked for service.
func (b *Book) holdBack(k *siblings) {
	share, debt := make([]int, len(k.pools)), 0
	for at := 0; at < len(k.pools) && k.over > 0; {
		end, version := at, b.pools.At(k.pools[at]).Version
		for ; end < len(k.pools) && CompareVersions(b.pools.At(k.pools[end]).Version, version) == 0; end++ {
			debt += b.state[k.pools[end]].over
		}
		for ; at < end; at++ {
			share[at] = min(debt, b.spare(k.pools[at]))
			debt -= share[at]
		}
	}
	for at := len(k.pools) - 1; at >= 0 && debt > 0; at-- {
		more := min(debt, b.spare(k.pools[at])-share[at])
		share[at] += more
		debt -= more
	}
	for at, i := range k.pools {
		less := share[at] < b.state[i].heldBack
		b.state[i].heldBack = share[at]
		if less {
			b.markForService(i)
		}
	}
}

// checkHeldBack recounts the seats that are held back.
func (b *Book) checkHeldBack() (err error) {
	type name struct {
		tenant, vendor, feature string
		suite                   bool
	}
	over, spare, heldBack, n := map[name]int{}, map[name]int{}, map[name]int{}, map[name]int{}
	b.pools.All(func(i uint32, p *PoolRecord) bool {
		if p.Feature == "" {
			return true
		}
		k, held := name{p.Tenant, p.Vendor, p.Feature, p.Suite}, b.state[i].heldBack
		over[k], spare[k], heldBack[k], n[k] = over[k]+b.overUse(i), spare[k]+b.spare(i), heldBack[k]+held, n[k]+1
		if held > 0 && held > b.spare(i) {
			err = fmt.Errorf("feature %s: a pool holds back %d seats for others and has %d", p.Feature, held, b.spare(i))
		}
		return err == nil
	})
	for k, want := range over {
		if n[k] < 2 {
			want = 0
		}
		if want = min(want, spare[k]); err == nil && heldBack[k] != want {
			err = fmt.Errorf("feature %s: %d seats are in use beyond what some pools have, the others hold back %d", k.feature, want, heldBack[k])
		}
	}
	return err
}

// oversoldAlarms warns of seats in use beyond the licence, and says for how many of them others are
// held back. reported counts those by feature, so that a listing names each once.
func (b *Book) oversoldAlarms(pool uint32, p *PoolRecord, reported map[*siblings]int) (list []string) {
	st := &b.state[pool]
	over, heldBack := int(p.Charged)-st.total, 0
	if st.siblings != nil {
		for _, i := range st.siblings.pools {
			heldBack += b.state[i].heldBack
		}
		heldBack = min(st.over, heldBack-reported[st.siblings])
		reported[st.siblings] += heldBack
	}
	if over -= heldBack; over > 0 {
		list = append(list, fmt.Sprintf("feature %s: %s in use beyond what is licensed now", p.Feature, seatsText(over)))
	}
	if heldBack > 0 {
		list = append(list, fmt.Sprintf("feature %s: %s of version %s still out beyond what is licensed now; as many others are held back", p.Feature, seatsText(heldBack), p.Version))
	}
	return list
}
