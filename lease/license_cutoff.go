package lease

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"time"
)

// Limits of cutoffs, which are never deleted.
const (
	MaxCutoffs    = 10_000 // for one tenant
	MaxAllCutoffs = 10 * MaxLicenses
)

// CutoffKind says what a Cutoff withdraws.
type CutoffKind uint8

const (
	// FinalIssue means that a final file has replaced all earlier files with its license ID.
	FinalIssue CutoffKind = iota
	// Revocation means that the last file with a license ID was a revocation.
	Revocation
	// FinalSupersession means that an entry of a final file supersedes a feature.
	FinalSupersession
)

// Cutoff records that a vendor has withdrawn what it issued before a date. It remains when the file that stated it is
// removed or replaced.
type Cutoff struct {
	Tenant, Vendor string
	Kind           CutoffKind
	// Name is a license ID, or the feature of a FinalSupersession.
	Name string
	// Start is when a FinalSupersession takes effect, or 0 if it did so immediately.
	Start, Issued Date
	// Digest identifies the document of a FinalIssue, because another file can have the same issue date.
	Digest [sha256.Size]byte
}

// replaces reports whether a FinalIssue cutoff withdraws a file with the same license ID.
func (c *Cutoff) replaces(x *License) bool {
	return x.Issued < c.Issued || x.Issued == c.Issued && x.digest() != c.Digest
}

func compareCutoffs(x, y *Cutoff) int {
	return cmp.Or(
		cmp.Compare(x.Tenant, y.Tenant),
		cmp.Compare(x.Vendor, y.Vendor),
		cmp.Compare(x.Kind, y.Kind),
		cmp.Compare(x.Name, y.Name),
		cmp.Compare(x.Start, y.Start),
	)
}

// cutoffsOf returns the cutoffs of a tenant, or of all tenants if the name is empty. The caller must not change them.
func (t *tables) cutoffsOf(tenant string) []*Cutoff {
	if tenant == "" {
		return slices.Collect(t.cutoffs.All)
	}
	return slices.Clip(t.cutoffs.Of(tenant))
}

func (t *tables) findCutoff(x *License, kind CutoffKind) *Cutoff {
	list := t.cutoffs.Of(x.Tenant)
	if at, found := slices.BinarySearchFunc(list, &Cutoff{Tenant: x.Tenant, Vendor: x.Vendor, Kind: kind, Name: x.ID}, compareCutoffs); found {
		return list[at]
	}
	return nil
}

func (x *License) digest() [sha256.Size]byte {
	document, _ := x.split()
	return sha256.Sum256(document)
}

func dayText(c Date) string { return c.Time().UTC().Format(time.DateOnly) }

// finalLead is how far in the future a final file can be dated. A mistyped year would block its license ID for years.
const finalLead = 31 * msPerDay

// refuseWithdrawn refuses a license that a final file has replaced, revoked or completely superseded.
func (t *tables) refuseWithdrawn(x *License) *Refusal {
	early := func(date Date) bool { return date > t.Calendar+finalLead }
	if x.Final && (early(x.Issued) || slices.ContainsFunc(x.Entitlements, func(e Entitlement) bool { return early(e.Issued) })) {
		return refuse(Invalid, "license %s is final, but has an issue date more than a month from now; ask %s to check the date", x.ID, x.Vendor)
	}
	if c := t.findCutoff(x, FinalIssue); c != nil && c.replaces(x) {
		verb := "replaced"
		if r := t.findCutoff(x, Revocation); r != nil && r.Issued == c.Issued {
			verb = "revoked"
		}
		return refuse(Forbidden, "license %s cannot be installed, because %s %s it with a final file that was issued on %s; ask %[2]s for a file with a later issue date",
			x.ID, x.Vendor, verb, dayText(c.Issued))
	}
	before := t.superseded(x.Tenant, nil)
	if !x.Revoked && !slices.ContainsFunc(x.standings(before, t.Calendar), func(s Standing) bool { return s != Superseded }) {
		return refuse(Forbidden, "license %s cannot be installed, because a final file from %s supersedes all of its entries; ask %[2]s for a current file", x.ID, x.Vendor)
	}
	return nil
}

// cutoffsAfter returns the cutoffs of a license's tenant as they are once the license has been installed.
func (t *tables) cutoffsAfter(x *License) ([]*Cutoff, *Refusal) {
	before := t.cutoffs.Of(x.Tenant)
	revocation := t.findCutoff(x, Revocation)
	if !x.Final && !x.Revoked && revocation == nil {
		return before, nil
	}
	list := slices.DeleteFunc(slices.Clone(before), func(c *Cutoff) bool { return c == revocation })
	add := func(c Cutoff) {
		c.Tenant = x.Tenant
		c.Vendor = x.Vendor
		list = append(list, &c)
	}
	if x.Revoked {
		add(Cutoff{Kind: Revocation, Name: x.ID, Issued: x.Issued})
	}
	if x.Final {
		add(Cutoff{Kind: FinalIssue, Name: x.ID, Issued: x.Issued, Digest: x.digest()})
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			start := x.Entitlements[i].Start
			if start <= t.Calendar {
				start = 0
			}
			for _, feature := range e.Supersedes {
				add(Cutoff{Kind: FinalSupersession, Name: feature, Start: start, Issued: x.issued(e)})
			}
		}
	}
	slices.SortStableFunc(list, func(c, d *Cutoff) int { return cmp.Or(compareCutoffs(c, d), cmp.Compare(d.Issued, c.Issued)) })
	list = slices.CompactFunc(list, func(c, d *Cutoff) bool { return compareCutoffs(c, d) == 0 })
	if len(list) > MaxCutoffs || t.cutoffs.Len()-len(before)+len(list) > t.maxAllCutoffs() {
		return nil, refuse(Invalid, "license %s cannot be installed, because the cluster remembers at most %d final or revoked licenses and features for a tenant, and %d in total",
			x.ID, MaxCutoffs, t.maxAllCutoffs())
	}
	return list, nil
}

// Cutoffs returns the cutoffs of a tenant, or of all tenants if the name is empty. The caller must not change them.
func (v *View) Cutoffs(tenant string) []*Cutoff { return v.t.cutoffsOf(tenant) }

// Revocations returns the headers of the revocations that are in effect for a tenant, or for all tenants if the name is
// empty.
func (v *View) Revocations(tenant string) (list []License) {
	for _, c := range v.t.cutoffsOf(tenant) {
		if c.Kind == Revocation {
			x := License{Tenant: c.Tenant, Vendor: c.Vendor, ID: c.Name, Issued: c.Issued, Revoked: true}
			final := v.t.findCutoff(&x, FinalIssue)
			x.Final = final != nil && final.Issued == c.Issued
			list = append(list, x)
		}
	}
	return list
}
