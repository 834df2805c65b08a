package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// lastDenial returns the newest Denied event.
func (w *world) lastDenial() (last lease.Event) {
	for _, e := range w.TakeEvents() {
		if e.Kind == lease.Denied {
			last = e
		}
	}
	return last
}

func TestADenialNamesTheRuleThatCausedIt(t *testing.T) {
	unrelated := []lease.Rule{rule(lease.RuleExclude, "cad", user("eve"), 0), rule(lease.RuleMax, "cad", user("eve"), 3)}
	for _, cause := range []lease.Rule{
		rule(lease.RuleExclude, "", user("ann"), 0),
		rule(lease.RuleInclude, "cad", user("zoe"), 0),
		rule(lease.RuleMax, "cad", user("ann"), 0),
		rule(lease.RuleReserve, "cad", user("zoe"), 3),
	} {
		w := newPolicyWorld(t, lease.Policy{Rules: append(unrelated, cause)}, feature("cad", 3))
		refusal := w.do(checkoutBy(1, "ann", "cad", 1)).Refusal
		w.equal("the rule of the refusal", *refusal.Rule, cause)
		w.equal("the rule of the event", *w.lastDenial().Rule, cause)
	}
}

func TestDenialOfAQueuedRequestNamesThePolicyRuleThatCausedTheDenial(t *testing.T) {
	limit := rule(lease.RuleMax, "cad", user("ann"), 1)
	exclusion := rule(lease.RuleExclude, "cad", user("ann"), 0)
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{limit}}, feature("cad", 3))
	w.must(checkoutBy(1, "ann", "cad", 1))
	waiter := checkoutBy(2, "ann", "cad", 1)
	waiter.Wait = time.Second

	w.mustRefuse(lease.InQueue, waiter)
	w.wait(2 * time.Second)
	w.expireDue()
	w.equal("after the wait has expired", *w.lastDenial().Rule, limit)

	w.mustRefuse(lease.InQueue, waiter)
	w.policy(exclusion)
	w.equal("after the policy has changed", *w.lastDenial().Rule, exclusion)
}

func TestRefusalsAtEarlierLogVersionsDoNotNameThePolicyRule(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleExclude, "cad", user("ann"), 0)}}, feature("cad", 3))
	if err := w.SetLogVersion(5); err != nil {
		t.Fatal(err)
	}
	w.equal("the rule", w.do(checkoutBy(1, "ann", "cad", 1)).Refusal.Rule, (*lease.Rule)(nil))
}
