package clienttest

import (
	"cmp"
	"encoding/json"
	"math"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The functions in this file skip the validation that a real node performs, because the SDK is their only
// caller.

func sessionOf(r interface {
	GetSessionId() string
	GetSessionSecret() string
	GetIncarnation() uint64
}, seq uint64) lease.SessionRef {
	ref := lease.SessionRef{Incarnation: r.GetIncarnation(), Seq: seq}
	ref.ID, _ = lease.ParseSessionID(r.GetSessionId())
	copy(ref.Digest[:], r.GetSessionSecret())
	return ref
}

func principalOf(r interface {
	GetUser() string
	GetHost() string
	GetDisplay() string
	GetVendorDefined() string
}) lease.Principal {
	return lease.Principal{User: r.GetUser(), Host: r.GetHost(), Display: r.GetDisplay(), VendorDefined: r.GetVendorDefined()}
}

func itemOf(r interface {
	GetFeature() string
	GetVersion() string
	GetCount() int32
	GetAccept() *pb.Accept
}) lease.Item {
	a := r.GetAccept()
	return lease.Item{Feature: r.GetFeature(), Version: r.GetVersion(), Count: int(cmp.Or(r.GetCount(), 1)),
		Accept: lease.Accept{Keys: strings.Join(a.GetVendors(), " "), Bound: a.GetBound(), Variant: a.GetVariant()}}
}

func refsOf(list []*pb.LeaseRef) (refs []lease.Ref) {
	for _, r := range list {
		refs = append(refs, lease.Ref{ID: lease.ID(r.Id), Token: lease.Token(r.FencingToken)})
	}
	return refs
}

func sessionPB(s lease.SessionInfo) *pb.Session {
	return &pb.Session{Id: s.ID.String(), Incarnation: s.Incarnation, HeartbeatMs: millis(s.Heartbeat)}
}

func leasesPB(leases []lease.Lease) (list []*pb.Lease) {
	for _, l := range leases {
		x := &pb.Lease{Id: uint64(l.ID), FencingToken: uint64(l.Token), Handle: uint32(l.Handle), Feature: l.Feature, Version: l.Version,
			Count: int32(l.Count), State: l.State.String(), RemainingMs: millis(l.Remaining), GraceMs: millis(l.Grace),
			LicenseId: l.Origin.Licence, Customer: l.Origin.Customer, Vendor: l.Vendor, Variant: l.Origin.Variant, Attributes: l.Origin.Attributes.List()}
		if l.Origin.End != 0 {
			x.LicenseEnd = l.Origin.End.Time().Format(time.RFC3339)
		}
		for _, seat := range l.Seats {
			x.Seats = append(x.Seats, int32(seat))
		}
		list = append(list, x)
	}
	return list
}

func millis(d time.Duration) uint32 { return uint32(min(d.Milliseconds(), math.MaxUint32)) }

func refusal(p *pb.Problem) error {
	st, err := status.New(codes.Aborted, p.Message).WithDetails(p)
	if err != nil {
		return err
	}
	return st.Err()
}

func jsonOf(v any) []byte {
	text, _ := json.Marshal(v) // cannot fail, because v contains only strings and numbers
	return text
}
