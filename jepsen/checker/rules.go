package checker

import (
	"math"
	"slices"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
	"github.com/seatkeeper/seatkeeper/jepsen/model"
)

func (r *Run) newAccount(h model.Hooks) *model.Account {
	pools := map[string]*model.Licensed{}
	for _, p := range r.Pools {
		pools[p.Feature] = &model.Licensed{Total: p.Total, LifespanNS: p.LifespanNS, GraceNS: p.GraceNS}
	}
	return model.NewAccount(r.log.Entries, pools, h)
}

// follow takes an account through the log, and reports whether it came to the end.
func (r *Run) follow(acc *model.Account, j *jury) bool {
	if !r.log.Whole {
		j.missing("the log cannot be followed: %s", r.log.Why)
		return false
	}
	err := acc.Walk()
	if err != nil {
		j.missing("%v", err)
	}
	return err == nil
}

// CheckPromised is R1: never more seats are promised than there are. Seats in hands
// (borrowed and quarantined ones too), booked, and reserved and not filled: no grant and no
// booking makes their sum larger than the licence, unless it takes what was kept for it.
// What is read of a pool is what the log says.
func CheckPromised(r *Run) Verdict {
	j := newJury("R1", "no pool is overcommitted")
	var acc *model.Account
	judge := func(what, feature string, before int) {
		pool := acc.Pools[feature]
		if pool == nil {
			return
		}
		j.judged++
		if n := acc.Charged(feature); n > pool.Total {
			j.guilty("entry %d: with %s %d seats of %s are in use, %d are licensed", acc.At.Index, what, n, feature, pool.Total)
		}
		if n := acc.Promised(feature); n > pool.Total && n > before {
			j.guilty("entry %d: with %s %d seats of %s are promised (%d in use, %d booked, %d reserved), %d are licensed", acc.At.Index, what,
				n, feature, acc.Charged(feature), acc.Kept(feature, 0), acc.Unfilled(feature), pool.Total)
		}
	}
	next, reads := 0, 0
	read := func(below uint64) {
		for ; next < len(r.acks) && r.acks[next].index < below; next++ {
			a := r.acks[next]
			if v, ok := statusOf(a.pair); ok && !v.Stale {
				reads++
				for _, p := range v.Pools {
					if n := acc.Charged(p.Feature); acc.Pools[p.Feature] != nil && n != p.InUse {
						j.guilty("operation %d: %d seats of %s are in use, the log says %d", a.pair.Done.Index, p.InUse, p.Feature, n)
					}
				}
			}
		}
	}
	acc = r.newAccount(model.Hooks{
		Entry:   func(e *history.Entry) { read(e.Index) },
		Granted: func(p *model.Lease, _ *history.Command, before int) { judge("the lease of "+p.User, p.Feature, before) },
		Booked:  func(x *model.Booking, feature string, before int) { judge("booking "+x.ID, feature, before) },
	})
	if r.follow(acc, j) {
		read(math.MaxUint64)
	}
	return j.done("%d grants and bookings, %d reads compared", j.judged, reads)
}

// CheckBorrowed is R3: a borrowed seat is nobody else's until its end in cluster time or its
// return, and one that was revoked until its end, whatever becomes of the session and
// whoever asks. C3 says the same in real time, by what borrowers believe.
func CheckBorrowed(r *Run) Verdict {
	j := newJury("R3", "borrowed seats stay in use")
	lent := 0
	var acc *model.Account
	acc = r.newAccount(model.Hooks{
		Granted: func(p *model.Lease, _ *history.Command, _ int) {
			for _, o := range acc.Leases {
				if o != p && o.Feature == p.Feature && slices.ContainsFunc(o.Seats, func(n int) bool { return slices.Contains(p.Seats, n) }) {
					j.guilty("entry %d: lease %d is given seats %v of %s; lease %d of %s has %v", acc.At.Index, p.ID, p.Seats, p.Feature, o.ID, o.User, o.Seats)
				}
			}
		},
		Ended: func(p *model.Lease, c *history.Command) {
			if p.Kind != model.Borrowed && p.Kind != model.Quarantined {
				return
			}
			lent++
			j.judged++
			named := slices.ContainsFunc(c.Refs, func(x history.Ref) bool { return x.ID == p.ID })
			switch {
			case acc.Now >= p.End:
			case named && c.Kind == history.KindReturn:
			case named && c.Kind == history.KindRevoke && c.Borrow != nil && c.Borrow.AtOnce:
			default:
				j.guilty("entry %d: the seat of lease %d, borrowed by %s, comes free by %s %s before its end", acc.At.Index, p.ID, p.User, c.Kind, seconds(p.End-acc.Now))
			}
		},
		After: func(c *history.Command) { // the end of what is borrowed never comes nearer
			if c.Kind == history.KindRevoke && c.Result.Reason == "" && len(c.Refs) == 1 && (c.Borrow == nil || !c.Borrow.AtOnce) {
				j.judged++
				if acc.Leases[c.Refs[0].ID] == nil {
					j.guilty("entry %d: lease %d was revoked, and is not in quarantine", acc.At.Index, c.Refs[0].ID)
				}
			}
		},
	})
	r.follow(acc, j)
	return j.done("%d borrowed seats came free", lent)
}

// noSeat are the refusals that say that there is no seat.
var noSeat = []string{"no_seats", string(history.Queued), "reserved_for_others", "booking_unknown"}

// CheckBooked is R4: a booking that was acknowledged is honoured. In the log: whoever names
// it within its time and asks for no more than is left of it is not told that there is no
// seat. For the clients: neither is the first to use it, from the acknowledgement on until
// as much real time has passed since it was first asked for.
func CheckBooked(r *Run) Verdict {
	j := newJury("R4", "bookings are honored")
	var acc *model.Account
	acc = r.newAccount(model.Hooks{Ask: func(c *history.Command) {
		x := acc.Bookings[c.Booking]
		if c.Kind != history.KindCheckout || x == nil || x.Until <= acc.Now || x.User != "" && x.User != acc.User[c.Session] || c.Result.Replayed {
			return
		}
		for _, it := range c.Items {
			if it.Count > x.Count[it.Feature]-x.Used[it.Feature] || acc.Holds(c.Session, it.Feature) {
				return
			}
		}
		j.judged++
		if slices.Contains(noSeat, c.Result.Reason) {
			j.guilty("entry %d: %s asks for %v of booking %s, which keeps %v of which %v are used, and is refused: %s", acc.At.Index, acc.User[c.Session], c.Items,
				x.ID, x.Count, x.Used, c.Result.Reason)
		}
	}})
	r.follow(acc, j)
	told := r.bookedAnswered(j)
	return j.done("%d uses in the log, %d answers", j.judged-told, told)
}

// bookedAnswered judges by what clients saw.
func (r *Run) bookedAnswered(j *jury) (n int) {
	type job struct{ asked, acked, until, cancelled int64 }
	jobs := map[string]*job{}
	used := map[string]bool{}
	for _, p := range r.Pairs { // ascending by invocation
		switch v := p.Invoke.Value.(type) {
		case *history.Book:
			x := jobs[v.ID]
			if x == nil {
				x = &job{asked: p.Invoke.Time, acked: math.MaxInt64, cancelled: math.MaxInt64}
				jobs[v.ID] = x
			}
			switch {
			case p.Invoke.F == history.FCancel:
				x.cancelled = min(x.cancelled, p.Invoke.Time)
			case p.OK() && history.ResultOf(p.Done.Value) == history.Done && x.acked == math.MaxInt64:
				x.acked, x.until = p.Done.Time, x.asked+v.ForMS*1e6
			}
		case *history.Checkout:
			x := jobs[v.Booking]
			if x == nil || p.Failed() {
				continue
			}
			first := !used[v.Booking]
			used[v.Booking] = true
			if !first || !p.OK() || p.Invoke.Time < x.acked || p.Done.Time > min(x.until, x.cancelled) || r.clockBroken(x.asked, p.Done.Time) {
				continue
			}
			n++
			j.judged++
			if result := history.ResultOf(p.Done.Value); slices.Contains(noSeat, string(result)) {
				j.guilty("operation %d: %s is refused (%s) what booking %s keeps for it, %s before its end", p.Done.Index, p.Invoke.Client, result, v.Booking,
					seconds(x.until-p.Done.Time))
			}
		}
	}
	return n
}

// CheckPolicy is R5: no grant breaks a rule that is in force at its entry: who is excluded
// gets nothing, and a cap is never exceeded, unless the seat is reserved for its holder.
func CheckPolicy(r *Run) Verdict {
	j := newJury("R5", "the policy is enforced")
	capped := 0
	var acc *model.Account
	acc = r.newAccount(model.Hooks{Granted: func(p *model.Lease, _ *history.Command, _ int) {
		if acc.Policy == nil {
			return
		}
		j.judged++
		if acc.Named("exclude", p.Feature, p.User) {
			j.guilty("entry %d: %s is granted %s (lease %d), and is excluded", acc.At.Index, p.User, p.Feature, p.ID)
		}
		if acc.Named("reserve", p.Feature, p.User) {
			return // a seat that is reserved for it neither cap nor list stops
		}
		if len(model.Rules(acc.Policy, "include", p.Feature)) > 0 && !acc.Named("include", p.Feature, p.User) {
			j.guilty("entry %d: %s is granted %s (lease %d), which is for others only", acc.At.Index, p.User, p.Feature, p.ID)
		}
		for _, x := range model.Rules(acc.Policy, "max", p.Feature) {
			if !model.Means(acc.Policy, x, p.User) || p.Booked == p.Count { // booked seats were checked when they were booked
				continue
			}
			capped++
			if n := acc.Held(x, p.Feature); n > x.Seats {
				j.guilty("entry %d: with lease %d of %s, %s %s holds %d seats of %s, at most %d may be", acc.At.Index, p.ID, p.User, x.WhoType, x.Who, n, p.Feature, x.Seats)
			}
		}
	}, Booked: func(b *model.Booking, feature string, _ int) {
		for _, x := range model.Rules(acc.Policy, "max", feature) {
			if n := acc.Held(x, feature); n > x.Seats && model.Means(acc.Policy, x, b.User) && !acc.Named("reserve", feature, b.User) {
				j.guilty("entry %d: with booking %s, %s %s has %d seats of %s, but the cap is %d", acc.At.Index, b.ID, x.WhoType, x.Who, n, feature, x.Seats)
			}
		}
	}})
	r.follow(acc, j)
	if capped == 0 {
		j.missing("nobody was granted a seat under a cap")
	}
	return j.done("%d grants under a policy, %d of them under a cap", j.judged, capped)
}
