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

// follow replays the log in a model.Account and reports whether the replay reached the end of the log.
func (r *Run) follow(acc *model.Account, vb *verdictBuilder) bool {
	if !r.log.Whole {
		vb.inconclusive("the log cannot be replayed: %s", r.log.Why)
		return false
	}
	err := acc.Walk()
	if err != nil {
		vb.inconclusive("%v", err)
	}
	return err == nil
}

// CheckPromised implements check R1, on overcommitted seats. A pool's committed seats are its seats in use, its booked
// seats and its unused reserved seats. Borrowed seats count as in use, even after they are revoked. No grant or booking
// may raise the committed seats above the licensed count. CheckPromised also checks that status responses agree with
// the log.
func CheckPromised(r *Run) Verdict {
	vb := newVerdictBuilder("R1", "no pool is overcommitted")
	var acc *model.Account
	validate := func(what, feature string, before int) {
		pool := acc.Pools[feature]
		if pool == nil {
			return
		}
		vb.checked++
		if n := acc.Charged(feature); n > pool.Total {
			vb.violation("entry %d: after %s, %d seats of %s are in use, but the licensed count is %d", acc.At.Index, what, n, feature, pool.Total)
		}
		if n := acc.Promised(feature); n > pool.Total && n > before {
			vb.violation("entry %d: after %s, %d seats of %s are committed (%d in use, %d booked, %d reserved), but the licensed count is %d", acc.At.Index, what,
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
						vb.violation("operation %d: the status shows %d seats of %s in use, but the log shows %d", a.pair.Done.Index, p.InUse, p.Feature, n)
					}
				}
			}
		}
	}
	acc = r.newAccount(model.Hooks{
		Entry: func(e *history.Entry) { read(e.Index) },
		Granted: func(p *model.Lease, _ *history.Command, before int) {
			validate("the grant to "+p.User, p.Feature, before)
		},
		Booked: func(x *model.Booking, feature string, before int) { validate("booking "+x.ID, feature, before) },
	})
	if r.follow(acc, vb) {
		read(math.MaxUint64)
	}
	return vb.done("%d grants and bookings, %d reads compared", vb.checked, reads)
}

// CheckBorrowed implements check R3, on borrowed seats. A borrowed seat must not be granted to anyone else until the
// seat is returned or the borrow period ends in cluster time. A revoked seat must also stay unavailable (quarantined)
// until the borrow period ends. A seat must stay borrowed even if the borrower's session closes or expires. CheckBelief
// checks borrowed seats in real time, from the borrowers' point of view.
func CheckBorrowed(r *Run) Verdict {
	vb := newVerdictBuilder("R3", "borrowed seats stay in use")
	lent := 0
	var acc *model.Account
	acc = r.newAccount(model.Hooks{
		Granted: func(p *model.Lease, _ *history.Command, _ int) {
			for _, o := range acc.Leases {
				sameSeat := o != p && o.Feature == p.Feature && o.Version == p.Version && slices.ContainsFunc(o.Seats, func(n int) bool { return slices.Contains(p.Seats, n) })
				if sameSeat && !r.mayHaveMoved(&history.Lease{ID: o.ID, Feature: o.Feature, Version: o.Version}, &history.Lease{ID: p.ID}) {
					vb.violation("entry %d: lease %d is granted seats %v of %s, but lease %d of %s holds seats %v", acc.At.Index, p.ID, p.Seats, p.Feature, o.ID, o.User, o.Seats)
				}
			}
		},
		Ended: func(p *model.Lease, c *history.Command) {
			if p.Kind != model.Borrowed && p.Kind != model.Quarantined {
				return
			}
			lent++
			vb.checked++
			named := slices.ContainsFunc(c.Refs, func(x history.Ref) bool { return x.ID == p.ID })
			switch {
			case acc.Now >= p.End:
			case named && c.Kind == history.KindReturn:
			case named && c.Kind == history.KindRevoke && c.Borrow != nil && c.Borrow.AtOnce:
			default:
				vb.violation("entry %d: the seat of lease %d, borrowed by %s, is freed by the command %s %s before the borrow period ends", acc.At.Index, p.ID, p.User, c.Kind, seconds(p.End-acc.Now))
			}
		},
		After: func(c *history.Command) { // revoking a borrow must not free the seat early
			if c.Kind == history.KindRevoke && c.Result.Reason == "" && len(c.Refs) == 1 && (c.Borrow == nil || !c.Borrow.AtOnce) {
				vb.checked++
				if acc.Leases[c.Refs[0].ID] == nil {
					vb.violation("entry %d: lease %d was revoked, but is not in quarantine", acc.At.Index, c.Refs[0].ID)
				}
			}
		},
	})
	r.follow(acc, vb)
	return vb.done("%d borrowed seats were freed", lent)
}

// noSeat lists the refusal reasons that indicate a lack of available seats.
var noSeat = []string{"no_seats", string(history.Queued), "reserved_for_others", "booking_unknown"}

// CheckBooked implements check R4, on booked seats. A job must get the seats that the cluster has booked for it. The
// log must never show a checkout refused for lack of seats while its booking is unexpired and has enough seats left.
// Likewise, a client's first checkout from an acknowledged booking must not be refused for lack of seats. For the
// client, the booking's duration is measured in real time from the first booking request.
func CheckBooked(r *Run) Verdict {
	vb := newVerdictBuilder("R4", "bookings are honored")
	var acc *model.Account
	acc = r.newAccount(model.Hooks{Ask: func(c *history.Command) {
		x := acc.Bookings[c.Booking]
		if c.Kind != history.KindCheckout || x == nil || x.Until <= acc.Now || x.User != "" && !history.SameUser(x.User, acc.User[c.Session]) || c.Result.Replayed {
			return
		}
		for _, it := range c.Items {
			if it.Count > x.Count[it.Feature]-x.Used[it.Feature] || acc.Holds(c.Session, it.Feature) {
				return
			}
		}
		vb.checked++
		if slices.Contains(noSeat, c.Result.Reason) {
			vb.violation("entry %d: %s requests %v from booking %s (booked: %v, used: %v), but is refused with %s", acc.At.Index, acc.User[c.Session], c.Items,
				x.ID, x.Count, x.Used, c.Result.Reason)
		}
	}})
	r.follow(acc, vb)
	told := r.bookedInResponses(vb)
	return vb.done("%d uses of bookings in the log, %d in responses", vb.checked-told, told)
}

// bookedInResponses checks bookings using only the responses that clients received.
func (r *Run) bookedInResponses(vb *verdictBuilder) (n int) {
	type job struct{ asked, acked, until, cancelled int64 }
	jobs := map[string]*job{}
	used := map[string]bool{}
	for _, p := range r.Pairs { // in invocation order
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
			vb.checked++
			if result := history.ResultOf(p.Done.Value); slices.Contains(noSeat, string(result)) {
				vb.violation("operation %d: %s is refused (%s) seats from its booking %s, %s before the booking expires", p.Done.Index, p.Invoke.Client, result, v.Booking,
					seconds(x.until-p.Done.Time))
			}
		}
	}
	return n
}

// CheckPolicy implements check R5, policy enforcement. No grant may violate the policy that was in force when the grant
// was logged. An excluded user must get no seats. A user may exceed a cap only if the policy reserves seats for that
// user.
func CheckPolicy(r *Run) Verdict {
	vb := newVerdictBuilder("R5", "the policy is enforced")
	capped := 0
	var acc *model.Account
	acc = r.newAccount(model.Hooks{Granted: func(p *model.Lease, _ *history.Command, _ int) {
		if acc.Policy == nil {
			return
		}
		vb.checked++
		if acc.Named("exclude", p.Feature, p.User) {
			vb.violation("entry %d: %s is granted %s (lease %d), although the policy excludes that user", acc.At.Index, p.User, p.Feature, p.ID)
		}
		if acc.Named("reserve", p.Feature, p.User) {
			return // caps and include lists do not apply to a user's reserved seats
		}
		if len(model.Rules(acc.Policy, "include", p.Feature)) > 0 && !acc.Named("include", p.Feature, p.User) {
			vb.violation("entry %d: %s is granted %s (lease %d), although that user is not on the include list", acc.At.Index, p.User, p.Feature, p.ID)
		}
		for _, x := range model.Rules(acc.Policy, "max", p.Feature) {
			if !model.Means(acc.Policy, x, p.User) || p.Booked == p.Count { // booked seats were checked when they were booked
				continue
			}
			capped++
			if n := acc.Held(x, p.Feature); n > x.Seats {
				vb.violation("entry %d: with lease %d of %s, %s %s holds %d seats of %s, but the cap is %d", acc.At.Index, p.ID, p.User, x.WhoType, x.Who, n, p.Feature, x.Seats)
			}
		}
	}, Booked: func(b *model.Booking, feature string, _ int) {
		for _, x := range model.Rules(acc.Policy, "max", feature) {
			if n := acc.Held(x, feature); n > x.Seats && model.Means(acc.Policy, x, b.User) && !acc.Named("reserve", feature, b.User) {
				vb.violation("entry %d: with booking %s, %s %s has %d seats of %s, but the cap is %d", acc.At.Index, b.ID, x.WhoType, x.Who, n, feature, x.Seats)
			}
		}
	}})
	r.follow(acc, vb)
	if capped == 0 {
		vb.inconclusive("no seat was granted to a user with a cap")
	}
	return vb.done("%d grants under a policy, %d of them under a cap", vb.checked, capped)
}
