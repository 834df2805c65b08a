package cluster

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/lease"
)

// fakeDisk is a 100 MiB disk whose percentage of free space the test can set.
type fakeDisk struct{ freePercent atomic.Int64 }

func (d *fakeDisk) measure(string) (free, total uint64, err error) {
	return uint64(d.freePercent.Load()) << 20, 100 << 20, nil
}

// fakeDisks returns a config option that gives each node its own half-full fakeDisk. It stores the disks in the map nodes, keyed
// by node name.
func fakeDisks(nodes *map[string]*fakeDisk) (set func(*Config)) {
	*nodes = map[string]*fakeDisk{}
	return func(c *Config) {
		d := &fakeDisk{}
		d.freePercent.Store(50)
		(*nodes)[c.Name], c.DataDir, c.DiskSpace = d, cmp.Or(c.DataDir, "d"), d.measure
	}
}

func licenseOf(seats int) lease.Command {
	return lease.InstallLicense{License: lease.License{ID: "l", Vendor: "v", Tenant: lease.DefaultTenant,
		Entitlements: []lease.Entitlement{{Feature: "cad", Version: "1", Count: seats, Serial: "1", Profile: lease.Profiles["ci"]}}}}
}

func checkoutOf(session byte) lease.Checkout {
	return lease.Checkout{Tenant: lease.DefaultTenant, Principal: lease.Principal{User: "u" + string('0'+rune(session)), Host: "h"},
		Session: lease.SessionRef{ID: lease.SessionID{session}, Digest: lease.SecretDigest{0xd1, 0x9e, session}, Incarnation: 1, Seq: 1},
		Items:   []lease.Item{{Feature: "cad", Version: "1", Count: 1}}}
}

// Borrowing seats and setting seats aside for a job also take seats, so a nearly full disk refuses both along with checkouts.
// Heartbeats, check-ins and expirations continue.
func TestNearlyFullDiskStopsNewCheckoutsOnly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disk fakeDisk
		disk.freePercent.Store(50)
		b := newTestClusterWith(t, 1, 0, func(c *Config) { c.DataDir, c.DiskSpace, c.Metrics = "d", disk.measure, prometheus.NewRegistry() })
		n := b.nodes[0]
		leaderOf(t, n)
		do := func(cmd lease.Command) (*lease.Reply, error) {
			a, err := n.Propose(t.Context(), cmd)
			return a.Reply, err
		}
		must2 := func(cmd lease.Command) {
			t.Helper()
			if r, err := do(cmd); err != nil || r.Refusal != nil {
				t.Fatalf("%T: error %v, refusal %v", cmd, err, r.Refusal)
			}
		}
		must2(licenseOf(5))
		must2(checkoutOf(1))
		must2(checkoutOf(2))
		if a := n.Alarms(); len(a) != 0 {
			t.Errorf("alarms %q on a disk with space", a)
		}
		disk.freePercent.Store(9)
		time.Sleep(2 * spaceInterval)
		if _, err := do(checkoutOf(3)); !errors.Is(err, ErrOverloaded) || !strings.Contains(err.Error(), "disks of all running voters are nearly full") {
			t.Errorf("checkout on a nearly full disk: %v", err)
		}
		ask := checkoutOf(3)
		for _, cmd := range []lease.Command{
			lease.Borrow{Tenant: ask.Tenant, Session: ask.Session, Principal: ask.Principal, Item: ask.Items[0], For: time.Hour},
			lease.MakeBooking{Tenant: ask.Tenant, ID: "job-1", Items: ask.Items, For: time.Hour},
		} { // Borrow and MakeBooking take seats, so a nearly full disk must refuse them
			if _, err := do(cmd); !errors.Is(err, ErrOverloaded) {
				t.Errorf("%T on a nearly full disk: %v", cmd, err)
			}
		}
		if a := n.Alarms(); len(a) != 3 || !strings.Contains(a[0], n.ID()) {
			t.Errorf("alarms %q", a)
		}
		must2(lease.Renew{Session: checkoutOf(1).Session})
		must2(lease.CheckIn{Session: lease.SessionRef{ID: lease.SessionID{1}, Digest: checkoutOf(1).Session.Digest, Incarnation: 1, Seq: 2}})
		time.Sleep(time.Minute) // the second session is not renewed, so its lease expires
		var left int
		n.ReadStale(func(ld *lease.Ledger) { _, left = ld.Counts() })
		if left != 0 {
			t.Errorf("%d leases not reclaimed", left)
		}
		disk.freePercent.Store(11) // 11% free is not enough to clear the disk space alarm, which must not flap
		time.Sleep(2 * spaceInterval)
		if _, err := do(checkoutOf(3)); !errors.Is(err, ErrOverloaded) {
			t.Errorf("checkout at 11 %%: %v", err)
		}
		disk.freePercent.Store(12)
		time.Sleep(2 * spaceInterval)
		must2(checkoutOf(3))
		if a := n.Raised(); len(a) != 1 || a[0].Kind != FaultDiskFilling {
			t.Errorf("alarms %q afterwards", a)
		}
		b.stop(t)
	})
}

func TestFullDiskOnAFollowerRaisesOnlyItsOwnAlarm(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disks map[string]*fakeDisk
		b := newTestClusterWith(t, 3, 0, fakeDisks(&disks))
		leader := leaderOf(t, b.nodes...)
		n := others(b.nodes, leader)[0]
		disks[n.Name()].freePercent.Store(9)
		time.Sleep(2 * spaceInterval)
		if a := n.Alarms(); len(a) != 2 || !strings.Contains(a[0], n.ID()) || !strings.Contains(a[1], n.ID()) {
			t.Errorf("alarms %q", a)
		}
		if !leader.Leading() {
			t.Error("the leader stepped down although its disk has space")
		}
		b.stop(t)
	})
}

func TestDiskFullnessDependsOnFreePercentageAndFreeBytes(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	usual := LowSpace{DefaultLowPercent, DefaultLowMiB}
	for _, c := range []struct {
		name        string
		low         LowSpace
		was         fullness
		free, total uint64
		want        fullness
	}{
		{"93 GB of a large disk", usual, hasSpace, 93 * gib, 1000 * gib, hasSpace},
		{"under 4 GiB and a small percentage free", usual, hasSpace, 4*gib - 1, 100 * gib, nearlyFull},
		{"few bytes but half of the disk free", usual, hasSpace, 48 * mib, 96 * mib, hasSpace},
		{"8 % of a very small disk", usual, hasSpace, 8 * mib, 96 * mib, nearlyFull},
		{"almost no space free", usual, hasSpace, 2 * mib, 96 * mib, full},
		{"no space free", usual, hasSpace, 0, 96 * mib, full},
		{"slightly above the nearly full threshold", usual, nearlyFull, 11 * mib, 100 * mib, nearlyFull},
		{"a fifth above the nearly full threshold", usual, nearlyFull, 12 * mib, 100 * mib, hasSpace},
		{"slightly above the full threshold", usual, full, 29 * mib / 10, 100 * mib, full},
		{"full, and then emptied", usual, full, 50 * mib, 100 * mib, hasSpace},
		{"configured by percentage only", LowSpace{10, 1 << 30}, hasSpace, 93 * gib, 1000 * gib, nearlyFull},
		{"configured by bytes only", LowSpace{100, 64}, hasSpace, 63 * mib, 100 * mib, nearlyFull},
	} {
		if got := c.low.classify(c.was, c.free, c.total); got != c.want {
			t.Errorf("%s: %d, want %d", c.name, got, c.want)
		}
	}
}

func TestCheckoutsStopOnlyIfTooManyVotersLackDiskSpace(t *testing.T) {
	servers := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}, {ID: "d", Suffrage: raft.Nonvoter}}
	for _, c := range []struct{ low, full, gone, want string }{
		{"", "", "", ""},
		// Only node a is low on space. Checkouts continue, because a node with space will soon become the leader.
		{"a", "", "", ""},
		{"ab", "", "", ""},
		{"abc", "", "", "all running voters"}, // voters a, b and c are low on space; node d has space but is not a voter
		{"abd", "", "c", "all running voters"},
		{"a", "b", "", ""},
		{"", "a", "", ""},
		{"", "ad", "", ""},
		{"", "ab", "", "too many voters"},
		{"", "abc", "", "all running voters"},
		{"", "", "bc", ""}, // nodes b and c are down, so the quorum is lost, but not for lack of space
	} {
		disks := map[string]fullness{"a": hasSpace, "b": hasSpace, "c": hasSpace, "d": hasSpace}
		for _, id := range c.low {
			disks[string(id)] = nearlyFull
		}
		for _, id := range c.full {
			disks[string(id)] = full
		}
		for _, id := range c.gone {
			delete(disks, string(id))
		}
		if got := spaceRefusal(servers, disks); (got != nil) != (c.want != "") || got != nil && !strings.Contains(got.Error(), c.want) {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// One nearly full disk does not stop checkouts, as long as a node with space can become the leader.
func TestLeaderWithAFullDiskHandsLeadershipToANodeWithSpace(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		var disks map[string]*fakeDisk
		nodes := startThreeWith(t, fakeDisks(&disks))
		served := func(cmd lease.Command) {
			t.Helper()
			eventually(t, "the command is applied", func() bool {
				a, err := leaderOf(t, nodes...).Propose(t.Context(), cmd)
				if errors.Is(err, ErrOverloaded) || err == nil && a.Reply.Refusal != nil {
					t.Fatal(err, a.Reply)
				}
				return err == nil
			})
		}
		served(licenseOf(5))
		first := leaderOf(t, nodes...)
		disks[first.Name()].freePercent.Store(0)
		eventually(t, "another node becomes the leader", func() bool { return leaderOf(t, nodes...) != first })
		served(checkoutOf(1))

		second := leaderOf(t, nodes...)
		disks[second.Name()].freePercent.Store(9)
		eventually(t, "the last node with space becomes the leader", func() bool {
			n := leaderOf(t, nodes...)
			return n != first && n != second
		})
		served(checkoutOf(2))

		third := leaderOf(t, nodes...)
		eventually(t, "the leader learns that the other disks lack space", func() bool {
			known := third.space.disks()
			return known[first.ID()] != hasSpace && known[second.ID()] != hasSpace
		})
		disks[third.Name()].freePercent.Store(9)
		var refused error
		eventually(t, "new checkouts are refused when no node has space", func() bool {
			_, refused = leaderOf(t, nodes...).Propose(t.Context(), checkoutOf(3))
			return errors.Is(refused, ErrOverloaded)
		})
		wantOneLineError(t, refused, "nearly full: new checkouts, borrows and bookings are refused")
		served(lease.Renew{Session: checkoutOf(1).Session})

		disks[first.Name()].freePercent.Store(50)
		eventually(t, "the node that has space again becomes the leader", func() bool { return leaderOf(t, nodes...) == first })
		served(checkoutOf(3))
	})
}

func TestLeadershipMovesOnlyOnceWhenTheLeaderRunsOutOfDiskSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disks map[string]*fakeDisk
		b := newTestClusterWith(t, 3, 0, fakeDisks(&disks))
		first := leaderOf(t, b.nodes...)
		term := first.raft.CurrentTerm()
		disks[first.Name()].freePercent.Store(5)
		time.Sleep(5 * time.Minute)
		if n := leaderOf(t, b.nodes...); n == first || n.raft.CurrentTerm() != term+1 {
			t.Errorf("%s leads in term %d after %s did in %d", n.Name(), n.raft.CurrentTerm(), first.Name(), term)
		}
		b.stop(t)
	})
}

func TestLeaderWithLittleSpaceStaysWhileAnElectionWouldNeedASlowDisk(t *testing.T) {
	var disks map[string]*fakeDisk
	onSlowableDisks(t, 3, fakeDisks(&disks), func(t *testing.T, b *testCluster, _ []*fakePort) {
		first := leaderOf(t, b.nodes...)
		b.slowDown(700*time.Millisecond, first, others(b.nodes, first)[0])
		time.Sleep(10 * time.Second)
		wantNoElection(t, first, func() {
			disks[first.Name()].freePercent.Store(9)
			time.Sleep(2 * time.Minute)
		})

		b.slowDown(0, b.nodes...)
		time.Sleep(2 * time.Minute)
		if first.Leading() {
			t.Error("the node with little space still leads")
		}
	})
}

// If all disks fill up together, each node briefly believes that the others still have space. The resulting leadership
// transfers must be rate limited.
func TestLeadershipTransfersAreRateLimitedIfAllDisksFill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disks map[string]*fakeDisk
		b := newTestClusterWith(t, 3, 0, fakeDisks(&disks))
		term := leaderOf(t, b.nodes...).raft.CurrentTerm()
		for _, d := range disks {
			d.freePercent.Store(5)
		}
		const long = 5 * time.Minute
		time.Sleep(long)
		changes := leaderOf(t, b.nodes...).raft.CurrentTerm() - term
		if most := uint64(len(b.nodes)) * uint64(long/spaceTransferInterval+1); changes == 0 || changes > most {
			t.Errorf("%d elections in %v, want 1 to %d", changes, long, most)
		}
		b.stop(t)
	})
}

func TestNodeOnAFullDiskDoesNotStartUntilThereIsSpace(t *testing.T) {
	cfg := testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)
	var free atomic.Uint64
	cfg.DiskSpace = func(string) (uint64, uint64, error) { return free.Load(), 1 << 30, nil }
	_, err := Start(cfg)
	wantOneLineError(t, err, "is full: 0 KiB is free")
	free.Store(1 << 29)
	leaderOf(t, start(t, cfg))
}

// At startup, the node creates its journal (a write-ahead log) and moves existing journal entries to the bolt database before it
// checks the free space. A write that fails at that stage must also be reported as a full disk.
func TestNoSpaceForTheJournalIsReportedAsAFullDisk(t *testing.T) {
	if _, err := os.Stat("/dev/full"); err != nil {
		t.Skip("this system has no /dev/full")
	}
	cfg := testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)
	must(t, os.Mkdir(cfg.DataDir, 0o700))
	left := filepath.Join(cfg.DataDir, "raft.journal.tmp")
	must(t, os.Symlink("/dev/full", left))
	_, err := Start(cfg)
	wantOneLineError(t, err, "disk of data directory "+cfg.DataDir+" is full")
	wantOneLineError(t, err, "free up space, then restart the node")
	if _, err := os.Lstat(left); err == nil {
		t.Error("the partially written journal was not removed")
	}
	leaderOf(t, start(t, cfg))
}

func TestHungDiskSpaceCheckDoesNotBlockShutdown(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		free := make(chan struct{})
		defer close(free)
		cfg := testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)
		var calls atomic.Int64
		cfg.DiskSpace = func(string) (uint64, uint64, error) {
			if calls.Add(1) > 1 {
				<-free
			}
			return 1 << 29, 1 << 30, nil
		}
		n := start(t, cfg)
		leaderOf(t, n)
		eventually(t, "the disk space check hangs", func() bool { return calls.Load() > 1 })
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		defer cancel()
		if err := n.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
}

func TestFillingDiskRaisesAnAlarmWhileCheckoutsStillWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var disk fakeDisk
		disk.freePercent.Store(50)
		b := newTestClusterWith(t, 1, 0, func(c *Config) { c.DataDir, c.DiskSpace = "d", disk.measure })
		defer b.stop(t)
		n := b.nodes[0]
		leaderOf(t, n)
		for _, step := range []struct {
			freePercent int64
			alarms      int
		}{{21, 0}, {19, 1}, {21, 1}, {11, 1}, {25, 0}} {
			disk.freePercent.Store(step.freePercent)
			time.Sleep(2 * spaceInterval)
			if got := n.Raised(); len(got) != step.alarms || len(got) == 1 && got[0].Kind != "disk_filling" {
				t.Errorf("%d%% free: got %v, want %d alarms of the kind disk_filling", step.freePercent, got, step.alarms)
			}
		}
	})
}
