package decode

import (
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
	create := &pb.BookingCreateRequest{Id: r.Id, Items: r.Items, ForMs: r.ForMs, User: r.User, Host: r.Host, Project: r.Project, Tenant: r.Tenant}
	if len(r.Items) > 0 {
		cmd.MakeBooking, err = MakeBooking(create)
	} else {
		cmd.MakeBooking, err = bookingOf(create, nil)
	}
	cmd.Wait = time.Duration(r.QueueMs) * time.Millisecond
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
	return lease.MakeBooking{Tenant: r.Tenant, ID: r.Id, Items: items, For: time.Duration(r.ForMs) * time.Millisecond, Only: only}, nil
}
