package lease

import (
	"cmp"
	"slices"
	"strings"
	"unicode"
)

// MaxLicenses bounds the number of installed licenses, because every license change copies the list.
const MaxLicenses = 10_000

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
		return refuse(Invalid, "feature %s: grace %v is not between 0 and %v", e.Feature, e.Profile.Grace, MaxGrace)
	case e.Share.By != 0 && (e.Share.MaxSessions < 1 || e.Share.MaxSessions > MaxShareSessions):
		return refuse(Invalid, "feature %s: the number of sessions that share a seat must be between 1 and %d, not %d", e.Feature, MaxShareSessions, e.Share.MaxSessions)
	case e.Share.Total != 0 && (e.Share.By == 0 || e.Share.Total < e.Share.MaxSessions || e.Share.Total > MaxShareTotal):
		return refuse(Invalid, "feature %s: a total session limit of %d is not valid; it needs a share rule, and must be between the sessions per seat and %d", e.Feature, e.Share.Total, MaxShareTotal)
	}
	if r := e.checkTerms(); r != nil {
		return r
	}
	return checkName("serial", e.Serial, false)
}

func (ld *Ledger) installLicense(c InstallLicense) Reply {
	x := c.Licence
	if r := ld.checkLicense(&x); r != nil {
		return Reply{Refusal: r}
	}
	if r := ld.refuseWithdrawn(&x); r != nil {
		return Reply{Refusal: r}
	}
	cutoffs, refusal := ld.cutoffsAfter(&x)
	if refusal != nil {
		return Reply{Refusal: refusal}
	}
	at, found := ld.findLicense(&x)
	if found && ld.applies(signaturesAreMerged) && x.SameDocument(ld.licenses[at]) {
		if r := x.keepSignaturesOf(ld.licenses[at]); r != nil {
			return Reply{Refusal: r}
		}
		c.Replace = c.Replace || x.Provenance() != ld.licenses[at].Provenance() // another signature replaces nothing
	}
	switch {
	case found && !c.Replace && x.Revoked:
		return Reply{Refusal: refuse(Invalid, "this file revokes the installed license %s; nothing changed (to apply it, use --replace, or replace in the API)", x.ID)}
	case found && !c.Replace:
		return Reply{Refusal: refuse(Invalid, "license %s is already installed; nothing changed (to update it, use --replace, or replace in the API)", x.ID)}
	case x.Revoked:
		if ld.cutoffs = cutoffs; found {
			ld.uninstall(at)
		}
		return Reply{}
	}
	if !found && len(ld.licenses) >= MaxLicenses {
		return Reply{Refusal: refuse(Overloaded, "the cluster has reached its limit of %d licenses; remove licenses that are no longer needed", MaxLicenses)}
	}
	if r := ld.checkSerials(&x); r != nil {
		return Reply{Refusal: r}
	}
	if ld.applies(poolsHavePartitions) {
		x.Partition = ld.partitionFor(&x)
	}
	if ld.applies(expandedSizeIsLimited) {
		if r := ld.checkLicenseSize(&x); r != nil {
			return Reply{Refusal: r}
		}
	}
	list := slices.Clone(ld.licenses)
	if found {
		ld.serials.remove(list[at])
		list[at] = &x
	} else {
		list = slices.Insert(list, at, &x)
	}
	ld.licenses, ld.cutoffs = list, cutoffs
	ld.serials.add(&x)
	var added []poolSlot
	x.eachLine(func(e *Entitlement, _ string) {
		if k := x.poolKey(e); ld.ensurePool(k) {
			added = append(added, ld.findPool(k))
		}
	})
	ld.fenceNewPools(added)
	ld.licensesChanged(x.Tenant)
	return Reply{}
}

func (ld *Ledger) checkLicense(x *License) *Refusal {
	for _, n := range []struct{ what, s string }{{"license ID", x.ID}, {"vendor", x.Vendor}, {"tenant", x.Tenant}} {
		if r := checkName(n.what, n.s, false); r != nil {
			return r
		}
	}
	if x.Revoked && len(x.Entitlements) > 0 {
		return refuse(Invalid, "license %s is a revocation, so it cannot have features", x.ID)
	}
	if len(x.Entitlements) == 0 && !x.Revoked || len(x.Entitlements) > MaxEntitlements {
		return refuse(Invalid, "license %s has %d features, but must have between 1 and %d", x.ID, len(x.Entitlements), MaxEntitlements)
	}
	for _, e := range x.Entitlements {
		if r := e.Check(); r != nil {
			return r
		}
	}
	return nil
}

// vendorSerial identifies an entitlement. A serial may be installed only once in the cluster, across all
// tenants.
type vendorSerial struct{ vendor, serial string }

// serialIndex finds the installed license that has a serial.
type serialIndex map[vendorSerial]*License

func (ld *Ledger) indexSerials() {
	ld.serials = serialIndex{}
	for _, x := range ld.licenses {
		ld.serials.add(x)
	}
}

func (s serialIndex) add(x *License) {
	for i := range x.Entitlements {
		s[vendorSerial{x.Vendor, x.Entitlements[i].Serial}] = x
	}
}

func (s serialIndex) remove(x *License) {
	for i := range x.Entitlements {
		delete(s, vendorSerial{x.Vendor, x.Entitlements[i].Serial})
	}
}

// checkSerials refuses a license that repeats a serial, either within the same file or from another license of
// the same vendor.
func (ld *Ledger) checkSerials(x *License) *Refusal {
	seen := map[string]bool{}
	for i := range x.Entitlements {
		e, where := &x.Entitlements[i], ""
		if other := ld.serials[vendorSerial{x.Vendor, e.Serial}]; other != nil && compareLicenses(other, x) != 0 {
			where = "license " + other.ID
		} else if seen[e.Serial] {
			where = "the same file"
		}
		if where != "" {
			return refuse(Invalid, "serial %s of feature %s is already used in %s; nothing changed", e.Serial, e.Feature, where)
		}
		seen[e.Serial] = true
	}
	return nil
}

func (ld *Ledger) removeLicense(c RemoveLicense) Reply {
	var match *License
	n := 0
	for _, x := range ld.licensesOf(c.Tenant) {
		if x.ID == c.ID && (c.Vendor == "" || x.Vendor == c.Vendor) {
			match, n = x, n+1
		}
	}
	switch {
	case n == 0 && c.Vendor != "":
		return Reply{Refusal: refuse(Invalid, "no license %q of vendor %q is installed for tenant %q", c.ID, c.Vendor, c.Tenant)}
	case n == 0:
		return Reply{Refusal: refuse(Invalid, "no license %q is installed for tenant %q", c.ID, c.Tenant)}
	case n > 1:
		return Reply{Refusal: refuse(Invalid, "%d vendors have a license with the ID %s, so nothing was removed; specify the vendor (--vendor, or vendor in the API)", n, c.ID)}
	}
	at, _ := ld.findLicense(match)
	ld.uninstall(at)
	return Reply{}
}

func (ld *Ledger) uninstall(at int) {
	x := ld.licenses[at]
	ld.serials.remove(x)
	ld.licenses = slices.Delete(slices.Clone(ld.licenses), at, at+1)
	ld.licensesChanged(x.Tenant)
}

// findLicense finds the installed license that has the same tenant, vendor and ID as the given one.
func (t *tables) findLicense(x *License) (int, bool) {
	return slices.BinarySearchFunc(t.licenses, x, compareLicenses)
}

func compareLicenses(x, y *License) int {
	return cmp.Or(cmp.Compare(x.Tenant, y.Tenant), cmp.Compare(x.ID, y.ID), cmp.Compare(x.Vendor, y.Vendor))
}
