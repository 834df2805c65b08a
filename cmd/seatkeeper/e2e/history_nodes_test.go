//go:build linux

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// One cluster goes through a long node outage, damaged database files, a full disk and the replacement of every node, while one
// lease stays active. The first step compacts the Raft log, so that no node can rebuild its oldest usage history by replaying the
// log.
func TestUsageHistorySurvivesTheLossOfNodesAndDatabaseFiles(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newHistoryTest(t)
	kept := h.hold(t, "keeper", "solver", 1)
	h.recordPeriod(t, 1)
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"long outage", h.missManyEntries},
		{"damaged pages", func(t *testing.T) {
			h.damageDatabase(t, func(size int64) (from, to int64) { return size / 3, 2 * size / 3 })
		}},
		{"damaged header", func(t *testing.T) { h.damageDatabase(t, func(int64) (from, to int64) { return 0, 100 }) }},
		{"full disk", h.fillHistoryDisk},
		{"replace every node", h.replaceEveryNode},
	} {
		if !t.Run(step.name, func(t *testing.T) {
			step.run(t)
			whole := h.checkComplete(t)
			if n := len(h.periods); len(whole.usage.Records) != 3*n || len(whole.denials.Denials) != 2*n {
				t.Errorf("%d records and %d denials in %d periods", len(whole.usage.Records), len(whole.denials.Denials), n)
			}
			h.assertStillHeld(t, kept)
		}) {
			return
		}
	}
	t.Run("recover", func(t *testing.T) { h.recoverAfterKill(t, kept) })
}

func (h *historyTest) missManyEntries(t *testing.T) {
	down := h.followers(t)[0]
	down.Kill()
	h.recordPeriod(t, 1)
	// A node keeps at most 64 MiB of its Raft log. The test writes large entries to reach that limit sooner.
	const names, nameBytes = 512, 128
	group := &pb.PolicyGroup{Name: "padding"}
	for i := range names {
		group.Members = append(group.Members, fmt.Sprintf("%0*d", nameBytes, i))
	}
	padded := 0
	pad := func(entries int) {
		for range entries {
			group.Members[0] = fmt.Sprint("user-", padded) // an unchanged policy is not written
			padded++
			_, _ = pb.NewPoliciesClient(h.conn.Client).PolicyApply(t.Context(), &pb.PolicyApplyRequest{Tenant: "padding", Policy: &pb.Policy{Groups: []*pb.PolicyGroup{group}}})
		}
	}
	missed := h.status(t).RaftIndex
	pad(cluster.MaxEntriesInFlight) // a node keeps at least this many entries
	for _, n := range h.Nodes {
		if n == down {
			continue
		}
		eventually(t, "the compaction of the log on "+n.Name, func() error {
			if through := compactedThrough(t, n); through < missed {
				pad(50)
				return fmt.Errorf("the log is compacted through entry %d, want %d", through, missed)
			}
			return nil
		})
	}
	startNode(t, down)
	h.waitForSameState(t)
	if !bytes.Contains(readAll(t, down.LogPath()), []byte("Installed remote snapshot")) {
		t.Errorf("%s did not catch up from a snapshot", down.Name)
	}
}

// Raft logs the first message before it deletes the entries, and the second one afterward.
var finishedCompaction = regexp.MustCompile(`(?s)compacting logs: from=\d+ to=(\d+).*?snapshot complete`)

// compactedThrough returns the last index that a node has deleted from its Raft log, or 0.
func compactedThrough(t *testing.T, n *dev.Node) (index uint64) {
	t.Helper()
	for _, match := range finishedCompaction.FindAllSubmatch(readAll(t, n.LogPath()), -1) {
		index, _ = strconv.ParseUint(string(match[1]), 10, 64) // the pattern matches only digits
	}
	return index
}

// overwrite replaces a part of a file with bytes that mean nothing to SQLite.
func overwrite(t *testing.T, path string, part func(size int64) (from, to int64)) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil {
		from, to := part(info.Size())
		_, err = f.WriteAt(bytes.Repeat([]byte{0xa5}, int(to-from)), from)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func (h *historyTest) damageDatabase(t *testing.T, part func(size int64) (from, to int64)) {
	n := h.followers(t)[0]
	file := h.historyFile(t, n)
	stopNode(n)
	overwrite(t, file, part)
	startNode(t, n)
	h.awaitHistoryAlarm(t, n, true)
	eventually(t, "a finding of doctor", func() error {
		if code, stdout, stderr := h.cli(t, "doctor"); code == cli.ExitOK || !strings.Contains(stdout, "history/store") || !strings.Contains(stdout, ".damaged") {
			return fmt.Errorf("exit code %d: %s%s", code, stdout, stderr)
		}
		return nil
	})
	h.checkComplete(t)
	h.awaitHistoryAlarm(t, n, true)
	if err := os.Remove(file + ".damaged"); err != nil {
		t.Fatal(err)
	}
	h.awaitHistoryAlarm(t, n, false)
}

// fillHistoryDisk moves a node's usage history to a small file system, and keeps that file system full while usage is generated.
func (h *historyTest) fillHistoryDisk(t *testing.T) {
	const size = 16 << 20
	n := h.followers(t)[0]
	dir := filepath.Join(n.Dir, "history")
	stopNode(n)
	err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d,mode=0700", size))
	if err == nil {
		h.t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	}
	startNode(t, n)
	if err != nil {
		t.Skipf("cannot mount a small file system: %v", err)
	}
	h.checkComplete(t)
	filler := filepath.Join(dir, "filler")
	if err := os.WriteFile(filler, make([]byte, size), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	p := h.recordPeriod(t, 1)
	h.awaitHistoryAlarm(t, n, true)
	if got, err := h.reportsOf(t, n, p.from, p.to); err == nil && len(got.gaps()) == 0 {
		t.Errorf("%s reports no gap, although it could not write: %v", n.Name, got.usage)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
}

// replaceEveryNode replaces the nodes one by one without a pause. It checks that each new node has the usage history as soon as
// the command "replace-peer" returns.
func (h *historyTest) replaceEveryNode(t *testing.T) {
	for i, old := range slices.Clone(h.Nodes) {
		id := serverID(h.readAutopilotState(t), old.Name)
		stopNode(old)
		fresh := h.replaceVoter(t, old, id, fmt.Sprint("node-", 4+i))
		got, err := h.reportsOf(t, fresh, h.periods[0].from, h.periods[0].to)
		if err == nil {
			err = got.differFrom(h.periods[0].reports)
		}
		if err != nil {
			t.Errorf("replace-peer finished before %s had the history: %v", fresh.Name, err)
		}
		h.connect(t)
	}
}

// recoverAfterKill kills all nodes right after a check-in, whose usage record is probably not on disk yet.
func (h *historyTest) recoverAfterKill(t *testing.T, kept heldSeat) {
	left, lost := h.leader(t), h.followers(t)
	h.recordPeriod(t, 1)
	h.release(t, kept)
	left.Kill()
	for _, n := range lost {
		n.Kill()
	}
	if code, stdout, stderr := recoverNode(t, left, "--yes", "--fence", "1s"); code != cli.ExitOK {
		t.Fatalf("recover: %d, %s%s", code, stdout, stderr)
	}
	startNode(t, left)
	h.leader(t)
	for _, n := range lost {
		if err := os.RemoveAll(n.Dir); err != nil {
			t.Fatal(err)
		}
		editNodeConfig(t, n, func(c *config.Config) { c.Join = []string{left.Gossip} })
		startNode(t, n)
	}
	h.waitForSameState(t)
	if records := h.checkComplete(t).usage.Records; len(records) != 3*len(h.periods)+1 || records[len(records)-1].LeaseId != kept.id {
		t.Errorf("want 3 records for each of %d periods and then lease %d, got %v", len(h.periods), kept.id, records)
	}
}

// destroyHistory overwrites the usage history databases of running nodes, and waits until the nodes have replaced those files.
func (h *historyTest) destroyHistory(t *testing.T, nodes ...*dev.Node) {
	t.Helper()
	files := map[*dev.Node]string{}
	for _, n := range nodes {
		files[n] = h.historyFile(t, n)
		if err := os.Remove(files[n] + ".damaged"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
	}
	all := func(size int64) (from, to int64) { return 0, size }
	for _, file := range files {
		overwrite(t, file, all)
		overwrite(t, file+"-wal", all)
	}
	for n, file := range files {
		eventually(t, n.Name+" replaces its database", func() error {
			_, _ = h.reportsOf(t, n, h.periods[0].from, h.periods[0].to)
			_, err := os.Stat(file + ".damaged")
			return err
		})
	}
}

func TestRemovingTheNodeWithTheLastCopyOfUsageHistoryRequiresAFlag(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, command := range []string{"remove-peer", "replace-peer", "retire-peer"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			h := newHistoryTest(t)
			p := h.addPastDays(t, 2)
			h.checkComplete(t)
			last := h.followers(t)[0]
			others := slices.DeleteFunc(slices.Clone(h.Nodes), func(n *dev.Node) bool { return n == last })
			// Destroy the usage history on all nodes but one. By fetching it again from the intact node, the others learn which
			// time ranges that node stores.
			h.destroyHistory(t, others...)
			h.checkComplete(t)
			id := serverID(h.readAutopilotState(t), last.Name)
			stopNode(last)
			h.destroyHistory(t, others...)
			if command == "remove-peer" { // even after a restart, the nodes must know who has the last copy of the usage history
				for _, n := range others {
					stopNode(n)
					startNode(t, n)
				}
			}

			args := []string{"operator", "raft", command, id}
			if command == "replace-peer" {
				args = append(args, h.addNode(t, "node-4").Name)
			}
			eventually(t, "a refusal", func() error {
				code, stdout, stderr := h.cli(t, args...)
				if code == cli.ExitOK {
					t.Fatalf("the last copy was discarded: %s", stdout)
				}
				if !strings.Contains(stderr, "last copy of usage history") || !strings.Contains(stderr, "--discard-history") {
					return errors.New(stderr)
				}
				return nil
			})
			if serverID(h.readAutopilotState(t), last.Name) != id {
				t.Fatalf("%s was removed despite the refusal", id)
			}
			eventually(t, "the removal", func() error {
				if code, _, stderr := h.cli(t, append(args, "--discard-history")...); code != cli.ExitOK {
					return errors.New(stderr)
				}
				return nil
			})
			if state := h.readAutopilotState(t); serverID(state, last.Name) != "" {
				t.Errorf("%s is still a member: %v", id, state)
			}
			for _, n := range others {
				got, err := h.reportsOf(t, n, p.from, p.to)
				if err != nil {
					t.Fatal(err)
				}
				if len(got.usage.Records) > 0 || len(got.usage.Coverage.GetGaps()) == 0 {
					t.Errorf("%s must say that it lacks the period, but reports %v", n.Name, got.usage)
				}
			}
		})
	}
}

func TestFollowerShowsANewSeatPriceInTheLicenseRenewalReport(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newHistoryTest(t)
	for i, n := range slices.Repeat(h.followers(t), 4) {
		price := fmt.Sprintf("%d.25", 100+i)
		h.mustRun(t, h.Nodes, "price", "set", "solver", price)
		if out := h.mustRun(t, []*dev.Node{n}, "usage", "renewal", "--feature", "solver", "-o", "csv", "--allow-gaps"); !strings.Contains(out, ","+price+",") {
			t.Errorf("%s does not report the price %s:\n%s", n.Name, price, out)
		}
	}
}
