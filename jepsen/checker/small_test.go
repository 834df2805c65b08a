package checker

import (
	"cmp"
	"slices"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// In a full Jepsen run, two checkers would detect each violation, so one could be broken unnoticed. Small histories test each
// checker separately.
func TestEachCheckerDetectsViolationsInSmallHistories(t *testing.T) {
	answered := func(at, done int64, p history.Process, f history.F, index uint64, v any) []history.Op {
		op := history.Op{Time: at, Process: p, Type: history.Invoke, F: f, Value: v}
		end := op
		end.Time, end.Type, end.RaftIndex = done, history.OK, index
		return []history.Op{op, end}
	}
	renew := &history.Renew{Result: history.Done}
	grant := func(index, id, token uint64) history.Entry {
		return history.Entry{Index: index, Term: 1, Commands: []history.Command{{Kind: history.KindCheckout,
			Result: history.CommandResult{Leases: []history.AuditLease{{ID: id, Token: token, Feature: "cad", Count: 1, Seats: []int{1}}}}}}}
	}
	phase := []history.Op{{Process: history.Nemesis, Type: history.Info, F: history.FPhase, Value: &history.Phase{Name: history.PhaseHealed}}}
	used := func(n int) *history.Status {
		return &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3, InUse: n}}}
	}
	asked := func(at int64, index, id uint64) []history.Op {
		x := answered(at, at+1, 0, history.FCheckout, index, &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}},
			Result: history.Granted, Leases: []history.Lease{{ID: id, Token: index, Feature: "cad", Count: 1, Seats: []int{1}}}})
		for i := range x {
			x[i].Client, x[i].Request = "c", "c/1"
		}
		return x
	}
	lasting := func(x []history.Op) []history.Op { // gives the lease a long TTL, so that it cannot have expired
		x[0].Value.(*history.Checkout).Leases[0].RemainingMS = 60_000
		return x
	}
	closed := func(at int64, result history.Result) []history.Op {
		x := answered(at, at+1, 0, history.FCheckin, 0, &history.Checkin{Close: true, Result: result})
		x[0].Client, x[1].Client = "c", "c"
		return x
	}
	ends := func(index, id uint64) history.Entry {
		gone := []history.AuditEnded{{ID: id, Feature: "cad", Reason: "normal"}}
		return history.Entry{Index: index, Term: 1, HasEnded: true, Ended: gone,
			Commands: []history.Command{{Kind: history.KindCheckin, Result: history.CommandResult{Released: gone}}}}
	}
	kill := func(index, id uint64) history.Entry {
		gone := []history.AuditEnded{{ID: id, Feature: "cad", Reason: "removed_by_admin"}}
		return history.Entry{Index: index, Term: 1, HasEnded: true, Ended: gone,
			Commands: []history.Command{{Kind: history.KindKill, Result: history.CommandResult{Released: gone}}}}
	}
	// taken returns a log entry that grants a lease to the first request of the given session of client "c".
	taken := func(index, id uint64, session string) history.Entry {
		e := grant(index, id, index)
		e.Commands[0].Session, e.Commands[0].Incarnation, e.Commands[0].Seq, e.Commands[0].InstanceID = session, 1, 1, "c"
		e.Commands[0].Result.Leases[0].Seats = []int{int(id)}
		return e
	}
	// unsure returns a checkout in the given session that never got a response.
	unsure := func(request, session string) []history.Op {
		return []history.Op{{Type: history.Invoke, F: history.FCheckout, Client: "c", Request: request, Session: session, Incarnation: 1, Seq: 1,
			Value: &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}}}}
	}
	twice := [][]history.Op{unsure("c/1", "a"), unsure("c/1", "b"), unsure("c/2", "d")}
	for i := range twice {
		twice[i][0].Process = history.Process(i)
	}
	refused := func(reason history.Result) []history.Op {
		x := answered(0, 9, 0, history.FCheckout, 0, &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}, Result: reason})
		x[0].Client, x[0].Request, x[1].Client, x[1].Request = "c", "c/1", "c", "c/1"
		return x
	}
	waitedInVain := refused("no_seats")
	waitedInVain[0].Value.(*history.Checkout).WaitMS = 1000
	noSeats := func(index uint64, session string) history.Entry {
		return history.Entry{Index: index, Term: 1, Commands: []history.Command{{Kind: history.KindCheckout, Session: session, Result: history.CommandResult{Reason: "no_seats"}}}}
	}
	believes := func(at int64, client string, id uint64) []history.Op {
		return []history.Op{{Time: at, Process: history.Observer, Type: history.Info, F: history.FBelieve, Client: client, Session: client,
			Value: &history.Believe{Lease: history.Lease{ID: id, Token: id, Feature: "cad", Version: "1.0", Count: 1, Seats: []int{1}, User: client, Host: client}, At: at, Until: at + 100}}}
	}
	revocation := func(k history.Kill) []history.Op { return answered(10, 20, 5, history.FKill, 0, &k) }
	// reclaimed returns an entry in which a checkout reclaims an expired lease, and the lease's session then sends a heartbeat.
	reclaimed := func(at int64, shown ...history.AuditLease) history.Entry {
		return history.Entry{Index: 9, Term: 1, NowNS: at, HasEnded: true, Ended: []history.AuditEnded{{ID: 1, Feature: "cad", Reason: missed}},
			Commands: []history.Command{{Kind: history.KindCheckout, Session: "z", Result: history.CommandResult{Reason: "no_seats"}},
				{Kind: history.KindRenew, Session: "a", Incarnation: 1, Result: history.CommandResult{Leases: shown}}}}
	}
	over := miniTest().Pools[0].LifespanNS + miniTest().Pools[0].GraceNS + sec
	// looks returns many status reads that each show n seats in use. There are enough reads to make the linearizability check
	// split the history into chunks, which tests that the seat count carries over between chunks.
	looks := func(n int) (list []history.Op) {
		for i := range int64(2 * chunk) {
			list = append(list, answered(20+10*i, 25+10*i, 1, history.FStatus, 5, used(n))...)
		}
		return list
	}
	linearInLog := func(r *Run) Verdict { return CheckLinear(r, "") }
	for _, c := range []struct {
		name      string
		ops       [][]history.Op
		log       []history.Entry
		check     Checker
		violation bool
	}{
		{"the log follows real time", [][]history.Op{answered(0, 5, 0, history.FRenew, 9, renew), answered(10, 15, 1, history.FRenew, 10, renew)}, nil, CheckWitness, false},
		{"the log contradicts real time", [][]history.Op{answered(0, 5, 0, history.FRenew, 10, renew), answered(10, 15, 1, history.FRenew, 9, renew)}, nil, CheckWitness, true},
		{"fencing tokens in the log increase", nil, []history.Entry{grant(3, 1, 3), grant(4, 2, 4)}, CheckFencing, false},
		{"a fencing token appears twice in the log", nil, []history.Entry{grant(3, 1, 3), grant(4, 2, 3)}, CheckFencing, true},
		{"a request is retried after its lease was killed", [][]history.Op{asked(0, 3, 1), asked(10, 5, 2)},
			[]history.Entry{grant(3, 1, 3), kill(4, 1), grant(5, 2, 5)}, CheckOnce, false},
		{"a request is retried and its first lease is killed only later", [][]history.Op{asked(0, 3, 1), asked(10, 5, 2)},
			[]history.Entry{grant(3, 1, 3), grant(5, 2, 5), kill(6, 1)}, CheckOnce, true},
		{"a request without a response is retried in the same session", twice, []history.Entry{taken(3, 1, "a")}, CheckOnce, false},
		{"a request without a response is retried in another session", twice, []history.Entry{taken(3, 1, "a"), taken(4, 2, "b")}, CheckOnce, true},
		{"two clients believe that they hold the same seat", [][]history.Op{believes(0, "a", 1), believes(30, "b", 2)}, nil, CheckBelief, true},
		{"an earlier attempt of a kill may have revoked the lease", [][]history.Op{believes(0, "a", 1), revocation(history.Kill{IDs: []uint64{1}, Result: history.Done}), believes(30, "b", 2)}, nil, CheckBelief, false},
		{"an earlier attempt of a kill by user may have revoked the lease", [][]history.Op{believes(0, "a", 1), revocation(history.Kill{User: "a", Result: history.Done}), believes(30, "b", 2)}, nil, CheckBelief, false},
		{"a kill names other spellings of the user and the host", [][]history.Op{believes(0, "a", 1), revocation(history.Kill{User: "A@corp", Host: "A.lab", Result: history.Done}), believes(30, "b", 2)}, nil, CheckBelief, false},
		{"a kill names another lease", [][]history.Op{believes(0, "a", 1), revocation(history.Kill{IDs: []uint64{7}, Result: history.Done}), believes(30, "b", 2)}, nil, CheckBelief, true},
		{"a kill is refused", [][]history.Op{believes(0, "a", 1), revocation(history.Kill{IDs: []uint64{1}, Result: "permission_denied"}), believes(30, "b", 2)}, nil, CheckBelief, true},
		{"a grant's response is lost and the retry comes after the lease has ended", [][]history.Op{refused("fenced")}, []history.Entry{taken(3, 1, "a")}, CheckOnce, false},
		{"a request is both denied and granted", [][]history.Op{refused("no_seats")}, []history.Entry{taken(3, 1, "a")}, CheckOnce, true},
		{"a waiter's unseen lease is revoked before its next attempt", [][]history.Op{waitedInVain}, []history.Entry{taken(3, 1, "a"), kill(4, 1), noSeats(5, "a")}, CheckOnce, false},
		{"a waiter is refused while it has an unseen lease", [][]history.Op{waitedInVain}, []history.Entry{taken(3, 1, "a"), noSeats(4, "a"), kill(5, 1)}, CheckOnce, true},
		{"a waiter is refused in another session than the one with its lease", [][]history.Op{waitedInVain}, []history.Entry{taken(3, 1, "a"), kill(4, 1), noSeats(5, "b")}, CheckOnce, true},
		{"a request that does not wait is granted and then refused", [][]history.Op{refused("no_seats")}, []history.Entry{taken(3, 1, "a"), kill(4, 1), noSeats(5, "a")}, CheckOnce, true},
		{"a heartbeat comes after the reclaim in one entry", nil, []history.Entry{taken(3, 1, "a"), reclaimed(over)}, CheckExpiry, false},
		{"a reclaim comes after the heartbeat in one entry", nil, []history.Entry{taken(3, 1, "a"), reclaimed(over, history.AuditLease{ID: 1})}, CheckExpiry, true},
		{"leases that end in one entry are all free in later reads", [][]history.Op{asked(0, 3, 1), asked(10, 4, 2), looks(0)},
			[]history.Entry{grant(3, 1, 3), grant(4, 2, 4), {Index: 5, Term: 1, HasEnded: true, Commands: []history.Command{{Kind: history.KindTick}},
				Ended: []history.AuditEnded{{ID: 1, Feature: "cad"}, {ID: 2, Feature: "cad"}}}}, linearInLog, false},
		{"a restore drops a lease that was granted in the same entry", [][]history.Op{asked(0, 3, 1), asked(10, 5, 2), looks(0)},
			[]history.Entry{grant(3, 1, 3), {Index: 5, Term: 1, HasEnded: true, Commands: append(grant(5, 2, 5).Commands, history.Command{Kind: history.KindRestore}),
				Ended: []history.AuditEnded{{ID: 1, Feature: "cad", Reason: "removed_by_admin"}, {ID: 2, Feature: "cad", Reason: "removed_by_admin"}}}}, linearInLog, false},
		{"an attempt whose response was lost closed the session", [][]history.Op{lasting(asked(0, 3, 1)), closed(10, "session_unknown"), answered(20, 25, 1, history.FStatus, 5, used(0))},
			[]history.Entry{grant(3, 1, 3), ends(4, 1)}, linearInLog, false},
		{"a session was never closed and its seat is free", [][]history.Op{lasting(asked(0, 3, 1)), answered(20, 25, 1, history.FStatus, 5, used(0))},
			[]history.Entry{grant(3, 1, 3), ends(4, 1)}, linearInLog, true},
		{"a lease that did not end is reported as free", [][]history.Op{asked(0, 3, 1), asked(10, 4, 2), looks(0)},
			[]history.Entry{grant(3, 1, 3), grant(4, 2, 4), {Index: 5, Term: 1, HasEnded: true, Commands: []history.Command{{Kind: history.KindTick}},
				Ended: []history.AuditEnded{{ID: 1, Feature: "cad"}}}}, linearInLog, true},
		{"nothing is in use and nobody holds anything", [][]history.Op{phase, answered(100*sec, 101*sec, 0, history.FStatus, 5, used(0))}, nil, CheckLeaks, false},
		{"a seat is in use that nobody holds", [][]history.Op{phase, answered(100*sec, 101*sec, 0, history.FStatus, 5, used(1))}, nil, CheckLeaks, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var ops []history.Op
			for _, list := range c.ops {
				ops = append(ops, list...)
			}
			for i := range ops {
				ops[i].Index = int64(i)
			}
			r, err := NewRun(miniTest(), ops, []*history.Audit{{Node: "n1", Entries: c.log}})
			if err != nil {
				t.Fatal(err)
			}
			if v := c.check(r); (v.Result == Invalid) != c.violation {
				t.Errorf("%s: %s %v", v.Name, v.Result, v.Evidence)
			}
		})
	}
}

// completedOp returns an operation's invocation and completion. The completion time is also used as the Raft index.
func completedOp(at, done int64, p history.Process, f history.F, session string, v any) []history.Op {
	x := history.Op{Time: at, Process: p, Type: history.Invoke, F: f, Session: session, Value: v}
	y := x
	y.Time, y.Type, y.RaftIndex = done, history.OK, uint64(done)
	return []history.Op{x, y}
}

// grantOfSeatOne returns a checkout response that grants a long-lived lease on seat 1.
func grantOfSeatOne(id uint64) *history.Checkout {
	return &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}, Result: history.Granted,
		Leases: []history.Lease{{ID: id, Token: id, Feature: "cad", Count: 1, Seats: []int{1}, RemainingMS: 60_000}}}
}

// searchWindow checks one window of a history for linearizability. The window starts at the pool's operation number "at"
// and contains "size" operations, or all remaining operations if size is 0.
func searchWindow(t *testing.T, ops []history.Op, at, size int) Result {
	t.Helper()
	for i := range ops {
		ops[i].Index = int64(i)
	}
	r, err := NewRun(miniTest(), ops, nil)
	if err != nil {
		t.Fatal(err)
	}
	v := r.view(&r.Pools[0], forever)
	if size == 0 {
		size = len(v.ops) - at
	}
	from, list := v.window(at, size)
	l := &linear{r: r, vb: newVerdictBuilder("C2", "")}
	return l.search(&r.Pools[0], from, list, "")
}

// The linearizability check examines a history in windows. A check-in whose response arrives late may have freed its seat before
// the start of the window that contains the response.
func TestCheckinMayFreeItsSeatLongBeforeItsResponseArrives(t *testing.T) {
	back := completedOp(10, 100, 0, history.FCheckin, "a", &history.Checkin{Result: history.Done, Released: []history.Ended{{ID: 1, Feature: "cad"}}})
	for used, want := range map[int]Result{1: Valid, 2: Invalid} {
		look := &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3, InUse: used}}}
		ops := slices.Concat(completedOp(0, 3, 0, history.FCheckout, "a", grantOfSeatOne(1)), back[:1], completedOp(20, 30, 1, history.FCheckout, "b", grantOfSeatOne(2)),
			completedOp(90, 95, 2, history.FStatus, "", look), back[1:])
		if got := searchWindow(t, ops, 3, 1); got != want {
			t.Errorf("%d in use: %s, want %s", used, got, want)
		}
	}
}

// If the first response to a check-in is lost, the check-in has taken effect once its retry gets a response. From then on,
// other clients may get the seat.
func TestRetriedCheckinFreesItsSeat(t *testing.T) {
	lost := completedOp(10, 20, 0, history.FCheckin, "a", &history.Checkin{})
	lost[1].Type, lost[1].RaftIndex = history.Info, 0
	for _, replayed := range []bool{true, false} {
		ops := slices.Concat(completedOp(0, 3, 0, history.FCheckout, "a", grantOfSeatOne(1)), lost)
		want := Invalid
		if replayed {
			want = Valid
			ops = append(ops, completedOp(25, 30, 3, history.FCheckin, "a", &history.Checkin{Result: history.Done, Replayed: true, Released: []history.Ended{{ID: 1, Feature: "cad"}}})...)
		} else {
			ops = ops[:2] // the seat was never checked in
		}
		at := len(ops) / 2
		ops = append(ops, completedOp(40, 50, 1, history.FCheckout, "b", grantOfSeatOne(2))...)
		if got := searchWindow(t, ops, at, 1); got != want {
			t.Errorf("replayed %t: %s, want %s", replayed, got, want)
		}
	}
}

// When an operator kills a lease, the linearizability check must treat the seat as free once the kill gets a response. That holds
// even if a retried kill no longer lists the lease, or if the grant's response arrives after the kill.
func TestCheckerTreatsASeatAsFreeOnlyIfAKillCouldHaveRevokedItsLease(t *testing.T) {
	next := completedOp(40, 50, 1, history.FCheckout, "b", grantOfSeatOne(2))
	for _, c := range []struct {
		name string
		told int64        // when the first holder receives its grant
		kill history.Kill // an empty result means that the kill got no response
		want Result
	}{
		{"the response lists the lease", 3, history.Kill{IDs: []uint64{1}, Result: history.Done, Killed: []history.Lease{{ID: 1, Feature: "cad"}}}, Valid},
		{"the kill got no response", 3, history.Kill{IDs: []uint64{1}}, Valid},
		{"a kill of another lease got no response", 3, history.Kill{IDs: []uint64{7}}, Invalid},
		{"a kill of the whole feature got no response", 3, history.Kill{Feature: "cad"}, Valid},
		{"an earlier attempt revoked the lease", 3, history.Kill{IDs: []uint64{1}, Result: history.Done}, Valid},
		{"an earlier attempt revoked the whole feature", 3, history.Kill{Feature: "cad", Result: history.Done}, Valid},
		{"the kill was refused", 3, history.Kill{IDs: []uint64{1}, Result: "permission_denied"}, Invalid},
		{"the kill named another lease", 3, history.Kill{IDs: []uint64{7}, Result: history.Done}, Invalid},
		{"the holder received its grant after the kill", 60, history.Kill{IDs: []uint64{1}, Result: history.Done, Killed: []history.Lease{{ID: 1, Feature: "cad"}}}, Valid},
	} {
		first, kill := completedOp(0, c.told, 0, history.FCheckout, "a", grantOfSeatOne(1)), completedOp(10, 20, 5, history.FKill, "", &c.kill)
		if c.kill.Result == "" {
			kill[1].Type = history.Info
		}
		ops := slices.Concat(first, kill, next)
		slices.SortStableFunc(ops, func(x, y history.Op) int { return cmp.Compare(x.Time, y.Time) })
		for i := range ops {
			ops[i].Index = int64(i)
		}
		r, err := NewRun(miniTest(), ops, nil)
		if err != nil {
			t.Fatal(err)
		}
		// Check linearizability twice: first on a part of the history without the kill operation, then on a part with it.
		for _, whole := range []bool{false, true} {
			v := r.view(&r.Pools[0], forever)
			at := 1
			if !whole {
				at = len(v.ops) - 1
			}
			from, list := v.window(at, len(v.ops)-at)
			l := &linear{r: r, vb: newVerdictBuilder("C2", "")}
			if got := l.search(&r.Pools[0], from, list, ""); got != c.want {
				t.Errorf("%s (in the window: %t): %s, want %s", c.name, whole, got, c.want)
			}
		}
	}
}

// A checkout whose response was lost may have been granted a seat. The SDK discovers such a seat with its next heartbeat and
// releases it, and the history does not record that release. Clients that do not use the SDK keep the seat.
func TestOnlySDKClientsMayReleaseASeatAfterALostCheckoutResponse(t *testing.T) {
	for transport, want := range map[string]Result{"sdk": Valid, "grpc": Invalid} {
		op := func(at, done int64, p history.Process, f history.F, typ history.Type, v any) []history.Op {
			x := history.Op{Time: at, Process: p, Type: history.Invoke, F: f, Session: "a", Transport: transport, Value: v}
			if f == history.FStatus {
				x.Session = ""
			}
			y := x
			y.Time, y.Type = done, typ
			return []history.Op{x, y}
		}
		look := func(at int64, used int) []history.Op {
			return op(at, at+2, 2, history.FStatus, history.OK, &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3, InUse: used}}})
		}
		ask := &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}}
		ops := slices.Concat(op(0, 5, 0, history.FCheckout, history.Info, ask), look(10, 1), look(20, 0))
		if got := searchWindow(t, ops, 0, 3); got != want {
			t.Errorf("%s: %s, want %s", transport, got, want)
		}
	}
}

// A checkout whose response was lost is retried. If a heartbeat before the retry already lists the lease, the seat must be
// in use from then on.
func TestHeartbeatMayRevealALeaseBeforeTheCheckoutResponse(t *testing.T) {
	op := func(at, done int64, p history.Process, f history.F, session string, v any) []history.Op {
		x := history.Op{Time: at, Process: p, Type: history.Invoke, F: f, Session: session, Value: v}
		y := x
		y.Time, y.Type, y.RaftIndex = done, history.OK, uint64(done)
		return []history.Op{x, y}
	}
	lease := []history.Lease{{ID: 1, Token: 1, Feature: "cad", Count: 1, Seats: []int{1}, RemainingMS: 60_000}}
	ask := history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}}
	lost := op(0, 5, 0, history.FCheckout, "a", &ask)
	lost[1].Type, lost[1].RaftIndex = history.Info, 0
	again := ask
	again.Result, again.Replayed, again.Leases = history.Granted, true, lease
	for used, want := range map[int]Result{1: Valid, 0: Invalid} {
		look := &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3, InUse: used}}}
		ops := slices.Concat(lost, op(10, 12, 1, history.FRenew, "a", &history.Renew{Result: history.Done, Leases: lease}),
			op(14, 16, 2, history.FStatus, "", look), op(20, 22, 1, history.FCheckout, "a", &again), op(24, 26, 2, history.FStatus, "", look))
		for i := range ops {
			ops[i].Index = int64(i)
		}
		r, err := NewRun(miniTest(), ops, nil)
		if err != nil {
			t.Fatal(err)
		}
		for at := range 3 { // the checked part of the history may begin with the checkout, the heartbeat or the status read
			v := r.view(&r.Pools[0], forever)
			from, list := v.window(at, len(v.ops)-at)
			l := &linear{r: r, vb: newVerdictBuilder("C2", "")}
			if got := l.search(&r.Pools[0], from, list, ""); got != want {
				t.Errorf("%d in use, from step %d: %s, want %s", used, at, got, want)
			}
		}
	}
}

// The server stores a request's denial just as it stores a grant. The response to a retry may therefore repeat the denial
// of the first attempt, whose response was lost, even if seats are free by now.
func TestRetryMayRepeatTheOriginalDenialEvenIfSeatsAreFree(t *testing.T) {
	for first, want := range map[uint64]Result{2: Valid, 1: Invalid} {
		refused := &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}, Result: "no_seats"}
		lost := completedOp(0, 5, 0, history.FCheckout, "b", &history.Checkout{Items: refused.Items})
		lost[1].Type, lost[1].RaftIndex = history.Info, 0
		again := completedOp(20, 22, 1, history.FCheckout, "b", refused)
		for i := range lost {
			lost[i].Seq, again[i].Seq = first, 2
		}
		ops := slices.Concat(lost, completedOp(10, 12, 2, history.FStatus, "", &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3}}}), again)
		if got := searchWindow(t, ops, 0, 0); got != want {
			t.Errorf("after a lost response to request %d: %s, want %s", first, got, want)
		}
	}
}

// The denial of a checkout for several features does not say which pool was full. If the checkout is a retry, the denial
// still shows that the earlier, unanswered attempt took no seat.
func TestDeniedRetryForSeveralFeaturesSettlesTheUnansweredAttempt(t *testing.T) {
	for result, want := range map[history.Result]Result{"no_seats": Invalid, "overloaded": Valid} {
		items := []history.Item{{Feature: "cad", Count: 1}, {Feature: "solver", Count: 1}}
		lost := completedOp(0, 5, 0, history.FCheckout, "b", &history.Checkout{Items: items})
		lost[1].Type, lost[1].RaftIndex = history.Info, 0
		again := completedOp(10, 12, 1, history.FCheckout, "b", &history.Checkout{Items: items, Result: result})
		for i := range lost {
			lost[i].Seq, again[i].Seq = 1, 1
		}
		oneInUse := &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3, InUse: 1}}}
		ops := slices.Concat(lost, again, completedOp(20, 22, 2, history.FStatus, "", oneInUse))
		if got := searchWindow(t, ops, 1, 0); got != want {
			t.Errorf("with a seat in use after the retry was refused with %s: %s, want %s", result, got, want)
		}
	}
}

// An operator may kill a lease whose holder never received the grant.
func TestKillMayRevokeALeaseWhoseHolderNeverReceivedTheGrant(t *testing.T) {
	for owner, want := range map[string]Result{"a": Valid, "b": Invalid} {
		op := func(at int64, p history.Process, f history.F, typ history.Type, v any) []history.Op {
			x := history.Op{Time: at, Process: p, Type: history.Invoke, F: f, Value: v}
			if f == history.FCheckout {
				x.Session = "a"
			}
			y := x
			y.Time, y.Type = at+2, typ
			return []history.Op{x, y}
		}
		look := func(at int64, used int) []history.Op {
			return op(at, 2, history.FStatus, history.OK, &history.Status{Result: history.Done, Pools: []history.PoolUse{{Feature: "cad", Total: 3, InUse: used}}})
		}
		ops := slices.Concat(op(0, 0, history.FCheckout, history.Info, &history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}}), look(10, 1),
			op(20, 3, history.FKill, history.OK, &history.Kill{Result: history.Done, Killed: []history.Lease{{ID: 1, Token: 1, Feature: "cad", Session: owner}}}), look(30, 0))
		if got := searchWindow(t, ops, 0, 0); got != want {
			t.Errorf("killed lease of session %s: %s, want %s", owner, got, want)
		}
	}
}
