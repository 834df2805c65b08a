package lease

import (
	"cmp"
	"slices"
)

// InstallLicense adds a verified license. With Replace, it atomically replaces the installed license that has
// the same ID.
type InstallLicense struct {
	License License
	Replace bool
	By      string // who asked, for the audit trail
}

func (InstallLicense) isCommand() {}

// RemoveLicense uninstalls a license. Existing leases stay valid until they are released, even if they exceed the
// remaining licensed seats. Vendor is required only if two vendors have licenses with the same ID.
type RemoveLicense struct {
	Tenant, ID, Vendor string
	By                 string // who asked, for the audit trail
}

func (RemoveLicense) isCommand() {}

func (ld *Ledger) installLicense(c InstallLicense) Reply {
	x := c.License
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
	installed := ld.findLicense(&x)
	found := installed != nil
	if found && ld.applies(signaturesAreMerged) && x.SameDocument(installed) {
		if r := x.keepSignaturesOf(installed); r != nil {
			return Reply{Refusal: r}
		}
		c.Replace = c.Replace || x.Provenance() != installed.Provenance() // another signature replaces nothing
	}
	switch {
	case found && !c.Replace && x.Revoked:
		return Reply{Refusal: refuse(Invalid, "this file revokes the installed license %s; nothing changed (to apply it, use --replace, or replace in the API)", x.ID)}
	case found && !c.Replace:
		return Reply{Refusal: refuse(Invalid, "license %s is already installed; nothing changed (to update it, use --replace, or replace in the API)", x.ID)}
	case x.Revoked:
		ld.cutoffs.Set(x.Tenant, cutoffs)
		if found {
			ld.uninstall(installed)
		}
		return Reply{}
	case !found:
		if r := ld.checkRoomForLicense(&x); r != nil {
			return Reply{Refusal: r}
		}
	}
	if r := ld.checkSerials(&x); r != nil {
		return Reply{Refusal: r}
	}
	if ld.applies(poolsHavePartitions) {
		ld.assignPartitions(&x)
	}
	if ld.applies(expandedSizeIsLimited) {
		if r := ld.checkLicenseSize(&x); r != nil {
			return Reply{Refusal: r}
		}
	}
	if found {
		ld.rememberLicense(installed)
		ld.serials.remove(installed)
	}
	ld.licenses.Set(x.Tenant, withLicense(ld.licensesOf(x.Tenant), &x))
	ld.cutoffs.Set(x.Tenant, cutoffs)
	ld.serials.add(&x)
	var added []poolSlot
	x.eachLine(func(e *Entitlement, _ string) {
		if k := x.poolKey(e); ld.ensurePool(k) {
			added = append(added, ld.findPool(k))
		}
	})
	ld.fenceNewPools(added)
	ld.licensesChanged(x.Tenant, installed)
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
	for x := range ld.licenses.All {
		ld.serials.add(x)
	}
}

// serialsLike returns an index that has only the serials of one license. It is much cheaper than the whole index.
func (t *tables) serialsLike(x *License) serialIndex {
	s := serialIndex{}
	s.add(x)
	for other := range t.licenses.All {
		for i := range other.Entitlements {
			if k := (vendorSerial{other.Vendor, other.Entitlements[i].Serial}); s[k] != nil {
				s[k] = other
			}
		}
	}
	return s
}

// SerialHolder returns a license of another tenant that has one of a license's serials, or nil.
func (v *View) SerialHolder(x *License) *License {
	index := v.t.serialsLike(x)
	for i := range x.Entitlements {
		if other := index[vendorSerial{x.Vendor, x.Entitlements[i].Serial}]; other.Tenant != x.Tenant {
			return other
		}
	}
	return nil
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
		e := &x.Entitlements[i]
		where := ""
		if other := ld.serials[vendorSerial{x.Vendor, e.Serial}]; other != nil && compareLicenses(other, x) != 0 {
			where = "license " + other.ID
		} else if seen[e.Serial] {
			where = "the same file"
		}
		if where != "" {
			return refuse(Invalid, "serial %s of feature %s is already used in %s; nothing changed: ask the vendor for a new file", e.Serial, e.Feature, where)
		}
		seen[e.Serial] = true
	}
	return nil
}

func (ld *Ledger) removeLicense(c RemoveLicense) Reply {
	match, refusal := ld.licenseToRemove(c)
	if refusal == nil {
		ld.uninstall(match)
	}
	return Reply{Refusal: refusal}
}

// LicenseToRemove returns the license that a command would remove.
func (v *View) LicenseToRemove(c RemoveLicense) (*License, *Refusal) { return v.t.licenseToRemove(c) }

func (t *tables) licenseToRemove(c RemoveLicense) (match *License, _ *Refusal) {
	n := 0
	for _, x := range t.licensesOf(c.Tenant) {
		if x.ID == c.ID && (c.Vendor == "" || x.Vendor == c.Vendor) {
			match = x
			n++
		}
	}
	switch {
	case n == 0 && c.Vendor != "":
		return nil, refuse(Invalid, "no license %q of vendor %q is installed for tenant %q", c.ID, c.Vendor, c.Tenant)
	case n == 0:
		return nil, refuse(Invalid, "no license %q is installed for tenant %q", c.ID, c.Tenant)
	case n > 1:
		return nil, refuse(Invalid, "%d vendors have a license with the ID %s, so nothing was removed; specify the vendor (--vendor, or vendor in the API)", n, c.ID)
	}
	return match, nil
}

func (ld *Ledger) uninstall(x *License) {
	ld.rememberLicense(x)
	ld.dropLicense(x)
	ld.licensesChanged(x.Tenant, nil)
}

func (ld *Ledger) dropLicense(x *License) {
	ld.serials.remove(x)
	ld.licenses.Set(x.Tenant, slices.DeleteFunc(slices.Clone(ld.licensesOf(x.Tenant)), func(other *License) bool { return other == x }))
}

// findLicense returns the installed license that has the same tenant, vendor and ID as the given one, or nil.
func (t *tables) findLicense(x *License) *License {
	list := t.licensesOf(x.Tenant)
	if at, found := slices.BinarySearchFunc(list, x, compareLicenses); found {
		return list[at]
	}
	return nil
}

// withLicense returns a copy of a sorted list in which a license has been added or replaced.
func withLicense(list []*License, x *License) []*License {
	at, found := slices.BinarySearchFunc(list, x, compareLicenses)
	rest := list[at:]
	if found {
		rest = rest[1:]
	}
	return slices.Concat(list[:at], []*License{x}, rest)
}

func compareLicenses(x, y *License) int {
	return cmp.Or(cmp.Compare(x.Tenant, y.Tenant), cmp.Compare(x.ID, y.ID), cmp.Compare(x.Vendor, y.Vendor))
}

// licensesOf returns the licenses of a tenant, sorted by ID. The caller must not change the slice.
func (t *tables) licensesOf(tenant string) []*License { return slices.Clip(t.licenses.Of(tenant)) }

// licensesMatching is like licensesOf, but an empty tenant means all tenants.
func (t *tables) licensesMatching(tenant string) []*License {
	if tenant == "" {
		return slices.Collect(t.licenses.All)
	}
	return t.licensesOf(tenant)
}

// Licenses returns the installed licenses of a tenant, sorted by tenant and ID. An empty tenant means all
// tenants.
func (ld *Ledger) Licenses(tenant string) []License {
	var out []License
	for _, x := range ld.licensesMatching(tenant) {
		out = append(out, *x)
	}
	return out
}

// TryLicense previews the installation of a license, which replaces any installed license with the same ID. The results
// are the pools that the tenant would have, and the status of each entitlement in the license. The preview uses a
// temporary ledger that contains only the licenses. TryLicense therefore refuses the same licenses as InstallLicense,
// but changes nothing.
func (ld *Ledger) TryLicense(x License) ([]PoolStatus, []Standing, *Refusal) {
	if r := ld.checkLicenseSize(&x); r != nil {
		return nil, nil, r
	}
	trial := NewLedger()
	trial.Header = ld.Header
	trial.chooseMechanisms()
	trial.licenses = ld.licenses
	trial.cutoffs = ld.cutoffs
	trial.serials = ld.serialsLike(&x)
	for _, l := range ld.licensesOf(x.Tenant) {
		l.eachLine(func(e *Entitlement, _ string) { trial.ensurePool(l.poolKey(e)) })
	}
	if r := trial.installLicense(InstallLicense{License: x, Replace: true}).Refusal; r != nil {
		return nil, nil, r
	}
	return trial.Pools(x.Tenant), trial.Standings(&x), nil
}

// Limits on the total size of licenses and policies. The lines of a file, the components of a package and the rules of
// a policy each have a separate limit. Those numbers multiply, so the totals need limits too. A node checks the totals
// before it proposes a change. From log version 5 on, the ledger checks them again.
const (
	// MaxLicenseLines bounds the lines of one license, counting each component of a package as a line.
	// Installing the license may create a pool for each line.
	MaxLicenseLines = 10_000
	// MaxTenantLines bounds the lines of all licenses of a tenant, including package components. Every
	// license change visits all of the tenant's lines.
	MaxTenantLines = 30_000
	// MaxPolicyReach limits how many license lines the rules of a policy apply to in total, including the components of
	// packages. A line counts once for each rule. Rules for all features are compiled only once, so they do not count.
	MaxPolicyReach = 1_000_000
)

func (e *Entitlement) expandedLines() int {
	if e.Package.Suite {
		return len(e.Package.Components) + 1
	}
	return max(1, len(e.Package.Components))
}

func countLines(licenses ...*License) (n int) {
	for _, x := range licenses {
		for i := range x.Entitlements {
			n += x.Entitlements[i].expandedLines()
		}
	}
	return n
}

// ExpandedLines returns the number of lines in the license, counting each component of a package. The result must not
// exceed MaxLicenseLines.
func (x *License) ExpandedLines() int { return countLines(x) }

// policySize measures how many license lines and reservations a policy involves with a given set of licenses.
type policySize struct {
	reach int
	// most is the highest number of reservations of any feature, and feature is the first feature that has that many.
	most    int
	feature string
}

func sizeOfPolicy(p *Policy, licenses []*License) (size policySize) {
	rules, reserved := map[string]int{}, map[string]int{}
	for i := range p.Rules {
		r := &p.Rules[i]
		name := selectorOf(r.Feature).name
		rules[name]++
		if r.Kind == RuleReserve {
			reserved[name]++
		}
	}
	for _, x := range licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			size.reach += rules[e.Feature] * e.expandedLines()
			for _, c := range e.Package.Components {
				size.reach += rules[c.Feature]
			}
		}
	}
	packages := packagesIn(licenses, func(name string) bool { return reserved[name] > 0 })
	total := map[string]int{}
	for name, n := range reserved {
		features := []string{name}
		if pkg := packages[name]; pkg != nil {
			features = pkg.outsideSuites
		}
		for _, feature := range features {
			total[feature] += n
		}
	}
	for feature, n := range total {
		if n > size.most || n == size.most && feature < size.feature {
			size.most = n
			size.feature = feature
		}
	}
	return size
}

// refuse returns a refusal if the policy exceeds a limit and is also larger than the size that the caller tolerates.
// Before log version 5, excess reservations are ignored instead of refused.
func (s policySize) refuse(tolerated policySize, limitReservations bool) *Refusal {
	switch {
	case s.reach > max(MaxPolicyReach, tolerated.reach):
		return refuse(Invalid, "the rules of the policy would apply to %d license entries in total, counting each component of a package; the limit is %d, so combine rules by using groups", s.reach, MaxPolicyReach)
	case limitReservations && s.most > max(MaxReservations, tolerated.most):
		return refuse(Invalid, "feature %s would have %d reservations, including those of its packages; the limit is %d, so reserve seats for groups instead", s.feature, s.most, MaxReservations)
	}
	return nil
}

// checkPolicySize refuses a policy that is too large for its tenant's licenses.
func (t *tables) checkPolicySize(p *Policy) *Refusal {
	return sizeOfPolicy(p, t.licensesOf(p.Tenant)).refuse(policySize{}, t.applies(expandedSizeIsLimited))
}

// checkLicenseSize refuses a license that is too large, alone or with the other licenses and the policy of its tenant.
// A license from an earlier release may already exceed a limit. Its replacement is accepted unless it exceeds the limit
// by more.
func (t *tables) checkLicenseSize(x *License) *Refusal {
	before := t.licensesOf(x.Tenant)
	after := withLicense(before, x)
	replaced := 0
	if old := t.findLicense(x); old != nil {
		replaced = countLines(old)
	}
	lines := countLines(x)
	if lines > max(MaxLicenseLines, replaced) {
		return refuse(Invalid, "license %s has %d entries, counting each component of a package; the limit is %d, so ask the vendor to split it", x.ID, lines, MaxLicenseLines)
	}
	if total := countLines(after...); total > MaxTenantLines && lines > replaced {
		return refuse(Invalid, "with license %s, tenant %s would have %d license entries, counting each component of a package; the limit is %d, so remove expired licenses first", x.ID, x.Tenant, total, MaxTenantLines)
	}
	policy := t.policyOf(x.Tenant)
	if policy == nil {
		return nil
	}
	size := sizeOfPolicy(policy, after)
	limitReservations := t.applies(expandedSizeIsLimited)
	if size.refuse(policySize{}, limitReservations) == nil {
		return nil
	}
	refusal := size.refuse(sizeOfPolicy(policy, before), limitReservations)
	if refusal != nil {
		refusal.Message = "license " + x.ID + " does not fit the tenant's policy: " + refusal.Message
	}
	return refusal
}
