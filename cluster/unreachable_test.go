package cluster

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestNodeAdvertisingAStaleAddressRaisesUnreachableAlarm(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		nodes := startThreeWith(t, func(*Config) {})
		moved := others(nodes, leaderOf(t, nodes...))[0]
		crash(t, moved)
		time.Sleep(3 * time.Second)
		cfg := restartConfig(moved)
		cfg.RaftAdvertise = cfg.RaftAddr
		cfg.RaftAddr = "127.0.0.1:0"
		moved = start(t, cfg)
		time.Sleep(heldBackAfter * DefaultRaftTimeout)
		for range 20 {
			time.Sleep(3 * time.Second)
			if own := moved.faults.ofSelf(); len(own) != 1 || !strings.Contains(own["unreachable"], cfg.RaftAdvertise) {
				t.Fatalf("want only an alarm about the address %s, got %q", cfg.RaftAdvertise, own)
			}
		}
	})
}

func TestAJoiningNodeWithABlockedRaftPortIsReportedAsUnreachable(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		first := start(t, testConfig(t, "n1", t.TempDir(), 1))
		eventually(t, "the log version is raised", atVersion(lease.LatestLogVersion, first))
		cfg := testConfig(t, "n2", t.TempDir(), 0, gossipAddr(first))
		cfg.RaftAdvertise = "127.0.0.1:7801"
		start(t, cfg)
		time.Sleep(10 * time.Second)
		namesThePort := func(a lease.Alarm) bool {
			return a.Kind == "unreachable" && strings.Contains(a.Text, cfg.RaftAdvertise)
		}
		if alarms := first.Raised(); len(alarms) != 1 || !slices.ContainsFunc(alarms, namesThePort) {
			t.Errorf("want only an alarm about the address %s, got %q", cfg.RaftAdvertise, alarms)
		}
	})
}
