package checker

import (
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/jepsen/history"
)

// recordedRun holds the parameters, history and audit logs of a run. Tests corrupt this data to see whether the checks notice.
type recordedRun struct {
	test   Test
	ops    []history.Op
	audits []*history.Audit
}

// completion returns the first completed operation of a kind, at or after a time, for which pick returns true.
func (tp *recordedRun) completion(f history.F, from int64, pick func(op *history.Op) bool) *history.Op {
	for i := range tp.ops {
		op := &tp.ops[i]
		if op.F == f && op.Time >= from && (op.Type == history.OK || op.Type == history.Info && op.Process < 0) && pick(op) {
			return op
		}
	}
	panic("the recorded run has no such operation")
}

func (tp *recordedRun) invocation(done *history.Op) *history.Op {
	for i := int(done.Index) - 1; i >= 0; i-- {
		if tp.ops[i].Process == done.Process {
			return &tp.ops[i]
		}
	}
	panic("no invocation")
}

// command finds a command in every node's log.
func (tp *recordedRun) command(kind string, pick func(e *history.Entry, c *history.Command) bool) (found []*history.Command) {
	for _, a := range tp.audits {
		for i := range a.Entries {
			e := &a.Entries[i]
			if len(e.Commands) == 1 && e.Commands[0].Kind == kind && pick(e, &e.Commands[0]) {
				found = append(found, &e.Commands[0])
				break
			}
		}
	}
	return found
}

// entry returns the first log entry, at or after an index, for which pick returns true.
func (tp *recordedRun) entry(from uint64, pick func(e *history.Entry) bool) *history.Entry {
	for i := range tp.audits[0].Entries {
		if e := &tp.audits[0].Entries[i]; e.Index >= from && pick(e) {
			return e
		}
	}
	panic("the recorded run has no such entry")
}

// reason returns the reason for which a lease ended.
func (tp *recordedRun) reason(id uint64) (why string) {
	tp.entry(0, func(e *history.Entry) bool {
		return slices.ContainsFunc(e.Ended, func(x history.AuditEnded) bool { why = x.Reason; return x.ID == id })
	})
	return why
}

func anyOp(*history.Op) bool { return true }

func isGrant(op *history.Op) bool { return op.Value.(*history.Checkout).Result == history.Granted }

// append adds an operation at the end of the history, where no other operation is in progress.
func (tp *recordedRun) append(op history.Op) {
	last := tp.ops[len(tp.ops)-1]
	op.Index, op.Time = last.Index+1, last.Time+1e6
	tp.ops = append(tp.ops, op)
}

var mutations = []struct {
	name   string
	bugs   []string // bugs to enable in the toy service or client
	mutate func(tp *recordedRun)
	red    string // the checks that must fail
	// may lists the checks that may also fail, depending on the run. All other checks must pass.
	may string
}{
	{"a response has a different fencing token than the log", nil, func(tp *recordedRun) {
		v := tp.completion(history.FRenew, 5*sec, func(op *history.Op) bool { return len(op.Value.(*history.Renew).Leases) > 0 }).Value.(*history.Renew)
		v.Leases[0].Token++
	}, "C1", ""},
	{"a response is marked as replayed, but the log says that it is not", nil, func(tp *recordedRun) {
		tp.completion(history.FCheckout, 5*sec, isGrant).Value.(*history.Checkout).Replayed = true
	}, "C1", "C2"},
	{"a renewal extends the deadline too far", nil, func(tp *recordedRun) {
		for _, c := range tp.command(history.KindRenew, func(_ *history.Entry, c *history.Command) bool { return len(c.Result.Leases) > 0 }) {
			leases := slices.Clone(c.Result.Leases)
			leases[0].DeadlineNS += sec
			c.Result.Leases = leases
		}
	}, "C1", ""},
	// This case gives a heartbeat response a Raft index that is too high. The linearizability check (C2) may also fail, if the
	// renewed lease has ended by that index.
	{"the log has an order that real time contradicts", nil, func(tp *recordedRun) {
		// Find a log entry in which a lease expires. A response from just before that entry then gets a Raft index after it.
		ranOut := tp.entry(0, func(e *history.Entry) bool {
			return slices.ContainsFunc(e.Ended, func(x history.AuditEnded) bool { return x.Reason == missed })
		})
		op := tp.completion(history.FRenew, 0, func(op *history.Op) bool { return op.RaftIndex+20 > ranOut.Index && op.RaftIndex < ranOut.Index })
		op.RaftIndex = tp.entry(op.RaftIndex+40, func(e *history.Entry) bool {
			return len(e.Commands) == 1 && e.Commands[0].Kind == history.KindTick
		}).Index
	}, "C1 C10 C11 C12", "C2"},

	{"a status shows one seat too few in use", nil, func(tp *recordedRun) {
		op := tp.completion(history.FStatus, 10*sec, func(op *history.Op) bool { return op.Value.(*history.Status).Pools[0].InUse == 3 })
		op.Value.(*history.Status).Pools[0].InUse = 2
	}, "C1 C2", ""},
	{"a denial while seats are free", nil, func(tp *recordedRun) {
		for _, typ := range []history.Type{history.Invoke, history.OK} { // the run is over, so no seats are in use
			v := history.Checkout{Items: []history.Item{{Feature: "cad", Count: 1}}}
			if typ == history.OK {
				v.Result = "no_seats"
			}
			tp.append(history.Op{Process: 900, Type: typ, F: history.FCheckout, Session: "late", Value: &v})
		}
	}, "C2", ""},

	{"a client believes that it holds a seat for too long", nil, func(tp *recordedRun) {
		// A client's release is dropped from the history, so another client gets the seat before the first client's lease
		// expires.
		until := map[uint64]*history.Believe{}
		lost := tp.completion(history.FLost, 10*sec, func(op *history.Op) bool {
			for i := range tp.ops[:op.Index] {
				if b, ok := tp.ops[i].Value.(*history.Believe); ok {
					until[b.Lease.ID] = b
				}
			}
			own := until[op.Value.(*history.Lost).ID]
			return op.Value.(*history.Lost).Cause == history.CauseReleased && slices.ContainsFunc(tp.ops[op.Index:], func(o history.Op) bool {
				b, ok := o.Value.(*history.Believe)
				return ok && b.At < own.Until && b.Lease.Feature == own.Lease.Feature && b.Lease.User != own.Lease.User && slices.Equal(b.Lease.Seats, own.Lease.Seats)
			})
		})
		lost.Value = &history.Lost{ID: 1, At: lost.Time}
	}, "C3", ""},
	{"a client believes that it holds a seat beyond the licensed count", nil, func(tp *recordedRun) {
		id := tp.completion(history.FBelieve, 10*sec, anyOp).Value.(*history.Believe).Lease.ID
		for i := range tp.ops { // change every record that confirms the lease
			if b, ok := tp.ops[i].Value.(*history.Believe); ok && b.Lease.ID == id {
				b.Lease.Seats = []int{4}
			}
		}
	}, "C3", ""},
	{"a client measures its deadline from the response and extends it", []string{"late deadline"}, nil, "C3 C5", ""},

	{"a guarded resource accepts an old token", nil, func(tp *recordedRun) {
		for _, token := range []uint64{1000, 999} {
			w := history.Write{Resource: "plotter", Token: token}
			tp.append(history.Op{Process: 900, Type: history.Invoke, F: history.FWrite, Value: &w})
			done := w
			done.Result, done.Order = history.Accepted, 1000+1000-token
			tp.append(history.Op{Process: 900, Type: history.OK, F: history.FWrite, Value: &done})
		}
	}, "C4", ""},
	{"a resource rejects the current token", nil, func(tp *recordedRun) {
		op := tp.completion(history.FWrite, 5*sec, func(op *history.Op) bool { return op.Value.(*history.Write).Result == history.Accepted })
		op.Value.(*history.Write).Result = history.Rejected
	}, "C4", ""},
	// Wrong fencing tokens may also fail the linearizability check (C2), which uses the tokens to order the grants of a seat
	// unless the seat was released in between.
	{"fencing tokens come from a local counter", []string{"token"}, nil, "C1 C4", "C2"},

	{"a seat that a client holds is not counted as in use", nil, func(tp *recordedRun) {
		at := tp.ops[len(tp.ops)-1].Time - 2*sec
		tp.append(history.Op{Process: history.Observer, Type: history.Info, F: history.FBelieve, Client: "x", Session: "x",
			Value: &history.Believe{Lease: history.Lease{ID: 5000, Feature: "cad", Version: "2.0", Seats: []int{1}}, At: at, Until: at + 10*sec}})
	}, "C5", ""},
	{"a seat stays in use after all sessions have closed", nil, func(tp *recordedRun) {
		for i := range tp.ops {
			if v, ok := tp.ops[i].Value.(*history.Status); ok && v.Result == history.Done && tp.ops[i].Time > 96*sec {
				v.Pools[1].InUse = 1
			}
		}
	}, "C1 C2 C5", ""},

	{"a retry has a second effect", []string{"dedupe"}, nil, "C1 C2 C6", ""},
	{"a retry has a new identity", []string{"new request"}, nil, "C6", ""},
	{"two responses to one request have different leases", nil, func(tp *recordedRun) {
		a := tp.completion(history.FCheckout, 5*sec, func(op *history.Op) bool {
			// Choose a lease that ended with a normal check-in. Other endings could make a second lease for the same request
			// legal.
			return isGrant(op) && tp.reason(op.Value.(*history.Checkout).Leases[0].ID) == "normal"
		})
		b := tp.completion(history.FCheckout, a.Time+1, func(op *history.Op) bool { return op.Client == a.Client && isGrant(op) })
		tp.invocation(b).Request = a.Request
	}, "C6", ""},

	{"one node has a different state hash", nil, func(tp *recordedRun) { tp.audits[1].Entries[200].Hash = "ffff" }, "C7", ""},
	{"one node reported a state hash that differs from its log", nil, func(tp *recordedRun) { tp.audits[1].Entries[200].Told = "ffff" }, "C7", ""},
	{"a status response has a different state hash", nil, func(tp *recordedRun) {
		tp.completion(history.FStatus, 20*sec, anyOp).Value.(*history.Status).Nodes[0].Hash = "eeee"
	}, "C7", ""},
	{"one node applied a command differently", nil, func(tp *recordedRun) {
		tp.audits[2].Entries[150].Commands = nil
		tp.audits[2].Entries[150].NowNS += 5
	}, "C7", ""},

	{"two nodes lost the tail of their logs", nil, func(tp *recordedRun) {
		for _, a := range tp.audits[1:] {
			a.Entries = a.Entries[:len(a.Entries)-60]
		}
	}, "C8", ""},
	{"a response has the wrong Raft term", nil, func(tp *recordedRun) {
		tp.completion(history.FRenew, 60*sec, anyOp).Term = 9
	}, "C8", ""},

	{"an outage of twelve seconds", []string{"outage"}, nil, "C9", ""},
	{"an outage exceeds the limit for its fault", nil, func(tp *recordedRun) { tp.test.Limits.GapsNS = map[string]int64{"kill": sec} }, "C9", ""},

	{"leases are reclaimed early", []string{"early"}, nil, "C1 C2 C10", ""},
	{"a client is told too early that its lease expired", nil, func(tp *recordedRun) {
		op := tp.completion(history.FRenew, 5*sec, func(op *history.Op) bool { return len(op.Value.(*history.Renew).Leases) > 0 })
		id := op.Value.(*history.Renew).Leases[0].ID
		next := tp.completion(history.FRenew, op.Time+1, anyOp)
		v := next.Value.(*history.Renew)
		v.Lost = append(v.Lost, history.Ended{ID: id, Reason: missed})
	}, "C10", ""},

	// The linearizability check (C2) may also fail, if a client asks for a seat whose lease should already have expired.
	{"time runs backwards with a new leader", []string{"backwards"}, nil, "C1 C11", "C2"},
	{"cluster time runs fast", []string{"fast"}, nil, "C2 C10 C11", ""},
	{"cluster time stands still", []string{"stuck"}, nil, "C5 C11", ""},
	{"a status shows an earlier time", nil, func(tp *recordedRun) {
		tp.completion(history.FStatus, 30*sec, anyOp).Value.(*history.Status).ClusterTimeMS -= 2000
	}, "C11", ""},

	{"a status response is stale", nil, func(tp *recordedRun) {
		older := func(op *history.Op) *history.Op { // finds an earlier status response with the same pool counts as op
			for i := range tp.ops[:op.Index] {
				o := &tp.ops[i]
				if v, ok := o.Value.(*history.Status); ok && o.Type == history.OK && o.Time > op.Time-4*sec && o.Time < op.Time-2*sec &&
					slices.Equal(v.Pools, op.Value.(*history.Status).Pools) {
					return o
				}
			}
			return nil
		}
		op := tp.completion(history.FStatus, 30*sec, func(op *history.Op) bool { return older(op) != nil })
		op.RaftIndex, op.Value.(*history.Status).ClusterTimeMS = older(op).RaftIndex, 0
	}, "C12", ""},
	{"a verification response is stale", nil, func(tp *recordedRun) {
		// older finds an operation that completed before op began, at a time when the lease that op verifies already existed.
		older := func(op *history.Op) *history.Op {
			v := op.Value.(*history.Verify)
			for i := range tp.ops[:op.Index] {
				if o := &tp.ops[i]; v.Valid && o.Type == history.OK && o.RaftIndex > v.Token && o.RaftIndex < op.RaftIndex && o.Time > op.Time-sec/2 && o.Time < tp.invocation(op).Time {
					return o
				}
			}
			return nil
		}
		op := tp.completion(history.FVerify, 30*sec, func(op *history.Op) bool { return older(op) != nil })
		op.RaftIndex = older(op).RaftIndex
	}, "C12", ""},

	{"one seat too many is granted", []string{"capacity"}, nil, "C0 C1 C2 C3", ""},
	{"a requeue is final", []string{"final requeue"}, nil, "C1", ""},
	{"a check-in does not release its seats", []string{"forget"}, nil, "C1 C2", ""},
	{"the leases of a crashed client are never reclaimed", []string{"leak"}, nil, "C0 C1 C5 C10", ""},
}

// mutationSeeds is the number of runs on which each deliberate corruption is tried. The checks must detect the corruption in
// every run. A single run could succeed by luck, whereas three show that detection does not depend on what the clients happen to
// do.
const mutationSeeds = 3

func TestEveryInjectedBugOrCorruptedHistoryFailsTheExpectedChecks(t *testing.T) {
	seeds := uint64(mutationSeeds)
	if testing.Short() { // make test-e2e runs all seeds
		seeds = 1
	}
	for _, mu := range mutations {
		t.Run(mu.name, func(t *testing.T) {
			t.Parallel()
			for seed := range seeds {
				var tp recordedRun
				tp.test, tp.ops, tp.audits = newMini(seed, mu.bugs...).run()
				if mu.mutate != nil {
					mu.mutate(&tp)
				}
				r, err := NewRun(tp.test, tp.ops, tp.audits)
				if err != nil {
					t.Fatal(err)
				}
				rep := Judge(r, Options{Dir: t.TempDir()})
				must := strings.Fields(mu.red)
				got := slices.DeleteFunc(failedChecks(rep), func(name string) bool {
					return !slices.Contains(must, name) && slices.Contains(strings.Fields(mu.may), name)
				})
				if !slices.Equal(got, must) {
					logVerdicts(t, rep)
					t.Errorf("seed %d: not valid: %v; want %v", seed, got, must)
				}
				if rep.Exit() != ExitInvalid {
					t.Errorf("seed %d: exit %d", seed, rep.Exit())
				}
			}
		})
	}
}

// Each bug in the toy service must also be detected with other seeds, so that detection does not depend on one lucky run.
func TestBugsInjectedIntoTheToyServiceAreDetectedWithSeveralSeeds(t *testing.T) {
	for _, c := range []struct {
		bug, name string
	}{
		{"capacity", "C3"}, {"token", "C4"}, {"early", "C10"}, {"leak", "C5"}, {"backwards", "C11"},
		{"fast", "C11"}, {"stuck", "C11"}, {"forget", "C1"}, {"outage", "C9"},
		{"dedupe", "C6"}, {"new request", "C6"},
	} {
		t.Run(c.bug, func(t *testing.T) {
			t.Parallel()
			seeds := uint64(4)
			if testing.Short() { // make test-e2e runs all seeds
				seeds = 1
			}
			for seed := range seeds {
				if _, rep := validate(t, newMini(100+seed, c.bug), c.name); rep.Of(c.name).Result != Invalid {
					t.Errorf("seed %d: %s is %s", 100+seed, c.name, rep.Of(c.name).Result)
				}
			}
		})
	}
}
