package signin

import (
	"context"
	"time"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

// Anyone can start a sign-in, so the calls to the identity provider and the queue for them are both limited. A sign-in
// also occupies one of the default tenant's admission slots. The two limits together stay below half of those slots
// (admission.DefaultInFlight), so that a slow provider leaves room for checkouts.
const (
	maxAtOnce = 8
	maxQueued = 20
	// maxQueueWait leaves half of providerTimeout for the calls.
	maxQueueWait = 4 * time.Second
)

// A queue admits sign-ins to the identity provider in the order of their arrival.
type queue struct{ present, running chan struct{} }

func newQueue() *queue {
	return &queue{present: make(chan struct{}, maxAtOnce+maxQueued), running: make(chan struct{}, maxAtOnce)}
}

// enter waits until the caller may call the provider. The caller must call leave afterwards.
func (q *queue) enter(ctx context.Context) (leave func(), err error) {
	select {
	case q.present <- struct{}{}:
	default:
		return nil, apierror.Overloaded("too many sign-ins are waiting for the identity provider; try again")
	}
	ctx, cancel := context.WithTimeout(ctx, maxQueueWait)
	defer cancel()
	select {
	case q.running <- struct{}{}:
		return func() { <-q.running; <-q.present }, nil
	case <-ctx.Done():
		<-q.present
		return nil, apierror.Overloaded("the identity provider is too slow for the sign-ins that are waiting; try again")
	}
}
