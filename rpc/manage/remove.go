package manage

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/changes"
)

// removeAll removes items of one tenant as one recorded change, and returns those that were not already gone. It proposes the
// commands concurrently, so that they share log entries. The first carries the record for all, which is then committed with them.
// If describe is nil, nothing is recorded.
func removeAll[T any](ctx context.Context, s *Services, items []T, command func(T) lease.Command, describe func([]T) *changes.Description) (removed []T, err error) {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(fsm.MaxBatch)
	applied := make([]bool, len(items))
	for i, item := range items {
		var record *changes.Description
		if i == 0 && describe != nil {
			record = describe(items)
		}
		group.Go(func() error {
			_, err := s.cfg.ReplicateAs(groupCtx, command(item), record)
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
	if describe != nil && len(removed) > 0 && !applied[0] {
		s.cfg.Record(ctx, describe(removed))
	}
	return removed, err
}

// wasGone reports whether the state machine has refused to remove an item that no longer exists.
func wasGone(err error) bool {
	refusal, ok := errors.AsType[*lease.Refusal](err)
	return ok && refusal.Reason == lease.Invalid
}
