package contract

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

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
	reserved      string // the feature of which the owner has a reserved seat
	booked        string // the feature of which a job has a booked seat
	named         bool   // the licenses have named entries, and the policy has lists of names
}

var changeCases = []string{
	"a change", "a feature loses all seats", "a program is ended", "a reservation stops holding", "a booking stops holding",
	"a stated reduction", "a stated addition", "a stated loss of all seats", "a full renewal", "an omitted feature", "a row that changes later",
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
	rows := view.Changes(&x)
	c.with.mustApply(lease.InstallLicense{License: x, Replace: true})
	for _, date := range c.dates() {
		s.logf("compared on %s", date)
		c.checkPrograms(c.with.passTo(date), c.without.passTo(date))
		c.checkFeatures()
		c.checkUsers(denials)
		c.checkStatements(date)
	}
	c.checkPromises()
	c.checkRows(rows)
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

// checkPrograms gets the leases that heartbeats have ended in each ledger. Which programs end is the ledger's choice.
func (c *change) checkPrograms(with, without []lease.Lease) {
	for _, l := range with {
		same := func(x lease.Lease) bool {
			return x.Feature == l.Feature && x.Tenant == l.Tenant && x.Vendor == l.Vendor
		}
		if count(with, same) <= count(without, same) {
			continue
		}
		c.Note("a program is ended", true)
		proptest.Require(c.warned("end at their next heartbeat", l.Feature+`|\d+ more`), "a program of %s was ended without a warning", l.Feature)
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

// startable returns the editions of the file's vendor that have any seat.
func (c *change) startable(l *replay) map[string]bool {
	names := map[string]bool{}
	for _, p := range l.Pools(c.doc.tenant) {
		if p.Vendor == c.doc.vendor && !p.Suite && p.Total > 0 {
			names[editionName(p.Feature, p.Variant)] = true
		}
	}
	return names
}

func (c *change) checkFeatures() {
	left := c.startable(c.with)
	for name := range c.startable(c.without) {
		c.Note("a feature loses all seats", !left[name])
		quoted := regexp.QuoteMeta(name)
		named := c.warned(`reduces `+quoted+` from \S+ to 0 `) || c.warned(`leaves no seats of (.*, )?`+quoted+`[,;]`) || c.warned(`leaves no seats of .* and \d+ more`)
		proptest.Require(left[name] || named, "%s lost all seats without a warning", name)
	}
}

var (
	statedDate      = regexp.MustCompile(`^on (\S+?),? `)
	statedReduction = regexp.MustCompile(`reduces (.+?) from (\S+) to (\d+) (?:seat|license token)s?(?:,|;)`)
	statedAddition  = regexp.MustCompile(`(?:adds|,| and) (\d+) seats? of ((?:the suite )?\w+(?: \(edition "\w+"\))?)`)
	statedLoss      = regexp.MustCompile(`leaves no seats of (.+);`)
)

// soldOn returns the seats of the products that the warnings call by a name, according to the rules.
func (c *change) soldOn(docs []*document, date day, name string) int {
	return c.seatsOf(sell(docs, date), name)
}

func (c *change) seatsOf(lines []*line, name string) (seats int) {
	for _, l := range lines {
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

// checkStatements checks what the warnings state as certain for a date.
func (c *change) checkStatements(date day) {
	for _, text := range c.warnings {
		on := c.site.today.String()
		if m := statedDate.FindStringSubmatch(text); m != nil {
			on = m[1]
		}
		if on != date.String() || strings.Contains(text, "not counting grace days") {
			continue
		}
		proptest.Require(!strings.Contains(text, "programs move"), "a warning promises that programs move")
		if m := statedReduction.FindStringSubmatch(text); m != nil {
			c.Note("a stated reduction", true)
			left := c.soldOn(c.after(), date, m[1])
			proptest.Require(strconv.Itoa(left) == m[3], "%s has %d seats, but a warning says: %s", m[1], left, text)
			had := max(c.soldOn(c.site.docs, date, m[1]), c.soldOn(c.site.docs, max(date-1, c.site.today), m[1]))
			proptest.Require(had > left, "%s had only %d seats, but a warning says: %s", m[1], had, text)
		}
		if _, added, found := strings.Cut(text, ", and adds"); found {
			for _, m := range statedAddition.FindAllStringSubmatch("adds"+added, -1) {
				c.Note("a stated addition", true)
				seats, _ := strconv.Atoi(m[1])
				gain := c.soldOn(c.after(), date, m[2]) - c.soldOn(c.site.docs, date, m[2])
				proptest.Require(gain == seats, "%s gains %d seats, but a warning says: %s", m[2], gain, text)
			}
		}
		if m := statedLoss.FindStringSubmatch(text); m != nil {
			c.Note("a stated loss of all seats", true)
			for name := range strings.SplitSeq(m[1], ", ") {
				proptest.Require(!c.startable(c.with)[name], "%s has seats, but a warning says: %s", name, text)
			}
		}
	}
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
	const scarce = `^reserved or booked seats of (.*, )?`
	if owner[1] && !owner[0] && c.without.protects(c.doc, c.reserved) {
		c.Note("a reservation stops holding", true)
		proptest.Require(c.warned("is reserved for user owner") || c.warned(scarce+c.reserved), "the reservation stopped holding without a warning")
	}
	if job[1] && !job[0] {
		c.Note("a booking stops holding", true)
		proptest.Require(c.warned(`booking`, c.booked) || c.warned(scarce+c.booked), "the booking stopped holding without a warning")
	}
	if len(c.dates()) == 1 && c.warned(`^\d+ bookings? of `) {
		proptest.Require(!job[0], "the job got its seat, although a warning says that its booking stops holding")
	}
}

// checkRows compares the table of changes with what the documents sell.
func (c *change) checkRows(rows []lease.EditionChange) {
	listed := map[string]bool{}
	for _, row := range rows {
		name := editionName(row.Feature, row.Variant)
		if row.Suite {
			name = "the suite " + name
		}
		proptest.Require(!listed[name], "%s has two rows", name)
		listed[name] = true
		date := max(c.site.today, day(row.From.Time().Sub(day(0).time())/(24*time.Hour)))
		c.Note("a row that changes later", date > c.site.today)
		for _, side := range []struct {
			got  lease.EditionSeats
			docs []*document
			date day
		}{{row.Before, c.site.docs, c.site.today}, {row.After, c.after(), date}} {
			sold := c.soldOn(side.docs, side.date, name)
			agrees := side.got.Seats-side.got.Paid == sold || side.got.Uncounted && sold == uncounted
			proptest.Require(agrees, "%s has %d seats on %s, but its row is %+v", name, sold, side.date, row)
			named := c.namedOn(side.docs, side.date, name)
			c.Note("a row with both kinds of seats", named > 0 && named < sold)
			proptest.Require(side.got.Paid > 0 || side.got.Named == named, "%s has %d named seats on %s, but its row is %+v", name, named, side.date, row)
		}
	}
	for _, l := range slices.Concat(sell(c.site.docs, c.site.today), sell(c.after(), c.site.today)) {
		name := editionName(l.key.product.name, l.key.product.edition)
		if l.key.product.suite {
			name = "the suite " + name
		}
		same := c.soldOn(c.site.docs, c.site.today, name) == c.soldOn(c.after(), c.site.today, name)
		proptest.Require(same || listed[name], "the seats of %s change, but it has no row", name)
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
