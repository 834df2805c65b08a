package report

import (
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
)

var (
	listTotal  = lazyregexp.New(`^total (\S+) (\d+)$`)
	listHolder = lazyregexp.New(`^(\S+) (\S+) (\S+) (\d+)$`)
)

const expectedInList = "expected USER HOST FEATURE COUNT, or total FEATURE COUNT"

// list parses the plain format that a site's own script can print for any license server.
type list struct {
	*Report
	pools drafts
}

func (p *list) read(line string) (Fate, string) {
	if strings.HasPrefix(line, "#") {
		return Skipped, "comment"
	}
	if m := listTotal().FindStringSubmatch(line); m != nil {
		if tooLong(m[1]) {
			return NotUnderstood, nameTooLong
		}
		p.pools.get(poolKey{feature: m[1]}).addSeats(number(m[2]), expiry{})
		return Counted, fmt.Sprintf("%s: %d total", m[1], number(m[2]))
	}
	if m := listHolder().FindStringSubmatch(line); m != nil {
		if tooLong(m[3]) {
			return NotUnderstood, nameTooLong
		}
		pool, h := p.pools.get(poolKey{feature: m[3]}), Holder{ID: line, User: cutName(m[1]), Host: cutName(m[2]), Count: number(m[4])}
		pool.Holders, pool.inUse = append(pool.Holders, h), pool.inUse+h.Count
		return Counted, describeHolder(m[3], h)
	}
	return NotUnderstood, expectedInList
}

func (p *list) finish() { p.addPools(p.pools.all) }
