// Package lastcheckout lets a caller tell the SDK that it closes its session if a checkout fails. Closing removes the
// queue entry too, so a waiter that gives up then sends only one request.
package lastcheckout

import "context"

type key struct{}

// Mark returns a context for a checkout whose failure ends the session.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Marked reports whether Mark has returned ctx or one of its parents.
func Marked(ctx context.Context) bool { return ctx.Value(key{}) != nil }
