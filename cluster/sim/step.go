package sim

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// step holds one applied command, along with its response, its events and the resulting state. An entry without
// commands is represented by one step whose command is nil.
type step struct {
	command *logv1.Command
	reply   lease.Reply
	events  []lease.Event
	now     lease.Time
	view    view
	policy  lease.Policy
	wrong   error // result of the state's built-in consistency check
}

func newStep(pb *logv1.Command, r lease.Reply, ld *lease.Ledger, events []lease.Event) step {
	if pb != nil {
		pb = proto.CloneOf(pb) // the next entry is decoded into the same memory
		useBaseKind(pb)
	}
	return step{command: pb, reply: r, events: events, now: ld.Now(), view: viewOf(ld), policy: ld.Policy(""), wrong: ld.Check()}
}

// useBaseKind replaces a kind that only adds fields to an older one, so that the monitor sees one kind for each command.
func useBaseKind(pb *logv1.Command) {
	switch k := pb.Kind.(type) {
	case *logv1.Command_CheckoutV9:
		pb.Kind = &logv1.Command_Checkout{Checkout: k.CheckoutV9}
	case *logv1.Command_BorrowV9:
		pb.Kind = &logv1.Command_Borrow{Borrow: k.BorrowV9}
	case *logv1.Command_ApplyPolicyWithText:
		pb.Kind = &logv1.Command_ApplyPolicy{ApplyPolicy: k.ApplyPolicyWithText}
	case *logv1.Command_InstallLicenceV8:
		pb.Kind = &logv1.Command_InstallLicence{InstallLicence: k.InstallLicenceV8}
	case *logv1.Command_MakeBookingV5:
		pb.Kind = &logv1.Command_MakeBooking{MakeBooking: k.MakeBookingV5}
	case *logv1.Command_HoldBookingV5:
		pb.Kind = &logv1.Command_HoldBooking{HoldBooking: k.HoldBookingV5}
	}
}

// done describes one applied command, for Report.Trail.
type done struct {
	at      time.Duration
	index   uint64
	now     lease.Time
	command *logv1.Command
	reply   lease.Reply
}

func (d done) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%10.3fs %d at T=%v: %v", d.at.Seconds(), d.index, d.now, d.command)
	if r := d.reply.Refusal; r != nil {
		fmt.Fprintf(&b, " -> %s", r.Reason)
	}
	for _, l := range d.reply.Leases {
		fmt.Fprintf(&b, " -> lease %d of %s, %v left", l.ID, l.Feature, l.Remaining)
	}
	if d.reply.Replayed {
		b.WriteString(" (replayed)")
	}
	return b.String()
}

// view is the state of the seats and the wait queue after a command, as an operator would see it.
type view struct {
	pools    []lease.PoolStatus
	places   []lease.QueueEntry
	bookings []lease.Booking
	leases   []lease.Lease
}

func viewOf(ld *lease.Ledger) view {
	v := view{pools: ld.Pools(""), bookings: ld.ListBookings("", lease.MaxBookings), places: ld.Queue("", "", 1000)}
	v.leases, _ = ld.Leases(lease.Filter{}, 0, 10_000)
	return v
}
