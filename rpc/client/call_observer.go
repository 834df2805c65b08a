package client

import (
	"context"
	"errors"

	"github.com/seatkeeper/seatkeeper/lease"
)

// retryObserver is the context key of the callback that WithRetryObserver adds.
type retryObserver struct{}

// WithRetryObserver returns a context whose calls report their retries, so that a program can tell its user why a call
// takes long. A call passes the cause to observe each time that it has tried all nodes without reaching the leader and
// is about to try again. It passes nil when the leader responds. The callback must not block.
func WithRetryObserver(ctx context.Context, observe func(cause error)) context.Context {
	return context.WithValue(ctx, retryObserver{}, observe)
}

func notifyObserver(ctx context.Context, cause error) {
	if observe, ok := ctx.Value(retryObserver{}).(func(error)); ok {
		observe(cause)
	}
}

// unreachableCause returns a short description of why the last round failed. The result is nil if the leader was
// reachable but busy.
func (s *search) unreachableCause() error {
	switch {
	case s.last.err == nil, s.last.err.Reason == lease.Overloaded:
		return nil
	case s.failure.NoServer:
		return errors.New(s.failure.NoServerCause())
	case s.last.err.Message == "", s.failure.TimedOut:
		return errors.New("no response")
	}
	return errors.New(s.failure.Describe(s.tried))
}
