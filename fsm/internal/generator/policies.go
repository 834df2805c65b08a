package generator

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Groups returns two groups of users that overlap.
func Groups() []lease.PolicyGroup {
	return []lease.PolicyGroup{{Name: "left", Members: []string{"ann", "bob"}}, {Name: "right", Members: []string{"bob", "cy"}}}
}

// Subject returns a user, a host or one of the Groups.
func Subject(r *proptest.Run) lease.Subject {
	return proptest.Pick(r,
		lease.Subject{Type: lease.SubjectUser, Name: proptest.Pick(r, Users...)},
		lease.Subject{Type: lease.SubjectUser, Name: proptest.Pick(r, Users...)},
		lease.Subject{Type: lease.SubjectHost, Name: "h1"},
		lease.Subject{Type: lease.SubjectGroup, Name: proptest.Pick(r, "left", "right")})
}

func (g *Generator) applyPolicy(t *tenant) lease.Command {
	r := g.r
	p := lease.Policy{Tenant: t.name, Groups: Groups()}
	if g.has(AllRules) {
		p.FoldCase = r.OneIn(3)
		if p.FoldCase {
			p.Text = "# a comment\n"
		}
		p.FoldCaseOf = proptest.Pick(r, nil, nil, []string{"acme"})
		p.Groups[1].Vendor = proptest.Pick(r, "", "", "acme")
		p.Groups[0].Priority = proptest.Pick(r, 0, 1, -1)
		p.Groups[1].Members = proptest.Pick(r, p.Groups[1].Members, p.Groups[1].Members, []string{"a*"}, []string{"CY"}, nil)
		p.Groups = append(p.Groups, lease.PolicyGroup{Name: "rack", Hosts: true, Members: []string{proptest.Pick(r, "h1", "10.1.0.0/24")}, Priority: proptest.Pick(r, 0, 0, 3)})
	}
	most := 8
	if g.customer != nil {
		p.Rules = g.purchaseRules()
		most = 2
	}
	p.Rules = append(p.Rules, g.namingRules()...)
	for range r.Between(0, most) {
		p.Rules = append(p.Rules, g.rule())
	}
	if len(p.Rules) == 0 && !g.has(AllRules) {
		p = lease.Policy{Tenant: t.name}
	}
	cmd := lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion, By: "root"}
	if g.sometimes(FaultyClients, 8) {
		cmd.Expected = uint64(r.IntN(3))
	}
	return cmd
}

var (
	commonRules = []lease.RuleKind{
		lease.RuleMax, lease.RuleMax, lease.RuleMax, lease.RuleReserve, lease.RuleReserve, lease.RuleReserve, lease.RuleReserve,
		lease.RuleMaxOverdraft, lease.RuleLinger, lease.RuleLinger, lease.RuleProfile, lease.RuleBorrowLow, lease.RuleExclude,
	}
	allRules = slices.Concat(commonRules, []lease.RuleKind{
		lease.RuleInclude, lease.RuleMinCheckout, lease.RuleIdleTimeout, lease.RuleMinKill, lease.RuleSoftLimit,
		lease.RuleMaxBorrow, lease.RuleIncludeBorrow, lease.RuleExcludeBorrow,
	})
)

func (g *Generator) rule() lease.Rule {
	r := g.r
	kinds := commonRules
	if g.has(AllRules) {
		kinds = allRules
	}
	rule := lease.Rule{Kind: proptest.Pick(r, kinds...), Feature: g.ruleFeature()}
	switch rule.Kind {
	case lease.RuleMax:
		rule.Who = g.subject()
		rule.Seats = r.IntN(5)
		rule.Per = proptest.Pick(r, lease.Everybody, lease.Everybody, lease.SubjectUser, lease.SubjectHost)
		if rule.Per != lease.Everybody && r.OneIn(2) {
			rule.Who = lease.Subject{}
		}
	case lease.RuleReserve:
		rule.Who = g.subject()
		rule.Seats = r.Between(1, 3)
	case lease.RuleInclude, lease.RuleExclude, lease.RuleIncludeBorrow, lease.RuleExcludeBorrow:
		rule.Who = g.subject()
		if g.sometimes(AllRules, 4) {
			rule.Feature = ""
		}
	case lease.RuleLinger:
		rule.Who = g.optionalSubject()
		rule.Time = r.Seconds(1, 30)
		if r.OneIn(4) {
			rule.Feature = ""
		}
	case lease.RuleProfile:
		rule.Who = g.optionalSubject()
		rule.Time = r.Seconds(5, 120)
		rule.Grace = r.Seconds(0, 30)
	case lease.RuleMinCheckout, lease.RuleIdleTimeout, lease.RuleMinKill:
		rule.Time = r.Seconds(1, 60)
	case lease.RuleMaxOverdraft, lease.RuleSoftLimit, lease.RuleBorrowLow:
		rule.Seats = r.IntN(4)
	case lease.RuleMaxBorrow:
		rule.Who = g.optionalSubject()
		rule.Seats = proptest.Pick(r, 0, 1, 2, 48)
	}
	if g.sometimes(Editions, 5) {
		rule.Vendor = "acme"
	}
	return rule
}

func (g *Generator) ruleFeature() string {
	feature := proptest.Pick(g.r, g.features...)
	if !g.collidingNames && g.r.OneIn(4) {
		feature = proptest.Pick(g.r, "units", "studio", "office")
	}
	if g.sometimes(Editions, 3) {
		feature += proptest.Pick(g.r, ":VERSION=1", ":VERSION=2", ":VENDOR=acme", ":VENDOR=beta", ":VARIANT=pro", ":HOSTID=any", ":VENDOR_STRING=y",
			":SN=acme-1", ":SN=acme-2", ":EXPDATE=permanent")
	}
	return feature
}

func (g *Generator) subject() lease.Subject {
	if g.sometimes(AllRules, 4) {
		return proptest.Pick(g.r, lease.Subject{Type: lease.SubjectProject, Name: "p*"}, lease.Subject{Type: lease.SubjectHostGroup, Name: "rack"},
			lease.Subject{Type: lease.SubjectInternet, Name: "10.1.0.0/16"}, lease.Subject{Type: lease.SubjectDisplay, Name: ":0"})
	}
	return Subject(g.r)
}

func (g *Generator) optionalSubject() lease.Subject {
	if g.r.OneIn(3) {
		return g.subject()
	}
	return lease.Subject{}
}
