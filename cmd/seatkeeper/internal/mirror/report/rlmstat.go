package report

import (
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/lease"
)

var (
	rlmServer      = lazyregexp.New(`^rlm status on (\S+)`)
	rlmStoppedISV  = lazyregexp.New(`^(\S+) -?\d+ No \d+$`)
	rlmUnreachable = lazyregexp.New(`^(Error connecting to "\S+" server|Communications error with license server)`)
	rlmAttempt     = lazyregexp.New(`^Connection attempted to host: "(\S*)"`)
	rlmSection     = lazyregexp.New(`^(\S+) license (pool|usage) status on (\S+)`)
	rlmPool        = lazyregexp.New(`^(\S+) v([^ :,]+)(,.*)?$`)
	rlmCount       = lazyregexp.New(`^count: (\d+),(?: # res\w*: (\d+),)? inuse: (\d+)(?:.* exp: ([^ ,]+))?`)
	rlmHolder      = lazyregexp.New(`^(\S+) v([^ :,]+)(?:,? pool: \d+)?: (.+?)@([^ @]+) (\d+)/(\d+) (at ([\d/]+ [\d:]+)?.*?\(handle: \w+\))`)
)

// rlmstat parses the output of RLM's rlmstat -a, which lists each vendor's pools and then their holders. In rlmstat's
// output, the "count" and "inuse" values of a pool do not include reserved seats. rlmstat prints the seats of each
// holder as two numbers, UNRESERVED/RESERVED.
type rlmstat struct {
	*Report
	now       time.Time
	pools     drafts
	highest   map[poolKey]*draft // the pool with the highest version, by a key without a version
	uncounted drafts
	// seen holds the section headings. If a license search path reaches a server twice, the report lists it twice.
	seen map[string]bool

	server, vendor string
	section        string  // "pool", "usage", "ignored" or empty
	heading        poolKey // the pool whose count follows
	failing        bool    // the lines continue the message of the last failure
}

func newRlmstat(r *Report, now time.Time) *rlmstat {
	return &rlmstat{Report: r, now: now, highest: map[poolKey]*draft{}, seen: map[string]bool{}}
}

func (p *rlmstat) read(line string) (Fate, string) {
	heading := p.heading
	p.heading = poolKey{}
	if m := rlmSection().FindStringSubmatch(line); m != nil {
		p.vendor = m[1]
		p.section = m[2]
		p.server = serverName(m[3])
		p.failing = false
		if p.seen[line] || tooLong(p.vendor) {
			p.section = "ignored"
		}
		p.seen[line] = true
		if tooLong(p.vendor) {
			return NotUnderstood, nameTooLong
		}
		return Skipped, "heading"
	}
	if fate, becomes := p.readStatus(line); fate != "" {
		return fate, becomes
	}
	if p.section == "ignored" {
		return Skipped, "the section is repeated, or its heading is not understood"
	}
	if m := rlmHolder().FindStringSubmatch(line); m != nil {
		return p.readHolder(m)
	}
	if m := rlmPool().FindStringSubmatch(line); m != nil {
		if tooLong(m[1]) {
			return NotUnderstood, nameTooLong
		}
		p.heading = poolKey{p.server, p.vendor, m[1], validVersion(m[2])}
		return Skipped, "heading"
	}
	if m := rlmCount().FindStringSubmatch(line); m != nil && heading.feature != "" {
		return p.addPool(heading, number(m[1]), number(m[2]), number(m[3]), parseExpiry(m[4], p.now.Location()))
	}
	switch {
	case strings.HasPrefix(line, "UNCOUNTED"):
		p.uncounted.get(heading)
		return Skipped, heading.feature + " is uncounted"
	case strings.Contains(line, "inuse:"):
		return NotUnderstood, "this pool is not mirrored"
	case p.section == "usage":
		return NotUnderstood, seatsAreUnlisted
	}
	return Skipped, "contains no seat counts"
}

// readStatus reads the lines that say which servers are running. For any other line, it returns an empty fate.
func (p *rlmstat) readStatus(line string) (Fate, string) {
	if hasPrefix(line, "-----", "rlm status on ", "Setting license file path", "rlmutil v", "rlmstat v") {
		if m := rlmServer().FindStringSubmatch(line); m != nil {
			p.server = serverName(m[1])
		}
		p.section, p.failing = "", false
		return Skipped, "heading"
	}
	if m := rlmStoppedISV().FindStringSubmatch(line); m != nil && p.section == "" {
		return p.fail(p.server, "the ISV server "+m[1]+" is not running")
	}
	if rlmUnreachable().MatchString(line) && (!p.failing || strings.HasPrefix(line, "Error")) {
		p.section, p.failing = "", true
		return p.fail("", line)
	}
	if m := rlmAttempt().FindStringSubmatch(line); m != nil && p.failing {
		p.Failures[len(p.Failures)-1].Server = serverName(m[1])
		return Skipped, "the server that is down"
	}
	return "", ""
}

func (p *rlmstat) addPool(key poolKey, count, reserved, inUse int, e expiry) (Fate, string) {
	pool := p.pools.get(key)
	pool.addSeats(count+reserved, e)
	pool.inUse += inUse
	pool.Reservations = []Reservation{{Seats: pool.Reserved() + reserved}}
	key.version = ""
	if other := p.highest[key]; other == nil || lease.CompareVersions(pool.Version, other.Version) > 0 {
		p.highest[key] = pool
	}
	return Counted, describeSeats(key.feature, count+reserved, inUse)
}

func (p *rlmstat) readHolder(m []string) (Fate, string) {
	key := poolKey{p.server, p.vendor, m[1], validVersion(m[2])}
	pool := p.pools.find(key)
	if pool == nil && p.uncounted.find(key) == nil {
		pool = p.highest[poolKey{p.server, p.vendor, m[1], ""}]
	}
	if pool == nil {
		return Skipped, m[1] + " has no counted pool"
	}
	filled := min(number(m[6]), pool.Reserved())
	pool.Reservations[0].Seats -= filled
	pool.inUse += filled
	h := Holder{ID: m[0], User: cutName(m[3]), Host: cutName(m[4]), PoolVersion: key.version,
		Count: number(m[5]) + number(m[6]), Start: parseTime(m[8], p.now), Handle: cutName(m[7])}
	pool.Holders = append(pool.Holders, h)
	return Counted, describeHolder(m[1], h)
}

func (p *rlmstat) finish() { p.addPools(p.pools.all) }
