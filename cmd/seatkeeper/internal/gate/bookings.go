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
	// bookingDuration is how long running pods keep their seats if the gate process stops. The duration covers an
	// outage over a long weekend.
	bookingDuration = 96 * time.Hour
	// extendInterval is how often the booking of a running pod is extended. Extending a booking adds an entry to the
	// Raft log.
	extendInterval = 15 * time.Minute
	// requestInterval is how often the gate repeats the booking request of a pod that is queued or was denied.
	requestInterval = 30 * time.Second
	// maxQueueEntries limits how many pods join a feature's wait queue, so that the queue has room for other clients.
	// The gate delays the requests of any additional pods.
	maxQueueEntries = lease.MaxQueue / 10
	// passBudget limits how long the gate sends booking requests before it checks the oldest pods again. Without the
	// limit, a burst of new pods would delay an older pod whose seats have become free.
	passBudget = pollInterval / 4
)

// The bookings method maps each booking ID to the time until the booking expires.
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

// The serve method releases the seats of finished pods, and then books seats for the other pods, oldest first. The
// result is true if time ran out before all pods were handled.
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
	jobs := slices.SortedFunc(maps.Values(g.jobs), compareJobs)
	queueLengths, begun := map[string]int{}, time.Now()
	for _, j := range jobs {
		if booked[j.id] == 0 && time.Since(begun) > passBudget {
			more = true
		} else if err := g.advance(ctx, j, booked[j.id], queueLengths); err != nil {
			return false, err
		}
	}
	return more, nil
}

// compareJobs sorts pods without a scheduling gate before all others, and then sorts the oldest pods first. A pod
// without a scheduling gate may already be running, so that pod needs its booking most urgently.
func compareJobs(a, b *job) int {
	return cmp.Or(cmp.Compare(len(a.Spec.SchedulingGates), len(b.Spec.SchedulingGates)),
		cmp.Compare(a.Metadata.CreationTimestamp, b.Metadata.CreationTimestamp), cmp.Compare(a.Metadata.Name, b.Metadata.Name))
}

// The advance method requests or extends a pod's booking if a request is due. The argument named left is the time until
// the pod's booking expires, or 0 if the pod has no booking. For each feature, queueLengths counts the earlier pods
// that are in the wait queue.
func (g *gate) advance(ctx context.Context, j *job, left time.Duration, queueLengths map[string]int) (err error) {
	if j.heldByOthers() {
		return nil
	}
	if left > 0 && !j.gated() {
		j.queued, j.nextRequest = false, time.Time{}
		if left < bookingDuration-extendInterval {
			return ignoreUnknownBooking(g.hold(ctx, j, nil))
		}
		return nil
	}
	items, _ := j.items() // g.request reports an invalid annotation
	served := left > 0 && j.queued
	queueFull := left == 0 && !j.queued && slices.ContainsFunc(items, func(it *pb.Item) bool { return queueLengths[it.Feature] >= maxQueueEntries })
	if served || !queueFull && !time.Now().Before(j.nextRequest) {
		err = g.request(ctx, j)
	}
	if j.queued {
		for _, it := range items {
			queueLengths[it.Feature]++
		}
	}
	return err
}

// The request method tries to book a pod's seats. If the seats are booked, the method removes the pod's scheduling
// gate. If the seats are not free yet, the pod stays in the wait queue. If the request is denied, the reason is written
// to an annotation on the pod.
func (g *gate) request(ctx context.Context, j *job) error {
	j.queued, j.nextRequest = false, time.Now().Add(requestInterval)
	items, invalid := j.items()
	if invalid != nil {
		return errors.Join(g.cancel(ctx, j.id), g.refuse(ctx, j, invalid))
	}
	err := g.hold(ctx, j, items)
	if client.ReasonOf(err) == lease.Invalid { // the annotation may have changed while the pod was queued
		if err = g.cancel(ctx, j.id); err == nil {
			err = g.hold(ctx, j, items)
		}
	}
	switch reason := client.ReasonOf(err); {
	case err == nil:
		g.log.Info("seats booked", "pod", j.String(), "seats", j.Metadata.Annotations[seatsKey])
		return g.patch(ctx, j, fields{bookingKey: j.id, refusedKey: nil}, fields{"schedulingGates": nil})
	case reason == lease.InQueue:
		if j.queued = true; j.Metadata.Annotations[refusedKey] != "" {
			return g.patch(ctx, j, fields{refusedKey: nil}, fields{})
		}
		return nil
	case notAllowed(err), slices.Contains([]lease.Reason{"", client.Unreachable, client.NotLeader, client.UnknownOutcome}, reason):
		return err // the error is not specific to this pod
	}
	return g.refuse(ctx, j, err)
}

func (g *gate) refuse(ctx context.Context, j *job, why error) error {
	if j.Metadata.Annotations[refusedKey] == why.Error() {
		return nil
	}
	g.log.Warn("booking denied", "pod", j.String(), "error", why)
	return g.patch(ctx, j, fields{refusedKey: why.Error()}, fields{})
}

// The patch method updates a pod, and returns an error only if the Kubernetes API server does not respond. A rejected
// update is not an error, so that an admission webhook that rejects one pod cannot block all other pods.
func (g *gate) patch(ctx context.Context, j *job, annotations, spec fields) error {
	patched, err := g.kube.patch(ctx, j.pod, annotations, spec)
	switch code := statusOf(err); {
	case err == nil:
		j.pod = patched
	case code == 0:
		return err
	case code == http.StatusConflict, code == http.StatusNotFound: // the pod has changed or is gone, and the watch will report that
		j.nextRequest = time.Time{}
	default:
		g.log.Warn("failed to update the pod", "pod", j.String(), "error", err)
	}
	return nil
}

func (g *gate) hold(ctx context.Context, j *job, items []*pb.Item) error {
	_, err := g.queue.BookingHold(ctx, &pb.BookingHoldRequest{Tenant: g.tenant, Id: j.id, Items: items,
		ForMs: uint64(bookingDuration.Milliseconds()), QueueMs: uint32(lease.MaxBookingWait.Milliseconds())})
	return err
}

// The cancel method cancels a booking. Any leases that killed programs still hold on the booked seats are revoked.
func (g *gate) cancel(ctx context.Context, id string) error {
	_, err := g.queue.BookingCancel(ctx, &pb.BookingCancelRequest{Tenant: g.tenant, Id: id, TakeBack: true})
	return ignoreUnknownBooking(err)
}

func ignoreUnknownBooking(err error) error {
	if client.ReasonOf(err) == lease.BookingUnknown {
		return nil
	}
	return err
}
