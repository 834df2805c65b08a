package seats

import (
	"context"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/internal/owner"
	"github.com/seatkeeper/seatkeeper/lease/names"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// This file keeps the session in a state file with the job that has opened it.

// A job is what a checkout says about its owner.
type job struct {
	// named has the values that the command was given.
	named owner.Owner
	// tenant is the one that a new session gets, from the flag or from the settings.
	tenant          string
	bookingOptional bool
	items           []*pb.Item
}

// owner returns the owner of a session that the job opens.
func (j job) owner() owner.Owner {
	return j.named.Inherit(owner.Owner{Tenant: j.tenant, User: userOrLogin("")})
}

// forJob returns the session that a job's checkout uses. That is a new one if the session belongs to another job that holds
// no seats.
func (s *Session) forJob(ctx context.Context, c *cli.Conn, j job) (*Session, error) {
	switch {
	case s.Owner == nil && s.minted:
		s.Owner = new(j.owner())
		return s, nil
	case s.Owner == nil:
		return s, nil
	}

	difference, err := s.compare(ctx, c, j)
	if err != nil || difference == nil {
		return s, cli.APIError(err)
	}
	for id, token := range s.Leases {
		// Unlike a heartbeat, this does not keep the seats of a job that has crashed.
		lease, err := c.Seats.Verify(ctx, &pb.VerifyRequest{LeaseId: id, FencingToken: token, Tenant: s.Tenant})
		if err != nil {
			return nil, cli.APIError(err)
		}
		if lease.Valid {
			return nil, cli.Exitf(cli.ExitError1, "the session in %s belongs to another job, because %v: use another file, or first release its seats with `seatkeeper checkin --state %[1]s`",
				s.file, difference)
		}
	}

	// The session may have a queue entry, or a lease that it has never heard of. If this fails, they expire.
	_, _ = c.Seats.Checkin(ctx, &pb.CheckinRequest{SessionId: s.ID, SessionSecret: s.Secret, Incarnation: s.Incarnation, Close: true, Tenant: s.Owner.Tenant})
	return newSession(s.file).forJob(ctx, c, j)
}

// compare returns how a job differs from the session's owner. Once the session has had a seat, a checkout inherits what it omits.
func (s *Session) compare(ctx context.Context, c *cli.Conn, j job) (*owner.Difference, error) {
	if !s.Opened {
		return owner.Compare(*s.Owner, j.owner()), nil
	}
	if s.Owner.Tenant == "" {
		j.named.Tenant = "" // the access token has chosen the tenant, and the cluster refuses another one
	}

	for {
		d := owner.Compare(*s.Owner, j.named.Inherit(*s.Owner))
		switch {
		case d != nil && d.Field == owner.User:
			me, err := c.Client.Access().WhoAmI(ctx, &pb.WhoAmIRequest{})
			if err != nil || !names.VerifiedUser(me.GetUser()).Matches(names.User(j.named.User)) {
				return d, err
			}
			j.named.User = "" // the cluster has replaced the login name with the user of the access token
		case d != nil && d.Field == owner.Booking && j.bookingOptional:
			preview := &pb.PreviewRequest{Items: j.items, Booking: j.named.Booking, User: s.Owner.User, UserIsDefault: true, Tenant: s.Tenant}
			if exists, err := wire.BookingExists(ctx, c.Seats, preview); err != nil || exists {
				return d, err
			}
			j.named.Booking = ""
		default:
			return d, nil
		}
	}
}
