package server

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/seatkeeper/seatkeeper/cluster"
	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// These constants form the file name of a backup. All backup names have the same length, so sorting them by name sorts
// them by the leader's clock.
const (
	backupPrefix = "seatkeeper-"
	backupSuffix = ".snap"
	backupTime   = "20060102T150405Z"
)

// abandonedAfter is the age at which an unfinished or unused file is assumed to be left over from a killed process.
const abandonedAfter = time.Hour

// backupSource is the subset of cluster.Node that a backupScheduler uses.
type backupSource interface {
	Leading() bool
	DiskNearlyFull() bool
	SetFault(kind string, err error)
	Backup(ctx context.Context) (*fsm.Backup, error)
	History() *history.Store
}

// backupScheduler writes periodic backups while its node is the leader.
type backupScheduler struct {
	node      backupSource
	dir       string
	every     time.Duration
	keep      int
	budget    int64 // in bytes; 0 means no limit
	inDataDir bool
	log       hclog.Logger
	now       func() time.Time
	written   prometheus.Gauge
	failed    prometheus.Counter

	newest atomic.Pointer[time.Time] // the time of the newest backup at the last look; nil if there was none

	writtenAt     int64     // the value of the written gauge
	lastErr       error     // the error of the last backup attempt
	incomplete    error     // why the last backup lacks usage history or exceeds the budget
	retry         time.Time // the earliest time for the next attempt after a failure
	dirWritableAt time.Time // when the directory last passed the write check; zero if the check failed
}

func newBackupScheduler(c *config.Config, node backupSource, log hclog.Logger, reg prometheus.Registerer) (*backupScheduler, error) {
	b := c.Backups
	every, err := b.Interval()
	if err != nil {
		return nil, err
	}
	k := &backupScheduler{
		node: node, dir: b.Dir, every: every, keep: b.Keep, log: log, now: time.Now,
		budget: int64(b.MaxMiB) << 20, inDataDir: c.InDataDir(b.Dir),
		written: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "seatkeeper", Subsystem: "backup",
			Name: "last_timestamp_seconds", Help: "Unix time at which this node last wrote an automatic backup, or 0 if it has written none since it started."}),
		failed: prometheus.NewCounter(prometheus.CounterOpts{Namespace: "seatkeeper", Subsystem: "backup",
			Name: "failures_total", Help: "Automatic backups that this node failed to write."}),
	}
	return k, errors.Join(reg.Register(k.written), reg.Register(k.failed))
}

// The run method writes backups until ctx is canceled. The time of the last backup is read from the file names in the
// directory, so a restart or a leader change does not shift the schedule.
func (k *backupScheduler) run(ctx context.Context) {
	ticker := time.NewTicker(config.BackupLook)
	defer ticker.Stop()
	for {
		k.node.SetFault(cluster.FaultBackup, cmp.Or(k.probeDir(), k.lastErr, k.incomplete))
		k.noteNewest()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			k.writeIfDue(ctx)
		}
	}
}

func (k *backupScheduler) writeIfDue(ctx context.Context) {
	if k.node.Leading() && !k.now().Before(k.retry) {
		var name string
		switch name, k.lastErr = k.backUp(ctx); {
		case k.lastErr != nil:
			k.failed.Inc()
			k.log.Error("failed to write a backup", "dir", k.dir, "error", k.lastErr)
			k.retry = k.now().Add(config.BackupRetry)
		case name != "":
			k.writtenAt = k.now().Unix()
			k.log.Info("backup written", "file", name)
		}
	}
	if k.writtenAt > k.now().Unix() { // a time from a wrong clock would hide that the backups have stopped
		k.writtenAt = 0
	}
	k.written.Set(float64(k.writtenAt))
	if !k.node.Leading() {
		k.lastErr, k.incomplete = nil, nil // only the leader writes backups, so a follower clears its backup error
	}
}

// probeDir checks that the backup directory is writable, so that a problem is reported before a backup is due.
// Followers also check their backup directory. A successful check is not repeated until config.BackupRetry has passed.
func (k *backupScheduler) probeDir() error {
	if k.now().Sub(k.dirWritableAt) < config.BackupRetry {
		return nil
	}
	if k.inDataDir { // any other directory may be a mount point, whose absence must not be hidden
		_ = os.Mkdir(k.dir, 0o700) // the next step reports a failure
	}
	f, err := os.CreateTemp(k.dir, backupPrefix+"*"+backupSuffix+".tmp")
	if err != nil {
		k.dirWritableAt = time.Time{}
		return fmt.Errorf("backups.dir %s: %s", k.dir, files.Message(err))
	}
	if k.dirWritableAt.IsZero() {
		k.retry, k.lastErr = time.Time{}, nil // the directory has been fixed, so retry immediately
	}
	k.dirWritableAt = k.now()
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// backUp writes a backup if one is due and returns its file name, or "" if none was due.
func (k *backupScheduler) backUp(ctx context.Context) (name string, err error) {
	list, err := k.list()
	if err != nil {
		return "", err
	}
	now := k.now().UTC()
	if last, found := k.newestOf(list); found && now.Sub(last) < k.every {
		return "", nil
	}
	keep := k.keep
	if k.inDataDir && k.node.DiskNearlyFull() { // the remaining space is reserved for the Raft log
		keep = min(keep, max(len(list), 1))
	}
	name = filepath.Join(k.dir, backupPrefix+now.Format(backupTime)+backupSuffix)
	historyErr, err := k.write(ctx, name)
	if err != nil {
		return "", err
	}
	k.incomplete = nil
	if historyErr != nil {
		k.incomplete = fmt.Errorf("the last backup has the whole state, but not all of the usage history: %w", historyErr)
	}
	return name, cmp.Or(k.prune(keep), k.pruneDays())
}

// newestOf returns the time of the last backup in a result of list, unless that backup is dated in the future.
func (k *backupScheduler) newestOf(list []string) (made time.Time, found bool) {
	if len(list) == 0 {
		return made, false
	}
	made, _ = backupTimeOf(list[len(list)-1])
	return made, !made.After(k.now())
}

// noteNewest looks up the newest backup for status, which must not wait for the directory.
func (k *backupScheduler) noteNewest() {
	list, _ := k.list() // probeDir reports a directory that cannot be used
	if made, found := k.newestOf(list); found {
		k.newest.Store(&made)
	} else {
		k.newest.Store(nil)
	}
}

// status describes the backups for doctor. The scheduler is nil if automatic backups are off.
func (k *backupScheduler) status() *pb.BackupStatus {
	if k == nil {
		return &pb.BackupStatus{}
	}
	s := &pb.BackupStatus{Dir: k.dir, EveryMs: uint64(k.every.Milliseconds())}
	if made := k.newest.Load(); made != nil {
		s.NewestAgeMs = new(uint64(max(k.now().Sub(*made), 0).Milliseconds()))
	}
	return s
}

// The list method returns the names of the backups in the directory, oldest first. Files that are not backups are
// ignored. Backups that are dated in the future come first, because they were written before the clock was set back.
func (k *backupScheduler) list() (names []string, err error) {
	entries, err := os.ReadDir(k.dir)
	if err != nil {
		return nil, config.PlainPath(err)
	}
	for _, e := range entries {
		if _, ok := backupTimeOf(e.Name()); ok && e.Type().IsRegular() {
			names = append(names, e.Name())
		}
	}
	slices.Sort(names)
	future := slices.IndexFunc(names, func(name string) bool {
		made, _ := backupTimeOf(name)
		return made.After(k.now())
	})
	if future < 0 {
		return names, nil
	}
	return slices.Concat(names[future:], names[:future]), nil
}

func backupTimeOf(name string) (time.Time, bool) {
	stamp, ok := strings.CutPrefix(name, backupPrefix)
	stamp, also := strings.CutSuffix(stamp, backupSuffix)
	t, err := time.Parse(backupTime, stamp)
	return t, ok && also && err == nil
}

// The write method creates a backup. A problem with the usage history does not prevent the backup of the state, and is
// returned as the first result.
func (k *backupScheduler) write(ctx context.Context, name string) (historyErr, err error) {
	b, err := k.node.Backup(ctx)
	if err != nil {
		if leader := (*cluster.NotLeaderError)(nil); errors.As(err, &leader) {
			return nil, errors.New("this node lost leadership during the backup; the next leader will write it")
		}
		return nil, err
	}
	source := backupfile.New(ctx, b, k.node.History())
	days := source.SplitDays()
	if err := writeVerified(ctx, name, source); err != nil {
		return nil, err
	}
	return cmp.Or(source.HistoryError(), k.writeDays(ctx, days)), nil
}

// writeVerified creates a backup file atomically. The file is written under a temporary name and verified before it gets
// its final name.
func writeVerified(ctx context.Context, name string, source *backupfile.Source) (err error) {
	tmp := name + ".tmp"
	f, err := os.OpenFile(tmp, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return config.PlainPath(err)
	}
	defer func() {
		f.Close()
		if err != nil {
			os.Remove(tmp)
		}
	}()
	out := bufio.NewWriterSize(f, 1<<20)
	if err = source.Write(ctx, out); err != nil {
		return err
	}
	if err = errors.Join(out.Flush(), f.Sync()); err != nil {
		return err
	}
	if _, err = f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	if _, err = backupfile.Check(f, false); err != nil {
		return fmt.Errorf("failed to verify the written backup: %w", err)
	}
	if err = os.Rename(tmp, name); err != nil {
		return err
	}
	_ = atomicfile.SyncDir(filepath.Dir(name)) // best effort: some file systems cannot sync a directory
	return nil
}

// The prune method deletes the oldest backups until at most keep remain and they fit the budget. It never deletes the
// newest backup. The method also deletes temporary files that a killed process left behind.
func (k *backupScheduler) prune(keep int) error {
	names, err := k.list()
	if err != nil || len(names) == 0 {
		return err
	}
	fitting := k.countWithinBudget(names)
	if fitting == 0 {
		k.incomplete = fmt.Errorf("the newest backup alone exceeds backups.max_mib (%d), so no earlier backups are kept: raise the limit", k.budget>>20)
	}
	keep = min(keep, max(fitting, 1))
	for len(names) > keep {
		if err := os.Remove(filepath.Join(k.dir, names[0])); err != nil {
			return config.PlainPath(err)
		}
		names = names[1:]
	}
	left, _ := filepath.Glob(filepath.Join(k.dir, backupPrefix+"*"+backupSuffix+".tmp"))
	for _, name := range left {
		if info, err := os.Stat(name); err == nil && k.now().Sub(info.ModTime()).Abs() > abandonedAfter {
			_ = os.Remove(name)
		}
	}
	return nil
}

// countWithinBudget returns how many of the newest backups fit the budget, together with the day files that they need.
func (k *backupScheduler) countWithinBudget(names []string) (count int) {
	if k.budget == 0 {
		return len(names)
	}
	var total int64
	counted := map[string]bool{}
	for _, name := range slices.Backward(names) {
		paths := []string{filepath.Join(k.dir, name)}
		days, _ := dayFilesOf(paths[0]) // pruneDays reports a backup that cannot be read
		for _, day := range days {
			if !counted[day] {
				counted[day] = true
				paths = append(paths, filepath.Join(k.dir, backupfile.DayFileDir, day))
			}
		}
		for _, path := range paths {
			if info, err := os.Stat(path); err == nil {
				total += info.Size()
			}
		}
		if total > k.budget {
			break
		}
		count++
	}
	return count
}
