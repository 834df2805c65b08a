package workload

import "sync"

// Resource is a mock of a resource that licensed applications write to. A Resource accepts a write only if the fencing
// token is at least as high as every token seen before. A Resource therefore needs no clock and does not have to trust
// clients.
type Resource struct {
	Name string

	mu      sync.Mutex
	highest uint64
	order   uint64
	last    string
}

// Write attempts a write. The returned order is the position of this write among all writes that the resource has
// processed.
func (r *Resource) Write(token uint64, data string) (accepted bool, order, highest uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.order++
	if token < r.highest {
		return false, r.order, r.highest
	}
	r.highest, r.last = token, data
	return true, r.order, r.highest
}
