package disk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// The SDK conformance suite runs these tests under Wine.

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// heldFile creates a file, and keeps it open without sharing it until release is called.
func heldFile(t *testing.T) (path string, release func()) {
	path = filepath.Join(os.TempDir(), t.Name()) // Wine 8 lacks a call that the cleanup of t.TempDir needs
	t.Cleanup(func() { _ = os.Remove(path) })
	must(t, os.WriteFile(path, []byte("old\n"), 0o600))
	name, err := syscall.UTF16PtrFromString(path)
	must(t, err)
	handle, err := syscall.CreateFile(name, syscall.GENERIC_READ, 0, nil, syscall.OPEN_EXISTING, 0, 0)
	must(t, err)
	file := os.NewFile(uintptr(handle), path)
	release = func() { _ = file.Close() }
	t.Cleanup(release)
	return path, release
}

func brieflyHeldFile(t *testing.T) string {
	path, release := heldFile(t)
	time.AfterFunc(200*time.Millisecond, release)
	return path
}

func expectContent(t *testing.T, path, want string) {
	t.Helper()
	got, err := Read(path, 100)
	must(t, err)
	if string(got) != want {
		t.Errorf("the file contains %q, want %q", got, want)
	}
}

func TestBrieflyHeldFileIsRead(t *testing.T) {
	expectContent(t, brieflyHeldFile(t), "old\n")
}

func TestBrieflyHeldFileIsReplaced(t *testing.T) {
	path := brieflyHeldFile(t)
	must(t, WriteLine(path, []byte("new")))
	expectContent(t, path, "new\n")
}

func TestBrieflyHeldFileIsRemoved(t *testing.T) {
	path := brieflyHeldFile(t)
	must(t, Remove(path))
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want ErrNotExist", err)
	}
}

func TestWriteGivesUpIfTheFileStaysOpen(t *testing.T) {
	path, release := heldFile(t)
	if WriteLine(path, []byte("new")) == nil {
		t.Error("the open file was replaced")
	}
	release()
	expectContent(t, path, "old\n")
}
