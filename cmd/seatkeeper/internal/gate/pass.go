package gate

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// requestInterval is how often the gate repeats the request of a workload that is queued or was refused.
	requestInterval = 30 * time.Second
	// entriesPerKind limits the queue entries of workloads with the same identity and features, so that a person does
	// not have to wait behind a whole batch. Each identity has its own entries, because the policy may have seats for one
	// identity while another waits.
	entriesPerKind = 3
	// entriesPerFeature limits the gate's entries in a feature's wait queue, so that it has room for other clients.
	entriesPerFeature = lease.MaxQueue / 10
	// passBudget limits how long the gate sends requests before it checks the first workloads again. Without the limit, a
	// burst of new pods would delay an older pod whose seats have become free.
	passBudget = pollInterval / 4
	// eventBudget limits how long a pass creates Events, which are less urgent than admissions.
	eventBudget = 20 * time.Millisecond
	// idleLimit is how long a Job keeps its booking while it has no pod that could use it. The limit covers the time
	// that Kubernetes needs to create or replace pods.
	idleLimit = time.Minute
	// idleCheckInterval is how often a gate that has no pods checks that it can still use Seatkeeper.
	idleCheckInterval = 10 * time.Second
)

// A pass visits all workloads once, in the order in which they should get seats.
type pass struct {
	*gate
	seats *seatState
	// These maps describe the queue entries of the workloads that have been visited.
	ofKind    map[string][]queueEntry
	ofFeature map[string][]queueEntry
}

type queueEntry struct {
	priority int
	ticket   uint64
	yielded  bool
}

// The serve method makes one pass. The result is true if another pass should follow immediately.
func (g *gate) serve(ctx context.Context) (more bool, err error) {
	p := &pass{g, &seatState{}, map[string][]queueEntry{}, map[string][]queueEntry{}}
	if len(g.pods) > 0 || len(g.progress) > 0 || time.Since(g.seatsRead) >= idleCheckInterval ||
		slices.ContainsFunc(slices.Collect(maps.Values(g.jobs)), func(j *job) bool { return j != nil && !j.stopped() }) {
		if p.seats, err = g.readSeats(ctx); err != nil {
			return false, err
		}
		g.seatsRead = time.Now()
	}
	if g.pools != nil && time.Since(g.poolsRead) >= requestInterval {
		if err := g.readPools(ctx); err != nil {
			return false, err
		}
	}
	all := g.workloads(ctx, p.seats)
	for id := range g.progress {
		if all[id] != nil {
			continue
		}
		if p.seats.has(id) {
			if err := g.finish(ctx, id, p.seats.bookings[id]); err != nil {
				return false, err
			}
			more = true // the seats may have gone to a waiting workload
		}
		delete(g.progress, id)
		delete(g.inherited, id)
	}
	if more {
		return true, nil
	}
	sorted := slices.SortedFunc(maps.Values(all), compareWorkloads)
	begun := time.Now()
	waiting, booked := 0, 0
	for _, w := range sorted {
		if p.seats.bookings[w.id] != nil {
			booked++
		} else if !g.needsNoBooking(w) {
			waiting++
			if time.Since(begun) > passBudget {
				more = true
				continue
			}
		}
		if err := p.advance(ctx, w); err != nil {
			return false, err
		}
	}
	g.monitor.waiting.WithLabelValues(g.scope).Set(float64(waiting))
	g.monitor.bookings.WithLabelValues(g.scope).Set(float64(booked))
	begun = time.Now()
	for _, w := range sorted {
		if g.explain(ctx, w) && time.Since(begun) > eventBudget {
			return true, nil
		}
	}
	return more, nil
}

// The advance method takes the next step for one workload.
func (p *pass) advance(ctx context.Context, w *workload) error {
	b := p.seats.bookings[w.id]
	if p.refOf(w.id).tenant != p.tenant && (b == nil || len(w.admitted) == 0) {
		return p.leaveFormerTenant(ctx, w)
	}
	if w.evicted && len(w.admitted) == 0 { // replacement pods join the end of the queue
		w.evicted, w.nextRequest = false, time.Time{}
		return p.yield(ctx, w, "its pods were evicted")
	}
	if !w.wantsSeats() {
		return p.rest(ctx, w, b)
	}
	w.idle = time.Time{}
	switch {
	case w.awaitsResume() && w.job.admission() == admitPods:
		return p.admit(ctx, w, 0)
	case b == nil && p.needsNoBooking(w):
		if !w.rejected {
			w.reason = event{}
		}
		return p.admit(ctx, w, w.size)
	case b == nil, len(w.admitted) == 0 && (w.job == nil || w.awaitsResume()): // the request may have changed since it was granted
		return p.wait(ctx, w, b != nil)
	}
	if exists, err := p.extend(ctx, w, b); !exists {
		return err
	}
	b, err := p.shrink(ctx, w, b)
	if err != nil {
		return err
	}
	if !w.rejected {
		w.nextRequest, w.reason = time.Time{}, event{}
	}
	if err := p.enforceStartTimeout(ctx, w); err != nil {
		return err
	}
	return p.admit(ctx, w, w.capacity(b))
}

// The rest method handles a workload that has no use for seats yet.
func (p *pass) rest(ctx context.Context, w *workload, b *pb.Booking) (err error) {
	w.reason = event{}
	if len(w.blocked) > 0 {
		w.reason = event{reasonOtherGates, "no seats are requested until these scheduling gates are removed: " + strings.Join(p.blockers(w.blocked[0].pod), ", ")}
	}
	if p.seats.has(w.id) && elapsed(&w.idle) >= idleLimit {
		w.nextRequest = time.Time{}
		return p.yield(ctx, w, "it has no pod that could run")
	}
	if b != nil {
		_, err = p.extend(ctx, w, b)
	}
	return err
}

// The wait method decides whether a workload belongs in the wait queue, and sends its request if one is due.
func (p *pass) wait(ctx context.Context, w *workload, granted bool) (err error) {
	items, _ := p.items(w) // p.request reports an invalid annotation
	identity := p.identity(w)
	kind := fmt.Sprintf("%q %q", identity.User, identity.Project)
	for _, it := range items {
		kind += fmt.Sprintf(" %s:%s %q %q", it.Feature, it.Version, it.Accept.GetVariant(), it.Accept.GetVendors())
	}
	request := fmt.Sprintf("%s %q %d", kind, w.template.Metadata.Annotations[seatsKey], w.size)
	changed := w.request != "" && w.request != request
	w.request = request
	if changed {
		w.nextRequest = time.Time{}
	}
	full := len(p.ofKind[kind]) >= entriesPerKind || slices.ContainsFunc(items, func(it *pb.Item) bool { return len(p.ofFeature[it.Feature]) >= entriesPerFeature })
	// An entry beyond the limit can come from another gate process that has not seen the latest pods yet.
	if ticket := p.seats.entries[w.id]; ticket != 0 && (changed || full || p.delaysHigherPriority(w, items, ticket) || p.delaysOlder(kind, ticket)) {
		if granted, err = p.leaveQueue(ctx, w, items); err != nil {
			return err
		}
	}
	switch {
	case full && !granted && p.seats.entries[w.id] == 0:
		if w.reason.reason != reasonRefused {
			w.reason = event{reasonWaiting, "waiting for " + w.seats() + " behind pods and Jobs that are older or have a higher priority"}
		}
	case granted && !w.rejected || !time.Now().Before(w.nextRequest):
		err = p.request(ctx, w)
	}
	if ticket := p.seats.entries[w.id]; ticket != 0 {
		entry := queueEntry{w.priority, ticket, w.yielded}
		p.ofKind[kind] = append(p.ofKind[kind], entry)
		for _, it := range items {
			p.ofFeature[it.Feature] = append(p.ofFeature[it.Feature], entry)
		}
	}
	return err
}

// delaysHigherPriority reports whether a workload with a higher priority has joined the wait queue behind this one.
func (p *pass) delaysHigherPriority(w *workload, items []*pb.Item, ticket uint64) bool {
	return slices.ContainsFunc(items, func(it *pb.Item) bool {
		return slices.ContainsFunc(p.ofFeature[it.Feature], func(e queueEntry) bool { return e.priority > w.priority && e.ticket > ticket })
	})
}

// delaysOlder reports whether an older workload of the same kind has joined the wait queue behind this one. That happens
// if two gate processes move entries concurrently, or if the older workload became ready later.
func (p *pass) delaysOlder(kind string, ticket uint64) bool {
	return slices.ContainsFunc(p.ofKind[kind], func(e queueEntry) bool { return e.ticket > ticket && !e.yielded })
}

// leaveQueue removes a workload's queue entry. It repeats the request without a wait time instead of canceling it,
// because the seats may just have been granted, and another gate process may have admitted the pod.
func (p *pass) leaveQueue(ctx context.Context, w *workload, items []*pb.Item) (granted bool, err error) {
	err = p.hold(ctx, w, items, 0)
	if generalFailure(err) {
		return false, err
	}
	delete(p.seats.entries, w.id)
	w.nextRequest = time.Time{}
	return err == nil, nil
}

// The request method tries to book a workload's seats, and admits the workload if that succeeds. If the seats are not
// free yet, the workload stays in the wait queue.
func (p *pass) request(ctx context.Context, w *workload) error {
	w.rejected, w.nextRequest = false, time.Now().Add(requestInterval)
	ticket := p.seats.entries[w.id]
	delete(p.seats.entries, w.id)
	items, invalid := p.items(w)
	if invalid != nil {
		return errors.Join(p.cancel(ctx, w.id, false), p.refuse(ctx, w, invalid))
	}
	err := p.hold(ctx, w, items, lease.MaxBookingWait)
	if client.ReasonOf(err) == lease.Invalid { // the request may have changed while the workload was queued, or include named seats
		ticket = 0
		err = p.cancel(ctx, w.id, false)
		if err == nil && time.Since(p.poolsRead) >= pollInterval {
			err = p.readPools(ctx)
		}
		if items, _ = p.items(w); err == nil && len(items) > 0 {
			err = p.hold(ctx, w, items, lease.MaxBookingWait)
		}
	}
	refusal, _ := errors.AsType[*client.Error](err)
	switch {
	case err == nil:
		if !w.announced && len(items) > 0 {
			p.log.Info("seats booked", w.subject.logAttr(), "seats", w.seats())
		}
		w.reason, w.announced = event{}, true
		return p.admit(ctx, w, w.size)
	case generalFailure(err) || refusal == nil:
		w.nextRequest = time.Time{}
		return err
	case refusal.Reason == lease.InQueue:
		w.announced = false
		p.seats.entries[w.id] = ticket
		if ticket == 0 {
			p.seats.entries[w.id] = math.MaxUint64
		}
		w.reason = event{reasonWaiting, "waiting for " + w.seats() + ": " + refusal.Message}
		return p.annotateRefusal(ctx, w, "")
	case tooMany(refusal) && w.job != nil && w.job.admission() == "" && len(w.admitted) == 0:
		p.tooLarge[w.subject.UID] = true
		p.record(ctx, w.subject, event{reasonPodByPod, "the pods get their seats one by one, because the Job cannot get " + w.seats() + ": " + err.Error()})
		return nil
	}
	return p.refuse(ctx, w, err)
}
