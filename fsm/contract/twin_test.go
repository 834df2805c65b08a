package contract

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// Twins are two ledgers that get the same history. Each renewal keeps the version in the first, and raises it in the
// second. A renewal of all seats changes no answer, so the test needs no model.
//
// The rules allow these differences, which the twins therefore avoid or ignore:
//
//   - "The lease shows the new version and seat numbers." The twins compare neither, and request no version. The numbers
//     also decide which of a user's shared seats the next session joins, so a history ends once a user has two.
//   - "A program that reuses a lingering overdraft seat gets a paid seat instead." The seat numbers also decide which
//     leases are marked as overdraft, so a history ends once those marks differ.
//   - A seat in excess stays in its old pool, and "its user's next program may need a seat of its own". The twins
//     therefore reduce neither a license nor the overdraft that the policy allows.
//   - A seat does not move if "the new sharing rule would separate the holder's sessions". The terms never change.
type twins struct {
	*proptest.Run
	setup    setup
	ledgers  [2]*lease.Ledger
	doc      *document
	renewals int
	index    uint64
	now      lease.Time
	sessions int
	borrowed [][2]lease.Ref
	log      []string
}

const twinsDiffer = "the answers differ"

func (u setup) runTwins(r *proptest.Run) {
	t := &twins{Run: r, setup: u}
	r.DescribeWith(func() string { return strings.Join(t.log, "\n") })
	for i := range t.ledgers {
		t.ledgers[i] = lease.NewLedger()
		must(t.ledgers[i].SetLogVersion(u.logVersion))
	}
	t.pass(0)
	t.both(lease.RotateBorrowKey{Kid: "key", Public: [32]byte{1}, Seed: [32]byte{2}})
	t.purchase()
	t.applyPolicy()
	actions := []func(){t.start, t.exit, t.renew, t.borrow, t.giveBack, t.book, t.cancel, t.passMinutes}
	weights := []int{40, 24, 10, 4, 2, 4, 2, 4}
	for range r.Steps(60) {
		if t.userHasTwoSharedSeats() || !slices.Equal(overdraftIn(t.ledgers[0]), overdraftIn(t.ledgers[1])) {
			break
		}
		actions[r.Weighted(weights)]()
	}
	for _, ledger := range t.ledgers {
		must(ledger.Check())
	}
}

func (t *twins) userHasTwoSharedSeats() bool {
	if t.doc.entries[0].share.by == "none" {
		return false
	}
	seats := map[[2]string]uint32{}
	leases, _ := t.ledgers[0].Leases(lease.Filter{}, 0, 1000)
	for _, l := range leases {
		key, seat := [2]string{personOf(l.Principal.User), l.Feature}, l.Charge
		if t.doc.entries[0].kind == "suite" {
			key, seat = [2]string{personOf(l.Principal.User)}, l.Drawn.ID
		}
		if other, found := seats[key]; found && other != seat {
			return true
		}
		seats[key] = seat
	}
	return false
}

// overdraftIn returns the leases that are marked as overdraft. Each session has one lease.
func overdraftIn(ledger *lease.Ledger) (sessions []string) {
	leases, _ := ledger.Leases(lease.Filter{}, 0, 1000)
	for _, l := range leases {
		if l.Overdraft {
			sessions = append(sessions, l.Session.String())
		}
	}
	slices.Sort(sessions)
	return sessions
}

// apply gives each ledger its command, and compares the answers and the leases after them.
func (t *twins) apply(commands [2]lease.Command) (replies [2]lease.Reply) {
	t.index++
	var answers [2]string
	for i, ledger := range t.ledgers {
		replies[i] = ledger.Apply(t.index, commands[i])
		answers[i] = "ok"
		if refusal := replies[i].Refusal; refusal != nil {
			answers[i] = string(refusal.Reason)
		}
		answers[i] += " " + holdersIn(ledger)
	}
	t.logf("    %s", answers[0])
	proptest.Require(answers[0] == answers[1], twinsDiffer+":\nsame version:   %s\nhigher version: %s", answers[0], answers[1])
	return replies
}

func holdersIn(ledger *lease.Ledger) string {
	var holders []string
	leases, _ := ledger.Leases(lease.Filter{}, 0, 1000)
	for _, l := range leases {
		holders = append(holders, fmt.Sprintf("%s: %d of %s, %s;", l.Principal.User, l.Count, l.Feature, l.State))
	}
	slices.Sort(holders)
	return fmt.Sprint(holders)
}

func (t *twins) both(cmd lease.Command) [2]lease.Reply { return t.apply([2]lease.Command{cmd, cmd}) }

func (t *twins) logf(format string, args ...any) { t.log = append(t.log, fmt.Sprintf(format, args...)) }

// purchase installs separate seats, a suite or license tokens, each of which provides paint and sculpt.
func (t *twins) purchase() {
	base := entry{kind: "feature", version: firstVersion, count: t.Between(1, 4), overdraft: t.IntN(3), start: immediately, expiry: 100}
	base.terms = terms{share: proptest.Pick(t, shareRules...), borrow: true, lingerHours: t.IntN(2)}
	paint, sculpt := base, base
	paint.name = "paint"
	sculpt.name = "sculpt"
	t.doc = &document{account: account{"default", "acme"}, id: "order", entries: []entry{paint, sculpt}}
	switch t.IntN(3) {
	case 1:
		base.kind = "suite"
		base.name = "studio"
		base.components = []component{{"paint", 1}, {"sculpt", 1}}
		t.doc.entries = []entry{base}
	case 2:
		t.doc.each(func(e *entry) {
			e.count = uncounted
			e.overdraft = 0
			e.price = t.Between(1, 2)
			e.tokens = tokenFeature
		})
		base.name = tokenFeature
		base.count += 2
		t.doc.entries = append(t.doc.entries, base)
	}
	t.install()
}

func (t *twins) renew() {
	t.renewals++
	t.doc.each(func(e *entry) { e.expiry++ })
	t.install()
}

func (t *twins) install() {
	t.logf("install %s", t.doc)
	raised := t.doc.clone()
	raised.each(func(e *entry) { e.version += t.renewals })
	var commands [2]lease.Command
	for i, d := range []*document{t.doc, raised} {
		key := vendorKeys()[d.vendor]
		file, err := license.Sign([]byte(d.text()), key.private)
		must(err)
		verified, err := license.Verify(file, []string{key.public})
		must(err)
		commands[i] = lease.InstallLicense{License: verified, Replace: t.renewals > 0}
	}
	refusal := t.apply(commands)[0].Refusal
	proptest.Require(refusal == nil, "the license was refused: %v", refusal)
}

func (t *twins) applyPolicy() {
	var rules []lease.Rule
	for _, name := range []string{"paint", "sculpt", "studio", tokenFeature} {
		rules = append(rules, lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: name, Seats: t.Between(1, 2)})
	}
	for _, rule := range []lease.Rule{
		{Kind: lease.RuleReserve, Feature: "paint", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}, Seats: 1},
		{Kind: lease.RuleMax, Feature: "paint", Who: lease.Subject{Type: lease.SubjectUser, Name: "bob"}, Seats: 1},
		{Kind: lease.RuleLinger, Time: time.Hour},
	} {
		if t.OneIn(3) {
			rules = append(rules, rule)
		}
	}
	t.logf("policy %v", rules)
	refusal := t.both(lease.ApplyPolicy{Policy: lease.Policy{Rules: rules}, Expected: lease.AnyVersion})[0].Refusal
	proptest.Require(refusal == nil, "the policy was refused: %v", refusal)
}

func (t *twins) item() lease.Item {
	return lease.Item{Feature: proptest.Pick(t, "paint", "paint", "paint", "sculpt"), Count: proptest.Pick(t, 1, 1, 1, 1, 1, 2)}
}

func (t *twins) someone() lease.Principal {
	return t.setup.principal(t.sessions, proptest.Pick(t, users[:5]...), "desk")
}

func (t *twins) bookingID() string { return proptest.Pick(t, "job-1", "job-2") }

func (t *twins) start() {
	t.sessions++
	c := lease.Checkout{Session: sessionRef(t.sessions), Principal: t.someone(), Items: []lease.Item{t.item()}}
	if t.OneIn(5) {
		c.Wait = time.Hour
	}
	if t.OneIn(8) {
		c.Booking = t.bookingID()
	}
	t.logf("session %d of %s requests %d of %s, wait %v, booking %q", t.sessions, c.Principal.User, c.Items[0].Count, c.Items[0].Feature, c.Wait, c.Booking)
	t.both(c)
}

func (t *twins) exit() {
	leases, _ := t.ledgers[0].Leases(lease.Filter{}, 0, 1000)
	running := without(leases, func(l lease.Lease) bool { return l.State != lease.Active })
	if len(running) == 0 {
		return
	}
	l := proptest.Pick(t, running...)
	ref := sessionRef(0)
	ref.ID = l.Session
	t.logf("session %d of %s exits", ref.ID[7], l.Principal.User)
	t.both(lease.CheckIn{Session: ref, Close: true})
}

func (t *twins) borrow() {
	t.sessions++
	c := lease.Borrow{Session: sessionRef(t.sessions), Principal: t.someone(), Item: t.item(), For: 48 * time.Hour}
	t.logf("%s borrows %d of %s", c.Principal.User, c.Item.Count, c.Item.Feature)
	if replies := t.both(c); replies[0].Refusal == nil {
		t.borrowed = append(t.borrowed, [2]lease.Ref{replies[0].Leases[0].Ref, replies[1].Leases[0].Ref})
	}
}

func (t *twins) giveBack() {
	if len(t.borrowed) == 0 {
		return
	}
	refs := t.borrowed[0]
	t.borrowed = t.borrowed[1:]
	t.logf("the oldest borrowed seat is returned")
	t.apply([2]lease.Command{lease.ReturnEarly{Ref: refs[0]}, lease.ReturnEarly{Ref: refs[1]}})
}

func (t *twins) book() {
	c := lease.MakeBooking{ID: t.bookingID(), Items: []lease.Item{t.item()}, For: time.Hour}
	t.logf("%s books %d of %s", c.ID, c.Items[0].Count, c.Items[0].Feature)
	t.both(c)
}

func (t *twins) cancel() {
	id := t.bookingID()
	t.logf("%s is canceled", id)
	t.both(lease.CancelBooking{ID: id})
}

func (t *twins) passMinutes() {
	t.logf("25 minutes pass")
	t.pass(25 * time.Minute)
	t.both(lease.Tick{})
}

// pass lets time pass, and ends whatever expires. A history is shorter than the TTL, so no program needs a heartbeat.
func (t *twins) pass(d time.Duration) {
	t.now = t.now.Add(d)
	for _, ledger := range t.ledgers {
		ledger.Advance(t.now, lease.DateOf(day(0).time().Add(t.now.Sub(0))))
		for due := ledger.Due(100); len(due) > 0; due = ledger.Due(100) {
			for _, cmd := range due {
				t.index++
				ledger.Apply(t.index, cmd)
			}
		}
	}
}
