package generator

import (
	"slices"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// These scopes replace the usual licenses with several purchases from one vendor, and concentrate on the requests for
// their seats. A program can have only one of them, so they are not part of [Everything].
const (
	// GraceRenewals installs licenses that have grace days, and their renewals under another ID.
	GraceRenewals Scope = (Everything + 1) << iota
	// SeparateSeats sells the same features in suites, for license tokens and as separate seats. Later files upgrade,
	// trade in and reduce them.
	SeparateSeats
	// Overdrafts gives a feature several pools with an overdraft, which the policy usually allows.
	Overdrafts
	// LaterVersions renews licenses to ever later versions, while programs still request the earlier ones.
	LaterVersions
	// SeveralEditions sells a feature and a suite in several variants at once.
	SeveralEditions
)

// A customer describes the purchases of one of those scopes.
type customer struct {
	features []string
	// lines returns the lines of one of the purchaseIDs.
	lines func(g *Generator, t *tenant, id string) []lease.Entitlement
}

var customers = map[Scope]*customer{
	GraceRenewals:   {[]string{"cad", "cad", "cad", "render", "paint"}, (*Generator).graceLines},
	SeparateSeats:   {[]string{"paint", "paint", "paint", "post", "post", "render", "render", "draft"}, (*Generator).separateLines},
	Overdrafts:      {[]string{"cad", "cad", "cad", "render", "paint"}, (*Generator).overdraftLines},
	LaterVersions:   {[]string{"cad", "cad", "cad", "cad", "render", "paint"}, (*Generator).laterVersionLines},
	SeveralEditions: {[]string{"cad", "cad", "cad", "paint"}, (*Generator).editionLines},
}

var (
	purchaseIDs = []string{"acme-1", "acme-2", "acme-3"}
	// editions is not in alphabetical order, so that the order of a license's lines differs from that of its pools.
	editions = []string{"standard", "premium", "basic"}
)

// purchase returns a license line that has no dates and no overdraft.
func (g *Generator) purchase(t *tenant, feature string, version, most int) lease.Entitlement {
	e := t.terms[feature]
	if g.sometimes(ChangingTerms, 3) {
		e = g.terms()
	}
	e.Feature = feature
	e.Version = strconv.Itoa(version)
	e.Count = g.r.Between(1, most)
	switch feature {
	case "studio":
		e.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}, {Feature: "post", Count: 1}}}
	case "office":
		e.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}}}
	}
	return e
}

// tokenFeature returns the line of a feature that is limited only by the license tokens that it costs.
func (g *Generator) tokenFeature(t *tenant, feature string, version, cost int) lease.Entitlement {
	return g.priced(uncounted(g.purchase(t, feature, version, 1)), cost)
}

// oneOfEachKind returns separate seats, a suite, license tokens, and a feature that costs license tokens.
func (g *Generator) oneOfEachKind(t *tenant, version, most int) []lease.Entitlement {
	return []lease.Entitlement{
		g.purchase(t, "cad", version, most),
		g.purchase(t, "studio", version, 2),
		g.purchase(t, "units", version, most+2),
		g.tokenFeature(t, "render", version, 2),
	}
}

func (g *Generator) dateIn(d time.Duration) lease.Date { return DateAt(g.cluster.Clock().Now.Add(d)) }

// graceLines makes acme-1 expire, acme-2 renew it, and acme-3 add a seat that may have its own grace days.
func (g *Generator) graceLines(t *tenant, id string) []lease.Entitlement {
	r := g.r
	if id == "acme-3" {
		e := g.purchase(t, "cad", 1, 1)
		if r.OneIn(2) {
			e.Expiry = g.dateIn(r.Seconds(1, 60))
			e.GraceDays = 1
		}
		return []lease.Entitlement{e}
	}
	if id == "acme-2" {
		lines := g.oneOfEachKind(t, proptest.Pick(r, 1, 1, 2), 3)
		start := proptest.Pick(r, t.expiry, t.expiry, t.expiry, 0, g.dateIn(r.Seconds(1, 30)))
		for i := range lines {
			lines[i].Start = start
		}
		return lines
	}
	// The license expires soon, or has expired, or its last grace day ends soon.
	t.expiry = g.dateIn(r.Seconds(1, 40) - proptest.Pick(r, 0, time.Hour, 24*time.Hour))
	lines := g.oneOfEachKind(t, 1, 3)
	days := proptest.Pick(r, 1, 14)
	for i := range lines {
		lines[i].Expiry = t.expiry
		lines[i].GraceDays = days
	}
	return lines
}

// separateLines sells a suite and license tokens in acme-1, separate seats in acme-2, and more of each in acme-3.
func (g *Generator) separateLines(t *tenant, id string) []lease.Entitlement {
	r := g.r
	version := r.Between(1, 2)
	switch id {
	case "acme-1":
		return []lease.Entitlement{
			g.purchase(t, "studio", version, 3),
			g.purchase(t, "units", version, 5),
			g.tokenFeature(t, "render", version, 2),
			g.tokenFeature(t, "draft", version, 4),
		}
	case "acme-2":
		return []lease.Entitlement{g.purchase(t, "paint", version, 3), g.purchase(t, "render", version, 2)}
	}
	product := g.purchase(t, proptest.Pick(r, "studio", "office", "paint"), version, 2)
	if r.OneIn(2) {
		product.Issued = g.dateIn(0)
		product.Supersedes = []string{proptest.Pick(r, "paint", "studio", "render")}
	}
	return []lease.Entitlement{product, g.purchase(t, "units", r.Between(1, 3), 3)}
}

// overdraftLines usually gives each license its own version, and so its own pools.
func (g *Generator) overdraftLines(t *tenant, id string) []lease.Entitlement {
	version := 1 + slices.Index(purchaseIDs, id)
	if g.r.OneIn(5) {
		version = g.r.Between(1, 3)
	}
	lines := g.oneOfEachKind(t, version, 2)
	if id == "acme-3" {
		lines = lines[:1]
	}
	for i := range lines {
		if !lines[i].Uncounted {
			lines[i].Overdraft = proptest.Pick(g.r, 1, 2, 0)
		}
	}
	return lines
}

// laterVersionLines renews the only license to the next version. Some files also contain the renewal after that.
func (g *Generator) laterVersionLines(t *tenant, _ string) []lease.Entitlement {
	g.version++
	lines := g.oneOfEachKind(t, g.version, 5)
	if !g.r.OneIn(3) {
		return lines
	}
	date := g.dateIn(g.r.Seconds(3, 15))
	renewal := g.oneOfEachKind(t, g.version+1, 5)
	for i := range lines {
		lines[i].Expiry = date
		renewal[i].Start = date
	}
	return append(lines, renewal...)
}

// editionLines sells two editions of a feature or of a suite, in any order.
func (g *Generator) editionLines(t *tenant, id string) (lines []lease.Entitlement) {
	feature := "cad"
	if id == "acme-3" {
		feature = "studio"
	}
	first := g.r.IntN(len(editions))
	for i := range 2 {
		e := g.purchase(t, feature, proptest.Pick(g.r, 1, 1, 2), 2)
		e.Variant = editions[(first+i)%len(editions)]
		lines = append(lines, e)
	}
	return lines
}

// purchasedItem returns a request that the purchases can usually serve if a seat is free.
func (g *Generator) purchasedItem() lease.Item {
	r := g.r
	item := lease.Item{Feature: proptest.Pick(r, g.features...), Count: proptest.Pick(r, 1, 1, 1, 1, 1, 1, 1, 2)}
	if r.OneIn(3) {
		item.Version = strconv.Itoa(max(1, max(2, g.version)-r.IntN(3)))
	}
	if g.sometimes(SeveralEditions, 2) {
		item.Accept.Variant = proptest.Pick(r, editions...)
	}
	if g.sometimes(Editions, 4) {
		item.Accept.Keys = KeyID("acme", 1)
	}
	return item
}

// purchaseRules returns the policy rules that the customer's situation needs.
func (g *Generator) purchaseRules() (rules []lease.Rule) {
	r := g.r
	if g.has(Overdrafts) && g.usually() {
		for _, feature := range []string{"cad", "units", "studio", "paint"} {
			rules = append(rules, lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: feature, Seats: r.Between(1, 2)})
		}
	}
	if g.sometimes(LaterVersions, 2) {
		rules = append(rules, lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Time: r.Seconds(10, 60)})
	}
	if g.sometimes(LaterVersions, 3) {
		rules = append(rules, lease.Rule{Kind: lease.RuleMax, Feature: "cad", Per: lease.SubjectUser, Seats: 1})
	}
	if g.sometimes(SeveralEditions, 2) {
		rules = append(rules, lease.Rule{Kind: lease.RuleInclude, Feature: "cad:VARIANT=" + proptest.Pick(r, editions...), Who: Subject(r)})
	}
	return rules
}

// addPurchaseTerms adds the terms that the customer's situation needs to a tenant's usual terms.
func (g *Generator) addPurchaseTerms(terms map[string]lease.Entitlement) {
	terms["paint"] = terms["studio"]
	if g.has(LaterVersions) {
		cad := terms["cad"]
		cad.Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: 3}
		terms["cad"] = cad
	}
}

// purchaseWeights favors the steps that take seats or change licenses, so that most changes find seats in use.
func (g *Generator) purchaseWeights() (weights []int) {
	for _, kind := range g.kinds {
		weights = append(weights, kind.weight*max(1, kind.purchaseFactor))
	}
	return weights
}
