package gate

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// pollInterval is how often the gate checks for seats that clients other than pods have released.
	pollInterval = time.Second
	// maxBackoff limits the delay before the gate retries after a failure. The retry delay starts at pollInterval and
	// doubles with each failure.
	maxBackoff = 16 * time.Second
	// permissionGrace is how long the API server must deny access to Jobs before the gate believes that it has lost the
	// permission. An API server that has just started denies requests until it has loaded the Roles.
	permissionGrace = time.Minute
)

type settings struct {
	name, tenant          string
	namespaces            []string
	userFrom, projectFrom string
	startTimeout          time.Duration // 0 means none
	beforeGates           []string
	electionLease         metadata // the namespace and name of the Kubernetes Lease
}

// A controller runs one gate for each namespace, so that a failure in one namespace does not affect the others.
type controller struct {
	settings
	id        string // the gate ID in new bookings; it changes only between terms as leader
	kube      *kubernetes
	queue     pb.QueueClient
	cluster   pb.ClusterClient
	checkRole func(context.Context) error // fails if the gate may not book seats
	log       *slog.Logger
	monitor   *monitor
}

func newController(s settings, kube *kubernetes, conn grpc.ClientConnInterface, checkRole func(context.Context) error, log *slog.Logger) *controller {
	s.namespaces = slices.Compact(slices.Sorted(slices.Values(s.namespaces)))
	if len(s.namespaces) == 0 {
		s.namespaces = []string{""}
	}
	return &controller{s, "", kube, pb.NewQueueClient(conn), pb.NewClusterClient(conn), checkRole, log, newMonitor(s.namespaces)}
}

// The run method manages pods until ctx is canceled. Bookings remain valid after the controller stops.
func (c *controller) run(ctx context.Context) { newElection(c).run(ctx, c.worker()) }

// The worker method returns the function that manages pods for one term as leader.
func (c *controller) worker() func(ctx context.Context, leaseUID string) {
	var gates []*gate // they outlast a term as leader, so that a short outage does not restart their timers
	for _, namespace := range c.namespaces {
		gates = append(gates, &gate{controller: c, namespace: namespace, scope: scopeOf(namespace),
			tooLarge: map[string]bool{}, progress: map[string]*progress{}, eventsPaused: map[string]time.Time{}})
	}
	return func(ctx context.Context, leaseUID string) {
		c.id = gateID(c.name, leaseUID)
		c.monitor.activate()
		var running sync.WaitGroup
		for _, g := range gates {
			running.Go(func() { g.run(ctx) })
		}
		if c.namespaces[0] != "" {
			running.Go(func() { c.sweep(ctx) })
		}
		running.Wait()
	}
}

// A gate books seats for the pods of one namespace, or of all namespaces if the namespace field is empty.
type gate struct {
	*controller
	namespace, scope string

	pods map[string]*watchedPod // the unfinished pods that need seats, by UID
	// jobs holds all Jobs by UID. The value is nil if the Job needs no seats. The map is nil if the gate may not watch Jobs.
	jobs     map[string]*job
	tooLarge map[string]bool      // the UIDs of Jobs that can never get all of their seats, so that their pods are booked separately
	progress map[string]*progress // by booking ID; includes the bookings that still have to be canceled
	// inherited holds the bookings that were made under another gate ID or tenant. Everywhere else, the gate knows them by
	// the IDs that it would give them, which are the keys.
	inherited map[string]bookingRef

	seatsRead     time.Time        // when a pass last read the bookings
	pools         []*pb.PoolStatus // nil unless some have named seats
	poolsRead     time.Time
	hadJobs       bool      // the gate has been allowed to watch Jobs
	jobsDenied    time.Time // since when it has not been allowed to
	priorities    map[string]int
	prioritiesAge time.Time
	eventsPaused  map[string]time.Time // by namespace: until when no Events are sent
}

// A watchedPod is a pod with the timers that the gate keeps for it. A timer is zero while its condition is false.
type watchedPod struct {
	*pod
	unstarted time.Time // since when the pod has had its seats without starting
	ownerless time.Time // since when the pod's Job has been unknown
	nextEvict time.Time // when to repeat an eviction
}

// The run method retries every failure, including rejected credentials, because an access token can be replaced and a
// Role can be restored while the gate runs.
func (g *gate) run(ctx context.Context) {
	for pause := pollInterval; ; {
		begun := time.Now()
		err := g.round(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			g.log.Warn("failed to process pods; retrying", "namespace", g.scope, "error", err)
			g.monitor.report(g.scope, err)
		}
		if time.Since(begun) > maxBackoff {
			pause = pollInterval
			continue
		}
		sleep.For(ctx, pause)
		pause = min(2*pause, maxBackoff)
	}
}

// The round method loads all bookings, pods and Jobs, and then handles changes until a Kubernetes watch ends. Pods and
// Jobs are listed last, because an older list could lack a new pod, and the gate would cancel that pod's booking.
func (g *gate) round(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	others, err := g.listOwnership(ctx)
	if err != nil {
		return err
	}
	watchDone := make(chan error, 2)
	pods, err := g.followPods(ctx, watchDone)
	if err != nil {
		return err
	}
	jobs, err := g.followJobs(ctx, watchDone)
	if err != nil {
		return err
	}
	g.inherit(others)
	ticks := time.NewTicker(pollInterval)
	defer ticks.Stop()
	for due := true; ; {
		for range len(jobs) {
			due = g.applyJob(<-jobs) || due
		}
		for range len(pods) {
			due = g.applyPod(<-pods) || due
		}
		if due && len(watchDone) == 0 {
			if due, err = g.serve(ctx); err != nil {
				return err
			}
			g.monitor.report(g.scope, nil)
			continue
		}
		select {
		case err := <-watchDone:
			return err
		case <-ticks.C:
			due = true
		case c := <-pods:
			due = g.applyPod(c)
		case c := <-jobs:
			due = g.applyJob(c)
		}
	}
}

func (g *gate) followPods(ctx context.Context, done chan<- error) (<-chan change[pod], error) {
	listed := map[string]*watchedPod{}
	version, err := list(ctx, g.kube, podKind, g.namespace, func(p *pod) {
		if w := g.updated(p); w != nil {
			listed[p.Metadata.UID] = w
		}
	})
	if err != nil {
		return nil, err
	}
	g.pods = listed
	return watch[pod](ctx, g.kube, podKind, g.namespace, version, done)
}

// The updated method returns the gate's record with the new state of a pod, or nil if the pod needs no seats.
func (g *gate) updated(p *pod) *watchedPod {
	w := g.pods[p.Metadata.UID]
	booked := g.progress[g.podID(p)] != nil || p.Metadata.Annotations[bookingKey] != ""
	if p.ended() || w == nil && !p.needsSeats() && !booked {
		return nil
	}
	w = cmp.Or(w, &watchedPod{})
	w.pod = p
	return w
}

// applyPod records a change to a pod, and reports whether a booking may need to be updated.
func (g *gate) applyPod(c change[pod]) bool {
	uid := c.Object.Metadata.UID
	if w := g.updated(&c.Object); w != nil && c.Type != "DELETED" {
		g.pods[uid] = w
		return w.gated()
	}
	known := g.pods[uid] != nil
	delete(g.pods, uid)
	return known
}

// followJobs returns a nil channel if the gate has no permission for Jobs.
func (g *gate) followJobs(ctx context.Context, done chan<- error) (changes <-chan change[job], err error) {
	g.jobs = map[string]*job{}
	version, err := list(ctx, g.kube, jobKind, g.namespace, func(j *job) { g.applyJob(change[job]{Object: *j}) })
	if err == nil {
		changes, err = watch[job](ctx, g.kube, jobKind, g.namespace, version, done)
	}
	switch {
	case err == nil:
		g.hadJobs, g.jobsDenied = true, time.Time{}
		maps.DeleteFunc(g.tooLarge, func(uid string, _ bool) bool { return g.jobs[uid] == nil })
		g.monitor.wholeJobs.WithLabelValues(g.scope).Set(1)
		return changes, nil
	case statusOf(err) != http.StatusForbidden:
		return nil, err
	case g.jobsDenied.IsZero():
		g.jobsDenied = time.Now()
		g.log.Warn("cannot admit whole Jobs; grant the gate permission to list, watch and patch Jobs", "namespace", g.scope, "error", err)
	}
	if g.hadJobs && time.Since(g.jobsDenied) < permissionGrace {
		return nil, err
	}
	g.jobs = nil
	g.monitor.wholeJobs.WithLabelValues(g.scope).Set(0)
	return nil, nil
}

// applyJob records a change to a Job, and reports whether a booking may need to be updated.
func (g *gate) applyJob(c change[job]) bool {
	j, uid := &c.Object, c.Object.Metadata.UID
	switch {
	case c.Type == "DELETED":
		delete(g.jobs, uid)
		delete(g.tooLarge, uid)
	case j.needsSeats() || j.bypassesGate():
		g.jobs[uid] = j
	default:
		g.jobs[uid] = nil
	}
	return j.needsSeats() || j.bypassesGate()
}
