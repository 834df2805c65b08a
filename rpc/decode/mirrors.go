package decode

import (
	"fmt"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

var presences = map[string]lease.Presence{
	"":               lease.PoolListed,
	wire.PoolLoading: lease.PoolLoading,
	wire.PoolMissing: lease.PoolMissing,
	wire.PoolRemoved: lease.PoolRemoved,
}

// ExternalChange decodes what a mirror reports about one pool. The caller adds the position in the request to an error.
func ExternalChange(x *pb.ExternalChange) (c lease.ExternalChange, err error) {
	presence, known := presences[x.GetState()]
	if !known {
		return c, fmt.Errorf("unknown state %.40q: use loading, missing or removed, or leave it empty", x.GetState())
	}
	c = lease.ExternalChange{ExternalKey: externalKeyOf(x.GetKey()), Was: externalKeyOf(x.GetWas()), Presence: presence, Ended: x.GetEnded()}
	for _, h := range x.GetBegun() {
		start, err := optionalDate(h.GetStart())
		if err != nil {
			return c, err
		}
		c.Begun = append(c.Begun, lease.ExternalCheckout{ID: h.GetId(), User: h.GetUser(), Host: h.GetHost(), Display: h.GetDisplay(),
			Version: h.GetVersion(), PoolVersion: h.GetPoolVersion(), Count: int(h.GetCount()), Start: start, Linger: h.GetLinger()})
	}
	c.ExternalFacts, err = externalFactsOf(x.GetFacts())
	return c, err
}

func optionalDate(text string) (lease.Date, error) {
	if text == "" {
		return 0, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return 0, fmt.Errorf("%.40q is not an RFC 3339 time", text)
	}
	return lease.DateOf(t), nil
}

func externalKeyOf(x *pb.ExternalKey) lease.ExternalKey {
	return lease.ExternalKey{Server: x.GetServer(), Vendor: x.GetVendor(), Feature: x.GetFeature(), Version: x.GetVersion()}
}

func externalFactsOf(x *pb.ExternalFacts) (f lease.ExternalFacts, err error) {
	f = lease.ExternalFacts{Total: lease.UnknownTotal, Highest: x.GetHighestVersion(), Headroom: int(x.GetHeadroom()), UseLicense: x.GetUseLicense()}
	if x != nil && x.Total != nil {
		f.Total = int(x.GetTotal())
	}
	for _, e := range x.GetEnds() {
		end := lease.ExternalEnd{Seats: int(e.GetSeats())}
		if end.At, err = optionalDate(e.GetAt()); err != nil {
			return f, err
		}
		if e.GetTz() != "" {
			offset, err := time.Parse("-07:00", e.GetTz())
			if err != nil {
				return f, fmt.Errorf("%.40q is not a UTC offset such as +05:30", e.GetTz())
			}
			_, seconds := offset.Zone()
			end.Zone = seconds / 60
		}
		f.Ends = append(f.Ends, end)
	}
	for _, r := range x.GetReservations() {
		kind, known := lease.SubjectTypeOf(r.GetWhoType())
		if !known && r.GetWhoType() != "" {
			return f, fmt.Errorf("unknown who_type %.40q", r.GetWhoType())
		}
		f.Reservations = append(f.Reservations, lease.ExternalReservation{For: lease.Subject{Type: kind, Name: r.GetWho()}, Seats: int(r.GetSeats())})
	}
	for _, w := range x.GetQueue() {
		f.Queue = append(f.Queue, lease.ExternalWaiter{User: w.GetUser(), Host: w.GetHost(), Version: w.GetVersion(), Count: int(w.GetCount())})
	}
	return f, nil
}
