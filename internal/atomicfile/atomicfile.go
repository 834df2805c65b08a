// Package atomicfile replaces files atomically: a reader sees either the old or the new content,
// never a partial write.
package atomicfile

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/seatkeeper/seatkeeper/internal/fileio"
)

// An Option changes how Write replaces a file.
type Option int

const (
	// NoSync skips the file and directory syncs. After a power failure, the file may be outdated
	// or empty.
	NoSync Option = iota + 1

	// SingleWriter declares that nothing else writes the file concurrently. With this option, the temporary file is
	// always path+".tmp". If a crash leaves that file behind, the next write reuses it.
	SingleWriter

	// Public gives the file the mode 0644.
	Public
)

// Write replaces the file at path with data, with mode 0600. Write creates a temporary file in the same directory,
// syncs it, renames it and syncs the directory. Once Write returns, the new content survives a power failure.
//
// The name of the temporary file ends in ".tmp". Write removes the temporary file if an error occurs.
func Write(path string, data []byte, opts ...Option) error {
	durable := !slices.Contains(opts, NoSync)
	tmp, err := createTemp(path, slices.Contains(opts, SingleWriter))
	if err != nil {
		return err
	}
	_, err = tmp.Write(data)
	if err == nil && slices.Contains(opts, Public) {
		err = tmp.Chmod(0o644)
	}
	if err == nil && durable {
		err = tmp.Sync()
	}
	if closeErr := tmp.Close(); err == nil {
		err = closeErr
	}
	if err == nil {
		err = Rename(tmp.Name(), path)
	}
	if err != nil {
		_ = os.Remove(tmp.Name())
		return err
	}
	if !durable {
		return nil
	}
	return SyncDir(filepath.Dir(path))
}

func createTemp(path string, fixedName bool) (*os.File, error) {
	if fixedName {
		return os.OpenFile(path+".tmp", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	}
	return os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp")
}

// SyncDir makes the creation, renaming and removal of files in dir durable. On Windows, SyncDir does nothing. Windows
// cannot sync a directory, and NTFS journals these changes anyway.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("directory %s cannot be read: %w", dir, fileio.WithoutPath(err))
	}
	defer d.Close()
	if err := d.Sync(); err != nil {
		return fmt.Errorf("directory %s cannot be synced: %w", dir, fileio.WithoutPath(err))
	}
	return nil
}
