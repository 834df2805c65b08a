package lease_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

// validBetween limits an entry to the days from start up to expiry, counted from the start of the test. 0 means no limit.
func validBetween(start, expiry int, e lease.Entitlement) lease.Entitlement {
	if start != 0 {
		e.Start = startDate + lease.Date(start)*24*3600*1000
	}
	if expiry != 0 {
		e.Expiry = startDate + lease.Date(expiry)*24*3600*1000
	}
	return e
}

func supersedingName(name string, e lease.Entitlement) lease.Entitlement {
	e.Supersedes = []string{name}
	return e
}

func withTwoGraceWeeks(e lease.Entitlement) lease.Entitlement {
	e.GraceDays = 14
	return e
}

func oldOrder(id string, ents ...lease.Entitlement) lease.License {
	return signedBy(issuedOn(1, license(id, ents...)), 1)
}

func newOrder(id string, ents ...lease.Entitlement) lease.License {
	return signedBy(issuedOn(100, license(id, ents...)), 1)
}

type warningCase struct {
	installed []lease.License
	next      lease.License
	want      string // all warnings, one on each line
}

func checkWarnings(t *testing.T, cases map[string]warningCase, rules ...lease.Rule) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			for _, x := range c.installed {
				w.replace(x)
			}
			if len(rules) > 0 {
				w.policy(rules...)
			}
			w.equal("warnings", strings.Join(w.Freeze().InstallWarnings(&c.next), "\n"), c.want)
		})
	}
}

func TestInstallNamesTheSeatsThatAreLost(t *testing.T) {
	cad := func(count int) lease.Entitlement { return feature("cad", count) }
	only := func(ents ...lease.Entitlement) []lease.License { return []lease.License{oldOrder("base", ents...)} }
	twoOrders := []lease.License{oldOrder("base", validBetween(0, 5, cad(10))), oldOrder("extra", validBetween(0, 200, cad(4)))}
	inGrace := only(withTwoGraceWeeks(validBetween(0, -1, cad(10))))
	paintOnly := studioSuite(3)
	paintOnly.Package.Components = paintOnly.Package.Components[:1]
	unlimited := cad(0)
	unlimited.Uncounted = true
	revocation := newOrder("base")
	revocation.Revoked = true
	const check = "; check that this is what you ordered"

	checkWarnings(t, map[string]warningCase{
		"a superseded order": {twoOrders, newOrder("next", supersedingName("cad", cad(10))), "this file reduces cad from 14 to 10 seats" + check},
		"a renewal in advance that drops an order": {twoOrders, newOrder("next", supersedingName("cad", validBetween(4, 370, cad(10)))),
			"on 2026-03-05, this file reduces cad from 14 to 10 seats" + check},
		"a renewal on time that drops an order": {twoOrders, newOrder("next", supersedingName("cad", validBetween(5, 370, cad(10)))),
			"with this file, the renewal covers only 6 of the 10 seats of cad that expire on 2026-03-06" + check},
		"a smaller edition": {only(editions(cad(5), "2026.0")...), newOrder("base", editions(cad(5), "2027.0")[0], editions(cad(1), "2027.0")[1]),
			`this file reduces cad (edition "pro") from 5 to 1 seat` + check},
		"a revocation":         {only(cad(5)), revocation, "this file reduces cad from 5 to 0 seats" + check},
		"a count for the site": {only(unlimited), newOrder("base", cad(5)), "this file reduces cad from unlimited to 5 seats" + check},
		"a smaller suite":      {only(studioSuite(3)), newOrder("base", studioSuite(2)), "this file reduces paint from 3 to 2 seats, post from 3 to 2 seats, the suite studio from 3 to 2 seats" + check},
		"a dropped component":  {only(studioSuite(3)), newOrder("base", paintOnly), "this file reduces post from 3 to 0 seats" + check},
		"fewer license tokens": {only(feature("units", 90), tokenPriced("fea", 40)), newOrder("base", feature("units", 60), tokenPriced("fea", 40)),
			"this file reduces fea from 2 to 1 seat, units from 90 to 60 license tokens" + check},
		"a trade-in for a suite": {only(feature("paint", 3)), newOrder("suite", supersedingName("paint", studioSuite(3))),
			"this file reduces paint from 3 to 0 separate seats" + check},
		"a trade-in of a suite": {only(studioSuite(3)), newOrder("base", feature("paint", 3)),
			"this file reduces post from 3 to 0 seats, the suite studio from 3 to 0 seats" + check},
		"a trade-in for license tokens": {only(feature("fea", 2)), newOrder("base", feature("units", 90), tokenPriced("fea", 40)),
			"this file reduces fea from 2 to 0 separate seats" + check},
		"a suite of a lower version": {only(inVersion(feature("paint", 3), "2027.0")), newOrder("base", studioSuite(3)),
			"this file reduces paint from 3 to 0 seats of version 2027.0 or higher" + check},
		"a top-up during the grace days": {inGrace, newOrder("more", cad(2)),
			"this file renews 2 of the 10 seats of cad that are in their grace days, and does not add to them; the total becomes 10"},

		"a late renewal":           {inGrace, newOrder("next", cad(10)), ""},
		"a renewal in advance":     {twoOrders, newOrder("next", validBetween(5, 370, cad(10))), ""},
		"a superseding renewal":    {only(validBetween(0, 5, cad(10))), newOrder("next", supersedingName("cad", validBetween(5, 370, cad(10)))), ""},
		"a renewal of both orders": {twoOrders, newOrder("next", supersedingName("cad", validBetween(5, 370, cad(14)))), ""},
		"an upgrade":               {only(cad(10), studioSuite(3)), newOrder("base", inVersion(cad(10), "2027.0"), inVersion(studioSuite(3), "2027.0")), ""},
		"a top-up":                 {twoOrders, newOrder("more", cad(2)), ""},
		"a first license":          {nil, newOrder("base", cad(2)), ""},
	})
}

func TestInstallWarnsOfARenewalThatIsSmallerOrLate(t *testing.T) {
	cad := func(start, expiry, count int) lease.Entitlement {
		e := withTwoGraceWeeks(validBetween(start, expiry, feature("cad", count)))
		e.Serial = fmt.Sprint(start, "-", expiry, "-", count)
		return e
	}
	only := func(ents ...lease.Entitlement) []lease.License { return []lease.License{oldOrder("base", ents...)} }
	next := func(ents ...lease.Entitlement) lease.License { return newOrder("next", ents...) }
	base := only(cad(0, 20, 10))
	unlimited := cad(0, 20, 0)
	unlimited.Uncounted = true
	suite := func(start, expiry, count int) lease.Entitlement {
		return validBetween(start, expiry, studioSuite(count))
	}
	const check = "; check that this is what you ordered"
	const half = "with this file, the renewal covers only 5 of the 10 seats of cad that expire on 2026-03-21" + check
	const gap = "this file starts too late to renew 10 seats of cad, which are missing from 2026-04-04 until it starts on 2026-04-30" + check

	checkWarnings(t, map[string]warningCase{
		"fewer seats":                     {base, next(cad(20, 385, 5)), half},
		"fewer seats of the next version": {base, next(inVersion(cad(20, 385, 5), "2027.0")), half},
		"fewer seats in the same file":    {base, newOrder("base", cad(0, 20, 10), cad(20, 385, 5)), half},
		"fewer seats in ten years": {only(cad(0, 3653, 10)), next(cad(3653, 4000, 5)),
			"with this file, the renewal covers only 5 of the 10 seats of cad that expire on 2036-03-01" + check},
		"fewer seats during the grace days": {only(cad(0, -1, 10)), next(cad(3, 385, 5)),
			"with this file, the renewal covers only 5 of the 10 seats of cad that expire on 2026-02-28" + check},
		"a second part of the renewal": {only(cad(0, 20, 10), cad(20, 385, 2)), next(cad(20, 385, 3)), half},
		"a count for the site": {only(unlimited), next(cad(20, 385, 5)),
			"with this file, the renewal covers only 5 of the unlimited seats of cad that expire on 2026-03-21" + check},
		"a smaller suite": {only(suite(0, 20, 3)), next(suite(20, 385, 2)),
			"with this file, the renewal covers only 2 of the 3 seats of the suite studio that expire on 2026-03-21" + check},
		"a gap":                        {base, next(cad(60, 385, 10)), gap},
		"a gap and fewer seats":        {base, next(cad(60, 385, 5)), gap},
		"a gap beside permanent seats": {only(cad(0, 20, 10), feature("cad", 2)), next(cad(60, 385, 10)), gap},
		"a lower version": {base, next(inVersion(cad(20, 385, 10), "2025.0")),
			"this file does not renew 10 seats of cad that expire on 2026-03-21, because it has the lower version 2025.0" + check},

		"the same seats":                 {base, next(cad(20, 385, 10)), ""},
		"more seats":                     {base, next(cad(20, 385, 12)), ""},
		"a start after the grace days":   {base, next(cad(34, 385, 10)), ""},
		"two entries":                    {base, next(cad(20, 385, 4), inVersion(cad(20, 385, 6), "2027.0")), ""},
		"a top-up until the same expiry": {base, next(cad(10, 20, 2)), ""},
		"a top-up in the last days":      {base, next(cad(10, 375, 2)), ""},
		"a top-up in the middle":         {only(cad(0, 300, 10)), next(cad(100, 465, 2)), ""},
		"a top-up of a renewal":          {only(cad(0, 20, 10), cad(20, 385, 10)), next(cad(60, 425, 2)), ""},
		"a top-up after an order ends":   {only(cad(0, 20, 10), cad(0, 300, 4)), next(cad(100, 465, 2)), ""},
		"a renewal of the later order":   {only(cad(0, 20, 10), cad(0, 300, 10)), next(cad(300, 665, 10)), ""},
		"another edition":                {base, next(variant("pro", cad(60, 385, 5))), ""},
		"another vendor":                 {base, ofZeta(next(cad(60, 385, 5))), ""},
	})
}

func TestInstallWarnsOfAReplacementWithWorseVersionsDatesOrTerms(t *testing.T) {
	cad := func(start, expiry, count int) lease.Entitlement {
		return validBetween(start, expiry, feature("cad", count))
	}
	only := func(ents ...lease.Entitlement) []lease.License { return []lease.License{oldOrder("base", ents...)} }
	base := func(ents ...lease.Entitlement) lease.License { return newOrder("base", ents...) }
	older := inVersion(cad(0, 0, 10), "2025.0")
	generous := withTwoGraceWeeks(cad(0, 200, 10))
	generous.BorrowHours = 96
	strict := cad(0, 200, 10)
	strict.EndAtExpiry = true
	const check = "; check that this is what you ordered"
	const lower = "this file reduces cad from 10 to 0 seats of version 2026.0 or higher" + check

	checkWarnings(t, map[string]warningCase{
		"a lower version":                                {only(cad(0, 0, 10)), base(older), lower},
		"a lower version of one order":                   {append(only(cad(0, 0, 10)), oldOrder("extra", cad(0, 0, 4))), base(older), "this file reduces cad from 14 to 4 seats of version 2026.0 or higher" + check},
		"a lower version later":                          {only(cad(0, 0, 10)), newOrder("next", supersedingName("cad", validBetween(4, 0, older))), "on 2026-03-05, " + lower},
		"a lower version of seats that have not started": {only(cad(30, 400, 10)), base(validBetween(30, 400, older)), "on 2026-03-31, " + lower},
		"an expiry instead of none":                      {only(cad(0, 0, 10)), base(cad(0, 30, 10)), "on 2026-03-31, this file reduces cad from 10 to 0 seats" + check},
		"an earlier expiry with grace days": {only(withTwoGraceWeeks(cad(0, 200, 10))), base(withTwoGraceWeeks(cad(0, 30, 10))),
			"on 2026-04-14, this file reduces cad from 10 to 0 seats" + check},
		"an earlier expiry of a suite": {only(studioSuite(3)), base(validBetween(0, 30, studioSuite(3))),
			"on 2026-03-31, this file reduces paint from 3 to 0 seats, post from 3 to 0 seats, the suite studio from 3 to 0 seats" + check},
		"an earlier expiry of license tokens": {only(feature("units", 90), tokenPriced("fea", 40)),
			base(validBetween(0, 30, feature("units", 90)), validBetween(0, 30, tokenPriced("fea", 40))),
			"on 2026-03-31, this file reduces fea from 2 to 0 seats, units from 90 to 0 license tokens" + check},
		"a supersession that expires": {only(cad(0, 0, 10)), newOrder("next", supersedingName("cad", cad(0, 30, 10))),
			"on 2026-03-31, this file reduces cad from 10 to 0 seats" + check},
		"fewer seats until the same expiry": {only(cad(0, 30, 10)), base(cad(0, 30, 5)), "this file reduces cad from 10 to 5 seats" + check},
		"a trade-in for a smaller suite": {only(feature("paint", 10)), newOrder("suite", supersedingName("paint", studioSuite(3))),
			"this file reduces paint from 10 to 0 separate seats; check that this is what you ordered"},
		"stricter terms": {only(generous), base(strict), "on 2026-09-17, this file reduces cad from 10 to 0 seats" + check + "\nthis file removes borrowing from cad" + check +
			"\nthis file removes the grace days from cad" + check + "\nthis file adds end-at-expiry to cad" + check},

		"a later expiry":              {only(cad(0, 30, 10)), base(cad(0, 395, 10)), ""},
		"more seats":                  {only(cad(0, 30, 10)), base(cad(0, 30, 12)), ""},
		"better terms":                {only(strict), base(generous), ""},
		"no expiry and no grace days": {only(withTwoGraceWeeks(cad(0, 30, 10))), base(cad(0, 0, 10)), ""},
		"a top-up with other terms":   {only(generous), newOrder("more", strict), ""},
		"a top-up of a lower version": {only(cad(0, 0, 10)), newOrder("more", older), ""},
	})
}

func TestInstallPrintsFewWarningsForAThousandFeatures(t *testing.T) {
	installed := features("f", 1000)
	var next []lease.Entitlement
	for i, e := range installed {
		installed[i].BorrowHours = 96
		installed[i].Expiry = 0
		next = append(next, validBetween(0, 1+i, e))
	}
	w := newWorld(t)
	w.replace(oldOrder("base", installed...))
	list := w.Freeze().InstallWarnings(new(newOrder("base", next...)))
	if len(list) != 12 {
		t.Fatalf("got %d warnings, want ten about expiry dates, their summary and one about borrowing", len(list))
	}
	w.equal("the summary", list[10], "this file also reduces seats on 990 other dates")
}

func TestInstallNamesThePolicyRulesThatStopApplying(t *testing.T) {
	installed := []lease.License{oldOrder("base", withTwoGraceWeeks(validBetween(0, 5, feature("cad", 3))))}
	upgraded := withTwoGraceWeeks(inVersion(feature("cad", 3), "2027.0"))
	const subject = `the policy rule "user ann may use cad where VERSION is 2026.0; anyone not included is denied" `
	const later = subject + "does not apply to the seats of this file, so it stops applying when the installed seats end; update the policy"

	checkWarnings(t, map[string]warningCase{
		"a replacement": {installed, newOrder("base", upgraded),
			subject + "stops applying, because no license of tenant default has cad with VERSION 2026.0; update the policy"},
		"a renewal in advance":          {installed, newOrder("next", validBetween(5, 370, upgraded)), later},
		"a supersession in advance":     {installed, newOrder("next", supersedingName("cad", validBetween(3, 370, upgraded))), later},
		"a renewal of the same version": {installed, newOrder("next", withTwoGraceWeeks(validBetween(5, 370, feature("cad", 3)))), ""},
		"another feature":               {installed, newOrder("next", feature("mesh", 3)), ""},
		"a second purchase":             {[]lease.License{oldOrder("base", feature("cad", 3))}, newOrder("next", upgraded), ""},
	}, rule(lease.RuleInclude, "cad:VERSION=2026.0", user("ann"), 0), rule(lease.RuleMax, "cad", user("bob"), 1), rule(lease.RuleMax, "absent", user("bob"), 1))
}

func TestInstallAndSigningWarnOfLicenseTokensThatDoNotAddUp(t *testing.T) {
	units := func(version string) lease.Entitlement { return inVersion(feature("units", 30), version) }
	until := func(expiry int) []lease.License {
		return []lease.License{oldOrder("base", validBetween(0, expiry, units("2026.0")), tokenPriced("fea", 20))}
	}
	borrowed := units("2026.0")
	borrowed.BorrowHours = 24
	warning := func(differ string) string {
		return "the license tokens units of this file do not add up with those of license base, because their " + differ +
			" differ; one request cannot combine them, so ask the vendor for matching entries"
	}
	superseded := append(until(200), signedBy(issuedOn(50, license("upgrade", supersedingName("units", units("2026.1")))), 1))

	cases := map[string]warningCase{
		"another version":          {until(200), newOrder("more", units("2026.1")), warning("versions")},
		"other terms":              {until(200), newOrder("more", borrowed), warning("terms")},
		"another key":              {until(200), signedBy(newOrder("more", units("2026.0")), 2), warning("signatures or cluster bindings")},
		"a top-up near the expiry": {until(20), newOrder("more", validBetween(0, 20, units("2026.1"))), warning("versions")},
		"the same terms":           {until(200), newOrder("more", units("2026.0")), ""},
		"a renewal in advance":     {until(200), newOrder("next", validBetween(200, 565, units("2027.0"))), ""},
		"an early renewal":         {until(20), newOrder("next", validBetween(0, 385, units("2027.0"))), ""},
		"a supersession":           {until(200), newOrder("next", supersedingName("units", units("2027.0"))), ""},
		"superseded tokens":        {superseded, newOrder("more", units("2026.1")), ""},
		"seats that pay nothing":   {[]lease.License{oldOrder("base", units("2026.0"))}, newOrder("more", units("2026.1")), ""},
	}
	checkWarnings(t, cases)
	for name, c := range cases {
		var previous []*lease.License
		for i := range c.installed {
			previous = append(previous, &c.installed[i])
		}
		if got := strings.Join(c.next.Warnings(previous, startDate), "\n"); got != c.want {
			t.Errorf("%s: signing warns %q, want %q", name, got, c.want)
		}
	}
}

// BenchmarkInstallWarnings supersedes a third of a tenant's maximum of license lines, each on a date of its own.
func BenchmarkInstallWarnings(b *testing.B) {
	for _, size := range []int{lease.MaxLicenseLines / 10, lease.MaxLicenseLines} {
		b.Run(fmt.Sprint(3*size, " lines"), func(b *testing.B) {
			ledger := ledgerAtStartDate()
			var next []lease.Entitlement
			for n := range 3 * size / 1000 {
				lines := features(fmt.Sprint("f", n, "-"), 1000)
				apply(b, ledger, install("default", fmt.Sprint("L", n), lines...))
				for _, e := range lines[:min(1000, size-len(next))] {
					e.Count = 1
					next = append(next, supersedingName(e.Feature, validBetween(1+len(next), 0, e)))
				}
			}
			apply(b, ledger, policyFor("default", rulesPerUser(lease.RuleMax, next[0].Feature, 4000)...))
			x := newOrder("next", next...)
			view := ledger.Freeze()
			for b.Loop() {
				view.InstallWarnings(&x)
			}
		})
	}
}

func TestInstallWarnsOfEndAtExpiryAndOmittedFeatures(t *testing.T) {
	ending := func(e lease.Entitlement) lease.Entitlement {
		e.EndAtExpiry = true
		return e
	}
	only := func(ents ...lease.Entitlement) []lease.License { return []lease.License{oldOrder("base", ents...)} }
	expiring := func(name string) lease.Entitlement { return validBetween(0, 22, feature(name, 3)) }
	renewal := func(name string) lease.Entitlement {
		return validBetween(22, 387, inVersion(feature(name, 3), "2027.0"))
	}
	creator := studioSuite(2)
	creator.Feature = "creator"
	creator.Package.Components = creator.Package.Components[:1]
	const check = "; check that this is what you ordered"
	omits := func(seats string) string {
		return "this file does not renew the seats of " + seats + " that expire on 2026-03-23" + check
	}
	pro := expiring("a")
	pro.Variant = "pro"

	checkWarnings(t, map[string]warningCase{
		"a new suite without a component": {only(ending(studioSuite(2))), newOrder("base", ending(creator)),
			"this file reduces post from 2 to 0 seats (end-at-expiry), the suite studio from 2 to 0 seats (end-at-expiry)" + check},
		"the previous version again": {only(ending(inVersion(feature("paint", 3), "2027.0"))), newOrder("base", ending(feature("paint", 3))),
			"this file reduces paint from 3 to 0 seats of version 2027.0 or higher (end-at-expiry)" + check},
		"a renewal without a feature": {only(expiring("a"), expiring("b"), expiring("c")), newOrder("next", renewal("a"), renewal("b")), omits("c (3)")},
		"a suite that follows separate seats": {only(ending(expiring("paint"))), newOrder("next", validBetween(22, 387, studioSuite(3))),
			omits("paint (3)")},
		"a renewal without the variant": {only(pro), newOrder("next", renewal("a")), omits(`a (edition "pro") (3)`)},
		"a name in another case":        {only(expiring("a")), newOrder("next", renewal("A")), omits("a (3)")},
		"a forgotten top-up": {append(only(expiring("a")), oldOrder("more", expiring("a"))), newOrder("base", validBetween(0, 387, feature("a", 3))),
			"with this file, the renewal covers only 3 of the 6 seats of a that expire on 2026-03-23" + check},
		"a date that was not edited": {only(expiring("a"), expiring("b")), newOrder("base", validBetween(0, 387, feature("a", 3)), expiring("b")),
			"with this file, the renewal covers only 0 of the 3 seats of b that expire on 2026-03-23" + check},
		"stricter terms in advance": {only(withTwoGraceWeeks(expiring("a"))), newOrder("next", ending(renewal("a"))),
			"this file removes the grace days from a" + check + "\nthis file adds end-at-expiry to a" + check},

		"a feature that expires on another day": {only(expiring("a"), validBetween(0, 90, feature("c", 3))), newOrder("next", renewal("a")), ""},
		"a higher version":                      {only(ending(feature("paint", 3))), newOrder("base", ending(inVersion(feature("paint", 3), "2027.0"))), ""},
	})
}

// BenchmarkPreview renews every second feature of a tenant whose features expire on many days.
func BenchmarkPreview(b *testing.B) {
	for _, features := range []int{200, 2000} {
		b.Run(fmt.Sprint(features), func(b *testing.B) {
			var installed, renewed []lease.Entitlement
			for i := range features {
				e := feature(fmt.Sprint("f", i), 3)
				last := 10 + i/2%50
				installed = append(installed, validBetween(0, last, e))
				if i%2 == 0 {
					renewed = append(renewed, validBetween(last, 400, e))
				}
			}
			ld := lease.NewLedger()
			if err := ld.SetLogVersion(lease.LatestLogVersion); err != nil {
				b.Fatal(err)
			}
			ld.Advance(0, startDate)
			if r := ld.Apply(1, lease.InstallLicense{License: oldOrder("base", installed...)}).Refusal; r != nil {
				b.Fatal(r)
			}
			view := ld.Freeze()
			next := newOrder("next", renewed...)
			for b.Loop() {
				view.InstallWarnings(&next)
				view.Changes(&next)
			}
		})
	}
}

func TestAnotherVendorsLicenseTokensDoNotProtectAReservation(t *testing.T) {
	for vendor, want := range map[string]bool{"": false, "acme": false, "zeta": true} {
		w := newWorld(t, feature("units", 90), tokenPriced("fea", 40))
		w.replace(ofZeta(license("other", feature("units", 90))))
		tokens := rule(lease.RuleReserve, "units", user("ann"), 40)
		tokens.Vendor = vendor
		w.policy(rule(lease.RuleReserve, "fea", user("ann"), 1), tokens)
		var got []bool
		for _, p := range w.Pools("") {
			if p.Feature == "fea" {
				for _, r := range p.ReservedFor {
					got = append(got, r.Unprotected)
				}
			}
		}
		advice := fmt.Sprint(w.Freeze().ExplainPolicy(w.Policy(lease.DefaultTenant)))
		w.equal("advice with the license tokens of vendor "+vendor, strings.Contains(advice, "also reserve 40 of units"), want)
		w.equal("unprotected with the license tokens of vendor "+vendor, fmt.Sprint(got), fmt.Sprint([]bool{want}))
	}
}
