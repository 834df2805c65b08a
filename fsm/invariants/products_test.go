package invariants

import (
	"cmp"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A productChecker verifies that no grant takes more seats of a product than the licenses sell. Unlike the account, it allows
// one feature to be sold as separate seats, in suites and for license tokens at once. Unlike package fsm/contract, it also sees
// grants from the queue and from bookings.
type productChecker struct {
	*cluster
	before *listing
}

// A soldProduct is the seats of a feature that one suite or one kind of license tokens pays for, or else its separate seats.
type soldProduct struct {
	family
	payer string
}

// A holder is a charge or a draw.
type holder struct {
	soldProduct
	charge, draw uint32
}

// holdersOf returns the seats of a lease and the payment for them, each with its size.
func holdersOf(l *listedLease) map[holder]int {
	own := family{product{l.Tenant, l.Vendor, l.Feature}, l.pool.Variant}
	holders := map[holder]int{{soldProduct: soldProduct{own, l.pool.Draw.Of}, charge: l.Charge}: l.Count}
	if l.Drawn == nil {
		return holders
	}
	payer := family{product: product{l.Tenant, l.Vendor, l.Drawn.Feature}}
	if l.pool.Draw.Suite {
		payer.variant = own.variant
		clear(holders) // only the suite's seats limit a component
	}
	holders[holder{soldProduct: soldProduct{family: payer}, draw: l.Drawn.ID}] = l.Drawn.Seats
	return holders
}

func (k *productChecker) check(s result) {
	if s.ok() && !s.Replayed {
		k.recordConfiguration(s.cmd)
	}
	before, after := k.before, k.listings.last
	k.before = after
	if s.restored() { // a restore adds the leases that were borrowed since the backup
		return
	}
	inUse := map[holder]int{}
	older := map[holder]int{} // the part that is not due to this command's grants
	grantedTo := map[holder]lease.Principal{}
	for _, l := range after.leases {
		old := cmp.Or(before.byID[l.ID], movedAndReusedBy(l, s.events, before))
		k.run.Note("seat is traded in", old != nil && old.pool.Draw.Of != l.pool.Draw.Of)
		for h, seats := range holdersOf(l) {
			inUse[h] = max(inUse[h], seats)
			if old != nil {
				older[h] = max(older[h], seats)
			} else {
				grantedTo[h] = l.Principal
			}
		}
	}
	total := map[soldProduct]int{}
	for h, seats := range inUse {
		total[h.soldProduct] += seats
	}
	for h, seats := range inUse {
		if seats > older[h] && !reuses(s, before, h, grantedTo[h], seats) {
			sold := k.sold(h.soldProduct)
			require(total[h.soldProduct] <= sold, "%d seats of %v are in use after a grant, but the licenses sell %d", total[h.soldProduct], h.soldProduct, sold)
			k.run.Note("last seat of a product", total[h.soldProduct] == sold)
		}
	}
}

// reuses reports whether a holder took over the seats of a lingering lease that the command has ended. That lease must have had
// at least as many seats, and the same user or one who may share them: "A holder is one session, or the sessions that share a seat."
func reuses(s result, before *listing, h holder, who lease.Principal, seats int) bool {
	for _, e := range s.events {
		old := before.byID[e.Lease.ID]
		if e.Kind != lease.Ended || old == nil || e.Release != lease.ReleasedLingerOver {
			continue
		}
		if !sameUser(old.Principal.User, who.User) && !mayShare(old.pool.Share, old.Principal, who) {
			continue
		}
		for ended, had := range holdersOf(old) {
			if ended.soldProduct == h.soldProduct && seats <= had {
				return true
			}
		}
	}
	return false
}

// sold returns the seats of a product that the licenses provide today, including their overdraft.
func (k *productChecker) sold(p soldProduct) (seats int) {
	for l := range k.lines(p.family) {
		if l.Draw.Of == p.payer {
			count, overdraft := k.provided(l, generator.DateAt(k.now))
			seats += count + overdraft
		}
	}
	return seats
}

func (k *productChecker) recordConfiguration(cmd lease.Command) {
	switch c := cmd.(type) {
	case lease.InstallLicense:
		k.install(c.License)
	case lease.RemoveLicense:
		delete(k.licenses, [2]string{c.Tenant, c.ID})
	case fsm.Restore:
		saved := k.run.backups[c.Sum]
		k.configuration = saved.clone()
	}
}

func TestAnotherUserOfTheHostMayReuseASeatThatIsSharedByHost(t *testing.T) {
	program := func(r *run) {
		c := r.newClusterWith(consistencyChecks | listingChecks)
		products := &productChecker{cluster: c, before: c.listings.last}
		c.observe = products.check
		line := seats("cad", 2)
		line.Share = lease.ShareRule{By: lease.MaskHost, MaxSessions: 1}
		line.LingerMin = time.Hour
		c.must(install(tenant, "acme", "a", line))
		for n, who := range []lease.Principal{{User: "ann", Host: "h1"}, {User: "bob", Host: "h2"}} {
			c.must(client{n, tenant, who}.checkout(cad(1)))
			c.must(client{n, tenant, who}.checkIn())
		}
		line.Count = 1
		c.must(install(tenant, "acme", "a", line))
		c.must(client{2, tenant, lease.Principal{User: "cy", Host: "h2"}}.checkout(cad(1)))
	}
	if failure := (property{program: program}).at(fsm.LatestVersion).Try(1); failure != nil {
		t.Error(failure)
	}
}

func TestAWaiterReusesItsLingeringSeatAsSoonAsATradeInCoversIt(t *testing.T) {
	program := func(r *run) {
		c := r.newClusterWith(consistencyChecks | listingChecks)
		products := &productChecker{cluster: c, before: c.listings.last}
		c.observe = products.check
		separate := func(version string, count int) lease.Entitlement {
			line := seats("cad", count)
			line.Version = version
			line.LingerMin = time.Hour
			return line
		}
		office := func(version string) lease.Entitlement {
			line := separate(version, 1)
			line.Feature = "office"
			line.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "cad", Count: 1}}}
			return line
		}
		c.must(install(tenant, "acme", "a", separate("2", 2)))
		c.must(install(tenant, "acme", "b", office("2")))
		bob := lease.Principal{User: "bob", Host: "h2"}
		c.must(client{0, tenant, lease.Principal{User: "ann", Host: "h1"}}.checkout(cad(2)))
		c.must(client{1, tenant, bob}.checkout(cad(1)))
		c.must(client{1, tenant, bob}.checkIn())
		c.must(install(tenant, "acme", "a", separate("1", 1)))
		c.must(install(tenant, "acme", "b", office("1")))
		waits := client{2, tenant, bob}.checkout(cad(1))
		waits.Wait = time.Minute
		c.do(waits)
		require(len(c.listings.last.leases) == 2, "the request did not wait")
		c.must(install(tenant, "acme", "b", separate("2", 1)))
		for _, l := range c.listings.last.leases {
			require(l.State == lease.Active, "the lease of %s is %v", l.Principal.User, l.State)
		}
	}
	if failure := (property{program: program}).at(fsm.LatestVersion).Try(1); failure != nil {
		t.Error(failure)
	}
}
