package lease_test

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

// firstRequest returns the first checkout of the nth session.
func firstRequest(n uint64, tenant, feature string) lease.Checkout {
	c := lease.Checkout{Session: lease.SessionRef{Seq: 1, Incarnation: 1}, Tenant: tenant,
		Principal: lease.Principal{User: fmt.Sprint("u", n), Host: "ws"}, Items: []lease.Item{{Feature: feature, Count: 1}}}
	binary.BigEndian.PutUint64(c.Session.ID[:], n+1)
	c.Session.ID[15] = 1
	return c
}

// flood sends up to "most" requests, and stops at the first one that is not refused with the reason "want". It returns the
// number of requests that were refused with that reason.
func (w *world) flood(want lease.Reason, most int, request func(n uint64) lease.Checkout) (done int) {
	w.t.Helper()
	for ; done < most; done++ {
		w.index++
		r := w.Apply(w.index, request(uint64(done)))
		w.TakeEvents()
		if r.Refusal == nil || r.Refusal.Reason != want {
			return done
		}
	}
	return done
}

// heap returns the size of the live heap after a garbage collection, in MiB.
func heap() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc) >> 20
}

// The ledger stores a limited number of sessions that never got a seat. Beyond that limit, a refused request changes
// nothing, but a request that can be granted still succeeds.
func TestLedgerStoresALimitedNumberOfSessionsThatNeverGotASeat(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	w.must(checkout(1, "cad", 1))
	before := heap()
	beyond := fullOrShort(2*lease.MaxUnleased, lease.MaxUnleased/10)
	refused := func(n uint64) lease.Checkout { return firstRequest(n, "default", "cad") }
	w.equal("requests refused with no_seats", w.flood(lease.NoSeats, lease.MaxUnleased+beyond, refused), lease.MaxUnleased)
	sessions, _ := w.Counts()
	last := refused(lease.MaxUnleased)
	r := w.Apply(w.index+1, last)
	if r.Refusal == nil || r.Refusal.Reason != lease.Overloaded || r.Refusal.Final || r.Refusal.RetryAfter <= 0 {
		t.Errorf("beyond the bound: %+v", r)
	}
	w.equal("requests refused with overloaded", w.flood(lease.Overloaded, beyond, func(n uint64) lease.Checkout {
		return refused(lease.MaxUnleased + n)
	}), beyond)
	if now, _ := w.Counts(); now != sessions || now != lease.MaxUnleased+1 {
		t.Errorf("%d sessions, then %d", sessions, now)
	}
	if grown := heap() - before; grown > 64 {
		t.Errorf("the flood costs %d MiB", grown)
	}
	if len(w.TakeEvents()) > 0 {
		t.Error("a request beyond the limit emitted an event")
	}

	r = w.do(refused(0)) // unlike w.Apply, w.do also verifies the ledger's counters
	if !r.Replayed || r.Refusal == nil || r.Refusal.Reason != lease.NoSeats {
		t.Errorf("duplicate of the first request: %+v", r)
	}
	w.must(lease.CheckIn{Session: session(1)})
	// The ledger refused this request earlier because it stored too many sessions without a seat. Now that a seat is free, the
	// same request succeeds.
	w.must(last)
	w.mustRefuse(lease.StaleRequest, lease.CheckIn{Session: last.Session})
	other := firstRequest(1<<40, "other", "cad")
	w.mustRefuse(lease.NoFeature, other)

	w.wait(lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace)
	for due := w.Due(1000); len(due) > 0; due = w.Due(1000) {
		for _, c := range due {
			w.index++
			w.Apply(w.index, c)
		}
	}
	w.mustRefuse(lease.NoFeature, firstRequest(1<<41, "default", "mesh"))
	w.equal("sessions later", fmt.Sprint(w.Unleased()), "1 0")
}

// All tenants without a license share one limit on the number of stored sessions. Reaching that limit does not affect tenants
// that have a license.
func TestUnlicensedTenantsShareOneSessionLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("opens 100,000 sessions; make test-e2e runs it")
	}
	w := newWorld(t, feature("cad", 1))
	invented := func(n uint64) lease.Checkout { return firstRequest(n, fmt.Sprint("t", n%5000), "cad") }
	w.equal("sessions of unlicensed tenants", w.flood(lease.NoFeature, 2*lease.MaxUnleased, invented), lease.MaxUnleased)
	w.mustRefuse(lease.Overloaded, firstRequest(1<<40, "new", "cad"))
	w.mustRefuse(lease.NoFeature, firstRequest(1<<41, "default", "mesh"))

	list := []lease.TenantStatus{w.TenantStatus("default"), w.TenantStatus("t7")}
	others := w.UnknownTenants(func(name string) bool { return name == "t7" })
	if len(w.TenantNames()) != 1 || list[0].Name != "default" || list[0].Seats != 1 || list[0].Unleased != 1 || list[1].Name != "t7" || list[1].Sessions != 20 || list[1].Licenses != 0 {
		t.Errorf("tenants: %+v", list)
	}
	if others.Tenants != 4999 || others.Unleased != lease.MaxUnleased-20 {
		t.Errorf("unlicensed tenants: %+v", others)
	}
	l := license("L-7", feature("cad", 3))
	l.Tenant = "t7"
	w.must(lease.InstallLicense{License: l})
	if !w.Licensed("t7") || w.Licensed("t8") {
		t.Error("Licensed is not true for exactly the tenant with a license")
	}
	all, strangers := w.Unleased()
	w.equal("unleased sessions in total and of unlicensed tenants", [2]int{all, strangers}, [2]int{lease.MaxUnleased + 1, lease.MaxUnleased - 20})
	w.mustRefuse(lease.NoFeature, firstRequest(1<<42, "new", "cad"))
	w.must(lease.RemoveLicense{Tenant: "t7", ID: "L-7"})
	if w.Licensed("t7") {
		t.Error("the tenant is still licensed after its license was removed")
	}
	w.mustRefuse(lease.Overloaded, firstRequest(1<<43, "new", "cad"))
}

// The ledger limits the number of sessions that never had a lease. Such a session counts toward the limit even if it renews,
// closes or waits in the queue. It stops counting when it gets a seat.
func TestLedgerCountsTheSessionsThatNeverHadALease(t *testing.T) {
	w := newWorld(t, feature("cad", 1))
	unleased := func(want int) {
		t.Helper()
		all, _ := w.Unleased()
		w.equal("sessions that never had a lease", all, want)
	}
	w.must(checkout(1, "cad", 1))
	unleased(0)
	w.mustRefuse(lease.NoSeats, numbered(checkout(2, "cad", 1), 1))
	w.mustRefuse(lease.NoSeats, numbered(checkout(3, "cad", 1), 1))
	unleased(2)
	w.must(lease.Renew{Session: session(2)})
	w.must(lease.RenewMany{Sessions: []lease.Heartbeat{{ID: session(3).ID, Digest: session(3).Digest, Incarnation: 1}}})
	unleased(2)
	w.must(lease.CheckIn{Session: session(3), Close: true})
	unleased(2) // session 3 is closed but still stored, so it still counts as a session that never had a lease
	waits := numbered(checkout(4, "cad", 1), 1)
	waits.Wait = time.Minute
	w.mustRefuse(lease.InQueue, waits)
	unleased(3)
	w.must(lease.CheckIn{Session: session(1)}) // the freed seat goes to session 4, which waits in the queue
	unleased(2)
	w.must(lease.Renew{Session: session(4)})
	w.must(lease.CheckIn{Session: session(4)})
	granted := w.must(numbered(checkout(2, "cad", 1), 2))
	unleased(1)
	w.equal("revision of the first lease", granted.Leases[0].Rev, uint64(2))
	w.equal("revision after a heartbeat", w.must(lease.Renew{Session: session(2)}).Leases[0].Rev, uint64(3))
	w.must(lease.CheckIn{Session: session(2), Close: true})
	unleased(1)
}
