package rpc

import (
	"math"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// millis converts d to milliseconds. It rounds down, so that a client never overestimates the time it has left.
func millis(d time.Duration) uint32 {
	return uint32(min(max(d.Milliseconds(), 0), math.MaxUint32))
}

func date(c lease.Date) string { return decode.FormatDate(c) }

// until returns the end date of a borrowed lease. For a lease that is not borrowed, the result is nil, so that the
// response omits the field.
func until(l lease.Lease) *string {
	if l.Until == 0 {
		return nil
	}
	s := date(l.Until)
	return &s
}

// appendReused appends an empty message to a list, and returns the list and the message. To avoid an allocation, it
// reuses a message that is left in the slice's spare capacity.
func appendReused[M any](list []*M) ([]*M, *M) {
	n := len(list)
	if n == cap(list) {
		list = append(list, nil)
	}
	list = list[:n+1]
	if list[n] == nil {
		list[n] = new(M)
	}
	return list, list[n]
}

func sessionPB(s lease.SessionInfo) *pb.Session {
	x := pb.SessionFromVTPool()
	x.Id = s.ID.String()
	x.Incarnation = s.Incarnation
	x.HeartbeatMs = millis(s.Heartbeat)
	return x
}

func seatsPB(out []int32, seats []int) []int32 {
	out = slices.Grow(out, len(seats))
	for _, n := range seats {
		out = append(out, int32(n))
	}
	return out
}

func leasePB(l lease.Lease) *pb.Lease { return leasesPB(nil, []lease.Lease{l})[0] }

// leasesPB converts leases to API messages. The destination slice must be empty, and messages in its spare capacity are
// reused.
func leasesPB(out []*pb.Lease, ls []lease.Lease) []*pb.Lease {
	out = slices.Grow(out, len(ls))
	for i := range ls {
		var x *pb.Lease
		l := &ls[i]
		out, x = appendReused(out)
		x.Id = uint64(l.ID)
		x.Handle = uint32(l.Handle)
		x.FencingToken = uint64(l.Token)
		x.Feature = l.Feature
		x.Version = l.Version
		x.Count = int32(l.Count)
		x.Seats = seatsPB(x.Seats, l.Seats)
		x.State = l.State.String()
		x.RemainingMs = millis(l.Remaining)
		x.GraceMs = millis(l.Grace)
		x.Until = until(*l)
		x.Overdraft = overdraftPB(l)
		x.Vendor = l.Vendor
		x.Variant = l.Origin.Variant
		x.LicenseId = l.Origin.Licence
		x.Customer = l.Origin.Customer
		x.LicenseEnd = date(l.Origin.End)
		x.Attributes = l.Origin.Attributes.List()
	}
	return out
}

func lostPB(ls []lease.Lost) []*pb.LostLease {
	out := make([]*pb.LostLease, len(ls))
	for i, l := range ls {
		out[i] = &pb.LostLease{Id: uint64(l.ID), FencingToken: uint64(l.Token), Feature: l.Feature, Reason: l.Reason.String()}
	}
	return out
}

// releasedPB converts released leases to API messages. The destination slice must be empty, and messages in its spare
// capacity are reused.
func releasedPB(out []*pb.ReleasedLease, rs []lease.Released) []*pb.ReleasedLease {
	out = slices.Grow(out, len(rs))
	for i := range rs {
		var x *pb.ReleasedLease
		r := &rs[i]
		out, x = appendReused(out)
		x.Id = uint64(r.ID)
		x.FencingToken = uint64(r.Token)
		x.Feature = r.Feature
		x.Count = int32(r.Count)
		x.Reason = r.Reason.String()
	}
	return out
}

func previewPB(items []lease.PreviewItem) []*pb.PreviewItem {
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

func entryPB(l lease.Lease) *pb.LeaseEntry {
	return &pb.LeaseEntry{
		Id:               uint64(l.ID),
		Handle:           uint32(l.Handle),
		Feature:          l.Feature,
		Version:          l.Version,
		Count:            int32(l.Count),
		Seats:            seatsPB(nil, l.Seats),
		User:             l.Principal.User,
		Host:             l.Principal.Host,
		Display:          l.Principal.Display,
		Project:          l.Principal.Project,
		SessionId:        l.Session.String(),
		State:            l.State.String(),
		FencingToken:     uint64(l.Token),
		Since:            date(l.Since),
		RemainingMs:      millis(l.Remaining),
		GraceMs:          millis(l.Grace),
		Tenant:           l.Tenant,
		InstanceId:       l.InstanceID,
		RequestedVersion: l.RequestedVersion,
		Until:            until(l),
		Overdraft:        overdraftPB(&l),
		Vendor:           l.Vendor,
		Charge:           l.Charge,
		Sharers:          uint32(l.Sharers),
		Draw:             drawPB(l.Drawn),
		LicenseId:        l.Origin.Licence,
		Customer:         l.Origin.Customer,
		Variant:          l.Origin.Variant,
		LicenseEnd:       date(l.Origin.End),
		External:         externalLeasePB(l.External),
	}
}

func drawPB(d *lease.Drawn) *pb.LeaseDraw {
	if d == nil {
		return nil
	}
	return &pb.LeaseDraw{Id: d.ID, Feature: d.Feature, Version: d.Version, Seats: int32(d.Seats)}
}

func entriesPB(ls []lease.Lease) []*pb.LeaseEntry {
	out := make([]*pb.LeaseEntry, len(ls))
	for i, l := range ls {
		out[i] = entryPB(l)
	}
	return out
}

func poolsPB(pools []lease.PoolStatus) []*pb.PoolStatus {
	out := make([]*pb.PoolStatus, len(pools))
	for i, p := range pools {
		out[i] = addLicenseTerms(&pb.PoolStatus{
			Feature:          p.Feature,
			Version:          p.Version,
			Total:            int32(p.Total),
			InUse:            int32(p.InUse),
			Reserved:         int32(p.Reserved),
			Booked:           int32(p.Booked),
			ReservedFor:      reservedPB(p.ReservedFor),
			OverdraftAllowed: int32(p.OverdraftAllowed),
			Queued:           int32(p.Queued),
			Vendor:           p.Vendor,
			Expiry:           date(p.Expiry),
			Tz:               license.FormatZone(p.Zone),
			Expiring:         int32(p.Expiring),
			Tenant:           p.Tenant,
			External:         externalPoolPB(p.External),
		}, &pools[i])
		for _, e := range p.Ends {
			out[i].Ends = append(out[i].Ends, &pb.PoolEnd{Seats: int32(e.Seats), At: date(e.At), Tz: license.FormatZone(e.Zone), GraceEnd: date(e.GraceEnd)})
		}
	}
	return out
}

// overdraftPB returns nil unless the lease uses an overdraft seat, so that most responses omit the field.
func overdraftPB(l *lease.Lease) *bool {
	if !l.Overdraft {
		return nil
	}
	yes := true
	return &yes
}
