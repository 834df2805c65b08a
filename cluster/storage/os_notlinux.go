//go:build !linux

package storage

import "os"

// syncData flushes a file to disk.
func syncData(f *os.File) error { return f.Sync() }

// openDirect opens a file for writing.
func openDirect(path string) (*os.File, error) { return os.OpenFile(path, os.O_WRONLY, 0) }
