package lease

import (
	"cmp"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// This file decides which job a listed checkout belongs to. A report has the names that the program itself reports.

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

func (h *Header) jobNameOf(who Principal, anyHost bool) jobName {
	if anyHost {
		who.Host = ""
	}
	if !h.applies(namesHaveOneRule) {
		return jobNameOfV9(who)
	}
	return jobName{names.User(who.User).Short, names.Host(who.Host).Short}
}

// job is a lease or a line of a booking whose seats no report has listed yet.
type job struct {
	lease  leaseSlot
	booked BookedLease
	pool   poolSlot
	left   int
	// item is the request of the job. The Accept of a lease is not known.
	item Item
}

// jobMatcher decides which jobs a listed checkout can belong to.
type jobMatcher interface {
	mayHaveMade(ld *Ledger, x *job, h *ExternalCheckoutRecord) bool
	namesOfJob(ld *Ledger, r *BookingRecord, anyHost bool) []jobName
	correctJobs(ld *Ledger, m *MirrorRecord, checkouts []externalCheckoutSlot, jobs jobIndex) []externalCheckoutSlot
}

// ownerMatcher recognizes a job by its owner and by what it has requested.
type ownerMatcher struct{}

// mayHaveMade reports whether a job may have made a checkout in another group of pools than the one that has its seats.
// That is ruled out if the job has asked for another vendor or variant, or if it has named a version and the checkout
// is for a higher version than the job's pool has.
func (ownerMatcher) mayHaveMade(ld *Ledger, x *job, h *ExternalCheckoutRecord) bool {
	version := cmp.Or(h.Version, h.PoolVersion, ld.externalPoolAt(h.pool()).Version)
	if x.item.Version != "" && !ld.pools.At(x.pool).covers(version) {
		return false
	}
	return slices.ContainsFunc(ld.groupOfRecord(h.pool()).pools, func(i poolSlot) bool { return ld.accepts(x.item.Accept, i) })
}

// namesOfJob returns the names under which a report can list the job of a booking. An empty user or host matches any.
// The job's owner or host is enough to recognize it, because a container has its own user names, and a job can run on
// several hosts. The restriction of the booking must always match.
func (ownerMatcher) namesOfJob(ld *Ledger, r *BookingRecord, anyHost bool) []jobName {
	only := ld.jobNameOf(r.Only, anyHost)
	full := ld.jobNameOf(r.booker(), anyHost)
	switch {
	case only != jobName{}:
		return slices.Compact([]jobName{full, only})
	case full.user != "" && full.host != "":
		return []jobName{full, {user: full.user}, {host: full.host}}
	}
	return []jobName{full}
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
	add := func(x *job, names ...jobName) {
		for _, name := range names {
			k := jobKey{name, ld.mirroredIn(x.pool)}
			jobs.open[k] = append(jobs.open[k], x)
		}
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
			for _, lease := range ld.mirrorOrder.leases(ld, ld.leaseIndex.inPool(pool)) {
				if l := ld.leases.At(lease); int(l.Count) > ld.external.confirmed[lease] {
					x := &job{lease: lease, pool: pool, left: int(l.Count) - ld.external.confirmed[lease], item: Item{Version: ld.requestedVersion(lease)}}
					add(x, ld.jobNameOf(ld.principalOf(l.Session), m.AnyHost))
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
				add(&job{
					booked: BookedLease{Booking: uint32(slot), Number: r.Number, Line: uint32(n)},
					pool:   line.pool(),
					left:   line.Item.Count - line.Used,
					item:   line.Item,
				}, ld.jobMatcher.namesOfJob(ld, r, m.AnyHost)...)
			}
		}
	}
	return jobs
}

// matchJobs attributes a checkout to the jobs with a given name. It prefers jobs that got their seats from the same
// pool, but a job can end up on another server or version of its feature.
func (ld *Ledger) matchJobs(index uint64, m *MirrorRecord, checkout externalCheckoutSlot, who Principal, name jobName, jobs jobIndex) {
	h := ld.externalCheckoutAt(checkout)
	own := ld.groupOfRecord(h.pool())
	loose := h.loose()
	for _, g := range slices.Concat([]*mirrorGroup{own}, jobs.groups[ld.externalPoolAt(h.pool()).Feature]) {
		for loose > 0 {
			x := jobs.first(jobKey{name, g})
			if x == nil || g != own && !ld.jobMatcher.mayHaveMade(ld, x, h) {
				break
			}
			seats := min(x.left, loose)
			x.left -= seats
			loose -= seats
			if x.lease != 0 {
				ld.attachCheckout(checkout, x.lease, seats)
				continue
			}
			booked := x.booked
			booked.Seats = uint32(seats)
			holder := ld.bookingAt(booked.booking()).owner().holder(who)
			ld.addExternalLease(index, m, checkout, holder, plan{pool: x.pool, item: Item{Count: seats}, booked: booked})
		}
	}
}

// first returns the first job with a key that still has unlisted seats, or nil.
func (jobs jobIndex) first(k jobKey) *job {
	for len(jobs.open[k]) > 0 {
		if x := jobs.open[k][0]; x.left > 0 {
			return x
		}
		jobs.open[k] = jobs.open[k][1:]
	}
	delete(jobs.open, k)
	return nil
}

// correctJobs handles a checkout that has found no job, although a job of the same user and host has seats in its pool.
// If that job was matched to a checkout in another pool, the match was wrong, so the job gets this checkout instead.
// correctJobs returns the checkouts that have lost their job.
func (ownerMatcher) correctJobs(ld *Ledger, m *MirrorRecord, checkouts []externalCheckoutSlot, jobs jobIndex) (loosened []externalCheckoutSlot) {
	elsewhere := map[jobKey][]misplaced{}
	searched := map[*mirrorGroup]bool{}
	for _, slot := range checkouts {
		h := ld.externalCheckoutAt(slot)
		g := ld.groupOfRecord(h.pool())
		if h.loose() == 0 || len(jobs.groups[ld.externalPoolAt(h.pool()).Feature]) < 2 {
			continue
		}
		if !searched[g] {
			searched[g] = true
			ld.findMisplaced(m, g, elsewhere)
		}
		k := jobKey{h.name(ld, m), g}
		for len(elsewhere[k]) > 0 && ld.externalCheckoutAt(slot).loose() > 0 {
			x := &elsewhere[k][0]
			seats := min(x.Seats, ld.externalCheckoutAt(slot).loose())
			if seats < x.Seats && ld.isExternal(x.lease()) { // such a lease ends with its checkout, so it can count only one
				break
			}
			ld.attachCheckout(x.checkout, x.lease(), -seats)
			ld.attachCheckout(slot, x.lease(), seats)
			loosened = append(loosened, x.checkout)
			x.Seats -= seats
			if x.Seats == 0 {
				elsewhere[k] = elsewhere[k][1:]
			}
		}
	}
	return loosened
}

// misplaced is the part of a checkout that is counted by a job's lease in another group of pools.
type misplaced struct {
	checkout externalCheckoutSlot
	CheckoutPart
}

// findMisplaced adds the checkouts of other groups that the leases of a group count to an index.
func (ld *Ledger) findMisplaced(m *MirrorRecord, g *mirrorGroup, index map[jobKey][]misplaced) {
	for _, pool := range g.pools {
		for _, lease := range ld.mirrorOrder.leases(ld, ld.leaseIndex.inPool(pool)) {
			for _, slot := range ld.mirrorOrder.checkouts(ld, slices.Values(ld.external.checkoutsOf[lease])) {
				h := ld.externalCheckoutAt(slot)
				if own := ld.groupOfRecord(h.pool()); own != g && own != nil {
					k := jobKey{h.name(ld, m), g}
					index[k] = append(index[k], misplaced{slot, h.Parts[h.partOf(lease)]})
				}
			}
		}
	}
}

func (c *ExternalCheckout) name(ld *Ledger, m *MirrorRecord) jobName {
	return ld.jobNameOf(Principal{User: c.User, Host: c.Host}, m.AnyHost)
}
