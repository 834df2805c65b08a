package gate

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// bookingDuration is how long running pods keep their seats if the gate process stops. The duration covers an
	// outage over a long weekend.
	bookingDuration = 96 * time.Hour
	// extendInterval is how often the booking of a running pod is extended. Extending a booking adds an entry to the
	// Raft log.
	extendInterval = 15 * time.Minute
)

// seatState holds the gate's bookings and queue entries, by booking ID.
type seatState struct {
	bookings map[string]*pb.Booking
	entries  map[string]uint64 // the ticket, which numbers the entries in order of arrival
}

func (s *seatState) has(id string) bool { return s.bookings[id] != nil || s.entries[id] != 0 }

// A bookingRef identifies a booking or a queue entry.
type bookingRef struct{ tenant, id string }

// listSeats returns the bookings and the tickets of the queue entries of a tenant. An empty tenant means all tenants that
// the access token may see. It lists the entries first, so that an entry that becomes a booking meanwhile is not missed.
func listSeats(ctx context.Context, queue pb.QueueClient, tenant string) (map[bookingRef]*pb.Booking, map[bookingRef]uint64, error) {
	bookings, entries := map[bookingRef]*pb.Booking{}, map[bookingRef]uint64{}
	entriesRequest := &pb.QueueListRequest{Tenant: tenant}
	for page, err := range cli.Pages(ctx, queue.QueueList, entriesRequest, &entriesRequest.PageToken) {
		if err != nil {
			return nil, nil, err
		}
		for _, place := range page.Places {
			entries[bookingRef{place.Tenant, place.Books}] = place.Ticket
		}
	}
	bookingsRequest := &pb.BookingListRequest{Tenant: tenant}
	for page, err := range cli.Pages(ctx, queue.BookingList, bookingsRequest, &bookingsRequest.PageToken) {
		if err != nil {
			return nil, nil, err
		}
		for _, b := range page.Bookings {
			ref := bookingRef{b.Tenant, b.Id}
			bookings[ref] = b
			delete(entries, ref)
		}
	}
	return bookings, entries, nil
}

// readSeats returns the gate's own and inherited bookings and queue entries.
func (g *gate) readSeats(ctx context.Context) (*seatState, error) {
	tenant := g.tenant
	for _, ref := range g.inherited {
		if ref.tenant != g.tenant {
			tenant = ""
		}
	}
	bookings, entries, err := listSeats(ctx, g.queue, tenant)
	if err != nil {
		return nil, err
	}
	s := &seatState{map[string]*pb.Booking{}, map[string]uint64{}}
	for ref, b := range bookings {
		if id, ok := g.ownID(ref.id); ok && g.refOf(id) == ref {
			s.bookings[id] = b
		}
	}
	for ref, ticket := range entries {
		if id, ok := g.ownID(ref.id); ok && g.refOf(id) == ref {
			s.entries[id] = ticket
		}
	}
	return s, nil
}

// The hold method books seats, or extends the booking if there are no items. If the seats are not free, the workload
// stays in the wait queue for the given time. A time of 0 removes it from the queue.
func (g *gate) hold(ctx context.Context, w *workload, items []*pb.Item, queueTime time.Duration) error {
	ref := g.refOf(w.id)
	request := &pb.BookingHoldRequest{Tenant: ref.tenant, Id: ref.id, Items: items, ForMs: uint64(bookingDuration.Milliseconds()), QueueMs: uint32(queueTime.Milliseconds())}
	if items != nil {
		label := w.subject.String() // Kubernetes names are ASCII
		request.Job, request.Label = g.identity(w), label[:min(len(label), lease.MaxNameLen)]
	}
	_, err := g.queue.BookingHold(ctx, request)
	return err
}

// The extend method extends a booking if that is due. It reports whether the booking still exists.
func (g *gate) extend(ctx context.Context, w *workload, b *pb.Booking) (exists bool, err error) {
	if time.Duration(b.RemainingMs)*time.Millisecond < bookingDuration-extendInterval {
		err = g.hold(ctx, w, nil, lease.MaxBookingWait)
	}
	return err == nil, ignoreUnknownBooking(err)
}

// The shrink method returns the seats that the remaining pods of a Job do not need. A cluster that is being upgraded
// refuses that, so the Job keeps its seats until a later attempt succeeds.
func (g *gate) shrink(ctx context.Context, w *workload, b *pb.Booking) (*pb.Booking, error) {
	items, invalid := g.items(w)
	if w.job == nil || invalid != nil || w.size >= w.capacity(b) || time.Now().Before(w.nextShrink) {
		return b, nil
	}
	ref := g.refOf(w.id)
	response, err := g.queue.BookingHold(ctx, &pb.BookingHoldRequest{Tenant: ref.tenant, Id: ref.id, Items: items, Shrink: true, ForMs: uint64(bookingDuration.Milliseconds())})
	if generalFailure(err) {
		return b, err
	}
	b = cmp.Or(response.GetBooking(), b)
	if w.size < w.capacity(b) { // it was refused, or a killed pod's lease has not expired
		w.nextShrink = time.Now().Add(requestInterval)
	}
	return b, nil
}

// The cancel method cancels a booking or queue entry. If revoke is true, it also revokes any leases that killed
// programs still hold on the booked seats.
func (g *gate) cancel(ctx context.Context, id string, revoke bool) error {
	ref := g.refOf(id)
	_, err := g.queue.BookingCancel(ctx, &pb.BookingCancelRequest{Tenant: ref.tenant, Id: ref.id, TakeBack: revoke})
	return ignoreUnknownBooking(err)
}

// The yield method cancels the booking or queue entry of a workload that could not use its seats.
func (g *gate) yield(ctx context.Context, w *workload, why string) error {
	w.yielded, w.announced = true, false
	if err := g.cancel(ctx, w.id, false); err != nil {
		return err
	}
	g.log.Info("booking canceled", w.subject.logAttr(), "reason", why)
	return nil
}

// The finish method cancels the booking or queue entry of a workload that no longer exists. The booking is nil if the
// workload was still waiting.
func (g *gate) finish(ctx context.Context, id string, b *pb.Booking) error {
	abandoned := g.progress[id].abandoned
	if err := g.cancel(ctx, id, !abandoned); err != nil || b == nil {
		return err
	}
	level, why := slog.LevelInfo, "its pods have finished or are gone"
	if abandoned {
		level, why = slog.LevelWarn, "a pod is still in Terminating; its programs keep the seats that they have checked out"
	}
	g.log.Log(ctx, level, "booking canceled", "workload", cmp.Or(b.Label, id), "reason", why)
	return nil
}

func ignoreUnknownBooking(err error) error {
	if client.ReasonOf(err) == lease.BookingUnknown {
		return nil
	}
	return err
}

// generalFailure reports whether an error from Seatkeeper is not specific to one workload.
func generalFailure(err error) bool {
	switch client.ReasonOf(err) {
	case "", client.Unreachable, client.NotLeader, client.UnknownOutcome, client.Unauthenticated, lease.Forbidden:
		return err != nil
	}
	return false
}

// tooMany reports whether a request can never be granted only because of its size.
func tooMany(refusal *client.Error) bool {
	return refusal.Final && slices.Contains([]lease.Reason{lease.TooManyRequested, lease.NoSeats, lease.ReservedForOthers, lease.MaxReached}, refusal.Reason)
}
