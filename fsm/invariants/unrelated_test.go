package invariants

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

var unrelatedCases = []string{"Checkout ok", "Checkout no_seats", "Checkout too_many_requested", "served from the queue", "job starts"}

// unrelatedAdditions checks that unrelated data does not change the result of a request. Two clusters get the same requests for
// one edition of a feature, and must give the same results. Only the second cluster also has licenses and users of other features
// and editions, and a job identity and label in its bookings.
func unrelatedAdditions(r *run) {
	alone, crowded := r.newCluster(), r.newCluster()
	watched := family{product{tenant, "acme", "mesh"}, "pro"}
	holders := func(c *cluster) (list []string) {
		for _, h := range c.where(func(h *holding) bool { return h.family == watched }) {
			list = append(list, fmt.Sprint("client ", h.client, ": ", h.count, " of version ", h.version))
		}
		return list
	}
	both := func(first, second lease.Command) result {
		a, b := alone.do(first), crowded.do(second)
		require(outcome(a) == outcome(b), "alone, a request gives %q, but next to unrelated ones it gives %q", outcome(a), outcome(b))
		r.noteResult(a)
		return a
	}
	same := func(cmd lease.Command) result { return both(cmd, cmd) }

	endAtExpiry := r.OneIn(3)
	edition := func(feature, variant string) lease.Entitlement {
		e := seats(feature, r.Between(1, 3))
		e.Version = pick(r, "1", "1", "1", "2")
		e.Variant = variant
		e.EndAtExpiry = endAtExpiry
		return e
	}
	unrelated := func() lease.Entitlement { return pick(r, edition("cad", ""), edition("mesh", "basic")) }
	bound := r.OneIn(2)
	hasBasic := map[int]bool{}
	order := func(id int) {
		lines := []lease.Entitlement{edition("mesh", "pro")}
		switch {
		case hasBasic[id]: // a file that drops one edition and adds seats to another is a trade-in, which relates the two
			lines = append(lines, edition("mesh", "basic"))
		case r.OneIn(2):
			lines = append(lines, unrelated())
			hasBasic[id] = lines[1].Variant == "basic"
		}
		same(signed(install(tenant, "acme", fmt.Sprint("order-", id), lines...), 1, bound))
	}
	order(0)

	var clients, jobs, others []client
	for n := range r.Steps(50) {
		fresh := client{n, tenant, r.person()}
		item := lease.Item{Feature: "mesh", Count: pick(r, 1, 1, 2, 4), Accept: lease.Accept{Variant: "pro"}}
		switch x := r.IntN(24); {
		case x < 6 || len(clients) == 0:
			request := fresh.checkout(item)
			request.Wait = pick(r, 0, time.Hour)
			if len(jobs) > 0 && r.OneIn(3) {
				request.Booking = pick(r, jobs...).job()
			}
			r.Note("job starts", same(request).ok() && request.Booking != "")
			clients = append(clients, fresh)
		case x < 10:
			same(pick(r, clients...).checkIn())
		case x < 12:
			same(pick(r, clients...).renew())
		case x < 15:
			// Replace a license only while no job has booked seats, and otherwise add one. A smaller replacement could leave a
			// booking without seats, and an unrelated license change would then move that booking to another pool in only one
			// cluster.
			if len(jobs) == 0 {
				order(r.IntN(3))
			} else {
				order(3 + n)
			}
		case x < 16:
			anonymous := lease.MakeBooking{Tenant: tenant, ID: fresh.job(), Items: []lease.Item{item}, For: time.Hour}
			described := anonymous
			described.Job = lease.Job{Identity: fresh.who, Label: "wing"}
			if both(anonymous, described).ok() {
				jobs = append(jobs, fresh)
			}
		case x < 17 && len(jobs) > 0:
			same(jobs[0].cancel())
			jobs = jobs[1:]
		case x < 20:
			crowded.must(signed(install(tenant, "acme", fmt.Sprint("trial-", r.IntN(2)), unrelated()), r.Between(1, 2), r.OneIn(3)))
		case x < 21:
			crowded.do(lease.RemoveLicense{Tenant: tenant, ID: fmt.Sprint("trial-", r.IntN(2))})
		case x < 23:
			request := fresh.checkout(pick(r, cad(1), lease.Item{Feature: "mesh", Count: 1, Accept: lease.Accept{Variant: "basic"}}))
			request.Wait = pick(r, 0, time.Hour)
			crowded.do(request)
			others = append(others, fresh)
		case len(others) > 0:
			crowded.do(pick(r, others...).checkIn())
		}
		alone.finishQueueWork()
		crowded.finishQueueWork()
		a, b := holders(alone), holders(crowded)
		require(slices.Equal(a, b), "alone, an edition is held by %q, but next to unrelated ones by %q", a, b)
	}
}
