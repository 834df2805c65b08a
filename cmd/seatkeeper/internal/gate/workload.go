package gate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/seatrequest"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// ownerGrace is how long a gated pod waits for its Job to appear. Pods and Jobs come from separate watches, so a pod
	// can arrive first. The delay also lets the garbage collector remove the pods of a deleted Job.
	ownerGrace = 10 * time.Second
	// priorityCacheTime is how long the gate uses a list of priority classes.
	priorityCacheTime = time.Minute
)

// A workload is a pod or a whole Job, and has one booking. The gate derives the workloads again for each pass.
type workload struct {
	*progress
	id       string
	subject  object
	template *pod // provides the seats of each pod, and the identity
	job      *job // nil for a single pod, and for the remaining pods of a Job that is gone
	size     int  // the number of pods to book for
	priority int
	// Each pod is in one of three lists. An admitted pod may be running. A ready pod only waits for its seats. A blocked
	// pod waits for another controller, so booked seats would be unused.
	admitted, ready, blocked []*watchedPod
}

// progress is what the gate remembers about a workload between passes. Losing it only repeats requests and restarts
// timers.
type progress struct {
	request     string    // the seats and identity that were last requested
	nextRequest time.Time // when to repeat the request, unless the seats are granted earlier
	nextShrink  time.Time // when to try again to return the seats that a Job no longer needs
	announced   bool      // the booking has been logged, so a repeated request is not
	rejected    bool      // the API server refused to admit the workload, so nothing is tried before nextRequest
	delayed     time.Time // since when the API server has been too busy to admit the workload
	reason      event     // why the workload waits
	reported    map[string]report
	idle        time.Time // since when the booking has had no pod to serve
	evicted     bool      // pods were evicted before any had started, so the booking ends when they are gone
	yielded     bool      // the workload could not use its seats, so newer workloads may stay ahead of it in the queue
	abandoned   bool      // a pod is stuck in Terminating and may still be running
}

func (g *gate) progressOf(id string) *progress {
	if g.progress[id] == nil {
		g.progress[id] = &progress{}
	}
	return g.progress[id]
}

func (w *workload) awaitsResume() bool { return w.job != nil && w.job.awaitsResume() }

// wantsSeats reports whether the workload could use its seats now.
func (w *workload) wantsSeats() bool {
	return len(w.admitted) > 0 || w.awaitsResume() || len(w.ready) > 0 && len(w.blocked) == 0
}

// The items method returns the seats to book for all of a workload's pods.
func (g *gate) items(w *workload) ([]*pb.Item, error) {
	if w.job != nil && !slices.Contains([]string{"", admitJob, admitPods}, w.job.admission()) {
		return nil, fmt.Errorf("annotation %s: invalid value %.60q: use %s or %s", admitKey, w.job.admission(), admitJob, admitPods)
	}
	items, err := parseSeats(w.template.Metadata.Annotations[seatsKey])
	for _, it := range items {
		it.Count = int32(min(int64(it.Count)*int64(w.size), lease.MaxCount))
	}
	return seatrequest.Bookable(g.pools, items), err
}

// The capacity method returns how many of the workload's pods a booking has seats for.
func (w *workload) capacity(b *pb.Booking) int {
	items, _ := parseSeats(w.template.Metadata.Annotations[seatsKey]) // an invalid annotation has no items
	for _, it := range items {                                        // the booking lacks the features that had only named seats
		if booked := b.Items[0]; it.Feature == booked.Feature && it.Accept.GetVariant() == booked.Accept.GetVariant() {
			return int(booked.Count / it.Count)
		}
	}
	return 0
}

func (g *gate) identity(w *workload) *pb.JobIdentity {
	owner := cmp.Or(w.job, g.jobs[w.template.jobUID()])
	return &pb.JobIdentity{User: w.template.identity(owner, g.userFrom, userKey, "USER"), Project: w.template.identity(owner, g.projectFrom, projectKey, "LM_PROJECT")}
}

// blockers returns the names of the scheduling gates that must be removed before a pod gets its seats.
func (g *gate) blockers(p *pod) (names []string) {
	for _, other := range p.otherGates() {
		if !slices.Contains(g.beforeGates, other.Name) {
			names = append(names, other.Name)
		}
	}
	return names
}

func (g *gate) add(w *workload, p *watchedPod) {
	switch {
	case len(g.blockers(p.pod)) > 0 && (p.gated() || p.Metadata.Annotations[bookingKey] != g.refOf(w.id).id):
		w.blocked = append(w.blocked, p)
	case p.gated():
		w.ready = append(w.ready, p)
	default:
		w.admitted = append(w.admitted, p)
	}
	w.priority = p.Spec.Priority
}

// The workloads method groups the pods into workloads, indexed by booking ID.
func (g *gate) workloads(ctx context.Context, seats *seatState) map[string]*workload {
	all := map[string]*workload{}
	get := func(id string, p *watchedPod) *workload {
		if all[id] == nil {
			all[id] = &workload{progress: g.progressOf(id), id: id, subject: p.object(), template: p.pod}
		}
		return all[id]
	}
	// undecided holds the gated pods of each Job. separate counts its pods that have their own booking or queue entry.
	undecided, separate := map[string][]*watchedPod{}, map[string]int{}
	for _, p := range slices.SortedFunc(maps.Values(g.pods), func(a, b *watchedPod) int { return compareAge(&a.Metadata, &b.Metadata) }) {
		id, owner := cmp.Or(g.sharedID(p.pod), g.podID(p.pod)), p.jobUID()
		j, known := g.jobs[owner]
		free := p.gated() && !seats.has(id)
		switch {
		case g.abandons(p.pod):
			if state := g.progress[id]; state != nil {
				state.abandoned = true
			}
		case free && owner != "" && g.jobs != nil && !known && elapsed(&p.ownerless) < ownerGrace:
		case free && j != nil && p.Metadata.Annotations[seatsKey] == j.Spec.Template.Metadata.Annotations[seatsKey]:
			undecided[owner], p.ownerless = append(undecided[owner], p), time.Time{}
		default:
			w := get(id, p)
			g.add(w, p)
			w.size++
			if id == g.podID(p.pod) {
				separate[owner]++
			}
		}
	}
	for uid, j := range g.jobs {
		if j == nil || j.stopped() {
			continue
		}
		if j.bypassesGate() {
			g.log.Warn("a Job runs without booked seats, because it is neither suspended nor gated", j.object().logAttr())
			g.record(ctx, j.object(), event{reasonNotGated, "no seats are booked, because the Job is not suspended and its pod template has no scheduling gate; " +
				"create the Job with suspend: true, and let the gate resume it"})
			g.jobs[uid] = nil
			continue
		}
		for _, p := range g.groupJob(ctx, all, j, undecided[uid], separate[uid], seats) {
			w := get(g.podID(p.pod), p)
			g.add(w, p)
			w.size++
		}
	}
	return all
}

// groupJob adds a Job's gated pods to the Job's workload, and returns those that must be booked separately.
func (g *gate) groupJob(ctx context.Context, all map[string]*workload, j *job, gated []*watchedPod, separate int, seats *seatState) (rest []*watchedPod) {
	id := g.jobID(j)
	w := all[id]
	switch {
	case j.size() == 0:
		return gated
	case w != nil, seats.has(id), j.awaitsResume():
	case len(gated) == 0 && g.progress[id] == nil:
		return nil
	case separate > 0, j.admission() == admitPods, j.admission() == "" && (j.size() == 1 || g.tooLarge[j.Metadata.UID]):
		return gated // a Job that has begun pod by pod must not wait for seats while it holds some
	}
	w = cmp.Or(w, &workload{progress: g.progressOf(id), id: id})
	all[id] = w
	w.subject = j.object()
	w.template = j.template()
	w.job = j
	w.size = max(j.size()-separate, len(w.admitted), 1)
	if j.awaitsResume() {
		w.priority = g.priorityOf(ctx, j.Spec.Template.Spec.PriorityClassName)
	} else if b := seats.bookings[id]; b != nil { // a booking cannot grow, so pods beyond it are booked separately
		surplus := min(len(gated), max(0, w.size-w.capacity(b)), max(0, len(gated)+len(w.admitted)-w.capacity(b)))
		gated, rest = gated[:len(gated)-surplus], gated[len(gated)-surplus:]
	}
	for _, p := range gated {
		g.add(w, p)
	}
	return rest
}

// priorityOf returns the value of a priority class. A suspended Job has no pods yet from which to read it. The result
// is 0 if the gate may not list the classes.
func (g *gate) priorityOf(ctx context.Context, class string) int {
	if time.Since(g.prioritiesAge) > priorityCacheTime {
		type priorityClass struct {
			Metadata      metadata
			Value         int
			GlobalDefault bool
		}
		values := map[string]int{}
		_, err := list(ctx, g.kube, priorityKind, "", func(c *priorityClass) {
			values[c.Metadata.Name] = c.Value
			if c.GlobalDefault {
				values[""] = c.Value
			}
		})
		g.prioritiesAge = time.Now()
		if err == nil {
			g.priorities = values
		} else if class != "" {
			g.log.Warn("cannot read the priority of suspended Jobs; grant the gate permission to list priority classes", "error", err)
		}
	}
	return g.priorities[class]
}

// compareWorkloads sorts workloads with admitted pods first, because those pods may already be running and need their
// booking most urgently. It then sorts by descending priority, and then the oldest first.
func compareWorkloads(a, b *workload) int {
	return cmp.Or(cmp.Compare(min(1, len(b.admitted)), min(1, len(a.admitted))), cmp.Compare(b.priority, a.priority), compareAge(a.subject.metadata, b.subject.metadata))
}

func compareAge(a, b *metadata) int {
	return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp), cmp.Compare(a.Name, b.Name), cmp.Compare(a.UID, b.UID))
}

// elapsed returns how long a timer has run. It starts a timer that is zero.
func elapsed(timer *time.Time) time.Duration {
	if timer.IsZero() {
		*timer = time.Now()
	}
	return time.Since(*timer)
}
