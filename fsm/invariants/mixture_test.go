package invariants

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var mixtureCases = []string{
	"shared seat", "lingering seat reused", "restore with bookings", "restore with borrowed seats", "restore forgets a lease",
	"Checkout", "Borrow", "RenewBorrow", "ReturnEarly", "RevokeBorrow", "Kill", "CheckIn", "Renew", "Leave", "CancelWaiter",
	"MakeBooking", "HoldBooking", "CancelBooking", "RemoveLicense", "replayed", "partial checkout", "served from the queue",
}

// mixture combines all rules and all forms of requests in two tenants. It predicts no response, and
// relies on the invariants that the account checks after each command.
func mixture(r *run) {
	c := r.newCluster()
	runSites(c, newDice(r.Uint64()), true, newSite(c, tenant, 0, r.Uint64()), newSite(c, "lab", 1, r.Uint64()))
}

// runSites lets the sites take turns, with backups, restores and restarts in between. With lateExpiry,
// the leader sometimes falls behind, so that requests find leases that have run out.
func runSites(c *cluster, d dice, lateExpiry bool, sites ...*site) {
	saved := c.backup()
	for range 200 {
		switch x := d.IntN(100); {
		case x < 3:
			saved = c.backup()
		case x < 4:
			c.restore(saved)
			c.advance(d.seconds(0, 150))
		case x < 6:
			c.restart()
		case x < 12 && lateExpiry:
			c.now = c.now.Add(d.seconds(1, 30))
		case x < 25:
			c.advance(d.seconds(1, 15))
		}
		for _, s := range sites {
			s.act()
		}
	}
}

// A site generates the commands of one tenant. It has its own dice, so that its commands do not
// depend on other sites.
type site struct {
	dice
	c       *cluster
	tenant  string
	clients []client
	seq     map[int]uint64
	// lines has the lease times and terms of each feature, which stay the same in all its licenses.
	lines   map[string]lease.Entitlement
	sent    []lease.Command
	handles []lease.Handle
	acting  bool
}

var siteFeatures = []string{"cad", "cad", "cad", "mesh", "units", "render", "render", "draft", "paint", "post"}

func newSite(c *cluster, tenant string, number int, seed uint64) *site {
	s := &site{dice: newDice(seed), c: c, tenant: tenant, seq: map[int]uint64{}, lines: map[string]lease.Entitlement{}}
	for n := range 12 {
		s.clients = append(s.clients, client{100*number + n, tenant, s.person()})
	}
	for _, feature := range []string{"cad", "office", "units", "render", "draft", "studio"} {
		line := seats(feature, 0)
		line.Profile = lease.Profile{Lifespan: s.seconds(30, 60), Grace: s.seconds(0, 20)}
		line.Share = pick(s, lease.ShareRule{}, sharedBy(s.between(2, 3)))
		line.LingerMin, line.MinCheckout = pick(s, 0, 0, s.seconds(5, 30)), pick(s, 0, 0, s.seconds(5, 30))
		if c.run.version >= 5 {
			line.MaxLeaseTime, line.NoBorrowReclaim = pick(s, 0, 90*time.Second), s.oneIn(3)
		}
		s.lines[feature] = line
	}
	for _, id := range []string{"acme-1", "acme-2", "beta-1"} {
		c.must(s.license(id))
	}
	c.must(s.policy())
	return s
}

func (s *site) license(id string) lease.Command {
	line := func(feature string, count int) lease.Entitlement {
		e := s.lines[feature]
		e.Count, e.Overdraft, e.Version = s.between(1, count), s.IntN(2), pick(s, "1", "1", "2")
		switch s.IntN(10) {
		case 0, 1:
			e.Expiry, e.GraceDays = dateAt(s.c.now.Add(s.seconds(20, 300))), s.IntN(2)
		case 2:
			e.Start = dateAt(s.c.now.Add(s.seconds(1, 60)))
		}
		return e
	}
	switch id {
	case "acme-1":
		studio := line("studio", 3)
		studio.Package = lease.Package{Suite: true, Components: []lease.Component{{Feature: "paint", Count: 1}, {Feature: "post", Count: 1}}}
		return install(s.tenant, "acme", id, line("cad", 4), line("units", 8), pricedInTokens(line("render", 1), 2), studio)
	case "acme-2":
		office := line("office", 2)
		office.Package.Components = []lease.Component{{Feature: "mesh", Count: 2}}
		return install(s.tenant, "acme", id, line("cad", 2), line("units", 4), pricedInTokens(line("draft", 1), 1), office)
	}
	return install(s.tenant, "beta", id, line("cad", 2), line("units", 3))
}

func (s *site) policy() lease.Command {
	rules := slices.Concat(s.limits("cad"), s.limits(pick(s, "units", "studio", "render", "mesh")))
	for range s.IntN(4) {
		feature := pick(s, siteFeatures...)
		rules = append(rules, pick(s,
			lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: pick(s, "cad", "units", "studio"), Seats: 1},
			lease.Rule{Kind: lease.RuleLinger, Feature: feature, Time: s.seconds(1, 30)},
			lease.Rule{Kind: lease.RuleProfile, Feature: feature, Time: s.seconds(20, 120), Grace: s.seconds(0, 30)},
			lease.Rule{Kind: lease.RuleBorrowLow, Feature: feature, Seats: 1},
			lease.Rule{Kind: lease.RuleExclude, Feature: feature, Who: s.subject()}))
	}
	return policy(s.tenant, rules...)
}

func (s *site) act() {
	cmd := s.command()
	if len(s.sent) > 0 && s.oneIn(12) { // a repeated request, often a late one
		cmd = s.sent[max(0, len(s.sent)-pick(s, 1, 1, 3, 20))]
	}
	s.sent, s.acting = append(s.sent, cmd), true
	x := s.c.do(cmd)
	s.acting = false
	if x.Place != nil {
		s.handles = append(s.handles, x.Place.Handle)
	}
	if x.reason() == lease.SessionUnknown { // the client starts again with a new series of numbers
		if request, ok := cmd.(lease.Checkout); ok {
			delete(s.seq, clientNumber(request.Session.ID))
		}
	}
	r := s.c.run
	r.note(fmt.Sprintf("%T", cmd)[len("lease."):], x.ok())
	r.note("replayed", x.Replayed)
	r.note("partial checkout", x.ok() && len(x.Refused) > 0)
	r.note("served from the queue", slices.ContainsFunc(x.events, func(e lease.Event) bool { return e.Kind == lease.Dequeued && e.Reason == "" }))
}

func (s *site) items() []lease.Item {
	items := []lease.Item{{Feature: pick(s, siteFeatures...), Version: pick(s, "", "", "", "1", "2"), Count: pick(s, 1, 1, 1, 2, 3)}}
	if second := pick(s, siteFeatures...); s.oneIn(4) && second != items[0].Feature {
		items = append(items, lease.Item{Feature: second, Count: 1})
	}
	return items
}

// session returns a numbered or an unnumbered reference.
func (s *site) session(c client) lease.SessionRef {
	ref := c.session()
	if s.oneIn(2) {
		s.seq[c.number]++
		ref.Seq = s.seq[c.number]
	} else if s.oneIn(2) {
		ref.Incarnation = 0
	}
	return ref
}

func (s *site) command() lease.Command {
	c := pick(s, s.clients...)
	h := pick(s, s.c.where(func(h *holding) bool { return h.tenant == s.tenant })...)
	lent := pick(s, s.c.where(func(h *holding) bool { return h.tenant == s.tenant && h.borrowedUntil != 0 })...)
	switch x := s.IntN(100); {
	case x < 8:
		request := c.borrow(s.items()[0], s.seconds(5, 200))
		request.Session = s.session(c)
		return request
	case x < 14 && lent != nil:
		return pick[lease.Command](s, lease.RenewBorrow{Ref: lent.Ref, For: s.seconds(5, 200)}, lease.ReturnEarly{Ref: lent.Ref},
			lease.RevokeBorrow{Tenant: s.tenant, ID: lent.ID, AtOnce: s.oneIn(2)})
	case x < 28 && h != nil:
		refs := pick(s, nil, []lease.Ref{h.Ref}, []lease.Ref{{ID: h.ID}})
		return lease.CheckIn{Session: s.session(client{number: h.client}), Refs: refs, Close: s.oneIn(8)}
	case x < 32 && h != nil:
		return lease.Kill{Refs: []lease.Ref{pick(s, h.Ref, lease.Ref{ID: h.ID})}}
	case x < 42:
		return c.renew()
	case x < 44:
		if len(s.handles) > 0 && s.c.run.version >= 5 && s.oneIn(2) {
			return lease.CancelWaiter{Tenant: s.tenant, Handle: s.handles[len(s.handles)-1]}
		}
		return lease.Leave{Session: c.session()}
	case x < 54:
		return s.booking(pick(s, s.clients[:4]...))
	case x < 57:
		return s.license(pick(s, "acme-1", "acme-2", "beta-1"))
	case x < 58:
		return lease.RemoveLicense{Tenant: s.tenant, ID: pick(s, "acme-2", "beta-1")}
	case x < 60:
		return s.policy()
	}
	request := c.checkout(s.items()...)
	request.Session = s.session(c)
	switch s.IntN(6) {
	case 0, 1, 2:
		request.Wait = s.seconds(5, 90)
	case 3:
		request.Partial = true
	case 4:
		request.Tentative = true
	}
	if s.oneIn(4) {
		request.Booking = s.clients[(c.number%100)%4].job()
	}
	return request
}

func (s *site) booking(owner client) lease.Command {
	request := owner.book(s.items()...)
	request.For, request.Only = s.seconds(20, 300), pick(s, owner.who, lease.Principal{User: owner.who.User}, lease.Principal{}, lease.Principal{})
	if s.oneIn(3) {
		request.Job = lease.Job{Identity: owner.who, Label: "job"}
	}
	switch s.IntN(6) {
	case 0:
		return owner.cancel()
	case 1:
		request.Items = nil
		return lease.HoldBooking{MakeBooking: request, Wait: pick(s, 0, time.Minute)}
	case 2, 3:
		return lease.HoldBooking{MakeBooking: request, Wait: pick(s, 0, time.Minute, time.Minute), Shrink: pick(s, false, false, true)}
	}
	return request
}
