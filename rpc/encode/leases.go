package encode

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// until returns the end date of a borrowed lease. For a lease that is not borrowed, the result is nil, so that the
// response omits the field.
func until(l lease.Lease) *string {
	if l.Until == 0 {
		return nil
	}
	s := Date(l.Until)
	return &s
}

// Session converts a session, without its secret. The message comes from a pool.
func Session(s lease.SessionInfo) *pb.Session {
	x := pb.SessionFromVTPool()
	x.Id = s.ID.String()
	x.Incarnation = s.Incarnation
	x.HeartbeatMs = Millis(s.Heartbeat)
	return x
}

func appendSeats(out []int32, seats []int) []int32 {
	out = slices.Grow(out, len(seats))
	for _, n := range seats {
		out = append(out, int32(n))
	}
	return out
}

// Lease converts a lease for its holder. LeaseEntry converts it for a listing.
func Lease(l lease.Lease) *pb.Lease { return Leases(nil, []lease.Lease{l})[0] }

// Leases converts leases to API messages. The destination slice must be empty, and messages in its spare capacity are
// reused.
func Leases(out []*pb.Lease, ls []lease.Lease) []*pb.Lease {
	out = slices.Grow(out, len(ls))
	for i := range ls {
		var x *pb.Lease
		l := &ls[i]
		out, x = AppendReused(out)
		x.Id = uint64(l.ID)
		x.Handle = uint32(l.Handle)
		x.FencingToken = uint64(l.Token)
		x.Feature = l.Feature
		x.Version = l.Version
		x.Count = int32(l.Count)
		x.Seats = appendSeats(x.Seats, l.Seats)
		x.State = l.State.String()
		x.RemainingMs = Millis(l.Remaining)
		x.GraceMs = Millis(l.Grace)
		x.Until = until(*l)
		x.Overdraft = overdraft(l)
		x.Vendor = l.Vendor
		x.Variant = l.Origin.Variant
		x.LicenseId = l.Origin.Licence
		x.Customer = l.Origin.Customer
		x.LicenseEnd = Date(l.Origin.End)
		x.Attributes = l.Origin.Attributes.List()
	}
	return out
}

// Lost converts the leases that a session has lost.
func Lost(ls []lease.Lost) []*pb.LostLease {
	out := make([]*pb.LostLease, len(ls))
	for i, l := range ls {
		out[i] = &pb.LostLease{Id: uint64(l.ID), FencingToken: uint64(l.Token), Feature: l.Feature, Reason: l.Reason.String()}
	}
	return out
}

// Released converts released leases to API messages. The destination slice must be empty, and messages in its spare
// capacity are reused.
func Released(out []*pb.ReleasedLease, rs []lease.Released) []*pb.ReleasedLease {
	out = slices.Grow(out, len(rs))
	for i := range rs {
		var x *pb.ReleasedLease
		r := &rs[i]
		out, x = AppendReused(out)
		x.Id = uint64(r.ID)
		x.FencingToken = uint64(r.Token)
		x.Feature = r.Feature
		x.Count = int32(r.Count)
		x.Reason = r.Reason.String()
	}
	return out
}

// Preview converts the results of a preview.
func Preview(items []lease.PreviewItem) []*pb.PreviewItem {
	out := make([]*pb.PreviewItem, len(items))
	for i, it := range items {
		p := &pb.PreviewItem{Feature: it.Item.Feature, Version: it.Item.Version, Count: int32(it.Item.Count),
			Free: int32(it.Free), Granted: it.Refusal == nil,
			Position: uint32(it.Position)}
		if r := it.Refusal; r != nil {
			p.Reason = string(r.Reason)
			p.Message = r.Message
			p.Final = r.Final
			p.Detail = apierror.DetailOf(r)
			p.Rule = apierror.RuleOf(r)
		}
		out[i] = p
	}
	return out
}

// LeaseEntry converts a lease for a listing, which also shows who holds it.
func LeaseEntry(l lease.Lease) *pb.LeaseEntry {
	return &pb.LeaseEntry{
		Id:               uint64(l.ID),
		Handle:           uint32(l.Handle),
		Feature:          l.Feature,
		Version:          l.Version,
		Count:            int32(l.Count),
		Seats:            appendSeats(nil, l.Seats),
		User:             l.Principal.User,
		Host:             l.Principal.Host,
		Display:          l.Principal.Display,
		Project:          l.Principal.Project,
		SessionId:        l.Session.String(),
		State:            l.State.String(),
		FencingToken:     uint64(l.Token),
		Since:            Date(l.Since),
		RemainingMs:      Millis(l.Remaining),
		GraceMs:          Millis(l.Grace),
		Tenant:           l.Tenant,
		InstanceId:       l.InstanceID,
		RequestedVersion: l.RequestedVersion,
		Until:            until(l),
		Overdraft:        overdraft(&l),
		Vendor:           l.Vendor,
		Charge:           l.Charge,
		Sharers:          uint32(l.Sharers),
		Draw:             leaseDraw(l.Drawn),
		LicenseId:        l.Origin.Licence,
		Customer:         l.Origin.Customer,
		Variant:          l.Origin.Variant,
		LicenseEnd:       Date(l.Origin.End),
		External:         externalLease(l.External),
	}
}

func leaseDraw(d *lease.Drawn) *pb.LeaseDraw {
	if d == nil {
		return nil
	}
	return &pb.LeaseDraw{Id: d.ID, Feature: d.Feature, Version: d.Version, Seats: int32(d.Seats)}
}

// LeaseEntries converts the leases of a listing.
func LeaseEntries(ls []lease.Lease) []*pb.LeaseEntry {
	out := make([]*pb.LeaseEntry, len(ls))
	for i, l := range ls {
		out[i] = LeaseEntry(l)
	}
	return out
}

// overdraft returns nil unless the lease uses an overdraft seat, so that most responses omit the field.
func overdraft(l *lease.Lease) *bool {
	if !l.Overdraft {
		return nil
	}
	yes := true
	return &yes
}

// StillInUse encodes a revoked lease whose seats remain in use. The seats stay in use either until the borrow period
// expires, or for the linger time that the license requires.
func StillInUse(l lease.Lease) *pb.LeaseEntry {
	x := LeaseEntry(l)
	if l.State == lease.Lingering {
		x.LingerMs = new(x.RemainingMs)
	}
	return x
}
