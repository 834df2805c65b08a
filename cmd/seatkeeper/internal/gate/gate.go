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
	// lookEvery is how soon a pod gets a seat that something other than a pod has returned.
	lookEvery = time.Second
	// maxPause bounds the pause after failures, which doubles from lookEvery.
	maxPause = 16 * time.Second
)

// gate serves the pods of one namespace, or with "" of all.
type gate struct {
	kube                    *kubernetes
	queue                   pb.QueueClient
	log                     *slog.Logger
	name, namespace, tenant string

	// Both are by the id of the booking.
	jobs  map[string]*job
	ended map[string]bool // still to be cancelled
}

// job is a live pod that needs seats.
type job struct {
	*pod
	id      string
	waits   bool      // in the cluster's queue
	nextAsk time.Time // unless it is served before
}

// prefix begins the ids of the bookings for a namespace, or with "" for all.
func (g *gate) prefix(namespace string) string {
	return strings.TrimSuffix("k8s:"+g.name+":"+namespace, ":") + ":"
}

// run serves pods until ctx ends, or until either side refuses its token. Bookings stay.
func (g *gate) run(ctx context.Context) error {
	for pause := lookEvery; ; {
		begun := time.Now()
		err := g.round(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if notAllowed(err) {
			return err
		}
		if err != nil {
			g.log.Warn("pods wait; trying again", "error", err)
		}
		if time.Since(begun) > maxPause {
			pause = lookEvery
			continue
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
		pause = min(2*pause, maxPause)
	}
}

func notAllowed(err error) bool {
	reason, code := client.ReasonOf(err), statusOf(err)
	return reason == client.Unauthenticated || reason == lease.Forbidden || code == http.StatusUnauthorized || code == http.StatusForbidden
}

// round learns everything anew, and follows the changes for as long as one watch lasts.
func (g *gate) round(ctx context.Context) error {
	version, err := g.load(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changes, over := make(chan *change, 1024), make(chan error, 1)
	go func() { over <- g.kube.watch(ctx, g.namespace, version, changes) }()
	ticks := time.NewTicker(lookEvery)
	defer ticks.Stop()
	for due := true; ; {
		for range len(changes) {
			due = g.note(<-changes) || due
		}
		if due && len(over) == 0 {
			if due, err = g.serve(ctx); err != nil {
				return err
			}
			continue
		}
		select {
		case err := <-over:
			return err
		case <-ticks.C:
			due = true
		case c := <-changes:
			due = g.note(c)
		}
	}
}

// load lists places, then bookings, which places turn into, and then pods.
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
	return g.kube.list(ctx, g.namespace, func(p *pod) { g.note(&change{Object: *p}) })
}

// note takes in the news of a pod, and reports whether there may be something to do.
func (g *gate) note(c *change) bool {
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
		j.nextAsk = time.Time{}
	}
	j.pod, g.jobs[id] = p, j
	delete(g.ended, id)
	return p.gated()
}
