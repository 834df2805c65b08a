package storage

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// walDir unpacks the named data directory, which was written by a build with log_store: wal and 16 KiB segments:
//
//	new      was opened once
//	used     contains what usedDir writes
//	longer   is "used" plus entries 193 to 800 in appends of 8; the process was then killed
//	emptied  is "used" after a snapshot at index 500 and the deletion of the whole log
//	resumed  is "emptied" plus entries 501 and 502
func walDir(t *testing.T, name string) string {
	t.Helper()
	archive, err := zip.OpenReader("testdata/wal.zip")
	must(t, err)
	defer archive.Close()
	files, err := fs.Sub(archive, name)
	must(t, err)
	dir := filepath.Join(t.TempDir(), "data")
	must(t, os.CopyFS(dir, files))
	return dir
}

// usedWAL is like usedDir, but the log is in raft-wal segments. The expected content comes from usedDir, except for the
// snapshot, whose format may have changed since the fixture was written.
func usedWAL(t *testing.T) (dir string, want content) {
	t.Helper()
	dir = walDir(t, "used")
	_, want = usedDir(t)
	want.snap = readContent(t, dir).snap
	return dir, want
}

func readContent(t *testing.T, dir string) content {
	t.Helper()
	d, err := openReadOnly(dir)
	must(t, err)
	defer d.Close()
	return contentOf(t, d)
}

// segmentsOf returns the segment files, oldest first.
func segmentsOf(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, segmentsDir, "*.wal"))
	must(t, err)
	return files
}

// readSegment returns the contents of a segment file without its trailing zero padding.
func readSegment(t *testing.T, file string) []byte {
	t.Helper()
	b, err := os.ReadFile(file)
	must(t, err)
	return b[:(len(bytes.TrimRight(b, "\x00"))+7)&^7]
}

// openAndCheckImport opens dir, and checks that it has the wanted content and that the segments have been removed.
func openAndCheckImport(t *testing.T, dir string, want content) *Dir {
	t.Helper()
	d, err := Open(dir, "n", hclog.NewNullLogger())
	must(t, err)
	if !contentOf(t, d).equal(want) {
		t.Error("the content differs after the import")
	}
	if _, err := os.Stat(filepath.Join(dir, segmentsDir)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the segments are still there: %v", err)
	}
	return d
}

func TestRaftWALLogIsImportedAndAcceptsNewEntries(t *testing.T) {
	for name, c := range map[string]struct{ first, last, next uint64 }{
		"new": {0, 0, 1}, "used": {121, 192, 193}, "longer": {121, 800, 801}, "emptied": {0, 0, 501}, "resumed": {501, 502, 503},
	} {
		t.Run(name, func(t *testing.T) {
			dir := walDir(t, name)
			d := openAndCheckImport(t, dir, readContent(t, dir))
			wantLogRange(t, d.Log, c.first, c.last)
			must(t, d.Log.StoreLog(entry(c.next, 6, 40)))
			want := contentOf(t, d)
			must(t, simulateKill(d))
			must(t, openAndCheckImport(t, dir, want).Close())
		})
	}
}

func TestInterruptedWALImportLosesNoEntries(t *testing.T) {
	want := readContent(t, walDir(t, "longer"))
	for cut, steps := 0, 1; cut <= steps; cut++ {
		dir := walDir(t, "longer")
		st, err := inspectLog(dir, "", 150)
		must(t, err)
		bolt, err := openBolt(filepath.Join(dir, logFile), false)
		must(t, err)
		// Simulate an entry that an earlier import attempt copied to bolt, and that has since been deleted from the WAL segments.
		must(t, bolt.StoreLog(entry(100, 1, 10)))
		script := (&Log{bolt: bolt}).importSteps(st.walEntries)
		steps = len(script)
		for _, step := range script[:cut] {
			must(t, step())
		}
		must(t, bolt.Close())
		if cut == steps { // after the last import step, also simulate an interrupted removal of the WAL segment files
			must(t, os.Remove(segmentsOf(t, dir)[0]))
		}
		if !readContent(t, dir).equal(want) {
			t.Errorf("the content differs for a read-only open after step %d", cut)
		}
		must(t, openAndCheckImport(t, dir, want).Close())
	}
}

func TestFlippedBitsInWALSegmentsAreNeverServed(t *testing.T) {
	dir, want := usedWAL(t)
	rnd := rand.New(rand.NewPCG(3, 4))
	for _, path := range segmentsOf(t, dir) {
		name, file := filepath.Join(segmentsDir, filepath.Base(path)), readSegment(t, path)
		for at := 0; at < len(file); at += 1 + rnd.IntN(1+at/16) {
			bit := rnd.IntN(8)
			file[at] ^= 1 << bit
			reopenWithFile(t, dir, name, file, want, fmt.Sprintf("%s: bit %d of byte %d", name, bit, at))
			file[at] ^= 1 << bit
		}
		if reopenWithFile(t, dir, name, file, want, "all flipped back") {
			t.Error("an intact log was refused")
		}
	}
}

func TestMissingOrDamagedWALSegmentsAreRefused(t *testing.T) {
	for what, damage := range map[string]func(dir, first, last string) error{
		"last append torn":       func(_, _, last string) error { return os.Truncate(last, int64(len(readSegment(t, last))-20)) },
		"emptied":                func(_, _, last string) error { return os.Truncate(last, 0) },
		"last gone":              func(_, _, last string) error { return os.Remove(last) },
		"first gone":             func(_, first, _ string) error { return os.Remove(first) },
		"last replaced by first": func(_, first, last string) error { return os.WriteFile(last, readSegment(t, first), 0o600) },
		"directory gone":         func(dir, _, _ string) error { return os.RemoveAll(filepath.Join(dir, segmentsDir)) },
		"snapshots gone":         func(dir, _, _ string) error { return os.RemoveAll(filepath.Join(dir, snapshotsDir)) },
		"raft.db gone":           func(dir, _, _ string) error { return os.Remove(filepath.Join(dir, logFile)) },
		"an older append corrupted, and no mark": func(dir, _, last string) error {
			file := readSegment(t, last)
			file[segmentHeader]++
			return errors.Join(os.WriteFile(last, file, 0o600), os.Remove(filepath.Join(dir, markFile)))
		},
	} {
		dir := walDir(t, "longer")
		files := segmentsOf(t, dir)
		must(t, damage(dir, files[0], files[len(files)-1]))
		for range 2 { // a refused directory must also be refused the next time
			var damaged *DamageError
			if _, err := Open(dir, "n", hclog.NewNullLogger()); !errors.As(err, &damaged) {
				t.Errorf("%s: %v, want a DamageError", what, err)
			}
		}
	}
}

// Power failed during the last append, so the high-water mark (the record of what has reached the disk) omits that append.
func TestWALImportDropsATornUnacknowledgedAppend(t *testing.T) {
	dir := walDir(t, "longer")
	files := segmentsOf(t, dir)
	last := files[len(files)-1]
	must(t, os.Truncate(last, int64(len(readSegment(t, last))-20)))
	must(t, os.Remove(filepath.Join(dir, markFile)))
	d := openAndCheckImport(t, dir, readContent(t, dir))
	defer d.Close()
	wantLogRange(t, d.Log, 121, 792)
}
