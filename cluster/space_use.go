package cluster

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/cluster/transport"
)

// This file tells the disk alarms what takes the space.

// measureUse starts to add up this node's large files, unless that is still in progress. The backups may be on a file
// server that hangs.
func (sm *spaceMonitor) measureUse(diskSize uint64) {
	if !sm.measuring.CompareAndSwap(false, true) {
		return
	}
	cfg := &sm.node.cfg
	go func() {
		defer sm.measuring.Store(false)

		var use transport.DiskUse
		eachFile(records.HistoryDir(cfg.DataDir), func(name string, size int64) {
			if strings.HasSuffix(name, "-wal") {
				use.WriteAhead += size
			} else {
				use.History += size
			}
		})
		if _, size, err := cfg.DiskSpace(cfg.BackupDir); cfg.BackupDir != "" && err == nil && size == diskSize { // otherwise it is another disk
			eachFile(cfg.BackupDir, func(_ string, size int64) { use.Backups += size })
		}
		sm.use.Store(&use)
	}()
}

// eachFile visits the files below a directory that can be read.
func eachFile(dir string, visit func(name string, size int64)) {
	_ = filepath.WalkDir(dir+string(filepath.Separator), func(_ string, entry fs.DirEntry, err error) error { // the separator follows a link
		if err == nil && entry.Type().IsRegular() {
			if info, err := entry.Info(); err == nil {
				visit(entry.Name(), info.Size())
			}
		}
		return nil
	})
}

// describeUse completes an alarm about a member's disk. It returns "" if the member has not said what takes the space.
func describeUse(use *transport.DiskUse) string {
	if use == nil {
		return ""
	}
	mib := func(bytes int64) int64 { return (bytes + 1<<20 - 1) >> 20 }
	return fmt.Sprintf("; its backups take %d MiB there, the usage history %d MiB and the history's write-ahead log %d MiB",
		mib(use.Backups), mib(use.History), mib(use.WriteAhead))
}
