package lease

import (
	"fmt"
	"strings"
)

// ExplainMissingLicense rewrites the refusal of a checkout that no license covers for the person who reads it. The result
// omits the default tenant and names the latest revocation of an accepted vendor. It returns other refusals unchanged.
//
// Refusals are part of the replicated state, so the ledger itself cannot change their text without a new log version.
func (ld *Ledger) ExplainMissingLicense(tenant string, items []Item, r *Refusal) *Refusal {
	for _, it := range items {
		explained := *r
		switch {
		case r.Message == missingLicenseText(DefaultTenant, it.Feature):
			explained.Message = "no license has the feature " + it.Feature
		case r.Message == missingLicenseText(tenant, it.Feature):
		case strings.HasPrefix(r.Message, "feature "+it.Feature+" has no license "):
		default:
			continue
		}
		// A revocation does not record the features of its license.
		if c := ld.latestRevocation(tenant, it.Accept); c != nil {
			explained.Message += fmt.Sprintf(" (%s revoked the license %s on %s, which may have included it)", c.Vendor, c.Name, dayText(c.Issued))
		}
		return &explained
	}
	return r
}

func missingLicenseText(tenant, feature string) string {
	return "no license of tenant " + tenant + " has the feature " + feature
}

func (ld *Ledger) latestRevocation(tenant string, a Accept) (latest *Cutoff) {
	for _, c := range ld.cutoffsOf(tenant) {
		if c.Kind == Revocation && a.namesVendor(c.Vendor) && (latest == nil || c.Issued > latest.Issued) {
			latest = c
		}
	}
	return latest
}
