package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// Account replays the log of the "rules" workload. An Account tracks the held, borrowed and booked seats of each user,
// the wait queue, and the current policy. An Account trusts the results in the log and predicts nothing. The checkers
// R1 to R7 validate each step of the replay through Hooks. Account supports only the default tenant, and no seat
// sharing. Its counts of seats add up all pools of a feature.
type Account struct {
	on  Hooks
	log []*history.Entry
	Now int64
	At  *history.Entry

	Pools    map[string]*Licensed
	Leases   map[uint64]*Lease
	Bookings map[string]*Booking
	places   map[uint64]*Place
	User     map[string]string // user by session ID
	lastSeen map[string]int64  // cluster time of each session's last request
	runs     map[string]uint64 // highest incarnation number of each session
	Policy   *history.PolicyText
	policies []*history.PolicyText // all policies applied during the run
	made     uint64                // number of bookings so far
}

// Hooks are called while an Account replays the log. Any hook may be nil.
type Hooks struct {
	// Entry is called before each log entry. Ask is called before each command takes effect.
	Entry func(e *history.Entry)
	Ask   func(c *history.Command)
	// Granted is called after a lease has been added. Booked is called after a booking has been added. The last
	// argument of both hooks is the number of seats that were in use, booked or reserved beforehand.
	Granted func(p *Lease, c *history.Command, before int)
	Booked  func(x *Booking, feature string, before int)
	// Ended is called just before a lease is removed.
	Ended func(p *Lease, c *history.Command)
	// Queued is called for each new queue entry, and After is called after each command.
	Queued func(x *Place)
	After  func(c *history.Command)
}

// Kinds of leases.
const (
	Ordinary = iota
	Offered  // granted from the queue but not collected yet
	Borrowed
	Quarantined // borrowed and then revoked
)

// Lease is a live lease.
type Lease struct {
	ID, token     uint64
	Feature       string
	Version       string
	Count         int
	Seats         []int
	Session, User string
	Kind          int
	End           int64 // expiry in cluster time, unless Kind is Ordinary
	job           *Booking
	Booked        int    // how many of the seats come from a booking
	Place         *Place // the queue entry that the lease was granted to, if any
}

// Booking is a live booking.
type Booking struct {
	ID, User string
	number   uint64
	Until    int64
	Count    map[string]int
	Used     map[string]int
	Place    *Place // the booking's queue entry, if it had to wait
}

// Place is an entry in the wait queue.
type Place struct {
	Ticket        uint64
	Session, User string
	Items         []history.Item
	Booking       string
	Books         string // ID of the booking, if this queue entry is for a booking
	Priority      int
	Until         int64
}

// Licensed holds the license terms of one feature.
type Licensed struct {
	Total               int
	LifespanNS, GraceNS int64
}

// NewAccount returns an Account positioned before the first entry of the log.
func NewAccount(log []*history.Entry, pools map[string]*Licensed, h Hooks) *Account {
	acc := &Account{on: h, log: log, Pools: pools, Leases: map[uint64]*Lease{}, Bookings: map[string]*Booking{}, places: map[uint64]*Place{},
		User: map[string]string{}, lastSeen: map[string]int64{}, runs: map[string]uint64{}}
	for _, e := range log {
		for i := range e.Commands {
			if c := &e.Commands[i]; c.Kind == history.KindPolicy && c.Policy != nil {
				acc.policies = append(acc.policies, c.Policy)
			}
		}
	}
	return acc
}

// Walk replays the log and calls the hooks. Walk returns an error if the log contains a restore from a backup.
func (acc *Account) Walk() error {
	for _, e := range acc.log {
		acc.At = e
		if acc.on.Entry != nil {
			acc.on.Entry(e)
		}
		if e.Stale {
			continue
		}
		acc.Now = max(acc.Now, e.NowNS)
		for i := range e.Commands {
			c := &e.Commands[i]
			if acc.applyCommand(c); c.Kind == history.KindRestore || c.Kind == history.KindFence {
				return fmt.Errorf("entry %d is a restore, which this check does not support", e.Index)
			}
		}
	}
	return nil
}

func (acc *Account) applyCommand(c *history.Command) {
	if c.Session != "" && c.User != "" && acc.User[c.Session] == "" {
		acc.User[c.Session] = c.User
	}
	acc.runs[c.Session] = max(acc.runs[c.Session], c.Incarnation)
	if acc.on.Ask != nil {
		acc.on.Ask(c)
	}
	done := c.Result.Reason == ""
	events := c.Events
	if len(events) == 0 {
		events = acc.plainEvents(c)
	}
	// Apply changes that free seats first, because the command's grants may need those seats. If leases were reclaimed
	// to make room for a booking, end the leases before adding the booking.
	acc.applyPolicyAndCancellations(c)
	made := c.Kind != history.KindBook && c.Kind != history.KindHold || !done || c.Result.Replayed
	for i := range events {
		if !made && events[i].Kind != history.EventEnded {
			made = true
			acc.book(c)
		}
		acc.event(c, &events[i])
	}
	if !made {
		acc.book(c)
	}
	switch c.Kind {
	case history.KindCheckout, history.KindBorrow:
		if done && !c.Result.Replayed || c.Result.Place != nil {
			acc.lastSeen[c.Session] = acc.Now
		}
		acc.extendWait(c)
		acc.shown(c)
	case history.KindHold:
		acc.extendWait(c)
		if x := acc.Bookings[c.Booking]; x != nil && done {
			x.Until = acc.Now + c.ForNS
		}
	case history.KindRenew:
		if done {
			acc.lastSeen[c.Session] = acc.Now
		}
		acc.shown(c)
	case history.KindRenewMany:
		for _, x := range c.Renewals {
			if x.Reason == "" {
				acc.lastSeen[x.Session] = acc.Now
			}
		}
	case history.KindRenewBorrow, history.KindRevoke, history.KindKill:
		acc.shown(c)
	}
	if acc.on.After != nil {
		acc.on.After(c)
	}
}

func (acc *Account) applyPolicyAndCancellations(c *history.Command) {
	if c.Result.Reason != "" {
		return
	}
	switch c.Kind {
	case history.KindCancel:
		delete(acc.Bookings, c.Booking)
	case history.KindExpireBooking:
		maps.DeleteFunc(acc.Bookings, func(_ string, x *Booking) bool { return x.number == c.Ticket })
	case history.KindPolicy:
		if c.Policy != nil { // the audit log omits a policy that is unchanged
			acc.Policy = c.Policy
		}
	}
}

// plainEvents derives the events of a command from its result, for commands that list no events.
func (acc *Account) plainEvents(c *history.Command) (list []history.AuditEvent) {
	for _, x := range c.Result.Released {
		if !c.Result.Replayed {
			list = append(list, history.AuditEvent{Kind: history.EventEnded, ID: x.ID, Token: x.Token, Feature: x.Feature, Reason: x.Reason})
		}
	}
	if c.Kind != history.KindCheckout && c.Kind != history.KindBorrow || c.Result.Replayed {
		return list
	}
	for _, x := range c.Result.Leases {
		if acc.Leases[x.ID] == nil {
			list = append(list, history.AuditEvent{Kind: history.EventGranted, ID: x.ID, Token: x.Token, Session: c.Session, User: acc.User[c.Session],
				Feature: x.Feature, Version: x.Version, Count: x.Count, Seats: x.Seats, DeadlineNS: x.DeadlineNS})
		}
	}
	return list
}

func (acc *Account) event(c *history.Command, x *history.AuditEvent) {
	switch x.Kind {
	case history.EventGranted:
		acc.grant(c, x)
	case history.EventEnded:
		p := acc.Leases[x.ID]
		if p == nil {
			return
		}
		if acc.on.Ended != nil {
			acc.on.Ended(p, c)
		}
		delete(acc.Leases, x.ID)
		if p.job != nil {
			p.job.Used[p.Feature] -= p.Booked
		}
	case history.EventQueued:
		p := &Place{Ticket: x.Ticket, Session: x.Session, User: x.User, Items: c.Items, Booking: c.Booking, Until: acc.Now + c.WaitNS}
		if c.Kind == history.KindHold {
			p.Booking, p.Books = "", c.Booking
		}
		if c.Result.Place != nil {
			p.Priority = c.Result.Place.Priority
		}
		acc.places[x.Ticket] = p
		if acc.on.Queued != nil {
			acc.on.Queued(p)
		}
	case history.EventDequeued:
		// If a booking gets its seats after waiting in the queue, the booking keeps the deadline of its queue entry.
		if p := acc.places[x.Ticket]; p != nil && p.Books != "" && x.Reason == "" && (acc.Bookings[p.Books] == nil || acc.Bookings[p.Books].Place != p) {
			acc.addBooking(&Booking{ID: p.Books, User: p.User, Until: p.Until, Place: p}, p.Items)
		}
		delete(acc.places, x.Ticket)
	}
}

func (acc *Account) grant(c *history.Command, x *history.AuditEvent) {
	p := &Lease{ID: x.ID, token: x.Token, Feature: x.Feature, Version: x.Version, Count: x.Count, Seats: x.Seats, Session: x.Session, User: x.User}
	before := acc.Promised(p.Feature)
	direct := false
	for _, l := range c.Result.Leases {
		if l.ID == x.ID {
			p.Seats, direct = l.Seats, c.Kind == history.KindCheckout || c.Kind == history.KindBorrow
		}
	}
	if !direct {
		p.Kind, p.End = Offered, x.DeadlineNS
	}
	p.Place = acc.placeOf(p)
	booking := ""
	switch {
	case direct:
		booking = c.Booking
	case p.Place != nil:
		booking = p.Place.Booking
	}
	if b := acc.Bookings[booking]; b != nil && b.Until > acc.Now {
		p.job, p.Booked = b, min(p.Count, b.Count[p.Feature]-b.Used[p.Feature])
		b.Used[p.Feature] += p.Booked
	}
	acc.Leases[p.ID] = p
	if acc.on.Granted != nil {
		acc.on.Granted(p, c, before)
	}
}

// placeOf returns the queue entry that was waiting for a new lease, or nil.
func (acc *Account) placeOf(p *Lease) *Place {
	for _, x := range acc.Queue() {
		if x.Session == p.Session && slices.ContainsFunc(x.Items, func(it history.Item) bool { return it.Feature == p.Feature && it.Count == p.Count }) {
			return x
		}
	}
	return nil
}

// extendWait extends the deadline of a queue entry when the waiting client repeats its request.
func (acc *Account) extendWait(c *history.Command) {
	if c.Result.Place == nil {
		return
	}
	if x := acc.places[c.Result.Place.Ticket]; x != nil {
		x.Until = acc.Now + c.WaitNS
	}
}

// shown updates the state of the leases that appear in a command's result.
func (acc *Account) shown(c *history.Command) {
	for _, x := range c.Result.Leases {
		p := acc.Leases[x.ID]
		switch {
		case p == nil:
		case x.State == "borrowed":
			p.Kind, p.End = Borrowed, x.DeadlineNS
		case x.State == "quarantined":
			p.Kind = Quarantined
		case p.Kind == Offered && c.Session == p.Session:
			p.Kind = Ordinary
		}
	}
}

func (acc *Account) book(c *history.Command) {
	x := &Booking{ID: c.Booking, User: c.User, Until: acc.Now + c.ForNS}
	for _, p := range acc.places {
		if p.Books == x.ID {
			x.Place = p
		}
	}
	acc.addBooking(x, c.Items)
}

func (acc *Account) addBooking(x *Booking, items []history.Item) {
	acc.made++
	x.number, x.Count, x.Used = acc.made, map[string]int{}, map[string]int{}
	before := map[string]int{}
	for _, it := range items {
		x.Count[it.Feature] = it.Count
		before[it.Feature] = acc.Promised(it.Feature)
	}
	acc.Bookings[x.ID] = x
	if acc.on.Booked != nil {
		for _, it := range items {
			acc.on.Booked(x, it.Feature, before[it.Feature])
		}
	}
}

// Charged returns how many seats of a feature are in use.
func (acc *Account) Charged(feature string) (n int) {
	for _, p := range acc.Leases {
		if p.Feature == feature {
			n += p.Count
		}
	}
	return n
}

// Kept returns how many seats of a feature are booked but not leased. Kept ignores a booking once its deadline plus the
// given margin has passed, even if no log entry has expired the booking yet.
func (acc *Account) Kept(feature string, late int64) (n int) {
	for _, x := range acc.Bookings {
		if x.Until+late > acc.Now {
			n += x.Count[feature] - x.Used[feature]
		}
	}
	return n
}

// Promised returns how many seats of a feature are in use, booked or reserved.
func (acc *Account) Promised(feature string) int {
	return acc.Charged(feature) + acc.Kept(feature, 0) + acc.Unfilled(feature)
}

// Queue returns the waiters in the order in which they must be served.
func (acc *Account) Queue() []*Place {
	return slices.SortedFunc(maps.Values(acc.places), func(a, b *Place) int {
		return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.Ticket, b.Ticket))
	})
}

// Wants returns how many seats of a feature a waiter still needs.
func (acc *Account) Wants(x *Place, feature string) (n int) {
	for _, it := range x.Items {
		if it.Feature == feature && !acc.Holds(x.Session, feature) {
			n += it.Count
		}
	}
	return n
}

func (acc *Account) Holds(session, feature string) bool {
	for _, p := range acc.Leases {
		if p.Session == session && p.Feature == feature && p.Kind != Quarantined {
			return true
		}
	}
	return false
}

// Over reports whether a queue entry has expired. An entry expires when its deadline passes or when its client stops
// sending requests.
func (acc *Account) Over(x *Place) bool {
	if x.Books != "" { // the scheduler that made the booking sends no heartbeats
		return acc.Now >= x.Until
	}
	var term int64
	for _, it := range x.Items {
		if p := acc.Pools[it.Feature]; p != nil {
			term = max(term, p.LifespanNS+p.GraceNS)
		}
	}
	return acc.Now >= min(x.Until, acc.lastSeen[x.Session]+term)
}
