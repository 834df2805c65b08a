package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/records"
)

func TestDiskAlarmsOnEveryNodeGiveTheSizesOfTheFullNodesFiles(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		cfg := testConfig(t, "full", filepath.Join(t.TempDir(), "full"), 2)
		cfg.BackupDir = t.TempDir()
		cfg.DiskSpace = func(string) (free, total uint64, err error) { return 50 << 20, 1000 << 20, nil }
		full := start(t, cfg)
		other := start(t, testConfig(t, "other", filepath.Join(t.TempDir(), "other"), 2, gossipAddr(full)))
		leaderOf(t, full, other)

		history := records.HistoryDir(cfg.DataDir)
		for name, mib := range map[string]int{history + "/old.db": 32, history + "/old.db-wal": 48, cfg.BackupDir + "/a.snap": 2, cfg.BackupDir + "/history/b": 4} {
			_ = os.MkdirAll(filepath.Dir(name), 0o700)
			if err := os.WriteFile(name, make([]byte, mib<<20), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		// The node's own small database makes the rounded sizes one higher.
		const sizes = "; its backups take 6 MiB there, the usage history 33 MiB and the history's write-ahead log 49 MiB"
		for _, fault := range []string{"its disk is filling up", "its disk is nearly full"} {
			eventually(t, fault, func() bool {
				return anyContains(other.Alarms(), full.ID(), fault+sizes) && anyContains(full.Alarms(), fault+sizes)
			})
		}
	})
}

func TestOnlyTheDataDirectorysDiskKeepsAMarginFromBeingNearlyFull(t *testing.T) {
	const total = 1000 << 20
	free := map[string]uint64{"data": total / 2, "backups": total * 12 / 100}
	n := &Node{cfg: Config{DataDir: "data", DiskSpace: func(dir string) (uint64, uint64, error) { return free[dir], total, nil }}}
	n.SetLowSpace(LowSpace{Percent: 10, MiB: 1000})
	if room := n.RoomIn("backups"); room != total*2/100 {
		t.Errorf("a separate disk with 12%% free has room for %d bytes", room)
	}

	free["data"] = free["backups"]
	if room := n.RoomIn("backups"); room >= 0 {
		t.Errorf("the data directory's disk with 12%% free has room for %d bytes", room)
	}
}
