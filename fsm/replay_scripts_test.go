package fsm_test

import (
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// scripts return the logs with the cases that random programs rarely or never reach.
var scripts = map[string]func() []string{
	"idle-crowd":     idleSeatAndCrowd,
	"names":          namesInSeveralSpellings,
	"mirrored-names": mirroredNames,
	"requeue":        requeuedSeats,
	"products":       productsThatStartAndEnd,
}

// startScript returns a recorder at a log version, with a license whose leases outlast the script.
func startScript(version uint32, lines ...lease.Entitlement) *recorder {
	c := &recorder{state: fsm.New(fsm.Options{})}
	c.Elect()
	for i := range lines {
		e := &lines[i]
		e.Version, e.Serial = "1", e.Feature+e.Variant
		e.Profile = lease.Profile{Lifespan: time.Hour, Grace: time.Minute}
		e.Share.MaxSessions = max(e.Share.MaxSessions, 1)
	}
	sold := lease.License{ID: "L-1", Vendor: "acme", Tenant: lease.DefaultTenant, Entitlements: lines}
	c.Propose(fsm.RaiseVersion{Version: version}, lease.InstallLicense{License: sold})
	return c
}

func oneSeat(n int, feature, user, host string) lease.Checkout {
	return lease.Checkout{
		Tenant: lease.DefaultTenant, Session: session(n, 0), Principal: lease.Principal{User: user, Host: host},
		Items: []lease.Item{{Feature: feature, Count: 1}},
	}
}

func asGuest(c lease.Checkout) lease.Checkout {
	c.UserVerified = true
	return c
}

func waiting(c lease.Checkout) lease.Checkout {
	c.Wait = time.Minute
	return c
}

func inJob(c lease.Checkout) lease.Checkout {
	c.Booking = "job"
	return c
}

func userNamed(name string) lease.Subject { return lease.Subject{Type: lease.SubjectUser, Name: name} }

func withRules(rules ...lease.Rule) lease.ApplyPolicy {
	return lease.ApplyPolicy{Policy: lease.Policy{Tenant: lease.DefaultTenant, Rules: rules}, Expected: lease.AnyVersion}
}

// namesInSeveralSpellings begins at log version 9, so that the rules for names change while seats are in use.
func namesInSeveralSpellings() []string {
	byUser := lease.ShareRule{By: lease.MaskUser, MaxSessions: 4}
	suite := lease.Entitlement{Feature: "studio", Count: 1, Overdraft: 1, Share: byUser}
	suite.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}}}
	suite.LingerMin = time.Minute
	named := lease.Entitlement{Feature: "sketch", Count: 1, Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 4, Total: 4}}
	named.NamedUsers = true
	c := startScript(9, suite, named, lease.Entitlement{Feature: "cad", Count: 9, Share: byUser},
		lease.Entitlement{Feature: "mesh", Count: 1}, lease.Entitlement{Feature: "post", Count: 9})
	c.Propose(withRules(
		lease.Rule{Kind: lease.RuleExclude, Feature: "mesh", Who: lease.Subject{Type: lease.SubjectHost, Name: "Lab1"}},
		lease.Rule{Kind: lease.RuleExclude, Feature: "post", Who: userNamed("kim")},
		lease.Rule{Kind: lease.RuleMax, Feature: "post", Per: lease.SubjectHost, Seats: 1},
		lease.Rule{Kind: lease.RuleInclude, Feature: "sketch", Who: userNamed("ann@corp")},
		lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "studio", Seats: 1},
	))
	c.Propose(oneSeat(1, "cad", "ann", "ws"), oneSeat(2, "cad", "Ann", "ws"))
	waiter := waiting(oneSeat(4, "mesh", "bob", "lab1.corp"))
	c.Propose(oneSeat(3, "mesh", "ann", "lab1"), waiter)
	c.Propose(fsm.RaiseVersion{Version: lastRecordedVersion})
	c.Propose(waiter)

	c.Propose(oneSeat(5, "cad", "bob", "ws"), oneSeat(6, "cad", "Bob@corp", "ws"), oneSeat(7, "cad", "bob@lab", "ws"))
	c.Propose(oneSeat(8, "post", "ann", "ws"), oneSeat(9, "post", "ann", "WS.corp"), asGuest(oneSeat(10, "post", "kim@partner", "pc")))
	c.Propose(oneSeat(11, "sketch", "Ann", "ws"), asGuest(oneSeat(12, "sketch", "ann@partner", "ws")))

	only := lease.Principal{User: "eve", Host: "node1"}
	c.Propose(lease.MakeBooking{Tenant: lease.DefaultTenant, ID: "job", Items: []lease.Item{{Feature: "cad", Count: 1}}, For: time.Hour, Only: only})
	c.Propose(inJob(oneSeat(13, "cad", `CORP\Eve`, "NODE1.corp")))

	// A user who restarts a program under another spelling leaves the suite's overdraft for the paid seat.
	c.Propose(oneSeat(14, "paint", "bob", "ws"), oneSeat(15, "paint", "ann", "ws"), lease.CheckIn{Session: session(14, 0)})
	c.clock.Wait(2 * time.Minute)
	c.ExpireAll()
	c.Propose(lease.CheckIn{Session: session(15, 0)}, oneSeat(16, "paint", "Ann", "WS"))
	return c.inputs
}

// mirroredNames reserves one seat for a user on a third-party server, and in the policy under another spelling.
func mirroredNames() []string {
	c := startScript(lastRecordedVersion, lease.Entitlement{Feature: "mesh", Count: 1})
	claim := c.Propose(lease.ClaimMirror{Tenant: lease.DefaultTenant, Name: "old", Process: "p", StaleAfter: time.Hour, HasReport: true})[0].Claim
	report := lease.UpdateMirror{Tenant: lease.DefaultTenant, Name: "old", Claim: claim, Complete: true}
	for _, feature := range []string{"cad", "fem"} {
		report.Pools = append(report.Pools, lease.ExternalChange{
			ExternalKey:   lease.ExternalKey{Server: "s1", Vendor: "acme", Feature: feature},
			ExternalFacts: lease.ExternalFacts{Total: 2, Reservations: []lease.ExternalReservation{{For: userNamed("ann"), Seats: 1}}},
		})
	}
	c.Propose(report, withRules(lease.Rule{Kind: lease.RuleReserve, Feature: "fem", Who: userNamed("ann@corp"), Seats: 1}))

	c.Propose(oneSeat(1, "cad", "bob", "ws"), asGuest(oneSeat(2, "cad", "ann@partner", "ws")), oneSeat(3, "cad", "Ann@corp", "ws"))
	c.Propose(oneSeat(4, "fem", "bob", "ws"))
	return c.inputs
}

// requeuedSeats ends while a session and a job wait for their requeued seats, so that the last snapshot has them.
func requeuedSeats() []string {
	lingering := lease.Entitlement{Feature: "cad", Count: 1, Share: lease.ShareRule{By: lease.MaskUser, MaxSessions: 4}}
	lingering.LingerMin = time.Hour
	c := startScript(lastRecordedVersion, lingering, lease.Entitlement{Feature: "mesh", Count: 2},
		lease.Entitlement{Feature: "fem", Terms: lease.Terms{Variant: "basic"}, Count: 1},
		lease.Entitlement{Feature: "fem", Terms: lease.Terms{Variant: "pro"}, Count: 1})
	policy := withRules()
	policy.Policy.Groups = []lease.PolicyGroup{{Name: "urgent", Members: []string{"lee"}, Priority: 5}}
	c.Propose(policy)
	requeue := func(request lease.Checkout, booking string) {
		held := c.Propose(request)[0].Leases[0]
		c.Propose(lease.Kill{Refs: []lease.Ref{held.Ref}, Requeue: true, Tenant: lease.DefaultTenant, Booking: booking})
		c.Propose(lease.Renew{Session: request.Session})
	}
	program := oneSeat(1, "cad", "ann", "ws")
	requeue(program, "")
	c.Propose(waiting(program))

	items := []lease.Item{{Feature: "mesh", Count: 2}, {Feature: "fem", Count: 1}}
	c.Propose(lease.MakeBooking{Tenant: lease.DefaultTenant, ID: "job", Items: items, For: time.Hour, Job: lease.Job{Identity: lease.Principal{User: "lee"}}})
	job := inJob(oneSeat(2, "mesh", "bob", "node1"))
	requeue(job, "job")
	c.Propose(oneSeat(4, "fem", "eve", "ws"), inJob(oneSeat(5, "fem", "bob", "node1"))) // only the other edition is free

	// The job gets both seats back, loses one again, and gives up the other while it waits.
	both := job
	both.Items = items[:1]
	c.Propose(both, lease.CheckIn{Session: job.Session})
	requeue(job, "")
	c.Propose(oneSeat(3, "mesh", "eve", "ws"), waiting(both))
	return c.inputs
}

// productsThatStartAndEnd lets days pass between the changes, because a change on the same day is a correction.
func productsThatStartAndEnd() []string {
	c := startScript(lastRecordedVersion, lease.Entitlement{Feature: "cad", Count: 1})
	product := func(from lease.Date, x lease.ProductChange) {
		x.Vendor, x.Seats = "acme", new(int64(5))
		if x.Features == nil {
			x.Features = []string{"cad"}
		}
		c.clock.Wait(48 * time.Hour)
		c.Propose(lease.SetProducts{Tenant: lease.DefaultTenant, From: from, Changes: []lease.ProductChange{x}})
	}
	price := func(x lease.PriceChange) {
		x.PriceKey = lease.PriceKey{Vendor: "acme", Feature: "cad"}
		c.Propose(lease.SetPrices{Tenant: lease.DefaultTenant, Changes: []lease.PriceChange{x}})
	}
	price(lease.PriceChange{Cents: 100})
	product(c.clock.Date(), lease.ProductChange{Name: "dated", Features: []string{"mesh"}, Named: new(true)})
	product(0, lease.ProductChange{Name: "mistake"})
	product(0, lease.ProductChange{Name: "heir"})
	product(0, lease.ProductChange{Name: "mistake", Remove: true})
	product(0, lease.ProductChange{Name: "successor"})
	product(0, lease.ProductChange{Name: "heir", End: true})
	product(0, lease.ProductChange{Name: "heir"})
	price(lease.PriceChange{End: true})
	c.clock.Wait(time.Minute)
	price(lease.PriceChange{Cents: 200})
	c.clock.Wait(48 * time.Hour)
	price(lease.PriceChange{End: true})
	return c.inputs
}
