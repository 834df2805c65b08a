package license

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// This file handles options whose meaning depends on other lines, and decides whether an unknown line
// is safe to ignore.

var groupKeywords = []string{"GROUP", "USER_GROUP", "HOST_GROUP"}

// effectiveKeywords lists the keywords that affect who gets a seat.
var effectiveKeywords = slices.Concat(slices.Collect(maps.Keys(options)), groupKeywords, []string{"GROUPCASEINSENSITIVE", "FQDN_MATCHING"})

// The "everyone" map holds the special names, such as ALL_USERS, that make a MAX rule apply to each group, user or
// host.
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

// beginsOption reports whether the physical line after a backslash starts a new option. GROUP is ambiguous, because it
// may also be an argument of the previous rule. MAX is ambiguous too, because a group may have a member named "max".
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

// mayRestrict reports whether a line with an unknown keyword might be a mistyped restriction. A line is suspect if it
// contains a word such as USER or HOST, or if its keyword resembles a real one such as EXCLUDE.
func mayRestrict(words []flexWord) bool {
	keyword := strings.ToUpper(words[0].text)
	return slices.ContainsFunc(words, func(w flexWord) bool { _, ok := subjectType(w.text); return ok }) ||
		slices.ContainsFunc(effectiveKeywords, func(known string) bool {
			return known != "MAX" && (strings.Contains(keyword, known) || differingLetters(keyword, known) <= 2)
		})
}

// differingLetters counts the letters that appear in only one of two words, ignoring their order.
func differingLetters(a, b string) (n int) {
	for _, r := range a {
		before, after, found := strings.Cut(b, string(r))
		b = before + after
		if !found {
			n++
		}
	}
	return n + len(b)
}

// rewriteRules replaces each rule with the rules that the callback returns. The new rules keep the line number of the
// original rule.
func (r *optionsReader) rewriteRules(rewrite func(x lease.Rule, line int) []lease.Rule) {
	rules := r.Policy.Rules
	lines := r.OfRule
	r.Policy.Rules = nil
	r.OfRule = nil
	for i, x := range rules {
		for _, y := range rewrite(x, lines[i]) {
			r.Policy.Rules = append(r.Policy.Rules, y)
			r.OfRule = append(r.OfRule, lines[i])
		}
	}
}

// keepLastSettings drops a setting if a later line sets it again. In an options file the last setting wins,
// whereas in a policy the first one does.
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
		r.Lines[line].Fate = NotUsed
		r.Lines[line].Becomes = fmt.Sprintf("overridden by line %d, because the last setting wins", r.Lines[counts].Line)
		return nil
	})
}

func (r *optionsReader) expandAllGroups() {
	r.rewriteRules(func(x lease.Rule, line int) (each []lease.Rule) {
		if x.Who != allGroups || len(r.Policy.Rules) > lease.MaxPolicyRules {
			return []lease.Rule{x}
		}
		for _, g := range r.Policy.Groups {
			x.Who.Name = g.Name
			if !g.Hosts {
				each = append(each, x)
			}
		}
		r.Lines[line].Becomes = fmt.Sprintf("each group in this file (%d in total) may hold at most %d of %s", len(each), x.Seats, printable(x.Feature))
		return each
	})
}

func (r *optionsReader) hostMatching(l *OptionsLine, words []flexWord, fail failure) {
	switch mode := strings.ToLower(words[len(words)-1].text); {
	case len(words) != 2 || mode != "exact" && mode != "lenient":
		fail(words[0], "expected exact or lenient after the keyword")
	case mode == "exact":
		l.Fate = NotUsed
		l.Becomes = "host names always match with and without their domain"
	default:
		l.Becomes = "host names match with and without their domain"
	}
}
