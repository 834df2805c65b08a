package admission

import "github.com/seatkeeper/seatkeeper/rpc/proto/wire"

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
	if a.allSlotless/nodeSlotlessFactor >= a.limits.Load().MaxInFlight || a.slotlessIsFull(pass.Tenant) {
		return false
	}
	a.countSlotless(pass.Tenant, 1)
	pass.withoutSlot = true
	return true
}

func (a *Gate) slotlessIsFull(tenant string) bool {
	return a.slotless[tenant]/slotlessFactor >= a.limits.Load().of(tenant)
}

// mustGiveWay reports whether a request for seats would overtake heartbeats or check-ins that wait because their tenant
// has too many of them. The caller must hold the lock.
func (a *Gate) mustGiveWay(r *bucket, pass *Pass) bool {
	return pass.Class == wire.Asking && r.queues[wire.Keeping].n > 0 && a.slotlessIsFull(r.tenant)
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
