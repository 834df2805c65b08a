package lease

import (
	"cmp"
	"strings"
)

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
	p.Feature, p.Package = c.Feature, Package{}
	if c.Version != "" {
		p.Version = c.Version
	}
	if e.Package.Suite {
		p.Count, p.Overdraft, p.Uncounted = 0, 0, true
		p.Draw = Draw{Of: e.Feature, Version: e.Version, Cost: 1, Per: c.Count, Suite: true}
		return p
	}
	p.Count, p.Overdraft = min(e.Count*c.Count, MaxSeats), min(e.Overdraft*c.Count, MaxSeats)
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
	before, now := map[vendorFeature]Date{}, t.Calendar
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
	at, found := ld.findLicense(l)
	if !found {
		return nil
	}
	return ld.licenses[at].standings(ld.poolIndex.catalogs[l.Tenant].superseded, ld.Header.Calendar)
}

func (x *License) standings(before map[vendorFeature]Date, now Date) []Standing {
	out := make([]Standing, len(x.Entitlements))
	for i := range x.Entitlements {
		out[i] = standing(x, &x.Entitlements[i], before, now)
	}
	return out
}

// checkTerms refuses an entitlement whose terms or package definition are invalid or exceed a limit.
func (e *Entitlement) checkTerms() *Refusal {
	bad := func(format string, args ...any) *Refusal {
		return refuse(Invalid, "feature %s: "+format, append([]any{e.Feature}, args...)...)
	}
	switch {
	case e.Uncounted && e.Count != 0:
		return bad("an uncounted feature cannot also have a count (%d); specify only one of the two", e.Count)
	case e.Overdraft < 0 || e.Overdraft > MaxCount || e.Uncounted && e.Overdraft > 0:
		return bad("overdraft %d is not valid; it must be between 0 and %d, and an uncounted feature cannot have one", e.Overdraft, MaxCount)
	case e.GraceDays < 0 || e.GraceDays > MaxGraceDays:
		return bad("the number of grace days (%d) is not between 0 and %d", e.GraceDays, MaxGraceDays)
	case e.BorrowHours < 0 || e.BorrowHours > MaxBorrowHours:
		return bad("the number of borrow hours (%d) is not between 0 and %d", e.BorrowHours, MaxBorrowHours)
	case e.Issued < 0 || e.Zone < -MaxZone || e.Zone > MaxZone:
		return bad("the issue date or time zone is not valid")
	case e.MaxLeaseTime != 0 && (e.MaxLeaseTime < e.Profile.Lifespan+e.Profile.Grace || e.MaxLeaseTime > MaxTTL+MaxGrace):
		return bad("the maximum lease time %v must be between the feature's own lifespan plus grace (%v) and %v", e.MaxLeaseTime, e.Profile.Lifespan+e.Profile.Grace, MaxTTL+MaxGrace)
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
		case d.Suite || d.Version != "" || d.Per != 1 || d.Cost < 1 || d.Cost > MaxCost:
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
