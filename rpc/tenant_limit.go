package rpc

import (
	"sync"

	"github.com/seatkeeper/seatkeeper/rpc/listener"
)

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

func (w *tenantLimit) add(tenant string, n int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	fits := w.all+n <= w.most && w.of[tenant]+n <= w.share()
	if fits {
		w.change(tenant, n)
	}
	return fits
}

// addUnlessFull is like add, but exceeds a limit that has not been reached yet. It never refuses a tenant that uses nothing.
func (w *tenantLimit) addUnlessFull(tenant string, n int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	fits := w.of[tenant] == 0 || w.all < w.most && w.of[tenant] < w.share()
	if fits {
		w.change(tenant, n)
	}
	return fits
}

func (w *tenantLimit) remove(tenant string, n int) { w.correct(tenant, -n) }

// correct changes what a tenant uses, whatever the limits.
func (w *tenantLimit) correct(tenant string, by int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.change(tenant, by)
}

// change needs mu to be held.
func (w *tenantLimit) change(tenant string, n int) {
	w.all += n
	w.of[tenant] += n
	if w.of[tenant] == 0 {
		delete(w.of, tenant)
	}
}

// connectionLimit gives each connection a tenantLimit of its own.
type connectionLimit struct {
	mu sync.Mutex
	of map[*listener.Peer]*tenantLimit
}

// enter takes the limit as an argument, because a reload can change it.
func (c *connectionLimit) enter(conn *listener.Peer, tenant string, most int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of[conn] == nil {
		c.of[conn] = newTenantLimit(most)
	}
	c.of[conn].most = most
	return c.of[conn].enter(tenant)
}

func (c *connectionLimit) leave(conn *listener.Peer, tenant string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.of[conn].leave(tenant)
	if c.of[conn].used() == 0 {
		delete(c.of, conn)
	}
}
