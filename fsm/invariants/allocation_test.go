package invariants

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

var allocationCases = []string{"only the reservation has room", "reserved for others", "at the cap", "booking refused", "job starts", "overdraft"}

// allocation is a property test that predicts every response under a fixed license and policy. A user gets the unused seats that
// are reserved for that user, and unreserved seats up to the user's cap. Seats that are booked for a job count like leases.
func allocation(r *run) {
	c, f := r.newCluster(), pick(r, allForms...)
	line := seats("cad", r.Between(4, 10))
	line.Overdraft = pick(r, 0, 0, 2)
	rules := []lease.Rule{{Kind: lease.RuleMaxOverdraft, Feature: f.counted(), Seats: 2}}
	reserved, caps, unreserved := map[string]int{}, map[string]int{}, line.Count
	for _, name := range users {
		if n := r.Between(1, 3); r.OneIn(2) && n <= unreserved {
			reserved[name], unreserved = n, unreserved-n
			rules = append(rules, lease.Rule{Kind: lease.RuleReserve, Feature: f.counted(), Who: user(name), Seats: n})
		}
		if r.OneIn(3) {
			caps[name] = r.Between(1, 4)
			rules = append(rules, lease.Rule{Kind: lease.RuleMax, Feature: f.counted(), Who: user(name), Seats: caps[name]})
		}
	}
	lines, features := f.sell(line), []string{"cad"}
	if f == tokens { // if the seats are sold as license tokens, add a second feature that competes for those tokens
		lines, features = append(lines, pricedInTokens(seats("draft", 0), 1)), append(features, "draft")
	}
	c.must(install(tenant, "acme", "a", lines...))
	flagged := map[lease.ID]bool{}
	c.observe = func(s result) {
		for _, l := range s.Leases {
			flagged[l.ID] = l.Overdraft
		}
		if c.usage(acme(f.counted()), c.held) > line.Count {
			require(slices.ContainsFunc(c.held, func(h *holding) bool { return flagged[h.ID] }), "%s: the overdraft is in use, but no lease is flagged", f)
			r.Note("overdraft", true)
		}
	}
	c.must(policy(tenant, rules...))

	type claim struct {
		client
		count           int
		booked, running bool
	}
	var claims []*claim
	for n := range r.Steps(80) {
		if x := pick(r, claims...); x != nil && r.OneIn(2) {
			switch {
			case x.booked && !x.running && !r.OneIn(3):
				request := x.checkout(cad(r.Between(1, x.count)))
				request.Booking, x.running = x.job(), true
				c.must(request)
				r.Note("job starts", true)
			case x.booked && !x.running:
				c.must(x.cancel())
				x.booked = false
			default:
				c.must(x.checkIn())
				x.running = false
			}
			claims = slices.DeleteFunc(claims, func(x *claim) bool { return !x.booked && !x.running })
			continue
		}
		x := &claim{client: client{n, tenant, r.person()}, count: pick(r, 1, 1, 2, 3), booked: f != suite && r.OneIn(2)}
		x.running = !x.booked
		taken, total := map[string]int{x.who.User: x.count}, x.count
		for _, other := range claims {
			taken[other.who.User] += other.count
			total += other.count
		}
		needed := 0
		for _, name := range users {
			needed += max(taken[name], reserved[name])
		}
		own, limit := taken[x.who.User], line.Count+line.Overdraft
		capped := caps[x.who.User] > 0 && own > max(caps[x.who.User], reserved[x.who.User])
		want := needed <= limit && !capped

		var s result
		if x.booked {
			s = c.do(x.book(cad(x.count)))
		} else {
			s = c.do(x.checkout(lease.Item{Feature: pick(r, features...), Count: x.count}))
		}
		require(s.ok() == want, "%s: %s got %s; with this request users have %v of %d seats, with reservations %v and caps %v",
			f, x.who.User, s.reason(), taken, limit, reserved, caps)
		if want {
			claims = append(claims, x)
		}
		r.Note("only the reservation has room", want && needed == limit && own <= reserved[x.who.User])
		r.Note("reserved for others", total <= limit && needed > limit)
		r.Note("at the cap", capped && needed <= limit)
		r.Note("booking refused", x.booked && !want)
	}
}
