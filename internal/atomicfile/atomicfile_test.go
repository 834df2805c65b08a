package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
)

var optionSets = map[string][]Option{
	"default":      nil,
	"NoSync":       {NoSync},
	"SingleWriter": {SingleWriter},
	"both":         {NoSync, SingleWriter},
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkNoTempFile fails the test unless path is the only entry in its directory.
func checkNoTempFile(t *testing.T, path string) {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(path))
	must(t, err)
	if len(entries) != 1 || entries[0].Name() != filepath.Base(path) {
		t.Errorf("directory contains %v, want only %s", entries, filepath.Base(path))
	}
}

func checkContent(t *testing.T, path, want string) {
	t.Helper()
	got, err := os.ReadFile(path)
	must(t, err)
	if string(got) != want {
		t.Errorf("file contains %q, want %q", got, want)
	}
}

func TestWriteReplacesTheFile(t *testing.T) {
	for name, opts := range optionSets {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "state")
			must(t, os.WriteFile(path, []byte("old and longer"), 0o644))
			must(t, Write(path, []byte("new"), opts...))
			checkContent(t, path, "new")
			checkNoTempFile(t, path)
			info, err := os.Stat(path)
			must(t, err)
			if runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
				t.Errorf("mode is %v, want 0600", info.Mode())
			}
		})
	}
}

func TestFailedWriteRemovesTheTempFile(t *testing.T) {
	for name, opts := range optionSets {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "state")
			must(t, os.Mkdir(path, 0o700)) // makes the rename fail
			if Write(path, []byte("new"), opts...) == nil {
				t.Fatal("Write replaced a directory")
			}
			checkNoTempFile(t, path)
		})
	}
}

func TestSingleWriterOptionReusesATempFileLeftByACrash(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state")
	must(t, os.WriteFile(path+".tmp", []byte("left by a crash"), 0o600))
	must(t, Write(path, []byte("new"), SingleWriter))
	checkContent(t, path, "new")
	checkNoTempFile(t, path)
}

func TestConcurrentWritesDoNotMix(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows cannot replace a file while it is open")
	}
	const size = 4096
	path := filepath.Join(t.TempDir(), "state")
	var wg sync.WaitGroup
	for _, letter := range []string{"a", "b", "c", "d"} {
		wg.Go(func() {
			for range 50 {
				writeErr := Write(path, []byte(strings.Repeat(letter, size)), NoSync)
				got, readErr := os.ReadFile(path)
				if err := errors.Join(writeErr, readErr); err != nil {
					t.Error(err)
					return
				}
				if len(got) != size || strings.Count(string(got), string(got[:1])) != size {
					t.Errorf("read a partial or mixed file of %d bytes", len(got))
					return
				}
			}
		})
	}
	wg.Wait()
	checkNoTempFile(t, path)
}

func TestSyncDirReportsAMissingDirectory(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("SyncDir does nothing on Windows")
	}
	if err := SyncDir(filepath.Join(t.TempDir(), "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want ErrNotExist", err)
	}
}
