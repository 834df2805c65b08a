package invariants

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var licenseChangeCases = []string{
	"Checkout ok", "Checkout no_seats", "Checkout queued", "Borrow ok", "InstallLicense ok", "RemoveLicense ok", "seats held back",
	"another variant is overused", "replaced variant in use",
	"shared seat", "lease ends with its license", "seat moves to a renewal",
}

// licenseChanges is a property test that renews, reduces and removes licenses while their seats are in use. If a pool is then
// overused by n seats, the other pools of the same feature variant must withhold n free seats, and must grant the rest. A variant
// that replaces another also takes over its overuse.
func licenseChanges(r *run) {
	c := r.newClusterWith(accountChecks | consistencyChecks | listingChecks)
	variants := pick(r, []string{""}, []string{"basic", "pro"}, []string{"basic", "pro"})
	terms := seats("cad", 0)
	terms.Profile = lease.DefaultProfile
	terms.Share = pick(r, lease.ShareRule{}, sharedBy(3))
	terms.LingerMin = pick(r, 0, 0, 2*time.Minute)
	terms.EndAtExpiry = r.OneIn(2)
	moves := !r.OneIn(4)
	editions := &editions{cluster: c, variants: variants, replacedBy: map[string]string{}}
	c.observe = func(s result) {
		r.noteResult(s)
		editions.update()
		editions.checkPools(s)
	}
	license := func(file string) { c.do(install(tenant, "acme", file, changedLines(c, terms, variants, moves)...)) }
	license("file-0")
	for range r.Steps(150) {
		n := r.IntN(14)
		someone := client{n, tenant, lease.Principal{User: users[n%len(users)], Host: "h1"}}
		item := lease.Item{Feature: "cad", Version: pick(r, "", "", "", "2", "3"), Count: pick(r, 1, 1, 1, 2, 3)}
		if !r.OneIn(4) {
			item.Accept.Variant = pick(r, variants...)
		}
		file := pick(r, "file-0", "file-0", "file-1")
		c.clock.Wait(r.Seconds(0, 10))
		editions.update() // the clock has advanced, so licenses may have started or expired before the next command
		switch x := r.IntN(42); {
		case x < 16:
			request := someone.checkout(item)
			request.Wait = pick(r, 0, 0, 0, r.Seconds(1, 60))
			c.do(request)
		case x < 23:
			c.do(someone.checkIn())
		case x < 33:
			c.do(someone.renew())
		case x < 35:
			c.do(someone.borrow(item, r.Seconds(30, 300)))
		case x < 39:
			license(file)
		case x < 40:
			c.do(lease.RemoveLicense{Tenant: tenant, ID: file})
		default:
			c.must(policy(tenant, someRules(r,
				lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Time: 10 * time.Minute},
				lease.Rule{Kind: lease.RuleReserve, Feature: "cad", Who: user("ann"), Seats: r.Between(1, 3)},
				lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: r.Between(1, 2)})...))
		}
		if due := c.fsm.Due(100); len(due) > 0 {
			c.Propose(due...)
		}
	}
}

func someRules(r *run, rules ...lease.Rule) (chosen []lease.Rule) {
	for _, rule := range rules {
		if r.OneIn(2) {
			chosen = append(chosen, rule)
		}
	}
	return chosen
}

// changedLines returns random license entries with the given terms, usually for all variants. If moves is true, it also varies
// the version and the terms, so that the seats may belong to other pools than before.
func changedLines(c *cluster, terms lease.Entitlement, variants []string, moves bool) (lines []lease.Entitlement) {
	r := c.run
	if r.OneIn(4) {
		variants = []string{pick(r, variants...)}
	}
	for i := range len(variants) + r.IntN(2) {
		line := terms
		line.Count = r.Between(1, 4)
		line.Variant = variants[i%len(variants)]
		line.Overdraft = pick(r, 0, 0, 1)
		if moves {
			line.Version = fmt.Sprint(r.Between(1, 3))
			// Entries that differ in a license term, such as IdleFloor, go into separate pools.
			line.IdleFloor = pick(r, 0, 0, time.Hour)
		}
		soon := c.clock.Date() + lease.Date(r.Seconds(1, 200)/time.Millisecond)
		switch r.IntN(10) {
		case 1:
			line.Expiry = soon
		case 2:
			line.Start = soon
		case 3:
			line.Issued = c.clock.Date()
			line.Start = pick(r, 0, soon)
			line.Supersedes = []string{"cad"}
		}
		lines = append(lines, line)
	}
	return lines
}

// editions tracks which of at most two variants of "cad" has replaced the other.
type editions struct {
	*cluster
	variants []string
	// seats and superseded hold each variant's licensed seats and number of superseded entries, and files the installed licenses.
	seats, superseded map[string]int
	files             map[[2]string]*licenseFile
	// replacedBy maps a variant that has no valid license to the variant that has taken its place.
	replacedBy map[string]string
}

// update applies the rule that a variant is replaced if a file replaces or supersedes its last seats and adds seats to another.
func (e *editions) update() {
	today := e.clock.Date()
	seats, superseded := map[string]int{}, map[string]int{}
	lost, replacing := map[string]bool{}, map[*licenseFile]bool{}
	for id, file := range e.licenses {
		replacing[file] = slices.ContainsFunc(file.lines, func(l line) bool { return len(l.Supersedes) > 0 })
		if old := e.files[id]; old != nil && old != file {
			replacing[file] = true
			for _, l := range old.lines {
				lost[l.Variant] = true
			}
		}
	}
	successor := ""
	for _, variant := range e.variants {
		f := family{acme("cad").product, variant}
		seats[variant], _ = e.licensed(f, today)
		for l := range e.lines(f) {
			if e.configuration.superseded(l, today) {
				superseded[variant]++
			}
			if replacing[l.file] && e.valid(l, today) && seats[variant] > e.seats[variant] {
				successor = variant
			}
		}
	}
	for _, variant := range e.variants {
		switch {
		case seats[variant] > 0:
			delete(e.replacedBy, variant)
		case successor != "" && (lost[variant] || superseded[variant] > e.superseded[variant]):
			e.replacedBy[variant] = successor
		}
	}
	e.seats, e.superseded, e.files = seats, superseded, maps.Clone(e.licenses)
}

// poolSums adds up the seat counts of one variant's pools, and of the pools of any variant that it has replaced.
type poolSums struct {
	allowed, inUse, reserved, heldBack, queued int
	// excess is the number of seats in use beyond the limits of their pools. spare is the number of unused seats in the pools
	// that are below their limits.
	excess, spare int
	// paid is the number of allowed seats without overdraft.
	paid  int
	pools []lease.PoolStatus
}

// onlyCoveringOverdraftIsLeft reports whether all paid seats are taken, and one of them is held back for a program of a higher
// version. That program is then covered by overdraft, which cannot be granted again.
func (n *poolSums) onlyCoveringOverdraftIsLeft() bool {
	return n.inUse >= n.paid && slices.ContainsFunc(n.pools, func(low lease.PoolStatus) bool {
		return low.HeldBack > 0 && slices.ContainsFunc(n.pools, func(high lease.PoolStatus) bool {
			return high.OverUse > 0 && versionNumber(high.Version) > versionNumber(low.Version)
		})
	})
}

func (n *poolSums) add(p lease.PoolStatus) {
	allowed := p.Total + p.OverdraftAllowed
	n.allowed += allowed
	n.paid += p.Total
	n.pools = append(n.pools, p)
	n.inUse += p.InUse
	n.reserved += p.Reserved
	n.heldBack += p.HeldBack
	n.queued += p.Queued
	n.excess += max(0, p.InUse-allowed)
	n.spare += max(0, allowed-p.InUse)
}

func (e *editions) checkPools(s result) {
	r, pools := e.run, e.listings.last.pools
	overused := slices.ContainsFunc(pools, func(p lease.PoolStatus) bool { return p.OverUse > 0 })
	for _, variant := range e.variants {
		var n poolSums
		for _, p := range pools {
			if cmp.Or(e.replacedBy[p.Variant], p.Variant) == variant {
				n.add(p)
				r.Note("replaced variant in use", p.Variant != variant && p.InUse > 0)
			}
		}
		require(n.inUse+n.reserved <= max(n.allowed, n.inUse), "%d seats are in use and %d are reserved, but only %d exist", n.inUse, n.reserved, n.allowed)
		require(n.heldBack == min(n.excess, n.spare), "%d seats of the variant %q are held back, with an excess of %d and %d to spare", n.heldBack, variant, n.excess, n.spare)
		if request, ok := s.cmd.(lease.Checkout); ok && s.reason() == lease.NoSeats {
			item := request.Items[0]
			anySeat := item.Count == 1 && item.Version == "" && cmp.Or(item.Accept.Variant, variant) == variant
			// A checkout may be refused despite free seats if those seats are kept for a queued request, even for one that left
			// the queue during this command.
			claimed := n.queued > 0 || slices.ContainsFunc(s.events, func(e lease.Event) bool { return e.Kind == lease.Dequeued })
			full := n.inUse >= n.allowed || r.version >= 7 && n.onlyCoveringOverdraftIsLeft()
			require(!anySeat || full || claimed || n.reserved > 0, "a request for any seat was refused with %d of %d in use", n.inUse, n.allowed)
		}
		r.Note("seats held back", n.heldBack > 0)
		r.Note("another variant is overused", overused && n.excess == 0 && n.spare > 0)
	}
}
