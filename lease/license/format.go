package license

import (
	"bytes"
	"cmp"
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Format returns the unsigned document for a license. Equal licenses produce equal bytes. The document can be read
// back with Parse if the license is within the format's limits and its dates are whole UTC days. Unlike Sign, Format
// does not validate the license. If the profile or share rule is the zero value, Format omits it so that the default
// applies. The Text field is ignored.
func Format(l lease.License) []byte {
	var b bytes.Buffer
	formatHeader(&b, &l)
	for _, e := range l.Entitlements {
		if len(l.Machines) > 0 { // Parse fills in these defaults, but a machine license cannot state them
			e.Profile = lease.Profile{}
			e.Share = lease.ShareRule{}
		}
		b.WriteString("\n")
		formatBlock(&b, &e)
	}
	return b.Bytes()
}

func formatHeader(b *bytes.Buffer, l *lease.License) {
	line := func(key, value string) { fmt.Fprintf(b, "%s: %s\n", key, value) }
	b.WriteString(formatLine + "\n")
	line("license", l.ID)
	line("vendor", l.Vendor)
	line("tenant", l.Tenant)
	if l.Customer != "" {
		line("customer", l.Customer)
	}
	line("cluster", cmp.Or(l.Cluster, anyCluster))
	for _, code := range l.Machines {
		line(machineKey, code)
	}
	line("issued", formatDay(l.Issued))
	if l.Final {
		line(termPrefix+finalKey, yesWord)
	}
	if l.Revoked {
		line(revokedKey, yesWord)
	}
}

func formatBlock(b *bytes.Buffer, e *lease.Entitlement) {
	line := func(key, value string) { fmt.Fprintf(b, "%s: %s\n", key, value) }
	line(blockOf(e), e.Feature)
	line("version", e.Version)
	line("count", formatSeats(e))
	for _, c := range e.Package.Components {
		line("component", formatComponent(c))
	}
	if e.Start != 0 {
		line("start", formatDay(zoned(e.Start, -e.Zone)))
	}
	line("expiry", formatLastDay(zoned(e.Expiry, -e.Zone)))
	line("serial", e.Serial)
	if e.Profile != (lease.Profile{}) {
		line("profile", formatProfile(e.Profile))
	}
	if e.Share != (lease.ShareRule{}) {
		line("share", FormatShare(e.Share))
	}
	formatTerms(e, line)
}

func blockOf(e *lease.Entitlement) string {
	switch {
	case e.Package.Suite:
		return "suite"
	case len(e.Package.Components) > 0:
		return "package"
	}
	return "feature"
}

// formatTerms writes the optional terms that are set.
func formatTerms(e *lease.Entitlement, line func(key, value string)) {
	some := func(is bool, key, value string) {
		if is {
			line(key, value)
		}
	}
	some(e.Draw.Of != "", "tokens", fmt.Sprint(e.Draw.Cost, " ", ofWord, " ", e.Draw.Of))
	some(e.GraceDays != 0, "grace", fmt.Sprint(e.GraceDays, " ", daysWord))
	some(e.Zone != 0, "tz", formatZone(e.Zone))
	some(e.Overdraft != 0, "overdraft", fmt.Sprint(e.Overdraft))
	some(e.BorrowHours != 0, "borrow", fmt.Sprint(e.BorrowHours, "h"))
	some(e.LingerMin != 0, "linger", formatSpan(e.LingerMin))
	some(e.IdleFloor != 0, "idle-floor", formatSpan(e.IdleFloor))
	some(e.MinCheckout != 0, "min-checkout", formatSpan(e.MinCheckout))
	some(e.MaxLeaseTime != 0, termPrefix+maxLeaseTimeKey, formatSpan(e.MaxLeaseTime))
	some(e.NoBorrowReclaim, termPrefix+borrowReclaimKey, offWord)
	some(e.EndAtExpiry, termPrefix+endAtExpiryKey, yesWord)
	some(e.NamedUsers, termPrefix+namedUsersKey, yesWord)
	some(e.Issued != 0, "issued", formatDay(e.Issued))
	some(len(e.Supersedes) > 0, "supersedes", strings.Join(e.Supersedes, " "))
	some(e.Variant != "", "variant", e.Variant)
	for _, a := range e.Attributes {
		line(attributeKey, a)
	}
}
