package lease

import (
	"time"
)

// UsageRecord describes how one lease used its seats, from checkout to release. Every lease that ends produces exactly
// one record.
type UsageRecord struct {
	Lease            ID
	Tenant           string
	Feature, Version string
	Count            int
	Session          SessionID
	Principal        Principal
	// Start and End are in cluster time. StartDate and EndDate are the same moments as calendar dates.
	Start, End         Time
	StartDate, EndDate Date
	Reason             Release
	// Vendor is the vendor that signed the license. Charge identifies the lease's seats; see Event.Charge.
	Vendor string
	Charge uint32
	// InstanceID identifies the workload, and Wait is how long its request was willing to wait in the queue.
	InstanceID string
	Wait       time.Duration
}

// SeatMillis returns the usage of the record, in seats × milliseconds of cluster time.
func (r *UsageRecord) SeatMillis() uint64 {
	return uint64(r.Count) * uint64(r.End.Sub(r.Start).Milliseconds())
}

// Usage returns the usage record for an Ended event.
func (e Event) Usage() UsageRecord {
	return UsageRecord{
		Lease: e.Lease.ID, Tenant: e.Tenant, Feature: e.Feature, Version: e.Version, Count: e.Count,
		Session: e.Session, Principal: e.Principal, Start: e.Start, End: e.At,
		StartDate: e.StartDate, EndDate: e.Date, Reason: e.Release, Vendor: e.Vendor, Charge: e.Charge,
		InstanceID: e.InstanceID, Wait: e.Wait,
	}
}

// LiveUsage returns usage records for the live leases of a tenant, as if the leases ended now. Usage reports combine
// these records with the records of finished leases. An empty tenant means all tenants.
func (ld *Ledger) LiveUsage(tenant string) []UsageRecord {
	var out []UsageRecord
	ld.eachLease(func(slot leaseSlot, l *leaseRow) bool {
		if tenant == "" || tenant == ld.pools.At(ld.poolAt(slot)).Tenant {
			out = append(out, ld.leaseEvent(Ended, slot).Usage())
		}
		return true
	})
	return out
}
