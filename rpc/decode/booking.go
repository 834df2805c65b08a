package decode

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// bookingAsk adapts a booking request to the interface that Items and Principal accept.
type bookingAsk struct{ *pb.BookingCreateRequest }

func (bookingAsk) GetDisplay() string       { return "" }
func (bookingAsk) GetVendorDefined() string { return "" }

// MakeBooking decodes a request to create a booking.
func MakeBooking(r *pb.BookingCreateRequest) (lease.MakeBooking, error) {
	items, err := Items(bookingAsk{r}, r.Count != nil)
	if err != nil {
		return lease.MakeBooking{}, err
	}
	return bookingOf(r, items)
}

// HoldBooking decodes a BookingHold request, which creates or keeps a booking and can wait for seats. The request's
// items are optional.
func HoldBooking(r *pb.BookingHoldRequest) (cmd lease.HoldBooking, err error) {
	create := &pb.BookingCreateRequest{Id: r.Id, Items: r.Items, ForMs: r.ForMs, User: r.User, Host: r.Host, Project: r.Project, Tenant: r.Tenant,
		Job: r.Job, Label: r.Label}
	if len(r.Items) > 0 {
		cmd.MakeBooking, err = MakeBooking(create)
	} else {
		cmd.MakeBooking, err = bookingOf(create, nil)
	}
	cmd.Wait = time.Duration(r.QueueMs) * time.Millisecond
	cmd.Shrink = r.Shrink
	return cmd, err
}

func bookingOf(r *pb.BookingCreateRequest, items []lease.Item) (none lease.MakeBooking, err error) {
	only, err := Principal(bookingAsk{r}, "")
	if err != nil {
		return none, err
	}
	if err = CheckName("id", r.Id); err != nil {
		return none, err
	}
	if r.Id == "" {
		return none, apierror.Invalid("id is missing; set it to the name of the job")
	}
	if r.ForMs > uint64(lease.MaxBooking/time.Millisecond) {
		return none, apierror.Invalid("for_ms is too large; a booking can last at most " + lease.MaxBooking.String())
	}
	job := lease.Job{Label: r.Label}
	if job.Identity, err = jobIdentity(r.Job); err != nil {
		return none, err
	}
	return lease.MakeBooking{
		Tenant: r.Tenant,
		ID:     r.Id,
		Items:  items,
		For:    time.Duration(r.ForMs) * time.Millisecond,
		Only:   only,
		Job:    job,
	}, CheckName("label", r.Label)
}

func jobIdentity(x *pb.JobIdentity) (p lease.Principal, err error) {
	p = lease.Principal{User: x.GetUser(), Host: x.GetHost(), Project: x.GetProject()}
	if x.GetIp() != "" {
		ip, err := netip.ParseAddr(x.Ip)
		if err != nil {
			return p, apierror.Invalid(fmt.Sprintf("the job's ip %.60q is not an IP address; use one such as 192.0.2.1, or leave it empty", x.Ip))
		}
		p.IP = ip.Unmap().WithZone("").String()
	}
	return p, CheckNames("job.user", p.User, "job.host", p.Host, "job.project", p.Project)
}

// MaxJobs is the maximum number of job identities in one BookingFree request.
const MaxJobs = 1000

// BookingFree decodes a request for the number of seats that jobs could book.
func BookingFree(r *pb.BookingFreeRequest) (it lease.Item, jobs []lease.Principal, err error) {
	if r.Item == nil {
		return it, nil, apierror.Invalid("item is missing; set it to the feature whose seats you want to count")
	}
	if len(r.Jobs) > MaxJobs {
		return it, nil, apierror.Invalid(fmt.Sprintf("the request has %d jobs, but the limit is %d", len(r.Jobs), MaxJobs))
	}
	items, err := Items(bookingAsk{&pb.BookingCreateRequest{Items: []*pb.Item{{Feature: r.Item.Feature, Version: r.Item.Version, Accept: r.Item.Accept}}}}, false)
	if err != nil {
		return it, nil, err
	}
	jobs = make([]lease.Principal, max(1, len(r.Jobs)))
	for i, x := range r.Jobs {
		if jobs[i], err = jobIdentity(x); err != nil {
			return it, nil, err
		}
	}
	return items[0], jobs, nil
}
