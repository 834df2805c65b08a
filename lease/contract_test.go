package lease_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// The tests in this file follow a customer through purchases and renewals. Package fsm/contract checks random histories.

// A customer is a ledger in which each new program gets a session of its own.
type customer struct {
	*world
	sessions byte
}

func (c *customer) install(id string, entries ...lease.Entitlement) {
	c.t.Helper()
	for i := range entries {
		entries[i].Serial = fmt.Sprint(id, "-", i)
	}
	c.replace(signedBy(license(id, entries...), 1))
}

// start starts a program and reports whether it got its seats.
func (c *customer) start(user string, item lease.Item) bool {
	c.t.Helper()
	c.sessions++
	request := checkoutBy(c.sessions, user, "", 1)
	request.Items[0] = item
	return c.do(request).Refusal == nil
}

// startMany lets n new users start a feature, and returns how many got a seat.
func (c *customer) startMany(n int, feature string) (granted int) {
	c.t.Helper()
	for range n {
		if c.start(fmt.Sprint("user-", c.sessions+1), seatOf(feature)) {
			granted++
		}
	}
	return granted
}

func (c *customer) exit(n byte) { c.must(lease.CheckIn{Session: session(n), Close: true}) }

func (c *customer) overdraftLeases() (n int) {
	leases, _ := c.Leases(lease.Filter{}, 0, 100)
	for _, l := range leases {
		if l.Overdraft {
			n++
		}
	}
	return n
}

func daysFromStart(days int) lease.Date {
	return startDate + lease.Date(days)*lease.Date(day/time.Millisecond)
}

// during limits an entry to a period, which is given in days from the ledger's first date, and gives it 14 grace days.
func during(e lease.Entitlement, from, to int) lease.Entitlement {
	e.Start = daysFromStart(from)
	e.Expiry = daysFromStart(to)
	e.GraceDays = 14
	return e
}

func next(e lease.Entitlement) lease.Entitlement { return inVersion(e, "2027.0") }

func withOverdraft(e lease.Entitlement, seats int) lease.Entitlement {
	e.Overdraft = seats
	return e
}

func studio(count int) lease.Entitlement {
	e := bundle("studio", count, true, component("paint", 1), component("sculpt", 1))
	e.Share = lease.DefaultShareRule
	return e
}

// A contractCase is a history with the result that the contract gives.
type contractCase struct {
	name string
	run  func(c *customer) any
	want any
}

var correctedInVersion7 = []contractCase{
	{"grace days beside a renewal", func(c *customer) any {
		c.install("old", during(feature("cad", 10), -366, -1))
		c.install("new", during(feature("cad", 10), -1, 364))
		return c.startMany(22, "cad")
	}, 10},
	{"grace days beside a smaller renewal", func(c *customer) any {
		c.install("old", during(withOverdraft(feature("cad", 8), 2), -366, -1))
		c.install("new", during(next(feature("cad", 5)), -1, 364))
		c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 2})
		return c.startMany(22, "cad")
	}, 8},
	{"grace days of a renewed suite", func(c *customer) any {
		c.install("old", during(studio(3), -366, -1))
		c.install("new", during(next(studio(3)), -1, 364))
		return c.startMany(4, "paint") + c.startMany(4, "sculpt")
	}, 3},
	{"grace days until the renewal starts", func(c *customer) any {
		c.install("old", during(feature("cad", 10), -366, -1))
		c.install("new", during(feature("cad", 10), 3, 364))
		before := c.startMany(11, "cad")
		for _, s := range sessionsUpTo(10) {
			c.exit(s)
		}
		c.wait(4 * day)
		return [2]int{before, c.startMany(22, "cad")}
	}, [2]int{10, 10}},
	{"separate seats are upgraded beside a suite", func(c *customer) any {
		c.install("suite", studio(3))
		c.install("paint", feature("paint", 3))
		old := c.startMany(3, "paint")
		c.install("paint", next(feature("paint", 3)))
		return old + c.startMany(3, "paint") + c.startMany(3, "sculpt")
	}, 6},
	{"a suite is upgraded beside separate seats", func(c *customer) any {
		c.install("suite", studio(3))
		c.startMany(3, "paint")
		c.install("paint", feature("paint", 3))
		c.install("suite", next(studio(3)))
		return c.startMany(4, "paint")
	}, 3},
	{"a price list is upgraded beside separate seats", func(c *customer) any {
		c.install("units", feature("units", 15))
		c.install("prices", tokens("paint", 5, "units"))
		c.startMany(3, "paint")
		c.install("paint", feature("paint", 3))
		c.install("prices", next(tokens("paint", 5, "units")))
		return c.startMany(4, "paint")
	}, 3},
	{"separate seats are upgraded beside idle license tokens", func(c *customer) any {
		c.install("units", feature("units", 10), tokens("paint", 5, "units"), tokens("sculpt", 10, "units"))
		c.install("paint", feature("paint", 2))
		c.startMany(2, "paint")
		c.install("paint", next(feature("paint", 2)))
		return c.startMany(2, "sculpt")
	}, 1},
	{"separate seats are reduced beside a suite", func(c *customer) any {
		c.install("suite", studio(1))
		c.install("paint", feature("paint", 2))
		c.start("ann", seatOf("sculpt"))
		c.startMany(2, "paint")
		c.install("paint", feature("paint", 1))
		return c.start("ann", seatOf("paint"))
	}, true},
	{"a suite is reduced while its excess seat uses a component", func(c *customer) any {
		c.install("suite", studio(2))
		c.start("ann", seatOf("sculpt"))
		c.start("bob", seatOf("paint"))
		c.install("suite", studio(1))
		return [2]bool{c.start("ann", seatOf("paint")), c.start("bob", seatOf("sculpt"))}
	}, [2]bool{true, false}},
	{"separate seats are traded for a suite", func(c *customer) any {
		c.install("a", feature("paint", 3))
		c.startMany(3, "paint")
		c.install("a", studio(3))
		return [2]any{c.startMany(3, "sculpt"), c.start("user-1", seatOf("sculpt"))}
	}, [2]any{0, true}},
	{"one user's separate seats are traded for one suite seat", func(c *customer) any {
		c.install("a", feature("paint", 1), feature("sculpt", 1))
		c.start("ann", seatOf("paint"))
		c.start("ann", seatOf("sculpt"))
		c.install("a", studio(2))
		return [2]int{c.used("studio"), c.startMany(2, "paint")}
	}, [2]int{1, 1}},
	{"a suite that starts later supersedes separate seats", func(c *customer) any {
		paint := feature("paint", 3)
		paint.Profile = lease.Profile{Lifespan: lease.MaxTTL, Grace: lease.MaxGrace}
		c.install("paint", paint)
		c.startMany(3, "paint")
		suite := during(studio(2), 1, 365)
		suite.Supersedes = []string{"paint"}
		suite.Issued = startDate
		c.install("suite", suite)
		c.wait(day)
		c.exit(1)
		whileFull := c.startMany(1, "sculpt")
		c.exit(2)
		return [2]int{whileFull, c.startMany(2, "sculpt")}
	}, [2]int{0, 1}},
	{"a suite is renamed", func(c *customer) any {
		c.install("a", endAtExpiry(studio(2)))
		c.startMany(2, "paint")
		renamed := endAtExpiry(studio(2))
		renamed.Feature = "atelier"
		c.install("a", renamed)
		return [2]int{c.survivors(1, 2), c.startMany(1, "sculpt")}
	}, [2]int{2, 0}},
	{"an edition is added after another was removed", func(c *customer) any {
		c.install("standard", variant("standard", feature("cad", 2)))
		c.startMany(2, "cad")
		c.must(lease.RemoveLicense{Tenant: "default", ID: "standard"})
		c.install("premium", variant("premium", feature("cad", 2)))
		return c.startMany(3, "cad")
	}, 2},
	{"an edition is traded for more seats of another", func(c *customer) any {
		c.install("a", variant("basic", feature("cad", 3)), variant("premium", feature("cad", 2)))
		c.startMany(3, "cad")
		c.install("a", variant("premium", feature("cad", 5)))
		return c.startMany(5, "cad")
	}, 2},
	{"an edition is traded for more license tokens", func(c *customer) any {
		basic := variant("basic", tokens("cad", 1, "units"))
		premium := variant("premium", tokens("cad", 1, "units"))
		premium.Uncounted = false
		premium.Count = 2
		c.install("a", feature("units", 5), basic, premium)
		c.start("ann", lease.Item{Feature: "cad", Count: 1, Accept: lease.Accept{Variant: "basic"}})
		c.install("a", feature("units", 8), premium)
		return c.startMany(2, "cad")
	}, 1},

	{"overdraft beside paid seats", func(c *customer) any {
		c.install("first", withOverdraft(feature("cad", 3), 2))
		c.install("second", next(feature("cad", 3)))
		c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 2})
		c.startMany(6, "cad")
		paid := c.overdraftLeases()
		return [3]int{paid, c.startMany(3, "cad"), c.overdraftLeases()}
	}, [3]int{0, 2, 2}},
	{"overdraft beside paid license tokens", func(c *customer) any {
		c.install("a", withOverdraft(feature("units", 5), 5), next(feature("units", 5)), tokens("cad", 5, "units"))
		c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "units", Seats: 5})
		c.startMany(2, "cad")
		return c.overdraftLeases()
	}, 0},
	{"a grant is overdraft if the paid seats are held back", func(c *customer) any {
		c.install("a", next(feature("cad", 1)))
		c.startMany(1, "cad")
		c.install("a", withOverdraft(feature("cad", 1), 1))
		c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 1})
		return [2]int{c.startMany(2, "cad"), c.overdraftLeases()}
	}, [2]int{1, 1}},
	{"a lingering seat does not hide other license tokens", func(c *customer) any {
		cad := tokens("cad", 2, "units")
		cad.LingerMin = time.Hour
		c.install("a", cad, feature("units", 3), next(feature("units", 4)))
		c.start("ann", seatOf("cad"))
		c.exit(1)
		return c.start("ann", lease.Item{Feature: "cad", Count: 2})
	}, true},
	{"seats beyond a reduced license are not overdraft", func(c *customer) any {
		c.install("a", withOverdraft(feature("cad", 5), 1))
		c.startMany(5, "cad")
		c.install("a", withOverdraft(feature("cad", 2), 1))
		listed := c.overdraftLeases()
		c.TakeEvents()
		c.exit(3)
		return [2]any{listed, c.TakeEvents()[0].Overdraft}
	}, [2]any{0, false}},
	{"a reduced pool shows its excess beside its overdraft", func(c *customer) any {
		c.install("a", withOverdraft(feature("cad", 4), 2))
		c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 2})
		c.startMany(4, "cad")
		c.install("a", withOverdraft(feature("cad", 3), 2))
		c.startMany(1, "cad")
		return [2]int{c.Pools("")[0].OverUse, c.overdraftLeases()}
	}, [2]int{1, 1}},
	{"paid seats are held back before overdraft", func(c *customer) any {
		c.install("old", inVersion(feature("cad", 3), "2025.0"))
		c.start("ann", lease.Item{Feature: "cad", Count: 3})
		c.install("new", withOverdraft(feature("cad", 1), 1), shared("cad", 2, 4))
		c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 1})
		c.must(lease.RemoveLicense{Tenant: "default", ID: "old"})
		return [2]int{c.startMany(2, "cad"), c.overdraftLeases()}
	}, [2]int{1, 1}},
	{"a lower price frees the license tokens for a higher one", func(c *customer) any {
		c.install("units", feature("units", 4))
		c.install("old", tokens("sculpt", 3, "units"), tokens("paint", 1, "units"))
		c.startMany(1, "sculpt")
		c.startMany(1, "paint")
		c.install("new", tokens("sculpt", 1, "units"), tokens("paint", 2, "units"))
		c.must(lease.RemoveLicense{Tenant: "default", ID: "old"})
		return c.used("units")
	}, 3},
	{"a lingering seat gives way to a higher price", func(c *customer) any {
		c.install("a", feature("units", 3), tokens("paint", 1, "units"), tokens("cad", 1, "units"))
		c.policy(lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Time: time.Hour})
		c.startMany(1, "paint")
		c.startMany(1, "cad")
		c.startMany(1, "paint")
		c.exit(2)
		c.install("a", feature("units", 3), tokens("paint", 2, "units"), tokens("cad", 2, "units"))
		return [2]int{c.used("cad"), c.used("units")}
	}, [2]int{0, 3}},
	{"a third window beside a seat whose license tokens are in excess", func(c *customer) any {
		cad := tokens("cad", 2, "units")
		cad.Share = lease.DefaultShareRule
		c.install("cad", cad)
		c.install("units", next(feature("units", 2)))
		c.start("ann", seatOf("cad"))
		c.install("units", feature("units", 4))
		return [2]bool{c.start("ann", seatOf("cad")), c.start("ann", seatOf("cad"))}
	}, [2]bool{true, true}},
	{"a running seat is shared beside a smaller lingering one", func(c *customer) any {
		old := shared("cad", 1, 4)
		old.LingerMin = time.Hour
		renewal := next(old)
		renewal.Count = 2
		c.install("old", old)
		c.install("new", renewal)
		c.start("ann", seatOf("cad"))
		c.start("ann", lease.Item{Feature: "cad", Version: "2027.0", Count: 2})
		c.exit(1)
		c.install("old", next(old))
		return [2]any{c.start("ann", lease.Item{Feature: "cad", Count: 2}), len(c.Pools(""))}
	}, [2]any{true, 1}},
	{"a shared seat does not grow by overdraft beside paid license tokens", func(c *customer) any {
		cad := tokens("cad", 1, "units")
		cad.Share = lease.DefaultShareRule
		c.install("a", cad, withOverdraft(feature("units", 1), 1), next(feature("units", 2)))
		c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "units", Seats: 1})
		c.start("ann", seatOf("cad"))
		c.start("ann", lease.Item{Feature: "cad", Count: 2})
		return c.overdraftLeases()
	}, 0},
	{"a seat that was not renewed shows its own license", func(c *customer) any {
		c.install("old", during(feature("cad", 2), -366, -1))
		c.startMany(2, "cad")
		c.install("new", during(next(feature("cad", 1)), -1, 364))
		leases, _ := c.Leases(lease.Filter{}, 0, 2)
		return [2]string{leases[0].Origin.Licence, leases[1].Origin.Licence}
	}, [2]string{"old", "new"}},
	{"separate seats of a later version come before a suite", func(c *customer) any {
		c.install("a", studio(2), next(feature("paint", 3)))
		c.startMany(2, "paint")
		return c.startMany(2, "sculpt")
	}, 2},
	{"editions follow the order of the license", func(c *customer) any {
		c.install("main", variant("standard", feature("cad", 3)), variant("premium", feature("cad", 1)))
		c.install("additional", variant("premium", feature("cad", 1)))
		c.startMany(3, "cad")
		return c.start("ann", lease.Item{Feature: "cad", Count: 2, Accept: lease.Accept{Variant: "premium"}})
	}, true},
	{"named users take their own seats first", func(c *customer) any {
		c.install("a", variant("concurrent", feature("cad", 1)), variant("named", feature("cad", 1)))
		c.policy(rule(lease.RuleInclude, "cad:VARIANT=named", user("ann"), 0))
		return c.start("ann", seatOf("cad")) && c.start("bob", seatOf("cad"))
	}, true},

	{"a second window after an upgrade", func(c *customer) any {
		c.install("a", shared("cad", 4, 4))
		c.startMany(3, "cad")
		c.install("a", next(shared("cad", 4, 4)))
		c.start("user-1", lease.Item{Feature: "cad", Version: "2026.0", Count: 1})
		return c.startMany(2, "cad")
	}, 1},
	{"a verified second window under a cap after an upgrade", func(c *customer) any {
		verified := lease.Item{Feature: "cad", Count: 1, Accept: lease.Accept{Keys: oldKey}}
		c.install("a", shared("cad", 10, 4))
		c.policy(rule(lease.RuleMax, "cad", user("ann"), 1))
		c.start("ann", verified)
		c.install("a", next(shared("cad", 10, 4)))
		return c.start("ann", verified)
	}, true},
	{"the new version on the same seat", func(c *customer) any {
		c.install("a", shared("cad", 1, 4))
		c.start("ann", seatOf("cad"))
		c.install("a", next(shared("cad", 1, 4)))
		return c.start("ann", lease.Item{Feature: "cad", Version: "2027.0", Count: 1})
	}, true},
	{"a lingering seat after an upgrade", func(c *customer) any {
		draw := shared("draw", 2, 8)
		draw.LingerMin = lease.MaxFloor
		c.install("a", draw)
		c.startMany(2, "draw")
		c.exit(1)
		c.exit(2)
		c.install("a", next(draw))
		return [3]bool{c.start("eve", seatOf("draw")), c.start("user-1", seatOf("draw")), c.start("user-2", seatOf("draw"))}
	}, [3]bool{false, true, true}},
	{"no alarm after an upgrade of everything", func(c *customer) any {
		entries := []lease.Entitlement{studio(1), feature("units", 5), tokens("fea", 5, "units"), variant("pro", feature("cad", 1))}
		c.install("a", entries...)
		running := c.startMany(1, "paint") + c.startMany(1, "fea") + c.startMany(1, "cad")
		for i := range entries {
			entries[i] = next(entries[i])
		}
		c.install("a", entries...)
		return [3]int{running, len(c.Alarms("")), len(c.Pools(""))}
	}, [3]int{3, 0, 6}},
	{"an excess seat takes the next seat of the renewal", func(c *customer) any {
		c.install("a", shared("cad", 2, 4))
		c.startMany(2, "cad")
		c.install("a", next(shared("cad", 1, 4)))
		inExcess := c.start("user-2", seatOf("cad"))
		c.exit(1)
		return [2]bool{inExcess, c.start("user-2", lease.Item{Feature: "cad", Version: "2027.0", Count: 1})}
	}, [2]bool{false, true}},
}

func TestSeatsAreCountedAsTheContractStates(t *testing.T) {
	for _, x := range correctedInVersion7 {
		t.Run(x.name, func(t *testing.T) {
			if got := x.run(&customer{world: newWorld(t)}); got != x.want {
				t.Errorf("got %v, want %v", got, x.want)
			}
			if got := x.run(&customer{world: newWorldAt(t, 6)}); got == x.want {
				t.Errorf("log version 6 also gives %v, so the case shows nothing", got)
			}
		})
	}
}

func TestSuiteDoesNotEndTheGraceDaysOfSeparateSeats(t *testing.T) {
	c := &customer{world: newWorld(t)}
	c.install("paint", during(feature("paint", 3), -366, -1))
	c.install("suite", during(studio(3), -1, 364))
	c.equal("seats", c.startMany(7, "paint"), 6)
}

func TestMovedLeaseKeepsItsIdentityAndTTL(t *testing.T) {
	c := &customer{world: newWorld(t)}
	c.install("a", feature("cad", 1))
	before := c.must(checkout(1, "cad", 1)).Leases[0]
	renewal := next(feature("cad", 1))
	renewal.Profile = lease.Profiles["ci"]
	c.install("a", renewal)
	after := c.must(lease.Renew{Session: session(1)}).Leases[0]
	c.equal("version", after.Version, "2027.0")
	c.equal("ID and fencing token", after.Ref, before.Ref)
	c.equal("TTL and grace period", [2]time.Duration{after.Remaining, after.Grace}, [2]time.Duration{before.Remaining, before.Grace})
}

// Otherwise a customer could leave the running programs to a forged license, and install the genuine one again.
func TestSeatsDoNotMoveToALicenseWithAnotherKey(t *testing.T) {
	for name, forged := range map[string]lease.Entitlement{"a renewal": next(feature("paint", 2)), "a trade-in": studio(2)} {
		t.Run(name, func(t *testing.T) {
			c := &customer{world: newWorld(t)}
			c.install("a", feature("paint", 2))
			c.startMany(2, "paint")
			c.replace(signedBy(license("a", forged), 2))
			c.install("genuine", feature("paint", 2))
			c.equal("a third program starts", c.start("eve", lease.Item{Feature: "paint", Count: 1, Accept: lease.Accept{Keys: oldKey}}), false)
		})
	}
}

func TestRaisingTheLogVersionEndsNoLeaseThatItPutsInExcess(t *testing.T) {
	c := &customer{world: newWorldAt(t, 6)}
	c.install("old", endAtExpiry(during(feature("cad", 2), -366, -1)))
	c.install("new", endAtExpiry(during(feature("cad", 2), -1, 364)))
	c.equal("programs", c.startMany(4, "cad"), 4)
	c.equal("error from raising the log version", c.SetLogVersion(7), error(nil))
	c.equal("programs that keep running", c.survivors(1, 2, 3, 4), 4)
	c.exit(1)
	c.equal("new programs while the seats drain", c.startMany(1, "cad"), 0)
	c.wait(14 * day)
	c.equal("programs that keep running after the grace days", c.survivors(2, 3, 4), 2)
}

func TestRaisingTheLogVersionCountsTradedSeatsAndKeepsOverdraft(t *testing.T) {
	c := &customer{world: newWorldAt(t, 6)}
	c.install("a", feature("paint", 2))
	c.install("b", withOverdraft(feature("cad", 1), 1))
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 1})
	c.equal("programs", c.startMany(2, "paint")+c.startMany(2, "cad"), 4)
	c.install("a", studio(3))
	c.equal("error from raising the log version", c.SetLogVersion(7), error(nil))
	c.equal("free suite seats", c.startMany(3, "sculpt"), 1)
	c.equal("overdraft", c.overdraftLeases(), 1)
}

func TestSeatAtANewPriceIsNotOverdraftBesideOneThatCannotMove(t *testing.T) {
	c := &customer{world: newWorld(t)}
	cad := tokens("cad", 1, "units")
	cad.Share = lease.DefaultShareRule
	c.install("a", withOverdraft(feature("units", 3), 1), cad)
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "units", Seats: 1})
	c.start("ann", seatOf("cad"))
	c.start("ann", seatOf("cad"))
	c.install("a", withOverdraft(feature("units", 3), 1), tokens("cad", 2, "units"))
	c.equal("granted seats", c.startMany(1, "cad"), 1)
	c.equal("overdraft leases", c.overdraftLeases(), 0)
}

func TestPaidSeatsDoNotMoveToOverdraft(t *testing.T) {
	c := &customer{world: newWorld(t)}
	c.install("old", feature("cad", 3))
	c.start("ann", lease.Item{Feature: "cad", Count: 3})
	c.install("new", withOverdraft(next(feature("cad", 2)), 1))
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 1})
	c.install("old", feature("cad", 2))
	c.equal("granted seats", c.startMany(3, "cad"), 2)
	c.equal("overdraft leases", c.overdraftLeases(), 1)
}

func TestHigherPriceIsNotPaidWithOverdraft(t *testing.T) {
	c := &customer{world: newWorld(t)}
	units := withOverdraft(feature("units", 3), 1)
	c.install("a", units, tokens("cad", 1, "units"))
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "units", Seats: 1})
	c.startMany(2, "cad")
	c.install("a", units, tokens("cad", 2, "units"))
	c.equal("license tokens in use", c.used("units"), 3)
}

func TestGraceSeatsThatReturnAreNoTradeIn(t *testing.T) {
	c := &customer{world: newWorld(t)}
	c.install("paint", feature("paint", 2))
	c.startMany(2, "paint")
	c.install("old", during(studio(2), -366, -1))
	c.install("new", during(next(studio(2)), -1, 364), feature("paint", 1))
	c.startMany(1, "paint")
	c.install("new", during(next(studio(1)), -1, 364))
	c.equal("suite seats in use", c.used("studio"), 0)
}

func TestGrantBesideAnExcessSeatIsOverdraftWhateverItsNumber(t *testing.T) {
	c := &customer{world: newWorld(t)}
	c.install("a", withOverdraft(feature("cad", 4), 2))
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 2})
	c.startMany(4, "cad")
	c.install("a", withOverdraft(feature("cad", 3), 2))
	for _, s := range sessionsUpTo(2) {
		c.exit(s)
		c.equal("granted seats", c.startMany(1, "cad"), 1)
		c.equal("overdraft leases", c.overdraftLeases(), 1)
		c.equal("excess seats", c.Pools("")[0].OverUse, 0)
	}
}

func TestGrantIsNotOverdraftIfAnotherPoolCanHoldBackTheExcessSeat(t *testing.T) {
	c := &customer{world: newWorld(t)}
	c.install("old", inVersion(feature("cad", 1), "2028.0"))
	c.startMany(1, "cad")
	c.install("new", feature("cad", 1), withOverdraft(next(feature("cad", 3)), 1))
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 1})
	c.must(lease.RemoveLicense{Tenant: "default", ID: "old"})
	c.equal("three seats are granted", c.start("ann", lease.Item{Feature: "cad", Count: 3}), true)
	c.install("new", feature("cad", 1), withOverdraft(next(feature("cad", 2)), 1))
	c.equal("overdraft leases after a reduction", c.overdraftLeases(), 0)
}

func TestLingeringComponentDoesNotPreventATradeIn(t *testing.T) {
	c := &customer{world: newWorld(t)}
	c.install("a", studio(1))
	c.policy(lease.Rule{Kind: lease.RuleLinger, Time: time.Hour})
	c.start("ann", seatOf("paint"))
	c.start("ann", seatOf("sculpt"))
	c.exit(2)
	c.install("b", next(studio(1)))
	c.start("bob", seatOf("paint"))
	c.install("a", feature("paint", 1))
	c.equal("suite seats in use", c.used("studio"), 1)
	c.equal("granted seats", c.startMany(1, "paint"), 0)
}

func TestGrantIsOverdraftWhileAnExcessSeatCountsAgainstOverdraft(t *testing.T) {
	c := &customer{world: newWorld(t)}
	c.install("old", inVersion(feature("cad", 1), "2028.0"))
	c.startMany(1, "cad")
	c.install("new", withOverdraft(feature("cad", 2), 1), withOverdraft(next(feature("cad", 1)), 1))
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 2})
	c.startMany(4, "cad")
	c.must(lease.RemoveLicense{Tenant: "default", ID: "old"})
	c.exit(2)
	c.equal("granted seats", c.startMany(2, "cad"), 1)
	c.equal("overdraft leases", c.overdraftLeases(), 2)
}

func TestLingeringOverdraftIsReusedOnlyIfNoPaidSeatIsFree(t *testing.T) {
	sharedTokens := tokens("paint", 1, "units")
	sharedTokens.Share = lease.DefaultShareRule
	unsharedSuite := studio(2)
	unsharedSuite.Share = lease.ShareRule{}
	for name, entries := range map[string][]lease.Entitlement{
		"unshared seats": {feature("paint", 2)},
		"shared seats":   {shared("paint", 2, 4)},
		"license tokens": {feature("units", 2), sharedTokens},
		"unshared suite": {unsharedSuite},
		"shared suite":   {studio(2)},
	} {
		t.Run(name, func(t *testing.T) {
			c := &customer{world: newWorld(t)}
			entries[0].Overdraft = 1
			c.install("a", entries...)
			overdraft := lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: entries[0].Feature, Seats: 1}
			c.policy(overdraft, lease.Rule{Kind: lease.RuleLinger, Who: user("ann"), Time: time.Hour})
			c.startMany(2, "paint")
			c.start("ann", seatOf("paint"))
			restart := func() lease.Lease {
				c.exit(c.sessions)
				c.sessions++
				return c.must(checkoutBy(c.sessions, "ann", "paint", 1)).Leases[0]
			}
			c.equal("overdraft while all paid seats are in use", restart().Overdraft, true)
			c.exit(1)
			c.equal("overdraft after a paid seat became free", restart().Overdraft, false)
			c.equal("seats in use", c.used(entries[0].Feature), 2)
		})
	}
}

func TestLingeringComponentLeavesOverdraftIfItsSuiteSeatIsPaid(t *testing.T) {
	for version, want := range map[uint32]bool{7: true, lease.LatestLogVersion: false} {
		c := &customer{world: newWorldAt(t, version)}
		c.install("a", withOverdraft(studio(2), 1))
		overdraft := lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "studio", Seats: 1}
		c.policy(overdraft, lease.Rule{Kind: lease.RuleLinger, Who: user("ann"), Time: time.Hour})
		c.startMany(2, "paint")
		c.start("bob", seatOf("sculpt")) // takes the suite's overdraft
		c.exit(1)
		c.start("cy", seatOf("sculpt"))
		c.exit(2)
		c.start("ann", seatOf("sculpt")) // takes a paid suite seat, but the third seat of sculpt
		restart := func() lease.Lease {
			c.exit(c.sessions)
			c.sessions++
			return c.must(checkoutBy(c.sessions, "ann", "sculpt", 1)).Leases[0]
		}
		c.equal("overdraft while three seats are in use", restart().Overdraft, true)
		c.exit(3)
		c.equal(fmt.Sprint("overdraft with two seats in use at log version ", version), restart().Overdraft, want)
		c.equal("seats in use", c.used("studio"), 2)
	}
}

func TestOverdraftThatCoversARunningProgramIsNotGrantedAgain(t *testing.T) {
	c := &customer{world: newWorld(t)}
	old := next(feature("cad", 2))
	old.EndAtExpiry = true
	c.install("old", old)
	c.start("ann", lease.Item{Feature: "cad", Count: 2})
	c.install("new", feature("cad", 1), withOverdraft(next(feature("cad", 1)), 1))
	c.policy(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "cad", Seats: 1})
	c.must(lease.RemoveLicense{Tenant: "default", ID: "old"})
	c.equal("leases after a heartbeat", len(c.must(lease.Renew{Session: session(1)}).Leases), 1)
	c.equal("granted seats", c.startMany(1, "cad"), 0)
	c.exit(1)
	c.equal("granted seats after the exit", c.startMany(4, "cad"), 3)
}
