package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// ErrLocked is returned by Lock when somebody else holds the lock.
var ErrLocked = errors.New("locked")

// Read reads a plain file of at most limit bytes.
func Read(path string, limit int64) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > limit {
		return nil, fmt.Errorf("%s: not a plain file of at most %d bytes", path, limit)
	}
	return os.ReadFile(path)
}

// Keep is Replace for a line of text, in a folder that may not be there yet.
func Keep(path string, line []byte) error { return keep(path, line, true) }

// KeepUnsynced is Keep that does not wait for the disk, for what a power failure may lose.
func KeepUnsynced(path string, line []byte) error { return keep(path, line, false) }

func keep(path string, line []byte, synced bool) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return replace(path, append(line, '\n'), synced)
}

// Replace writes a file in one step, and returns when it is safe from a power failure.
func Replace(path string, data []byte) error { return replace(path, data, true) }

func replace(path string, data []byte, synced bool) error {
	// CreateTemp makes the file with mode 0600.
	tmp, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp")
	if err != nil {
		return err
	}
	_, err = tmp.Write(data)
	if err == nil && synced {
		err = tmp.Sync()
	}
	if e := tmp.Close(); err == nil {
		err = e
	}
	if err == nil {
		err = os.Rename(tmp.Name(), path)
	}
	if err != nil {
		_ = os.Remove(tmp.Name())
		return err
	}
	if !synced {
		return nil
	}
	return syncDir(filepath.Dir(path))
}
