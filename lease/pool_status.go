package lease

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// PoolStatus describes a pool in responses and listings.
type PoolStatus struct {
	Tenant, Vendor, Feature, Version string
	Total, InUse, Reserved, Queued   int
	// Booked is the part of Reserved that is booked for jobs and not checked out.
	Booked int
	// Free is how many of the licensed seats any user could check out now. Free excludes seats that are in use,
	// reserved, booked or held for waiting requests. If a seat costs license tokens or suite seats, Free is also
	// limited by how many of those are available.
	Free int
	// Provenances says who signed the pool's licenses, and whether they are bound. Callers must not change it.
	Provenances []Provenance
	// Expiring counts the pool's leases that are in their grace period.
	Expiring int
	// OverdraftAllowed is how many seats beyond Total the policy allows.
	OverdraftAllowed int
	// ReservedFor lists the reservations that are holding free seats.
	ReservedFor []Reservation
	// Expiry is the latest expiry date among the pool's valid license lines, or 0 if a valid line never expires. If no
	// line is valid, Expiry is the date when the last line expired, or else the last expiry of the lines that start later.
	Expiry Date
	// Zone is the UTC offset in which to display Expiry; see Entitlement.Zone.
	Zone int
	Terms
	Share ShareRule
	// Uncounted is true if the feature has unlimited seats, and so does any feature that pays for it. Total is
	// then only the ledger's technical limit.
	Uncounted bool
	// OverUse is how many seats are in use beyond Total, except for those that were granted as overdraft and are still
	// allowed. The leases on these extra seats stay valid until they are released.
	OverUse int
	// HeldBack is how many seats this pool withholds because other pools of the feature have too many seats in use.
	// Seats are withheld after a license is replaced while its seats are in use.
	HeldBack int
	// Drawn is how many of the pool's seats are being spent on other features, as license tokens or suite seats.
	Drawn int
	// InGrace is how many seats come from licenses that have expired but are still in their grace days. GraceEnd is
	// when the first of these licenses stops working.
	InGrace  int
	GraceEnd Date
	// LicensedOverdraft is how many extra seats the license permits beyond Total. A policy cannot allow more.
	LicensedOverdraft int
	// Packages lists the packages that provide seats to the pool.
	Packages []string
	// Ends lists the next dates when seats expire unless the license is renewed, earliest first. A past date is listed
	// if the seats are still in their grace days, or if this version has no other licensed seats.
	Ends []End
	// External is nil unless the seats belong to a third-party license server. Reserved then includes the seats that the
	// mirror keeps free, and Queued includes that server's own queue.
	External *ExternalStatus
}

// IdleHeadroom returns how many seats of a mirrored pool are kept from jobs, and are free for direct users of its server.
func (p *PoolStatus) IdleHeadroom() int {
	if p.External == nil || p.External.Stale {
		return 0
	}
	idle := p.Reserved - p.Booked
	for _, w := range p.External.Queue {
		idle -= w.Count
	}
	for _, r := range p.External.Reservations {
		idle -= r.Seats
	}
	return max(0, min(p.External.Headroom, idle, p.Total-p.InUse))
}

// Pools returns the pools of a tenant, sorted by tenant, feature and version. An empty tenant means all
// tenants.
func (ld *Ledger) Pools(tenant string) []PoolStatus {
	var scan claimScan
	var out []PoolStatus
	tenants := ld.tenantsMatching(tenant)
	n := 0
	for _, name := range tenants {
		n += len(ld.poolsOf(name))
	}
	out = slices.Grow(out, n)
	for _, name := range tenants {
		drawn := map[poolSlot]int{}
		ld.eachDrawOf(name, func(draw drawSlot) {
			d := ld.draws.At(draw)
			drawn[d.Pool] += len(d.Seats)
		})
		for _, i := range ld.listedPools(name) {
			p := ld.pools.At(i)
			st := &ld.poolIndex.states[i]
			out = append(out, PoolStatus{
				Terms:             p.Terms,
				Share:             p.Share,
				Uncounted:         ld.uncounted(p),
				OverUse:           max(0, int(p.Charged)-st.total-ld.overdraftInUse(i)),
				HeldBack:          st.heldBack + min(st.owed, max(0, ld.seatsOf(i)-int(p.Charged))),
				Drawn:             drawn[i],
				InGrace:           st.inGrace,
				GraceEnd:          st.graceEnd,
				LicensedOverdraft: st.overdraft,
				Packages:          st.packages,
				Ends:              st.ends,
				Provenances:       st.provenances,
				Tenant:            p.Tenant,
				Vendor:            p.Vendor,
				Feature:           p.Feature,
				Version:           p.Version,
				Total:             st.total,
				Free:              ld.freeForAnybody(i, &scan),
				InUse:             int(p.Charged),
				Reserved:          ld.keptByReservations(i) + ld.booking.booked(i),
				Booked:            ld.booking.booked(i),
				Queued:            ld.waiting(i),
				ReservedFor:       append(ld.reserved(i), ld.reservedExternally(i)...),
				OverdraftAllowed:  ld.overdraft(i),
				Expiring:          ld.expiringIn(i),
				Expiry:            st.expiry,
				Zone:              st.zone,
			})
			if x := ld.showExternal(i); x != nil {
				out[len(out)-1].External = x
				out[len(out)-1].Queued += len(x.Queue)
			}
		}
	}
	if len(out) == 0 {
		return nil
	}
	return out
}

func (ld *Ledger) listedPools(tenant string) []poolSlot {
	list := slices.DeleteFunc(slices.Clone(ld.poolsOf(tenant)), ld.obsolete)
	slices.SortFunc(list, func(i, j poolSlot) int {
		x, y := ld.pools.At(i), ld.pools.At(j)
		if x.Feature != y.Feature {
			return strings.Compare(x.Feature, y.Feature)
		}
		return cmp.Or(
			CompareVersions(x.Version, y.Version),
			cmp.Compare(x.Vendor, y.Vendor),
			cmp.Compare(x.Source.Server, y.Source.Server),
			cmp.Compare(i, j),
		)
	})
	return list
}

// obsolete reports whether a pool has no license line left and no seat that is in use or booked.
func (ld *Ledger) obsolete(i poolSlot) bool {
	return !ld.poolIndex.licensed(i) && ld.pools.At(i).Charged == 0 && ld.booking.booked(i) == 0
}

// expiringIn counts the leases of a pool that are in their grace period. The expiry index lets it skip most of the
// other leases.
func (ld *Ledger) expiringIn(pool poolSlot) (n int) {
	p := ld.pools.At(pool)
	if p.Charged == 0 {
		return 0
	}
	longestGrace := max(p.Profile.Grace, time.Duration(ld.poolIndex.catalogs[p.Tenant].policyGrace))
	ld.leaseIndex.byDeadline().WalkPool(pool, ld.Now().Add(longestGrace), func(slot leaseSlot) bool {
		if ld.stateOf(slot) == Expiring {
			n++
		}
		return true
	})
	return n
}

// freeForAnybody computes PoolStatus.Free.
func (ld *Ledger) freeForAnybody(pool poolSlot, scan *claimScan) int {
	if ld.fenceOf(ld.pools.At(pool).feature()) > ld.Now() {
		return 0
	}
	free := ld.unbooked(pool) - ld.keptByReservations(pool) - ld.overdraft(pool)
	free -= ld.claimedSeats(pool, free, scan)
	if p := ld.pools.At(pool); p.Draw.Of != "" {
		paid := 0
		for _, payer := range ld.payers(p) {
			paid += ld.freeForAnybody(payer, scan) / max(1, p.Draw.cost(1))
		}
		free = min(free, paid)
	}
	return max(0, free)
}

// poolAlarms returns the alarms about a vendor's pools. An empty vendor means all vendors.
func (ld *Ledger) poolAlarms(tenant, vendor string) (out []Alarm) {
	used := map[poolSlot]int{}
	for _, i := range ld.slotsOfPools(tenant) {
		p := ld.pools.At(i)
		if vendor != "" && p.Vendor != vendor {
			continue
		}
		for _, text := range ld.oversoldAlarms(i, p, used) {
			out = append(out, p.alarm(AlarmOverUse, text))
		}
		if st := &ld.poolIndex.states[i]; st.graceEnd != 0 && len(st.ends) > 0 && st.ends[0].At <= ld.Header.Calendar { // no alarm if the seats have been renewed
			a := p.alarm(AlarmGrace, st.graceAlarm(p))
			a.Text += "; install a new license"
			out = append(out, a)
		}
	}
	return out
}

func (p *PoolRecord) alarm(kind, text string) Alarm {
	a := featureAlarm(kind, p.Tenant, p.Feature, text)
	a.Variant = p.Variant
	return a
}

// graceAlarm returns the alarm text for seats whose license has expired but is still in its grace days.
func (st *poolState) graceAlarm(p *PoolRecord) string {
	what := "the license for " + seatsText(st.inGrace)
	if p.Uncounted {
		what = "its license"
	}
	lastDay := (st.graceEnd - 1).Time().In(time.FixedZone("", st.zone*60)).Format(time.DateOnly)
	return fmt.Sprintf("%s has expired, and its grace days last until %s", what, lastDay)
}
