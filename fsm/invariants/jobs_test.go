package invariants

import (
	"fmt"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/lease"
)

var jobCases = []string{
	"step starts", "step starts after an upgrade", "step starts after a restore", "upgrade of a partly used booking",
	"step shares a seat", "step is paid with booked tokens", "outsider refused", "restore after a booking has shrunk",
}

// A job books seats in advance and then runs steps. Each step is a session that takes one seat.
type job struct {
	client
	seats              int
	inTokens           bool // true if the job booked the license tokens that pay for the feature, not the feature itself
	steps              []client
	upgraded, restored bool
	canceled           bool
	shrunk             bool // true if the job has given up a booked seat since the last backup
}

// bookedJobs checks that a job gets the seats that it booked in advance, whatever other clients do. That must also hold after
// license upgrades, restores of a backup and reductions of the booking. Nobody else may take or share those seats.
func bookedJobs(r *run) {
	c, f := r.newCluster(), pick(r, bookableForms...)
	line, perSeat := seats("cad", r.Between(2, 6)), pick(r, 1, 2)
	line.Profile.Lifespan = time.Hour
	if perSeat > 1 {
		line.Share = sharedBy(perSeat)
	}
	rules := r.limits(f.counted())
	if r.OneIn(3) {
		rules = append(rules, lease.Rule{Kind: lease.RuleLinger, Feature: "cad", Time: 20 * time.Second})
	}
	c.must(install(tenant, "acme", "a", f.sell(line)...))
	c.must(policy(tenant, rules...))

	var jobs []*job
	var saved generator.Backup
	jobOf := map[int]*job{} // maps a client's number to the job that started the client
	c.observe = exclusiveSeats(c, jobOf)
	hasRoom := func(j *job) bool {
		return j.hasRoom(c.where(func(h *holding) bool { return jobOf[h.client] == j }), line.Version, perSeat)
	}
	version := 1
	for n := range r.Steps(100) {
		fresh, j := client{n, tenant, r.person()}, pick(r, jobs...)
		switch x := r.IntN(42); {
		case x < 5 || j == nil:
			j = &job{client: fresh, seats: r.Between(1, 3), inTokens: f == tokens && r.OneIn(2)}
			if c.do(j.book(j.item())).ok() {
				jobs = append(jobs, j)
			}
		case x < 17:
			fresh.who = j.who
			if hasRoom(j) {
				jobOf[n] = j
				j.start(c, fresh)
			}
		case x < 23 && len(j.steps) > 0:
			j.stop(c, r.IntN(len(j.steps)))
		case x < 29:
			request := fresh.checkout(cad(pick(r, 1, 1, 2)))
			request.Wait = pick(r, 0, time.Minute)
			r.Note("outsider refused", !c.do(request).ok())
		case x < 32:
			if h := pick(r, c.where(func(h *holding) bool { return jobOf[h.client] == nil })...); h != nil {
				c.do(client{number: h.client}.checkIn())
			}
		case x < 34:
			for len(j.steps) > 0 {
				j.stop(c, 0)
			}
			j.canceled = true
			jobs = slices.DeleteFunc(jobs, func(x *job) bool { return x == j })
			c.must(j.cancel())
		case x < 36:
			version++
			line.Version, line.Count = fmt.Sprint(version), line.Count+r.IntN(2)
			c.must(install(tenant, "acme", "a", f.sell(line)...))
			for _, j := range jobs {
				j.upgraded = true
				r.Note("upgrade of a partly used booking", len(j.steps) > 0 && len(j.steps) < j.seats)
			}
			saved = generator.Backup{} // discard the backup, because restoring it would undo the license upgrade
		case x < 37:
			c.must(lease.HoldBooking{MakeBooking: j.book()})
			c.ReloadReplica()
		case x < 39:
			c.advance(r.Seconds(1, 30))
		case x >= 40:
			j.shrink(c, jobOf)
		case saved.File == nil:
			saved = c.Backup()
			for _, j := range jobs {
				j.shrunk = false
			}
		default:
			for _, j := range jobs {
				if r.OneIn(2) {
					j.shrink(c, jobOf)
				}
			}
			c.restore(saved, clusterID)
			for range 4 { // a cluster refuses checkouts for a while after a restore, so wait until it accepts them again
				for _, h := range slices.Clone(c.held) {
					c.do(client{number: h.client}.renew())
				}
				c.advance(line.Profile.Lifespan / 4)
			}
			for _, j := range jobs {
				j.restored = true
				r.Note("restore after a booking has shrunk", j.shrunk)
				j.steps = slices.DeleteFunc(j.steps, func(s client) bool { return len(c.of(s)) == 0 })
			}
		}
	}
	// The random phase above may have left booked seats unused. Now every job must be able to check out all of its booked seats.
	n := 1000
	for _, j := range jobs {
		for ; hasRoom(j); n++ {
			jobOf[n] = j
			j.start(c, client{n, tenant, j.who})
		}
	}
}

// hasRoom reports whether the seats that are booked for a job can take one more session. A seat in use under an older license
// version counts as full, because new sessions cannot share or reuse it.
func (j *job) hasRoom(leases []*holding, version string, perSeat int) bool {
	occupied, steps := 0, map[int]int{} // steps counts the job's sessions on each shared seat
	for _, h := range leases {
		if h.version != version {
			steps[h.charge] = perSeat
		} else if !h.released {
			steps[h.charge]++
		}
	}
	for _, n := range steps {
		occupied += n
	}
	return occupied < j.seats*perSeat
}

func (j *job) item() lease.Item {
	if j.inTokens {
		return lease.Item{Feature: "units", Count: j.seats}
	}
	return cad(j.seats)
}

// shrink reduces the number of seats that are booked for the job by one. It skips a job that has leases, because a seat in use
// cannot be given up.
func (j *job) shrink(c *cluster, jobOf map[int]*job) {
	if j.seats == 1 || c.run.version < 5 || slices.ContainsFunc(c.held, func(h *holding) bool { return jobOf[h.client] == j }) {
		return
	}
	j.seats--
	j.shrunk = true
	c.must(lease.HoldBooking{MakeBooking: j.book(j.item()), Shrink: true})
}

func (j *job) start(c *cluster, step client) {
	request := step.checkout(cad(1))
	request.Booking = j.job()
	s := c.do(request)
	require(s.ok(), "%s booked %d seats and runs %d steps, but its next step was refused: %v", j.job(), j.seats, len(j.steps), s.Refusal)
	j.steps = append(j.steps, step)
	c.run.Note("step starts", true)
	c.run.Note("step starts after an upgrade", j.upgraded)
	c.run.Note("step starts after a restore", j.restored)
	c.run.Note("step shares a seat", s.Leases[0].Sharers > 0)
	c.run.Note("step is paid with booked tokens", j.inTokens)
}

func (j *job) stop(c *cluster, i int) {
	if c.run.OneIn(4) {
		c.must(lease.Kill{Refs: []lease.Ref{c.of(j.steps[i])[0].Ref}})
	} else {
		c.must(j.steps[i].checkIn())
	}
	j.steps = slices.Delete(j.steps, i, i+1)
}

// exclusiveSeats returns a callback that fails the test if a client outside a job shares one of the job's seats. A seat belongs
// to a job if the first lease on that seat was granted to the job.
func exclusiveSeats(c *cluster, jobOf map[int]*job) func(result) {
	owners := map[lease.ID]*job{} // maps each lease to the job that owns its seat, or to nil
	return func(s result) {
		for i, e := range s.events {
			h := c.find(e.Lease.ID)
			if e.Kind != lease.Granted || h == nil {
				continue
			}
			var earlier []lease.ID // the leases that already used h's seat when the lease h was granted
			for _, other := range c.where(func(x *holding) bool { return x.charge == h.charge && x.number < h.number }) {
				earlier = append(earlier, other.ID)
			}
			for _, later := range s.events[i:] {
				if later.Kind == lease.Ended && later.Charge == e.Charge {
					earlier = append(earlier, later.Lease.ID)
				}
			}
			if owners[h.ID] = jobOf[h.client]; len(earlier) > 0 {
				owner := owners[earlier[0]]
				require(owner == nil || owner.canceled || owner == jobOf[h.client], "client %d shares a seat that another job booked", h.client)
				owners[h.ID] = owner
			}
		}
	}
}
