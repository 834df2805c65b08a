package changes

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/lease"
)

// How many changes of one kind and action get records of their own on a UTC day. The wider limits hold against a caller who
// creates more tokens, or tokens for more tenants.
const (
	PerToken   = 1000
	PerScope   = 3000
	PerCluster = 10_000
)

// limits counts the changes of the current day.
type limits struct {
	mu      sync.Mutex
	day     lease.Date
	tallies map[tallyKey]*tally
}

type tallyKey struct {
	limit                 int
	callers, kind, action string
}

type tally struct {
	recorded, summarized int64
	summary              int64  // see history.Change
	tenant               string // of the summarized changes, if they all have the same
}

// count counts a change by a caller with the given scope. If a limit has been reached, it turns the record into a summary.
func (l *limits) count(c *history.Change, scope string, day lease.Date) (uncount func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tallies == nil || day != l.day {
		l.day, l.tallies = day, map[tallyKey]*tally{}
	}
	keys := []tallyKey{{PerToken, cmp.Or(c.TokenId, c.Person), c.Kind, c.Action}, {PerScope, scope, c.Kind, c.Action}, {PerCluster, "", c.Kind, c.Action}}

	for _, key := range keys {
		if t := l.tallies[key]; t != nil && t.recorded >= int64(key.limit) {
			t.summarize(c, key.limit)
			return l.undo(&t.summarized)
		}
	}

	var counts []*int64
	for _, key := range keys {
		t := cmp.Or(l.tallies[key], &tally{})
		l.tallies[key] = t
		t.recorded++
		counts = append(counts, &t.recorded)
	}
	return l.undo(counts...)
}

func (l *limits) undo(counts ...*int64) func() {
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, n := range counts {
			*n--
		}
	}
}

// summarize turns a record into the summary of all changes that have exceeded the limit so far.
func (t *tally) summarize(c *history.Change, limit int) {
	if t.summary == 0 {
		t.summary, t.tenant = rand.Int64()|1, c.Tenant
	} else if t.tenant != c.Tenant {
		t.tenant = ""
	}
	t.summarized++

	c.Summary, c.Count, c.Tenant, c.Subject = t.summary, t.summarized, t.tenant, ""
	c.Details = fmt.Sprintf("summary of %d beyond the daily limit of %d", t.summarized, limit)
	if limit != PerToken {
		c.Person, c.TokenId, c.Address = "(several)", "", ""
	}
}
