package checker

import (
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// rulesTest returns the parameters of a run of the workload "rules" (policy, queue and bookings). It has three seats of cad,
// whose leases last seven seconds.
func rulesTest() Test {
	t := miniTest()
	t.Ruled, t.Pools = true, []Pool{{Feature: "cad", Total: 3, LifespanNS: 4 * sec, GraceNS: 3 * sec}}
	return t
}

// The following functions build the commands of a small log. Each user has one session, whose ID is the user's name.

func checkoutCmd(id uint64, user string, seats ...int) history.Command {
	return history.Command{Kind: history.KindCheckout, Session: user, User: user, Items: []history.Item{{Feature: "cad", Count: len(seats)}},
		Result: history.CommandResult{Leases: []history.AuditLease{{ID: id, Token: id, Feature: "cad", Count: len(seats), Seats: seats}}}}
}

func queuedCheckoutCmd(ticket uint64, user string, n, priority int) history.Command {
	return history.Command{Kind: history.KindCheckout, Session: user, User: user, Items: []history.Item{{Feature: "cad", Count: n}}, WaitNS: 60 * sec,
		Result: history.CommandResult{Reason: "queued", Place: &history.AuditPlace{Ticket: ticket, Position: 1, Priority: priority}},
		Events: []history.AuditEvent{{Kind: history.EventQueued, Ticket: ticket, Session: user, User: user, Feature: "cad", Count: n}}}
}

// checkinCmd returns a check-in, together with the events that it causes for waiters.
func checkinCmd(id uint64, user string, then ...history.AuditEvent) history.Command {
	c := history.Command{Kind: history.KindCheckin, Session: user, Result: history.CommandResult{Released: []history.AuditEnded{{ID: id, Feature: "cad", Reason: "normal"}}}}
	if len(then) > 0 {
		c.Events = append([]history.AuditEvent{{Kind: history.EventEnded, ID: id, Feature: "cad", Reason: "normal"}}, then...)
	}
	return c
}

func queueGrantEvents(id, ticket uint64, user string, seats ...int) []history.AuditEvent {
	return []history.AuditEvent{
		{Kind: history.EventGranted, ID: id, Token: id, Session: user, User: user, Feature: "cad", Count: len(seats), Seats: seats},
		{Kind: history.EventDequeued, Ticket: ticket, Session: user},
	}
}

func bookCmd(id string, n int, of int64) history.Command {
	return history.Command{Kind: history.KindBook, Booking: id, User: "job", ForNS: of, Items: []history.Item{{Feature: "cad", Count: n}}}
}

// jobCheckoutCmd returns a checkout of seats that were booked for a job. The checkout is denied if a reason is given, and granted
// otherwise.
func jobCheckoutCmd(id uint64, booking, reason string, seats ...int) history.Command {
	c := checkoutCmd(id, "job", seats...)
	if c.Booking = booking; reason != "" {
		c.Result = history.CommandResult{Reason: reason}
	}
	return c
}

// by returns a command with another login.
func by(user string, c history.Command) history.Command {
	c.User = user
	return c
}

func borrowCmd(id uint64, user string, end int64, seats ...int) history.Command {
	c := checkoutCmd(id, user, seats...)
	c.Kind, c.Result.Leases[0].State, c.Result.Leases[0].DeadlineNS = history.KindBorrow, "borrowed", end
	return c
}

func revokeCmd(id uint64) history.Command {
	return history.Command{Kind: history.KindRevoke, Refs: []history.Ref{{ID: id}},
		Result: history.CommandResult{Leases: []history.AuditLease{{ID: id, Feature: "cad", State: "quarantined"}}}}
}

// releaseCmd returns a command of the given kind that ends a lease.
func releaseCmd(kind string, id uint64) history.Command {
	return history.Command{Kind: kind, ID: id, Refs: []history.Ref{{ID: id}},
		Result: history.CommandResult{Released: []history.AuditEnded{{ID: id, Feature: "cad"}}}}
}

func rule(kind, who string, seats int) history.PolicyRule {
	return history.PolicyRule{Kind: kind, Feature: "cad", WhoType: "user", Who: who, Seats: seats}
}

func policy(rules ...history.PolicyRule) history.Command {
	return history.Command{Kind: history.KindPolicy, Policy: &history.PolicyText{Rules: rules,
		Groups: []history.PolicyGroup{{Name: "fast", Members: []string{"fay"}, Priority: 5}}}}
}

// rulesRun returns a run whose log has one entry for each command in steps. An integer step advances time by that many seconds.
func rulesRun(t *testing.T, ops []history.Op, steps ...any) *Run {
	t.Helper()
	a := &history.Audit{Node: "n1"}
	now := sec
	for _, s := range steps {
		c, ok := s.(history.Command)
		if !ok {
			now += int64(s.(int)) * sec
			continue
		}
		a.Entries = append(a.Entries, history.Entry{Index: uint64(len(a.Entries) + 1), Term: 1, NowNS: now, Commands: []history.Command{c}})
	}
	for i := range ops {
		ops[i].Index = int64(i)
	}
	r, err := NewRun(rulesTest(), ops, []*history.Audit{a})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRuleCheckersDetectViolationsInSmallLogs(t *testing.T) {
	for _, c := range []struct {
		name      string
		steps     []any
		check     Checker
		violation bool
	}{
		{"all seats are taken", []any{checkoutCmd(1, "ann", 1, 2), checkoutCmd(2, "bob", 3)}, CheckPromised, false},
		{"one seat too many is granted", []any{checkoutCmd(1, "ann", 1, 2), checkoutCmd(2, "bob", 3), checkoutCmd(3, "cid", 4)}, CheckPromised, true},
		{"a lease fits next to a booking", []any{bookCmd("j", 2, 9*sec), checkoutCmd(1, "ann", 1)}, CheckPromised, false},
		{"a lease takes booked seats", []any{bookCmd("j", 2, 9*sec), checkoutCmd(1, "ann", 1, 2)}, CheckPromised, true},
		{"a job takes its own booked seats", []any{bookCmd("j", 2, 9*sec), checkoutCmd(1, "ann", 1), jobCheckoutCmd(2, "j", "", 2, 3)}, CheckPromised, false},
		{"a lease takes the seats of an expired booking", []any{bookCmd("j", 2, 2*sec), 3, checkoutCmd(1, "ann", 1, 2, 3)}, CheckPromised, false},
		{"a booking takes seats that are in use", []any{checkoutCmd(1, "ann", 1, 2), bookCmd("j", 2, 9*sec)}, CheckPromised, true},
		{"a booking takes the seats of a canceled booking", []any{bookCmd("i", 2, 9*sec), history.Command{Kind: history.KindCancel, Booking: "i"}, bookCmd("j", 2, 9*sec)}, CheckPromised, false},
		{"a lease takes seats that a job returned to its booking", []any{bookCmd("j", 2, 9*sec), jobCheckoutCmd(2, "j", "", 1, 2), checkinCmd(2, "job"), checkoutCmd(1, "ann", 1, 2)}, CheckPromised, true},
		{"a lease fits next to a reservation", []any{policy(rule("reserve", "vip", 2)), checkoutCmd(1, "ann", 1)}, CheckPromised, false},
		{"a reserved seat goes to another user", []any{policy(rule("reserve", "vip", 2)), checkoutCmd(1, "ann", 1, 2)}, CheckPromised, true},
		{"a reserved seat goes to its owner", []any{policy(rule("reserve", "vip", 2)), checkoutCmd(1, "ann", 1), checkoutCmd(2, "vip", 2, 3)}, CheckPromised, false},
		{"a reserved seat goes to another spelling of its owner", []any{policy(rule("reserve", "vip", 2)), checkoutCmd(1, "ann", 1), checkoutCmd(2, "VIP@corp", 2, 3)}, CheckPromised, false},
		{"a reservation is added after the seats were taken", []any{checkoutCmd(1, "ann", 1, 2), policy(rule("reserve", "vip", 2)), checkoutCmd(2, "vip", 3)}, CheckPromised, false},
		{"the seats of a canceled booking go to a waiter", []any{bookCmd("j", 3, 9*sec), queuedCheckoutCmd(1, "bob", 1, 0),
			history.Command{Kind: history.KindCancel, Booking: "j", Events: queueGrantEvents(2, 1, "bob", 1)}}, CheckPromised, false},
		{"the seats of a removed reservation go to a waiter", []any{policy(rule("reserve", "vip", 3)), queuedCheckoutCmd(1, "bob", 1, 0), func() history.Command {
			c := policy()
			c.Events = queueGrantEvents(2, 1, "bob", 1)
			return c
		}()}, CheckPromised, false},
		{"borrowed seats count as in use", []any{borrowCmd(1, "ann", 99*sec, 1, 2), checkoutCmd(2, "bob", 3), checkoutCmd(3, "cid", 1)}, CheckPromised, true},

		{"served in order", []any{checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, "bob", 1, 0), queuedCheckoutCmd(2, "cid", 1, 0), checkinCmd(1, "ann", slices.Concat(queueGrantEvents(2, 1, "bob", 1), queueGrantEvents(3, 2, "cid", 2))...)}, CheckQueue, false},
		{"served out of order", []any{checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, "bob", 2, 0), queuedCheckoutCmd(2, "cid", 2, 0), checkinCmd(1, "ann", queueGrantEvents(3, 2, "cid", 1, 2)...)}, CheckQueue, true},
		{"a new request takes seats that a waiter needs", []any{checkoutCmd(1, "ann", 1, 2), checkoutCmd(4, "dan", 3), queuedCheckoutCmd(1, "bob", 2, 0), checkinCmd(1, "ann", queueGrantEvents(2, 1, "bob", 1, 2)...), checkinCmd(4, "dan"),
			queuedCheckoutCmd(2, "eve", 2, 0), checkoutCmd(5, "cid", 3)}, CheckQueue, true},
		{"a new request takes seats that no waiter needs", []any{checkoutCmd(1, "ann", 1, 2), queuedCheckoutCmd(1, "bob", 2, 0), checkinCmd(1, "ann", queueGrantEvents(2, 1, "bob", 1, 2)...), checkoutCmd(5, "cid", 3)}, CheckQueue, false},
		{"a small request overtakes a large one", []any{checkoutCmd(1, "ann", 1, 2), queuedCheckoutCmd(1, "bob", 3, 0), checkoutCmd(2, "cid", 3)}, CheckQueue, true},
		{"a large request waits until enough seats are free", []any{checkoutCmd(1, "ann", 1, 2), queuedCheckoutCmd(1, "bob", 3, 0), checkinCmd(1, "ann", queueGrantEvents(2, 1, "bob", 1, 2, 3)...)}, CheckQueue, false},
		{"nobody is served although seats came free", []any{checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, "bob", 1, 0), checkinCmd(1, "ann")}, CheckQueue, true},
		{"the freed seats are reserved for another user", []any{checkoutCmd(1, "ann", 1, 2, 3), policy(rule("reserve", "vip", 3)), queuedCheckoutCmd(1, "bob", 1, 0), checkinCmd(1, "ann")}, CheckQueue, false},
		{"a higher priority goes first", []any{policy(), checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, "bob", 3, 0), queuedCheckoutCmd(2, "fay", 3, 5), checkinCmd(1, "ann", queueGrantEvents(2, 2, "fay", 1, 2, 3)...)}, CheckQueue, false},
		{"another spelling has the priority of its group", []any{policy(), checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, `CORP\fay`, 3, 5)}, CheckQueue, false},
		{"a waiter with a higher priority is overtaken", []any{policy(), checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, "bob", 3, 0), queuedCheckoutCmd(2, "fay", 3, 5), checkinCmd(1, "ann", queueGrantEvents(2, 1, "bob", 1, 2, 3)...)}, CheckQueue, true},
		{"a waiter has a priority that the policy does not give it", []any{policy(), checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, "bob", 3, 5)}, CheckQueue, true},
		{"a waiter that stopped polling is overtaken", []any{checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, "bob", 3, 0), 8, queuedCheckoutCmd(2, "cid", 1, 0), checkinCmd(1, "ann", queueGrantEvents(2, 2, "cid", 1)...)}, CheckQueue, false},
		{"a waiter with a cap is overtaken", []any{policy(rule("max", "bob", 1)), checkoutCmd(1, "ann", 1, 2, 3), queuedCheckoutCmd(1, "bob", 1, 0), queuedCheckoutCmd(2, "cid", 3, 0), checkinCmd(1, "ann", queueGrantEvents(2, 2, "cid", 1, 2, 3)...)}, CheckQueue, false},
		{"a booking takes seats that a waiter needs", []any{checkoutCmd(1, "ann", 1, 2), queuedCheckoutCmd(1, "bob", 2, 0), bookCmd("j", 1, 9*sec)}, CheckQueue, true},

		{"a borrowed seat expires", []any{borrowCmd(1, "ann", 5*sec, 1), 9, releaseCmd(history.KindExpire, 1), checkoutCmd(2, "bob", 1)}, CheckBorrowed, false},
		{"a borrowed seat is reclaimed early", []any{borrowCmd(1, "ann", 5*sec, 1), 1, releaseCmd(history.KindExpire, 1), checkoutCmd(2, "bob", 1)}, CheckBorrowed, true},
		{"a borrowed seat is returned", []any{borrowCmd(1, "ann", 5*sec, 1), releaseCmd(history.KindReturn, 1), checkoutCmd(2, "bob", 1)}, CheckBorrowed, false},
		{"a session's check-in releases a borrowed seat", []any{borrowCmd(1, "ann", 5*sec, 1), checkinCmd(1, "ann")}, CheckBorrowed, true},
		{"a borrowed seat is granted to another user", []any{borrowCmd(1, "ann", 5*sec, 1), checkoutCmd(2, "bob", 1)}, CheckBorrowed, true},
		{"a revoked seat stays in use until it expires", []any{borrowCmd(1, "ann", 5*sec, 1), revokeCmd(1), 9, releaseCmd(history.KindExpire, 1), checkoutCmd(2, "bob", 1)}, CheckBorrowed, false},
		{"a revoked seat is freed immediately", []any{borrowCmd(1, "ann", 5*sec, 1), releaseCmd(history.KindRevoke, 1), checkoutCmd(2, "bob", 1)}, CheckBorrowed, true},
		{"a revoked seat is freed before it expires", []any{borrowCmd(1, "ann", 5*sec, 1), revokeCmd(1), 1, releaseCmd(history.KindExpire, 1)}, CheckBorrowed, true},

		{"a job gets its booked seats", []any{bookCmd("j", 2, 9*sec), jobCheckoutCmd(2, "j", "", 1, 2)}, CheckBooked, false},
		{"a job is denied its booked seats", []any{bookCmd("j", 2, 9*sec), jobCheckoutCmd(2, "j", "no_seats", 1, 2)}, CheckBooked, true},
		{"a job is denied its booked seats under another spelling", []any{bookCmd("j", 2, 9*sec), by("JOB@corp", jobCheckoutCmd(2, "j", "no_seats", 1, 2))}, CheckBooked, true},
		{"another user is denied booked seats", []any{bookCmd("j", 2, 9*sec), by("bob", jobCheckoutCmd(2, "j", "no_seats", 1, 2))}, CheckBooked, false},
		{"a job has to wait for its booked seats", []any{bookCmd("j", 2, 9*sec), jobCheckoutCmd(2, "j", "queued", 1, 2)}, CheckBooked, true},
		{"a booking is forgotten", []any{bookCmd("j", 2, 9*sec), jobCheckoutCmd(2, "j", "booking_unknown", 1, 2)}, CheckBooked, true},
		{"a job starts after its booking expired", []any{bookCmd("j", 2, 2*sec), 3, jobCheckoutCmd(2, "j", "booking_unknown", 1, 2)}, CheckBooked, false},
		{"a job wants more than is booked", []any{bookCmd("j", 1, 9*sec), jobCheckoutCmd(2, "j", "no_seats", 1, 2)}, CheckBooked, false},
		{"a job is denied seats that it returned to its booking", []any{bookCmd("j", 2, 9*sec), jobCheckoutCmd(2, "j", "", 1, 2), checkinCmd(2, "job"), jobCheckoutCmd(3, "j", "no_seats", 1)}, CheckBooked, true},

		{"a cap is filled", []any{policy(rule("max", "ann", 2)), checkoutCmd(1, "ann", 1, 2)}, CheckPolicy, false},
		{"a cap is exceeded", []any{policy(rule("max", "ann", 1)), checkoutCmd(1, "ann", 1, 2)}, CheckPolicy, true},
		{"a grant from the queue exceeds a cap", []any{policy(rule("max", "bob", 1)), checkoutCmd(1, "ann", 1, 2), queuedCheckoutCmd(1, "bob", 2, 0), checkinCmd(1, "ann", queueGrantEvents(2, 1, "bob", 1, 2)...)}, CheckPolicy, true},
		{"a cap is added after the grant", []any{checkoutCmd(1, "ann", 1, 2), policy(rule("max", "ann", 1))}, CheckPolicy, false},
		{"a cap is removed before the grant", []any{policy(rule("max", "ann", 1)), policy(), checkoutCmd(1, "ann", 1, 2)}, CheckPolicy, false},
		{"a cap does not limit reserved seats", []any{policy(rule("max", "ann", 1), rule("reserve", "ann", 2)), checkoutCmd(1, "ann", 1, 2)}, CheckPolicy, false},
		{"somebody excluded is served", []any{policy(rule("exclude", "ann", 0)), checkoutCmd(1, "ann", 1)}, CheckPolicy, true},
		{"somebody excluded is served under another spelling", []any{policy(rule("exclude", "ann", 0)), checkoutCmd(1, `CORP\Ann`, 1)}, CheckPolicy, true},
		{"somebody included is served under another spelling", []any{policy(rule("include", "ann", 0)), checkoutCmd(1, "ANN@corp", 1)}, CheckPolicy, false},
		{"two spellings together exceed a cap", []any{policy(rule("max", "ann", 1)), checkoutCmd(1, "ann", 1), checkoutCmd(2, "ann@corp", 2)}, CheckPolicy, true},
		{"somebody else is excluded", []any{policy(rule("exclude", "bob", 0)), checkoutCmd(1, "ann", 1)}, CheckPolicy, false},
		{"somebody not included is served", []any{policy(rule("include", "bob", 0)), checkoutCmd(1, "ann", 1)}, CheckPolicy, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if v := c.check(rulesRun(t, nil, c.steps...)); (v.Result == Invalid) != c.violation {
				t.Errorf("%s: %s %v", v.Name, v.Result, v.Evidence)
			}
		})
	}
}

// CheckQueue must also detect an unfair queue from the responses that clients received, without the log.
func TestUnfairQueueIsDetectedFromClientResponses(t *testing.T) {
	ask := func(at, done int64, p history.Process, client string, result history.Result) []history.Op {
		v := &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}, QueueMS: 20_000}
		op := history.Op{Time: at * sec, Process: p, Type: history.Invoke, F: history.FCheckout, Client: client, Request: client + "/1", Value: v}
		end, got := op, *v
		got.Result = result
		end.Time, end.Type, end.Value = done*sec, history.OK, &got
		return []history.Op{op, end}
	}
	shows := func(id uint64, ops []history.Op) []history.Op {
		ops[1].Value.(*history.Checkout).Leases = []history.Lease{{ID: id, Token: id, Feature: "cad", Count: 1, Seats: []int{1}}}
		return ops
	}
	bob := shows(1, ask(0, 1, 1, "bob", "granted"))
	// kills returns a query that shows lease 7 as held by a session, followed by an operator's kill of that lease. typ determines
	// whether the kill gets a response.
	kills := func(session string, typ history.Type) []history.Op {
		lease := []history.Lease{{ID: 7, Token: 7, Feature: "cad", Session: session}}
		op := history.Op{Time: 2 * sec, Process: 2, Type: history.Invoke, F: history.FLeases, Value: &history.Leases{}}
		end, kill := op, op
		end.Type, end.Value = history.OK, &history.Leases{Result: history.Done, Leases: lease}
		kill.Time, kill.F, kill.Value = 3*sec, history.FKill, &history.Kill{IDs: []uint64{7}}
		killed := kill
		if killed.Type = typ; typ == history.OK {
			killed.Value = &history.Kill{IDs: []uint64{7}, Result: history.Done, Killed: lease}
		}
		return []history.Op{op, end, kill, killed}
	}
	ofAnn := func(ops []history.Op) []history.Op {
		ops[0].Session, ops[1].Session = "ann", "ann"
		return ops
	}
	for _, c := range []struct {
		name      string
		ops       [][]history.Op
		steps     []any
		violation bool
	}{
		{"in order", [][]history.Op{ask(1, 2, 0, "ann", "queued"), ask(3, 4, 0, "ann", "granted"), ask(5, 6, 1, "bob", "granted")}, nil, false},
		{"a waiter is overtaken", [][]history.Op{ask(1, 2, 0, "ann", "queued"), ask(3, 4, 1, "bob", "granted"), ask(5, 6, 0, "ann", "queued")}, nil, true},
		{"both clients may have been served at the same time", [][]history.Op{ask(1, 2, 0, "ann", "queued"), ask(3, 4, 1, "bob", "granted"), ask(5, 6, 0, "ann", "granted")}, nil, false},
		{"the waiter lost its queue entry by not polling", [][]history.Op{ask(1, 2, 0, "ann", "queued"), ask(10, 11, 1, "bob", "granted"), ask(20, 21, 0, "ann", "queued")}, nil, false},
		{"the waiter may have missed a grant that expired", [][]history.Op{ask(1, 2, 0, "ann", "queued"), ask(3, 4, 1, "bob", "granted"), ask(7, 8, 0, "ann", "queued")}, nil, false},
		{"a higher priority overtakes the waiter", [][]history.Op{ask(1, 2, 0, "ann", "queued"), ask(3, 4, 1, "fay", "granted"), ask(5, 6, 0, "ann", "queued")}, []any{policy()}, false},
		{"the granted client first asked before the waiter did", [][]history.Op{ask(0, 1, 1, "bob", "max_reached"), ask(1, 2, 0, "ann", "queued"), ask(3, 4, 1, "bob", "granted"), ask(5, 6, 0, "ann", "queued")}, nil, false},
		{"an exclude rule may have removed the waiter", [][]history.Op{ask(1, 2, 0, "ann", "queued"), ask(3, 4, 1, "bob", "granted"), ask(5, 6, 0, "ann", "queued")}, []any{policy(rule("exclude", "ann", 0))}, false},
		{"another client gets its existing lease again", [][]history.Op{bob, ask(1, 2, 0, "ann", "queued"), shows(1, ask(3, 4, 1, "bob", "granted")), ask(5, 6, 0, "ann", "queued")}, nil, false},
		{"another client gets a second lease", [][]history.Op{bob, ask(1, 2, 0, "ann", "queued"), shows(2, ask(3, 4, 1, "bob", "granted")), ask(5, 6, 0, "ann", "queued")}, nil, true},
		{"the waiter missed a grant that was revoked", [][]history.Op{ofAnn(ask(1, 2, 0, "ann", "queued")), kills("ann", history.OK), ask(3, 4, 1, "bob", "granted"), ofAnn(ask(5, 6, 0, "ann", "queued"))}, nil, false},
		{"the waiter missed a grant that may have been revoked", [][]history.Op{ofAnn(ask(1, 2, 0, "ann", "queued")), kills("ann", history.Info), ask(3, 4, 1, "bob", "granted"), ofAnn(ask(5, 6, 0, "ann", "queued"))}, nil, false},
		{"the revoked lease belongs to another session", [][]history.Op{ofAnn(ask(1, 2, 0, "ann", "queued")), kills("cid", history.OK), ask(3, 4, 1, "bob", "granted"), ofAnn(ask(5, 6, 0, "ann", "queued"))}, nil, true},
		{"the revocation happened before the wait began", [][]history.Op{kills("ann", history.OK), ofAnn(ask(4, 5, 0, "ann", "queued")), ask(6, 7, 1, "bob", "granted"), ofAnn(ask(8, 9, 0, "ann", "queued"))}, nil, true},
		{"a user with a reserved seat overtakes the waiter", [][]history.Op{ask(1, 2, 0, "ann", "queued"), ask(3, 4, 1, "vip", "granted"), ask(5, 6, 0, "ann", "queued")}, []any{policy(rule("reserve", "vip", 1))}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := rulesRun(t, slices.Concat(c.ops...), c.steps...)
			r.Pools[0].LifespanNS = 6 * sec // the TTL must be longer than the gap between two polls of one waiter
			if v := CheckQueue(r); (v.Result == Invalid) != c.violation {
				t.Errorf("%s: %s %v", v.Name, v.Result, v.Evidence)
			}
		})
	}
}

// A client relies on a confirmation that seats are booked for its job, so CheckBooked must detect a broken booking from the
// responses alone, without the log.
func TestClientHistoryRevealsThatAJobWasDeniedItsBookedSeats(t *testing.T) {
	op := func(at int64, f history.F, v, answer any) []history.Op {
		x := history.Op{Time: at * sec, Type: history.Invoke, F: f, Client: "job", Value: v}
		y := x
		y.Time, y.Type, y.Value = at*sec+1, history.OK, answer
		return []history.Op{x, y}
	}
	items := []history.Item{{Feature: "cad", Count: 1}}
	booked := op(1, history.FBook, &history.Book{ID: "j", ForMS: 9000, Items: items}, &history.Book{ID: "j", ForMS: 9000, Items: items, Result: history.Done})
	use := func(at int64, result history.Result) []history.Op {
		return op(at, history.FCheckout, &history.Checkout{Items: items, Booking: "j"}, &history.Checkout{Items: items, Booking: "j", Result: result})
	}
	cancelled := op(2, history.FCancel, &history.Book{ID: "j"}, &history.Book{ID: "j", Result: history.Done})
	for _, c := range []struct {
		name      string
		ops       [][]history.Op
		violation bool
	}{
		{"honored", [][]history.Op{booked, use(5, history.Granted)}, false},
		{"refused", [][]history.Op{booked, use(5, "no_seats")}, true},
		{"unknown", [][]history.Op{booked, use(5, "booking_unknown")}, true},
		{"expired", [][]history.Op{booked, use(15, "booking_unknown")}, false},
		{"canceled", [][]history.Op{booked, cancelled, use(5, "booking_unknown")}, false},
		{"already used", [][]history.Op{booked, use(3, history.Granted), use(5, "no_seats")}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if v := CheckBooked(rulesRun(t, slices.Concat(c.ops...))); (v.Result == Invalid) != c.violation {
				t.Errorf("%s: %s %v", v.Name, v.Result, v.Evidence)
			}
		})
	}
}
