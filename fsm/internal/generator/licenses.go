package generator

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// licenseIDs returns the IDs of a tenant's licenses. Except in the scopes of purchases.go, they are from two
// vendors and have these lines. The parts in brackets need ChangingTerms.
//
//	acme-1  cad; units (license tokens); render (costs units); studio (a suite of paint and post [, mesh and cad])
//	acme-2  cad; units; draft (costs units); office (a package of mesh [, units and cad]) [; solver (counted, costs units)]
//	beta-1  cad; units [; mesh (may cost units); viewer (uncounted)]
func (g *Generator) licenseIDs() []string {
	if g.has(LaterVersions) {
		return purchaseIDs[:1]
	}
	if g.customer != nil {
		return purchaseIDs
	}
	return []string{"acme-1", "acme-2", "beta-1"}
}

// collidingFeatures are the only names in the licenses of CollidingNames.
var collidingFeatures = []string{"cad", "mesh", "units"}

// chooseVariants gives a program only a few variants, so that a new license often continues an old one.
func (g *Generator) chooseVariants() []string {
	if !g.has(Editions) {
		return nil
	}
	return proptest.Pick(g.r, nil, []string{"", "pro"}, []string{"basic", "pro"}, []string{"", "", "HOSTID=any", "HOSTID=any VENDOR_STRING=y"})
}

// chooseFeatures lets half of the programs compete for a few features, so that queues and bookings are busy.
func (g *Generator) chooseFeatures() []string {
	if g.customer != nil {
		return g.customer.features
	}
	features := slices.Clone(collidingFeatures)
	if !g.collidingNames {
		all := []string{"cad", "cad", "cad", "mesh", "mesh", "units", "render", "render", "draft", "paint", "post"}
		paid := []string{"render", "draft", "units", "paint", "post"}
		if g.has(ChangingTerms) {
			all = append(all, "solver", "viewer")
			paid = append(paid, "solver")
		}
		features = proptest.Pick(g.r, []string{"cad", "cad", "mesh"}, paid, all, all)
	}
	if g.has(Mirrors) {
		features = append(features, "fem")
	}
	return features
}

func (g *Generator) usualTerms() map[string]lease.Entitlement {
	terms := map[string]lease.Entitlement{}
	for _, feature := range []string{"cad", "mesh", "units", "render", "draft", "solver", "viewer", "studio", "office"} {
		terms[feature] = g.terms()
	}
	if g.customer != nil {
		g.addPurchaseTerms(terms)
	}
	return terms
}

// terms returns a license line that has only a TTL, a share rule and vendor terms.
func (g *Generator) terms() (e lease.Entitlement) {
	r := g.r
	e.Profile = lease.Profile{Lifespan: r.Seconds(30, 60), Grace: r.Seconds(0, 20)}
	e.BorrowHours = 30 * 24
	if r.OneIn(2) {
		e.Share = lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: r.Between(2, 3)}
	}
	if r.OneIn(4) {
		e.LingerMin = r.Seconds(5, 30)
	}
	if r.OneIn(4) {
		e.MinCheckout = r.Seconds(5, 30)
	}
	if r.OneIn(3) {
		e.MaxLeaseTime = 90 * time.Second
	}
	e.NoBorrowReclaim = r.OneIn(3)
	e.EndAtExpiry = g.sometimes(Lifecycle, 3)
	if !g.has(ChangingTerms) {
		return e
	}
	if r.OneIn(3) {
		e.Profile = proptest.Pick(r, lease.Profile{Lifespan: 10 * time.Second, Grace: 5 * time.Second}, lease.Profile{Lifespan: 3 * time.Second}, lease.DefaultProfile)
	}
	if e.Share.By != 0 {
		e.Share.By = proptest.Pick(r, e.Share.By, lease.MaskUser, lease.MaskUser|lease.MaskDisplay, lease.MaskHost, lease.MaskVendor)
		e.Share.MaxSessions = r.Between(1, 4)
		e.Share.Total = proptest.Pick(r, 0, 0, 0, e.Share.MaxSessions+1)
	}
	if r.OneIn(8) {
		e.IdleFloor = r.Seconds(1, 300)
	}
	e.BorrowHours = proptest.Pick(r, 24, 24, 100, 0)
	return e
}

// line returns a license line with up to the given number of seats.
func (g *Generator) line(t *tenant, feature string, most int) lease.Entitlement {
	r := g.r
	e := t.terms[feature]
	if g.sometimes(ChangingTerms, 4) {
		e = g.terms()
	}
	e.Feature = feature
	if g.busy {
		most = (most + 1) / 2
	}
	e.Count = r.Between(1, most)
	e.Overdraft = r.IntN(3)
	e.Version = proptest.Pick(r, "1", "1", "2")
	if g.sometimes(ChangingTerms, 12) {
		e.Version = "1.0"
	}
	if r.OneIn(4) {
		g.setDates(&e)
	}
	if pays := feature == "units" || feature == "studio"; !pays || g.sometimes(ChangingTerms, 3) {
		e.Variant = proptest.Pick(r, g.variants...)
	}
	if g.sometimes(Lifecycle, 8) {
		e.Issued = Launch + lease.Date(r.IntN(4))
		e.Supersedes = proptest.Pick(r, nil, []string{feature}, []string{proptest.Pick(r, "cad", "units", "studio", "mesh", "draft")})
	}
	return e
}

func (g *Generator) setDates(e *lease.Entitlement) {
	r := g.r
	unit := time.Minute
	if g.sometimes(ChangingTerms, 4) {
		unit = 24 * time.Hour
	}
	later := func(low, high int) lease.Date { // by a number of tenths of the unit
		return DateAt(g.cluster.Clock().Now.Add(time.Duration(r.Between(low, high)) * unit / 10))
	}
	e.Zone = proptest.Pick(r, 0, 60)
	switch r.IntN(8) {
	case 0, 1, 2, 3:
		e.Expiry = later(1, 50)
		e.GraceDays = r.IntN(2)
	case 4, 5:
		e.Start = later(1, 10)
	case 6:
		e.Start = later(1, 10)
		e.Expiry = later(20, 40)
	case 7:
		e.Expiry = later(-20, 0)
		e.GraceDays = r.IntN(4)
	}
}

func uncounted(e lease.Entitlement) lease.Entitlement {
	e.Count = 0
	e.Overdraft = 0
	e.Uncounted = true
	return e
}

// priced makes a line cost license tokens. The cost changes only with ChangingTerms.
func (g *Generator) priced(e lease.Entitlement, cost int) lease.Entitlement {
	if g.sometimes(ChangingTerms, 3) {
		cost = g.r.Between(1, 3)
	}
	e.Draw = lease.Draw{Of: "units", Cost: cost, Per: 1}
	return e
}

func (g *Generator) sometimesUncounted(e lease.Entitlement) lease.Entitlement {
	if g.sometimes(ChangingTerms, 10) {
		return uncounted(e)
	}
	return e
}

func (g *Generator) suite(t *tenant) lease.Entitlement {
	e := g.sometimesUncounted(g.line(t, "studio", 3))
	components := []lease.Component{{Feature: "paint", Count: 1}, {Feature: "post", Count: 1}}
	if g.sometimes(ChangingTerms, 2) {
		components[1].Count = g.r.Between(1, 3)
		components = append(components, lease.Component{Feature: "mesh", Count: 1})
	}
	if g.sometimes(ChangingTerms, 5) {
		components = append(components, lease.Component{Feature: "paint", Version: "3", Count: 3}, lease.Component{Feature: "cad", Count: 1})
	}
	e.Package = lease.Package{Suite: true, Components: components}
	return e
}

func (g *Generator) bundle(t *tenant) lease.Entitlement {
	e := g.line(t, "office", 2)
	components := []lease.Component{{Feature: "mesh", Count: 2}}
	if g.sometimes(ChangingTerms, 2) {
		components = append(components, lease.Component{Feature: "units", Count: 3})
	}
	if g.sometimes(ChangingTerms, 5) {
		components = append(components, lease.Component{Feature: "cad", Version: "1", Count: 1}, lease.Component{Feature: "cad", Version: "2", Count: 2})
	}
	e.Package = lease.Package{Components: components}
	return e
}

func (g *Generator) lines(t *tenant, id string) []lease.Entitlement {
	if g.customer != nil {
		return g.customer.lines(g, t, id)
	}
	if g.collidingNames {
		return g.collidingLines(t)
	}
	if id == "acme-1" {
		return []lease.Entitlement{g.line(t, "cad", 4), g.sometimesUncounted(g.line(t, "units", 10)), g.priced(uncounted(g.line(t, "render", 1)), 2), g.suite(t)}
	}
	lines := []lease.Entitlement{g.line(t, "cad", 2), g.line(t, "units", 4)}
	if id == "acme-2" {
		lines = append(lines, g.priced(uncounted(g.line(t, "draft", 1)), 1), g.bundle(t))
		if g.has(ChangingTerms) {
			lines = append(lines, g.priced(g.line(t, "solver", 3), 2))
		}
	} else if g.has(ChangingTerms) {
		mesh := g.line(t, "mesh", 4)
		if g.r.OneIn(4) {
			mesh = g.priced(mesh, 1)
		}
		lines = append(lines, mesh, uncounted(g.line(t, "viewer", 1)))
	}
	return lines
}

// collidingLines sells each name in any form, and makes it from the other names.
func (g *Generator) collidingLines(t *tenant) (lines []lease.Entitlement) {
	r := g.r
	for range r.Between(1, 3) {
		e := g.line(t, proptest.Pick(r, collidingFeatures...), 4)
		others := slices.DeleteFunc(slices.Clone(collidingFeatures), func(name string) bool { return name == e.Feature })
		if r.OneIn(2) {
			slices.Reverse(others)
		}
		switch form := proptest.Pick(r, "plain", "plain", "plain", "suite", "suite", "package", "tokens"); form {
		case "suite", "package":
			e.Package = lease.Package{Suite: form == "suite", Components: []lease.Component{{Feature: others[0], Count: r.Between(1, 2)}}}
			if r.OneIn(2) {
				e.Package.Components = append(e.Package.Components, lease.Component{Feature: others[1], Version: proptest.Pick(r, "", "1", "2"), Count: 1})
			}
		case "tokens":
			e.Draw = lease.Draw{Of: others[0], Cost: r.Between(1, 2), Per: 1}
			if r.OneIn(3) {
				e = uncounted(e)
			}
		}
		lines = append(lines, e)
	}
	return lines
}

func (g *Generator) license(t *tenant, id string) lease.InstallLicense {
	l := lease.License{Tenant: t.name, ID: id, Vendor: id[:len("acme")], Entitlements: g.lines(t, id), Text: []byte("the text of " + id)}
	l.Customer = proptest.Pick(g.r, "", "Initech")
	if g.collidingNames && g.r.OneIn(4) {
		l.Vendor = proptest.Pick(g.r, "acme", "beta")
	}
	for i := range l.Entitlements {
		l.Entitlements[i].Serial = fmt.Sprint(t.name, "-", id, "-", i)
		g.sometimesNamed(&l.Entitlements[i])
		if g.has(Editions) {
			l.Entitlements[i].Attributes = []string{"SN=" + id}
		}
	}
	if id == "acme-2" && g.sometimes(Lifecycle, 2) {
		l.Issued = Launch + lease.Date(len(g.sent)/50)*lease.Date(24*time.Hour/time.Millisecond)
		l.Final = g.r.OneIn(2)
		l.Revoked = g.r.OneIn(4)
		if l.Revoked {
			l.Entitlements = nil
		}
	}
	if g.has(Editions) {
		g.sign(t, &l)
	}
	return lease.InstallLicense{License: l, Replace: true, By: "root"}
}

func (g *Generator) installLicense(t *tenant) lease.Command {
	cmd := g.license(t, proptest.Pick(g.r, g.licenseIDs()...))
	cmd.Replace = !g.r.OneIn(8)
	return cmd
}

func (g *Generator) removeLicense(t *tenant) lease.Command {
	return lease.RemoveLicense{Tenant: t.name, ID: proptest.Pick(g.r, g.licenseIDs()...), Vendor: proptest.Pick(g.r, "", "", "acme", "beta"), By: "root"}
}
