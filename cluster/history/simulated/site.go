// Package simulated produces a usage history from a real ledger that runs on simulated time. It generates the sample data
// of a development cluster, and serves the tests and benchmarks of reports.
package simulated

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Site is a ledger whose log entries go to any number of history stores.
type Site struct {
	mu       sync.Mutex
	cluster  string
	ledger   *lease.Ledger
	index    uint64
	sessions uint64
	stores   []*history.Store
	date     atomic.Int64
}

// NewSite returns an empty ledger whose first entry will have the given date.
func NewSite(cluster string, start time.Time) *Site {
	s := &Site{cluster: cluster, ledger: lease.NewLedger()}
	s.date.Store(start.UnixMilli())
	return s
}

// Open opens a store that records the site's entries from now on. If the site already has entries, the store starts as a
// node does from a snapshot.
func (s *Site) Open(cfg history.Config) *history.Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	cfg.View, cfg.Wall = s.View, s.Now
	store := history.Open(cfg)
	if s.index > 0 {
		store.Restored(s.cluster, s.index, s.ledger)
	}
	s.stores = append(s.stores, store)
	return store
}

// Close closes a store, which then misses all further entries.
func (s *Site) Close(store *history.Store) {
	s.mu.Lock()
	s.stores = slices.DeleteFunc(s.stores, func(x *history.Store) bool { return x == store })
	s.mu.Unlock()
	store.Close()
}

// View returns the current state.
func (s *Site) View() history.View {
	s.mu.Lock()
	defer s.mu.Unlock()
	return history.View{Cluster: s.cluster, Index: s.index, Ledger: s.ledger.Freeze()}
}

// ReadStale runs a function on the ledger.
func (s *Site) ReadStale(fn func(*lease.Ledger)) fsm.Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn(s.ledger)
	return fsm.Status{ClusterID: s.cluster, AppliedIndex: s.index, Now: s.ledger.Now(), Calendar: s.ledger.Calendar()}
}

// Now returns the simulated time.
func (s *Site) Now() time.Time { return time.UnixMilli(s.date.Load()).UTC() }

// Apply applies a command as one log entry.
func (s *Site) Apply(cmd lease.Command) lease.Reply { return s.ApplyAfter(0, cmd) }

// Pass lets time pass while the cluster serves. Leases do not expire by themselves.
func (s *Site) Pass(d time.Duration) { s.ApplyAfter(d, lease.Tick{}) }

// ApplyAfter lets time pass, and then applies a command in the same log entry.
func (s *Site) ApplyAfter(d time.Duration, cmd lease.Command) lease.Reply { return s.entry(d, d, cmd) }

// Outage lets time pass while the cluster is down.
func (s *Site) Outage(d time.Duration) {
	s.entry(d, 0, lease.Tick{Agreed: lease.DateOf(s.Now().Add(d))})
}

// CorrectClocks sets the clocks back, and confirms their date as an administrator would.
func (s *Site) CorrectClocks(back time.Duration) *lease.Refusal {
	return s.entry(-back, 0, lease.ConfirmDate{Date: lease.DateOf(s.Now().Add(-back))}).Refusal
}

// Change lets time pass, and then records an administrative change.
func (s *Site) Change(d time.Duration, c *history.Change) { s.entry(d, d, lease.Tick{}, c) }

func (s *Site) entry(passed, served time.Duration, cmd lease.Command, changes ...*history.Change) lease.Reply {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	s.ledger.Advance(s.ledger.Now().Add(served), lease.Date(s.date.Add(passed.Milliseconds())))
	reply := s.ledger.Apply(s.index, cmd)
	events := s.ledger.TakeEvents()
	recounted := s.ledger.TakeRecounted()
	for _, store := range s.stores {
		store.Observe(history.Entry{Cluster: s.cluster, Index: s.index, Events: events, Recounted: recounted, Changes: changes}, s.ledger)
	}
	return reply
}

// Checkout returns a request for seats of a feature in a new session.
func (s *Site) Checkout(feature string, count int, who lease.Principal) lease.Checkout {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions++
	c := lease.Checkout{Ephemeral: true, Principal: who, Items: []lease.Item{{Feature: feature, Count: cmp.Or(count, 1)}}}
	binary.BigEndian.PutUint64(c.Session.ID[:], s.sessions*0x9e3779b97f4a7c15)
	binary.BigEndian.PutUint64(c.Session.ID[8:], s.sessions)
	return c
}

// CheckIn returns the command that releases the seats of a checkout.
func CheckIn(c lease.Checkout) lease.Command { return lease.CheckIn{Session: c.Session, Close: true} }
