package history

import (
	"fmt"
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
)

// shares has a token bucket for each tenant and stream, which holds one daily share and refills in one day. The buckets
// are not stored, so they are full after a restart.
type shares struct {
	// paidUntil is the cluster time at which a bucket is full again.
	paidUntil map[string]byStream[lease.Time]
	// observedAt is when the last entry arrived. A flood that is refused causes no entries that would advance the time.
	observedAt time.Time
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
// a lease, so that the share of denials never has to refuse a waiter. The caller holds s.mu.
func (s *Store) chargeShares(events []lease.Event, now lease.Time) {
	o := &s.observer
	o.shares.observedAt = time.Now()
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
		paid[stream] = max(paid[stream], now).Add(sharePeriod / time.Duration(s.dailyShare(holder, stream)))
		o.shares.paidUntil[holder] = paid
	}
}

// CheckShare returns an error while a tenant has used up its daily share of a stream.
func (s *Store) CheckShare(tenant string, stream hv1.Stream) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := &s.observer
	holder := o.shareholder(tenant)
	if ahead := o.shares.paidUntil[holder][stream].Sub(o.now); ahead > sharePeriod && ahead-time.Since(o.shares.observedAt) > sharePeriod {
		return fmt.Errorf("tenant %s has used up its share of the usage history, which is %d %s a day: stop the program that requests seats in a loop, or raise %s",
			tenant, s.dailyShare(holder, stream), recordTables[stream], s.budget(stream))
	}
	return nil
}
