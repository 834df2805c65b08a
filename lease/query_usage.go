package lease

import "slices"

// UsageRecord is a closed interval of use: each ended lease makes exactly one.
type UsageRecord struct {
	Lease            ID
	Tenant           string
	Feature, Version string
	Count            int
	Session          SessionID
	Principal        Principal
	// Start and End are cluster times; the Calendar fields are the same instants for people.
	Start, End         Time
	StartDate, EndDate Calendar
	Reason             Release
	// Vendor signed the seats; Charge is that of the Event.
	Vendor string
	Charge uint32
}

// SeatMillis is the seat time of one record: seats × milliseconds of cluster time.
func (r *UsageRecord) SeatMillis() uint64 {
	return uint64(r.Count) * uint64(r.End.Sub(r.Start).Milliseconds())
}

// Usage gives the usage record of an Ended event.
func (e Event) Usage() UsageRecord {
	return UsageRecord{
		Lease: e.Lease.ID, Tenant: e.Tenant, Feature: e.Feature, Version: e.Version, Count: e.Count,
		Session: e.Session, Principal: e.Principal, Start: e.Start, End: e.At,
		StartDate: e.StartDate, EndDate: e.Date, Reason: e.Release, Vendor: e.Vendor, Charge: e.Charge,
	}
}

// LiveUsage makes open records of the live leases of a tenant ("" = all), as if they
// ended now: usage up to now is what ended and what goes on.
func (b *Book) LiveUsage(tenant string) []UsageRecord {
	var out []UsageRecord
	b.eachLease(func(slot uint32, l *leaseRow) bool {
		if tenant == "" || tenant == b.pools.At(b.poolAt(slot)).Tenant {
			out = append(out, b.leaseEvent(Ended, slot).Usage())
		}
		return true
	})
	return out
}

// UsageGroups returns in which groups of a tenant's policy, as it is in place, a principal
// is; of hosts or of users.
type UsageGroups struct {
	hosts   bool
	tenants map[string]tenantGroups
}

type tenantGroups struct {
	match *matcher
	names []groupName
}

type groupName struct {
	subject uint16
	name    string
}

// UsageGroups makes ready to add usage up by group.
func (b *Book) UsageGroups(hosts bool) *UsageGroups {
	g := &UsageGroups{hosts: hosts, tenants: map[string]tenantGroups{}}
	for _, p := range b.policies {
		t := tenantGroups{match: newMatcher(p)}
		for _, x := range p.Groups {
			if x.Hosts != hosts {
				continue
			}
			kind := SubjectGroup
			if hosts {
				kind = SubjectHostGroup
			}
			t.names = append(t.names, groupName{t.match.number[p.keyOf(Subject{kind, x.Name}, x.Vendor)], x.Name})
		}
		g.tenants[p.Tenant] = t
	}
	return g
}

// Of lists the groups in the order of the policy; one that is in none is in "".
func (g *UsageGroups) Of(tenant string, who Principal) (names []string) {
	if t, ok := g.tenants[tenant]; ok {
		is := t.match.of(who)
		for _, x := range t.names {
			if is.has(x.subject) && !slices.Contains(names, x.name) {
				names = append(names, x.name)
			}
		}
	}
	if names == nil {
		names = []string{""}
	}
	return names
}
