package contract

import (
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
)

var users = []string{"ann", "bob", "cy", "dee", "eve", "fay", "gus", "hal"}

// events lists what the histories must contain, in addition to the sales.
var events = []string{
	"a purchase", "a package", "a removal", "a late renewal", "a renewal in advance", "a superseded entry",
	"a second vendor", "a second tenant", "grace seats", "partly renewed grace seats", "a pool with too few seats",
	"a suite seat", "a seat for license tokens", "several seats", "a named edition", "a shared or reused seat",
	"a second feature in one session", "a lingering seat", "a borrowed seat", "a returned seat", "overdraft", "a denial",
	"a seat that moves within its product", "a seat that is traded in", "a program of a traded edition",
	"a lease that end-at-expiry ends", "a lingering seat in excess",
}

// A history is a random sequence of what vendors, users and the calendar do to a site.
type history struct {
	*proptest.Run
	site     *site
	vendor   *vendor
	accounts []account
	sessions int
}

func newHistory(r *proptest.Run, s *site) *history {
	h := &history{Run: r, site: s, accounts: []account{{"default", "acme"}}}
	h.vendor = &vendor{Run: r, note: s.note, editions: []string{""}, tokenTerms: map[int]terms{}, components: map[string][]component{}}
	if r.OneIn(3) {
		h.vendor.editions = []string{"standard", "premium", "standard", ""}
	}
	if r.OneIn(5) {
		h.accounts = append(h.accounts, proptest.Pick(r, account{"default", "zeta"}, account{"lab", "acme"}))
	}
	return h
}

func (h *history) play(steps int) {
	r, s := h.Run, h.site
	for range r.Steps(2) {
		h.purchase()
	}
	for range r.Steps(1) {
		h.applyPolicy()
	}
	actions := []func(){h.start, h.exit, h.sell, h.passDays, h.purchase, h.borrow, h.addFeature, h.remove, h.applyPolicy, s.passHours}
	weights := []int{46, 14, 13, 11, 3, 5, 4, 1, 1, 2}
	for range r.Steps(steps) {
		if !s.gaveUp() {
			actions[r.Weighted(weights)]()
		}
	}
	h.restartAll()
	s.verify()
}

func (h *history) purchase() {
	d := h.vendor.purchase(proptest.Pick(h, h.accounts...))
	h.site.note("a second vendor", d.vendor != h.accounts[0].vendor)
	h.site.note("a second tenant", d.tenant != h.accounts[0].tenant)
	h.site.note("a package", d.entries[0].kind == "package")
	h.install("a purchase", d)
}

func (h *history) sell() {
	if len(h.site.docs) == 0 {
		h.purchase()
		return
	}
	h.install(h.nextSale())
}

// nextSale returns a random change of an installed license.
func (h *history) nextSale() (event string, d *document) {
	d = proptest.Pick(h, h.site.docs...).clone()
	d.issued = h.site.today
	s := proptest.Pick(h, sales...)
	s.edit(h.vendor, d)
	return s.name, d
}

// installable completes a file, and reports false if a server would refuse it before it reaches the ledger.
func (h *history) installable(d *document) bool {
	h.vendor.finish(d)
	usable := func(e entry) bool { return e.expiry+e.grace >= h.site.today }
	invalid := func(e entry) bool { return e.start > e.expiry }
	return slices.ContainsFunc(d.entries, usable) && !slices.ContainsFunc(d.entries, invalid)
}

func (h *history) install(event string, d *document) {
	if h.installable(d) {
		h.site.note(event, true)
		h.site.install(event, d)
	}
}

func (h *history) remove() {
	if d := proptest.Pick(h, h.site.docs...); d != nil {
		h.site.note("a removal", true)
		h.site.remove(d)
	}
}

func (h *history) applyPolicy() {
	h.site.applyPolicy(proptest.Pick(h, h.accounts...).tenant, proptest.Pick(h, 0, 1, 2, 2), h.OneIn(6))
}

// passDays moves to the next day on which the seats sold can change, to the day before it, or just a few days on.
func (h *history) passDays() {
	today := h.site.today
	next := today + 40
	for _, d := range h.site.docs {
		for _, e := range d.entries {
			for _, change := range []day{e.start, e.expiry + 1, e.expiry + e.grace + 1} {
				if change > today {
					next = min(next, change)
				}
			}
		}
	}
	h.vendor.today = proptest.Pick(h, today+1, next, next, max(today+1, next-1), min(today+3, next))
	h.site.passTo(h.vendor.today)
}

// request returns a request of a new session, mostly for something that a document names.
func (h *history) request() request {
	h.sessions++
	q := request{session: h.sessions, tenant: h.accounts[0].tenant, user: proptest.Pick(h, users...), host: "desk", seats: 1}
	q.feature = proptest.Pick(h, features...)
	if h.OneIn(8) {
		q.host = otherDesk
	}
	if h.OneIn(8) {
		q.seats = h.Between(2, 3)
	}
	l := proptest.Pick(h, h.site.lines...)
	if l == nil || l.entry.name == tokenFeature {
		return q
	}
	q.tenant = l.doc.tenant
	q.feature = proptest.Pick(h, strings.Fields(l.key.features)...)
	q.version = proptest.Pick(h, 0, firstVersion, l.key.version, l.key.version)
	q.edition = proptest.Pick(h, "", l.entry.edition)
	q.vendor = proptest.Pick(h, "", "", l.doc.vendor)
	return q
}

// pick returns a random program in one of the states, or nil.
func (h *history) pick(states ...string) *program {
	others := func(p *program) bool { return !slices.Contains(states, p.listed.state) }
	return proptest.Pick(h, without(h.site.programs, others)...)
}

func (h *history) start() {
	q := h.request()
	if p := h.pick("active", "lingering"); h.OneIn(4) && p != nil && p.tenant == q.tenant {
		q.user = p.user
		q.host = p.host
		q.feature = proptest.Pick(h, p.feature, p.feature, q.feature)
	}
	h.site.ask(q)
}

func (h *history) addFeature() {
	p := h.pick("active")
	if p == nil {
		return
	}
	q := p.request
	q.feature = proptest.Pick(h, features...)
	held := func(other *program) bool { return other.session == q.session && other.feature == q.feature }
	if !slices.ContainsFunc(h.site.programs, held) {
		h.site.note("a second feature in one session", true)
		h.site.ask(q)
	}
}

func (h *history) borrow() {
	q := h.request()
	q.borrow = true
	h.site.ask(q)
}

func (h *history) exit() {
	if p := h.pick("active", "borrowed"); p != nil {
		h.site.note("a returned seat", p.borrow)
		h.site.release(p)
		h.site.note("a lingering seat", h.site.program(p.listed.id) != nil)
	}
}
