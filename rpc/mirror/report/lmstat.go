package report

import (
	"cmp"
	"regexp"
	"strings"
)

var (
	lmServer      = regexp.MustCompile(`^License server status: (.*)`)
	lmFeature     = regexp.MustCompile(`^Users of (\S+): ?(.*)`)
	lmPool        = regexp.MustCompile(`^Feature "(\S+)" v.*?(\(Total of .*)`)
	lmTotals      = regexp.MustCompile(`^\(Total of (\d+) licenses? issued; Total of (\d+) (?:floating non-reserved )?licenses? in use\)`)
	lmReserved    = regexp.MustCompile(`^\(Total of \d+ (?:licenses?|users?) queued; Total of (\d+) licenses? reserved\)`)
	lmHolder      = regexp.MustCompile(`^(\S+ .+?) (?:\(v[^ )]*\) )?(\(\S+/\d+ \d+\), start \S+ [\d/]+ [\d:]+)(.*)`)
	lmCount       = regexp.MustCompile(`, (\d+) licenses?`)
	lmReservation = regexp.MustCompile(`^(\d+) RESERVATIONs? for (\S+) (\S+)`)
	lmQueued      = regexp.MustCompile(`\),? queued for \d+ license`)
	lmTerms       = regexp.MustCompile(`^("\S+" v|vendor_string:|platforms:|(floating|nodelocked|uncounted nodelocked) license)`)
	lmOtherPart   = regexp.MustCompile(`^(-{5}|NOTE:|Vendor daemon status|Feature usage info|Users of features served|lm(util|stat) - )`)
)

// lmstat parses the output of FlexNet's lmstat -a.
type lmstat struct {
	*Report
	repeats
	server  string
	current string // the counted feature whose lines follow
	// byPool lists the features that have a separate header line for each pool, as in the output of lmstat
	// --no-user-info.
	byPool map[string]bool
}

func (p *lmstat) read(line string) (Fate, string) {
	if m := lmServer.FindStringSubmatch(line); m != nil {
		p.server, p.current = m[1], ""
		clear(p.byPool)
	}
	if m := lmFeature.FindStringSubmatch(line); m != nil {
		return p.readHeader(m[1], m[2])
	}
	if m := lmPool.FindStringSubmatch(line); m != nil {
		fate, becomes := p.readHeader(m[1], m[2])
		p.byPool[m[1]] = fate == Counted
		return fate, becomes
	}
	if lmOtherPart.MatchString(line) || p.current == "" {
		p.current = ""
		return Skipped, "not part of a counted feature"
	}
	if m := lmHolder.FindStringSubmatch(line); m != nil {
		h := Holder{Handle: m[2], Count: 1}
		h.User, h.Host, h.Display = splitNames(strings.Fields(m[1]))
		if count := lmCount.FindStringSubmatch(m[3]); count != nil {
			h.Count = number(count[1])
		}
		return p.addHolder(p.current, h)
	}
	if m := lmReservation.FindStringSubmatch(line); m != nil {
		return p.addHolder(p.current, Holder{User: "reserved:" + m[3], Count: number(m[1])})
	}
	if m := lmReserved.FindStringSubmatch(line); m != nil { // this header line has the reserved seats, which the first one omits
		p.feature(p.current).InUse += number(m[1])
		return Counted, p.current + ": " + m[1] + " more in use"
	}
	switch {
	case lmQueued.MatchString(line):
		return Skipped, "queued request that holds no seats"
	case lmTerms.MatchString(line):
		return Skipped, "license terms"
	}
	return NotUnderstood, "any seats on this line are attributed to the user " + Unlisted
}

// splitNames splits two or more words into user, host and display. Both the user and the display may contain spaces.
// User names with spaces occur on Windows, where the display is the same as the host name. A word that appears twice in
// a row is therefore taken to be the host.
func splitNames(words []string) (user, host, display string) {
	at := 1
	for i := 1; i+1 < len(words) && !strings.ContainsAny(words[i], "/:"); i++ {
		if strings.EqualFold(words[i], words[i+1]) {
			at = i
			break
		}
	}
	return strings.Join(words[:at], " "), words[at], strings.Join(words[at+1:], " ")
}

func (p *lmstat) readHeader(name, rest string) (Fate, string) {
	p.current = ""
	m := lmTotals.FindStringSubmatch(rest)
	switch {
	case strings.HasPrefix(rest, "(Uncounted"):
		return Skipped, name + " is uncounted"
	case strings.HasPrefix(rest, "(Error"), strings.HasPrefix(rest, "Cannot get users"):
		return Skipped, name + " is not served"
	case m == nil:
		return NotUnderstood, name + " is not mirrored"
	case p.again(p.server+" "+name) && !p.byPool[name]:
		return Skipped, cmp.Or(p.server, "the server") + " has already listed this feature"
	}
	p.current = name
	return p.addSeats(name, number(m[1]), number(m[2]))
}
