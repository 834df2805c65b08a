package lease

import (
	"fmt"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// SynonymWarnings returns a warning for each user, host or project in a policy that can mean the same as another of its names.
func (p *Policy) SynonymWarnings() (list []Finding) {
	type mention struct {
		Subject
		rule, group int
	}
	type key struct {
		SubjectType
		names.Name
	}
	var mentions []mention
	first := map[key]string{}
	seen := map[Subject]bool{}
	add := func(s Subject, rule, group int) {
		if !s.Type.hasSpellings() || seen[s] {
			return
		}
		seen[s] = true
		mentions = append(mentions, mention{s, rule, group})
		if k := (key{s.Type, nameOfType(s.Type, s.Name)}); first[k] == "" {
			first[k] = s.Name
		}
	}
	for i, g := range p.Groups {
		for _, name := range g.Members {
			add(Subject{g.memberType(), name}, -1, i)
		}
	}
	for i, r := range p.Rules {
		add(r.Who, i, -1)
	}

	for _, x := range mentions {
		name := nameOfType(x.Type, x.Name)
		same, short := first[key{x.Type, name}], first[key{x.Type, names.Name{Short: name.Short}}]
		f := Finding{Rule: x.rule, Group: x.group, Severity: FindingWarning, Means: fmt.Sprintf("the %s %s", x.Type, x.Name)}
		switch {
		case same != x.Name && names.Fold(same) == names.Fold(x.Name):
			f.Now = fmt.Sprintf("%s and %s are the same %s, because letter case is ignored; use one spelling", same, x.Name, x.Type)
		case same != x.Name:
			f.Now = fmt.Sprintf("%s and %s are the same %s; use one spelling", same, x.Name, x.Type)
		case name.Domain == "" || short == "" || isPattern(name.Short):
			continue
		case x.Type == SubjectUser:
			f.Now = fmt.Sprintf("%s also matches the login %s; if these are two people, write both names with their domains", short, x.Name)
		default:
			f.Now = fmt.Sprintf("%s also matches the host %s; if these are two machines, write both names with their domains", short, x.Name)
		}
		list = append(list, f)
	}
	return list
}
