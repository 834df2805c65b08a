package admission

// SlotlessFactor times a tenant's limit is how many of its heartbeats and check-ins may wait for their commits without a
// concurrency slot. By default, that is enough for 10,000 heartbeats a second with 50 ms between the nodes, and one
// tenant can use less than half of the node's allowance.
const SlotlessFactor = 32

// enterSlotless admits a request without a slot, unless its tenant or the node has too many such requests. It reports
// whether it did. The request does not make its tenant active, because it uses no CPU time while it waits. The caller
// must hold the lock.
func (a *Gate) enterSlotless(t *Ticket) bool {
	if !t.Slotless || t.Tenant == UnknownTenants {
		return false
	}
	limits := a.limits.Load()
	if a.allSlotless >= limits.MaxInFlight || a.slotless[t.Tenant]/SlotlessFactor >= limits.of(t.Tenant) {
		return false
	}
	a.countSlotless(t.Tenant, 1)
	t.withoutSlot = true
	return true
}

func (a *Gate) leaveSlotless(t *Ticket) {
	t.withoutSlot = false
	a.mu.Lock()
	defer a.mu.Unlock()
	a.countSlotless(t.Tenant, -1)
}

func (a *Gate) countSlotless(tenant string, n int) {
	a.allSlotless += n
	a.slotless[tenant] += n
	if a.slotless[tenant] == 0 {
		delete(a.slotless, tenant)
	}
}
