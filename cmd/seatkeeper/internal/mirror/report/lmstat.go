package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

var (
	lmDate        = lazyregexp.New(`^Flexible License Manager status on (.*)`)
	lmServer      = lazyregexp.New(`^License server status: (.*)`)
	lmDaemonUp    = lazyregexp.New(`^(\S+): UP( |$)`)
	lmDown        = lazyregexp.New(`^(\S+|lmgrd is not running): (.*\(-\d+,\d+.*|(license server )?DOWN.*|.* is down.*|Cannot connect.*)$`)
	lmNoContact   = lazyregexp.New(`\(-(7|12|15|16|96|97),\d+`) // FlexNet's errors for a lost connection
	lmFeature     = lazyregexp.New(`^Users of (\S+): ?(.*)`)
	lmPart        = lazyregexp.New(`^Feature ("\S+" v.*?) ?(\(Total of .*)`)
	lmPartQueue   = lazyregexp.New(`^\(Total of (\d+) (?:licenses?|users?) queued; Total of (\d+) licenses? reserved\)`)
	lmTotals      = lazyregexp.New(`^\(Total of (\d+) licenses? issued; Total of (\d+) (?:floating non-reserved )?licenses? in use\)`)
	lmTerms       = lazyregexp.New(`^"(\S+)" v([^ ,]*)(?:, vendor: ([^ ,]+))?(?:, expiry: ([^ ,]+))?`)
	lmHolder      = lazyregexp.New(`^(\S+ .+?) (?:\(v([^ )]*)\) )?(\(\S+/\d+ \d+\), start (\S+ [\d/]+ [\d:]+))(.*)`)
	lmCount       = lazyregexp.New(`, (\d+) licenses?`)
	lmQueued      = lazyregexp.New(`^(\S+ .+?) (?:\(v([^ )]*)\) )?\(\S+/\d+ \d+\),? queued for (\d+) license`)
	lmReservation = lazyregexp.New(`^(\d+) RESERVATIONs? for (\S+) (.+?)(?: \(\S+/\d+\).*)?$`)
	lmTableHeader = lazyregexp.New(`^Feature Version # ?licenses (Expires Vendor|Vendor Expires)$`)
)

const (
	lmUnreachable    = "Error getting status:"
	seatsAreUnlisted = "any seats on this line are attributed to the user " + Unlisted
)

var reservationTypes = []string{"user", "host", "display", "internet", "project", "group", "host_group"}

// lmstat parses the output of FlexNet's lmstat -a, with or without -i and --no-user-info. It collects a block for each
// feature. The blocks become pools only at the end, because the table of -i comes last.
type lmstat struct {
	*Report
	now    time.Time // the time of the report
	blocks []*block
	tables tables

	section
	block       *block // the counted feature whose lines follow
	version     string // the version of the pool whose holders follow
	table       table  // the table whose rows follow
	vendorFirst bool   // that table has the vendor before the expiry
}

// A section is the part of the report that describes one server or triad.
type section struct {
	server     string
	daemonPart bool              // the list of servers is over, so a status line is about a vendor daemon
	daemons    []string          // the running vendor daemons to which the next features belong
	listed     bool              // the features of these daemons have begun
	open       map[string]*block // the last block of each feature of these daemons
	serves     bool              // the section has a feature or a running vendor daemon
	failed     bool              // a failure has been recorded
	memberDown string            // the first line about a server that is down
}

func newLmstat(r *Report, now time.Time) *lmstat {
	return &lmstat{Report: r, now: now, tables: tables{}, section: section{open: map[string]*block{}}}
}

func (p *lmstat) read(line string) (Fate, string) {
	if m := lmFeature().FindStringSubmatch(line); m != nil {
		return p.readHeader(m[1], m[2])
	}
	if m := lmPart().FindStringSubmatch(line); m != nil {
		return p.readPart(lmTerms().FindStringSubmatch(m[1]), lmTotals().FindStringSubmatch(m[2]))
	}
	if p.block != nil {
		if fate, becomes := p.readDetail(line); fate != "" {
			p.block.lines = append(p.block.lines, len(p.Lines))
			return fate, becomes
		}
	}
	if fate, becomes := p.readStatus(line); fate != "" {
		p.block = nil
		return fate, becomes
	}
	switch {
	case p.table != nil:
		return p.readRow(line)
	case p.block != nil:
		return NotUnderstood, seatsAreUnlisted
	}
	return Skipped, "not part of a counted feature"
}

// readStatus reads the lines between the features. For any other line, it returns an empty fate.
func (p *lmstat) readStatus(line string) (Fate, string) {
	if m := lmServer().FindStringSubmatch(line); m != nil {
		p.beginSection(serverName(m[1]))
		return Skipped, "the features below are on the server " + p.server
	}
	if m := lmDate().FindStringSubmatch(line); m != nil {
		if at := parseTime(m[1], p.now); !at.IsZero() {
			p.now = at
		}
		p.table = nil
		return Skipped, "the time of the report"
	}
	if m := lmDaemonUp().FindStringSubmatch(line); m != nil {
		return p.readDaemon(m[1])
	}
	if m := lmTableHeader().FindStringSubmatch(line); m != nil {
		p.table, p.vendorFirst = table{}, strings.HasPrefix(m[1], "Vendor")
		if p.tables[p.server] == nil { // otherwise the report lists the server twice
			p.tables[p.server] = p.table
		}
		return Skipped, "heading"
	}
	switch {
	case strings.HasPrefix(line, lmUnreachable):
		if p.serves { // lmstat prints no heading for a server that it cannot reach
			p.beginSection("")
		}
		p.failed = true
		return p.fail(p.server, line)
	case lmDown().MatchString(line):
		if p.daemonPart || p.serves {
			p.failed = true
			return p.fail(p.server, line)
		}
		p.memberDown = cmp.Or(p.memberDown, line)
		return Skipped, "a server is down"
	case hasPrefix(line, "-----", "lmutil - ", "lmstat - "):
		p.endSection()
		p.table = nil
	case strings.HasPrefix(line, "Vendor daemon status"):
		p.daemonPart = true
	case strings.HasPrefix(line, "Feature usage info"):
		p.listed = true
	case !hasPrefix(line, "NOTE:", "Users of features served"):
		return "", ""
	}
	return Skipped, "heading"
}

func (p *lmstat) beginSection(server string) {
	p.endSection()
	p.section, p.table = section{server: server, open: map[string]*block{}}, nil
}

// endSection records a failure if a server is down and no other member of its triad serves licenses.
func (p *lmstat) endSection() {
	if p.memberDown != "" && !p.serves && !p.failed {
		p.failed = true
		p.fail(p.server, p.memberDown)
	}
}

// readDaemon reads the status of a running vendor daemon. lmstat prints either the features of each daemon after its
// status, or the status of all daemons and then all features.
func (p *lmstat) readDaemon(name string) (Fate, string) {
	if p.listed {
		p.daemons = nil
		p.listed = false
		p.open = map[string]*block{}
	}
	p.serves = true
	if tooLong(name) {
		return NotUnderstood, nameTooLong
	}
	p.daemons = append(p.daemons, name)
	return Skipped, "the vendor daemon " + name + " is running"
}

func (p *lmstat) readHeader(feature, rest string) (Fate, string) {
	p.block = nil
	p.table = nil
	p.listed = true
	m := lmTotals().FindStringSubmatch(rest)
	switch {
	case strings.HasPrefix(rest, "Cannot get users") && lmNoContact().MatchString(rest) && !p.failed:
		p.failed = true
		return p.fail(p.server, rest)
	case hasPrefix(rest, "(Error", "Cannot get users"):
		return Skipped, feature + " is not served"
	case strings.HasPrefix(rest, "(Uncounted"):
		p.serves = true
		return Skipped, feature + " is uncounted"
	case tooLong(feature):
		return NotUnderstood, nameTooLong
	case m == nil:
		return NotUnderstood, feature + " is not mirrored"
	}
	b := p.beginBlock(feature)
	b.hasHeader = true
	b.total = number(m[1])
	b.inUse = number(m[2])
	b.lines = append(b.lines, len(p.Lines))
	return Counted, describeSeats(feature, b.total, b.inUse)
}

func (p *lmstat) beginBlock(feature string) *block {
	b := &block{server: p.server, feature: feature}
	if len(p.daemons) == 1 {
		b.daemon = p.daemons[0]
	}
	p.blocks, p.open[feature] = append(p.blocks, b), b
	p.block = b
	p.version = ""
	p.serves = true
	return b
}

// readPart reads the line that lmstat --no-user-info prints for each pool of a feature.
func (p *lmstat) readPart(terms, totals []string) (Fate, string) {
	p.block = nil
	p.table = nil
	p.listed = true
	switch {
	case terms == nil || totals == nil:
		return NotUnderstood, "this pool is not mirrored"
	case tooLong(terms[1]) || tooLong(terms[3]):
		return NotUnderstood, nameTooLong
	}
	part := p.licenseOf(terms)
	part.seats, part.inUse = number(totals[1]), number(totals[2])
	b := p.open[terms[1]]
	if b == nil || len(b.parts) > 0 && b.parts[0].vendor != part.vendor {
		b = p.beginBlock(terms[1])
	}
	b.parts, b.lines = append(b.parts, part), append(b.lines, len(p.Lines))
	p.block, p.version = b, part.version
	return Counted, describeSeats(b.feature, part.seats, part.inUse)
}

func (p *lmstat) licenseOf(terms []string) license {
	return license{version: validVersion(terms[2]), vendor: terms[3], expiry: parseExpiry(terms[4], p.now.Location())}
}

// readDetail reads a line below the header of a counted feature. For any other line, it returns an empty fate.
func (p *lmstat) readDetail(line string) (Fate, string) {
	b := p.block
	if hasPrefix(line, "vendor_string:", "platforms:", "floating license", "nodelocked license", "uncounted nodelocked license") {
		return Skipped, "license terms"
	}
	if m := lmTerms().FindStringSubmatch(line); m != nil {
		terms := p.licenseOf(m)
		p.version = terms.version
		if tooLong(terms.vendor) {
			return NotUnderstood, nameTooLong
		}
		b.terms = append(b.terms, terms)
		return Skipped, "license terms"
	}
	if m := lmHolder().FindStringSubmatch(line); m != nil {
		details, _, linger := strings.Cut(m[5], " (linger:")
		h := Holder{ID: strings.TrimSuffix(line, m[5]) + details, Version: validVersion(m[2]), PoolVersion: p.version,
			Count: 1, Start: parseTime(m[4], p.now), Linger: linger, Handle: cutName(m[3])}
		if count := lmCount().FindStringSubmatch(details); count != nil {
			h.Count = number(count[1])
		}
		b.clients = append(b.clients, client{Holder: h, words: strings.Fields(m[1]), line: len(p.Lines)})
		return Counted, "" // described once the names are split
	}
	if m := lmQueued().FindStringSubmatch(line); m != nil {
		words := strings.Fields(m[1])
		if last := len(words) - 1; last > 1 && validVersion(words[last]) != "" { // a queued request has its version twice
			words = words[:last]
		}
		h := Holder{Version: validVersion(m[2]), PoolVersion: p.version, Count: max(number(m[3]), 1)}
		b.clients = append(b.clients, client{Holder: h, words: words, line: len(p.Lines), queued: true})
		return Counted, ""
	}
	if m := lmReservation().FindStringSubmatch(line); m != nil {
		r := Reservation{Seats: number(m[1])}
		if kind := strings.TrimPrefix(strings.ToLower(m[2]), "user_"); slices.Contains(reservationTypes, kind) {
			r.Type, r.Name = kind, cutName(m[3])
		}
		b.reservations = append(b.reservations, reservation{r, p.version})
		return Counted, fmt.Sprintf("%s: %d reserved for %s %s", b.feature, r.Seats, strings.ToLower(m[2]), m[3])
	}
	if m := lmPartQueue().FindStringSubmatch(line); m != nil {
		if queued := number(m[1]); queued > 0 {
			b.clients = append(b.clients, client{Holder: Holder{User: Unlisted, PoolVersion: p.version, Count: queued}, queued: true})
		}
		b.reservations = append(b.reservations, reservation{Reservation{Seats: number(m[2])}, p.version})
		return Counted, fmt.Sprintf("%s: %d queued, %d reserved", b.feature, number(m[1]), number(m[2]))
	}
	return "", ""
}

// readRow reads a row of the table that lmstat -i prints. Each row is one line of the license file.
func (p *lmstat) readRow(line string) (Fate, string) {
	words := strings.Fields(strings.Replace(line, "(no expiration date)", "", 1))
	if len(words) != 5 || strings.Trim(words[2], "0123456789") != "" || number(words[2]) == 0 {
		return Skipped, "not a counted license"
	}
	feature := words[0]
	expires := words[3]
	vendor := words[4]
	if p.vendorFirst {
		expires, vendor = vendor, expires
	}
	row := license{version: validVersion(words[1]), vendor: vendor, seats: number(words[2]), expiry: parseExpiry(expires, p.now.Location())}
	switch {
	case tooLong(feature) || tooLong(vendor):
		return NotUnderstood, nameTooLong
	case !row.at.IsZero() && !row.at.After(p.now):
		return Skipped, "the license has expired"
	}
	p.table.add(feature, row)
	return Counted, fmt.Sprintf("%s: %d of version %s, expiry %s", feature, row.seats, words[1], expires)
}
