package report

import (
	"regexp"
	"strings"
)

var (
	rlmSection   = regexp.MustCompile(`^\S+ license (pool|usage) status on `)
	rlmPool      = regexp.MustCompile(`^(\S+) v[^ :,]+(,.*)?$`)
	rlmCount     = regexp.MustCompile(`^count: (\d+),(?: # res\w*: (\d+),)? inuse: (\d+)`)
	rlmHolder    = regexp.MustCompile(`^(\S+) v[^ :]+(?: pool: \d+)?: (.+?)@([^ @]+) (\d+)/(\d+) (at .*?\(handle: \w+\))`)
	rlmOtherPart = regexp.MustCompile(`^(-{5}|rlm status on |Setting license file path|rlmutil v)`)
)

// rlmstat parses the output of RLM's rlmstat -a, which lists each vendor's pools and then their holders. In rlmstat's
// output, the "count" and "inuse" values of a pool do not include reserved seats. rlmstat prints the seats of each
// holder as two numbers, UNRESERVED/RESERVED.
type rlmstat struct {
	*Report
	repeats
	section string // "pool", "usage", "repeated" or empty
	pool    string // the product whose count follows
}

func (p *rlmstat) read(line string) (Fate, string) {
	if m := rlmSection.FindStringSubmatch(line); m != nil {
		if p.section = m[1]; p.again(line) {
			p.section = "repeated"
		}
		return Skipped, "heading"
	}
	if rlmOtherPart.MatchString(line) {
		p.section = ""
	}
	if p.section == "repeated" {
		return Skipped, "the server has already listed this section"
	}
	product := p.pool
	p.pool = ""
	if m := rlmPool.FindStringSubmatch(line); m != nil {
		p.pool = m[1]
		return Skipped, "heading"
	}
	if m := rlmCount.FindStringSubmatch(line); m != nil && product != "" {
		p.feature(product).Reserved += number(m[2])
		return p.addSeats(product, number(m[1])+number(m[2]), number(m[3]))
	}
	if m := rlmHolder.FindStringSubmatch(line); m != nil {
		f := p.Features[m[1]]
		if f == nil {
			return Skipped, m[1] + " has no counted pool"
		}
		filled := min(number(m[5]), f.Reserved)
		f.Reserved, f.InUse = f.Reserved-filled, f.InUse+filled
		return p.addHolder(m[1], Holder{User: m[2], Host: m[3], Count: number(m[4]) + number(m[5]), Handle: m[6]})
	}
	switch {
	case strings.HasPrefix(line, "UNCOUNTED"):
		return Skipped, product + " is uncounted"
	case strings.Contains(line, "inuse:"):
		return NotUnderstood, "this pool is not mirrored"
	case p.section == "usage":
		return NotUnderstood, "any seats on this line are attributed to the user " + Unlisted
	}
	return Skipped, "contains no seat counts"
}
