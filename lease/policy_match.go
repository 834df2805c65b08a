package lease

import (
	"math/bits"
	"net/netip"
	"slices"
	"strings"
)

// maxSubjects bounds the different subjects of a policy: every rule and group may bring one.
const maxSubjects = MaxPolicyRules + MaxPolicyGroups + 1

// subjects is a set of subjects of one policy: those that a principal is.
type subjects [(maxSubjects + 63) / 64]uint64

func (s *subjects) add(n uint16)      { s[n/64] |= 1 << (n % 64) }
func (s *subjects) has(n uint16) bool { return s[n/64]>>(n%64)&1 != 0 }

// everybody is the number of the subject that each principal is.
const everybody = 0

// matcher returns which subjects a principal is. Names and networks are looked up; of the
// names with wildcards only those are compared that have a pair of letters in common with it.
type matcher struct {
	number  map[subjectKey]uint16
	indexes []*nameIndex
}

// nameIndex holds the names that are compared with regard to case, or those without.
type nameIndex struct {
	fold    bool
	plain   [lastSubject + 1]map[string][]uint16 // by type of a plain subject, folded name
	globs   [lastSubject + 1]*globs              // by type too
	nets    map[netip.Prefix][]uint16            // an address is a network of one
	lengths []int                                // of their prefixes
}

type globFor struct {
	pairs   pairs
	pattern string
	subject uint16
}

// isPattern says whether a name must be compared with each request.
func isPattern(name string) bool { return strings.ContainsAny(name, "*?/") }

// subjectKey identifies a subject: one name may be compared with and without regard to case.
type subjectKey struct {
	Subject
	folded bool
}

// foldsFor reports whether case is ignored in the rules and groups of a vendor.
func (p *Policy) foldsFor(vendor string) bool {
	return p.FoldCase || slices.Contains(p.FoldCaseOf, vendor)
}

func (p *Policy) foldFor(vendor, name string) string {
	if p.foldsFor(vendor) {
		return strings.ToLower(name)
	}
	return name
}

func (p *Policy) keyOf(s Subject, vendor string) subjectKey {
	if s.Type == Everybody || s.Type >= SubjectGroup {
		return subjectKey{Subject: Subject{s.Type, p.fold(s.Name)}}
	}
	return subjectKey{Subject{s.Type, p.foldFor(vendor, s.Name)}, p.foldsFor(vendor)}
}

func newMatcher(p *Policy) *matcher {
	m := &matcher{number: make(map[subjectKey]uint16, len(p.Groups)+len(p.Rules))}
	m.number[subjectKey{}] = everybody
	for _, g := range p.Groups {
		t, member := SubjectGroup, SubjectUser
		if g.Hosts {
			t, member = SubjectHostGroup, SubjectHost
		}
		n := m.numberOf(p.keyOf(Subject{t, g.Name}, g.Vendor))
		for _, name := range g.Members {
			m.index(p.foldsFor(g.Vendor)).learn(member, p.foldFor(g.Vendor, name), n)
		}
	}
	for i := range p.Rules {
		who := p.keyOf(p.Rules[i].Who, p.Rules[i].Vendor)
		if _, known := m.number[who]; !known {
			m.index(who.folded).learn(who.Type, who.Name, m.numberOf(who))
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
	m.indexes = append(m.indexes, &nameIndex{fold: fold})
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

// subjectOf gives the number of a rule's subject.
func (m *matcher) subjectOf(p *Policy, r *Rule) uint16 { return m.number[p.keyOf(r.Who, r.Vendor)] }

// learn makes a name of the type stand for a subject.
func (m *nameIndex) learn(t SubjectType, name string, subject uint16) {
	address := t == SubjectHost || t == SubjectInternet
	if network, err := netip.ParsePrefix(name); err == nil && address {
		m.learnNet(network.Masked(), subject)
		return
	}
	if strings.ContainsAny(name, "*?") {
		if m.globs[t] == nil {
			m.globs[t] = &globs{}
		}
		m.globs[t].add(globFor{pairsOf(name), name, subject})
		return
	}
	if a, err := netip.ParseAddr(name); err == nil && address {
		m.learnNet(netip.PrefixFrom(a, a.BitLen()), subject)
	}
	if m.plain[t] == nil {
		m.plain[t] = map[string][]uint16{}
	}
	if list := m.plain[t][name]; !slices.Contains(list, subject) {
		m.plain[t][name] = append(list, subject)
	}
}

func (m *nameIndex) learnNet(network netip.Prefix, subject uint16) {
	if m.nets == nil {
		m.nets = map[netip.Prefix][]uint16{}
	}
	m.nets[network] = append(m.nets[network], subject)
	if !slices.Contains(m.lengths, network.Bits()) {
		m.lengths = append(m.lengths, network.Bits())
	}
}

// of returns which subjects the principal is.
func (m *matcher) of(who Principal) *subjects {
	var set subjects
	set.add(everybody)
	for _, x := range m.indexes {
		x.collect(&who, &set)
	}
	return &set
}

// collect adds the subjects whose names the principal has.
func (m *nameIndex) collect(who *Principal, set *subjects) {
	var text [lastSubject + 1]string
	text[SubjectUser], text[SubjectHost], text[SubjectDisplay] = who.User, who.Host, who.Display
	text[SubjectInternet], text[SubjectProject] = who.IP, who.Project
	for t := range text {
		if m.fold {
			text[t] = strings.ToLower(text[t])
		}
		for _, n := range m.plain[t][text[t]] {
			set.add(n)
		}
		m.compare(SubjectType(t), text[t], set)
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

// compare adds the subjects with a pattern that a text has. No pattern means an empty one.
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

// pairs is the set of adjacent letters in a text, hashed into 128 bits. A text can match a pattern
// only if it has all the pattern's pairs. So few patterns are compared, which keeps short the entry
// that applies a new policy to all leases.
type pairs [2]uint64

// noPair is in every set: patterns without a pair of letters stand there.
const noPair = 0

// globs indexes patterns by one of their pairs, the one with the fewest patterns so far.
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

// each visits the pairs of the set in order.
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

// glob says whether the whole text has the pattern: * is any characters, ? is one. It
// takes at most len(pattern)·len(text) steps.
func glob(pattern, text string) bool {
	p, t, star, mark := 0, 0, -1, 0
	for t < len(text) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			star, mark = p, t
			p++
		case p < len(pattern) && (pattern[p] == '?' || pattern[p] == text[t]):
			p, t = p+1, t+1
		case star >= 0:
			mark++
			p, t = star+1, mark
		default:
			return false
		}
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern)
}
