package invariants

import (
	"fmt"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A tenant that uses up its quotas of job bookings and queue entries does not affect the quotas of other tenants. The
// property-based tests send too few commands to reach the quotas.
func TestQuotasArePerTenant(t *testing.T) {
	p := property{program: func(r *run) {
		c := r.newClusterWith(0)
		lines := []lease.Entitlement{seats("cad", 2*lease.MaxBookings)}
		for i := range lease.MaxQueueEntries/lease.MaxQueue + 1 {
			lines = append(lines, seats(fmt.Sprint("scarce-", i), 1))
		}
		n := 0
		next := func(tenant string) client {
			n++
			return client{n, tenant, lease.Principal{User: "ann"}}
		}
		wait := func(tenant string, feature int) result {
			request := next(tenant).checkout(lease.Item{Feature: fmt.Sprint("scarce-", feature), Count: 1})
			request.Wait = time.Hour
			return c.commit(request)
		}
		for _, tenant := range []string{"lab", tenant} {
			c.must(install(tenant, "acme", "a", lines...))
			for feature := range len(lines) - 1 {
				wait(tenant, feature) // takes the only seat
			}
		}
		for i := range lease.MaxQueueEntries {
			require(wait("lab", i/lease.MaxQueue).Place != nil, "queue entry %d is within the quota but was refused", i)
		}
		for i := range lease.MaxBookings {
			require(c.commit(next("lab").book(cad(1))).ok(), "booking %d is within the quota but was refused", i)
		}
		require(wait("lab", len(lines)-2).reason() == lease.Overloaded, "a tenant exceeded its quota of queue entries")
		require(c.commit(next("lab").book(cad(1))).reason() == lease.Overloaded, "a tenant exceeded its quota of bookings")
		require(wait(tenant, 0).Place != nil, "one tenant used up the queue entries of another")
		require(c.commit(next(tenant).book(cad(1))).ok(), "one tenant used up the bookings of another")
	}}
	if failure := p.at(fsm.LatestVersion).Try(0); failure != nil {
		t.Fatal(failure.Message)
	}
}
