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
		if err := writeVerified(ctx, name, day.Source); err != nil {
			return err
		}
		if err := day.HistoryError(); err != nil { // the next backup must not reuse an incomplete file
			return errors.Join(err, os.Remove(name))
		}
	}
	return nil
}

// pruneDays deletes the day files that no backup in the directory names, including backups that an operator has renamed.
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
		names, err := dayFilesOf(filepath.Join(k.dir, e.Name()))
		if _, ours := backupTimeOf(e.Name()); err != nil && ours {
			return fmt.Errorf("cannot tell which history files %s needs: %w", e.Name(), config.PlainPath(err))
		}
		for _, name := range names {
			needed[name] = true
		}
	}
	for _, e := range days {
		// A new file may belong to a backup that another node is still writing.
		info, err := e.Info()
		if err != nil || needed[e.Name()] || !strings.Contains(e.Name(), backupfile.DayFileSuffix) || k.now().Sub(info.ModTime()).Abs() < abandonedAfter {
			continue
		}
		if err := os.Remove(filepath.Join(dir, e.Name())); err != nil {
			return config.PlainPath(err)
		}
	}
	return nil
}

func dayFilesOf(path string) ([]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	backup, err := backupfile.Open(f)
	return backup.DayFiles, err
}
