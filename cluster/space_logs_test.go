package cluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/lease"
)

// loggingNode is a node with both logs, whose data directory is on a simulated disk of 100 MiB.
type loggingNode struct {
	*Node
	t       *testing.T
	cfg     Config
	freeMiB atomic.Int64 // without the audit log
}

func startLoggingNode(t *testing.T, freeMiB int64, logsOnAnotherDisk bool) *loggingNode {
	n := &loggingNode{t: t, cfg: testConfig(t, "n", filepath.Join(t.TempDir(), "n"), 1)}
	n.freeMiB.Store(freeMiB)
	logs := t.TempDir()
	n.cfg.AuditLog = filepath.Join(logs, "audit.jsonl")
	n.cfg.DebugLog = filepath.Join(logs, "debug.log")
	n.cfg.LowSpace = LowSpace{Percent: DefaultLowPercent, MiB: DefaultLowMiB}
	n.cfg.DiskSpace = func(dir string) (free, total uint64, err error) {
		if logsOnAnotherDisk && dir != n.cfg.DataDir {
			return 900 << 20, 1000 << 20, nil
		}
		left := n.freeMiB.Load() << 20
		if info, err := os.Stat(n.cfg.AuditLog); err == nil && !logsOnAnotherDisk {
			left -= info.Size()
		}
		return uint64(max(left, 0)), 100 << 20, nil
	}
	n.Node = start(t, n.cfg)
	leaderOf(t, n.Node)
	n.apply(licenseOf(5))
	return n
}

func (n *loggingNode) apply(cmd lease.Command) uint64 {
	n.t.Helper()
	a, err := n.Propose(n.t.Context(), cmd)
	if err != nil || a.Reply.Refusal != nil {
		n.t.Fatalf("%T: error %v, reply %+v", cmd, err, a.Reply)
	}
	return a.Index
}

func (n *loggingNode) await(what string, ok func() bool) {
	n.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !ok(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			n.t.Fatalf("timed out waiting for %s", what)
		}
	}
}

func (n *loggingNode) hasAuditAlarm() bool {
	n.CheckAuditLog()
	return strings.Contains(strings.Join(n.Alarms(), "\n"), "not writing its audit log")
}

func (n *loggingNode) read(path string) []byte {
	text, err := os.ReadFile(path)
	must(n.t, err)
	return text
}

// verify checks the audit log's hash chain.
func (n *loggingNode) verify() records.AuditReport {
	report, err := records.VerifyAudit(bytes.NewReader(n.read(n.cfg.AuditLog)), nil)
	must(n.t, err)
	return report
}

func TestAuditLogStopsBeforeItCostsHistoryOrCheckoutsAndResumes(t *testing.T) {
	t.Parallel()
	n := startLoggingNode(t, 36, false)
	members := make([]string, 2000)
	for i := range members {
		members[i] = fmt.Sprintf("%0120d", i)
	}
	var last uint64
	for i := range 110 { // 27 MiB in the audit log
		group := lease.PolicyGroup{Name: fmt.Sprint("g", i), Members: members}
		last = n.apply(lease.ApplyPolicy{Policy: lease.Policy{Tenant: "loud", Groups: []lease.PolicyGroup{group}}, Expected: lease.AnyVersion})
	}
	n.await("the alarm or the last line", func() bool { return n.hasAuditAlarm() || n.verify().Last >= last })
	if lacking := -n.history.headroom(); lacking > 0 {
		t.Fatalf("the audit log took %d bytes from the usage history", lacking)
	}
	n.apply(checkoutOf(1))
	before := n.read(n.cfg.AuditLog)

	n.freeMiB.Store(90)
	n.await("the end of the alarm", func() bool { return !n.hasAuditAlarm() })
	last = n.apply(checkoutOf(2))
	n.await("the next checkout's line", func() bool { return n.verify().Last >= last })
	r := n.verify()
	if r.Dropped == 0 || r.Entries+r.Dropped != int(r.Last-r.First+1) {
		t.Errorf("each entry must be either written or counted: %+v", r)
	}
	if !bytes.HasPrefix(n.read(n.cfg.AuditLog), before) {
		t.Error("earlier lines were changed")
	}
}

func TestAuditLogRecordsItsDroppedLinesAcrossARotationAndAStop(t *testing.T) {
	t.Parallel()
	n := startLoggingNode(t, 14, false)
	n.await("the alarm", n.hasAuditAlarm)
	must(t, os.Rename(n.cfg.AuditLog, n.cfg.AuditLog+".1"))
	n.recorder.ReopenAudit()
	n.apply(checkoutOf(1))
	stop(t, n.Node)
	first, _, _ := strings.Cut(string(n.read(n.cfg.AuditLog)), "\n")
	if r := n.verify(); r.Entries != 0 || r.Dropped < 3 || !strings.Contains(first, `"after"`) {
		t.Errorf("want the link to the old file, and a count of the election, the license and the checkout: %+v after %s", r, first)
	}
}

func TestDebugLogStopsOnLowDiskSpaceAndThenCatchesUp(t *testing.T) {
	t.Parallel()
	n := startLoggingNode(t, 14, false)
	n.apply(checkoutOf(1))
	n.recorder.Persist(n.fsm.Status())
	if text := n.read(n.cfg.DebugLog); len(text) > 0 {
		t.Fatalf("written although the disk is short of space:\n%s", text)
	}
	n.freeMiB.Store(90)
	n.apply(checkoutOf(2))
	n.await("both checkouts", func() bool { return bytes.Count(n.read(n.cfg.DebugLog), []byte("OUT:")) >= 2 })
	stop(t, n.Node)
	text := string(n.read(n.cfg.DebugLog))
	first, _, _ := strings.Cut(text, "\n")
	if !strings.Contains(first, "TIMESTAMP") || strings.Count(text, "u1@h") != 1 || strings.Count(text, "u2@h") != 1 {
		t.Errorf("want the date, and one line for each lease:\n%s", text)
	}
}

func TestLogsOnAnotherDiskContinueWhileTheDataDiskIsShortOfSpace(t *testing.T) {
	t.Parallel()
	n := startLoggingNode(t, 14, true)
	last := n.apply(checkoutOf(1))
	stop(t, n.Node)
	if r := n.verify(); r.Dropped != 0 || r.Last < last || !bytes.Contains(n.read(n.cfg.DebugLog), []byte("OUT:")) {
		t.Errorf("audit log %+v, debug log:\n%s", r, n.read(n.cfg.DebugLog))
	}
}
