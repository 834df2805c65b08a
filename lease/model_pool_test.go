package lease_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file is the part of the ledger's reference model that counts seats and licenses.

func versionNumber(version string) float64 {
	f, _ := strconv.ParseFloat(version, 64)
	return f
}

// total counts the seats of the entitlements that are valid now.
func (m *model) total(p *modelPool) (n int, early, expired bool) {
	for _, x := range m.licenses {
		for _, e := range x.Entitlements {
			switch {
			case !p.includes(x, e):
			case e.Expiry != 0 && m.calendar >= e.Expiry:
				expired = true
			case m.calendar < e.Start:
				early = true
			default:
				n += e.Count
			}
		}
	}
	return n, early, expired
}

// heldBack returns how many free seats of a pool are withheld because other pools of the feature have more seats in use than
// are licensed. Each seat beyond the license withholds one free seat: of the same version if possible, otherwise of the
// nearest higher version, otherwise of the nearest lower version.
func (m *model) heldBack(of *modelPool) (n int) {
	spare := map[*modelPool]int{}
	var over []float64 // the version of each seat that is in use beyond its pool's licensed count
	for _, p := range m.pools {
		if p.tenant != of.tenant || p.vendor != of.vendor || p.ent.Feature != of.ent.Feature {
			continue
		}
		total, _, _ := m.total(p)
		spare[p] = total - p.inUse()
		for range -spare[p] {
			over = append(over, versionNumber(p.ent.Version))
		}
	}
	far := func(p *modelPool, v float64) float64 {
		if d := versionNumber(p.ent.Version) - v; d >= 0 {
			return d
		} else {
			return 1e9 - d
		}
	}
	for _, v := range over {
		var best *modelPool
		for p, left := range spare {
			if left > 0 && (best == nil || far(p, v) < far(best, v)) {
				best = p
			}
		}
		if best == nil {
			break
		}
		if spare[best]--; best == of {
			n++
		}
	}
	return n
}

func (p *modelPool) includes(x lease.License, e lease.Entitlement) bool {
	return p.tenant == x.Tenant && p.vendor == x.Vendor && p.ent.Feature == e.Feature && p.ent.Version == e.Version &&
		p.ent.Profile == e.Profile && p.ent.Share == e.Share
}

func (p *modelPool) inUse() (n int) {
	for _, seats := range p.charges {
		n += len(seats)
	}
	return n
}

// shareKey returns a key that is equal for principals who may share a seat, or "" if the principal shares with nobody.
func (p *modelPool) shareKey(who lease.Principal) string {
	key := ""
	for _, f := range []struct {
		bit  lease.Mask
		name string
	}{{lease.MaskUser, who.User}, {lease.MaskHost, who.Host}, {lease.MaskDisplay, who.Display}, {lease.MaskVendor, who.VendorDefined}} {
		if p.ent.Share.By&f.bit == 0 {
			continue
		}
		if f.name == "" {
			return ""
		}
		key += fmt.Sprintf("%d=%q ", f.bit, f.name)
	}
	return key
}

// chooseCharge returns the name of the group of shared seats, existing or new, that a new session of who joins. replaces is
// the lease that the session takes over, or nil. over is true if who has reached the license's session limit.
func (m *model) chooseCharge(p *modelPool, who lease.Principal) (charge string, replaces *modelLease, over bool) {
	key := p.shareKey(who)
	if key == "" {
		return "", nil, false
	}
	sharers, all := map[string]int{}, 0
	for _, l := range m.leases {
		own := l.pool.shareKey(who)
		if slices.Contains(m.family(p), l.pool) && own != "" && strings.HasPrefix(l.charge, own) && l.replacedUntil == 0 {
			all++
			if l.pool == p {
				sharers[l.charge]++
			}
		}
	}
	// A new session prefers larger groups of shared seats. Groups that the license no longer covers come last.
	preference := func(charge string) int {
		if _, excess := p.excess[charge]; excess {
			return 0
		}
		return len(p.charges[charge])
	}
	bound := p.ent.Share.Total > 0 && all >= p.ent.Share.Total
	if !bound {
		for name, seats := range p.charges {
			best := p.charges[charge]
			if !strings.HasPrefix(name, key) || sharers[name] >= p.ent.Share.MaxSessions || preference(name) == 0 && len(seats) == 1 {
				continue
			}
			if best == nil || cmp.Or(preference(charge)-preference(name), seats[0]-best[0]) < 0 {
				charge = name
			}
		}
		if charge != "" {
			return charge, nil, false
		}
	}
	for _, l := range m.leases { // find the session that has been silent the longest
		if l.pool != p || !strings.HasPrefix(l.charge, key) || l.replacedUntil != 0 || m.deadline(l) > m.now || !bound && preference(l.charge) == 0 {
			continue
		}
		if replaces == nil || m.deadline(l) < m.deadline(replaces) || m.deadline(l) == m.deadline(replaces) && p.charges[l.charge][0] < p.charges[replaces.charge][0] {
			replaces = l
		}
	}
	if replaces != nil {
		return replaces.charge, replaces, false
	}
	return p.newCharge(key), nil, bound
}

func (p *modelPool) newCharge(key string) string {
	n := 1
	for p.charges[fmt.Sprint(key, n)] != nil {
		n++
	}
	return fmt.Sprint(key, n)
}

// replace lets another session take over the seat of lease l, whose session has stopped sending heartbeats. The old client may
// still be using the seat, so l is kept until it would have expired. If a group of shared seats has several such leases, they
// are merged into one.
func (m *model) replace(l *modelLease) {
	end := m.due(l)
	for _, x := range m.leases {
		if x.pool != l.pool || x.charge != l.charge || x.replacedUntil == 0 {
			continue
		}
		end = max(end, x.replacedUntil)
		if x.count >= l.count {
			x.replacedUntil = end
			m.release(l, lease.ReleasedMissedHeartbeat)
			return
		}
		m.release(x, lease.ReleasedMissedHeartbeat)
		break
	}
	l.session.lose(lease.Lost{Ref: l.Ref, Feature: l.pool.ent.Feature, Reason: lease.ReleasedMissedHeartbeat})
	l.replacedUntil = end
}

// lose records a lost lease, which a later heartbeat reports to the session.
func (s *modelSession) lose(x lease.Lost) {
	s.lost = append(s.lost, x)
	if n := len(s.lost); n > 64 {
		s.lost = s.lost[n-64:]
	}
}

func (m *model) grant(index uint64, s *modelSession, w modelPlan, count int) *modelLease {
	p := w.pool
	m.handles++
	l := &modelLease{session: s, pool: p, count: count, since: m.now, slot: 1, handle: 100 + m.handles}
	for slices.ContainsFunc(m.leases, func(x *modelLease) bool { return x.slot == l.slot }) {
		l.slot++
	}
	l.charge = cmp.Or(w.charge, fmt.Sprint("alone ", l.slot))
	for len(p.charges[l.charge]) < count {
		p.charges[l.charge] = append(p.charges[l.charge], p.lowestFree())
	}
	l.Token = max(lease.Token(index), m.floor+1)
	for _, n := range l.seats() {
		l.Token = max(l.Token, p.last[n]+1)
	}
	for _, n := range l.seats() {
		p.last[n] = l.Token
	}
	m.high = max(m.high, l.Token)
	m.leases = append(m.leases, l)
	s.ttl, s.grace = max(s.ttl, p.ent.Profile.Lifespan), max(s.grace, p.ent.Profile.Grace)
	if w.replaces != nil {
		m.replace(w.replaces)
	}
	return l
}

func (p *modelPool) lowestFree() int {
	for n := 1; ; n++ {
		taken := false
		for _, seats := range p.charges {
			taken = taken || slices.Contains(seats, n)
		}
		if !taken {
			return n
		}
	}
}

func (l *modelLease) seats() []int { return l.pool.charges[l.charge][:l.count] }

func (m *model) release(l *modelLease, why lease.Release) lease.Lost {
	m.leases = slices.DeleteFunc(m.leases, func(x *modelLease) bool { return x == l })
	need := 0
	for _, x := range m.leases {
		if x.pool == l.pool && x.charge == l.charge {
			need = max(need, x.count)
		}
	}
	l.pool.charges[l.charge] = l.pool.charges[l.charge][:need]
	if need == 0 {
		delete(l.pool.charges, l.charge)
	}
	if m.idle(l.pool, l.charge) {
		delete(l.pool.excess, l.charge)
	}
	m.keepWhatFits(l.pool)
	l.pool.seatNanos += uint64(l.count) * uint64(m.now-l.since)
	end := lease.Lost{Ref: l.Ref, Feature: l.pool.ent.Feature, Reason: why}
	if why != lease.ReleasedNormal && why != lease.ReleasedClientExit && l.replacedUntil == 0 {
		l.session.lose(end)
	}
	return end
}

// reclaim releases the lease that expired first among the requested features, and reports whether there was one.
func (m *model) reclaim(c lease.Checkout) bool {
	asked := map[string]bool{}
	for _, it := range c.Items {
		asked[it.Feature] = true
	}
	var first *modelLease
	for _, l := range m.leases {
		if l.session.tenant != c.Tenant || !asked[l.pool.ent.Feature] {
			continue
		}
		if m.due(l) <= m.now && (first == nil || m.due(l) < m.due(first) || m.due(l) == m.due(first) && l.slot < first.slot) {
			first = l
		}
	}
	if first != nil {
		m.release(first, lease.ReleasedMissedHeartbeat)
		m.moveSeats()
	}
	return first != nil
}

func (m *model) install(c lease.InstallLicense) *expected {
	x := c.License
	key := x.Tenant + "/" + x.ID
	if _, there := m.licenses[key]; there && !c.Replace {
		return expectRefusal(lease.Invalid)
	}
	serials := map[string]bool{}
	for k, o := range m.licenses {
		for _, e := range o.Entitlements {
			serials[o.Vendor+"/"+e.Serial] = k != key
		}
	}
	for _, e := range x.Entitlements {
		if serials[x.Vendor+"/"+e.Serial] {
			return expectRefusal(lease.Invalid)
		}
		serials[x.Vendor+"/"+e.Serial] = true
	}
	m.licenses[key] = x
	for _, e := range x.Entitlements {
		if !slices.ContainsFunc(m.pools, func(p *modelPool) bool { return p.includes(x, e) }) {
			m.pools = append(m.pools, &modelPool{tenant: x.Tenant, vendor: x.Vendor, ent: e, charges: map[string][]int{}, last: map[int]lease.Token{}, excess: map[string]int{}})
		}
	}
	m.chooseExcess()
	m.moveSeats()
	m.dropPools()
	return &expected{}
}

func (m *model) remove(c lease.RemoveLicense) *expected {
	if _, there := m.licenses[c.Tenant+"/"+c.ID]; !there {
		return expectRefusal(lease.Invalid)
	}
	delete(m.licenses, c.Tenant+"/"+c.ID)
	m.chooseExcess()
	m.moveSeats()
	m.dropPools()
	return &expected{}
}

// dropPools removes pools that have neither a license nor a lease. If such a pool is created again, its fencing tokens are
// higher than all tokens issued so far.
func (m *model) dropPools() {
	had := len(m.pools)
	m.pools = slices.DeleteFunc(m.pools, func(p *modelPool) bool {
		for _, x := range m.licenses {
			for _, e := range x.Entitlements {
				if p.includes(x, e) {
					return false
				}
			}
		}
		return p.inUse() == 0
	})
	if len(m.pools) < had {
		m.floor = max(m.floor, m.high)
	}
}
