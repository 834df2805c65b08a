package gate

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const (
	// pollInterval is how often the gate checks for seats that clients other than pods have released.
	pollInterval = time.Second
	// maxBackoff limits the delay before the gate retries after a failure. The retry delay starts at pollInterval and
	// doubles with each failure.
	maxBackoff = 16 * time.Second
)

// A gate books seats for the pods of one namespace, or of all namespaces if the namespace field is empty.
type gate struct {
	kube                    *kubernetes
	queue                   pb.QueueClient
	log                     *slog.Logger
	name, namespace, tenant string

	// Both maps are indexed by booking ID.
	jobs  map[string]*job
	ended map[string]bool // bookings that still have to be canceled
}

// A job is an unfinished pod that needs seats.
type job struct {
	*pod
	id          string
	queued      bool      // the job is in the cluster's wait queue
	nextRequest time.Time // when to repeat the booking request, unless the seats are granted earlier
}

// The prefix method returns the text that all booking IDs of a namespace start with. An empty namespace means all
// namespaces.
func (g *gate) prefix(namespace string) string {
	return strings.TrimSuffix("k8s:"+g.name+":"+namespace, ":") + ":"
}

// The run method manages pods until ctx is canceled, or until Seatkeeper or Kubernetes rejects the gate's credentials.
// Bookings remain valid after the gate stops.
func (g *gate) run(ctx context.Context) error {
	for pause := pollInterval; ; {
		begun := time.Now()
		err := g.round(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if notAllowed(err) {
			return err
		}
		if err != nil {
			g.log.Warn("failed to process pods; retrying", "error", err)
		}
		if time.Since(begun) > maxBackoff {
			pause = pollInterval
			continue
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		pause = min(2*pause, maxBackoff)
	}
}

func notAllowed(err error) bool {
	reason, code := client.ReasonOf(err), statusOf(err)
	return reason == client.Unauthenticated || reason == lease.Forbidden || code == http.StatusUnauthorized || code == http.StatusForbidden
}

// The round method loads all pods and bookings, and then handles pod changes until the Kubernetes watch ends.
func (g *gate) round(ctx context.Context) error {
	version, err := g.load(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes, watchDone := make(chan *change, 1024), make(chan error, 1)
	go func() { watchDone <- g.kube.watch(ctx, g.namespace, version, changes) }()
	ticks := time.NewTicker(pollInterval)
	defer ticks.Stop()
	for due := true; ; {
		for range len(changes) {
			due = g.applyChange(<-changes) || due
		}
		if due && len(watchDone) == 0 {
			if due, err = g.serve(ctx); err != nil {
				return err
			}
			continue
		}
		select {
		case err := <-watchDone:
			return err
		case <-ticks.C:
			due = true
		case c := <-changes:
			due = g.applyChange(c)
		}
	}
}

// The load method lists the queue entries, then the bookings, and then the pods. Queue entries are listed before
// bookings, so that an entry that becomes a booking meanwhile is not missed. Pods are listed last, because an older pod
// list could lack a new pod, and the gate would cancel that pod's booking.
func (g *gate) load(ctx context.Context) (version string, err error) {
	g.jobs, g.ended = map[string]*job{}, map[string]bool{}
	for page := (&pb.QueueListRequest{Tenant: g.tenant}); ; {
		answer, err := g.queue.QueueList(ctx, page)
		if err != nil {
			return "", err
		}
		for _, place := range answer.Places {
			g.ended[place.Books] = true
		}
		if page.PageToken = answer.NextPageToken; page.PageToken == "" {
			break
		}
	}
	booked, err := g.bookings(ctx)
	if err != nil {
		return "", err
	}
	for id := range booked {
		g.ended[id] = true
	}
	maps.DeleteFunc(g.ended, func(id string, _ bool) bool { return !strings.HasPrefix(id, g.prefix(g.namespace)) })
	return g.kube.list(ctx, g.namespace, func(p *pod) { g.applyChange(&change{Object: *p}) })
}

// applyChange records a change to a pod, and reports whether the pod's booking may need to be updated.
func (g *gate) applyChange(c *change) bool {
	p := &c.Object
	id := g.prefix(p.Metadata.Namespace) + p.Metadata.UID
	j := g.jobs[id]
	switch {
	case j == nil && !g.ended[id] && (!p.needsSeats() || p.ended()):
		return false
	case c.Type == "DELETED" || p.ended():
		delete(g.jobs, id)
		g.ended[id] = true
		return true
	}
	j = cmp.Or(j, &job{pod: p, id: id})
	if j.Metadata.Annotations[seatsKey] != p.Metadata.Annotations[seatsKey] {
		j.nextRequest = time.Time{}
	}
	j.pod, g.jobs[id] = p, j
	delete(g.ended, id)
	return p.gated()
}
