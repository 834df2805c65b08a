package license

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// What a line of an options file means only together with others, and what an unknown line may mean.

var groupKeywords = []string{"GROUP", "USER_GROUP", "HOST_GROUP"}

// effectiveKeywords are those that change who gets a seat.
var effectiveKeywords = slices.Concat(slices.Collect(maps.Keys(options)), groupKeywords, []string{"GROUPCASEINSENSITIVE", "FQDN_MATCHING"})

// everyone holds the names that stand for each of a type in MAX.
var (
	allGroups = lease.Subject{Type: lease.SubjectGroup, Name: "ALL_GROUPS"}
	everyone  = map[lease.Subject]bool{allGroups: true, {Type: lease.SubjectUser, Name: "ALL_USERS"}: true, {Type: lease.SubjectHost, Name: "ALL_HOSTS"}: true}
)

func subjectType(word string) (lease.SubjectType, bool) {
	if strings.EqualFold(word, "USER_GROUP") {
		return lease.SubjectGroup, true
	}
	return lease.SubjectTypeOf(strings.ToLower(word))
}

// beginsOption reports whether a physical line after a backslash is an option of its own. GROUP may be
// the type in a rule instead, and max a member of a group.
func beginsOption(text string, before []flexWord) bool {
	words := strings.Fields(strings.ToUpper(text))
	switch {
	case len(words) < 2 || len(before) == 0:
		return false
	case words[0] == "MAX":
		return isDigits(words[1])
	case slices.Contains(groupKeywords, words[0]):
		rule := options[strings.ToUpper(before[0].text)]
		return !strings.HasSuffix(rule.parts, "w") || len(before) != len(rule.parts)
	}
	return slices.Contains(effectiveKeywords, words[0])
}

// mayRestrict reports whether a line with an unknown keyword names somebody, or begins nearly like an
// option with an effect.
func mayRestrict(words []flexWord) bool {
	keyword := strings.ToUpper(words[0].text)
	return slices.ContainsFunc(words, func(w flexWord) bool { _, ok := subjectType(w.text); return ok }) ||
		slices.ContainsFunc(effectiveKeywords, func(known string) bool {
			return known != "MAX" && (strings.Contains(keyword, known) || differingLetters(keyword, known) <= 2)
		})
}

// differingLetters counts the letters that only one of two words has, in whatever order.
func differingLetters(a, b string) (n int) {
	for _, r := range a {
		before, after, found := strings.Cut(b, string(r))
		if b = before + after; !found {
			n++
		}
	}
	return n + len(b)
}

// rewriteRules replaces each rule by any number of others, of the same line.
func (r *optionsReader) rewriteRules(rewrite func(x lease.Rule, line int) []lease.Rule) {
	rules, lines := r.Policy.Rules, r.OfRule
	r.Policy.Rules, r.OfRule = nil, nil
	for i, x := range rules {
		for _, y := range rewrite(x, lines[i]) {
			r.Policy.Rules, r.OfRule = append(r.Policy.Rules, y), append(r.OfRule, lines[i])
		}
	}
}

// keepLastSettings drops a setting that a later line repeats: in a policy the first would count.
func (r *optionsReader) keepLastSettings() {
	last := map[lease.Rule]int{}
	for i, x := range r.Policy.Rules {
		last[lease.Rule{Kind: x.Kind, Feature: x.Feature}] = r.OfRule[i]
	}
	r.rewriteRules(func(x lease.Rule, line int) []lease.Rule {
		counts := last[lease.Rule{Kind: x.Kind, Feature: x.Feature}]
		if counts == line || x.Who.Type != lease.Everybody || x.Kind == lease.RuleMax {
			return []lease.Rule{x}
		}
		r.Lines[line].Fate, r.Lines[line].Becomes = NotUsed, fmt.Sprintf("line %d sets it again, and the last counts", r.Lines[counts].Line)
		return nil
	})
}

func (r *optionsReader) expandAllGroups() {
	r.rewriteRules(func(x lease.Rule, line int) (each []lease.Rule) {
		if x.Who != allGroups || len(r.Policy.Rules) > lease.MaxPolicyRules {
			return []lease.Rule{x}
		}
		for _, g := range r.Policy.Groups {
			if x.Who.Name = g.Name; !g.Hosts {
				each = append(each, x)
			}
		}
		r.Lines[line].Becomes = fmt.Sprintf("each of the %d group(s) of this file may hold at most %d of %s", len(each), x.Seats, shown(x.Feature))
		return each
	})
}

func (r *optionsReader) hostMatching(l *OptionsLine, words []flexWord, fail failure) {
	switch mode := strings.ToLower(words[len(words)-1].text); {
	case len(words) != 2 || mode != "exact" && mode != "lenient":
		fail(words[0], "want exact or lenient behind it")
	case mode == "exact":
		r.lenient, l.Fate, l.Becomes = false, NotUsed, "host names are compared exactly anyway"
	default:
		r.lenient, l.Becomes = true, "host names match with and without their domain"
	}
}

// matchShortHostNames gives each host both its names. A rule for one host gets a group of the two, so
// that a cap or reservation counts them together.
func (r *optionsReader) matchShortHostNames() {
	if !r.lenient {
		return
	}
	made := map[string]bool{}
	for i := range r.Policy.Rules {
		who := &r.Policy.Rules[i].Who
		if who.Type != lease.SubjectHost || otherHostName(who.Name) == "" {
			continue
		}
		host := who.Name
		if r.Policy.FoldCase {
			host = strings.ToLower(host)
		}
		if *who = (lease.Subject{Type: lease.SubjectHostGroup, Name: "host_" + host}); !made[host] {
			made[host] = true
			r.Policy.Groups = append(r.Policy.Groups, lease.PolicyGroup{Name: who.Name, Hosts: true, Members: []string{host}})
			r.OfGroup = append(r.OfGroup, r.OfRule[i])
		}
	}
	for i, g := range r.Policy.Groups {
		for _, name := range g.Members {
			if other := otherHostName(name); g.Hosts && other != "" {
				r.Policy.Groups[i].Members = append(r.Policy.Groups[i].Members, other)
			}
		}
	}
}

// otherHostName is a full name without its domain, or a short one with any. It is empty for addresses,
// and where a wildcard would come to match other domains.
func otherHostName(name string) string {
	short, _, full := strings.Cut(name, ".")
	switch _, err := netip.ParsePrefix(name); {
	case err == nil, strings.Contains(name, ":"), full && isDigits(short), strings.HasSuffix(short, "*"):
		return ""
	case full:
		return short
	}
	return name + ".*"
}
