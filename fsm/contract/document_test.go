package contract

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A day counts from day 0, on which every history begins.
type day int

const (
	immediately day = -10_000
	never       day = 10_000
	// uncounted is more seats than any history can use.
	uncounted = 1_000_000
)

func (d day) time() time.Time { return time.Date(2027, 1, 1+int(d), 0, 0, 0, 0, time.UTC) }

func (d day) String() string {
	if d == never {
		return "never"
	}
	return d.time().Format(time.DateOnly)
}

// An account is what one tenant has from one vendor.
type account struct{ tenant, vendor string }

type document struct {
	account
	id      string
	issued  day
	entries []entry
}

type entry struct {
	kind          string // "feature", "package" or "suite"
	name, edition string
	version       int
	count         int
	overdraft     int
	start, expiry day
	grace         day
	components    []component
	price         int
	tokens        string // the feature in which the price is stated
	supersedes    []string
	terms
}

type component struct {
	name  string
	seats int
}

// Entries with different terms have separate pools.
type terms struct {
	share       shareRule
	lingerHours int
	borrow      bool
	endAtExpiry bool
	named       bool
}

// leaseGrace is different for each set of terms, so that a new lease shows the terms under which it was granted.
func (t terms) leaseGrace() time.Duration {
	seconds := 1000*(1+t.lingerHours) + 10*slices.Index(shareRules, t.share)
	if t.borrow {
		seconds++
	}
	if t.endAtExpiry {
		seconds += 2
	}
	if t.named {
		seconds += 4
	}
	return time.Duration(seconds) * time.Second
}

type shareRule struct {
	by  string // "none", "user" or "user+host"
	max int
}

func (r shareRule) String() string {
	if r.by == "none" {
		return r.by
	}
	return fmt.Sprintf("%s max %d", r.by, r.max)
}

// allows reports whether the sessions of these requests can share one seat.
func (r shareRule) allows(requests []request) bool {
	var sessions []int
	for _, q := range requests {
		if q.user != requests[0].user || r.by == "user+host" && q.host != requests[0].host {
			return false
		}
		if !slices.Contains(sessions, q.session) {
			sessions = append(sessions, q.session)
		}
	}
	return len(sessions) <= r.max
}

func (d *document) sameLicense(other *document) bool {
	return d.account == other.account && d.id == other.id
}

func (d *document) clone() *document {
	c := *d
	c.entries = slices.Clone(d.entries)
	return &c
}

// text returns the document as a vendor writes it.
func (d *document) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: %s\n", d.id, d.vendor, d.tenant)
	fmt.Fprintf(&b, "cluster: any\nissued: %s\n", d.issued)
	for i, e := range d.entries {
		fmt.Fprintf(&b, "\n%s\nserial: %s-%d\n", strings.Join(e.fields(), "\n"), d.id, i)
		fmt.Fprintf(&b, "profile: lifespan 24h grace %ds\n", e.leaseGrace()/time.Second)
	}
	return b.String()
}

// String returns the document with one line for each entry.
func (d *document) String() string {
	text := fmt.Sprintf("%s (vendor %s, tenant %s, issued %s)", d.id, d.vendor, d.tenant, d.issued)
	for _, e := range d.entries {
		text += "\n        " + strings.Join(e.fields(), ", ")
	}
	return text
}

func (e entry) fields() (fields []string) {
	add := func(present bool, format string, args ...any) {
		if present {
			fields = append(fields, fmt.Sprintf(format, args...))
		}
	}
	add(true, "%s: %s", e.kind, e.name)
	add(e.edition != "", "variant: %s", e.edition)
	add(true, "version: %d.0", e.version)
	add(e.count != uncounted, "count: %d", e.count)
	add(e.count == uncounted, "count: uncounted")
	add(e.overdraft > 0, "overdraft: %d", e.overdraft)
	add(e.price > 0, "tokens: %d of %s", e.price, e.tokens)
	for _, c := range e.components {
		add(c.seats == 1, "component: %s", c.name)
		add(c.seats > 1, "component: %s:%d.0:%d", c.name, e.version, c.seats)
	}
	add(e.start != immediately, "start: %s", e.start)
	add(true, "expiry: %s", e.expiry)
	add(e.grace > 0, "grace: %d days", int(e.grace))
	add(len(e.supersedes) > 0, "supersedes: %s", strings.Join(e.supersedes, " "))
	add(!e.named, "share: %s", e.share)
	add(e.named, "share: %s total %d", e.share, e.share.max)
	add(e.named, "named-users: yes")
	add(e.lingerHours > 0, "linger: %dh", e.lingerHours)
	add(e.borrow, "borrow: 168h")
	add(e.endAtExpiry, "end-at-expiry: yes")
	return fields
}
