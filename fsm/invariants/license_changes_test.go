package invariants

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var licenseChangeCases = []string{
	"Checkout ok", "Checkout no_seats", "Checkout queued", "InstallLicense ok", "RemoveLicense ok", "seats held back", "fewer seats held back",
}

// licenseChanges moves the seats of one feature between versions and variants while they are in use. Seats that are
// in use beyond one pool's total must be held back in the others, and all remaining seats must be available.
func licenseChanges(r *run) {
	c := r.newClusterWith(consistencyChecks | listingChecks)
	var last poolSums
	c.observe = func(s result) {
		r.noteResult(s)
		sums := sumPools(c.listings.last.pools)
		sums.check(s)
		r.Note("seats held back", sums.heldBack > 0)
		r.Note("fewer seats held back", sums.heldBack < last.heldBack)
		last = sums
	}
	for range r.Steps(200) {
		n := r.IntN(14)
		someone := client{n, tenant, lease.Principal{User: users[n%len(users)], Host: "h1"}}
		file := fmt.Sprint("file-", r.IntN(2))
		c.clock.Wait(r.Seconds(0, 40))
		switch x := r.IntN(40); {
		case x < 18:
			request := someone.checkout(lease.Item{Feature: "cad", Version: pick(r, "", "", "2", "3"), Count: r.Between(1, 3)})
			request.Wait = pick(r, 0, 0, r.Seconds(1, 300))
			c.do(request)
		case x < 27:
			c.do(someone.checkIn())
		case x < 32:
			c.do(someone.renew())
		case x < 36:
			c.do(install(tenant, "acme", file, movingLines(c)...))
		case x < 37:
			c.do(lease.RemoveLicense{Tenant: tenant, ID: file})
		case x < 38:
			rules := []lease.Rule{
				{Kind: lease.RuleReserve, Feature: "cad", Who: user("ann"), Seats: r.Between(1, 3)},
				{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: r.Between(1, 2)},
			}
			c.must(policy(tenant, pick(r, nil, rules[:1], rules[1:], rules)...))
		default:
			c.do(lease.Leave{Session: someone.session()})
		}
		if due := c.fsm.Due(100); len(due) > 0 {
			c.Propose(due...)
		}
	}
}

func movingLines(c *cluster) (lines []lease.Entitlement) {
	r := c.run
	for range r.Between(1, 3) {
		line := seats("cad", r.Between(1, 5))
		line.Profile = lease.DefaultProfile
		line.Version = fmt.Sprint(r.Between(1, 4))
		line.Variant = pick(r, "", "", "eu")
		line.Overdraft = r.IntN(2)
		soon := c.clock.Date() + lease.Date(r.Seconds(1, 600)/time.Millisecond)
		switch r.IntN(6) {
		case 1:
			line.Expiry = soon
		case 2:
			line.Start = soon
		case 3:
			line.Issued = c.clock.Date()
			line.Supersedes = []string{"cad"}
		}
		lines = append(lines, line)
	}
	return lines
}

// poolSums adds up the pools of one feature.
type poolSums struct {
	allowed, inUse, reserved, heldBack, queued int
	// excess and spare are the seats by which pools are above and below what they allow.
	excess, spare int
}

func sumPools(pools []lease.PoolStatus) (sums poolSums) {
	for _, p := range pools {
		allowed := p.Total + p.OverdraftAllowed
		sums.allowed += allowed
		sums.inUse += p.InUse
		sums.reserved += p.Reserved
		sums.heldBack += p.HeldBack
		sums.queued += p.Queued
		sums.excess += max(0, p.InUse-allowed)
		sums.spare += max(0, allowed-p.InUse)
	}
	return sums
}

func (n poolSums) check(s result) {
	require(n.inUse+n.reserved <= max(n.allowed, n.inUse), "%d seats are in use and %d are reserved, but only %d exist", n.inUse, n.reserved, n.allowed)
	require(n.heldBack == min(n.excess, n.spare), "%d seats are held back, with an excess of %d and %d to spare", n.heldBack, n.excess, n.spare)
	if request, ok := s.cmd.(lease.Checkout); ok && request.Items[0] == cad(1) && s.reason() == lease.NoSeats {
		require(n.inUse >= n.allowed || n.queued+n.reserved > 0, "a request for any seat was refused with %d of %d in use", n.inUse, n.allowed)
	}
}
