package report

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	listTotal  = regexp.MustCompile(`^total (\S+) (\d+)$`)
	listHolder = regexp.MustCompile(`^(\S+) (\S+) (\S+) (\d+)$`)
)

func (r *Report) readList(line string) (Fate, string) {
	if strings.HasPrefix(line, "#") {
		return Skipped, "comment"
	}
	if m := listTotal.FindStringSubmatch(line); m != nil {
		r.addSeats(m[1], number(m[2]), 0)
		return Counted, fmt.Sprintf("%s: %d total", m[1], number(m[2]))
	}
	if m := listHolder.FindStringSubmatch(line); m != nil {
		r.feature(m[3]).InUse += number(m[4])
		return r.addHolder(m[3], Holder{User: m[1], Host: m[2], Count: number(m[4])})
	}
	return NotUnderstood, "expected USER HOST FEATURE COUNT, or total FEATURE COUNT"
}
