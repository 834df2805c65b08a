package lease

import (
	"cmp"
	"errors"
	"strings"
	"time"
	"unicode"
)

// License is a verified license file, which InstallLicense adds to the ledger.
type License struct {
	ID, Vendor, Tenant string
	// Customer is the buyer's name. The name is used only for display, and may be empty.
	Customer string
	// Cluster is the key or ID of the only cluster that may use the license. If the field is empty, any
	// cluster may use the license.
	Cluster string
	// Machines holds the codes of the machines that may use the license without a server. A cluster never installs a
	// license that has any, so the field is never stored.
	Machines     []string
	Issued       Date
	Entitlements []Entitlement
	// Final makes the cluster refuse the files that this one replaces or supersedes, even after this one is removed.
	Final bool
	// Revoked marks a revocation, which has no entitlements. Installing it removes the license with the same ID.
	Revoked bool
	// Partition keeps the seats of licenses apart that differ in their Provenance. The ledger assigns it.
	Partition uint32
	// partitions holds the features whose partition is not Partition.
	partitions map[partitionKey]uint32
	// Text is the signed license file, which is kept for display and backups.
	Text []byte
}

// Entitlement is one line of a signed license, and grants seats of a feature or package.
type Entitlement struct {
	Feature string
	// Version is the highest version that the entitlement covers. Versions compare as decimal numbers.
	Version string
	Count   int
	// The entitlement is valid from Start up to, but not including, Expiry. Zero means no limit.
	Start, Expiry Date
	// Serial is unique per vendor, and the cluster never counts the same serial twice.
	Serial  string
	Profile Profile
	Share   ShareRule
	Terms
	// Overdraft is how many extra seats a policy may allow beyond the licensed Count. Leases on the extra seats are
	// flagged as overdraft. If a pool has several entitlements, their overdrafts are added together.
	Overdraft int
	// GraceDays is how many 24-hour days the feature stays usable after Expiry. The cluster raises an alarm during the
	// grace days.
	GraceDays int
	// Issued is the issue date, which decides whether one entitlement supersedes another. If Issued is 0, the
	// license's issue date applies.
	Issued Date
	// Supersedes lists features whose older entitlements this entitlement replaces, starting on its start date. Only
	// entitlements of the same tenant and vendor with an earlier issue date are replaced.
	Supersedes []string
	// Zone is the UTC offset, in minutes, of the dates in the license file. Start and Expiry are absolute times, so
	// Zone is needed only to display the dates as the vendor wrote them.
	Zone    int
	Package Package
	// Attributes have the form KEY=value, with the key in upper case. Policy rules can select entitlements by
	// attribute. Entitlements that differ only in their attributes share a pool, whereas a different Variant creates a
	// separate pool.
	Attributes []string
}

// Terms are the conditions that a license sets for a feature, other than the number of seats. Entitlements with
// different terms go into separate pools, so all seats of a pool have the same terms. The zero value holds the
// defaults.
type Terms struct {
	// Suite is true if the pool holds suite seats, which are used only to pay for the suite's components.
	Suite bool
	// Uncounted is true if the number of seats is unlimited. Each use still needs a lease.
	Uncounted bool
	// BorrowHours is the longest borrow period. 0 forbids borrowing.
	BorrowHours int
	// LingerMin is the minimum time that a seat stays in use after its check-in. IdleFloor is the minimum idle time
	// before a seat may be reclaimed. MinCheckout is the minimum time that a seat stays in use after its checkout. A
	// policy cannot shorten any of these three times.
	LingerMin, IdleFloor, MinCheckout time.Duration
	// MaxLeaseTime bounds the sum of a lease's TTL and grace period, whatever the policy sets. 0 means no
	// bound.
	MaxLeaseTime time.Duration
	// NoBorrowReclaim forbids operators to free a borrowed seat before its borrow period ends.
	NoBorrowReclaim bool
	// EndAtExpiry ends running leases when their license expires, or when it is revoked, removed or reduced.
	EndAtExpiry bool
	// NamedUsers makes the seat count a number of people, whom the policy's INCLUDE rules name.
	NamedUsers bool
	// Variant lets a vendor put otherwise equal entitlements into separate pools, as FlexNet does for
	// VENDOR_STRING, PLATFORMS and similar keywords.
	Variant string
	// Draw specifies the license tokens or suite that pay for a seat. It is zero if seats cost nothing.
	Draw Draw
}

// Package turns an entitlement into a bundle of features. The package itself cannot be checked out. Each component gets
// the package's seat count multiplied by Component.Count. If Suite is true, the components share the package's seats
// instead. An entitlement without components is not a package.
type Package struct {
	Suite      bool
	Components []Component
}

// Component is one feature of a package.
type Component struct {
	// Version is empty if the component has the package's version.
	Feature, Version string
	// Count is how many seats of the feature one seat of the package provides. It is at least 1.
	Count int
}

// Limits of the terms in a license.
const (
	// MaxBorrowHours is one year. Longer offline use calls for a separate license.
	MaxBorrowHours = 366 * 24
	// MaxFloor bounds LingerMin, IdleFloor and MinCheckout. A seat that stayed unavailable for more than a week would
	// effectively be lost.
	MaxFloor = 7 * 24 * time.Hour
	// MaxGraceDays bounds the grace days after a license expires. Three months are enough to notice a missed
	// renewal.
	MaxGraceDays = 92
	// MaxCost bounds the license tokens that one seat costs, because the ledger tracks each token individually.
	MaxCost = 10_000
	// MaxComponents limits the number of components in a package, so that installing a license stays fast.
	MaxComponents = 1024
	// MaxAttributes bounds the attributes of one entitlement, because policy rules are compared with each of
	// them.
	MaxAttributes = 32
	// MaxSupersedes limits how many features one entitlement can supersede, because every license change goes through
	// all of them.
	MaxSupersedes = 64
	// MaxZone is the largest offset of a time zone from UTC, in minutes.
	MaxZone = 14 * 60
)

// compareTerms orders pools of a feature that differ only in their terms, with uncounted pools first. It
// ignores the Suite field.
func compareTerms(t, u *Terms) int {
	return cmp.Or(
		compareBool(u.Uncounted, t.Uncounted), cmp.Compare(t.Draw.Of, u.Draw.Of), cmp.Compare(t.Draw.Version, u.Draw.Version),
		compareBool(t.Draw.Suite, u.Draw.Suite), cmp.Compare(t.Draw.Cost, u.Draw.Cost), cmp.Compare(t.Draw.Per, u.Draw.Per),
		cmp.Compare(t.BorrowHours, u.BorrowHours), cmp.Compare(t.LingerMin, u.LingerMin),
		cmp.Compare(t.IdleFloor, u.IdleFloor), cmp.Compare(t.MinCheckout, u.MinCheckout), cmp.Compare(t.Variant, u.Variant),
		cmp.Compare(t.MaxLeaseTime, u.MaxLeaseTime), compareBool(t.NoBorrowReclaim, u.NoBorrowReclaim), compareBool(t.EndAtExpiry, u.EndAtExpiry),
		compareBool(t.NamedUsers, u.NamedUsers))
}

// compareBool orders false before true.
func compareBool(x, y bool) int {
	switch {
	case x == y:
		return 0
	case y:
		return -1
	}
	return 1
}

// Check returns a refusal if the entitlement is invalid.
func (e Entitlement) Check() *Refusal {
	if r := checkName("feature name", e.Feature, false); r != nil {
		return r
	}
	if strings.ContainsFunc(e.Feature, unicode.IsSpace) {
		return refuse(Invalid, "feature %q has a space in its name", e.Feature)
	}
	if CheckVersion(e.Version) != nil {
		return refuse(Invalid, "feature %s: version %q is not a decimal number such as 2026.0", e.Feature, e.Version)
	}
	switch {
	case (e.Count < 1 || e.Count > MaxCount) && !e.Uncounted:
		return refuse(Invalid, "feature %s: count %d is not between 1 and %d", e.Feature, e.Count, MaxCount)
	case e.Expiry != 0 && e.Expiry <= e.Start:
		return refuse(Invalid, "feature %s: the expiry date must be after the start date", e.Feature)
	case e.Profile.Lifespan < MinTTL || e.Profile.Lifespan > MaxTTL:
		return refuse(Invalid, "feature %s: lifespan %v is not between %v and %v", e.Feature, e.Profile.Lifespan, MinTTL, MaxTTL)
	case e.Profile.Grace < 0 || e.Profile.Grace > MaxGrace:
		return refuse(Invalid, "feature %s: the grace period %v is not between 0 and %v", e.Feature, e.Profile.Grace, MaxGrace)
	case e.Share.By != 0 && (e.Share.MaxSessions < 1 || e.Share.MaxSessions > MaxShareSessions):
		return refuse(Invalid, "feature %s: the number of sessions that share a seat must be between 1 and %d, not %d", e.Feature, MaxShareSessions, e.Share.MaxSessions)
	case e.Share.Total != 0 && (e.Share.By == 0 || !between(e.Share.Total, e.Share.MaxSessions, MaxShareTotal)):
		return refuse(Invalid, "feature %s: a total session limit of %d is not valid; it needs a share rule, and must be between the sessions per seat and %d", e.Feature, e.Share.Total, MaxShareTotal)
	}
	if r := cmp.Or(e.checkTerms(), e.checkNamedUsers()); r != nil {
		return r
	}
	return checkName("serial", e.Serial, false)
}

// checkTerms refuses an entitlement whose terms or package definition are invalid or exceed a limit.
func (e *Entitlement) checkTerms() *Refusal {
	bad := func(format string, args ...any) *Refusal {
		return refuse(Invalid, "feature %s: "+format, append([]any{e.Feature}, args...)...)
	}
	switch {
	case e.Uncounted && e.Count != 0:
		return bad("an uncounted feature cannot also have a count (%d); specify only one of the two", e.Count)
	case !between(e.Overdraft, 0, MaxCount) || e.Uncounted && e.Overdraft > 0:
		return bad("overdraft %d is not valid; it must be between 0 and %d, and an uncounted feature cannot have one", e.Overdraft, MaxCount)
	case e.GraceDays < 0 || e.GraceDays > MaxGraceDays:
		return bad("the number of grace days (%d) is not between 0 and %d", e.GraceDays, MaxGraceDays)
	case e.BorrowHours < 0 || e.BorrowHours > MaxBorrowHours:
		return bad("the number of borrow hours (%d) is not between 0 and %d", e.BorrowHours, MaxBorrowHours)
	case e.Issued < 0 || e.Zone < -MaxZone || e.Zone > MaxZone:
		return bad("the issue date or time zone is not valid")
	case e.MaxLeaseTime != 0 && (e.MaxLeaseTime < e.Profile.Lifespan+e.Profile.Grace || e.MaxLeaseTime > MaxTTL+MaxGrace):
		return bad("the maximum lease time %v must be between the feature's own TTL plus grace period (%v) and %v", e.MaxLeaseTime, e.Profile.Lifespan+e.Profile.Grace, MaxTTL+MaxGrace)
	case e.Suite:
		return bad("it cannot be marked as a suite directly; define a package that is a suite instead")
	case len(e.Supersedes) > MaxSupersedes:
		return bad("it supersedes %d features, but the limit is %d", len(e.Supersedes), MaxSupersedes)
	case len(e.Attributes) > MaxAttributes:
		return bad("it has %d attributes, but the limit is %d", len(e.Attributes), MaxAttributes)
	}
	for _, a := range e.Attributes {
		key, value, _ := strings.Cut(a, "=")
		if r := cmp.Or(checkName("an attribute's key", key, false), checkName("the value of attribute "+key, value, false)); r != nil {
			return r
		}
	}
	for _, d := range []struct {
		what string
		span int64
	}{{"linger", int64(e.LingerMin)}, {"idle floor", int64(e.IdleFloor)}, {"minimum checkout", int64(e.MinCheckout)}} {
		if d.span < 0 || d.span > int64(MaxFloor) {
			return bad("%s is not between 0 and %v", d.what, MaxFloor)
		}
	}
	for _, name := range e.Supersedes {
		if r := checkName("a superseded feature's name", name, false); r != nil {
			return r
		}
	}
	if r := checkName("variant", e.Variant, true); r != nil {
		return r
	}
	if d := e.Draw; d != (Draw{}) {
		switch {
		case d.Of == e.Feature:
			return bad("it cannot be its own pool of license tokens")
		case d.Suite || d.Version != "" || d.Per != 1 || !between(d.Cost, 1, MaxCost):
			return bad("a seat must cost between 1 and %d license tokens, not %d", MaxCost, d.Cost)
		case len(e.Package.Components) > 0:
			return bad("a package cannot cost license tokens; set the cost on its components instead")
		}
		return checkName("the token pool's name", d.Of, false)
	}
	return e.checkPackage()
}

func (e *Entitlement) checkPackage() *Refusal {
	parts := e.Package.Components
	if len(parts) == 0 && e.Package.Suite || len(parts) > MaxComponents {
		return refuse(Invalid, "package %s has %d components, but must have between 1 and %d", e.Feature, len(parts), MaxComponents)
	}
	seen := make(map[[2]string]bool, len(parts))
	for _, c := range parts {
		if r := checkName("component name", c.Feature, false); r != nil {
			return r
		}
		key := [2]string{c.Feature, c.Version}
		switch {
		case CheckVersion(c.Version) != nil:
			return refuse(Invalid, "package %s: version %q of %s is not a decimal number such as 2026.0", e.Feature, c.Version, c.Feature)
		case c.Count < 1 || c.Count > MaxCount:
			return refuse(Invalid, "package %s: count %d of %s is not between 1 and %d", e.Feature, c.Count, c.Feature, MaxCount)
		case c.Feature == e.Feature || seen[key]:
			return refuse(Invalid, "package %s: component %s is listed twice or has the name of the package", e.Feature, c.Feature)
		}
		seen[key] = true
	}
	return nil
}

// The ledger treats an installed license as a list of license lines, each of which provides seats of one feature. A
// plain entitlement is one line, and a package has one line for each component. The lines are computed from the license
// when needed, and are never stored. A pool exists as long as a license line refers to it or some of its seats are
// checked out or booked.

// eachLine calls visit for each line of a license, in order. The pkg argument of visit names the package that the line
// comes from, if any. The line is valid only until visit returns.
func (x *License) eachLine(visit func(line *Entitlement, pkg string)) {
	for i := range x.Entitlements {
		x.Entitlements[i].eachLine(visit)
	}
}

func (e *Entitlement) eachLine(visit func(line *Entitlement, pkg string)) {
	if len(e.Package.Components) == 0 {
		visit(e, "")
		return
	}
	if e.Package.Suite {
		seats := *e
		seats.Suite = true
		visit(&seats, "")
	}
	var part Entitlement // escapes to the heap, so all components share one variable
	for _, c := range e.Package.Components {
		part = e.part(c)
		visit(&part, e.Feature)
	}
}

// part returns the line for one component of a package. The line inherits the package's terms.
func (e *Entitlement) part(c Component) Entitlement {
	p := *e
	p.Feature = c.Feature
	p.Package = Package{}
	if c.Version != "" {
		p.Version = c.Version
	}
	if e.Package.Suite {
		p.Count = 0
		p.Overdraft = 0
		p.Uncounted = true
		p.Draw = Draw{Of: e.Feature, Version: e.Version, Cost: 1, Per: c.Count, Suite: true}
		return p
	}
	p.Count = min(e.Count*c.Count, MaxSeats)
	p.Overdraft = min(e.Overdraft*c.Count, MaxSeats)
	return p
}

// Standing is the validity status of an entitlement.
type Standing uint8

// An entitlement provides seats while it is Valid or InGrace.
const (
	Valid Standing = iota
	InGrace
	Expired
	NotYet
	Superseded
)

func (s Standing) String() string {
	return [...]string{"valid", "grace", "expired", "not_started", "superseded"}[s]
}

// StandingAt returns the status of an entitlement based only on its dates. Ledger.Standings also considers
// whether another entitlement supersedes it.
func (e *Entitlement) StandingAt(now Date) Standing {
	switch {
	case e.Expiry != 0 && now >= e.GraceEnd():
		return Expired
	case e.Start > now:
		return NotYet
	case e.Expiry != 0 && now >= e.Expiry:
		return InGrace
	}
	return Valid
}

// GraceEnd returns when the grace days after Expiry end, or 0 if the entitlement never expires.
func (e *Entitlement) GraceEnd() Date {
	if e.Expiry == 0 {
		return 0
	}
	return e.Expiry + Date(e.GraceDays)*msPerDay
}

const msPerDay = 24 * 60 * 60 * 1000

// issued returns the issue date of an entitlement, which defaults to that of its license.
func (x *License) issued(e *Entitlement) Date {
	if e.Issued != 0 {
		return e.Issued
	}
	return x.Issued
}

type vendorFeature struct{ tenant, vendor, feature string }

// superseded returns a cutoff date for each superseded feature. License lines that were issued before the cutoff
// provide no seats. A superseding line takes effect on its start date and stays in effect until its license is removed,
// even after the line has expired. If the license is final, the line stays in effect permanently.
func (t *tables) superseded(tenant string, licenses []*License) map[vendorFeature]Date {
	before := map[vendorFeature]Date{}
	now := t.Calendar
	for _, c := range t.cutoffsOf(tenant) {
		if k := (vendorFeature{c.Tenant, c.Vendor, c.Name}); c.Kind == FinalSupersession && c.Start <= now {
			before[k] = max(before[k], c.Issued)
		}
	}
	for _, x := range licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			if e.Start > now {
				continue
			}
			for _, name := range e.Supersedes {
				k := vendorFeature{x.Tenant, x.Vendor, name}
				before[k] = max(before[k], x.issued(e))
			}
		}
	}
	return before
}

func standing(x *License, e *Entitlement, before map[vendorFeature]Date, now Date) Standing {
	if len(before) > 0 && x.issued(e) < before[vendorFeature{x.Tenant, x.Vendor, e.Feature}] {
		return Superseded
	}
	return e.StandingAt(now)
}

// Standings returns the current status of each entitlement of an installed license. The license is looked up by tenant,
// vendor and ID. It returns nil if no such license is installed.
func (ld *Ledger) Standings(l *License) []Standing {
	installed := ld.findLicense(l)
	if installed == nil {
		return nil
	}
	return installed.standings(ld.poolIndex.catalogs[l.Tenant].superseded, ld.Header.Calendar)
}

func (x *License) standings(before map[vendorFeature]Date, now Date) []Standing {
	out := make([]Standing, len(x.Entitlements))
	for i := range x.Entitlements {
		out[i] = standing(x, &x.Entitlements[i], before, now)
	}
	return out
}

// Lines returns the expanded lines of the license. A package has one line for each component. A suite has one more line
// for the suite seats.
func (x *License) Lines() (lines []Entitlement) {
	x.eachLine(func(line *Entitlement, _ string) { lines = append(lines, *line) })
	return lines
}

// maxVersionLen is twice the ten characters that FlexNet allows in a version.
const maxVersionLen = 20

// CheckVersion verifies that v is a decimal number such as "2026.0". CheckVersion also accepts the empty string, which
// means any version.
func CheckVersion(v string) error {
	if v == "" {
		return nil
	}
	whole, frac, dotted := strings.Cut(v, ".")
	incomplete := frac == "" && (whole == "" || dotted)
	if len(v) > maxVersionLen || incomplete || !digits(whole) || !digits(frac) {
		return errors.New("a version must be a decimal number such as 2026.0")
	}
	return nil
}

func digits(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return r < '0' || r > '9' }) < 0
}

// CompareVersions compares two valid versions as decimal numbers, so 1.10 equals 1.1 and is lower than 1.9. The
// empty version is the lowest.
func CompareVersions(a, b string) int {
	if a == b {
		return 0
	}
	aw, af, _ := strings.Cut(a, ".")
	bw, bf, _ := strings.Cut(b, ".")
	aw = strings.TrimLeft(aw, "0")
	bw = strings.TrimLeft(bw, "0")
	if c := cmp.Compare(len(aw), len(bw)); c != 0 {
		return c
	}
	if c := cmp.Compare(aw, bw); c != 0 {
		return c
	}
	return cmp.Compare(strings.TrimRight(af, "0"), strings.TrimRight(bf, "0"))
}

// SplitItem splits FEATURE[:VERSION]. A feature name may contain colons, so the text after the last colon is a
// version only if it consists of digits and dots. For example, "tool:2:" means any version of the feature
// "tool:2".
func SplitItem(s string) (feature, version string) {
	if at := strings.LastIndexByte(s, ':'); at == 0 || at > 0 && digits(strings.ReplaceAll(s[at+1:], ".", "")) {
		return s[:at], s[at+1:]
	}
	return s, ""
}
