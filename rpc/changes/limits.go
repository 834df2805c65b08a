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

// maxSummaries limits the summaries of one kind and action that belong to a tenant, because a caller can make up tenants.
const maxSummaries = 10_000

// limits counts the changes of the current day.
type limits struct {
	mu      sync.Mutex
	day     lease.Date
	tallies map[tallyKey]*tally
	// summarized counts the summaries under the key of each limit for the cluster.
	summarized map[tallyKey]int
}

type tallyKey struct {
	limit                        int
	callers, kind, action, class string
}

type tally struct {
	recorded int64
	// summaries has one summary for each tenant, so that the tenant's manager sees it.
	summaries map[string]*summary
}

// summary stands for the changes beyond a limit; see history.Change.
type summary struct{ id, count int64 }

// count counts a change by a caller with the given scope. If a limit has been reached, it turns the record into a summary.
func (l *limits) count(c *history.Change, class, scope string, day lease.Date) (uncount func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tallies == nil || day != l.day {
		l.day, l.tallies, l.summarized = day, map[tallyKey]*tally{}, map[tallyKey]int{}
	}
	everybody := tallyKey{PerCluster, "", c.Kind, c.Action, class}
	keys := []tallyKey{{PerToken, cmp.Or(c.TokenId, c.Person), c.Kind, c.Action, class}, {PerScope, scope, c.Kind, c.Action, class}, everybody}

	for _, key := range keys {
		if t := l.tallies[key]; t != nil && t.recorded >= int64(key.limit) {
			s := l.summaryFor(c, t, everybody)
			s.add(c, key.limit)
			return l.undo(&s.count)
		}
	}

	var counts []*int64
	for _, key := range keys {
		t := cmp.Or(l.tallies[key], &tally{summaries: map[string]*summary{}})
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

// summaryFor returns the summary of a change's tenant. If there are too many, the change loses its tenant instead.
func (l *limits) summaryFor(c *history.Change, t *tally, everybody tallyKey) *summary {
	if t.summaries[c.Tenant] == nil && l.summarized[everybody] >= maxSummaries {
		c.Tenant = ""
	}
	if t.summaries[c.Tenant] == nil {
		t.summaries[c.Tenant] = &summary{id: rand.Int64() | 1}
		l.summarized[everybody]++
	}
	return t.summaries[c.Tenant]
}

// add turns a record into the summary of all changes that have exceeded the limit so far.
func (s *summary) add(c *history.Change, limit int) {
	s.count++
	c.Summary, c.Count, c.Subject = s.id, s.count, ""
	c.Details = fmt.Sprintf("summary of %d beyond the daily limit of %d", s.count, limit)
	if limit != PerToken {
		c.Person, c.TokenId, c.Address = "(several)", "", ""
	}
}
