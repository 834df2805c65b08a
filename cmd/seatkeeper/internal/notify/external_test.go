package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestNotificationsNameTheThirdPartyServer(t *testing.T) {
	today := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	pool := func(server string, stale bool) lease.PoolStatus {
		return lease.PoolStatus{Tenant: "t", Vendor: "acme", Feature: "cad", Total: 2, InUse: 2, Ends: []lease.End{{Seats: 2, At: lease.DateOf(today.Add(2 * day))}},
			External: &lease.ExternalStatus{ExternalSource: lease.ExternalSource{Mirror: "old", Server: server}, Highest: "8.0", Stale: stale}}
	}
	pools := []lease.PoolStatus{pool("27000@lic1", false), pool("27000@lic2", false), pool("27000@lic3", true)}
	if got := expiringSeats(pools, lease.DateOf(today)); len(got) != 3 || !strings.Contains(got[0].Text, "on 27000@lic1") || !strings.HasSuffix(got[0].Text, "2 of 2 seats of cad 8.0") {
		t.Errorf("expiring seats: %v", got)
	}
	if got := fullPools(pools); len(got) != 2 || got[0].Subject == got[1].Subject || !strings.HasPrefix(got[1].Text, "cad 8.0 on 27000@lic2 of tenant t") {
		t.Errorf("full pools: %v", got)
	}
}
