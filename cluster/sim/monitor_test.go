package sim

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/fsmtest"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// monitoredLog is a state machine without a cluster. The simulator's invariant monitor checks every log entry that the state
// machine applies.
type monitoredLog struct {
	t     *testing.T
	w     *world
	fsm   *fsm.FSM
	steps []step
	index uint64
	seqs  map[lease.SessionID]uint64
}

func (j *monitoredLog) next(id lease.SessionID) uint64 {
	j.seqs[id]++
	return j.seqs[id]
}

func newMonitoredLog(t *testing.T) *monitoredLog {
	j := &monitoredLog{t: t, w: newWorld(Config{Seed: 1, Ruled: true}), seqs: map[lease.SessionID]uint64{}}
	j.fsm = fsm.New(fsm.Options{
		Step: func(_ *raft.Log, pb *logv1.Command, r lease.Reply, ld *lease.Ledger, events []lease.Event) {
			j.steps = append(j.steps, newStep(pb, r, ld, events))
		},
		Observe: func(l *raft.Log, e *logv1.Entry, o fsm.Outcome, _ *lease.Ledger, _ []lease.Event) {
			j.w.monitor.entry("n1", l, e, o, j.steps)
			j.steps = nil
		},
	})
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n1", ClusterID: "c"}, 1)
	j.apply(data, err)
	j.entry(fsm.RaiseVersion{Version: fsm.LatestVersion}, lease.InstallLicense{License: j.w.license(2)}, lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
	return j
}

func (j *monitoredLog) apply(data []byte, err error) fsm.Outcome {
	j.t.Helper()
	if err != nil {
		j.t.Fatal(err)
	}
	j.index++
	return j.fsm.Apply(&raft.Log{Index: j.index, Term: 1, Type: raft.LogCommand, Data: data}).(fsm.Outcome)
}

// entry applies the commands as a single log entry.
func (j *monitoredLog) entry(cmds ...lease.Command) {
	j.t.Helper()
	for i := range cmds {
		switch c := cmds[i].(type) { // assign the session's next sequence number
		case lease.Checkout:
			c.Session.Seq = j.next(c.Session.ID)
			cmds[i] = c
		case lease.CheckIn:
			c.Session.Seq = j.next(c.Session.ID)
			cmds[i] = c
		case lease.Borrow:
			c.Session.Seq = j.next(c.Session.ID)
			cmds[i] = c
		}
	}
	data, err := fsmtest.Batch(1, lease.Time(j.w.real()), 1, cmds)
	for i, r := range j.apply(data, err).Replies {
		if r.Refusal != nil && r.Refusal.Reason != lease.InQueue {
			j.t.Fatalf("%T: %v", cmds[i], r.Refusal)
		}
	}
}

// pass advances time one second at a time and applies the expirations that are due, as a leader does.
func (j *monitoredLog) pass(seconds int) {
	j.t.Helper()
	for range seconds {
		time.Sleep(time.Second)
		j.entry(lease.Tick{})
		if due := j.fsm.Due(100); len(due) > 0 {
			j.entry(due...)
		}
	}
}

func checkoutFor(n byte, wait time.Duration, features ...string) lease.Checkout {
	c := lease.Checkout{Session: lease.SessionRef{ID: lease.SessionID{n}, Incarnation: 1}, Principal: lease.Principal{User: "u" + string('a'+rune(n)), Host: "h"}, Wait: wait}
	for _, f := range features {
		c.Items = append(c.Items, lease.Item{Feature: f, Count: 1})
	}
	return c
}

func checkInFor(n byte) lease.CheckIn {
	return lease.CheckIn{Session: lease.SessionRef{ID: lease.SessionID{n}, Incarnation: 1}}
}

func policyOfRules(rules ...lease.Rule) lease.ApplyPolicy {
	p := plainPolicy()
	p.Rules = rules
	return lease.ApplyPolicy{Policy: p, Expected: lease.AnyVersion}
}

// A log entry can hold several commands, and the invariant monitor must check the state after each one. Each case here is valid,
// but would look like a violation if the monitor saw only the state after the last command.
func TestInvariantsAreCheckedAfterEachCommandOfALogEntry(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(j *monitoredLog)
	}{
		{"an offer is granted by a policy that the entry replaces", func(j *monitoredLog) {
			j.entry(checkoutFor(1, 0, "mesh"))
			j.entry(checkoutFor(2, time.Minute, "mesh"))
			j.pass(1)
			short := lease.Rule{Kind: lease.RuleProfile, Feature: "mesh", Time: 5 * time.Second, Grace: time.Second}
			j.entry(policyOfRules(short), checkInFor(1), policyOfRules())
			j.pass(8) // the queued client never collects the seat that is being held for it
		}},
		{"a job's seats are requeued, and it gets them back", func(j *monitoredLog) {
			job := checkoutFor(1, time.Minute, "cad")
			job.Booking = "job"
			j.entry(lease.MakeBooking{ID: "job", Items: []lease.Item{{Feature: "cad", Count: 2}}, For: time.Hour}, job)
			var held []lease.Lease
			j.fsm.Read(func(ld *lease.Ledger) { held = leasesOfJob(ld, "job") })
			j.entry(lease.Kill{Refs: j.w.exempt(held...), Requeue: true, Booking: "job"}, checkoutFor(2, 0, "cad"), checkoutFor(3, 0, "cad"), job, checkInFor(2))
		}},
		{"an offer is borrowed in the entry that makes it", func(j *monitoredLog) {
			j.entry(checkoutFor(1, 0, "field"), checkoutFor(3, 0, "field"), checkoutFor(4, 0, "field"))
			j.entry(checkoutFor(2, time.Minute, "field"))
			j.pass(1)
			x := checkoutFor(2, 0, "field")
			j.entry(checkInFor(1), lease.Borrow{Session: x.Session, Principal: x.Principal, Item: x.Items[0], For: 2 * time.Second})
			j.pass(12)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newMonitoredLog(t)
				c.do(j)
				for _, v := range j.w.report.Violations {
					t.Error(v)
				}
			})
		})
	}
}

// No correct state machine lets a checkout jump the queue, so the test itself builds the states before and after such a grant and
// passes them to the invariant monitor.
func TestQueueJumpingIsAViolationUnlessTheSkippedClientWaitsForBorrowedSeats(t *testing.T) {
	for state, overtakes := range map[lease.State]bool{lease.Active: true, lease.Borrowed: false} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(Config{Seed: 1, Ruled: true})
			waiter := lease.QueueEntry{Ticket: 1, Session: lease.SessionID{2}, Items: []lease.Item{{Feature: "field", Count: 2}}, Remaining: time.Minute}
			held := lease.Lease{Ref: lease.Ref{ID: 1}, Session: lease.SessionID{1}, Feature: "field", Count: 1, State: state, Deadline: lease.Time(time.Hour)}
			after := view{
				pools:  []lease.PoolStatus{{Feature: "field", Total: 2, InUse: 2}},
				places: []lease.QueueEntry{waiter},
				leases: []lease.Lease{held},
			}
			grant := lease.Event{Kind: lease.Granted, Lease: lease.Ref{ID: 2}, Session: lease.SessionID{3}, Feature: "field", Count: 1}
			w.monitor.previous = view{places: after.places}
			w.monitor.checkQueueOrder(&raft.Log{}, &step{view: after, events: []lease.Event{grant}})
			if reported := len(w.report.Violations) > 0; reported != overtakes {
				t.Errorf("with a seat that is %v, the violations are %v", state, w.report.Violations)
			}
		})
	}
}

// A lease or queue entry that is never expired is a violation, no matter which leader should have expired it.
func TestInvariantMonitorReportsLeasesAndQueueEntriesThatFailToExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newMonitoredLog(t)
		j.entry(checkoutFor(1, 0, "mesh"))
		j.entry(checkoutFor(2, 5*time.Second, "mesh"))
		for range 30 { // simulate a leader that ticks but never expires anything
			time.Sleep(time.Second)
			j.entry(lease.Tick{})
		}
		for _, want := range []string{"lease", "queue entry"} {
			if !slices.ContainsFunc(j.w.report.Violations, func(v string) bool { return strings.HasPrefix(v, "L7") && strings.Contains(v, want) }) {
				t.Errorf("no %s was reported as overdue: %v", want, j.w.report.Violations)
			}
		}
	})
}

// wantViolation checks that the monitor has reported the invariant, or nothing if code is empty.
func (j *monitoredLog) wantViolation(code string) {
	j.t.Helper()
	got := j.w.report.Violations
	found := slices.ContainsFunc(got, func(v string) bool { return strings.HasPrefix(v, code) })
	if found != (code != "") {
		j.t.Errorf("want %q, got the violations %q", code, got)
	}
}

// hold checks out the basic edition for a new client, which keeps believing in that response.
func (j *monitoredLog) hold(n byte) {
	checkout := checkoutFor(n, 0)
	checkout.Items = []lease.Item{editionItem("basic")}
	j.entry(checkout)

	c := newClient(j.w, int(n))
	c.session = newSession(checkout.Session.ID, lease.SecretDigest{})
	j.w.clients = append(j.w.clients, c)
	for _, x := range j.w.monitor.live {
		if x.Session == c.session.id {
			c.confirm(c.session, x, c.now())
		}
	}
}

func TestSameSeatNumberIsAViolationUnlessALicenseChangeHasMovedALease(t *testing.T) {
	moveAndRestoreTheVersion := func(j *monitoredLog) {
		j.entry(lease.InstallLicense{License: j.w.license(3), Replace: true})
		j.entry(lease.InstallLicense{License: j.w.license(2), Replace: true})
	}
	for name, c := range map[string]struct {
		between func(j *monitoredLog)
		want    string
	}{
		"the first lease has moved": {moveAndRestoreTheVersion, ""},
		"the first lease has ended": {func(j *monitoredLog) { j.entry(checkInFor(1)) }, "L2"},
		"the first lease has another number without a license change": {func(j *monitoredLog) {
			// A correct ledger renumbers nothing, so the test changes the number that the client has heard.
			for _, h := range j.w.clients[0].session.held {
				h.Seats = []int{2}
			}
		}, "L2"},
		"the first lease has moved and ended": {func(j *monitoredLog) {
			moveAndRestoreTheVersion(j)
			j.entry(checkInFor(1))
		}, "L2"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newMonitoredLog(t)
				j.w.clients = nil
				j.hold(1)
				c.between(j)
				j.hold(2)

				var heard []lease.Lease
				for _, holder := range j.w.clients {
					heard = append(heard, holder.session.held[holder.session.refs()[0].ID].Lease)
				}
				if poolOf(heard[0]) != poolOf(heard[1]) || !overlap(heard[0].Seats, heard[1].Seats) {
					t.Fatalf("the clients have heard of different seats: %+v", heard)
				}
				j.wantViolation(c.want)
			})
		})
	}
}

// backUp takes a backup, and returns the function that restores it.
func (j *monitoredLog) backUp() (restore func()) {
	var file bytes.Buffer
	if _, err := j.fsm.Backup("n1", "test", time.Now()).WriteTo(&file); err != nil {
		j.t.Fatal(err)
	}
	backup, err := fsm.ReadBackup(bytes.NewReader(file.Bytes()))
	if err != nil {
		j.t.Fatal(err)
	}
	return func() {
		j.entry(fsm.RestorePart{Sum: backup.Sum, Data: file.Bytes()})
		j.entry(fsm.Restore{Sum: backup.Sum, Size: uint64(file.Len()), ClusterID: "c", BackupIndex: backup.Header.Index})
	}
}

// A correct ledger never repeats a request that it still has, so the test shows the second effect to the monitor itself.
func TestSecondEffectIsAViolationUnlessARestoreHasUndoneTheFirst(t *testing.T) {
	for name, c := range map[string]struct {
		session byte
		want    string
	}{
		"a request before the backup": {1, "I1"},
		"a request after the backup":  {2, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newMonitoredLog(t)
				j.entry(checkoutFor(1, 0, "cad"))
				restore := j.backUp()
				j.entry(checkoutFor(2, 0, "cad"))
				j.entry(checkInFor(2))
				restore()
				j.wantViolation("")

				id := lease.SessionID{c.session}
				j.w.monitor.numbered(&raft.Log{Index: j.index + 1}, &logv1.SessionRef{Id: id[:], Incarnation: 1, Seq: 1})
				j.wantViolation(c.want)
			})
		})
	}
}
