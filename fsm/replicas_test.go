package fsm_test

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// replica is a state machine at the latest log version, to which a test applies its own log.
type replica struct {
	t *testing.T
	*fsm.FSM
	index uint64
}

func newReplica(t *testing.T, cluster string) *replica {
	t.Helper()
	r := &replica{t: t, FSM: fsm.New(fsm.Options{}), index: 1}
	data, err := fsm.EncodeLead(fsm.Lead{Node: "n", ClusterID: cluster}, startDate)
	if err != nil {
		t.Fatal(err)
	}
	r.Apply(&raft.Log{Index: 1, Term: 1, Data: data})
	r.must(fsm.RaiseVersion{Version: fsm.LatestVersion})
	return r
}

// next returns the next log entry, which contains the given commands.
func (r *replica) next(cmds ...lease.Command) *raft.Log {
	r.t.Helper()
	st := r.Status()
	data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now+1, startDate, cmds)
	if err != nil {
		r.t.Fatal(err)
	}
	r.index++
	return &raft.Log{Index: r.index, Term: 1, Data: data}
}

func (r *replica) must(cmds ...lease.Command) {
	r.t.Helper()
	for i, reply := range r.Apply(r.next(cmds...)).(fsm.Outcome).Replies {
		if reply.Refusal != nil {
			r.t.Fatalf("%T: %v", cmds[i], reply.Refusal)
		}
	}
}

// reloaded returns a new state machine that was restored from this replica's snapshot.
func (r *replica) reloaded() *fsm.FSM {
	r.t.Helper()
	f := fsm.New(fsm.Options{})
	if err := f.Restore(io.NopCloser(bytes.NewReader(snapshotBytes(r.t, r.FSM)))); err != nil {
		r.t.Fatalf("failed to restore the replica's own snapshot: %v", err)
	}
	return f
}

func entitlementOf(serial, name string, count int, parts ...lease.Component) lease.Entitlement {
	return lease.Entitlement{Serial: serial, Feature: name, Version: "1", Count: count, Profile: lease.DefaultProfile,
		Package: lease.Package{Suite: len(parts) > 0, Components: parts}}
}

func installCommand(id string, list ...lease.Entitlement) lease.Command {
	return lease.InstallLicense{Replace: true, License: lease.License{ID: id, Vendor: "v", Tenant: "default", Entitlements: list}}
}

func policyCommand(list ...lease.Rule) lease.Command {
	return lease.ApplyPolicy{Expected: lease.AnyVersion, Policy: lease.Policy{Rules: list}}
}

// Two pools with the same name can be stored in a different order than they were installed in. A replica that was restored from a
// snapshot must still give a checkout the same result as a replica that applied the whole log.
func TestRestoredReplicaKeepsTheOrderOfPoolsWithTheSameName(t *testing.T) {
	reserved := policyCommand(lease.Rule{Kind: lease.RuleReserve, Feature: "a", Who: lease.Subject{Type: lease.SubjectUser, Name: "ann"}, Seats: 1})
	above := func(e lease.Entitlement) lease.Entitlement { e.Overdraft = 1; return e }
	ask := func(feature string, n int) lease.Command {
		return lease.Checkout{Session: session(1, 1), Principal: lease.Principal{User: "bob", Host: "h"}, Items: []lease.Item{{Feature: feature, Count: n}}}
	}
	for name, program := range map[string][]lease.Command{
		"seats that are reserved for somebody else": {
			installCommand("A", entitlementOf("1", "x", 1)), installCommand("B", entitlementOf("2", "a", 3, lease.Component{Feature: "b", Count: 1})),
			lease.RemoveLicense{Tenant: "default", ID: "A"}, installCommand("C", entitlementOf("3", "a", 2)), reserved, ask("a", 2),
		},
		"seats above the licensed count": {
			installCommand("A", entitlementOf("1", "x", 1)), installCommand("B", above(entitlementOf("2", "a", 1, lease.Component{Feature: "b", Count: 1}))),
			lease.RemoveLicense{Tenant: "default", ID: "A"}, installCommand("C", above(entitlementOf("3", "a", 1))),
			policyCommand(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "a", Seats: 1}), ask("a", 2),
		},
		"components of a suite": {
			installCommand("A", entitlementOf("1", "x", 1)), installCommand("B", entitlementOf("2", "a", 1)),
			lease.RemoveLicense{Tenant: "default", ID: "A"}, installCommand("C", entitlementOf("3", "a", 1, lease.Component{Feature: "b", Count: 2})), reserved, ask("b", 2),
		},
	} {
		t.Run(name, func(t *testing.T) {
			whole := newReplica(t, "c")
			last := len(program) - 1
			for _, c := range program[:last] {
				whole.must(c)
			}
			restored, l := whole.reloaded(), whole.next(program[last])
			one, two := whole.Apply(l).(fsm.Outcome), restored.Apply(l).(fsm.Outcome)
			if one.StateHash != two.StateHash {
				t.Errorf("after applying the whole log: %+v\nafter restoring a snapshot: %+v", one.Replies[0], two.Replies[0])
			}
		})
	}
}

// A cluster that restores another cluster's backup has the access tokens of both. Its snapshot must load even if the total
// exceeds MaxTokens.
func TestSnapshotLoadsAfterARestoreExceedsTheAccessTokenLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("makes thousands of tokens; make test-e2e runs it")
	}
	const each = access.MaxTokens/2 + 200
	fill := func(r *replica, from int) {
		for i := range each {
			x := access.Token{ID: fmt.Sprintf("%016x", from+i), Digest: access.Digest{1, byte(i), byte(i >> 8)}, Role: access.Client}
			if i == 0 {
				x.Role = access.Admin
			}
			r.must(fsm.CreateToken{Token: x, First: i == 0})
		}
	}
	lost, next := newReplica(t, "lost"), newReplica(t, "next")
	fill(lost, 0)
	fill(next, 100_000)
	data, b := backupOf(t, lost.FSM)
	for at := 0; at < len(data); at += fsm.MaxPart {
		next.must(fsm.RestorePart{Sum: b.Sum, Offset: uint64(at), Data: data[at:min(len(data), at+fsm.MaxPart)]})
	}
	next.must(fsm.Restore{Sum: b.Sum, Size: uint64(len(data)), ClusterID: "lost"})
	table, _ := next.reloaded().Access()
	if n := len(table.List()); n != 2*each {
		t.Errorf("%d tokens were loaded, not %d", n, 2*each)
	}
}

// A pool has at most MaxSeats licensed seats, but an overdraft can add more. A snapshot with that many seats in use must load.
func TestOverdraftSeatsAboveMaxSeatsCanBeReloaded(t *testing.T) {
	if testing.Short() {
		t.Skip("needs about 400 MB of memory")
	}
	r := newReplica(t, "c")
	l := lease.License{ID: "L", Vendor: "v", Tenant: "default"}
	for i := range lease.MaxSeats / lease.MaxCount {
		e := entitlementOf(fmt.Sprint(i), "a", lease.MaxCount)
		e.Overdraft = lease.MaxCount
		l.Entitlements = append(l.Entitlements, e)
	}
	r.must(lease.InstallLicense{License: l}, policyCommand(lease.Rule{Kind: lease.RuleMaxOverdraft, Feature: "a", Seats: lease.MaxCount}))
	for i := range lease.MaxSeats/lease.MaxCount + 1 {
		r.must(lease.Checkout{Session: session(i+1, 0), Principal: lease.Principal{User: "u"}, Items: []lease.Item{{Feature: "a", Count: lease.MaxCount}}})
	}
	if sessions, leases := counts(r.reloaded()); sessions != leases || leases != lease.MaxSeats/lease.MaxCount+1 {
		t.Errorf("%d sessions and %d leases were loaded", sessions, leases)
	}
}

// One command serves only a limited number of waiters, and a snapshot can be taken before the next command serves the rest.
func TestASnapshotKeepsAPartlyServedQueue(t *testing.T) {
	r := newReplica(t, "c")
	features := []string{"a", "b", "c"}
	install := func(seats int) {
		var list []lease.Entitlement
		for _, name := range features {
			list = append(list, entitlementOf(name, name, seats))
		}
		r.must(installCommand("A", list...))
	}
	install(1)
	requests := len(features) * lease.MaxQueue
	for n := range requests {
		r.Apply(r.next(lease.Checkout{Tenant: "default", Session: session(n, 1), Principal: lease.Principal{User: fmt.Sprint("u", n)},
			Items: []lease.Item{{Feature: features[n%len(features)], Count: 1}}, Wait: time.Hour}))
	}
	install(lease.MaxQueue)
	restored := r.reloaded()
	if _, leases := counts(restored); leases == requests {
		t.Fatal("one command served the whole queue")
	}
	tick := r.next(lease.Tick{})
	r.Apply(tick)
	restored.Apply(tick)
	if _, leases := counts(restored); leases != requests || !bytes.Equal(snapshotBytes(t, restored), snapshotBytes(t, r.FSM)) {
		t.Errorf("the restored replica has %d of %d leases, or differs from the original", leases, requests)
	}
}
