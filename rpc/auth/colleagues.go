package auth

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// This file keeps the names of other users from clients and vendors. A reservation's owner counts as one, because its free seats
// show when the owner works. That includes hosts, groups and projects, which often belong to one person.

// HidesColleagues reports whether the caller may not learn the names of other users.
func (c Caller) HidesColleagues() bool { return c.IsClient() && !c.ShowHolders || c.isVendor() }

func (c Caller) hideColleagues(response any) {
	switch r := response.(type) {
	case *pb.StatusResponse:
		for _, p := range r.Pools {
			c.hideColleaguesOfPool(p)
		}
	case *pb.LicenseCheckResponse:
		for _, p := range slices.Concat(r.Before, r.After) {
			c.hideColleaguesOfPool(p)
		}
	case *pb.CheckoutResponse:
		HideReservations(r)
	case *pb.PreviewResponse:
		for _, item := range r.Items {
			hideReservation(item.Reason, &item.Rule)
		}
	case *pb.DenialsResponse:
		for _, d := range r.Denials {
			hideReservation(d.Reason, &d.Rule)
		}
	}
}

// hideColleaguesOfPool combines the reservations of others into one without an owner. It has no total, because the difference
// would show how many of those seats are in use.
func (c Caller) hideColleaguesOfPool(p *pb.PoolStatus) {
	others := &pb.PoolReservation{}
	p.ReservedFor = slices.DeleteFunc(p.ReservedFor, func(r *pb.PoolReservation) bool {
		own := c.IsClient() && r.WhoType == lease.SubjectUser.String() && c.Reader().Owns(r.Who)
		if !own {
			others.Seats += r.Seats
		}
		return !own
	})
	if others.Seats > 0 {
		p.ReservedFor = append(p.ReservedFor, others)
	}
	if x := p.External; x != nil {
		x.Queue = nil
		x.Reservations = slices.DeleteFunc(x.Reservations, func(r *pb.ExternalReservation) bool { return r.Who != "" })
	}
}

// HideReservations removes the owners of reservations from the items that a partial checkout did not get.
func HideReservations(r *pb.CheckoutResponse) {
	for _, item := range r.Refused {
		hideReservation(item.Reason, &item.Rule)
	}
}

func hideReservation(reason string, rule **string) {
	if reason == string(lease.ReservedForOthers) {
		*rule = nil
	}
}

// WithoutReservation returns an error that does not name the reservation that caused it.
func WithoutReservation(err error) error {
	refusal, ok := err.(*lease.Refusal)
	if !ok || refusal.Reason != lease.ReservedForOthers {
		return err
	}
	hidden := *refusal
	hidden.Rule = nil
	return &hidden
}
