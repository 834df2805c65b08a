package manage

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
)

// removeAll removes items of one tenant as one recorded change, and returns those that were not already gone. The first
// command carries the record for all, so that a failing leader cannot lose it.
func removeAll[T any](ctx context.Context, s *Services, items []T, command func(T) lease.Command, describe func([]T) *changes.Description) ([]T, error) {
	if len(items) == 0 {
		return nil, nil
	}
	_, err := s.cfg.ReplicateAs(ctx, command(items[0]), describe(items))
	if err != nil && !wasGone(err) {
		return nil, err
	}
	recorded := err == nil

	removed, err := removeUnrecorded(ctx, s, items[1:], command)
	if recorded {
		return append(items[:1:1], removed...), err
	}
	if len(removed) > 0 {
		s.cfg.Record(ctx, describe(removed))
	}
	return removed, err
}

// removeUnrecorded proposes the commands concurrently, so that they share log entries.
func removeUnrecorded[T any](ctx context.Context, s *Services, items []T, command func(T) lease.Command) (removed []T, err error) {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(fsm.MaxBatch)
	applied := make([]bool, len(items))
	for i, item := range items {
		group.Go(func() error {
			_, err := s.cfg.ReplicateAs(ctx, command(item), nil)
			applied[i] = err == nil
			if wasGone(err) {
				return nil
			}
			return err
		})
	}
	err = group.Wait()

	for i, item := range items {
		if applied[i] {
			removed = append(removed, item)
		}
	}
	return removed, err
}

// wasGone reports whether the state machine has refused to remove an item that no longer exists.
func wasGone(err error) bool {
	refusal, ok := errors.AsType[*lease.Refusal](err)
	return ok && refusal.Reason == lease.Invalid
}
