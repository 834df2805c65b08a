// Package disk reads and writes the small per-user files of the SDK.
package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/seatkeeper/seatkeeper/internal/atomicfile"
	"github.com/seatkeeper/seatkeeper/internal/private"
)

// Read returns the content of a regular file. It fails if the file is larger than limit bytes.
func Read(path string, limit int64) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > limit {
		return nil, fmt.Errorf("%s is not a regular file, or is larger than %d bytes", path, limit)
	}
	var data []byte
	err = atomicfile.Retry(func() error {
		data, err = os.ReadFile(path)
		return err
	})
	return data, err
}

// Deleted reports whether an error from using a path means that the path was deleted. A path on an unreachable volume gives
// the same error, but then its directory is missing too, or the path is a link to that volume.
func Deleted(path string, err error) bool {
	if !errors.Is(err, fs.ErrNotExist) || !HasParent(path) {
		return false
	}
	_, err = os.Lstat(path) // the volume may have come back since the first error
	return errors.Is(err, fs.ErrNotExist)
}

// HasParent reports whether the directory above a path exists.
func HasParent(path string) bool {
	_, err := os.Stat(filepath.Dir(filepath.Clean(path)))
	return err == nil
}

// Remove deletes a file if it exists.
func Remove(path string) error {
	err := atomicfile.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// WriteLine atomically replaces a file with one line of text. It creates the directory if needed.
func WriteLine(path string, line []byte, opts ...atomicfile.Option) error {
	if err := private.MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	return atomicfile.Write(path, append(line, '\n'), opts...)
}
