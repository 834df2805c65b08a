package contract

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// A change compares the warnings about a file with what installing it does. A twin ledger does not install the file, so that
// ordinary expiries are not blamed on it.
type change struct {
	*proptest.Run
	site          *site
	doc           *document
	with, without *replay
	warnings      []string
	rows          []lease.EditionChange
	affected      map[string]bool // the features whose programs or bookings the played change names
	reserved      string          // the feature of which the owner has a reserved seat
	booked        string          // the feature of which a job has a booked seat
	named         bool            // the licenses have named entries, and the policy has lists of names
}

var changeCases = []string{
	"a change", "a loss today", "a later loss", "a program is ended", "a reservation stops holding", "a booking stops holding",
	"a full renewal", "an omitted feature", "a row that changes later",
	"a user is locked out", "a row with both kinds of seats",
}

// playChange plays a purchase history, and then one more file.
func playChange(r *proptest.Run) {
	s := setup{logVersion: lease.LatestLogVersion}.newSite(r)
	h := newHistory(r, s)
	h.vendor.strict = true
	h.play(r.Between(0, 30))
	for range r.Steps(proptest.Pick(r, 0, 5, 20)) {
		h.start()
	}
	if len(s.docs) == 0 {
		return
	}
	c := &change{Run: r, site: s, with: s.replay(), without: s.replay()}
	if r.OneIn(6) {
		c.checkRenewal(h)
		return
	}
	c.named = r.OneIn(3)
	if c.named {
		c.installNamedSeats()
	}
	_, c.doc = h.nextSale()
	if c.named {
		c.doc.each(func(e *entry) { e.named = e.named && e.share == namedShare && e.overdraft == 0 })
		c.sellToNamedUsers(c.doc)
		c.doc.each(func(e *entry) {
			e.named = e.named && e.kind != "package" && e.price == 0 && e.count != uncounted && e.name != tokenFeature
		})
	}
	if !h.installable(c.doc) {
		return
	}
	c.Note("a change", true)
	c.reserveAndBook()
	x := c.doc.signed()
	view := c.with.Freeze()
	c.warnings = view.InstallWarnings(&x)
	for _, f := range view.NamedUserFindings(&x) {
		if f.Severity == lease.FindingWarning {
			c.warnings = append(c.warnings, f.Means+": "+f.Now)
		}
	}
	denials := c.denials(c.without)
	s.logf("the last file is %s\nits warnings are %s", c.doc, strings.Join(c.warnings, "\n    "))
	c.rows = view.Changes(&x)
	c.checkCalendar()
	c.affected = map[string]bool{}
	played, err := fsm.CopyLedger(view)
	must(err)
	played.TryChange(c.with.index+1, c.doc.tenant, lease.InstallLicense{License: x, Replace: true}, func(_ lease.Outcome, e *lease.Event) { c.affected[e.Feature] = true })
	c.with.mustApply(lease.InstallLicense{License: x, Replace: true})
	for _, date := range c.dates() {
		s.logf("compared on %s", date)
		c.checkPrograms(c.with.passTo(date), c.without.passTo(date))
		c.checkUsers(denials)
	}
	c.checkPromises()
}

func (d *document) signed() lease.License {
	key := vendorKeys()[d.vendor]
	file, err := license.Sign([]byte(d.text()), key.private)
	must(err)
	verified, err := license.Verify(file, []string{key.public})
	must(err)
	return verified
}

// dates returns today and the days on which the file's entries start.
func (c *change) dates() []day {
	dates := []day{c.site.today}
	for _, e := range c.doc.entries {
		dates = append(dates, max(e.start, c.site.today))
	}
	slices.Sort(dates)
	return slices.Compact(dates)
}

// after returns the installed documents after the change.
func (c *change) after() []*document { return append(without(c.site.docs, c.doc.sameLicense), c.doc) }

func (c *change) item(feature string) []lease.Item {
	return []lease.Item{{Feature: feature, Count: 1, Accept: lease.Accept{Keys: c.doc.vendor}}}
}

func (c *change) reserveAndBook() {
	c.reserved = proptest.Pick(c, features...)
	c.booked = proptest.Pick(c, features...)
	policy := c.with.Policy(c.doc.tenant)
	owner := lease.Subject{Type: lease.SubjectUser, Name: "owner"}
	policy.Rules = append(slices.Clone(policy.Rules), lease.Rule{Kind: lease.RuleReserve, Feature: c.reserved, Vendor: c.doc.vendor, Who: owner, Seats: 1})
	if c.named {
		policy.Rules = append(policy.Rules, c.lists()...)
	}
	for _, l := range []*replay{c.with, c.without} {
		l.mustApply(lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion})
		l.apply(lease.MakeBooking{Tenant: c.doc.tenant, ID: "job", Items: c.item(c.booked), For: lease.MaxBooking})
	}
	c.site.logf("%s is reserved, and %s is booked if a seat is free", c.reserved, c.booked)
}

// warned reports whether one warning matches all patterns.
func (c *change) warned(patterns ...string) bool {
	return slices.ContainsFunc(c.warnings, func(text string) bool {
		return !slices.ContainsFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(text) })
	})
}

// announced reports whether the preview shows that the users of a feature are hurt, now or later.
func (c *change) announced(feature string) bool {
	return c.affected[feature] || slices.ContainsFunc(c.productsWith(feature), c.losesSeatsOf) || c.warned("adds end-at-expiry to", feature)
}

// productsWith returns a feature, and the packages, suites and license tokens that provide it.
func (c *change) productsWith(feature string) []string {
	names := []string{feature}
	for _, d := range append(c.after(), c.site.docs...) {
		for _, e := range d.entries {
			if e.name == feature && e.tokens != "" {
				names = append(names, e.tokens)
			}
			if slices.ContainsFunc(e.components, func(x component) bool { return x.name == feature }) {
				names = append(names, e.name)
			}
		}
	}
	return names
}

// checkPrograms gets the leases that heartbeats have ended in each ledger. Which programs end is the ledger's choice.
func (c *change) checkPrograms(with, without []lease.Lease) {
	for _, l := range with {
		same := func(x lease.Lease) bool {
			return x.Feature == l.Feature && x.Tenant == l.Tenant && x.Vendor == l.Vendor
		}
		if count(with, same) <= count(without, same) || len(with) == len(without) { // the features of a suite compete for its seats
			continue
		}
		c.Note("a program is ended", true)
		proptest.Require(c.announced(l.Feature), "a program of %s was ended, but the preview does not announce it", l.Feature)
	}
}

func count[T any](list []T, selected func(T) bool) int {
	return len(list) - len(without(list, selected))
}

func editionName(feature, edition string) string {
	if edition == "" {
		return feature
	}
	return fmt.Sprintf("%s (edition %q)", feature, edition)
}

// soldOn returns the seats of the products that the warnings call by a name, according to the rules.
func (c *change) soldOn(docs []*document, date day, name string) (seats int) {
	for _, l := range sell(docs, date) {
		p := l.key.product
		own := editionName(p.name, p.edition)
		if p.suite {
			own = "the suite " + own
		}
		if p.account == c.doc.account && p.tokens == "" && own == name {
			seats = min(seats+l.seats, uncounted)
		}
	}
	return seats
}

// checkPromises lets strangers take every seat that they can get. The owner of the reservation and the job then ask for theirs.
func (c *change) checkPromises() {
	var owner, job [2]bool
	for i, l := range []*replay{c.with, c.without} {
		for _, feature := range append([]string{tokenFeature}, features...) {
			for n := 0; n < 30 && l.starts(c.doc.tenant, fmt.Sprint("stranger-", l.index), c.item(feature), ""); n++ {
			}
		}
		owner[i] = l.starts(c.doc.tenant, "owner", c.item(c.reserved), "")
		job[i] = l.starts(c.doc.tenant, "job", c.item(c.booked), "job")
	}
	if owner[1] && !owner[0] && c.without.protects(c.doc, c.reserved) {
		c.Note("a reservation stops holding", true)
		proptest.Require(c.warned("is reserved for user owner") || c.announced(c.reserved), "the reservation stopped holding without a warning")
	}
	if job[1] && !job[0] {
		c.Note("a booking stops holding", true)
		proptest.Require(c.announced(c.booked), "the booking stopped holding without a warning")
	}
}

// checkRenewal renews a customer's only license as the vendor guide says, and then again without one of its entries.
func (c *change) checkRenewal(h *history) {
	old := h.vendor.purchase(account{"renewing", "acme"})
	h.vendor.finish(old)
	expiry := old.entries[0].expiry
	if expiry == never || old.entries[0].start > c.site.today {
		return
	}
	x := old.signed()
	c.with.mustApply(lease.InstallLicense{License: x})
	if len(c.with.Freeze().InstallWarnings(&x)) > 0 {
		return // the license has a mistake of its own, which its renewal would repeat
	}
	c.doc = old.clone()
	c.doc.issued = c.site.today
	newID := c.OneIn(2)
	versions := c.IntN(2)
	c.doc.each(func(e *entry) {
		e.expiry += 365
		e.version += versions
		if newID {
			e.start = expiry + 1
		}
	})
	if newID {
		c.doc.id += "-renewal"
	}
	x = c.doc.signed()
	c.warnings = c.with.Freeze().InstallWarnings(&x)
	c.site.logf("%s\nis renewed as %s", old, c.doc)
	c.Note("a full renewal", true)
	proptest.Require(len(c.warnings) == 0, "a full renewal has the warnings %q", c.warnings)

	last := old.entries[len(old.entries)-1]
	sameName := func(e entry) bool { return e.name == last.name }
	if len(old.entries) < 2 || !newID || last.kind == "package" || count(old.entries, sameName) > 1 {
		return
	}
	c.doc.entries = c.doc.entries[:len(old.entries)-1]
	x = c.doc.signed()
	c.warnings = c.with.Freeze().InstallWarnings(&x)
	if c.soldOn([]*document{c.doc}, expiry+1, editionName(last.name, last.edition)) == 0 {
		c.Note("an omitted feature", true)
		proptest.Require(c.warned(`does not renew`, last.name), "a renewal without %s has the warnings %q", last.name, c.warnings)
	}
}
