package lease

import (
	"cmp"
	"math/bits"
	"net/netip"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease/names"
)

// maxSubjects limits how many different users, hosts and groups the rules of a policy can refer to. Each rule and each
// group can add one.
const maxSubjects = MaxPolicyRules + MaxPolicyGroups + 1

// subjects is a bit set with one bit for each user, host or group in a policy. A bit is set if the client matches.
type subjects [(maxSubjects + 63) / 64]uint64

func (s *subjects) add(n uint16)      { s[n/64] |= 1 << (n % 64) }
func (s *subjects) has(n uint16) bool { return s[n/64]>>(n%64)&1 != 0 }

// everybody is the bit that is set for every client. Rules that name no user, host or group use this bit.
const everybody = 0

// matcher finds the users, hosts and groups in a policy that match a client. It looks up plain names and networks in
// maps. A wildcard pattern is tried only if a pair of adjacent characters in the pattern also occurs in the client's
// name.
type matcher struct {
	number  map[subjectKey]uint16
	indexes []*nameIndex
	rules   NameRules
	// limits has the subjects of the rules that also apply to a guest with the same short name.
	limits subjects
}

// nameIndex holds either the case-sensitive or the case-insensitive names of a policy.
type nameIndex struct {
	fold bool
	// parses is true if the names of users, hosts and projects are in spelled instead of plain.
	parses  bool
	spelled [lastSubject + 1]names.Index[uint16]
	plain   [lastSubject + 1]map[string][]uint16 // names without wildcards, by subject type
	globs   [lastSubject + 1]*globs              // names with wildcards, by subject type
	nets    map[netip.Prefix][]uint16            // a single address is stored as a full-length prefix
	lengths []int                                // the prefix lengths that occur in nets
	// addressGlobs is true if a name with wildcards is meant for IP addresses.
	addressGlobs bool
}

type globFor struct {
	pairs   pairs
	pattern string
	subject uint16
}

// isPattern reports whether a name contains a wildcard or is a network.
func isPattern(name string) bool { return strings.ContainsAny(name, "*?/") }

// subjectKey identifies a user, host or group in a policy. A name gets two different keys if it appears in both a
// case-sensitive and a case-insensitive rule.
type subjectKey struct {
	Subject
	folded bool
	// limit is true for the subject of a rule that a guest must not escape. No other rule has that subject's bit.
	limit bool
}

// hasSpellings reports whether package names compares the names of a type.
func (t SubjectType) hasSpellings() bool {
	return t == SubjectUser || t == SubjectHost || t == SubjectProject
}

// memberType returns the type of a group's members.
func (g *PolicyGroup) memberType() SubjectType {
	if g.Hosts {
		return SubjectHost
	}
	return SubjectUser
}

// foldsFor reports whether case is ignored in the rules and groups of a vendor.
func (p *Policy) foldsFor(vendor string) bool {
	return p.FoldCase || slices.Contains(p.FoldCaseOf, vendor)
}

func (m *matcher) keyOf(p *Policy, s Subject, vendor string) subjectKey {
	switch {
	case s.Type == Everybody || s.Type >= SubjectGroup:
		return subjectKey{Subject: Subject{s.Type, p.fold(s.Name)}}
	case p.foldsFor(vendor), m.rules == CurrentNameRules && s.Type.hasSpellings(), m.rules == nameRulesV9 && s.Type == SubjectUser:
		return subjectKey{Subject: Subject{s.Type, names.Fold(s.Name)}, folded: true}
	}
	return subjectKey{Subject: s}
}

func (m *matcher) keyOfRule(p *Policy, r *Rule) subjectKey {
	key := m.keyOf(p, r.Who, r.Vendor)
	limits := r.Kind == RuleExclude || r.Kind == RuleExcludeBorrow || r.Kind == RuleMax
	key.limit = limits && m.rules == CurrentNameRules && (r.Who.Type == SubjectUser || r.Who.Type == SubjectGroup)
	return key
}

func newMatcher(p *Policy, rules NameRules) *matcher {
	m := &matcher{number: make(map[subjectKey]uint16, len(p.Groups)+len(p.Rules)), rules: rules}
	m.number[subjectKey{}] = everybody
	groups := map[Subject][]*PolicyGroup{}
	addMembers := func(g *PolicyGroup, n uint16) {
		for _, name := range g.Members {
			key := m.keyOf(p, Subject{g.memberType(), name}, g.Vendor)
			m.index(key.folded).addName(key.Type, key.Name, n)
		}
	}
	for i := range p.Groups {
		g := &p.Groups[i]
		key := m.keyOf(p, Subject{g.SubjectType(), g.Name}, g.Vendor)
		groups[key.Subject] = append(groups[key.Subject], g)
		addMembers(g, m.numberOf(key))
	}

	for i := range p.Rules {
		who := m.keyOfRule(p, &p.Rules[i])
		if _, known := m.number[who]; known {
			continue
		}
		n := m.numberOf(who)
		if who.limit {
			m.limits.add(n)
		}
		if groups[who.Subject] == nil {
			m.index(who.folded).addName(who.Type, who.Name, n)
		}
		for _, g := range groups[who.Subject] {
			addMembers(g, n)
		}
	}
	return m
}

func (m *matcher) index(fold bool) *nameIndex {
	for _, x := range m.indexes {
		if x.fold == fold {
			return x
		}
	}
	m.indexes = append(m.indexes, &nameIndex{fold: fold, parses: fold && m.rules == CurrentNameRules})
	return m.indexes[len(m.indexes)-1]
}

func (m *matcher) numberOf(s subjectKey) uint16 {
	n, known := m.number[s]
	if !known {
		n = uint16(len(m.number))
		m.number[s] = n
	}
	return n
}

func (m *matcher) subjectOf(p *Policy, r *Rule) uint16 { return m.number[m.keyOfRule(p, r)] }

// addName adds a name or pattern to the index, so that clients with a matching name match the given subject.
func (m *nameIndex) addName(t SubjectType, name string, subject uint16) {
	address := t == SubjectHost || t == SubjectInternet
	if network, err := netip.ParsePrefix(name); err == nil && address {
		m.addNetwork(network.Masked(), subject)
		return
	}
	if strings.ContainsAny(name, "*?") {
		if m.globs[t] == nil {
			m.globs[t] = &globs{}
		}
		m.globs[t].add(globFor{pairsOf(name), name, subject})
		if t == SubjectInternet || t == SubjectHost && mayMatchAddress(name) {
			m.addressGlobs = true
		}
		return
	}
	if a, err := netip.ParseAddr(name); err == nil && address {
		m.addNetwork(netip.PrefixFrom(a, a.BitLen()), subject)
	}
	if m.parses && t.hasSpellings() {
		m.spelled[t].Add(nameOfType(t, name), subject)
		return
	}
	if m.plain[t] == nil {
		m.plain[t] = map[string][]uint16{}
	}
	if list := m.plain[t][name]; !slices.Contains(list, subject) {
		m.plain[t][name] = append(list, subject)
	}
}

// mayMatchAddress reports whether a host pattern could match an IP address. A pattern that matches every host does not
// count.
func mayMatchAddress(pattern string) bool {
	only := func(chars string) bool { return strings.Trim(pattern, chars) == "" }
	return !only("*") && (only("0123456789.*?") || strings.Contains(pattern, ":"))
}

// PolicyUsesAddresses reports whether a rule or a host group of the tenant's policy depends on the client's IP address.
func (ld *Ledger) PolicyUsesAddresses(tenant string) bool {
	t := ld.compiled.tenants[tenant]
	return t != nil && slices.ContainsFunc(t.match.indexes, func(m *nameIndex) bool { return len(m.nets) > 0 || m.addressGlobs })
}

func (m *nameIndex) addNetwork(network netip.Prefix, subject uint16) {
	if m.nets == nil {
		m.nets = map[netip.Prefix][]uint16{}
	}
	m.nets[network] = append(m.nets[network], subject)
	if !slices.Contains(m.lengths, network.Bits()) {
		m.lengths = append(m.lengths, network.Bits())
	}
}

// The of method returns the users, hosts and groups in the policy that match a client.
func (m *matcher) of(who Principal) *subjects {
	var set subjects
	m.collect(&who, &set)
	if who.guest && m.limits != (subjects{}) {
		var asReported subjects
		who.guest = false
		m.collect(&who, &asReported)
		for i := range set {
			set[i] |= asReported[i] & m.limits[i]
		}
	}
	return &set
}

// collect adds the subjects that match a client under its own name.
func (m *matcher) collect(who *Principal, set *subjects) {
	set.add(everybody)
	for _, x := range m.indexes {
		x.collect(who, set)
		if x.fold && m.rules == nameRulesV9 {
			x.collectShortUserV9(who, set)
		}
	}
}

// namesUser reports whether the policy has a user with exactly this name and domain.
func (m *matcher) namesUser(name string) bool {
	return slices.ContainsFunc(m.indexes, func(x *nameIndex) bool {
		exact, _ := x.spelled[SubjectUser].Matching(names.User(name))
		return exact != nil || x.plain[SubjectUser][name] != nil
	})
}

// collect adds the entries of this index that match a client to the given set.
func (m *nameIndex) collect(who *Principal, set *subjects) {
	var text [lastSubject + 1]string
	text[SubjectUser] = who.User
	text[SubjectHost] = who.Host
	text[SubjectDisplay] = who.Display
	text[SubjectInternet] = who.IP
	text[SubjectProject] = who.Project
	for t := range text {
		if m.fold {
			text[t] = names.Fold(text[t])
		}
		m.collectName(SubjectType(t), text[t], set)
	}
	if m.parses {
		m.collectSpellings(SubjectUser, UserNameOf(*who), set)
		m.collectSpellings(SubjectHost, names.Host(text[SubjectHost]), set)
		m.collectSpellings(SubjectProject, names.Project(text[SubjectProject]), set)
	}
	m.compare(SubjectHost, who.IP, set)
	if len(m.nets) > 0 {
		if a, err := netip.ParseAddr(who.IP); err == nil {
			a = a.Unmap().WithZone("")
			for _, n := range m.lengths {
				if n > a.BitLen() {
					continue
				}
				network, _ := a.Prefix(n)
				for _, subject := range m.nets[network] {
					set.add(subject)
				}
			}
		}
	}
}

func (m *nameIndex) collectName(t SubjectType, name string, set *subjects) {
	for _, n := range m.plain[t][name] {
		set.add(n)
	}
	m.compare(t, name, set)
}

// collectSpellings adds the subjects whose name matches, or whose pattern matches the name without its domain. A pattern with a domain
// does not match a name without one, because "*.lab.example.com" would then match every short name.
func (m *nameIndex) collectSpellings(t SubjectType, name names.Name, set *subjects) {
	exact, others := m.spelled[t].Matching(name)
	for _, list := range [...][]uint16{exact, others} {
		for _, n := range list {
			set.add(n)
		}
	}
	if name.Domain != "" && !name.Guest {
		m.compare(t, name.Short, set)
	}
}

// compare tries the wildcard patterns on a text, and adds the subject of each matching pattern to the given set. An
// empty text matches no pattern.
func (m *nameIndex) compare(t SubjectType, text string, set *subjects) {
	if text == "" || m.globs[t] == nil {
		return
	}
	has := pairsOf(text)
	for n := range has.each {
		for i := range m.globs[t][n] {
			if g := &m.globs[t][n][i]; g.pairs.in(&has) && glob(g.pattern, text) {
				set.add(g.subject)
			}
		}
	}
}

// pairs is the set of adjacent character pairs in a text, hashed into 128 bits. A text can match a pattern only if it
// contains all of the pattern's pairs. Comparing the pairs rules out most patterns cheaply, so a new policy can be
// applied to all existing leases quickly.
type pairs [2]uint64

// noPair is a placeholder that every set of character pairs contains. Patterns without two adjacent literal characters
// are indexed under this placeholder.
const noPair = 0

// globs indexes each pattern under one of its character pairs. A new pattern goes under whichever of its pairs has the
// fewest patterns so far.
type globs [128][]globFor

func (x *globs) add(g globFor) {
	at := noPair
	for n := range g.pairs.each {
		if at == noPair || len(x[n]) < len(x[at]) {
			at = n
		}
	}
	x[at] = append(x[at], g)
}

func pairsOf(s string) (p pairs) {
	p[0] = 1 << noPair
	for i := 1; i < len(s); i++ {
		if x, y := s[i-1], s[i]; x != '*' && x != '?' && y != '*' && y != '?' {
			n := 1 + (uint32(x)<<8|uint32(y))*0x9e3779b1>>8%127
			p[n/64] |= 1 << (n % 64)
		}
	}
	return p
}

func (p *pairs) each(yield func(n int) bool) {
	for i, w := range p {
		for ; w != 0; w &= w - 1 {
			if !yield(i*64 + bits.TrailingZeros64(w)) {
				return
			}
		}
	}
}

func (p *pairs) in(text *pairs) bool { return p[0]&^text[0]|p[1]&^text[1] == 0 }

// glob reports whether the whole text matches the pattern, in which * matches any sequence of characters and ?
// matches one. It takes at most len(pattern)·len(text) steps.
func glob(pattern, text string) bool {
	p := 0
	t := 0
	star := -1
	mark := 0
	for t < len(text) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star = p
			mark = t
			p++
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == text[t]):
			p++
			t++
		case star >= 0:
			mark++
			p = star + 1
			t = mark
		default:
			return false
		}
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern)
}

// matched holds a client's identity together with the names in the policy that match this client. Matching may compare
// many patterns, so a command matches the client once and passes the result along.
type matched struct {
	Principal
	is *subjects // nil if the tenant has no policy
}

func (ld *Ledger) match(tenant string, who Principal) matched {
	if t := ld.compiled.tenants[tenant]; t != nil {
		return matched{who, t.match.of(who)}
	}
	return matched{Principal: who}
}

func (ld *Ledger) matchSession(session sessionSlot) matched {
	return ld.match(ld.owner(session).tenant(), ld.principalOf(session))
}

func (ld *Ledger) matchHolder(slot leaseSlot) matched {
	return ld.match(ld.pools.At(ld.poolAt(slot)).Tenant, ld.holderOf(slot))
}

// holderOfCharge returns the holder of the first lease in a charge. The whole group counts toward the MAX limits and
// reservations of this holder. The holder is usually the client that sent the command, so the function reuses that
// client's policy match if it can.
func (ld *Ledger) holderOfCharge(x *poolRules, charge chargeSlot, who matched) matched {
	first := ld.holderOf(ld.members(charge)[0])
	if who.is != nil && first == who.Principal {
		return who
	}
	return matched{first, x.tenant.match.of(first)}
}

// inGroup reports whether the tenant's policy defines a group or host group that contains a client.
func (ld *Ledger) inGroup(tenant string, who matched, group Subject) bool {
	t := ld.compiled.tenants[tenant]
	if t == nil {
		return false
	}
	number, defined := t.match.number[t.match.keyOf(t.policy, group, "")]
	return defined && who.is.has(number)
}

// Grouping finds the groups of a client according to one policy. It is safe for concurrent use.
type Grouping struct {
	policy *Policy
	match  *matcher
	number []uint16 // the subject number of each group
}

// Of returns the user groups and the host groups of a client, in the order in which the policy defines them.
func (g *Grouping) Of(who Principal) (groups, hostGroups []string) {
	if len(g.number) == 0 {
		return nil, nil
	}
	is := g.match.of(who)
	for i, n := range g.number {
		x := &g.policy.Groups[i]
		list := &groups
		if x.Hosts {
			list = &hostGroups
		}
		if is.has(n) && !slices.Contains(*list, x.Name) {
			*list = append(*list, x.Name)
		}
	}
	return groups, hostGroups
}

// NewGrouping compiles the groups of a policy. The policy may be nil.
func NewGrouping(p *Policy, rules NameRules) *Grouping {
	p = cmp.Or(p, &Policy{})
	g := &Grouping{policy: p, match: newMatcher(p, rules)}
	for _, x := range p.Groups {
		g.number = append(g.number, g.match.number[g.match.keyOf(p, Subject{x.SubjectType(), x.Name}, x.Vendor)])
	}
	return g
}
