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
	// maxBackoff caps the delay after a failure. The delay starts at pollInterval and doubles.
	maxBackoff = 16 * time.Second
)

// gate manages the pods of one namespace, or of all namespaces if namespace is empty.
type gate struct {
	kube                    *kubernetes
	queue                   pb.QueueClient
	log                     *slog.Logger
	name, namespace, tenant string

	// Both maps are indexed by booking ID.
	jobs  map[string]*job
	ended map[string]bool // bookings that still have to be canceled
}

// job is an unfinished pod that needs seats.
type job struct {
	*pod
	id          string
	queued      bool      // the job is in the cluster's wait queue
	nextRequest time.Time // when to repeat the booking request, unless the seats are granted earlier
}

// prefix returns the prefix of the booking IDs for a namespace, or for all namespaces if namespace is empty.
func (g *gate) prefix(namespace string) string {
	return strings.TrimSuffix("k8s:"+g.name+":"+namespace, ":") + ":"
}

// run manages pods until ctx is canceled, or until Seatkeeper or Kubernetes rejects the gate's credentials. Bookings
// remain valid after it returns.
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

// round reloads the complete state and then follows pod changes until the watch ends.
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

// load lists queue entries, then bookings, then pods. Queue entries come first, because an entry can turn into a
// booking at any time. Pods come last, because a booking may be canceled only if a later pod list lacks its pod.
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

// applyChange records a pod event and reports whether it may require action.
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
