package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/fsm"
	hv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/history/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// cadCluster is a testCluster with helpers for clients of the feature "cad".
type cadCluster struct {
	*testCluster
	t *testing.T
}

const cadSeats = 3

func newCADCluster(t *testing.T, size int) *cadCluster {
	o := &cadCluster{newTestCluster(t, size, 0), t}
	leaderOf(t, o.nodes...)
	return o
}

func (o *cadCluster) installLicense() {
	o.must(lease.InstallLicense{License: lease.License{ID: "l", Vendor: "v", Tenant: lease.DefaultTenant,
		Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Count: cadSeats, Serial: "1", Profile: lease.Profiles["ci"]}}}})
}

func (o *cadCluster) leader() (leader *Node) {
	o.t.Helper()
	eventually(o.t, "a node is the leader", func() bool {
		at := slices.IndexFunc(o.nodes, (*Node).Leading)
		if at >= 0 {
			leader = o.nodes[at]
		}
		return at >= 0
	})
	return leader
}

func (o *cadCluster) do(cmd lease.Command) Applied {
	o.t.Helper()
	a, err := o.leader().Propose(o.t.Context(), cmd)
	if err != nil {
		o.t.Fatalf("%T: %v", cmd, err)
	}
	return a
}

func (o *cadCluster) must(cmd lease.Command) Applied {
	o.t.Helper()
	a := o.do(cmd)
	if a.Reply.Refusal != nil {
		o.t.Fatalf("%T: %v", cmd, a.Reply.Refusal)
	}
	return a
}

func (o *cadCluster) refusalReason(cmd lease.Command) lease.Reason {
	o.t.Helper()
	if r := o.do(cmd).Reply.Refusal; r != nil {
		return r.Reason
	}
	return ""
}

func sessionOf(n int) lease.SessionRef {
	return lease.SessionRef{ID: lease.SessionID{byte(n)}, Incarnation: 1, Seq: 1}
}

func cadCheckout(n int) lease.Checkout {
	return lease.Checkout{Tenant: lease.DefaultTenant, Session: sessionOf(n), Principal: lease.Principal{User: fmt.Sprint("u", n), Host: "h"},
		Items: []lease.Item{{Feature: "cad", Version: "1", Count: 1}}}
}

func (o *cadCluster) backup() []byte {
	o.t.Helper()
	b, err := o.leader().Backup(o.t.Context())
	if err != nil {
		o.t.Fatal(err)
	}
	var file bytes.Buffer
	if _, err := b.WriteTo(&file); err != nil {
		o.t.Fatal(err)
	}
	return file.Bytes()
}

// waitForSameState waits until all nodes have the same state.
func (o *cadCluster) waitForSameState() {
	o.t.Helper()
	eventually(o.t, "all nodes have the same state", func() bool {
		first := o.nodes[0].FSM().Status()
		return !slices.ContainsFunc(o.nodes, func(n *Node) bool { return n.FSM().Status() != first })
	})
	var first bytes.Buffer
	for i, n := range o.nodes {
		var state bytes.Buffer
		if _, err := n.FSM().WriteTo(&state); err != nil {
			o.t.Fatal(err)
		}
		if i == 0 {
			first = state
		} else if !bytes.Equal(first.Bytes(), state.Bytes()) {
			o.t.Errorf("the state of %s differs from that of %s", n.Name(), o.nodes[0].Name())
		}
	}
}

func TestRestoreRevertsLeasesButNotTheClockOrFencingTokens(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newCADCluster(t, 3)
		o.installLicense()
		ann := o.must(cadCheckout(1)).Reply.Leases[0]
		o.must(cadCheckout(4))
		file := o.backup()
		o.must(lease.CheckIn{Session: lease.SessionRef{ID: sessionOf(4).ID, Incarnation: 1, Seq: 2}})
		bob := o.must(cadCheckout(2)).Reply.Leases[0]
		time.Sleep(8 * time.Second)
		before := o.must(lease.Tick{})

		r, err := o.leader().Restore(t.Context(), bytes.NewReader(file), RestoreOptions{By: "test"})
		if err != nil {
			t.Fatal(err)
		}
		if want := lease.Profiles["ci"].Lifespan + lease.Profiles["ci"].Grace; r.Fence != want {
			t.Errorf("the fence is %v, want %v", r.Fence, want)
		}
		began := time.Now()
		a := o.must(lease.Renew{Session: sessionOf(1)})
		if a.Now < before.Now || a.Index <= before.Index {
			t.Errorf("time %v after %v, index %d after %d", a.Now, before.Now, a.Index, before.Index)
		}
		if len(a.Reply.Leases) != 1 || a.Reply.Leases[0].Token != ann.Token {
			t.Errorf("the backup's lease is %v, was %v", a.Reply.Leases, ann)
		}
		if reason := o.refusalReason(lease.Renew{Session: sessionOf(2)}); reason != lease.SessionUnknown {
			t.Errorf("a session that the backup does not know: %q", reason)
		}
		usage, ended := endedLeases(t, o.leader()), map[lease.ID]int{}
		for _, u := range usage {
			ended[lease.ID(u.Id)]++
		}
		if len(usage) != 2 || ended[bob.ID] != 1 || ended[ann.ID] != 0 {
			t.Errorf("want one usage record for the released lease and one for the revoked lease: %+v", usage)
		}
		// A lease that was released after the backup is not restored, because its seat has had a new holder since.
		if held := o.must(lease.Renew{Session: sessionOf(4)}).Reply.Leases; len(held) > 0 {
			t.Errorf("a released lease is held again: %v", held)
		}
		for time.Since(began) < r.Fence-3*time.Second {
			reply := o.do(cadCheckout(3)).Reply
			if reply.Refusal == nil || reply.Refusal.Reason != lease.Overloaded || reply.Refusal.Final || reply.Refusal.RetryAfter <= 0 {
				t.Fatalf("a checkout %v after a restore: %v", time.Since(began), reply.Refusal)
			}
			o.must(lease.Renew{Session: sessionOf(1)})
			time.Sleep(5 * time.Second)
		}
		time.Sleep(r.Fence/lease.MarginParts + 5*time.Second)
		checkout := cadCheckout(3)
		checkout.Session.Seq = 0
		carl := o.must(checkout).Reply.Leases[0]
		if carl.Token <= bob.Token || carl.ID == bob.ID || carl.ID == ann.ID {
			t.Errorf("lease %d with token %d after lease %d with token %d", carl.ID, carl.Token, bob.ID, bob.Token)
		}
		o.waitForSameState()
		o.stop(t)
	})
}

// A client that held a seat at the time of the backup has sent heartbeats since, and each heartbeat promised it a full TTL. The
// restore must not reset the lease to the earlier deadline in the backup.
func TestRestoreDoesNotShortenLeases(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newCADCluster(t, 3)
		o.installLicense()
		ann := o.must(cadCheckout(1)).Reply.Leases[0]
		file := o.backup()
		var promised lease.Time
		for range 10 {
			time.Sleep(6 * time.Second)
			promised = o.must(lease.Renew{Session: sessionOf(1)}).Reply.Leases[0].Deadline
		}
		if _, err := o.leader().Restore(t.Context(), bytes.NewReader(file), RestoreOptions{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(lease.Profiles["ci"].Lifespan - time.Second)
		held := o.must(lease.Renew{Session: sessionOf(1)}).Reply.Leases
		if len(held) != 1 || held[0].Token != ann.Token || held[0].Deadline < promised {
			t.Errorf("held after the restore: %v, promised until %v", held, promised)
		}
		o.stop(t)
	})
}

func TestBadBackupChangesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, other := newCADCluster(t, 1), newCADCluster(t, 1)
		o.installLicense()
		other.installLicense()
		o.must(cadCheckout(1))
		file := o.backup()
		flipped := bytes.Clone(file)
		flipped[len(flipped)/2] ^= 1
		for name, bad := range map[string][]byte{
			"empty": nil, "not a backup": []byte("#!/bin/sh\necho this is something else altogether\n"), "truncated header": file[:20],
			"truncated": file[:len(file)/2], "last byte missing": file[:len(file)-1], "extra byte": append(bytes.Clone(file), 0),
			"flipped bit": flipped, "from another cluster": other.backup(),
		} {
			before := o.must(lease.Tick{})
			_, err := o.leader().Restore(t.Context(), bytes.NewReader(bad), RestoreOptions{})
			if !errors.Is(err, ErrBadBackup) {
				t.Errorf("%s: %v", name, err)
			}
			if after := o.must(lease.Tick{}); after.Index > before.Index+4 {
				t.Errorf("%s: %d entries were written", name, after.Index-before.Index)
			}
		}
		if held := o.must(lease.Renew{Session: sessionOf(1)}).Reply.Leases; len(held) != 1 || o.nodes[0].FSM().Fence() != 0 {
			t.Errorf("holds %v, fence %v", held, o.nodes[0].FSM().Fence())
		}
		o.stop(t)
		other.stop(t)
	})
}

// zeros is an endless stream of zero bytes, which serves as an oversized backup.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func TestOversizedBackupIsRefusedAndErrorNamesTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newCADCluster(t, 1)
		_, err := o.leader().Restore(t.Context(), zeros{}, RestoreOptions{})
		if want := fmt.Sprintf("cannot restore the backup: it is larger than the limit of %d MiB", fsm.MaxBackup>>20); err == nil || err.Error() != want {
			t.Errorf("%v", err)
		}
		o.stop(t)
	})
}

// A new cluster restores an older cluster's backup. The new cluster's clock must continue from the later of the two clusters'
// times, and then advance at the rate of real time.
func TestTimeAndFencingTokensKeepRisingWhenANewClusterLoadsABackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		old := newCADCluster(t, 1)
		old.installLicense()
		time.Sleep(time.Hour)
		ann := old.must(cadCheckout(1)).Reply.Leases[0]
		file := old.backup()
		was := old.nodes[0].FSM().Status()
		lost := old.must(cadCheckout(3)).Reply.Leases[0] // granted after the backup, so the new cluster never learns of it
		old.stop(t)

		o := newCADCluster(t, 3)
		if _, err := o.leader().Restore(t.Context(), bytes.NewReader(file), RestoreOptions{}); !errors.Is(err, ErrBadBackup) {
			t.Fatalf("another cluster's backup: %v", err)
		}
		r, err := o.leader().Restore(t.Context(), bytes.NewReader(file), RestoreOptions{TakeClusterID: true})
		if err != nil {
			t.Fatal(err)
		}
		if want := lease.DefaultProfile.Lifespan + lease.DefaultProfile.Grace; r.Fence != want {
			t.Errorf("the fence is %v, want %v", r.Fence, want)
		}
		a := o.must(lease.Renew{Session: sessionOf(1)})
		if a.Now < was.Now || len(a.Reply.Leases) != 1 || a.Reply.Leases[0].ID != ann.ID {
			t.Errorf("at %v the session holds %v; the backup was taken at %v", a.Now, a.Reply.Leases, was.Now)
		}
		if id := o.leader().FSM().Status().ClusterID; id != was.ClusterID {
			t.Errorf("the cluster ID is %s, want %s", id, was.ClusterID)
		}
		time.Sleep(20 * time.Second)
		if passed := o.must(lease.Tick{}).Now.Sub(a.Now); passed < 15*time.Second || passed > 20*time.Second {
			t.Errorf("cluster time moved by %v in 20s after the restore", passed)
		}
		time.Sleep(5 * time.Minute)
		checkout := cadCheckout(2)
		if bob := o.must(checkout).Reply.Leases[0]; bob.Token <= max(ann.Token, lost.Token) || bob.ID <= lost.ID {
			t.Errorf("lease %d with token %d after lease %d with token %d", bob.ID, bob.Token, lost.ID, lost.Token)
		}
		o.must(cadCheckout(4))
		if carl := o.must(cadCheckout(5)).Reply.Leases[0]; carl.Token <= lost.Token {
			t.Errorf("token %d after %d", carl.Token, lost.Token)
		}
		o.waitForSameState()
		o.stop(t)
	})
}

// pausedReader blocks its first Read until the resume channel is closed. It closes the channel began when that Read starts.
type pausedReader struct {
	io.Reader
	began, resume chan struct{}
	once          bool
}

func (s *pausedReader) Read(p []byte) (int, error) {
	if !s.once {
		s.once = true
		close(s.began)
		<-s.resume
	}
	return s.Reader.Read(p)
}

func TestConcurrentRestoreIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newCADCluster(t, 1)
		file := o.backup()
		first := &pausedReader{Reader: bytes.NewReader(file), began: make(chan struct{}), resume: make(chan struct{})}
		done := make(chan error)
		go func() {
			_, err := o.nodes[0].Restore(context.Background(), first, RestoreOptions{})
			done <- err
		}()
		<-first.began
		if _, err := o.nodes[0].Restore(t.Context(), bytes.NewReader(file), RestoreOptions{}); !errors.Is(err, ErrRestoring) {
			t.Errorf("%v", err)
		}
		close(first.resume)
		if err := <-done; err != nil {
			t.Error(err)
		}
		o.stop(t)
	})
}

func TestLargeBackupExtendsTheRestoreTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newCADCluster(t, 1)
		for i := range 3 * loadRate / largeLicense {
			o.must(lease.InstallLicense{License: aLargeLicense(i)})
		}
		hold := func(entry []byte) {
			// Of the log entries that a restore writes, only the last contains the requester's name, "ann".
			if bytes.Contains(entry, []byte("ann")) {
				time.Sleep(restoreTimeout + time.Second)
			}
		}
		o.beforeRaft.Store(&hold)
		if _, err := o.nodes[0].Restore(t.Context(), bytes.NewReader(o.backup()), RestoreOptions{By: "ann"}); err != nil {
			t.Error(err)
		}
		o.stop(t)
	})
}

func TestRestoreNeedsTheLeaderAndAQuorum(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newCADCluster(t, 3)
		o.installLicense()
		o.must(cadCheckout(1))
		file := o.backup()
		o.must(cadCheckout(2))
		leader := o.leader()
		var nl *NotLeaderError
		for _, n := range others(o.nodes, leader) {
			if _, err := n.Restore(t.Context(), bytes.NewReader(file), RestoreOptions{}); !errors.As(err, &nl) {
				t.Errorf("on a follower: %v", err)
			}
			if _, err := n.Backup(t.Context()); !errors.As(err, &nl) {
				t.Errorf("backup of a follower: %v", err)
			}
		}
		cutOff := &pausedReader{Reader: bytes.NewReader(file), began: make(chan struct{}), resume: make(chan struct{})}
		go func() {
			<-cutOff.began
			o.partition(o.index(leader))
			close(cutOff.resume)
		}()
		_, err := leader.Restore(t.Context(), cutOff, RestoreOptions{})
		if err == nil || errors.Is(err, ErrUnknown) {
			t.Errorf("restore without a quorum: %v", err)
		}
		next := leaderOf(t, others(o.nodes, leader)...)
		a, err := next.Propose(t.Context(), lease.Renew{Session: sessionOf(2)})
		if err != nil || a.Reply.Refusal != nil {
			t.Errorf("renewing the session that was opened after the backup: %v, %v", err, a.Reply.Refusal)
		}
		o.stop(t)
	})
}

// A new cluster restores the backup of a lost cluster and takes its cluster ID. A node of the lost cluster that comes back is
// told that it was replaced, and is never admitted.
func TestReplacementClusterRejectsNodesOfTheLostCluster(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		lost := start(t, testConfig(t, "old", filepath.Join(t.TempDir(), "old"), 1))
		leaderOf(t, lost)
		propose(t, lost)
		file := backupFile(t, lost)
		crash(t, lost)

		taker := start(t, testConfig(t, "new", filepath.Join(t.TempDir(), "new"), 1))
		leaderOf(t, taker)
		own := taker.FSM().Status().ClusterID
		if _, err := taker.Restore(t.Context(), bytes.NewReader(file), RestoreOptions{}); !errors.Is(err, ErrBadBackup) {
			t.Fatalf("restore without TakeClusterID: %v", err)
		}
		if _, err := taker.Restore(t.Context(), bytes.NewReader(file), RestoreOptions{TakeClusterID: true}); err != nil {
			t.Fatal(err)
		}
		st := taker.FSM().Status()
		if st.ClusterID != lost.FSM().Status().ClusterID || st.ClusterID == own || st.Recoveries != 1 || st.Lineage == "" {
			t.Fatalf("status after the takeover: %+v", st)
		}

		eventually(t, "the new node publishes its recovery count through gossip", func() bool {
			return slices.ContainsFunc(taker.gossip.Members(), func(m Member) bool { return m.ID == taker.ID() && m.Recoveries == 1 })
		})

		// The old node refuses to start if the new node is among its join addresses.
		joining := restartConfig(lost, gossipAddr(taker))
		joining.BootstrapExpect = 0
		_, err := Start(joining)
		wantOneLineError(t, err, "replaced from a backup")
		wantOneLineError(t, err, "restart with an empty one")
		// Remove the marker file that prevents the old node from starting. Without join addresses, the old node then starts and
		// serves until it learns that a new cluster has replaced it.
		must(t, os.Remove(filepath.Join(lost.cfg.DataDir, "spent")))
		fatal := make(chan string, 1)
		cfg := restartConfig(lost)
		cfg.Fatal = func(reason string) { fatal <- reason }
		back := start(t, cfg)
		leaderOf(t, back)
		if err := back.gossip.Join(gossipAddr(taker)); err != nil {
			t.Fatal(err)
		}
		if reason := <-fatal; !strings.Contains(reason, "replaced from a backup") {
			t.Errorf("the old node exited with the reason %q", reason)
		}
		eventually(t, "the new cluster rejects the old node and reports why", func() bool {
			h, err := taker.Autopilot()
			return err == nil && len(h.Servers) == 1 && len(h.Waiting) == 1 && strings.Contains(h.Waiting[0].Why, "recovery or restore")
		})

		// Restoring the cluster's own backup must not count as another disaster recovery, so that members that are down can still
		// rejoin.
		if _, err := taker.Restore(t.Context(), bytes.NewReader(backupFile(t, taker)), RestoreOptions{TakeClusterID: true}); err != nil {
			t.Fatal(err)
		}
		if now := taker.FSM().Status(); now.Recoveries != 1 || now.Lineage != st.Lineage {
			t.Errorf("after restoring its own backup: %+v", now)
		}
		// The lineage, which identifies the cluster's latest disaster recovery, must be on disk. A restarted node needs it to
		// check, before it votes or serves, whether it has missed a recovery.
		eventually(t, "a snapshot with the new lineage is written", func() bool {
			list, err := filepath.Glob(filepath.Join(taker.cfg.DataDir, "snapshots", "*", "state.bin"))
			return err == nil && len(list) > 0
		})
		crash(t, taker)
		s, err := storage.Open(taker.cfg.DataDir, taker.Name(), hclog.NewNullLogger())
		if err != nil {
			t.Fatal(err)
		}
		if found, err := s.Origin(); err != nil || found.ClusterID != st.ClusterID || found.Recoveries != 1 || found.Lineage != st.Lineage {
			t.Errorf("the origin in the data directory is %+v, %v", found, err)
		}
		must(t, s.Close())
		taken := start(t, restartConfig(taker))
		leaderOf(t, taken)
		if now := taken.FSM().Status(); now.Recoveries != 1 || now.Lineage != st.Lineage || now.ClusterID != st.ClusterID {
			t.Errorf("after a restart: %+v", now)
		}
	})
}

func backupFile(t *testing.T, n *Node) []byte {
	t.Helper()
	b, err := n.Backup(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if _, err := b.WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func endedLeases(t *testing.T, n *Node) (list []*hv1.Lease) {
	t.Helper()
	if err := n.History().Read(t.Context(), func(r *history.Reader) error {
		return r.Leases(history.Listing{OldestFirst: true}, func(l *hv1.Lease) bool { list = append(list, l); return true })
	}); err != nil {
		t.Fatal(err)
	}
	return list
}
