package bench

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// filler fills the cluster with leases. A filler can store the batched heartbeat requests that renew all of its
// sessions. A filler does not store the sessions themselves, because a million sessions would use more memory than the
// servers do.
type filler struct {
	t    *Target
	per  int
	made atomic.Int64

	mu    sync.Mutex
	beats map[string][]*pb.RenewBatchRequest // by tenant; the last request of each tenant may not be full
}

// fill checks out n more leases and leaves their sessions open.
func (f *filler) fill(ctx context.Context, n int, feature func(int) string) error {
	_, err := f.fillSessions(ctx, n, feature, false)
	return err
}

// fillSessions is like fill, but also returns the new sessions if keep is true.
func (f *filler) fillSessions(ctx context.Context, n int, feature func(int) string, keep bool) ([]*holder, error) {
	w, err := f.t.Dial(ctx, connsFor(fillers))
	if err != nil {
		return nil, err
	}
	defer w.Close()
	done, finished := f.t.watch("fill leases", 0, int64(n))
	defer finished()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	var mu sync.Mutex
	var kept []*holder
	var left atomic.Int64
	left.Store(int64(n))
	for range fillers {
		wg.Go(func() {
			for ctx.Err() == nil {
				before := left.Add(-int64(f.per)) + int64(f.per)
				if before <= 0 {
					return
				}
				h := f.holder(w, int(min(before, int64(f.per))), feature)
				if err := retry(ctx, h.checkout); err != nil {
					cancel(fmt.Errorf("filling the cluster with leases: %w", err))
					return
				}
				done.Add(int64(len(h.held)))
				f.remember(h)
				if keep {
					mu.Lock()
					kept = append(kept, h)
					mu.Unlock()
				}
			}
		})
	}
	wg.Wait()
	return kept, context.Cause(ctx)
}

// holder returns a new session that requests one seat of each of n features.
func (f *filler) holder(w *Wire, n int, feature func(int) string) *holder {
	i := int(f.made.Add(1))
	h := w.newHolder(i, 1)
	h.tenant = f.t.Tenants[i%len(f.t.Tenants)]
	h.streamed = true
	for k := range n {
		h.items = append(h.items, &pb.Item{Feature: feature(k)})
	}
	return h
}

// remember adds a session to its tenant's heartbeat requests.
func (f *filler) remember(h *holder) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.beats == nil {
		return
	}
	list := f.beats[h.tenant]
	if len(list) == 0 || len(list[len(list)-1].SessionIds) == DefaultPerMessage*idBytes {
		list = append(list, &pb.RenewBatchRequest{Tenant: h.tenant, SessionIds: make([]byte, 0, DefaultPerMessage*idBytes),
			SessionSecrets: make([]byte, 0, DefaultPerMessage*len(h.secret))})
		f.beats[h.tenant] = list
	}
	h.addTo(list[len(list)-1])
}

// allBeats returns requests that together renew every session once, ordered by tenant.
func (f *filler) allBeats() (all []*pb.RenewBatchRequest) {
	for _, tenant := range f.t.Tenants {
		all = append(all, f.beats[tenant]...)
	}
	return all
}
