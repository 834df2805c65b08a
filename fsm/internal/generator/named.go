package generator

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// chooseNamed leaves half of the programs without named users, because a named pool refuses most requests.
func (g *Generator) chooseNamed() []string {
	if !g.sometimes(NamedUsers, 2) {
		return nil
	}
	return proptest.Pick(g.r, []string{"cad"}, []string{"studio"}, []string{"cad", "mesh", "studio"})
}

// sometimesNamed makes most lines of the program's named products lines for named users. The others stay floating.
func (g *Generator) sometimesNamed(e *lease.Entitlement) {
	plainPackage := len(e.Package.Components) > 0 && !e.Package.Suite
	if !slices.Contains(g.named, e.Feature) || e.Draw.Of != "" || e.Uncounted || plainPackage || g.r.OneIn(4) {
		return
	}
	sessions := proptest.Pick(g.r, 2, 2, 2, 1, 3)
	e.NamedUsers = true
	e.Share = lease.ShareRule{By: lease.MaskUser, MaxSessions: sessions, Total: sessions}
	e.Overdraft = 0
}

// namingRules returns include rules that name users of the program's named products. Some also open the floating seats.
func (g *Generator) namingRules() (rules []lease.Rule) {
	for _, product := range g.named {
		for range g.r.Between(0, 4) {
			rules = append(rules, lease.Rule{Kind: lease.RuleInclude, Feature: product, Who: Subject(g.r)})
		}
		if g.r.OneIn(2) {
			rules = append(rules, lease.Rule{Kind: lease.RuleInclude, Feature: product, Who: lease.Subject{Type: lease.SubjectUser, Name: "*"}})
		}
	}
	return rules
}
