package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func ruleForAnn(kind lease.RuleKind, feature string, seats int) lease.Rule {
	return lease.Rule{Kind: kind, Feature: feature, Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}, Seats: seats}
}

func TestReservedSeatsDoNotLetAUserExceedTheSeatLimit(t *testing.T) {
	w := newWorld(t, feature("cad", 10))
	w.policy(ruleForAnn(lease.RuleReserve, "cad", 2), ruleForAnn(lease.RuleMax, "cad", 3))
	w.mustRefuse(lease.MaxReached, asUser(checkout(1, "cad", 5), "ann", "ws"))
	w.must(asUser(checkout(2, "cad", 1), "ann", "ws"))
	w.mustRefuse(lease.MaxReached, asUser(checkout(3, "cad", 3), "ann", "ws"))
	w.must(asUser(checkout(4, "cad", 2), "ann", "ws"))
}

// tokenFeature returns an uncounted feature whose seats each cost license tokens from the pool "units".
func tokenFeature(name string, cost int) lease.Entitlement {
	e := priced(name, 0, cost)
	e.Uncounted = true
	return e
}

func TestRefusalReportsThePerUserTokenLimitRatherThanTheEmptyPool(t *testing.T) {
	w := newWorld(t, feature("units", 2), tokenFeature("sim", 1))
	w.policy(ruleForAnn(lease.RuleMax, "units", 1))
	w.must(asUser(checkout(1, "sim", 1), "ann", "ws"))
	w.must(checkout(2, "sim", 1))
	w.mustRefuse(lease.MaxReached, asUser(checkout(3, "sim", 1), "ann", "ws"))
}

func queued(c lease.Checkout) lease.Checkout {
	c.Wait = lease.MaxWait
	return c
}

func TestWaitersDoNotBlockAJobFromUsingLicenseTokensBookedForIt(t *testing.T) {
	w := newWorld(t, feature("units", 2), tokenFeature("sim", 1))
	w.must(booking("job", lease.Item{Feature: "units", Count: 2}))
	w.mustRefuse(lease.InQueue, queued(checkout(1, "sim", 2)))
	w.must(withBooking(checkout(2, "sim", 1), "job"))
}

func TestJobStepWaitingForBookedTokensDoesNotBlockOthers(t *testing.T) {
	w := newWorld(t, feature("units", 3), tokenFeature("sim", 1))
	w.must(booking("job", lease.Item{Feature: "units", Count: 2}))
	w.must(withBooking(checkout(1, "sim", 2), "job"))
	w.mustRefuse(lease.InQueue, queued(withBooking(checkout(2, "sim", 2), "job")))
	w.must(checkout(3, "sim", 1))
}

func TestRequestLargerThanACapIsRefusedInsteadOfQueued(t *testing.T) {
	for _, first := range []string{"sim", "units"} {
		w := newWorld(t, feature("units", 9), tokenFeature("sim", 1))
		w.policy(lease.Rule{Kind: lease.RuleMax, Feature: first, Per: lease.SubjectHost, Seats: 2}, ruleForAnn(lease.RuleMax, "units", 1))
		w.must(checkout(1, "sim", 1))
		w.mustRefuse(lease.MaxReached, queued(asUser(checkout(2, "sim", 2), "ann", "ws")))
		w.must(checkout(3, "sim", 1))
	}
}

func TestWaitersForAReservedSeatAreServedInOrderEvenIfTheirVersionsDiffer(t *testing.T) {
	w := newWorld(t, feature("cad", 2), inVersion(feature("cad", 2), "2027.0"))
	w.policy(ruleForAnn(lease.RuleReserve, "cad", 1), ruleForAnn(lease.RuleMax, "cad", 1))
	job := booking("job", lease.Item{Feature: "cad", Count: 1})
	job.Only.User = "ann"
	w.must(job)
	first, second := queued(asUser(checkout(1, "cad", 1), "ann", "ws")), queued(asUser(checkout(2, "cad", 1), "ann", "ws"))
	first.Items[0].Version = "2027.0"
	w.mustRefuse(lease.InQueue, first)
	w.mustRefuse(lease.InQueue, second)
	w.must(lease.CancelBooking{ID: "job"})
	w.must(first)
	w.mustRefuse(lease.InQueue, second)
}

func TestFirstWaiterGetsTheSpareSeatWhenALingeringLeaseIsPartlyReused(t *testing.T) {
	cad := feature("cad", 2)
	cad.LingerMin = time.Hour
	w := newWorld(t, cad)
	w.must(asUser(checkout(1, "cad", 2), "ann", "ws"))
	first, second := checkout(2, "cad", 1), queued(checkout(4, "cad", 1))
	first.Wait = time.Minute
	w.mustRefuse(lease.InQueue, first)
	w.mustRefuse(lease.InQueue, queued(asUser(checkout(3, "cad", 1), "ann", "ws")))
	w.mustRefuse(lease.InQueue, second)
	w.must(lease.CheckIn{Session: session(1)})
	w.must(first)
	w.mustRefuse(lease.InQueue, second)
}

// One request asks for license tokens directly, and also for a feature that costs license tokens. Both amounts count toward the
// policy's limit on license tokens, in whichever order they are requested.
func TestLicenseTokenLimitCountsBothDirectAndIndirectUse(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "units", user("ann"), 3)}}, feature("units", 9), tokens("cad", 2, "units"))
	w.mustRefuse(lease.MaxReached, asUser(withItem(checkout(1, "cad", 1), "units", 2), "ann", "ws"))
	w.mustRefuse(lease.MaxReached, asUser(withItem(checkout(1, "units", 2), "cad", 1), "ann", "ws"))
	w.must(asUser(withItem(checkout(1, "cad", 1), "units", 1), "ann", "ws"))
	w.equal("seats in use", w.pool("units").InUse, 3)
}

// A checkout or booking requests two versions of a feature. Each policy rule counts only the versions that it applies to.
func TestPolicyRuleCountsOnlyTheRequestedVersionsThatItAppliesTo(t *testing.T) {
	both := []lease.Item{{Feature: "cad", Version: "2026.0", Count: 1}, {Feature: "cad", Version: "2027.0", Count: 1}}
	only := rule(lease.RuleInclude, "cad", user("bob"), 0)
	for _, c := range []struct {
		name  string
		rules []lease.Rule
		want  lease.Reason // the refusal reason, or empty if the request must be granted
	}{
		{"cap on one version", []lease.Rule{rule(lease.RuleMax, "cad:VERSION=2027.0", user("ann"), 1)}, ""},
		{"cap on both versions", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 1)}, lease.MaxReached},
		{"cap on both versions, one seat reserved", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 1), rule(lease.RuleReserve, "cad", user("ann"), 1)}, lease.MaxReached},
		{"cap on both versions, two seats reserved", []lease.Rule{rule(lease.RuleMax, "cad", user("ann"), 1), rule(lease.RuleReserve, "cad", user("ann"), 2)}, ""},
		{"not included, two seats reserved", []lease.Rule{only, rule(lease.RuleReserve, "cad", user("ann"), 2)}, ""},
		{"not included, each version reserved", []lease.Rule{only, rule(lease.RuleReserve, "cad:VERSION=2026.0", user("ann"), 1), rule(lease.RuleReserve, "cad:VERSION=2027.0", user("ann"), 1)}, ""},
		{"not included, one seat reserved", []lease.Rule{only, rule(lease.RuleReserve, "cad", user("ann"), 1)}, lease.NotIncluded},
		{"not included in one version, which is reserved", []lease.Rule{rule(lease.RuleInclude, "cad:VERSION=2027.0", user("bob"), 0), rule(lease.RuleReserve, "cad", user("ann"), 1)}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, cmd := range []lease.Command{
				lease.Checkout{Session: session(1), Principal: lease.Principal{User: "ann", Host: "ws"}, Items: both},
				lease.MakeBooking{ID: "job", Items: both, For: time.Hour, Only: lease.Principal{User: "ann", Host: "ws"}},
			} {
				w := newPolicyWorld(t, lease.Policy{Rules: c.rules}, feature("cad", 1), inVersion(feature("cad", 1), "2027.0"))
				if c.want == "" {
					w.must(cmd)
				} else {
					w.mustRefuse(c.want, cmd)
				}
			}
		})
	}
}
