package invariants

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	tenant = lease.DefaultTenant
	day    = 24 * time.Hour
)

// A form is how a vendor sells the feature "cad": on its own, in a package, in a suite or for license tokens.
type form string

const (
	plain  form = "plain"
	bundle form = "package"
	suite  form = "suite"
	tokens form = "tokens" // each seat costs one license token
)

var (
	allForms = []form{plain, bundle, suite, tokens}
	// bookableForms omits suites, because the seats of a suite's components cannot be booked for a job in advance.
	bookableForms = []form{plain, bundle, tokens}
)

// counted returns the feature that carries the seat count if "cad" is sold in this form: "cad" itself, its suite or its license
// tokens. Policy rules about numbers of seats must name that feature.
func (f form) counted() string {
	return map[form]string{plain: "cad", bundle: "cad", suite: "studio", tokens: "units"}[f]
}

// sell rewrites license entries for the plain feature "cad", so that they sell it as a package, a suite or for license tokens, as
// f specifies.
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

// seats returns a license entry whose leases need no heartbeat for a day.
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
	return lease.InstallLicense{Replace: true, License: lease.License{Tenant: tenant, Vendor: vendor, ID: id, Entitlements: lines}}
}

// signed signs a license with the vendor's key of the given number. If bound is true, it also binds the license to the cluster.
func signed(cmd lease.InstallLicense, key int, bound bool) lease.InstallLicense {
	x := &cmd.License
	if bound {
		x.Cluster = generator.ClusterKey
	}
	x.Text = generator.Signed(fmt.Sprint(x.ID, x.Cluster, x.Entitlements), x.Vendor, key)
	return cmd
}

var users = generator.Users

func (r *run) person() lease.Principal { return generator.Person(r.Run) }

func user(name string) lease.Subject { return lease.Subject{Type: lease.SubjectUser, Name: name} }

// limits returns random policy rules that cap or reserve seats of the feature. Several rules may apply to the same user.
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
