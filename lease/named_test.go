package lease_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func namedFeature(name string, count int) lease.Entitlement {
	e := feature(name, count)
	e.Serial = "named-" + name
	e.NamedUsers = true
	e.Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: 2, Total: 2}
	return e
}

func naming(feature string, users ...string) (rules []lease.Rule) {
	for _, name := range users {
		rules = append(rules, lease.Rule{Kind: lease.RuleInclude, Feature: feature, Who: lease.Subject{Type: lease.SubjectUser, Name: name}})
	}
	return rules
}

func (w *world) mustDeny(reason lease.Reason, phrase string, c lease.Command) {
	w.t.Helper()
	if r := w.do(c).Refusal; r == nil || r.Reason != reason || !strings.Contains(r.Message, phrase) {
		w.t.Fatalf("got %v, want %s with %q", r, reason, phrase)
	}
}

func TestDenialOfANamedSeatSaysWhyTheUserHasNoPlace(t *testing.T) {
	w := newWorld(t, namedFeature("cad", 2))
	w.mustDeny(lease.NotIncluded, "names no users", checkoutBy(1, "ann", "cad", 1))
	w.policy(append(naming("cad", "*"), naming("", "ann")...)...)
	w.mustDeny(lease.NotIncluded, "names no users", checkoutBy(1, "ann", "cad", 1))
	w.policy(naming("cad", "ann", "bob", "ann", "cy")...)
	w.mustDeny(lease.NotIncluded, "cy is number 3 on the policy's list, but the license has only 2 places", checkoutBy(1, "cy", "cad", 1))
	w.mustDeny(lease.NotIncluded, "is not on the policy's list", checkoutBy(1, "dee", "cad", 1))
	w.mustDeny(lease.MaxReached, "only one seat", checkoutBy(1, "ann", "cad", 2))
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "bob", "cad", 1))
}

func TestOtherSpellingOfANamedUserSharesTheSeat(t *testing.T) {
	w := newWorld(t, namedFeature("cad", 2))
	w.policy(naming("cad", "ann", "bob")...)
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "ANN", "cad", 1))
	w.must(checkoutBy(3, "bob", "cad", 1))
}

func TestNamedUserTakesTheOwnSeatBeforeAFloatingOneAndReservationsSkipIt(t *testing.T) {
	floating := feature("cad", 2)
	floating.Version = "1.0" // lower versions would otherwise come first
	w := newWorld(t, floating, namedFeature("cad", 1))
	reserved := lease.Rule{Kind: lease.RuleReserve, Feature: "cad", Who: lease.Subject{Type: lease.SubjectUser, Name: "boss"}, Seats: 1}
	w.policy(append(naming("cad", "ann", "*"), reserved)...)
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "bob", "cad", 1))
	w.mustRefuse(lease.ReservedForOthers, checkoutBy(3, "cy", "cad", 1))
	w.must(checkoutBy(4, "boss", "cad", 1))
}

func TestSuccessorWaitsForTheSeatOfAFormerNameWhoCannotExtendItsLoan(t *testing.T) {
	cad := namedFeature("cad", 1)
	cad.BorrowHours = 100
	w := newWorld(t, cad)
	w.must(lease.RotateBorrowKey{Kid: "key", Public: [32]byte{1}, Seed: [32]byte{2}})
	w.policy(naming("cad", "ann")...)
	ann := checkoutBy(1, "ann", "cad", 1)
	loan := w.must(lease.Borrow{Session: ann.Session, Principal: ann.Principal, Item: ann.Items[0], For: time.Hour}).Leases[0]
	w.policy(naming("cad", "bob")...)
	w.mustRefuse(lease.NotIncluded, lease.RenewBorrow{Ref: loan.Ref, For: 2 * time.Hour})
	w.mustRefuse(lease.NotIncluded, checkoutBy(2, "ann", "cad", 1))
	bob := checkoutBy(3, "bob", "cad", 1)
	bob.Wait = 2 * time.Hour
	w.mustRefuse(lease.InQueue, bob)
	w.must(lease.ReturnEarly{Ref: loan.Ref})
	w.must(bob)
}

func TestTermsThatWouldServeMorePeopleThanAreNamedAreRefused(t *testing.T) {
	for want, change := range map[string]func(*lease.Entitlement){
		"uncounted":      func(e *lease.Entitlement) { e.Uncounted, e.Count = true, 0 },
		"overdraft":      func(e *lease.Entitlement) { e.Overdraft = 1 },
		"license tokens": func(e *lease.Entitlement) { e.Draw = lease.Draw{Of: "credits", Cost: 1, Per: 1} },
		"use a suite":    func(e *lease.Entitlement) { e.Package.Components = []lease.Component{{Feature: "paint", Count: 1}} },
		"max 8 total 8":  func(e *lease.Entitlement) { e.Share.Total = 0 },
		"share: user":    func(e *lease.Entitlement) { e.Share.By |= lease.MaskHost },
	} {
		e := namedFeature("cad", 2)
		e.Profile = lease.DefaultProfile
		e.Version = "1.0"
		change(&e)
		if r := e.Check(); r == nil || !strings.Contains(r.Message, want) {
			t.Errorf("got %v, want a refusal with %q", r, want)
		}
	}
}

func TestSmallerRenewalNamesTheUsersWhoLoseTheirPlaceWhenTheOldSeatsEnd(t *testing.T) {
	old := namedFeature("cad", 3)
	w := newWorld(t)
	old.Expiry = w.Calendar() + lease.Date(10*day/time.Millisecond)
	w.must(lease.InstallLicense{License: license("old", old)})
	w.policy(naming("cad", "ann", "bob", "cy")...)
	renewal := namedFeature("cad", 2)
	renewal.Serial = "renewal"
	renewal.Start = old.Expiry
	x := license("renewal", renewal)
	var got []string
	for _, f := range w.Freeze().NamedUserFindings(&x) {
		got = append(got, fmt.Sprintf("%s: %s: %s", f.Severity, f.Means, f.Now))
	}
	w.equal("the findings", strings.Join(got, "\n"), strings.Join([]string{
		"ok: cad is licensed for 3 named users: 3 named (ann, bob, cy), 0 free",
		"warning: from " + old.Expiry.Time().Format(time.DateOnly) + ", cad is licensed for 2 named users: 2 named (ann, bob), 0 free; no place is left for cy",
	}, "\n"))
}

func warningsIn(findings []lease.Finding) (list []string) {
	for _, f := range findings {
		if f.Severity == lease.FindingWarning {
			list = append(list, f.Means+": "+f.Now)
		}
	}
	return list
}

func TestPolicyCheckNamesTheHoldersWithoutAPlaceWhenTheFloatingSeatsEnd(t *testing.T) {
	for name, overlap := range map[string]time.Duration{"the named seats follow": 0, "they start earlier": 2 * day, "they have started": 10 * day} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, feature("cam", 3))
			floating := feature("cad", 3)
			floating.Expiry = w.Calendar() + lease.Date(4*day/time.Millisecond)
			w.must(lease.InstallLicense{License: license("old", floating)})
			w.must(checkoutBy(1, "ann", "cad", 1))
			w.must(checkoutBy(2, "bob", "cad", 1))
			w.must(checkoutBy(3, "cy", "cad", 1))
			w.must(checkoutBy(4, "dee", "cam", 1))
			named := namedFeature("cad", 3)
			named.Start = floating.Expiry - lease.Date(overlap/time.Millisecond)
			w.must(lease.InstallLicense{License: license("new", named)})
			check := func(users ...string) string {
				return strings.Join(warningsIn(w.Freeze().ExplainPolicy(lease.Policy{Rules: naming("cad", users...)})), "\n")
			}

			want := "from " + floating.Expiry.Time().Format(time.DateOnly) + ", cad has no floating seats: these current holders will have no place: ann, bob"
			w.equal("the warnings", check("ann.lee", "bob.ray", "cy", "*"), want)
			w.equal("the warnings for a correct list", check("ann", "bob", "cy", "*"), "")

			lasting := feature("cad", 1)
			lasting.Serial = "lasting"
			w.must(lease.InstallLicense{License: license("lasting", lasting)})
			w.equal("the warnings if floating seats remain", check("cy", "*"), "")
		})
	}
}

func TestWarningsAboutManyNamedProductsAreShortened(t *testing.T) {
	var floating, named []lease.Entitlement
	var rules []lease.Rule
	for i := range 40 {
		name := fmt.Sprintf("f%02d", i)
		floating = append(floating, feature(name, 2))
		named = append(named, namedFeature(name, 1))
		rules = append(rules, naming(name, "ann")...)
	}
	w := newWorld(t, floating...)
	x := license("named", named...)
	for repeated, policy := range map[string][]lease.Rule{"no users are named": naming("f39", "ann", "bob"), "only users with a place": rules} {
		w.policy(policy...)
		warnings := warningsIn(w.Freeze().NamedUserFindings(&x))
		text := strings.Join(warnings, "\n")
		if strings.Count(text, repeated) != 10 || len(warnings) > 12 || !strings.Contains(text, "f10, f11") {
			t.Errorf("want ten warnings with %q, and one for the other products:\n%s", repeated, text)
		}
		if len(policy) == 2 && !strings.Contains(text, "no place is left for bob") {
			t.Errorf("a warning of another kind is missing:\n%s", text)
		}
	}
}

// BenchmarkNamedLists applies a policy that gives each of 1,000 features a list of 20,000 users.
func BenchmarkNamedLists(b *testing.B) {
	p := lease.Policy{Groups: []lease.PolicyGroup{{Name: "all"}}}
	for i := range 20_000 {
		p.Groups[0].Members = append(p.Groups[0].Members, fmt.Sprint("u", i))
	}
	var entries []lease.Entitlement
	for i := range 1000 {
		name := fmt.Sprint("f", i)
		entries = append(entries, namedFeature(name, 20_000))
		p.Rules = append(p.Rules, lease.Rule{Kind: lease.RuleInclude, Feature: name, Who: lease.Subject{Type: lease.SubjectGroup, Name: "all"}})
	}
	ld := lease.NewLedger()
	if r := ld.Apply(1, lease.InstallLicense{License: license("named", entries...)}).Refusal; r != nil {
		b.Fatal(r)
	}
	for b.Loop() {
		p.FoldCase = !p.FoldCase
		if r := ld.Apply(2, lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion}).Refusal; r != nil {
			b.Fatal(r)
		}
	}
}

func TestSeatThatNobodyCanReuseTakesNoRoomFromOwnersAfterAReduction(t *testing.T) {
	for name, leave := range map[string]func(*world, lease.Ref){
		"a former name has exited last": func(w *world, _ lease.Ref) { w.must(lease.CheckIn{Session: session(3), Close: true}) },
		"a former name was killed":      func(w *world, last lease.Ref) { w.must(lease.Kill{Refs: []lease.Ref{last}}) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, lingering(namedFeature("cad", 3)))
			w.policy(naming("cad", "ann", "bob", "cy")...)
			var last lease.Ref
			for i, user := range []string{"ann", "bob", "cy"} {
				last = w.must(checkoutBy(byte(i+1), user, "cad", 1)).Leases[0].Ref
			}
			w.must(lease.CheckIn{Session: session(1), Close: true})
			w.must(lease.CheckIn{Session: session(2), Close: true})
			w.wait(time.Minute)
			w.policy(naming("cad", "ann", "bob")...)
			leave(w, last)
			w.replaceLicense(lingering(namedFeature("cad", 2)))
			w.must(checkoutBy(4, "ann", "cad", 1))
			w.must(checkoutBy(5, "bob", "cad", 1))
		})
	}
}

func TestDenialCountsOnlyTheSeatsThatTheUserCouldHave(t *testing.T) {
	w := newWorld(t, feature("cad", 1), namedFeature("cad", 2))
	w.policy(naming("cad", "ann", "*")...)
	w.must(checkoutBy(1, "bob", "cad", 1))
	w.mustDeny(lease.NoSeats, "(1 of 1 in use)", checkoutBy(2, "cy", "cad", 1))
}

// warningsOf returns the warnings among the findings about a policy.
func (w *world) warningsOf(rules ...lease.Rule) string {
	var list []string
	for _, f := range w.Freeze().ExplainPolicy(lease.Policy{Rules: rules}) {
		if f.Severity == lease.FindingWarning {
			list = append(list, f.Means+": "+f.Now)
		}
	}
	return strings.Join(list, "\n")
}

// renewedAsNamed returns a world whose four floating seats are renewed as two named seats in ten days, and that date.
func renewedAsNamed(t *testing.T) (*world, string) {
	w := newWorld(t)
	old := feature("cad", 4)
	old.Expiry = w.Calendar() + lease.Date(10*day/time.Millisecond)
	renewal := namedFeature("cad", 2)
	renewal.Start = old.Expiry
	w.must(lease.InstallLicense{License: license("old", old)})
	w.must(lease.InstallLicense{License: license("renewal", renewal)})
	return w, old.Expiry.Time().Format(time.DateOnly)
}

func TestPolicyCheckNamesWhoWillHaveNoPlaceWhenAnInstalledLicenseStarts(t *testing.T) {
	w, date := renewedAsNamed(t)
	w.equal("a long list", w.warningsOf(naming("cad", "ann", "bob", "cy", "*")...),
		"from "+date+", cad is licensed for 2 named users: 2 named (ann, bob), 0 free; no place is left for cy")
	w.equal("a list that fits", w.warningsOf(naming("cad", "ann", "*")...), "")
}

func TestPolicyCheckWarnsIfOnlyUsersWithAPlaceCanReachTheFloatingSeats(t *testing.T) {
	const closed = `cad also has floating seats: only users with a place can use them; to open them to everyone, add the include rule {feature: "cad", user: "*"}`
	inAdvance, _ := renewedAsNamed(t)
	for name, w := range map[string]*world{"both kinds": newWorld(t, feature("cad", 2), namedFeature("cad", 2)), "a list in advance": inAdvance} {
		w.equal(name, w.warningsOf(naming("cad", "ann", "bob")...), closed)
		w.equal(name+", with the rule", w.warningsOf(naming("cad", "ann", "bob", "*")...), "")
		lab := lease.Rule{Kind: lease.RuleInclude, Feature: "cad", Who: lease.Subject{Type: lease.SubjectHost, Name: "lab"}}
		w.equal(name+", with a host", w.warningsOf(append(naming("cad", "ann"), lab)...), "")
	}
}

func TestPolicyCheckWarnsOfAnExcludedUserWhoKeepsAPlace(t *testing.T) {
	w := newWorld(t, namedFeature("cad", 2))
	leaver := lease.Rule{Kind: lease.RuleExclude, Who: lease.Subject{Type: lease.SubjectUser, Name: "bob"}}
	w.equal("a leaver on the list", w.warningsOf(append(naming("cad", "ann", "bob"), leaver)...),
		"an exclude rule frees no place of cad: these users have a place that they cannot use: bob; remove them from the include rules or groups instead")
	w.equal("a leaver who is not on the list", w.warningsOf(append(naming("cad", "ann"), leaver)...), "")
}

func TestPolicyCheckNamesTheWaitingRequestsAndBookedJobsThatItWouldDeny(t *testing.T) {
	w := newWorld(t)
	other := license("other", feature("cad", 1), feature("mesh", 1))
	other.Tenant = "lab" // its pools take the first slots
	w.must(lease.InstallLicense{License: other})
	w.must(lease.InstallLicense{License: license("own", feature("cad", 2), namedFeature("pcb", 1))})
	w.policy(naming("pcb", "dee")...)
	w.must(checkoutBy(1, "ann", "cad", 1))
	w.must(checkoutBy(2, "dee", "pcb", 1))
	w.policy(naming("pcb", "eve")...)
	one := []lease.Item{{Feature: "cad", Count: 1}}
	w.must(lease.MakeBooking{ID: "job", Items: one, For: time.Hour, Job: lease.Job{Identity: lease.Principal{User: "bob"}}})
	for i, waiter := range [][2]string{{"cy", "cad"}, {"eve", "pcb"}} {
		c := checkoutBy(byte(3+i), waiter[0], waiter[1], 1)
		c.Wait = time.Hour
		w.mustRefuse(lease.InQueue, c)
	}
	w.equal("a policy that denies nobody", w.warningsOf(naming("pcb", "eve", "*")...), "")
	got := w.warningsOf(append(naming("cad", "ann"), naming("pcb", "dee", "*")...)...)
	for _, want := range []string{"the waiting requests of 1 user (cy", "the booked jobs of 1 user (bob)", "named seats: the policy would deny the waiting requests of 1 user (eve"} {
		if !strings.Contains(got, want) {
			t.Errorf("the warnings lack %q:\n%s", want, got)
		}
	}
}

func TestPreviewKeepsFloatingAndNamedSeatsApart(t *testing.T) {
	w := newWorld(t)
	w.must(lease.InstallLicense{License: license("order", feature("cad", 8), namedFeature("cad", 2))})
	renewal := license("order", feature("cad", 2), namedFeature("cad", 8))
	view := w.Freeze()
	w.equal("the warnings", strings.Join(view.InstallWarnings(&renewal), "\n"),
		"this file reduces cad from 8 to 2 floating seats; check that this is what you ordered")
	rows := view.Changes(&renewal)
	if len(rows) != 1 || rows[0].Before.Named != 2 || rows[0].After.Named != 8 || !rows[0].Loses {
		t.Errorf("the rows are %+v", rows)
	}
}

func TestPreviewComparesARenewalWithSeatsThatHaveNotStarted(t *testing.T) {
	const day = lease.Date(24 * 60 * 60 * 1000)
	w := newWorld(t)
	floating, named := feature("cad", 2), namedFeature("cad", 2)
	floating.Start = w.Calendar() + day
	floating.Expiry = floating.Start + 365*day
	named.Start = floating.Expiry
	w.must(lease.InstallLicense{License: license("order", floating)})
	renewal := license("renewal", named)
	got := strings.Join(w.Freeze().InstallWarnings(&renewal), "\n")
	if want := "renews the floating seats of cad that expire on 2027-03-02 with named seats"; !strings.Contains(got, want) {
		t.Errorf("the warnings lack %q:\n%s", want, got)
	}
}
