package encode

import (
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/decode"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// QueueEntry converts an entry of the wait queue.
func QueueEntry(p lease.QueueEntry) *pb.QueuePlace {
	return &pb.QueuePlace{
		Position:    uint32(p.Position),
		Ticket:      p.Ticket,
		Handle:      uint32(p.Handle),
		Items:       Items(p.Items),
		User:        p.Principal.User,
		Host:        p.Principal.Host,
		Display:     p.Principal.Display,
		SessionId:   p.Session.String(),
		Tenant:      p.Tenant,
		Priority:    int32(p.Priority),
		Since:       Date(p.Since),
		RemainingMs: Millis(p.Remaining),
		Booking:     p.Booking,
		Books:       p.Books,
		Label:       p.Label,
		Aside:       p.Aside,
	}
}

// Items converts the items of a request for seats.
func Items(items []lease.Item) (out []*pb.Item) {
	for _, it := range items {
		out = append(out, &pb.Item{Feature: it.Feature, Version: it.Version, Count: int32(it.Count), Accept: decode.FormatAccept(it.Accept)})
	}
	return out
}

// Refused converts the items that a partial checkout did not get.
func Refused(list []lease.Refused) (out []*pb.RefusedItem) {
	for _, x := range list {
		out = append(out, &pb.RefusedItem{Feature: x.Item.Feature, Version: x.Item.Version, Count: int32(x.Item.Count),
			Reason: string(x.Refusal.Reason), Message: x.Refusal.Message, Final: x.Refusal.Final,
			Detail: apierror.DetailOf(x.Refusal), Rule: apierror.RuleOf(x.Refusal)})
	}
	return out
}

// Booking converts a booking.
func Booking(x *lease.Booking) *pb.Booking {
	if x == nil {
		return nil
	}
	out := &pb.Booking{Id: x.ID, User: x.Only.User, Host: x.Only.Host, Project: x.Only.Project, By: x.By, Since: Date(x.Since),
		RemainingMs: uint64(x.Remaining.Milliseconds()), Tenant: x.Tenant, Label: x.Job.Label}
	if job := x.Job.Identity; job != (lease.Principal{}) {
		out.Job = &pb.JobIdentity{User: job.User, Host: job.Host, Project: job.Project, Ip: job.IP}
	}
	for _, l := range x.Lines {
		out.Items = append(out.Items, &pb.BookedItem{
			Feature: l.Feature, Version: l.Version, Count: int32(l.Count), Used: int32(l.Used), Requeued: int32(l.Requeued),
			RequestedVersion: l.RequestedVersion, Accept: decode.FormatAccept(l.Accept), Variant: l.Variant,
		})
	}
	return out
}
