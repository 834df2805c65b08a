package plan

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/usage"
)

// reading is one way to interpret attempts that follow each other closely from one user and host, and have neither the
// same session nor an instance ID.
type reading int

const (
	// likely joins them as the denials report does: if they are rapid, or if the user holds few leases.
	likely reading = iota
	// lowest joins all of them.
	lowest
	// highest joins only the sequential attempts of a user who holds few leases.
	highest
)

const (
	restartWithin = millis(usage.RestartWithin / time.Millisecond)
	// Attempts that are at most rapidPause apart come from a program.
	rapidPause = millis(usage.Moment / time.Millisecond)
)

// findSequentialAttempts marks the attempts that cannot reasonably be parallel jobs. An account that runs such jobs asks
// again soon after it has got a seat, whereas one that retries stops then.
func (h *history) findSequentialAttempts() {
	type account struct {
		lastGrant *attempt
		parallel  bool
		retried   bool // the account got a seat soon after a denial
	}
	type run struct {
		last       *attempt
		afterGrant bool
	}
	accounts := make([]account, h.people)
	runs := map[requester]run{}
	for i := range h.attempts {
		a := &h.attempts[i]
		if a.result == deniedOtherwise {
			continue
		}
		account := &accounts[a.who.person]
		if g := account.lastGrant; g != nil && a.at < g.release() && a.at-g.end() <= restartWithin {
			account.parallel = true
		}
		r := runs[a.who.requester]
		if a.served() {
			account.lastGrant = a
			account.retried = account.retried || r.last != nil && !r.last.served() && a.at-r.last.end() <= restartWithin
		}
		rapid := r.last != nil && a.at-r.last.end() <= rapidPause
		r.afterGrant = rapid && (r.afterGrant || r.last.served())
		if rapid && !r.afterGrant {
			r.last.sequential = true
			a.sequential = true
		}
		runs[a.who.requester] = run{a, r.afterGrant}
	}
	// An account that never got a seat shows neither pattern. It is taken for a person if people are seen to retry.
	peopleRetry := slices.ContainsFunc(accounts, func(a account) bool { return a.retried && !a.parallel })
	for i := range h.attempts {
		if a := &h.attempts[i]; a.result != deniedOtherwise {
			account := accounts[a.who.person]
			a.sequential = a.sequential || !account.parallel && (account.lastGrant != nil || peopleRetry)
		}
	}
}

// requester is a user on a host.
type requester struct{ user, host string }

// retries passes the attempts to usage.Demand. For each attempt, it returns the position of the attempt that repeats it,
// counted from 1, or 0 if there is none.
func (h *history) retries(how reading) (next []int32, trueDenials int) {
	// Within one millisecond, leases end before others begin, and denials come last. A lease that lasts less than a
	// millisecond is never held.
	const leaseEnds, leaseBegins, denied = 0, 1, 2
	type event struct {
		date          millis
		kind, attempt int32
	}
	var events []event
	wasDenied := map[string]bool{}
	for i := range h.attempts {
		if a := &h.attempts[i]; !a.served() && !a.abandoned {
			events = append(events, event{a.end(), denied, int32(i)})
			wasDenied[a.who.requester.user] = true
		}
	}
	for i := range h.attempts {
		if a := &h.attempts[i]; a.served() && wasDenied[a.who.requester.user] {
			events = append(events, event{a.end(), leaseBegins, int32(i)})
			if a.held > 0 {
				events = append(events, event{a.release(), leaseEnds, int32(i)})
			}
		}
	}
	slices.SortFunc(events, func(a, b event) int {
		return cmp.Or(cmp.Compare(b.date, a.date), cmp.Compare(b.kind, a.kind), cmp.Compare(b.attempt, a.attempt))
	})
	next = make([]int32, len(h.attempts))
	d := usage.NewDemand(func(i int32, v usage.Verdict) {
		next[i] = int32(v.Next)
		if v.Unmet() && h.attempts[i].result == deniedForSeats {
			trueDenials++
		}
	})
	d.SplitBursts = how == highest
	for _, e := range events {
		a := &h.attempts[e.attempt]
		x := usage.Attempt{ID: int(e.attempt) + 1, Date: a.end(), Version: a.who.version, Count: a.who.count}
		binary.LittleEndian.PutUint64(x.Session[:], a.session)
		if a.instance != 0 {
			x.InstanceID = strconv.FormatUint(a.instance, 32)
		}
		if how != highest || a.sequential {
			x.User, x.Host = a.who.requester.user, a.who.requester.host
		}
		holder := usage.Attempt{User: a.who.requester.user}
		holds := how != lowest && a.held > 0
		switch {
		case e.kind == denied:
			d.Denied(e.attempt, &x, a.final)
		case e.kind == leaseEnds && holds:
			d.Holding(&holder, 1)
		case e.kind == leaseBegins:
			if holds {
				d.Holding(&holder, -1)
			}
			if a.earlier == 0 {
				d.Granted(&x)
			}
		}
	}
	d.Flush()
	return next, trueDenials
}
