package admission

// slotlessFactor times a tenant's limit is how many of its heartbeats and check-ins may wait for their commits without a
// concurrency slot. By default, that lets the heartbeats of 100,000 programs wait for more than a second.
const slotlessFactor = 64

// nodeSlotlessFactor times the node's limit is the same allowance for all tenants together. By default, one tenant can use
// less than half of it.
const nodeSlotlessFactor = 2

// enterSlotless admits a request without a slot, unless its tenant or the node has too many such requests. It reports
// whether it did. The request does not make its tenant active, because it uses no CPU time while it waits. The caller
// must hold the lock.
func (a *Gate) enterSlotless(pass *Pass) bool {
	if !pass.Slotless || pass.Tenant == UnknownTenants {
		return false
	}
	limits := a.limits.Load()
	if a.allSlotless/nodeSlotlessFactor >= limits.MaxInFlight || a.slotless[pass.Tenant]/slotlessFactor >= limits.of(pass.Tenant) {
		return false
	}
	a.countSlotless(pass.Tenant, 1)
	pass.withoutSlot = true
	return true
}

func (a *Gate) leaveSlotless(pass *Pass) {
	pass.withoutSlot = false
	a.mu.Lock()
	defer a.mu.Unlock()
	a.countSlotless(pass.Tenant, -1)
}

func (a *Gate) countSlotless(tenant string, n int) {
	a.allSlotless += n
	a.slotless[tenant] += n
	if a.slotless[tenant] == 0 {
		delete(a.slotless, tenant)
	}
}
