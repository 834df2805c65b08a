package reports

import (
	"context"
	"slices"
	"sync"

	"github.com/seatkeeper/seatkeeper/rpc/apierror"
)

var errBusy = apierror.Overloaded("this node is busy with other reports; try again, or use another node")

// slots limits how many reports run at once, and lets the tenants take turns. The zero value is ready to use.
//
// Two tenants can run one report each. A tenant that is alone can run two. Another tenant does not wait for those, because
// they may take minutes, so three reports run until one of them has finished.
type slots struct {
	mu      sync.Mutex
	running map[string]int // by tenant, where "" stands for reports on all tenants
	waiting []*waiter
}

type waiter struct {
	tenant   string
	admitted chan struct{}
}

// take waits until a report on the tenant may run. Unless it returns an error, the caller must call release.
func (s *slots) take(ctx context.Context, tenant string) error {
	w := &waiter{tenant, make(chan struct{})}
	s.mu.Lock()
	s.waiting = append(s.waiting, w)
	s.admit()
	s.mu.Unlock()
	select {
	case <-w.admitted:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiting, w)
	if i < 0 { // it was admitted in the meantime
		return nil
	}
	s.waiting = slices.Delete(s.waiting, i, i+1)
	return errBusy
}

// release frees a slot, and moves the tenant's waiting reports to the end of the queue.
func (s *slots) release(tenant string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[tenant]--
	if s.running[tenant] == 0 {
		delete(s.running, tenant)
	}
	var others, own []*waiter
	for _, w := range s.waiting {
		if w.tenant == tenant {
			own = append(own, w)
		} else {
			others = append(others, w)
		}
	}
	s.waiting = append(others, own...)
	s.admit()
}

// admit starts the waiting reports that may run. The caller must hold mu.
func (s *slots) admit() {
	if s.running == nil {
		s.running = map[string]int{}
	}
	for len(s.running) < maxAtOnce {
		i := slices.IndexFunc(s.waiting, func(w *waiter) bool { return s.running[w.tenant] == 0 })
		if i < 0 {
			i = slices.IndexFunc(s.waiting, func(w *waiter) bool { return s.running[w.tenant] < maxAtOnce })
		}
		if i < 0 {
			return
		}
		s.running[s.waiting[i].tenant]++
		close(s.waiting[i].admitted)
		s.waiting = slices.Delete(s.waiting, i, i+1)
	}
}
