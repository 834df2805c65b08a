package encode

import (
	"slices"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// Pools converts the status of pools.
func Pools(pools []lease.PoolStatus) []*pb.PoolStatus {
	out := make([]*pb.PoolStatus, len(pools))
	for i, p := range pools {
		out[i] = addLicenseTerms(&pb.PoolStatus{
			Feature:          p.Feature,
			Version:          p.Version,
			Total:            int32(p.Total),
			InUse:            int32(p.InUse),
			Reserved:         int32(p.Reserved),
			Booked:           int32(p.Booked),
			ReservedFor:      poolReservations(p.ReservedFor),
			OverdraftAllowed: int32(p.OverdraftAllowed),
			Queued:           int32(p.Queued),
			Vendor:           p.Vendor,
			Expiry:           Date(p.Expiry),
			Tz:               license.FormatZone(p.Zone),
			Expiring:         int32(p.Expiring),
			Tenant:           p.Tenant,
			External:         externalPool(p.External),
		}, &pools[i])
		if p.External != nil {
			out[i].External.IdleHeadroom = int32(p.IdleHeadroom())
		}
		out[i].Ends = poolEnds(p.Ends)
	}
	return out
}

func poolEnds(ends []lease.End) (out []*pb.PoolEnd) {
	for _, e := range ends {
		out = append(out, &pb.PoolEnd{Seats: int32(e.Seats), At: Date(e.At), Tz: license.FormatZone(e.Zone), GraceEnd: Date(e.GraceEnd)})
	}
	return out
}

// Changes converts the calendar of what a license changes.
func Changes(rows []lease.EditionChange) (out []*pb.EditionChange) {
	seats := func(s lease.EditionSeats) *pb.EditionSeats {
		out := &pb.EditionSeats{Versions: s.Versions, Seats: int32(s.Seats), Uncounted: s.Uncounted, Paid: int32(s.Paid), Named: int32(s.Named), Ends: poolEnds(s.Ends),
			EndAtExpiry: s.EndAtExpiry}
		for _, n := range s.ByVersion {
			out.ByVersion = append(out.ByVersion, int32(n))
		}
		return out
	}
	for _, c := range rows {
		out = append(out, &pb.EditionChange{
			Feature: c.Feature, Variant: c.Variant, Suite: c.Suite, Before: seats(c.Before), Without: seats(c.Without), After: seats(c.After),
			From: Date(c.From), Tz: license.FormatZone(c.Zone), InUse: int32(c.InUse), Omitted: c.Omitted, Loses: c.Loses,
		})
	}
	return out
}

// addLicenseTerms adds a pool's license terms and computed seat counts to its API message.
func addLicenseTerms(out *pb.PoolStatus, p *lease.PoolStatus) *pb.PoolStatus {
	out.Uncounted = p.Uncounted
	out.OverUse = int32(p.OverUse)
	out.InGrace = int32(p.InGrace)
	out.GraceEnd = Date(p.GraceEnd)
	free := int32(p.Free)
	out.HeldBack = int32(p.HeldBack)
	out.Free = &free
	out.Packages = p.Packages
	out.Drawn = int32(p.Drawn)
	out.LicensedOverdraft = int32(p.LicensedOverdraft)
	out.BorrowHours = uint32(p.BorrowHours)
	if d := p.Draw; d.Of != "" {
		out.Draw = &pb.PoolDraw{Feature: d.Of, Cost: int32(d.Cost), Per: int32(d.Per), Suite: d.Suite}
	}
	out.Terms = &pb.PoolTerms{
		Variant: p.Variant, LingerMs: Millis(p.LingerMin), IdleFloorMs: Millis(p.IdleFloor), MinCheckoutMs: Millis(p.MinCheckout), Suite: p.Suite,
		MaxLeaseTimeMs: Millis(p.MaxLeaseTime), NoBorrowReclaim: p.NoBorrowReclaim, EndAtExpiry: p.EndAtExpiry, NamedUsers: p.NamedUsers,
	}
	for _, x := range p.Provenances {
		out.Terms.SignedBy = append(out.Terms.SignedBy, strings.Fields(x.Keys)...)
		out.Terms.Bound = out.Terms.Bound || x.Bound
	}
	out.Terms.SignedBy = slices.Compact(slices.Sorted(slices.Values(out.Terms.SignedBy)))
	return out
}

func poolReservations(list []lease.Reservation) []*pb.PoolReservation {
	var out []*pb.PoolReservation
	for _, x := range list {
		out = append(out, &pb.PoolReservation{WhoType: x.For.Type.String(), Who: x.For.Name, Seats: int32(x.Seats), Of: int32(x.Of), Unprotected: x.Unprotected})
	}
	return out
}
