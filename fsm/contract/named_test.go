package contract

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A namedHistory is a random sequence of licenses for named users, policies and requests. It checks the section "Named
// users" of RULES.md and counting.md, and leaves the counting of seats to the other histories.
type namedHistory struct {
	*proptest.Run
	contract
	site     *site
	accounts []account
	policies map[string]lease.Policy
	sessions int
	onePool  bool // the vendor changes only counts and dates
}

var (
	namedPeople = []string{"ann", "bob", "cy", "dee", "eve", "fay", "ANN"}
	namedShare  = shareRule{by: "user", max: 2}
)

func playNamedHistory(r *proptest.Run) {
	s := &site{ledger: lease.NewLedger(), wall: day(0).time()}
	r.DescribeWith(func() string { return strings.Join(s.log, "\n") })
	s.ledger.Advance(s.now, lease.DateOf(s.wall))
	s.mustApply(lease.RotateBorrowKey{Kid: "key", Public: [32]byte{1}, Seed: [32]byte{2}})
	h := &namedHistory{Run: r, site: s, accounts: []account{{"default", "acme"}}, policies: map[string]lease.Policy{}, onePool: r.OneIn(2)}
	if r.OneIn(4) {
		h.accounts = append(h.accounts, proptest.Pick(r, account{"default", "zeta"}, account{"lab", "acme"}))
	}
	actions := []func(){h.start, h.exit, h.sell, h.applyPolicy, h.passDays, h.book}
	for range r.Steps(2) {
		h.sell()
	}
	for range r.Steps(80) {
		actions[r.Weighted([]int{50, 20, 7, 10, 5, 3})]()
		s.verify()
	}
}

func (h *namedHistory) newEntry() entry {
	e := entry{kind: "feature", name: "cad", version: firstVersion, count: h.Between(1, 4), start: immediately, expiry: never}
	e.terms = terms{share: namedShare, named: true, borrow: true, lingerHours: 1}
	if h.OneIn(3) {
		e.kind = "suite"
		e.name = "studio"
		e.components = []component{{"paint", 1}, {"sculpt", 1}}
	}
	if h.OneIn(2) {
		e.expiry = h.today + day(h.Between(1, 9))
		e.grace = day(h.IntN(3))
	}
	if h.OneIn(5) {
		e.start = min(h.today+day(h.Between(1, 3)), e.expiry)
	}
	if h.OneIn(6) {
		e.supersedes = []string{e.name}
	}
	if !h.onePool {
		e.version += h.IntN(2)
		e.edition = proptest.Pick(h, "", "", "", "premium")
		e.named = !h.OneIn(4)
		e.lingerHours = h.IntN(2)
		e.endAtExpiry = h.OneIn(4)
	}
	return e
}

// sell installs or replaces a license, and compares the ledger's announcements with the places afterward.
func (h *namedHistory) sell() {
	d := &document{account: proptest.Pick(h, h.accounts...), id: proptest.Pick(h, "a", "b", "c"), issued: h.today, entries: []entry{h.newEntry()}}
	d.id += "-" + d.tenant
	h.site.logf("install %s", d)
	verified := d.signed()
	announced := h.site.ledger.Freeze().NamedUserFindings(&verified)
	h.site.mustApply(lease.InstallLicense{License: verified, Replace: slices.ContainsFunc(h.docs, d.sameLicense)})
	h.update(append(without(h.docs, d.sameLicense), d), h.today)
	for _, p := range h.namedProducts(d.tenant) {
		if p.name == d.entries[0].name {
			h.requireFinding("license apply", announced, p)
		}
	}
}

func (h *namedHistory) applyPolicy() {
	p := lease.Policy{Tenant: proptest.Pick(h, h.accounts...).tenant, FoldCase: h.OneIn(4), Groups: []lease.PolicyGroup{{Name: "team"}}}
	for range h.IntN(5) {
		p.Groups[0].Members = append(p.Groups[0].Members, proptest.Pick(h, append(namedPeople, "d*")...))
	}
	for range h.IntN(8) {
		r := lease.Rule{Kind: lease.RuleInclude, Who: lease.Subject{Type: lease.SubjectUser, Name: proptest.Pick(h, append(namedPeople, "*")...)}}
		r.Feature = proptest.Pick(h, "cad", "cad", "cad", "studio", "studio", "", fmt.Sprintf("cad:VERSION=%d.0", firstVersion))
		r.Vendor = proptest.Pick(h, "", "", "", "acme")
		switch h.IntN(12) {
		case 0, 1, 2, 3:
			r.Who = lease.Subject{Type: lease.SubjectGroup, Name: "team"}
		case 4:
			r.Who = lease.Subject{Type: lease.SubjectHost, Name: "desk"}
		case 5:
			r.Kind = lease.RuleExclude
		case 6:
			r = lease.Rule{Kind: lease.RuleReserve, Feature: proptest.Pick(h, "cad", "studio"), Who: r.Who, Seats: 1}
		}
		p.Rules = append(p.Rules, r)
	}
	h.site.logf("policy: %+v", p)
	findings := h.site.ledger.Freeze().ExplainPolicy(p)
	h.site.mustApply(lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion})
	h.policies[p.Tenant] = p
	for _, product := range h.namedProducts(p.Tenant) {
		h.requireFinding("policy check", findings, product)
	}
}

// namedProducts returns the products of a tenant that have places today.
func (h *namedHistory) namedProducts(tenant string) (list []product) {
	for _, p := range h.pools {
		if p.named && p.seats > 0 && p.product.tenant == tenant && !slices.Contains(list, p.product) {
			list = append(list, p.product)
		}
	}
	return list
}

// selects reports whether a rule names a pool's product, and its vendor and version if it has any.
func selects(r lease.Rule, p *pool) bool {
	name, version, _ := strings.Cut(r.Feature, ":VERSION=")
	return name == p.product.name && (version == "" || year(version) == p.version) && (r.Vendor == "" || r.Vendor == p.product.vendor)
}

// listOf returns the list of a product, and its number of places.
func (h *namedHistory) listOf(of product) (names []string, places int) {
	pools := without(h.poolsOf(of), func(p *pool) bool { return !p.named || p.seats == 0 })
	for _, p := range pools {
		places += p.seats
	}
	policy := h.policies[of.tenant]
	for _, r := range policy.Rules {
		if r.Kind != lease.RuleInclude || !slices.ContainsFunc(pools, func(p *pool) bool { return selects(r, p) }) {
			continue
		}
		people := map[lease.SubjectType][]string{lease.SubjectUser: {r.Who.Name}, lease.SubjectGroup: policy.Groups[0].Members}[r.Who.Type]
		for _, name := range people {
			if !strings.Contains(name, "*") && !slices.ContainsFunc(names, func(x string) bool { return sameUser(x, name) }) {
				names = append(names, name)
			}
		}
	}
	return names, places
}

func (h *namedHistory) hasPlace(of product, user string) bool {
	names, places := h.listOf(of)
	return slices.ContainsFunc(names[:min(places, len(names))], func(x string) bool { return sameUser(x, user) })
}

// requireFinding checks that a finding names the users who have a place, and the number of free places.
func (h *namedHistory) requireFinding(command string, findings []lease.Finding, of product) {
	names, places := h.listOf(of)
	placed := names[:min(places, len(names))]
	want := fmt.Sprintf("%d named (%s), %d free", len(placed), strings.Join(placed, ", "), places-len(placed))
	if len(names) == 0 {
		want = "no users are named"
	}
	found := slices.ContainsFunc(findings, func(f lease.Finding) bool {
		about := strings.HasPrefix(f.Means, of.name) && strings.Contains(f.Means, fmt.Sprintf("is licensed for %d named user", places))
		warns := f.Severity == lease.FindingWarning
		return about && strings.HasPrefix(strings.ToLower(f.Now), strings.ToLower(want)) && warns == (len(names) == 0 || len(names) > places)
	})
	proptest.Require(found, "%s does not say %q of %s: %+v", command, want, of, findings)
}

func productOfLease(l lease.Lease) product {
	row := listingOf(l)
	p := product{account: account{l.Tenant, l.Vendor}, name: l.Feature, edition: row.edition}
	if row.payer != "" {
		p.name = row.payer
		p.suite = true
	}
	return p
}

// holdersOf returns the user of each seat of a product that is in use.
func (h *namedHistory) holdersOf(of product) (users []string) {
	seen := map[[2]uint64]bool{}
	leases, _ := h.site.ledger.Leases(lease.Filter{Tenant: of.tenant}, 0, 1000)
	for _, l := range leases {
		seat := [2]uint64{uint64(l.Charge)}
		if l.Drawn != nil {
			seat = [2]uint64{0, uint64(l.Drawn.ID)}
		}
		if productOfLease(l) == of && !seen[seat] {
			seen[seat] = true
			users = append(users, l.Principal.User)
		}
	}
	return users
}

func (h *namedHistory) start() {
	h.sessions++
	of := proptest.Pick(h, h.accounts...)
	who := lease.Principal{User: proptest.Pick(h, append(namedPeople, "Bob@"+domain, domain+`\cy`)...), Host: proptest.Pick(h, "desk", "DESK", "laptop")}
	item := lease.Item{Feature: proptest.Pick(h, "cad", "cad", "paint", "sculpt"), Count: 1 + h.Weighted([]int{15, 1}), Accept: lease.Accept{Keys: of.vendor}}
	var cmd lease.Command = lease.Checkout{Tenant: of.tenant, Session: sessionRef(h.sessions), Principal: who, Items: []lease.Item{item}}
	borrows := h.OneIn(12)
	if borrows {
		cmd = lease.Borrow{Tenant: of.tenant, Session: sessionRef(h.sessions), Principal: who, Item: item, For: 24 * time.Hour}
	}
	wanted := product{account: of, name: "cad"}
	if item.Feature != "cad" {
		wanted = product{account: of, name: "studio", suite: true}
	}
	before := h.holdersOf(wanted)
	reply := h.site.apply(cmd)
	h.site.logf("%T of %d %s of %v by %s@%s: %v", cmd, item.Count, item.Feature, of, who.User, who.Host, reply.Refusal)
	if reply.Refusal == nil {
		h.checkGrant(reply.Leases[0], who.User, before)
		return
	}
	if h.onePool && !borrows && item.Count == 1 {
		h.checkDenial(wanted, who.User, reply.Refusal)
	}
}

// checkGrant checks a new lease. The last argument lists the earlier holders, if the product has only one pool.
func (h *namedHistory) checkGrant(l lease.Lease, user string, before []string) {
	of := productOfLease(l)
	named := slices.ContainsFunc(h.poolsOf(of), func(p *pool) bool { return p.named && p.leaseGrace() == l.Grace })
	h.Note("a grant from a named pool", named)
	if !named {
		return
	}
	proptest.Require(h.hasPlace(of, user), "%s got a named seat of %s without a place", user, of)
	proptest.Require(l.Count == 1, "%s got %d named seats of %s", user, l.Count, of)
	own := func(holders []string) int {
		return len(without(holders, func(x string) bool { return !sameUser(x, user) }))
	}
	now := own(h.holdersOf(of))
	proptest.Require(!h.onePool || now <= max(1, own(before)), "%s has taken seat number %d of %s", user, now, of)
}

// checkDenial checks a denial by a product that has only one pool.
func (h *namedHistory) checkDenial(of product, user string, refusal *lease.Refusal) {
	_, places := h.listOf(of)
	if places == 0 {
		return
	}
	if !h.hasPlace(of, user) {
		proptest.Require(refusal.Reason == lease.NotIncluded || refusal.Reason == lease.Excluded, "%s has no place in %s, but the reason is %s", user, of, refusal.Reason)
		return
	}
	// Other rules still restrict a named user. A rule for all features also limits the components of a suite.
	restricts := func(r lease.Rule) bool {
		return r.Kind == lease.RuleExclude && refusal.Reason == lease.Excluded || r.Feature == "" && of.suite && refusal.Reason == lease.NotIncluded
	}
	if slices.ContainsFunc(h.policies[of.tenant].Rules, restricts) {
		return
	}
	holders := h.holdersOf(of)
	own := without(h.leases(), func(l lease.Lease) bool {
		return productOfLease(l) != of || !sameUser(l.Principal.User, user) || l.State == lease.Lingering
	})
	sessionLimit := len(own) >= namedShare.max
	placed := 0
	for i, holder := range holders {
		if h.hasPlace(of, holder) && !slices.ContainsFunc(holders[:i], func(x string) bool { return sameUser(x, holder) }) {
			placed++
		}
	}
	takenByOthers := placed < len(holders) && len(holders) >= places
	h.Note("a denial of a user with a place", true)
	proptest.Require(sessionLimit || takenByOthers, "%s has a place in %s, whose seats %v hold, but was denied: %v", user, of, holders, refusal)
}

func (h *namedHistory) leases() []lease.Lease {
	leases, _ := h.site.ledger.Leases(lease.Filter{}, 0, 1000)
	return leases
}

func (h *namedHistory) exit() {
	running := without(h.leases(), func(l lease.Lease) bool { return l.State != lease.Active })
	if len(running) == 0 {
		return
	}
	l := proptest.Pick(h, running...)
	h.site.logf("%s checks in %s", l.Principal.User, l.Feature)
	h.site.mustApply(lease.CheckIn{Session: lease.SessionRef{ID: l.Session, Digest: sessionRef(0).Digest}, Refs: []lease.Ref{l.Ref}})
}

// book checks that a booking gets no named seat.
func (h *namedHistory) book() {
	h.sessions++
	of := proptest.Pick(h, h.accounts...)
	item := lease.Item{Feature: "cad", Count: 1, Accept: lease.Accept{Keys: of.vendor}}
	reply := h.site.apply(lease.MakeBooking{Tenant: of.tenant, ID: fmt.Sprint("job-", h.sessions), Items: []lease.Item{item}, For: time.Hour})
	h.site.logf("a booking of cad of %v: %v", of, reply.Refusal)
	floating := slices.ContainsFunc(h.pools, func(p *pool) bool {
		return p.product.account == of && p.product.name == "cad" && !p.named && p.seats > 0
	})
	h.Note("a booking of a floating seat", reply.Refusal == nil)
	proptest.Require(reply.Refusal != nil || floating, "a named seat was booked")
}

func (h *namedHistory) passDays() {
	s := h.site
	today := h.today + day(h.Between(1, 3))
	s.logf("the date becomes %s", today)
	s.now = s.now.Add(10 * time.Hour) // less than a TTL, and more than the linger time
	s.wall = today.time()
	s.ledger.Advance(s.now, lease.DateOf(s.wall))
	s.mustApply(lease.Tick{Agreed: lease.DateOf(s.wall)})
	for _, l := range h.leases() {
		s.apply(lease.Renew{Session: lease.SessionRef{ID: l.Session, Digest: sessionRef(0).Digest}})
	}
	for due := s.ledger.Due(100); len(due) > 0; due = s.ledger.Due(100) {
		for _, cmd := range due {
			s.apply(cmd)
		}
	}
	h.update(h.docs, today)
}
