package gate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// term is how long running pods keep their seats without a gate: a long weekend.
	term = 96 * time.Hour
	// extendEvery keeps the log entries for pods that run for long few.
	extendEvery = 15 * time.Minute
	// askEvery keeps a place in the queue, and tries again what was refused.
	askEvery = 30 * time.Second
	// maxPlaces is how many pods wait in the queue of one feature, so that others can join it too.
	// The rest wait here.
	maxPlaces = lease.MaxQueue / 10
	// askTime bounds the requests of one pass, so that they do not delay the next seat that comes free.
	askTime = lookEvery / 4
)

// bookings returns the time that each has left.
func (g *gate) bookings(ctx context.Context) (map[string]time.Duration, error) {
	left := map[string]time.Duration{}
	for page := (&pb.BookingListRequest{Tenant: g.tenant}); ; {
		answer, err := g.queue.BookingList(ctx, page)
		if err != nil {
			return nil, err
		}
		for _, b := range answer.Bookings {
			left[b.Id] = time.Duration(b.RemainingMs) * time.Millisecond
		}
		if page.PageToken = answer.NextPageToken; page.PageToken == "" {
			return left, nil
		}
	}
}

// serve returns the seats of pods that have ended, and takes the others a step on, oldest first.
// more is true if it has not got to all of them.
func (g *gate) serve(ctx context.Context) (more bool, err error) {
	for id := range g.ended {
		if err := g.cancel(ctx, id); err != nil {
			return false, err
		}
		delete(g.ended, id)
	}
	if len(g.jobs) == 0 {
		return false, nil
	}
	booked, err := g.bookings(ctx)
	if err != nil {
		return false, err
	}
	jobs := slices.SortedFunc(maps.Values(g.jobs), inTurn)
	places, begun := map[string]int{}, time.Now()
	for _, j := range jobs {
		if booked[j.id] == 0 && time.Since(begun) > askTime {
			more = true
		} else if err := g.advance(ctx, j, booked[j.id], places); err != nil {
			return false, err
		}
	}
	return more, nil
}

// inTurn puts pods first that run already: one without a booking never had the gate, or lost its seats.
func inTurn(a, b *job) int {
	return cmp.Or(cmp.Compare(len(a.Spec.SchedulingGates), len(b.Spec.SchedulingGates)),
		cmp.Compare(a.Metadata.CreationTimestamp, b.Metadata.CreationTimestamp), cmp.Compare(a.Metadata.Name, b.Metadata.Name))
}

// advance does what is due for a job whose booking has so much time left, or none. places counts the
// jobs before it that wait, by feature.
func (g *gate) advance(ctx context.Context, j *job, left time.Duration, places map[string]int) (err error) {
	if j.heldByOthers() {
		return nil
	}
	if left > 0 && !j.gated() {
		j.waits, j.nextAsk = false, time.Time{}
		if left < term-extendEvery {
			return unlessGone(g.hold(ctx, j, nil))
		}
		return nil
	}
	items, _ := j.items() // ask reports what is wrong
	served := left > 0 && j.waits
	crowded := left == 0 && !j.waits && slices.ContainsFunc(items, func(it *pb.Item) bool { return places[it.Feature] >= maxPlaces })
	if served || !crowded && !time.Now().Before(j.nextAsk) {
		err = g.ask(ctx, j)
	}
	if j.waits {
		for _, it := range items {
			places[it.Feature]++
		}
	}
	return err
}

// ask books a job's seats and lets it go, or keeps its place, or writes on the pod why it cannot.
func (g *gate) ask(ctx context.Context, j *job) error {
	j.waits, j.nextAsk = false, time.Now().Add(askEvery)
	items, wrong := j.items()
	if wrong != nil {
		return errors.Join(g.cancel(ctx, j.id), g.refuse(ctx, j, wrong))
	}
	err := g.hold(ctx, j, items)
	if client.ReasonOf(err) == lease.Invalid { // the annotation may have changed while it waited
		if err = g.cancel(ctx, j.id); err == nil {
			err = g.hold(ctx, j, items)
		}
	}
	switch reason := client.ReasonOf(err); {
	case err == nil:
		g.log.Info("seats booked", "pod", j.String(), "seats", j.Metadata.Annotations[seatsKey])
		return g.patch(ctx, j, fields{bookingKey: j.id, refusedKey: nil}, fields{"schedulingGates": nil})
	case reason == lease.InQueue:
		if j.waits = true; j.Metadata.Annotations[refusedKey] != "" {
			return g.patch(ctx, j, fields{refusedKey: nil}, fields{})
		}
		return nil
	case notAllowed(err), slices.Contains([]lease.Reason{"", client.Unreachable, client.NotLeader, client.UnknownOutcome}, reason):
		return err // not about this pod
	}
	return g.refuse(ctx, j, err)
}

func (g *gate) refuse(ctx context.Context, j *job, why error) error {
	if j.Metadata.Annotations[refusedKey] == why.Error() {
		return nil
	}
	g.log.Warn("seats refused", "pod", j.String(), "error", why)
	return g.patch(ctx, j, fields{refusedKey: why.Error()}, fields{})
}

// patch fails only if the API server does not answer: a pod that a webhook protects must not hold up
// the others.
func (g *gate) patch(ctx context.Context, j *job, annotations, spec fields) error {
	patched, err := g.kube.patch(ctx, j.pod, annotations, spec)
	switch code := statusOf(err); {
	case err == nil:
		j.pod = patched
	case code == 0:
		return err
	case code == http.StatusConflict, code == http.StatusNotFound: // the watch brings the news
		j.nextAsk = time.Time{}
	default:
		g.log.Warn("pod not changed", "pod", j.String(), "error", err)
	}
	return nil
}

// hold without items only extends the booking.
func (g *gate) hold(ctx context.Context, j *job, items []*pb.Item) error {
	_, err := g.queue.BookingHold(ctx, &pb.BookingHoldRequest{Tenant: g.tenant, Id: j.id, Items: items,
		ForMs: uint64(term.Milliseconds()), QueueMs: uint32(lease.MaxBookingWait.Milliseconds())})
	return err
}

// cancel also ends the leases that killed programs have left on the booked seats.
func (g *gate) cancel(ctx context.Context, id string) error {
	_, err := g.queue.BookingCancel(ctx, &pb.BookingCancelRequest{Tenant: g.tenant, Id: id, TakeBack: true})
	return unlessGone(err)
}

func unlessGone(err error) error {
	if client.ReasonOf(err) == lease.BookingUnknown {
		return nil
	}
	return err
}
