package checker

import (
	"fmt"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// Test holds the parameters of a run. The parameters are stored in test.json.
type Test struct {
	Seed        uint64            `json:"seed"`
	Name        string            `json:"name,omitempty"`
	Started     string            `json:"started,omitempty"` // RFC 3339
	Versions    map[string]string `json:"versions,omitempty"`
	Nodes       []string          `json:"nodes"` // the voters
	Concurrency int               `json:"concurrency,omitempty"`
	Workload    string            `json:"workload,omitempty"`
	Nemesis     []string          `json:"nemesis,omitempty"`
	Pools       []Pool            `json:"pools"`
	// Ruled is true for the "rules" workload, which uses the wait queue, bookings, borrowing and policies.
	Ruled bool `json:"ruled,omitempty"`
	// Editions names the feature that is sold in editions, if there is one. It is not listed in Pools.
	Editions string  `json:"editions,omitempty"`
	Steady   Steady  `json:"steady,omitzero"`
	Limits   Limits  `json:"limits"`
	Require  Require `json:"require"`
	// LostNodes describes the nodes that did not come back after a fault, which ended the faults early.
	LostNodes string `json:"lost_nodes,omitempty"`
}

// Steady describes the clients that must keep their seats for the whole run. It is zero if the run has none.
type Steady struct {
	Feature string `json:"feature"` // no other client uses this feature
	Holders int    `json:"holders"`
}

// Pool holds the license terms of one pool.
type Pool struct {
	Tenant     string `json:"tenant,omitempty"` // empty for the default tenant
	Feature    string `json:"feature"`
	Version    string `json:"version,omitempty"`
	Total      int    `json:"total"`
	LifespanNS int64  `json:"lifespan_ns"`
	GraceNS    int64  `json:"grace_ns"`
	// ShareBy says which sessions share seats, using the letters u (user), h (host), d (display) and v
	// (vendor-defined). ShareMax limits the sessions on one seat, and ShareTotal limits the sessions in one share
	// group.
	ShareBy    string `json:"share_by,omitempty"`
	ShareMax   int    `json:"share_max,omitempty"`
	ShareTotal int    `json:"share_total,omitempty"`
}

// term returns how long a lease stays in use after its last heartbeat, which is the TTL plus the grace period.
func (p *Pool) term() int64 { return p.LifespanNS + p.GraceNS }

// group returns a key for the holder of a seat. The holder is the share group if the session can share seats, and
// otherwise the session.
func (p *Pool) group(user, host, session string) string {
	if p.ShareBy == "" || strings.Trim(p.ShareBy, "uh") != "" {
		return "session " + session
	}
	var parts []string
	for _, letter := range p.ShareBy {
		x := history.Person(user)
		if letter == 'h' {
			x = history.Machine(host)
		}
		if x == "" {
			return "session " + session
		}
		parts = append(parts, x)
	}
	return "group " + strings.Join(parts, "@")
}

// Limits are the timing guarantees of the service, in nanoseconds.
type Limits struct {
	TickNS    int64 `json:"tick_ns"`     // how often the leader advances cluster time and expires leases
	MaxStepNS int64 `json:"max_step_ns"` // the largest single advance of cluster time
	// ElectionNS is how long a failover may take, from the loss of a leader to the first response of the next one.
	ElectionNS int64 `json:"election_ns"`
	// GapNS is the longest outage allowed. GapsNS overrides it for individual kinds of fault.
	GapNS  int64            `json:"gap_ns"`
	GapsNS map[string]int64 `json:"gaps_ns,omitempty"`
}

// DefaultLimits returns the limits for a cluster with default timers on a local network. The outage limit
// leaves time for a client's retries after an election.
func DefaultLimits() Limits {
	const second = int64(1e9)
	return Limits{TickNS: second, MaxStepNS: 3 * second, ElectionNS: 5 * second, GapNS: 15 * second}
}

// rateTicks is how many ticks two writes must be apart for check C11 to measure the rate of cluster time between them.
const rateTicks = 5

// TimeToMeasureRate returns how long after a fault check C11 needs writes, at least.
func (l Limits) TimeToMeasureRate() time.Duration {
	return time.Duration(l.ElectionNS + rateTicks*l.TickNS)
}

// TimeToReclaim returns how long check C5 allows for reclaiming an abandoned lease. The term is the lease's TTL plus its
// grace period.
func (l Limits) TimeToReclaim(term time.Duration) time.Duration {
	return term + term/100 + time.Duration(2*l.TickNS+l.ElectionNS)
}

// Require is the minimum activity that a run needs for a conclusive verdict. The keys of PerPool and Overall have the
// form "operation/result", as in "checkout/no_seats".
type Require struct {
	PerPool      map[string]int `json:"per_pool,omitempty"`     // in each pool of Test.Pools
	Overall      map[string]int `json:"overall,omitempty"`      // in the whole run
	Faults       map[string]int `json:"faults,omitempty"`       // faults that took effect, by kind; every injected kind must take effect at least once
	PerFault     int            `json:"per_fault,omitempty"`    // operations invoked during each fault
	Healthy      int            `json:"healthy,omitempty"`      // operations completed before the first fault, and again after the last
	Replacements int            `json:"replacements,omitempty"` // checkouts that ended a lease of a crashed session
}

// DefaultRequire returns minimums that a short run can reach.
func DefaultRequire() Require {
	return Require{
		PerPool:      map[string]int{"checkout/granted": 20, "checkout/no_seats": 3, "renew/done": 20, "checkin/done": 10},
		Overall:      map[string]int{"kill/done": 1, "status/done": 20, "verify/done": 5},
		PerFault:     5,
		Healthy:      20,
		Replacements: 3,
	}
}

// Window is a fault with its start and end times.
type Window struct {
	history.Fault
	From, To int64
}

// Facts combines the parameters of a run with the faults and phases recorded in its history.
type Facts struct {
	Test
	Faults []Window
	Phases map[string]int64 // start time by phase name
	End    int64
}

// FactsOf extracts the faults and phases from a history. A fault without a stop record lasts until the end of the run.
func FactsOf(t Test, ops []history.Op) (Facts, error) {
	f := Facts{Test: t, Phases: map[string]int64{}}
	open := map[string]int{}
	for i := range ops {
		op := &ops[i]
		f.End = max(f.End, op.Time)
		switch v := op.Value.(type) {
		case *history.Phase:
			f.Phases[v.Name] = op.Time
		case *history.Fault:
			at, ok := open[v.ID]
			switch {
			case op.F == history.FStart && ok:
				return f, fmt.Errorf("fault %s starts twice", v.ID)
			case op.F == history.FStart:
				open[v.ID] = len(f.Faults)
				f.Faults = append(f.Faults, Window{Fault: *v, From: op.Time, To: -1})
			case !ok:
				return f, fmt.Errorf("fault %s stops but never started", v.ID)
			default:
				w := &f.Faults[at]
				w.To, w.Bit, w.Proof = op.Time, v.Bit, v.Proof
			}
		}
	}
	for i := range f.Faults {
		if f.Faults[i].To < 0 {
			f.Faults[i].To = f.End
		}
	}
	return f, nil
}

// healed returns when the last fault ended, or 0 if there were no faults.
func (f *Facts) healed() int64 {
	var t int64
	for i := range f.Faults {
		t = max(t, f.Faults[i].To)
	}
	return t
}

// clockBroken reports whether an interval overlaps a clock fault, during which timing guarantees do not apply. A clock
// fault can still affect leases for one TTL plus grace period after the fault ends.
func (f *Facts) clockBroken(from, to int64) bool {
	var after int64
	for i := range f.Pools {
		after = max(after, f.Pools[i].term())
	}
	for i := range f.Faults {
		w := &f.Faults[i]
		if w.BreaksClock && w.From <= to && from <= w.To+after {
			return true
		}
	}
	return false
}

// pool returns the pool of a feature. The result is nil if the feature is unknown, or if several of the feature's pools
// match the given version.
func (f *Facts) pool(feature, version string) *Pool {
	var found *Pool
	for i := range f.Pools {
		p := &f.Pools[i]
		if p.Feature != feature || version != "" && p.Version != "" && version != p.Version {
			continue
		}
		if found != nil {
			return nil
		}
		found = p
	}
	return found
}
