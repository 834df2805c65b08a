package admission

import (
	"context"
	"slices"
	"sync"
)

// Turns limits how many expensive jobs run at once, and lets the tenants take turns.
//
// If AtOnce is 2, two tenants can run one job each, and a tenant that is alone can run two. Another tenant does not wait
// for those, because they may take minutes, so three jobs run until one of them has finished.
type Turns struct {
	AtOnce int

	mu      sync.Mutex
	running map[string]int // by tenant, where "" stands for jobs for all tenants
	waiting []*turn
}

type turn struct {
	tenant   string
	admitted chan struct{}
}

// Take waits until a job of the tenant may run, and returns false if ctx is done first. Otherwise the caller must call
// Release.
func (s *Turns) Take(ctx context.Context, tenant string) bool {
	w := &turn{tenant, make(chan struct{})}
	s.mu.Lock()
	s.waiting = append(s.waiting, w)
	s.admit()
	s.mu.Unlock()
	select {
	case <-w.admitted:
		return true
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiting, w)
	if i < 0 { // it was admitted in the meantime
		return true
	}
	s.waiting = slices.Delete(s.waiting, i, i+1)
	return false
}

// Release ends a job, and moves the tenant's waiting jobs to the end of the queue.
func (s *Turns) Release(tenant string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[tenant]--
	if s.running[tenant] == 0 {
		delete(s.running, tenant)
	}
	var others, own []*turn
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

// admit starts the waiting jobs that may run. The caller must hold mu.
func (s *Turns) admit() {
	if s.running == nil {
		s.running = map[string]int{}
	}
	for len(s.running) < s.AtOnce {
		i := slices.IndexFunc(s.waiting, func(w *turn) bool { return s.running[w.tenant] == 0 })
		if i < 0 {
			i = slices.IndexFunc(s.waiting, func(w *turn) bool { return s.running[w.tenant] < s.AtOnce })
		}
		if i < 0 {
			return
		}
		s.running[s.waiting[i].tenant]++
		close(s.waiting[i].admitted)
		s.waiting = slices.Delete(s.waiting, i, i+1)
	}
}
