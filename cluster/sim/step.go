package sim

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// step is one command of an entry: what it was, what it was answered and what it brought,
// and how things stood after it. An entry without commands is one step without a command.
type step struct {
	command *logv1.Command
	reply   lease.Reply
	events  []lease.Event
	now     lease.Time
	view    view
	policy  lease.Policy
	wrong   error // by the ledger's own count
}

func newStep(pb *logv1.Command, r lease.Reply, b *lease.Book, events []lease.Event) step {
	if pb != nil {
		pb = proto.CloneOf(pb) // the next entry is read into the same memory
	}
	return step{command: pb, reply: r, events: events, now: b.Now(), view: viewOf(b), policy: b.Policy(""), wrong: b.Check()}
}

// done is a command in the trail.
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
		b.WriteString(" (again)")
	}
	return b.String()
}

// view is what an operator sees of seats and queue after a command.
type view struct {
	pools    []lease.PoolStatus
	places   []lease.Place
	bookings []lease.Booking
	leases   []lease.Lease
}

func viewOf(b *lease.Book) view {
	v := view{pools: b.Pools(""), bookings: b.ListBookings("", lease.MaxBookings), places: b.Queue("", "", 1000)}
	v.leases, _ = b.Leases(lease.Filter{}, 0, 10_000)
	return v
}
