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
		{"ann@corp", "ann", false, false},
		{"ann@corp", "ann@lab", false, false},
		{"corp", "ann@corp", false, false},
	} {
		for _, who := range []lease.Subject{user(c.name), group("staff")} {
			for _, version := range []uint32{8, 9} {
				w := newWorldAt(t, version, feature("cad", 3))
				w.must(lease.ApplyPolicy{Policy: lease.Policy{Groups: []lease.PolicyGroup{{Name: "staff", Members: []string{c.name}}},
					Rules: []lease.Rule{rule(lease.RuleExclude, "cad", who, 0)}}})
				cmd := checkoutBy(1, c.login, "cad", 1)
				cmd.UserVerified = c.verified
				if got, want := w.do(cmd).Refusal != nil, c.name == c.login || c.matches && version == 9; got != want {
					t.Errorf("log version %d, %s, %+v: excluded is %t", version, who, c, got)
				}
			}
		}
	}
}

func TestHostNamesKeepTheirCase(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.policy(rule(lease.RuleExclude, "cad", lease.Subject{Type: lease.SubjectHost, Name: "ws"}, 0))
	w.must(asUser(checkout(1, "cad", 1), "ann", "WS"))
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
		w.mustRefuse(lease.NotIncluded, checkoutBy(1, "ann", "cad", 1))
		w.must(checkoutBy(2, "ann@corp", "cad", 1))
		w.must(checkoutBy(3, "ann@lab", "cad", 1))
	}
}

func TestPlaceOfANamedUserGivesAllSpellingsOneSeat(t *testing.T) {
	w := newWorld(t, namedFeature("cad", 2))
	w.policy(naming("cad", "ann", "Ann", "bob")...)
	w.mustRefuse(lease.NotIncluded, verifiedCheckout(1, "ann@partner"))
	w.must(checkoutBy(2, "ANN@corp", "cad", 1))
	w.mustDeny(lease.MaxReached, "already has a named seat", checkoutBy(3, "ann@lab", "cad", 1))
	w.must(checkoutBy(4, "bob", "cad", 1))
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

func TestPolicyWarnsOfNamesThatMeanTheSameUser(t *testing.T) {
	p := lease.Policy{
		Groups: []lease.PolicyGroup{{Name: "staff", Members: []string{"ann", "bob@corp", "bob@lab", "*"}}, {Name: "lab", Hosts: true, Members: []string{"ANN"}}},
		Rules:  naming("cad", "ann", "Ann", "ANN@corp", "Ann", "*@corp"),
	}
	var got []string
	for _, f := range p.SynonymWarnings() {
		cause, _, _ := strings.Cut(f.Now, ";")
		got = append(got, fmt.Sprint(f.Rule, " ", cause))
	}
	want := []string{"1 ann and Ann are the same user, because letter case is ignored", "2 ann also matches the login ANN@corp"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
