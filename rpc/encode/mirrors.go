package encode

import (
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// ExternalKey converts the key of a mirrored pool.
func ExternalKey(k lease.ExternalKey) *pb.ExternalKey {
	return &pb.ExternalKey{Server: k.Server, Vendor: k.Vendor, Feature: k.Feature, Version: k.Version}
}

// ExternalFacts converts what a mirror has reported about a pool.
func ExternalFacts(f *lease.ExternalFacts) *pb.ExternalFacts {
	x := &pb.ExternalFacts{HighestVersion: f.Highest, Headroom: int32(f.Headroom), UseLicense: f.UseLicense,
		Reservations: externalReservations(f.Reservations), Queue: externalWaiters(f.Queue)}
	if f.Total != lease.UnknownTotal {
		x.Total = new(int32(f.Total))
	}
	for _, e := range f.Ends {
		x.Ends = append(x.Ends, &pb.PoolEnd{Seats: int32(e.Seats), At: Date(e.At), Tz: license.FormatZone(e.Zone)})
	}
	return x
}

func externalReservations(list []lease.ExternalReservation) (out []*pb.ExternalReservation) {
	for _, r := range list {
		out = append(out, &pb.ExternalReservation{WhoType: r.For.Type.String(), Who: r.For.Name, Seats: int32(r.Seats)})
	}
	return out
}

func externalWaiters(list []lease.ExternalWaiter) (out []*pb.ExternalWaiter) {
	for _, w := range list {
		out = append(out, &pb.ExternalWaiter{User: w.User, Host: w.Host, Version: w.Version, Count: int32(w.Count)})
	}
	return out
}

func externalPool(x *lease.ExternalStatus) *pb.ExternalPool {
	if x == nil {
		return nil
	}
	return &pb.ExternalPool{Mirror: x.Mirror, Server: x.Server, ReportAgeMs: AgeMillis(x.ReportAge), Stale: x.Stale, HighestVersion: x.Highest,
		ExpiryUnknown: x.ExpiryUnknown, Headroom: int32(x.Headroom), Reservations: externalReservations(x.Reservations), Queue: externalWaiters(x.Queue)}
}

func externalLease(x *lease.ExternalLease) *pb.ExternalLease {
	if x == nil {
		return nil
	}
	return &pb.ExternalLease{Mirror: x.Mirror, Server: x.Server, StartUnknown: x.StartUnknown, Linger: x.Linger, Stale: x.Stale}
}

// ExternalQueues converts the wait queues of third-party license servers.
func ExternalQueues(pools []lease.ExternalPoolRecord) (out []*pb.ExternalQueue) {
	for i := range pools {
		p := &pools[i]
		out = append(out, &pb.ExternalQueue{Tenant: p.Tenant, Mirror: p.Mirror, Key: ExternalKey(p.ExternalKey), Waiters: externalWaiters(p.Queue)})
	}
	return out
}
