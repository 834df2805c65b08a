package lease_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

const lingerTime = 8 * time.Hour

func lingering(e lease.Entitlement) lease.Entitlement {
	e.LingerMin = lingerTime
	e.Profile = lease.Profile{Lifespan: lease.MaxTTL, Grace: lease.MaxGrace}
	return e
}

// besideOthers returns a customer whose cluster also has a second vendor and a second tenant. Both have a lingering seat of
// paint, and the tenant has free seats.
func besideOthers(t *testing.T, version uint32) *customer {
	c := &customer{world: newWorldAt(t, version), sessions: 1}
	lab := license("lab", lingering(feature("paint", 9)))
	lab.Tenant = "lab"
	c.replace(lab)
	c.replace(ofZeta(license("zeta", lingering(feature("paint", 1)))))
	request := checkoutBy(1, "owner-1", "paint", 1)
	request.Tenant = "lab"
	c.must(request)
	c.exit(1)
	c.equal("the second vendor's user starts", c.start("zoe", seatOf("paint")), true)
	c.exit(c.sessions)
	return c
}

// visit lets some owners start a program one after another, and returns those who got their seats. Each program exits before
// the next one starts.
func (c *customer) visit(items []lease.Item, owners ...int) (served []int) {
	c.t.Helper()
	for _, owner := range owners {
		c.sessions++
		request := checkoutBy(c.sessions, fmt.Sprint("owner-", owner), "", 1)
		request.Items = slices.Clone(items)
		for i := range items {
			request.Items[i].Accept.Keys = oldKey
		}
		if c.do(request).Refusal == nil {
			served = append(served, owner)
			c.wait(time.Second)
			c.exit(c.sessions)
		}
	}
	return served
}

func (c *customer) serves(what string, got []int, want ...int) {
	c.t.Helper()
	c.equal(what, fmt.Sprint(got), fmt.Sprint(want))
}

var onePaint = []lease.Item{seatOf("paint")}

// A lingeringProduct sells a request to some number of owners.
type lingeringProduct struct {
	entries func(owners int) []lease.Entitlement
	request []lease.Item
}

func lingeringProducts() map[string]lingeringProduct {
	one := func(entry func(int) lease.Entitlement) func(int) []lease.Entitlement {
		return func(n int) []lease.Entitlement { return []lease.Entitlement{lingering(entry(n))} }
	}
	unsharedStudio := func(n int) lease.Entitlement {
		e := studio(n)
		e.Share = lease.ShareRule{}
		return e
	}
	forTokens := func(share lease.ShareRule, counted bool) func(int) []lease.Entitlement {
		return func(n int) []lease.Entitlement {
			price := lingering(tokens("paint", 3, "units"))
			price.Share = share
			if counted {
				price.Uncounted = false
				price.Count = n
			}
			return []lease.Entitlement{feature("units", 3*n), price}
		}
	}
	minCheckout := func(n int) []lease.Entitlement {
		e := shared("paint", n, 4)
		e.MinCheckout = lingerTime
		return []lease.Entitlement{e}
	}
	both := []lease.Item{seatOf("paint"), seatOf("sculpt")}
	threeSeats := []lease.Item{{Feature: "paint", Count: 3}}
	return map[string]lingeringProduct{
		"unshared seats":              {one(func(n int) lease.Entitlement { return feature("paint", n) }), onePaint},
		"shared seats":                {one(func(n int) lease.Entitlement { return shared("paint", n, 4) }), onePaint},
		"several unshared seats":      {one(func(n int) lease.Entitlement { return feature("paint", 3*n) }), threeSeats},
		"several shared seats":        {one(func(n int) lease.Entitlement { return shared("paint", 3*n, 4) }), threeSeats},
		"overdraft that is forbidden": {one(func(n int) lease.Entitlement { return withOverdraft(feature("paint", n), 1) }), onePaint},
		"shared suite":                {one(studio), onePaint},
		"unshared suite":              {one(unsharedStudio), onePaint},
		"all of a shared suite":       {one(studio), both},
		"all of an unshared suite":    {one(unsharedStudio), both},
		"unshared license tokens":     {forTokens(lease.ShareRule{}, false), onePaint},
		"shared license tokens":       {forTokens(lease.DefaultShareRule, false), onePaint},
		"a price with a count":        {forTokens(lease.ShareRule{}, true), onePaint},
		"minimum checkout time":       {minCheckout, onePaint},
	}
}

// reduced returns a customer with five lingering owners and a license for four.
func (x lingeringProduct) reduced(t *testing.T, version uint32) *customer {
	c := besideOthers(t, version)
	c.install("a", x.entries(5)...)
	c.serves("before the reduction", c.visit(x.request, 1, 2, 3, 4, 5), 1, 2, 3, 4, 5)
	c.install("a", x.entries(4)...)
	return c
}

func TestReductionLocksOutOnlyTheOwnersOfExcessLingeringSeats(t *testing.T) {
	for name, x := range lingeringProducts() {
		t.Run(name, func(t *testing.T) {
			c := x.reduced(t, lease.LatestLogVersion)
			c.serves("after the reduction", c.visit(x.request, 6, 1, 2, 3, 4, 5), 2, 3, 4, 5)

			c = x.reduced(t, 7)
			c.serves("at log version 7", c.visit(x.request, 1, 2, 3, 4, 5))
			c.equal("error from raising the log version", c.SetLogVersion(8), error(nil))
			c.serves("after the upgrade", c.visit(x.request, 5, 4, 3, 2, 1), 5, 4, 3, 2)
		})
	}
}

func TestFiveOwnersCannotTakeTurnsOnFourSeats(t *testing.T) {
	for name, x := range lingeringProducts() {
		t.Run(name, func(t *testing.T) {
			c := x.reduced(t, lease.LatestLogVersion)
			for range 5 {
				c.wait(lingerTime / 4)
				c.expireDue()
				c.serves("owners", c.visit(x.request, 1, 5, 1, 4, 1, 3, 1, 2, 1), 5, 4, 3, 2)
			}
			for _, p := range c.Pools("default") {
				c.equal("seats in excess after the linger time", p.OverUse, 0)
			}
		})
	}
}

func TestOwnerWhoExitsAfterTheExcessIsGoneKeepsTheLingeringSeat(t *testing.T) {
	c := besideOthers(t, lease.LatestLogVersion)
	c.install("a", lingering(feature("paint", 3)))
	for owner := 1; owner <= 3; owner++ {
		c.start(fmt.Sprint("owner-", owner), seatOf("paint"))
	}
	last := c.sessions
	c.install("a", lingering(feature("paint", 2)))
	c.exit(last - 2)
	c.wait(time.Minute)
	c.exit(last)
	c.serves("owners", c.visit(onePaint, 1, 3, 1, 3), 3, 3)
}

func TestLingeringSeatsAreReusedAfterTheGraceDaysOfASmallerRenewal(t *testing.T) {
	for name, renewal := range map[string]lease.Entitlement{"same version": feature("paint", 4), "next version": next(feature("paint", 4))} {
		t.Run(name, func(t *testing.T) {
			c := besideOthers(t, lease.LatestLogVersion)
			c.install("old", lingering(during(feature("paint", 5), -366, -1)))
			c.install("new", lingering(during(renewal, -1, 364)))
			c.wait(13*day - time.Hour)
			c.serves("during the grace days", c.visit(onePaint, 1, 2, 3, 4, 5), 1, 2, 3, 4, 5)
			c.wait(2 * time.Hour)
			c.equal("owners after the grace days", len(c.visit(onePaint, 1, 2, 3, 4, 5, 1, 2, 3, 4, 5)), 8)
		})
	}
}

func TestLingeringSeatsAreReusedInEachReducedPoolOfAProduct(t *testing.T) {
	c := besideOthers(t, lease.LatestLogVersion)
	c.install("a", lingering(feature("paint", 3)), lingering(next(feature("paint", 2))))
	c.visit(onePaint, 1, 2, 3, 4, 5)
	c.install("a", lingering(feature("paint", 2)), lingering(next(feature("paint", 1))))
	c.serves("owners", c.visit(onePaint, 1, 2, 3, 4, 5), 2, 3, 5)
}

func TestSmallLingeringLeaseUsesTheRoomThatALargeOneCannot(t *testing.T) {
	c := besideOthers(t, lease.LatestLogVersion)
	twoSeats := []lease.Item{{Feature: "paint", Count: 2}}
	c.install("a", lingering(feature("paint", 5)))
	c.visit(onePaint, 1)
	c.visit(twoSeats, 2, 3)
	c.install("a", lingering(feature("paint", 3)))
	c.serves("owners of two seats", c.visit(twoSeats, 2, 3), 3)
	c.serves("owners of one seat", c.visit(onePaint, 1), 1)
}

func TestOwnerOfTwoLingeringSeatsGetsTheOneThatIsCovered(t *testing.T) {
	for _, name := range []string{"unshared seats", "unshared suite", "unshared license tokens"} {
		t.Run(name, func(t *testing.T) {
			x := lingeringProducts()[name]
			c := besideOthers(t, lease.LatestLogVersion)
			c.install("a", x.entries(2)...)
			c.start("ann", seatOf("paint"))
			c.start("ann", seatOf("paint"))
			c.exit(c.sessions - 1)
			c.wait(time.Minute)
			c.exit(c.sessions)
			c.install("a", x.entries(1)...)
			c.equal("programs", [2]bool{c.start("ann", seatOf("paint")), c.start("ann", seatOf("paint"))}, [2]bool{true, false})
		})
	}
}

func TestLingeringSeatsAreReusedAfterAPolicyWithdrawsTheOverdraft(t *testing.T) {
	c := besideOthers(t, lease.LatestLogVersion)
	c.install("a", lingering(withOverdraft(feature("paint", 2), 1)))
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "paint", Seats: 1})
	c.serves("with overdraft", c.visit(onePaint, 1, 2, 3), 1, 2, 3)
	c.policy()
	c.serves("without overdraft", c.visit(onePaint, 1, 2, 3), 2, 3)
}

func TestWaiterGetsItsLingeringSeatOnceThatIsCovered(t *testing.T) {
	x := lingeringProducts()["unshared seats"]
	c := x.reduced(t, lease.LatestLogVersion)
	for session, name := range []string{"newcomer", "owner-1"} {
		request := checkoutBy(byte(100+session), name, "paint", 1)
		request.Wait = time.Hour
		c.mustRefuse(lease.InQueue, request)
	}
	c.serves("owners who pass the waiters", c.visit(onePaint, 2, 3, 4, 5), 2, 3, 4, 5)
	c.install("a", x.entries(5)...)
	c.equal("leases of the newcomer", len(c.must(lease.Renew{Session: session(100)}).Leases), 0)
	c.equal("leases of the owner", len(c.must(lease.Renew{Session: session(101)}).Leases), 1)
}

func TestRenewalMovesALingeringSeatBesideOverdraft(t *testing.T) {
	for name, x := range lingeringProducts() {
		t.Run(name, func(t *testing.T) {
			for version, want := range map[uint32]int{7: 0, lease.LatestLogVersion: 1} {
				c := besideOthers(t, version)
				entries := x.entries(2)
				size := entries[0].Count / 2
				entries[0].Overdraft = size
				if name == "a price with a count" {
					entries[1].Count++
				}
				c.install("a", entries...)
				c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: entries[0].Feature, Vendor: "acme", Seats: size})
				c.serves("before the renewal", c.visit(x.request, 1), 1)
				c.equal("running programs", c.start("bob", x.request[0]) && c.start("cy", x.request[0]), true)
				for i := range entries {
					entries[i] = next(entries[i])
				}
				c.install("a", entries...)
				c.equal(fmt.Sprint("owners served at log version ", version), len(c.visit(x.request, 1)), want)
			}
		})
	}
}

func TestRaisingTheLogVersionTo8KeepsSparedSeats(t *testing.T) {
	c := &customer{world: newWorldAt(t, 6)}
	c.install("old", endAtExpiry(during(feature("cad", 2), -366, -1)))
	c.install("new", endAtExpiry(during(feature("cad", 2), -1, 364)))
	c.equal("programs", c.startMany(4, "cad"), 4)
	c.equal("error from setting log version 7", c.SetLogVersion(7), error(nil))
	c.equal("error from setting log version 8", c.SetLogVersion(8), error(nil))
	c.equal("programs that keep running", c.survivors(1, 2, 3, 4), 4)
	c.wait(14 * day)
	c.equal("programs that keep running after the grace days", c.survivors(1, 2, 3, 4), 2)
}
