package encode

import (
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// License converts a license to its API message. The standings argument gives the state of each feature, such as
// valid or expired. If no states are given, they are derived from each feature's start and expiry dates.
func License(l lease.License, standings []lease.Standing, now lease.Date) *pb.License {
	out := &pb.License{Id: l.ID, Vendor: l.Vendor, Tenant: l.Tenant, Customer: l.Customer, Cluster: l.Cluster, Issued: Date(l.Issued),
		Final: l.Final, Revoked: l.Revoked, SignedBy: strings.Fields(l.Provenance().Keys)}
	for i := range l.Entitlements {
		e := &l.Entitlements[i]
		state := e.StandingAt(now)
		if i < len(standings) {
			state = standings[i]
		}
		f := &pb.LicenseFeature{
			Feature: e.Feature, Version: e.Version, Count: int32(e.Count),
			Start: Date(e.Start), Expiry: Date(e.Expiry), Serial: e.Serial, LifespanMs: Millis(e.Profile.Lifespan),
			GraceMs: Millis(e.Profile.Grace), Share: license.FormatShare(e.Share), State: state.String(),
			Uncounted: e.Uncounted, GraceDays: uint32(e.GraceDays), Overdraft: int32(e.Overdraft), BorrowHours: uint32(e.BorrowHours),
			LingerMs: Millis(e.LingerMin), IdleFloorMs: Millis(e.IdleFloor), MinCheckoutMs: Millis(e.MinCheckout),
			MaxLeaseTimeMs: Millis(e.MaxLeaseTime), NoBorrowReclaim: e.NoBorrowReclaim, EndAtExpiry: e.EndAtExpiry, NamedUsers: e.NamedUsers,
			Lineage: &pb.LicenseLineage{Issued: Date(e.Issued), Supersedes: e.Supersedes, Tz: license.FormatZone(e.Zone), Variant: e.Variant, Attributes: e.Attributes},
		}
		if e.GraceDays > 0 {
			f.Lineage.GraceEnd = Date(e.GraceEnd())
		}
		if e.Draw.Of != "" {
			f.Tokens = &pb.LicenseTokens{Feature: e.Draw.Of, Cost: int32(e.Draw.Cost)}
		}
		if parts := e.Package.Components; len(parts) > 0 {
			f.Package = &pb.LicensePackage{Suite: e.Package.Suite}
			for _, c := range parts {
				f.Package.Components = append(f.Package.Components, &pb.LicenseComponent{Feature: c.Feature, Version: c.Version, Count: int32(c.Count)})
			}
		}
		out.Features = append(out.Features, f)
	}
	return out
}
