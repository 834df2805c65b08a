package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
)

// Scheduled backups share the usage history of past days. Each day is written once, as a file in a subdirectory.

// writeDays writes the day files that do not exist yet.
func (k *backupScheduler) writeDays(ctx context.Context, days []backupfile.DayFile) error {
	dir := filepath.Join(k.dir, backupfile.DayFileDir)
	for _, day := range days {
		name := filepath.Join(dir, day.Name)
		if _, err := os.Stat(name); err == nil {
			continue
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return config.PlainPath(err)
		}
		day.Limit(k.node.RoomIn(k.dir))
		if err := writeVerified(ctx, name, day.Source); err != nil {
			return err
		}
		if err := day.HistoryError(); err != nil { // the next backup must not reuse an incomplete file
			return errors.Join(err, atomicfile.Remove(name))
		}
	}
	return nil
}

// pruneDays deletes the day files that no backup in the directory names, including backups that an operator has renamed.
// It keeps the day files with another cluster's ID, because their backups may not have been copied back yet.
func (k *backupScheduler) pruneDays() error {
	dir := filepath.Join(k.dir, backupfile.DayFileDir)
	days, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	backups, listErr := os.ReadDir(k.dir)
	if err := errors.Join(err, listErr); err != nil {
		return config.PlainPath(err)
	}
	needed := map[string]bool{}
	for _, e := range backups {
		if !e.Type().IsRegular() {
			continue
		}
		backup, err := describeFile(filepath.Join(k.dir, e.Name()))
		if _, named := backupTimeOf(e.Name()); err != nil && named {
			k.incomplete = fmt.Errorf("old history files are not deleted, because %s may need them but cannot be read: %w: make it readable or move it away", e.Name(), config.PlainPath(err))
			return nil
		}
		for _, name := range backup.DayFiles {
			needed[name] = true
		}
	}
	for _, e := range days {
		// A new file may belong to a backup that another node is still writing.
		info, err := e.Info()
		if err != nil || needed[e.Name()] || !strings.Contains(e.Name(), backupfile.DayFileSuffix) || k.now().Sub(info.ModTime()).Abs() < abandonedAfter {
			continue
		}
		path := filepath.Join(dir, e.Name())
		if day, _ := describeFile(path); day.Header.ClusterID != k.node.Origin().ClusterID && !strings.HasSuffix(path, ".tmp") {
			continue
		}
		if err := atomicfile.Remove(path); err != nil {
			return config.PlainPath(err)
		}
	}
	return nil
}

// describeFile reads the header and the manifest of a backup or a day file.
func describeFile(path string) (backupfile.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return backupfile.File{}, err
	}
	defer f.Close()
	backup, err := backupfile.Open(f)
	return backup.File, err
}
