package invariants

import (
	"fmt"
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

var jobRightsCases = []string{
	"restricted booking refuses a program", "excluded program gets a booked seat", "excluded program is refused another seat",
	"program takes another seat under its own name", "verified user keeps its name",
}

// jobRights is a property test in which random programs try to check out seats that are booked for a job. If the booking is
// restricted to a user or host, other programs must be refused. The policy is evaluated for the job's owner if the seat is
// booked, and for the program's own user otherwise.
func jobRights(r *run) {
	c := r.newClusterWith(accountChecks | consistencyChecks)
	const plenty, excluded = 100, "bob"
	c.must(install(tenant, "acme", "a", append(pick(r, bookableForms...).sell(seats("cad", plenty)), seats("solver", plenty))...))
	c.must(policy(tenant, lease.Rule{Kind: lease.RuleExclude, Who: user(excluded)}))

	var bookings []lease.MakeBooking
	onBooking := map[int]string{} // maps a client's number to the ID of the booking from which it got its seat
	hasRoom := func(b lease.MakeBooking) bool {
		return len(c.where(func(h *holding) bool { return onBooking[h.client] == b.ID })) < b.Items[0].Count
	}
	for n := range r.Steps(30) {
		program := client{n, tenant, r.person()}
		switch x := r.IntN(10); {
		case x < 2 || len(bookings) == 0:
			owner := lease.Principal{User: pick(r, "ann", "cy"), Host: "h1"}
			b := program.book(cad(r.Between(1, 2)))
			b.Job = lease.Job{Identity: owner}
			b.Only = pick(r, lease.Principal{}, lease.Principal{}, lease.Principal{User: owner.User}, lease.Principal{Host: owner.Host})
			c.must(b)
			bookings = append(bookings, b)
		case x < 8:
			b := pick(r, bookings...)
			request := program.checkout(lease.Item{Feature: pick(r, "cad", "cad", "solver"), Count: 1})
			request.Booking = b.ID
			request.UserVerified = r.version >= 6 && r.OneIn(5)
			mayName := (b.Only.User == "" || b.Only.User == program.who.User) && (b.Only.Host == "" || b.Only.Host == program.who.Host)
			booked := request.Items[0].Feature == "cad" && hasRoom(b)
			holder := program.who.User
			if booked && !request.UserVerified {
				holder = b.Job.Identity.User
			}
			s := c.do(request)
			switch {
			case !mayName:
				require(s.reason() == lease.Forbidden, "%v got %s with a booking that is only for %v", program.who, s.reason(), b.Only)
				r.Note("restricted booking refuses a program", true)
			case holder == excluded:
				require(!s.ok(), "the excluded user got a seat to which the job's rights do not apply")
				r.Note("excluded program is refused another seat", !booked)
			default:
				require(s.ok(), "%s may have the seat, but was refused: %v", holder, s.Refusal)
				counted := c.of(program)[0].who.User
				require(counted == holder, "a seat of %s is counted under %s", holder, counted)
				if booked {
					onBooking[n] = b.ID
				}
				r.Note("excluded program gets a booked seat", program.who.User == excluded)
				r.Note("program takes another seat under its own name", !booked && holder != b.Job.Identity.User)
				r.Note("verified user keeps its name", booked && holder != b.Job.Identity.User)
			}
		default:
			if h := pick(r, c.held...); h != nil {
				c.must(client{number: h.client}.checkIn())
			}
		}
	}
}

var mirroredJobCases = []string{"job is listed under another name", "job is listed without a lease", "external checkout beside a booking"}

// A party is a job or a user that uses one seat of a third-party server, or has booked one.
type party struct {
	client // has the user and host names that the party's program reports
	// books is true if this job has its seat set aside in advance. wrapped is true if its program checks out from Seatkeeper
	// first, and then from the third-party server.
	books, wrapped bool
	// leased is true once the party has checked out from Seatkeeper. listed is true once a status report of the third-party
	// server lists the party's checkout.
	leased, listed bool
}

// mirroredJobs checks that each job and each direct checkout on a third-party server is counted exactly once, whatever user name
// its program reports.
func mirroredJobs(r *run) {
	c := r.newClusterWith(consistencyChecks)
	claim := c.must(lease.ClaimMirror{Tenant: tenant, Name: generator.MirrorName, Process: "p", StaleAfter: generator.StaleAfter}).Claim
	var revision uint64
	report := func(begun []lease.ExternalCheckout, ended []uint64) {
		change := lease.ExternalChange{ExternalKey: lease.ExternalKey{Server: "s1", Vendor: "acme", Feature: "cad"}, Begun: begun, Ended: ended}
		change.Total = 100
		c.must(lease.UpdateMirror{Tenant: tenant, Name: generator.MirrorName, Claim: claim, Revision: revision, Pools: []lease.ExternalChange{change}, Complete: true})
		revision++
	}
	list := func(p *party) {
		p.listed = true
		report([]lease.ExternalCheckout{{ID: uint64(p.number + 1), User: p.who.User, Host: p.who.Host, Count: 1}}, nil)
	}
	report(nil, nil)

	var parties []*party
	for n := range r.Steps(40) {
		c.clock.Wait(r.Seconds(0, 1))
		fresh := &party{client: client{n, tenant, lease.Principal{User: fmt.Sprint("user", n), Host: fmt.Sprint("host", n)}}}
		switch x, p := r.IntN(10), pick(r, parties...); {
		case x < 3 || p == nil:
			fresh.books = true
			fresh.wrapped = r.OneIn(2)
			booking := fresh.book(cad(1))
			if !r.OneIn(4) {
				booking.Job = lease.Job{Identity: fresh.who}
				booking.Only = lease.Principal{}
				// A program in a container may report a user name that differs from the job owner's.
				fresh.who.User = pick(r, fresh.who.User, "app")
			}
			c.must(booking)
			parties = append(parties, fresh)
		case x < 4:
			r.Note("external checkout beside a booking", slices.ContainsFunc(parties, func(p *party) bool { return !p.leased && !p.listed }))
			list(fresh)
			parties = append(parties, fresh)
		case p.wrapped && !p.leased:
			request := p.checkout(cad(1))
			request.Booking = p.job()
			c.must(request)
			p.leased = true
		case !p.listed:
			list(p)
			r.Note("job is listed under another name", p.who.User == "app")
			r.Note("job is listed without a lease", !p.leased)
		default:
			report(nil, []uint64{uint64(p.number + 1)})
			if p.leased {
				c.must(p.checkIn())
			}
			if p.books {
				c.must(p.cancel())
			}
			parties = slices.DeleteFunc(parties, func(other *party) bool { return other == p })
		}
		pool := c.pools()[0]
		require(pool.InUse+pool.Booked == len(parties), "%d seats are in use and %d are booked for %d parties", pool.InUse, pool.Booked, len(parties))
	}
}
