package rpc

import "sync"

// tenantLimit limits one resource on this node, such as waiting checkouts, reports or memory. One tenant may use at most
// three quarters of the limit, so that it cannot lock out the others.
type tenantLimit struct {
	most int

	mu  sync.Mutex
	all int
	of  map[string]int
}

func newTenantLimit(most int) *tenantLimit { return &tenantLimit{most: most, of: map[string]int{}} }

// share returns the most that one tenant may use.
func (w *tenantLimit) share() int { return (3*w.most + 3) / 4 }

// used returns what all tenants use together.
func (w *tenantLimit) used() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.all
}

func (w *tenantLimit) enter(tenant string) bool { return w.add(tenant, 1) }
func (w *tenantLimit) leave(tenant string)      { w.remove(tenant, 1) }

func (w *tenantLimit) add(tenant string, n int) bool { return w.take(tenant, n, false) }

// addAtLeastOne is like add, but exceeds the limit for a tenant that uses nothing yet.
func (w *tenantLimit) addAtLeastOne(tenant string, n int) bool { return w.take(tenant, n, true) }

func (w *tenantLimit) take(tenant string, n int, atLeastOne bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	fits := w.all+n <= w.most && w.of[tenant]+n <= w.share()
	if !fits && (!atLeastOne || w.of[tenant] > 0) {
		return false
	}
	w.all += n
	w.of[tenant] += n
	return true
}

func (w *tenantLimit) remove(tenant string, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.all -= n
	w.of[tenant] -= n
	if w.of[tenant] == 0 {
		delete(w.of, tenant)
	}
}
