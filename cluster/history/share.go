package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// SharePerMiB is how many records a day one of several tenants may add, for each MiB of a size limit.
	SharePerMiB = 512
	// sharesPerLimit is roughly how many such shares fit into the limit.
	sharesPerLimit = 16
	sharePeriod    = 24 * time.Hour
	maxDebt        = 15 * time.Minute
)

// shares has a token bucket for each tenant and stream, which holds one daily share and refills in one day. The buckets
// are not stored, so they are full after a restart.
type shares struct {
	// paidUntil is the cluster time at which a bucket is full again.
	paidUntil map[string]byStream[lease.Time]
	// observedAt is when the last entry arrived. A flood that is refused causes no entries that would advance the time.
	observedAt time.Time
	// counting has the counts of the current quarter of an hour.
	counting map[poolKey]bool
}

// shareholder returns the name of a tenant's buckets. Tenants without licenses have one together, because a client can
// make up any number of them.
func (o *observer) shareholder(tenant string) string {
	if o.capacity[tenant] == nil {
		return ""
	}
	return tenant
}

// dailyShare returns how many records a day a shareholder may add. The only tenant of a cluster is limited too, because
// the current day is never deleted. The caller holds s.mu.
func (s *Store) dailyShare(holder string, stream hv1.Stream) int64 {
	records := int64(s.budget(stream).mib) * SharePerMiB
	if holder == "" || len(s.observer.capacity) > 1 {
		return records
	}
	return records * sharesPerLimit
}

// chargeShares counts the records that the events of an entry cause. A lease counts when it begins. A queue entry counts like
// a lease, so that every wait is stored. The result has the count for each denial beyond a share, by the position of its event.
// The caller holds s.mu.
func (s *Store) chargeShares(events []lease.Event, at Position, now lease.Time) (counted map[int]poolKey) {
	o := &s.observer
	o.shares.observedAt = time.Now()
	if len(o.shares.counting) > 0 && quarterOf(at.Date) != quarterOf(o.at.Date) {
		clear(o.shares.counting)
		s.revision.Add(1) // peers can now fetch that quarter
	}

	for i := range events {
		var stream hv1.Stream
		switch events[i].Kind {
		case lease.Granted, lease.BookingChanged, lease.BookingEnded, lease.Dequeued:
			stream = Usage
		case lease.Denied:
			stream = Denials
		default:
			continue
		}
		holder := o.shareholder(events[i].Tenant)
		paid := o.shares.paidUntil[holder]
		if stream == Denials && paid[stream].Sub(now) > sharePeriod {
			if counted == nil {
				counted = map[int]poolKey{}
			}
			key := o.countOf(&events[i])
			counted[i] = key
			known := o.shares.counting[key]
			o.shares.counting[key] = true
			// A new count is a record too. Its debt is limited, so that denials are stored again soon after a flood.
			if known || paid[stream].Sub(now) > sharePeriod+maxDebt {
				continue
			}
		}
		paid[stream] = max(paid[stream], now).Add(sharePeriod / time.Duration(s.dailyShare(holder, stream)))
		o.shares.paidUntil[holder] = paid
	}
	return counted
}

// countOf returns the pool of the count for a denial. It has only names that a license has, because a client can make up others.
func (o *observer) countOf(e *lease.Event) poolKey {
	_, licensed := slices.BinarySearchFunc(o.capacity[e.Tenant], e, func(c lease.Capacity, e *lease.Event) int {
		return cmp.Or(cmp.Compare(c.Feature, e.Feature), cmp.Compare(c.Vendor, e.Vendor))
	})
	if !licensed {
		return poolKey{tenant: cmp.Or(o.shareholder(e.Tenant), Other), feature: Other}
	}
	return poolKey{tenant: e.Tenant, vendor: e.Vendor, feature: e.Feature, paidBy: e.Payment.Feature, external: e.External}
}

// Share is how much of its daily share of checkouts a tenant has used.
type Share struct {
	Tenant string
	// Used is a fraction of the share.
	Used    float64
	daily   int64
	setting budget
}

// UsedUp reports whether the tenant's requests for seats must be refused.
func (x Share) UsedUp() bool { return x.Used > 1 }

func (x Share) String() string {
	amount := "nearly all"
	if x.UsedUp() {
		amount = "all"
	}
	return fmt.Sprintf("tenant %s has used %s of its share of the usage history, which %s sets to %d checkouts a day", x.Tenant, amount, x.setting, x.daily)
}

// Share returns the share of a tenant.
func (s *Store) Share(tenant string) Share {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &s.observer
	holder := o.shareholder(tenant)
	ahead := o.shares.paidUntil[holder][Usage].Sub(o.now)
	if ahead > 0 {
		ahead -= time.Since(o.shares.observedAt)
	}
	return Share{tenant, float64(max(ahead, 0)) / float64(sharePeriod), s.dailyShare(holder, Usage), s.budget(Usage)}
}

// Shareholders returns the tenants with licenses that have been charged.
func (s *Store) Shareholders() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(s.observer.shares.paidUntil)), func(holder string) bool { return holder == "" })
}

// RaiseLimits raises the size limits, and with them the shares. It ignores a lower value, which would delete records.
func (s *Store) RaiseLimits(usageMiB, denialsMiB int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &s.observer
	for stream, mib := range map[hv1.Stream]int{Usage: usageMiB, Denials: denialsMiB} {
		was := s.budget(stream).mib
		if mib <= was {
			continue
		}
		s.mib[stream].Store(int64(mib))
		for holder, paid := range o.shares.paidUntil { // the same records are a smaller part of the new share
			paid[stream] = o.now.Add(max(paid[stream].Sub(o.now), 0) / time.Duration(mib) * time.Duration(was))
			o.shares.paidUntil[holder] = paid
		}
	}
}
