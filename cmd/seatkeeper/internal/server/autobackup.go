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
	SetFault(kind string, err error)
	Backup(ctx context.Context) (*fsm.Backup, error)
	History() *history.Store
}

// backupScheduler writes periodic backups while its node is the leader.
type backupScheduler struct {
	node    backupSource
	dir     string
	every   time.Duration
	keep    int
	log     hclog.Logger
	now     func() time.Time
	written prometheus.Gauge
	failed  prometheus.Counter

	lastErr       error     // the error of the last backup attempt
	incomplete    error     // why the last backup lacks usage history
	retry         time.Time // the earliest time for the next attempt after a failure
	dirWritableAt time.Time // when the directory last passed the write check; zero if the check failed
}

func newBackupScheduler(b *config.Backups, node backupSource, log hclog.Logger, reg prometheus.Registerer) (*backupScheduler, error) {
	every, err := b.Interval()
	if err != nil {
		return nil, err
	}
	k := &backupScheduler{
		node: node, dir: b.Dir, every: every, keep: b.Keep, log: log, now: time.Now,
		written: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "seatkeeper", Subsystem: "backup",
			Name: "last_timestamp_seconds", Help: "Unix time at which this node last wrote an automatic backup."}),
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
			k.written.Set(float64(k.now().Unix()))
			k.log.Info("backup written", "file", name)
		}
	}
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
	if n := len(list); n > 0 {
		// A backup dated in the future came from a wrong clock and must not block new backups.
		if last, ok := backupTimeOf(list[n-1]); ok && !last.After(now) && now.Sub(last) < k.every {
			return "", nil
		}
	}
	name = filepath.Join(k.dir, backupPrefix+now.Format(backupTime)+backupSuffix)
	historyErr, err := k.write(ctx, name)
	if err != nil {
		return "", err
	}
	if k.incomplete = nil; historyErr != nil {
		k.incomplete = fmt.Errorf("the last backup has the whole state, but not all of the usage history: %w", historyErr)
	}
	return name, cmp.Or(k.prune(), k.pruneDays())
}

// The list method returns the names of the backups in the directory, oldest first. Files that are not backups are
// ignored.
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
	return names, nil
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
		if f.Close(); err != nil {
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

// The prune method deletes the oldest backups until only the configured number remain. The method also deletes
// temporary files that a killed process left behind.
func (k *backupScheduler) prune() error {
	names, err := k.list()
	if err != nil {
		return err
	}
	for len(names) > k.keep {
		if err := os.Remove(filepath.Join(k.dir, names[0])); err != nil {
			return config.PlainPath(err)
		}
		names = names[1:]
	}
	left, _ := filepath.Glob(filepath.Join(k.dir, backupPrefix+"*"+backupSuffix+".tmp"))
	for _, name := range left {
		if info, err := os.Stat(name); err == nil && k.now().Sub(info.ModTime()) > abandonedAfter {
			_ = os.Remove(name)
		}
	}
	return nil
}
