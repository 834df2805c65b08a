package lease

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
)

// Every seat of a listed checkout is counted by one lease. If the checkout belongs to a job that has a lease here, that
// lease counts it. Otherwise the ledger creates a lease, which uses the job's booking if there is one.

// The leases that the ledger creates for listed checkouts. They last until a report no longer lists the checkout.
const (
	// PinExternal marks the lease of a checkout that was made directly on the third-party server. Its end time is
	// unknown, so waiting requests do not keep other seats idle for it.
	PinExternal PinKind = 70
	// PinExternalJob marks the lease of a booked job. It also ends when the booking is cancelled.
	PinExternalJob PinKind = 71
)

func (p *Pin) external() bool { return p != nil && (p.Kind == PinExternal || p.Kind == PinExternalJob) }

func (t *tables) isExternal(lease leaseSlot) bool { return t.pinAt(lease).external() }

// addCheckouts stores the new checkouts of an update and returns their slots.
func (ld *Ledger) addCheckouts(k mirrorKey, changes []ExternalChange) (slots []externalCheckoutSlot) {
	for i := range changes {
		pool := ld.external.pools[k][changes[i].ExternalKey]
		for _, c := range changes[i].Begun {
			if ld.external.checkouts[pool][c.ID] == 0 {
				slots = append(slots, ld.external.checkoutSlots.Take())
				ld.setExternalCheckout(slots[len(slots)-1], &ExternalCheckoutRecord{Pool: uint32(pool), ExternalCheckout: c})
			}
		}
	}
	return slots
}

func (ld *Ledger) checkoutsIn(pool externalPoolSlot) []externalCheckoutSlot {
	return slices.Sorted(maps.Values(ld.external.checkouts[pool]))
}

// endCheckouts removes the checkouts that a change ends.
func (ld *Ledger) endCheckouts(pool externalPoolSlot, c *ExternalChange) {
	end := func(slot externalCheckoutSlot) {
		ld.endLeasesOf(slot)
		ld.setExternalCheckout(slot, nil)
	}
	for _, id := range c.Ended {
		if slot := ld.external.checkouts[pool][id]; slot != 0 {
			end(slot)
		}
	}
	if c.Presence == PoolRemoved {
		for _, slot := range ld.checkoutsIn(pool) {
			end(slot)
		}
	}
}

// loosenCheckouts detaches the checkouts of an external pool from their leases, so that the next report counts them again.
func (ld *Ledger) loosenCheckouts(pool externalPoolSlot) {
	for _, slot := range ld.checkoutsIn(pool) {
		ld.endLeasesOf(slot)
		ld.setExternalCheckout(slot, &ExternalCheckoutRecord{Pool: uint32(pool), ExternalCheckout: ld.externalCheckoutAt(slot).ExternalCheckout})
	}
}

// endLeasesOf ends the leases that were created for a checkout.
func (ld *Ledger) endLeasesOf(checkout externalCheckoutSlot) {
	for _, part := range ld.externalCheckoutAt(checkout).Parts {
		if ld.isExternal(part.lease()) {
			ld.endExternalLease(part.lease())
		}
	}
}

func (ld *Ledger) endExternalLease(slot leaseSlot) {
	session := ld.leases.At(slot).Session
	ld.release(slot, ReleasedNormal)
	ld.forgetSession(session)
}

// endJobLeases ends the leases that were created for a booked job, so that the next job need not wait for a report.
func (ld *Ledger) endJobLeases(booking uint64) {
	for _, slot := range slices.Sorted(maps.Keys(ld.external.jobLeases[booking])) {
		ld.endExternalLease(slot)
	}
}

// detachCheckouts runs before a lease ends. The job has most likely released its seats on the third-party server too, so
// they count as free until a later report says otherwise.
func (ld *Ledger) detachCheckouts(lease leaseSlot) {
	for _, slot := range slices.Clone(ld.external.checkoutsOf[lease]) {
		h := *ld.externalCheckoutAt(slot)
		h.Parts = slices.DeleteFunc(slices.Clone(h.Parts), func(part CheckoutPart) bool { return part.lease() == lease })
		h.Loosened = ld.Now()
		ld.setExternalCheckout(slot, &h)
	}
}

// countCheckouts finds or creates the leases for new checkouts. After a complete report, it does the same for checkouts
// that have outlived their job's lease. New checkouts come first, because they are more likely to belong to a new job.
func (ld *Ledger) countCheckouts(index uint64, m *MirrorRecord, checkouts []externalCheckoutSlot, complete bool) {
	if complete {
		isNew := map[externalCheckoutSlot]bool{}
		for _, slot := range checkouts {
			isNew[slot] = true
		}
		for _, slot := range slices.Sorted(maps.Keys(ld.external.loose[m.key()])) {
			if h := ld.externalCheckoutAt(slot); !isNew[slot] && h.Loosened <= max(0, m.Reported.At) && ld.externalPoolAt(h.pool()).Listed {
				checkouts = append(checkouts, slot)
			}
		}
	}
	checkouts = slices.DeleteFunc(checkouts, func(slot externalCheckoutSlot) bool {
		return ld.groupOfRecord(ld.externalCheckoutAt(slot).pool()) == nil
	})
	jobs := ld.findJobs(m, checkouts)
	// A job that names its user and host is matched before one that leaves them open.
	for _, form := range [...]struct{ user, host bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		for _, slot := range checkouts {
			if h := ld.externalCheckoutAt(slot); len(jobs.open) > 0 && h.Host != "" && h.loose() > 0 {
				for _, who := range h.readings() {
					name := jobNameOf(who, m.AnyHost)
					if !form.user {
						name.user = ""
					}
					if !form.host {
						name.host = ""
					}
					ld.matchJobs(index, m, slot, who, name, jobs)
				}
			}
		}
	}
	for _, slot := range checkouts {
		if h := ld.externalCheckoutAt(slot); h.loose() > 0 {
			who := h.readings()[0]
			who.Project = MirrorProjectPrefix + m.Name
			ld.addExternalLease(index, m, slot, who, plan{pool: ld.poolForCheckout(h), item: Item{Count: h.loose()}})
		}
	}
}

// maxNameWords limits how many words of a report's line are tried as the user's name.
const maxNameWords = 6

// readings returns the ways to read a checkout's user, host and display, most likely first. A report separates them
// with spaces, but the user and the display can contain spaces too.
func (c *ExternalCheckout) readings() []Principal {
	list := []Principal{{User: c.User, Host: c.Host, Display: c.Display}}
	words := strings.Fields(c.User + " " + c.Host + " " + c.Display)
	for n := 1; len(words) > 3 && n < min(len(words), maxNameWords+1); n++ {
		who := Principal{User: strings.Join(words[:n], " "), Host: words[n], Display: strings.Join(words[n+1:], " ")}
		if who != list[0] && max(len(who.User), len(who.Display)) <= MaxNameLen {
			list = append(list, who)
		}
	}
	return list
}

// jobName is a user and a host without their case and domain, so that the names of both servers can be compared.
type jobName struct{ user, host string }

func jobNameOf(who Principal, anyHost bool) jobName {
	host := who.Host
	if anyHost {
		host = ""
	} else if _, err := netip.ParseAddr(host); err != nil {
		host, _, _ = strings.Cut(host, ".")
	}
	return jobName{strings.ToLower(who.User[strings.LastIndex(who.User, `\`)+1:]), strings.ToLower(host)}
}

// job is a lease or a line of a booking whose seats no report has listed yet.
type job struct {
	lease  leaseSlot
	booked BookedLease
	pool   poolSlot
	left   int
}

type jobKey struct {
	jobName
	group *mirrorGroup
}

// jobIndex holds the jobs that new checkouts may belong to, oldest booking first.
type jobIndex struct {
	open   map[jobKey][]*job
	groups map[string][]*mirrorGroup // by feature
}

// findJobs collects the jobs of the features that the given checkouts are for.
func (ld *Ledger) findJobs(m *MirrorRecord, checkouts []externalCheckoutSlot) jobIndex {
	jobs := jobIndex{map[jobKey][]*job{}, map[string][]*mirrorGroup{}}
	add := func(who Principal, x *job) {
		k := jobKey{jobNameOf(who, m.AnyHost), ld.mirroredIn(x.pool)}
		jobs.open[k] = append(jobs.open[k], x)
	}
	booked := map[poolSlot]bool{}
	for _, slot := range checkouts {
		k := ld.externalPoolAt(ld.externalCheckoutAt(slot).pool()).feature()
		if jobs.groups[k.feature] != nil {
			continue
		}
		for _, pool := range ld.poolIndex.ofFeature(k) {
			g := ld.mirroredIn(pool)
			if g == nil {
				continue
			}
			if g.pools[0] == pool {
				jobs.groups[k.feature] = append(jobs.groups[k.feature], g)
			}
			if ld.booking.booked(pool) > 0 {
				booked[pool] = true
			}
			for _, lease := range slices.Sorted(ld.leaseIndex.inPool(pool)) {
				if l := ld.leases.At(lease); int(l.Count) > ld.external.confirmed[lease] {
					add(ld.principalOf(l.Session), &job{lease: lease, pool: pool, left: int(l.Count) - ld.external.confirmed[lease]})
				}
			}
		}
	}
	if len(booked) == 0 {
		return jobs
	}
	for _, slot := range ld.bookingsOf(m.Tenant) {
		r := ld.bookingAt(slot)
		for n, line := range r.Lines {
			if booked[line.pool()] && line.Used < line.Item.Count {
				add(r.Only, &job{
					booked: BookedLease{Booking: uint32(slot), Number: r.Number, Line: uint32(n)},
					pool:   line.pool(),
					left:   line.Item.Count - line.Used,
				})
			}
		}
	}
	return jobs
}

// matchJobs attributes a checkout to the jobs with a given name. It prefers jobs that got their seats from the same
// pool, but a job can end up on any server or version of its feature.
func (ld *Ledger) matchJobs(index uint64, m *MirrorRecord, checkout externalCheckoutSlot, who Principal, name jobName, jobs jobIndex) {
	pool := ld.externalCheckoutAt(checkout).pool()
	for _, g := range slices.Concat([]*mirrorGroup{ld.groupOfRecord(pool)}, jobs.groups[ld.externalPoolAt(pool).Feature]) {
		for k := (jobKey{name, g}); len(jobs.open[k]) > 0 && ld.externalCheckoutAt(checkout).loose() > 0; {
			x := jobs.open[k][0]
			seats := min(x.left, ld.externalCheckoutAt(checkout).loose())
			x.left -= seats
			if x.left == 0 {
				jobs.open[k] = jobs.open[k][1:]
				if len(jobs.open[k]) == 0 {
					delete(jobs.open, k)
				}
			}
			if x.lease != 0 {
				ld.attachCheckout(checkout, x.lease, seats)
				continue
			}
			booker := ld.bookingAt(x.booked.booking()).booker()
			booked := x.booked
			booked.Seats = uint32(seats)
			user := Principal{User: cmp.Or(booker.User, who.User), Host: who.Host, Display: who.Display, Project: booker.Project}
			ld.addExternalLease(index, m, checkout, user, plan{pool: x.pool, item: Item{Count: seats}, booked: booked})
		}
	}
}

func (ld *Ledger) attachCheckout(checkout externalCheckoutSlot, lease leaseSlot, seats int) {
	h := *ld.externalCheckoutAt(checkout)
	if at := slices.IndexFunc(h.Parts, func(part CheckoutPart) bool { return part.lease() == lease }); at >= 0 {
		h.Parts = slices.Clone(h.Parts)
		h.Parts[at].Seats += seats
	} else {
		h.Parts = append(slices.Clip(h.Parts), CheckoutPart{uint32(lease), seats})
	}
	ld.setExternalCheckout(checkout, &h)
}

// addExternalLease creates a lease for seats of a listed checkout. The third-party server has already granted them, so
// they are not subject to admit, but they count toward the pool, its caps and its reservations like any other lease.
func (ld *Ledger) addExternalLease(index uint64, m *MirrorRecord, checkout externalCheckoutSlot, who Principal, p plan) {
	var id SessionID
	for n := 0; id.IsZero() || ld.findSession(id) != 0; n++ {
		sum := sha256.Sum256(fmt.Appendf(nil, "external checkout %d %d", ld.Grants, n))
		copy(id[:], sum[:])
	}
	session := ld.addSession(SessionRecord{
		ID:          id,
		Tenant:      m.Tenant,
		Principal:   who,
		InstanceID:  MirrorProjectPrefix + m.Name,
		Incarnation: 1,
		Ephemeral:   true,
		Closed:      true,
	})
	p.item.Feature = ld.pools.At(p.pool).Feature
	p.item.Version = ld.externalCheckoutAt(checkout).Version
	p.alone = true
	lease := ld.grant(index, session, ld.match(m.Tenant, who), &p, 0)
	pin := Pin{Kind: PinExternal, End: Never}
	if p.booked.Seats > 0 {
		pin.Kind = PinExternalJob
	}
	ld.pin(lease, pin)
	ld.attachCheckout(checkout, lease, p.item.Count)
}

// poolForCheckout chooses the pool that counts a checkout. Among the pools of an installed license, it prefers the
// version that the report names, and then the lowest one that covers the requested version and has room.
func (ld *Ledger) poolForCheckout(h *ExternalCheckoutRecord) poolSlot {
	version := cmp.Or(h.PoolVersion, ld.externalPoolAt(h.pool()).Version)
	rank := func(i poolSlot) int {
		switch p := ld.pools.At(i); {
		case !ld.poolIndex.valid(i):
			return 4
		case version != "" && CompareVersions(p.Version, version) == 0:
			return 0
		case !p.covers(h.Version):
			return 3
		case ld.freeSeats(i) < h.loose():
			return 2
		}
		return 1
	}
	return slices.MinFunc(ld.groupOfRecord(h.pool()).pools, func(x, y poolSlot) int { return cmp.Compare(rank(x), rank(y)) })
}

// refuseExternalKill explains that only the third-party server can reclaim the seats of a listed checkout.
func (ld *Ledger) refuseExternalKill(lease leaseSlot) *Refusal {
	p := ld.externalPoolAt(ld.externalCheckoutAt(ld.external.checkoutsOf[lease][0]).pool())
	return refuse(Invalid, "no lease was killed, because lease %d is a checkout on %s; remove it there with that server's own lmremove or rlmremove",
		ld.leases.At(lease).id(lease), serverText(p.source()))
}

func serverText(s ExternalSource) string {
	if s.Server == "" {
		return "the third-party server of mirror " + s.Mirror
	}
	return "the third-party server " + s.Server
}
