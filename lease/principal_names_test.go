package lease_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func verifiedCheckout(n byte, name string) lease.Checkout {
	c := checkoutBy(n, name, "cad", 1)
	c.UserVerified = true
	return c
}

func hostNamed(name string) lease.Subject { return lease.Subject{Type: lease.SubjectHost, Name: name} }

var oneSeatEach = lease.Rule{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectUser, Seats: 1}

func TestUserNameMatchesInAnyCaseAndWithTheDomainOfAReportedLogin(t *testing.T) {
	for _, c := range []struct {
		name, login       string
		verified, matches bool
	}{
		{"ann", "Ann", false, true},
		{"Ann", "aNN", true, true},
		{"ann", "Ann@corp.example.com", false, true},
		{"ann", `CORP\ann`, false, true},
		{"*nn", "ANN@corp", false, true},
		{"ann", "ann@partner", true, false},
		{"ann", `PARTNER\ann`, true, false},
		{"ann@corp", "ANN@Corp", true, true},
		{"ann@corp", "ann@corp", false, true},
		{"ann@corp", "ann@lab", false, false},
		{"corp", "ann@corp", false, false},
	} {
		for _, who := range []lease.Subject{user(c.name), group("staff")} {
			for _, version := range []uint32{8, 9, 10} {
				w := newWorldAt(t, version, feature("cad", 3))
				w.must(lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{{Name: "staff", Members: []string{c.name}}},
					Rules: []lease.Rule{rule(lease.RuleInclude, "cad", who, 0)}}})
				cmd := checkoutBy(1, c.login, "cad", 1)
				cmd.UserVerified = c.verified
				if got, want := w.do(cmd).Refusal == nil, c.name == c.login || c.matches && version >= 9; got != want {
					t.Errorf("log version %d, %s, %+v: included is %t", version, who, c, got)
				}
			}
		}
	}
}

func TestRulesMatchAllSpellingsFromLogVersion10On(t *testing.T) {
	project := func(name string) lease.Subject { return lease.Subject{Type: lease.SubjectProject, Name: name} }
	for _, c := range []struct {
		rule    lease.Subject
		client  lease.Principal
		matches bool
	}{
		{hostNamed("lab1"), lease.Principal{Host: "LAB1"}, true},
		{hostNamed("lab1"), lease.Principal{Host: "lab1.corp.example.com"}, true},
		{hostNamed("LAB1.corp.example.com"), lease.Principal{Host: "lab1"}, true},
		{hostNamed("train-*"), lease.Principal{Host: "TRAIN-01"}, true},
		{hostNamed("*-gpu"), lease.Principal{Host: "a-gpu.corp"}, true},
		{hostNamed("*.lab.example.com"), lease.Principal{Host: "ws"}, false},
		{hostNamed("lab1.corp"), lease.Principal{Host: "lab1.lab"}, false},
		{hostNamed("10.1.2.3"), lease.Principal{Host: "10"}, false},
		{user("ann@corp"), lease.Principal{User: "Ann"}, true},
		{user("*@partner"), lease.Principal{User: "ann"}, false},
		{project("wing"), lease.Principal{Project: "Wing"}, true},
		{project("wing"), lease.Principal{Project: "wing.left"}, false},
	} {
		for _, version := range []uint32{9, 10} {
			w := newWorldAt(t, version, feature("cad", 1))
			w.policy(rule(lease.RuleExclude, "cad", c.rule, 0))
			cmd := checkout(1, "cad", 1)
			cmd.Principal = c.client
			if got := w.do(cmd).Refusal != nil; got != (c.matches && version == 10) {
				t.Errorf("log version %d, %+v: excluded is %t", version, c, got)
			}
		}
	}
}

func TestGuestDoesNotEscapeAnExclusionAndGainsNothingFromItsGroup(t *testing.T) {
	for _, who := range []lease.Subject{user("kim"), user("*im"), group("staff")} {
		w := newWorld(t, feature("cad", 2), feature("cam", 2))
		w.must(lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{{Name: "staff", Members: []string{"kim"}}},
			Rules: []lease.Rule{rule(lease.RuleExclude, "cad", who, 0), rule(lease.RuleInclude, "cam", who, 0)}}})

		guest := verifiedCheckout(1, "kim@corp.example.com")
		w.mustRefuse(lease.Excluded, guest)
		guest.Items[0].Feature = "cam"
		w.mustRefuse(lease.NotIncluded, guest)
	}
}

func TestGuestHasTheCapOfTheShortNameAndIsCountedSeparately(t *testing.T) {
	perHost := rule(lease.RuleMax, "cad", group("staff"), 1)
	perHost.Per = lease.SubjectHost
	for _, limit := range []lease.Rule{rule(lease.RuleMax, "cad", user("lee"), 1), rule(lease.RuleMax, "cad", group("staff"), 1), perHost} {
		w := newWorld(t, feature("cad", 9))
		w.must(lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{{Name: "staff", Members: []string{"lee"}}}, Rules: []lease.Rule{limit}}})

		w.must(verifiedCheckout(1, "lee@partner"))
		w.mustRefuse(lease.MaxReached, verifiedCheckout(2, "LEE@partner"))
		w.must(verifiedCheckout(3, "lee@other"))
		w.must(checkoutBy(4, "lee", "cad", 1))
	}
}

func TestGuestDoesNotOwnTheReservationOfTheShortNameOnAThirdPartyServer(t *testing.T) {
	w := newWorld(t, feature("other", 1))
	cad := cadPool(1)
	cad.Reservations = []lease.ExternalReservation{{For: user("ann"), Seats: 1}}
	w.must(reportOf(w.must(claimBy("a")).Claim, 0, cad))

	w.mustRefuse(lease.ReservedForOthers, verifiedCheckout(1, "ann@partner"))
	w.must(checkoutBy(2, "Ann@corp", "cad", 1))
}

func TestGuestWhomAGroupListsCountsTowardItsCap(t *testing.T) {
	w := newWorld(t, feature("cad", 9))
	w.must(lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{{Name: "staff", Members: []string{"ann", "lee@partner"}}},
		Rules: []lease.Rule{rule(lease.RuleMax, "cad", group("staff"), 1)}}})
	w.must(verifiedCheckout(1, "lee@partner"))
	w.mustRefuse(lease.MaxReached, checkoutBy(2, "ann", "cad", 1))
}

func TestCapCountsTheSpellingsOfAHostTogetherAndTwoDomainsSeparately(t *testing.T) {
	w := newWorld(t, feature("cad", 9))
	w.policy(lease.Rule{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectHost, Seats: 1})
	on := func(n byte, host string) lease.Checkout { return asUser(checkout(n, "cad", 1), "ann", host) }

	w.must(on(1, "node1.east"))
	w.must(on(2, "node1.west"))
	w.mustRefuse(lease.MaxReached, on(3, "NODE1.East"))
	w.mustRefuse(lease.MaxReached, on(4, "node1"))

	w.must(on(5, "node2"))
	waiter := on(6, "node2.east")
	waiter.Wait = time.Minute
	w.mustDeny("queued", "seat limit", waiter)
	w.must(lease.CheckIn{Session: on(5, "node2").Session})
	w.wantHolders("cad", 1, 2, 6)
}

// sharedByUser returns the entries of two products whose seats are shared by user. Both provide the feature cad.
func sharedByUser() []lease.Entitlement {
	plain := feature("cad", 9)
	plain.Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: 4}
	suite := plain
	suite.Feature = "studio"
	suite.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "cad", Count: 1}}}
	return []lease.Entitlement{plain, suite}
}

func TestSpellingsShareASeatButNamesakesDoNot(t *testing.T) {
	for _, product := range sharedByUser() {
		w := newWorld(t, product)
		for i, step := range []struct {
			login    string
			verified bool
			seats    int
		}{
			{"ann", false, 1}, {"Ann", true, 1}, {"ANN@corp", false, 1},
			{"ann@lab", false, 2}, {"Ann@Lab", false, 2},
			{"ann@partner", true, 3}, {"ann@Partner", true, 3},
			{"ann@corp", false, 3}, {"ann", false, 3},
			{"bob@partner", true, 4}, {"bob", false, 5},
		} {
			cmd := checkoutBy(byte(i+1), step.login, "cad", 1)
			cmd.UserVerified = step.verified
			w.must(cmd)
			w.equal(fmt.Sprintf("seats of %s after step %d", product.Feature, i), w.used(product.Feature), step.seats)
		}
	}
}

func TestSessionsOfANamesakeDoNotCountTowardTheTotal(t *testing.T) {
	line := feature("cad", 9)
	line.Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: 1, Total: 1}
	w := newWorld(t, line)
	w.must(checkoutBy(1, "ann@corp", "cad", 1))
	w.mustRefuse(lease.SessionsExceeded, checkoutBy(2, "Ann", "cad", 1))
	w.must(checkoutBy(3, "ann@lab", "cad", 1))
}

func TestTwoMachinesNeverShareASeat(t *testing.T) {
	w := newWorld(t, shared("cad", 9, 4))
	for i, host := range []string{"ws", "WS", "ws.east", "WS.East", "ws.west"} {
		w.must(asUser(checkout(byte(i+1), "cad", 1), "ann", host))
	}
	w.equal("seats", w.used("cad"), 3)
}

func TestLingeringSeatIsReusedOnlyByTheSameUserOnTheSameMachine(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.lingerFor(time.Hour)
	first := asUser(checkout(1, "cad", 1), "ann@corp", "ws")
	w.must(first)
	w.must(lease.CheckIn{Session: first.Session})

	w.mustRefuse(lease.NoSeats, asUser(checkout(2, "cad", 1), "ann@lab", "ws"))
	w.mustRefuse(lease.NoSeats, asUser(checkout(3, "cad", 1), "ann@corp", "ws.corp"))
	w.must(asUser(checkout(4, "cad", 1), "Ann", "WS"))
}

func TestLingeringShortNameLetsNoSecondDomainOntoASharedSeat(t *testing.T) {
	w := newWorld(t, shared("cad", 9, 4))
	w.lingerFor(time.Hour)
	first := checkoutBy(1, "ann", "cad", 1)
	w.must(first)
	w.must(checkoutBy(2, "ann@corp", "cad", 1))
	w.must(lease.CheckIn{Session: first.Session})

	w.must(checkoutBy(3, "ann@lab", "cad", 1))
	w.equal("seats", w.used("cad"), 2)
}

func TestJobUsesItsBookingUnderAnotherSpelling(t *testing.T) {
	for _, c := range []struct {
		only, program     lease.Principal
		verified, granted bool
	}{
		{lease.Principal{User: "bob@corp"}, lease.Principal{User: "bob"}, true, true},
		{lease.Principal{User: "bob"}, lease.Principal{User: `CORP\Bob`}, false, true},
		{lease.Principal{Host: "node1", Project: "wing"}, lease.Principal{Host: "NODE1.corp", Project: "Wing"}, false, true},
		{lease.Principal{User: "bob"}, lease.Principal{User: "bob@partner"}, true, false},
		{lease.Principal{User: "bob@corp"}, lease.Principal{User: "bob@lab"}, false, false},
		{lease.Principal{Host: "node1.east"}, lease.Principal{Host: "node1.west"}, false, false},
	} {
		w := newWorld(t, feature("cad", 1))
		book := bookingFor("", "job", "cad", 1)
		book.Only = c.only
		w.must(book)

		cmd := checkout(1, "cad", 1)
		cmd.Principal, cmd.UserVerified, cmd.Booking = c.program, c.verified, "job"
		if !c.granted {
			w.mustRefuse(lease.Forbidden, cmd)
			continue
		}
		w.equal("user of the lease", w.must(cmd).Leases[0].Principal.User, c.program.User)
	}
}

func TestBookingAcceptsOtherSpellingsOfItsJobAndInARetry(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	book := bookingFor("bob", "job", "cad", 1)
	book.Job.Identity.User = "Bob@corp"
	w.must(book)
	book.Only.User = "BOB"
	w.must(book)
}

func TestRaisingTheLogVersionEndsNoLeaseOfAUserWithSeveralSpellings(t *testing.T) {
	perHost := lease.Rule{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectHost, Seats: 1}
	line := feature("cad", 3)
	line.Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}
	w := newWorldAt(t, 9, line)
	w.policy(perHost, rule(lease.RuleExclude, "cad", hostNamed("Ws"), 0))
	var running []lease.Checkout
	for i, who := range [][2]string{{"ann", "ws"}, {"Ann", "WS"}, {"ann@corp", "ws.corp"}} {
		running = append(running, asUser(checkout(byte(i+1), "cad", 1), who[0], who[1]))
		w.must(running[i])
	}

	w.equal("error", w.SetLogVersion(10), error(nil))
	for range 10 {
		w.wait(10 * time.Second)
		for _, c := range running {
			w.equal("leases after a heartbeat", len(w.must(lease.Renew{Session: c.Session}).Leases), 1)
		}
	}
	w.equal("seats", w.used("cad"), 3)
}

func TestCapCountsTheSpellingsOfAUserTogether(t *testing.T) {
	for _, limit := range []lease.Rule{oneSeatEach, rule(lease.RuleMax, "cad", user("ann"), 1)} {
		w := newWorld(t, feature("cad", 9))
		w.policy(limit)
		w.must(checkoutBy(1, "ann@corp", "cad", 1))
		w.mustRefuse(lease.MaxReached, checkoutBy(2, "ann", "cad", 1))
		w.mustRefuse(lease.MaxReached, checkoutBy(3, "ANN@lab", "cad", 1))
		w.mustRefuse(lease.MaxReached, verifiedCheckout(4, "Ann"))
		w.must(verifiedCheckout(5, "ann@partner"))
	}
}

func TestPeopleWhomThePolicyNamesWithTheirDomainsStayApart(t *testing.T) {
	for _, seats := range []lease.Entitlement{feature("cad", 2), namedFeature("cad", 2)} {
		w := newWorld(t, seats)
		w.policy(append(naming("cad", "ann@corp", "ann@lab"), oneSeatEach)...)
		w.mustRefuse(lease.NotIncluded, checkoutBy(1, "ann@other", "cad", 1))
		w.must(checkoutBy(2, "ann@corp", "cad", 1))
		w.must(checkoutBy(3, "ann@lab", "cad", 1))
	}
}

func TestPlaceOfANamedUserGivesAllSpellingsOneSeat(t *testing.T) {
	w := newWorld(t, namedFeature("cad", 2))
	w.policy(naming("cad", "ann", "Ann", "bob")...)
	w.mustRefuse(lease.NotIncluded, verifiedCheckout(1, "ann@partner"))
	w.must(checkoutBy(2, "ANN@corp", "cad", 1))
	w.must(checkoutBy(5, "ann", "cad", 1))
	w.mustDeny(lease.MaxReached, "already has a named seat", checkoutBy(3, "ann@lab", "cad", 1))
	w.must(checkoutBy(4, "bob", "cad", 1))
}

func TestShortNameUsesThePlaceOfItsNameWithADomain(t *testing.T) {
	w := newWorld(t, namedFeature("cad", 1))
	w.policy(naming("cad", "ann@corp")...)
	w.must(verifiedCheckout(1, "Ann"))
	w.must(verifiedCheckout(2, "ann@corp"))
}

func TestTwoPlacesNeverShareANamedSeat(t *testing.T) {
	w := newWorld(t, namedFeature("cad", 2))
	w.policy(naming("cad", "ann@a", "ann@b")...)
	for i, login := range []string{"ann", "ann@b", "ann@a"} {
		w.must(checkoutBy(byte(i+1), login, "cad", 1))
	}
	w.equal("seats", w.used("cad"), 2)
}

func TestRunningLeasesAreRecountedWhenSpellingsBeginToMatch(t *testing.T) {
	w := newWorldAt(t, 8, feature("cad", 9))
	w.policy(oneSeatEach)
	w.must(checkoutBy(1, "Ann@corp", "cad", 1))
	w.must(verifiedCheckout(2, "bob@partner"))
	w.equal("error", w.SetLogVersion(9), error(nil))
	w.mustRefuse(lease.MaxReached, checkoutBy(3, "ann", "cad", 1))
	w.must(checkoutBy(4, "bob", "cad", 1))
}

// A leader of the last release marks a user as verified only in the checkouts of jobs.
func TestGuestWhoseSessionWasNotMarkedStopsCountingAsALocalUser(t *testing.T) {
	w := newWorldAt(t, 8, feature("cad", 9), feature("cam", 1))
	w.policy(oneSeatEach, rule(lease.RuleInclude, "cam", user("ann"), 0))
	w.must(checkoutBy(1, "ann@partner", "cad", 1))
	w.equal("error", w.SetLogVersion(9), error(nil))
	waiter := checkoutBy(2, "ann", "cad", 1)
	waiter.Wait = time.Minute
	w.mustDeny("queued", "seat limit", waiter)

	next := verifiedCheckout(1, "ann@partner")
	next.Items[0].Feature = "cam"
	w.mustRefuse(lease.NotIncluded, next)
	w.equal("free seats after the waiter was served", w.pool("cad").Free, 7)
}

func TestLingeringSeatIsReusedAfterItsUserHasBeenVerified(t *testing.T) {
	line := feature("cad", 1)
	line.MinCheckout = time.Minute
	w := newWorld(t, line)
	first := checkoutBy(1, "ann@partner", "cad", 1)
	w.must(first)
	w.must(lease.CheckIn{Session: first.Session})
	w.must(verifiedCheckout(1, "ann@partner"))
	w.equal("inconsistency", w.Check(), error(nil))
}

func TestBorrowOfAGuestGetsNoRightsOfALocalUser(t *testing.T) {
	w := newWorld(t, borrowable("cad", 2, 24))
	w.must(lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{1}})
	w.policy(naming("cad", "ann")...)
	cmd := borrow(1, "cad", time.Hour)
	cmd.Principal.User = "ann@partner"
	cmd.UserVerified = true
	w.mustRefuse(lease.NotIncluded, cmd)
	cmd.Session = checkout(2, "cad", 1).Session
	cmd.UserVerified = false
	w.must(cmd)
}

func TestPolicyWarnsOfNamesThatMeanTheSameUserHostOrProject(t *testing.T) {
	p := lease.Policy{
		Groups: []lease.PolicyGroup{{Name: "staff", Members: []string{"ann", "bob@corp", "bob@lab", "*"}}, {Name: "lab", Hosts: true, Members: []string{"ANN"}}},
		Rules:  naming("cad", "ann", "Ann", "ANN@corp", "Ann", "*@corp"),
	}
	for _, who := range []lease.Subject{hostNamed("ann"), hostNamed("ann.corp"), hostNamed("10.1.2.3"), hostNamed("10"),
		{Type: lease.SubjectProject, Name: "wing"}, {Type: lease.SubjectProject, Name: "Wing"}, {Type: lease.SubjectProject, Name: "wing.left"}} {
		p.Rules = append(p.Rules, rule(lease.RuleExclude, "cad", who, 0))
	}

	var got []string
	for _, f := range p.SynonymWarnings() {
		cause, _, _ := strings.Cut(f.Now, ";")
		got = append(got, fmt.Sprint(f.Rule, " ", cause))
	}
	want := []string{"1 ann and Ann are the same user, because letter case is ignored", "2 ann also matches the login ANN@corp",
		"5 ANN and ann are the same host, because letter case is ignored", "6 ANN also matches the host ann.corp",
		"10 wing and Wing are the same project, because letter case is ignored"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
