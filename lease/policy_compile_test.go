package lease_test

import (
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestColonInAFeatureNameIsNotMistakenForAVersionOrAttributeSeparator(t *testing.T) {
	for text, want := range map[string][3]string{
		"a:b": {"a:b"}, "a:b:sn=x:y=z": {"a:b", "SN", "x:y=z"}, "a:2:VENDOR=v": {"a:2", "VENDOR", "v"}, "a:2.0": {"a", "2.0"}, "a:version": {"a", "VERSION"},
	} {
		if name, key, value, _ := lease.SplitSelector(text); [3]string{name, key, value} != want {
			t.Errorf("selector %s: %q %q %q", text, name, key, value)
		}
	}
	for text, want := range map[string][2]string{"a:b": {"a:b"}, "a:b:1.5": {"a:b", "1.5"}, "a:2:": {"a:2"}, "a:2": {"a", "2"}} {
		if name, version := lease.SplitItem(text); [2]string{name, version} != want {
			t.Errorf("item %s: %q %q", text, name, version)
		}
	}
}

func TestNewerPolicyAndSeatSharingRulesTakeEffectOnlyFromLogVersion4(t *testing.T) {
	tug := feature("tug", 9)
	tug.Share = lease.ShareRule{By: lease.MaskUser | lease.MaskDisplay, MaxSessions: 8}
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleExclude, "kit", user("eve"), 0)}}, bundle("kit", 5, false, component("hook", 1)), tug)
	colon := lease.ApplyPolicy{Policy: lease.Policy{Rules: []lease.Rule{rule(lease.RuleExclude, "a:b", user("eve"), 0)}}, Expected: lease.AnyVersion}

	w.equal("version 3", w.SetLogVersion(3), nil)
	w.must(asUser(checkout(1, "hook", 1), "eve", "h"))
	w.mustRefuse(lease.Invalid, colon)
	w.must(asUser(checkout(2, "tug", 1), "ann", "h"))
	w.must(asUser(checkout(3, "tug", 1), "ann", "h"))
	w.equal("a seat for each session", w.used("tug"), 2)

	w.equal("version 4", w.SetLogVersion(4), nil)
	w.mustRefuse(lease.Excluded, asUser(checkout(4, "hook", 1), "eve", "h"))
	w.must(colon)
	w.must(asUser(checkout(5, "tug", 1), "bob", "h"))
	w.must(asUser(checkout(6, "tug", 1), "bob", "h"))
	w.must(asUser(checkout(7, "tug", 1), "bob", "other"))
	w.equal("seats once sessions share by host", w.used("tug"), 4)
}

func TestRuleForAPackageAppliesToItsComponentsOnlyWhileThePackageIsLicensed(t *testing.T) {
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "kit", user("ann"), 1)}}, feature("hook", 5))
	w.must(asUser(checkout(1, "hook", 1), "ann", "a"))
	kit := bundle("kit", 5, false, component("hook", 1), component("rope", 1))
	kit.Serial, kit.Expiry = "kit", w.Calendar()+1000
	w.must(lease.InstallLicense{License: license("later", kit)})
	w.mustRefuse(lease.MaxReached, asUser(checkout(2, "hook", 1), "ann", "b"))
	w.must(asUser(checkout(2, "rope", 1), "ann", "b"))
	w.equal("severity, because the rule also affects the separate entry for hook", w.Freeze().ExplainPolicy(w.Policy(""))[0].Severity, lease.FindingWarning)
	w.equal("finding", w.Freeze().ExplainPolicy(w.Policy(""))[0].Now,
		"component hook: the rule also applies to 1 other license entry in the same pool; to separate them, use different editions, as `seatkeeper license import --options` does")
	w.wait(2 * time.Second)
	w.must(asUser(checkout(2, "hook", 1), "ann", "b"))
}

func TestSeatsInUseAreRecountedOnUpgradeToLogVersion4(t *testing.T) {
	studio := bundle("studio", 4, true, component("paint", 1), component("post", 1))
	studio.Share = lease.ShareRule{By: lease.MaskUser | lease.MaskDisplay, MaxSessions: 2, Total: 2}
	w := newPolicyWorld(t, lease.Policy{Rules: []lease.Rule{rule(lease.RuleMax, "kit", user("ann"), 1), rule(lease.RuleReserve, "kit", user("bob"), 2)}},
		studio, bundle("kit", 4, false, component("hook", 1)))
	w.equal("version 3", w.SetLogVersion(3), nil)
	for n := byte(1); n <= 3; n++ {
		w.must(asUser(withItem(checkout(n, "paint", 1), "hook", 1), "ann", "h"))
	}
	w.equal("version 4", w.SetLogVersion(4), nil)
	w.equal("ledger", w.Check(), nil)
	w.equal("each keeps its seat of the suite", w.used("studio"), 3)
	w.mustRefuse(lease.MaxReached, asUser(checkout(4, "hook", 1), "ann", "h"))
	w.mustRefuse(lease.ReservedForOthers, asUser(checkout(4, "hook", 1), "eve", "h"))
	w.must(checkout(2, "post", 1))
	w.must(lease.CheckIn{Session: session(1)})
	w.must(lease.CheckIn{Session: session(3)})
	w.must(asUser(checkout(4, "paint", 1), "ann", "h"))
	w.equal("a new session joins an old seat", w.used("studio"), 1)
	w.must(lease.CheckIn{Session: session(2)})
	w.must(lease.CheckIn{Session: session(4)})
	w.equal("suite seats after all check-ins", w.used("studio"), 0)
}
