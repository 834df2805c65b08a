package invariants

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	tenant = lease.DefaultTenant
	day    = 24 * time.Hour
)

// A form is a way in which a vendor sells seats of the feature "cad".
type form string

const (
	plain  form = "plain"
	bundle form = "package"
	suite  form = "suite"
	tokens form = "tokens" // one token for each seat
)

var (
	allForms = []form{plain, bundle, suite, tokens}
	// Components of a suite cannot be booked.
	bookableForms = []form{plain, bundle, tokens}
)

// counted returns the feature whose seats run out. Rules about numbers of seats name it.
func (f form) counted() string {
	return map[form]string{plain: "cad", bundle: "cad", suite: "studio", tokens: "units"}[f]
}

// sell rewrites lines of the plain feature "cad" in this form.
func (f form) sell(lines ...lease.Entitlement) []lease.Entitlement {
	lines = slices.Clone(lines)
	priced := lines[0]
	for i := range lines {
		e := &lines[i]
		switch f {
		case bundle, suite:
			e.Feature, e.Package = "studio", lease.Package{Suite: f == suite, Components: []lease.Component{{Feature: "cad", Count: 1}}}
		case tokens:
			e.Feature, e.Share, e.Terms = "units", lease.ShareRule{}, lease.Terms{BorrowHours: e.BorrowHours}
		}
	}
	if f == tokens {
		priced.Start, priced.Expiry, priced.GraceDays = 0, 0, 0
		lines = append(lines, pricedInTokens(priced, 1))
	}
	return lines
}

func pricedInTokens(e lease.Entitlement, cost int) lease.Entitlement {
	e.Count, e.Overdraft, e.Uncounted, e.Draw = 0, 0, true, lease.Draw{Of: "units", Cost: cost, Per: 1}
	return e
}

// seats returns a license line whose leases need no heartbeat for a day.
func seats(feature string, count int) lease.Entitlement {
	return lease.Entitlement{Feature: feature, Version: "1", Count: count, Profile: lease.Profile{Lifespan: day}, Terms: lease.Terms{BorrowHours: 30 * 24}}
}

func cad(count int) lease.Item { return lease.Item{Feature: "cad", Count: count} }

func sharedBy(sessions int) lease.ShareRule {
	return lease.ShareRule{By: lease.MaskUser | lease.MaskHost, MaxSessions: sessions}
}

func install(tenant, vendor, id string, lines ...lease.Entitlement) lease.InstallLicense {
	lines = slices.Clone(lines)
	for i := range lines {
		lines[i].Serial = fmt.Sprint(tenant, "-", id, "-", i)
	}
	return lease.InstallLicense{Replace: true, Licence: lease.License{Tenant: tenant, Vendor: vendor, ID: id, Entitlements: lines}}
}

var users = generator.Users

func (r *run) person() lease.Principal { return generator.Person(r.Run) }

func user(name string) lease.Subject { return lease.Subject{Type: lease.SubjectUser, Name: name} }

// limits returns random caps and reservations, which may overlap.
func (r *run) limits(feature string) (rules []lease.Rule) {
	for range r.IntN(4) {
		rule := lease.Rule{Kind: pick(r, lease.RuleMax, lease.RuleReserve), Feature: feature, Who: generator.Subject(r.Run), Seats: r.Between(1, 3)}
		if rule.Kind == lease.RuleMax && r.OneIn(3) {
			rule.Who, rule.Per = lease.Subject{}, pick(r, lease.SubjectUser, lease.SubjectHost)
		}
		rules = append(rules, rule)
	}
	return rules
}

func policy(tenant string, rules ...lease.Rule) lease.ApplyPolicy {
	return lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Tenant: tenant, Rules: rules, Groups: generator.Groups()}}
}

// A product is a feature of one vendor in one tenant, in any version.
type product struct{ tenant, vendor, feature string }

// A configuration is the licenses and policy rules that a cluster has accepted.
type configuration struct {
	licenses map[[2]string]lease.License // by tenant and id
	rules    map[string][]lease.Rule     // by tenant
}

func (c configuration) clone() configuration {
	return configuration{maps.Clone(c.licenses), maps.Clone(c.rules)}
}

// expand lists the features that a line sells. The component of a suite draws on the suite.
func expand(e lease.Entitlement) (lines []lease.Entitlement) {
	if len(e.Package.Components) == 0 || e.Package.Suite {
		lines = append(lines, e)
	}
	for _, component := range e.Package.Components {
		line := e
		line.Feature, line.Count, line.Overdraft = component.Feature, e.Count*component.Count, e.Overdraft*component.Count
		if e.Package.Suite {
			line.Draw = lease.Draw{Of: e.Feature, Cost: 1, Per: 1, Suite: true}
		}
		lines = append(lines, line)
	}
	return lines
}

// lines returns the installed lines of a product, in no particular order.
func (c configuration) lines(p product) (lines []lease.Entitlement) {
	for _, x := range c.licenses {
		if x.Tenant != p.tenant || x.Vendor != p.vendor {
			continue
		}
		for _, e := range x.Entitlements {
			if e.Feature != p.feature && len(e.Package.Components) == 0 {
				continue
			}
			for _, line := range expand(e) {
				if line.Feature == p.feature {
					lines = append(lines, line)
				}
			}
		}
	}
	return lines
}

// licensed returns how many seats of a product are licensed at a date, including grace days, and
// how many more the licenses allow as overdraft.
func (c configuration) licensed(p product, date lease.Date) (count, overdraft int) {
	for _, e := range c.lines(p) {
		if e.Start <= date && (e.Expiry == 0 || date < e.Expiry+lease.Date(e.GraceDays)*lease.Date(day.Milliseconds())) {
			count, overdraft = count+countOf(e), overdraft+e.Overdraft
		}
	}
	return count, overdraft
}

// lendable returns how many seats of a product are valid today and still valid at a later date.
func (c configuration) lendable(p product, today, date lease.Date) (count int) {
	for _, e := range c.lines(p) {
		if e.Start <= today && (e.Expiry == 0 || date < e.Expiry) {
			count += countOf(e)
		}
	}
	return count
}

func countOf(e lease.Entitlement) int {
	if e.Uncounted {
		return lease.MaxCount
	}
	return e.Count
}
