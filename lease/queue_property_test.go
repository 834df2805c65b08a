package lease_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Random programs of clients that wait, take, borrow, give back and vanish, and of schedulers that
// book; every second one under changing policies. They are judged by listings and events
// (model_queue_test.go). No seat is shared, so each lease charges what it shows.

type queueProgram struct {
	rnd    *rand.Rand
	ledger *lease.Ledger
	index  uint64
	stats  map[string]int
	trace  []string
	ruled  bool // policies are applied
	last   view
	// ofJobs are the leases that were asked for with a booking.
	ofJobs map[lease.ID]bool
	// offered are leases granted while their client did not ask, and when.
	offered map[lease.ID]lease.Event
}

func newQueueProgram(seed uint64) *queueProgram {
	return &queueProgram{
		ruled: seed%2 == 1, ofJobs: map[lease.ID]bool{},
		rnd: rand.New(rand.NewPCG(seed, 7)), ledger: lease.NewLedger(), stats: map[string]int{}, offered: map[lease.ID]lease.Event{},
	}
}

var queueFeatures = []string{"cad", "mesh", "units"}

func (p *queueProgram) license() lease.License {
	var ents []lease.Entitlement
	for _, name := range queueFeatures {
		e := feature(name, 2+p.rnd.IntN(4))
		e.Profile, e.BorrowHours = lease.Profiles["ci"], 1
		e.Overdraft = 1
		ents = append(ents, e)
	}
	draft := feature("draft", 0)
	draft.Profile, draft.Uncounted, draft.Draw = lease.Profiles["ci"], true, lease.Draw{Of: "units", Cost: draftCost, Per: 1}
	return license("L-1", append(ents, draft)...)
}

func (p *queueProgram) feature() string {
	if p.rnd.IntN(8) == 0 {
		return "draft"
	}
	return queueFeatures[p.rnd.IntN(3)]
}

func (p *queueProgram) checkout() lease.Checkout {
	n := byte(1 + p.rnd.IntN(12))
	c := as(checkout(n, p.feature(), 1+p.rnd.IntN(3)), fmt.Sprint("u", n%5), fmt.Sprint("h", n%3))
	if p.rnd.IntN(3) == 0 {
		c = and(c, p.feature(), 1+p.rnd.IntN(2))
	}
	if p.rnd.IntN(4) > 0 {
		c.Wait = time.Duration(1+p.rnd.IntN(60)) * time.Second
	}
	if p.rnd.IntN(4) == 0 {
		c.Booking = fmt.Sprint("job-", p.rnd.IntN(3))
	}
	return c
}

func (p *queueProgram) next() lease.Command {
	s := session(byte(1 + p.rnd.IntN(12)))
	switch n := p.rnd.IntN(100); {
	case n < 50:
		return p.checkout()
	case n < 62:
		return lease.Renew{Session: s}
	case n < 76:
		return lease.CheckIn{Session: s, Close: p.rnd.IntN(4) == 0}
	case n < 82:
		return lease.Leave{Session: s}
	case n < 88:
		return lease.MakeBooking{ID: fmt.Sprint("job-", p.rnd.IntN(3)), For: time.Duration(1+p.rnd.IntN(40)) * time.Second,
			Items: []lease.Item{{Feature: p.feature(), Count: 1 + p.rnd.IntN(2)}}}
	case n < 91:
		return lease.CancelBooking{ID: fmt.Sprint("job-", p.rnd.IntN(3))}
	case n < 93:
		return lease.InstallLicense{Licence: p.license(), Replace: true}
	case n < 96:
		c := p.checkout()
		return lease.Borrow{Session: c.Session, Principal: c.Principal, Item: c.Items[0], For: 20 * time.Second}
	case n < 98 && p.ruled:
		policy := (&ruler{rnd: p.rnd}).newPolicy(queueFeatures)
		policy.Groups[0].Priority = p.rnd.IntN(3) - 1
		return lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion}
	}
	return lease.Tick{}
}

func (p *queueProgram) do(cmd lease.Command) error {
	p.trace = append(p.trace, fmt.Sprintf("  %T %+v", cmd, cmd))
	p.ledger.TakeEvents()
	p.index++
	r := p.ledger.Apply(p.index, cmd)
	kind := fmt.Sprintf("%T", cmd)
	if r.Refusal != nil {
		kind += " " + string(r.Refusal.Reason)
	}
	p.stats[kind]++
	events := p.ledger.TakeEvents()
	asks := heardOf(cmd)
	for id, e := range p.offered {
		if e.Session == asks {
			delete(p.offered, id)
		}
	}
	for _, e := range events {
		if e.Kind == lease.Granted && e.Session != asks {
			p.offered[e.Lease.ID] = e
		}
		p.stats[e.Kind.String()]++
		if e.Kind == lease.Ended {
			p.stats["ended "+e.Release.String()]++
		}
	}
	if err := p.ledger.Check(); err != nil {
		return err
	}
	s := queueStep{cmd: cmd, reply: r, events: events, before: p.last, after: viewOf(p.ledger), ofJobs: p.ofJobs}
	p.last = s.after
	return s.judge()
}

// heardOf is the session that a command shows to be there.
func heardOf(cmd lease.Command) lease.SessionID {
	switch c := cmd.(type) {
	case lease.Checkout:
		return c.Session.ID
	case lease.Borrow:
		return c.Session.ID
	case lease.Renew:
		return c.Session.ID
	case lease.CheckIn:
		return c.Session.ID
	case lease.Leave:
		return c.Session.ID
	}
	return lease.SessionID{}
}

func (p *queueProgram) run(steps int) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v", r)
		}
		if err != nil {
			err = fmt.Errorf("%w\nafter:\n%s", err, strings.Join(p.trace[max(0, len(p.trace)-8):], "\n"))
		}
	}()
	p.ledger.Advance(0, launch)
	p.ledger.Apply(0, lease.RotateBorrowKey{Kid: "k", Seed: [32]byte{1}})
	if err := p.do(lease.InstallLicense{Licence: p.license()}); err != nil {
		return err
	}
	for n := range steps {
		if p.rnd.IntN(2) == 0 {
			p.ledger.Advance(p.ledger.Now().Add(time.Duration(p.rnd.IntN(4000))*time.Millisecond), launch)
		}
		if err := p.do(p.next()); err != nil {
			return err
		}
		for _, cmd := range p.ledger.Due(100) {
			if err := p.do(cmd); err != nil {
				return err
			}
		}
		// Nothing lives on past its time.
		all, _ := p.ledger.Leases(lease.Filter{}, 0, 1000)
		for _, l := range all {
			if e, ok := p.offered[l.ID]; ok && e.At.Add(lease.Profiles["ci"].Lifespan) <= p.ledger.Now() {
				return fmt.Errorf("lease %d was granted from the queue a lifespan ago and nobody collected it", l.ID)
			}
			if l.Deadline.Add(lease.Profiles["ci"].Grace) <= p.ledger.Now() {
				return fmt.Errorf("lease %d lives past its time", l.ID)
			}
		}
		if n%50 == 0 { // order and all else survive a snapshot
			other, err := reloaded(p.ledger)
			if err != nil {
				return err
			}
			if a, b := fmt.Sprint(p.ledger.Queue("", "", 1000), p.ledger.ListBookings("", 1000)), fmt.Sprint(other.Queue("", "", 1000), other.ListBookings("", 1000)); a != b {
				return fmt.Errorf("a snapshot changed the queue or the bookings:\n%s\n%s", a, b)
			}
			p.ledger = other
		}
	}
	return nil
}

func TestTheQueueIsFairWhateverHappens(t *testing.T) {
	total := map[string]int{}
	for seed := range inFull[uint64](8, 2) * propertySeeds(t) {
		p := newQueueProgram(seed)
		if err := p.run(600); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for k, n := range p.stats {
			total[k] += n
		}
	}
	for _, want := range []string{
		"lease.Checkout", "lease.Checkout queued", "lease.Checkout no_seats", "queued", "dequeued", "ended dequeued", "lease.Dequeue",
		"lease.MakeBooking", "lease.MakeBooking no_seats", "lease.ExpireBooking", "lease.CancelBooking", "lease.Leave",
		"lease.Borrow", "lease.Checkout max_reached", "lease.Checkout not_included", "lease.Checkout reserved_for_others", "ended linger_over",
	} {
		if total[want] == 0 {
			t.Errorf("the programs never came to %q", want)
		}
	}
}
