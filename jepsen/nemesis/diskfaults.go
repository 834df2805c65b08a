//go:build linux

package nemesis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/jepsen/disk"
	"github.com/seatkeeper/seatkeeper/jepsen/node"
)

func diskFamilies() []Family {
	diskFault := func(name string, last time.Duration, down bool, f disk.Faults) Family {
		return Family{Name: name, For: last, begin: func(_ context.Context, a *attempt) (*active, error) { return a.badDisk(f, down) }}
	}
	const long = 8 * time.Second
	return []Family{
		diskFault("slow-disk", processFor, true, disk.Faults{WriteDelay: 3 * time.Millisecond, SyncDelay: 80 * time.Millisecond}),
		// The disk hangs for long enough that a leader that cannot commit steps down.
		diskFault("hung-disk", 14*time.Second, true, disk.Faults{Hang: true}),
		diskFault("eio", long, true, disk.Faults{WriteError: true, SyncError: true}),
		diskFault("full-disk", long, true, disk.Faults{Full: true}),
		{Name: "lying-fsync", For: processFor, begin: lyingFsync},
		{Name: "bit-flip-log", For: 5 * time.Second, begin: func(_ context.Context, a *attempt) (*active, error) {
			return a.damage(a.logFile(), flipBits)
		}},
		{Name: "bit-flip-snapshot", For: 5 * time.Second, Needs: hasSnapshot, needsLoad: true, begin: func(_ context.Context, a *attempt) (*active, error) {
			return a.damage("snapshots/*/state.bin", flipBits)
		}},
		{Name: "truncate-log", For: 5 * time.Second, begin: func(_ context.Context, a *attempt) (*active, error) {
			return a.damage(a.logFile(), truncate)
		}},
	}
}

// badDisk injects disk faults into one node. The leader is preferred, because its disk faults have the most impact.
func (a *attempt) badDisk(faults disk.Faults, down bool) (*active, error) {
	x := a.leader()
	if x == nil || x.Disk.Faults() != (disk.Faults{}) {
		return nil, errNotNow
	}
	before, exits := x.Disk.Counts(), len(x.Exits())
	one := []*node.Node{x}
	f := &active{make: func(context.Context) error { x.Disk.SetFaults(faults); return nil },
		end: func(context.Context) (bool, string, error) {
			x.Disk.SetFaults(disk.Faults{})
			c := x.Disk.Counts().Minus(before)
			proof := fmt.Sprintf("%s: of %d writes and %d syncs, %d were delayed, %d hung, %d failed with EIO and %d failed with ENOSPC",
				x.Name, c.Writes, c.Syncs, c.Delayed, c.Hung, c.Failed, c.NoRoom)
			if now := x.Exits(); len(now) > exits {
				last := now[len(now)-1]
				proof += fmt.Sprintf("; process exits: %d, the last with %v: %q", len(now)-exits, last, last.LastLine)
			}
			return c.Touched() > 0, proof, x.Start()
		}}
	if down {
		return f.on(one, one), nil
	}
	return f.on(one, nil), nil
}

// lyingFsync makes a node's disk ignore fsync, and then kills the server process. The writes survive in the page cache.
// lyingFsync does not simulate a power failure, because no consensus protocol tolerates the loss of synced writes.
func lyingFsync(_ context.Context, a *attempt) (*active, error) {
	f, err := a.badDisk(disk.Faults{Lie: true}, true)
	if err != nil {
		return nil, err
	}
	x := f.nodes[0]
	before := x.Disk.Counts()
	f.end = func(ctx context.Context) (bool, string, error) {
		err := x.Kill()
		lied, pending := x.Disk.Counts().Minus(before).Lied, x.Disk.Pending()
		x.Disk.SetFaults(disk.Faults{})
		x.Disk.Settle()
		if err == nil {
			err = x.Start()
		}
		return lied > 0, fmt.Sprintf("%s: %d syncs were ignored, and %d changes were not durable when the server was killed", x.Name, lied, pending), err
	}
	return f, nil
}

func hasSnapshot(w *World) string {
	for _, x := range w.Cluster.Nodes {
		if len(dataFiles(x, "snapshots/*/state.bin")) > 0 {
			return ""
		}
	}
	return "no node has a snapshot yet"
}

// dataFiles returns the files of a node that match a pattern. It leaves out a snapshot that is still being written.
func dataFiles(x *node.Node, pattern string) []string {
	found, _ := filepath.Glob(x.Disk.Path("data/" + pattern))
	return slices.DeleteFunc(found, func(path string) bool { return filepath.Ext(filepath.Dir(path)) == ".tmp" })
}

// change describes the damage to a file and holds the file's original contents.
type change struct {
	path        string
	was         []byte
	is          []byte
	length      int64 // length before the damage
	description string
}

// damage stops a node, corrupts one of its files and restarts it. When the fault ends, the file is repaired,
// except for pages that the server has overwritten since.
func (a *attempt) damage(pattern string, do func(*attempt, string) (change, error)) (*active, error) {
	// The nodes write their first snapshots at different times.
	a.free = slices.DeleteFunc(a.free, func(x *node.Node) bool { return len(dataFiles(x, pattern)) == 0 })
	x := a.anyFree()
	if x == nil {
		return nil, errNotNow
	}
	found := dataFiles(x, pattern)
	if len(found) == 0 {
		return nil, errNotNow
	}
	var c change
	exits := 0
	one := []*node.Node{x}
	f := &active{make: func(context.Context) (err error) {
		if err := x.Kill(); err != nil {
			return err
		}
		exits = len(x.Exits())
		// Unmount the disk and edit the backing file, so that no cache serves the old contents.
		if err := x.Disk.Unmount(); err != nil {
			return err
		}
		if c, err = do(a, found[len(found)-1]); err != nil {
			return err
		}
		return x.Start()
	}, end: func(context.Context) (bool, string, error) {
		now := x.Exits()
		proof := fmt.Sprintf("%s: %s", x.Name, c.description)
		stopped := len(now) > exits
		if stopped {
			last := now[len(now)-1]
			proof += fmt.Sprintf("; the server refused to start: %v, %q", last, last.LastLine)
		} else {
			proof += "; the server did not notice"
		}
		if err := x.Kill(); err != nil {
			return stopped, proof, err
		}
		if err := x.Disk.Unmount(); err != nil {
			return stopped, proof, err
		}
		err := c.repair()
		if err == nil {
			err = x.Start()
		}
		return stopped, proof, err
	}}
	return f.on(one, one), nil
}

// logFile randomly picks one of the files that hold the Raft log.
func (a *attempt) logFile() string {
	if a.rng.IntN(2) == 0 {
		return "raft.journal" // holds the newest entries
	}
	return "raft.db"
}

// used returns the written part of a preallocated file, without the trailing zeros.
func used(data []byte) []byte { return bytes.TrimRight(data, "\x00") }

// flipBits flips one bit in each of several random non-zero bytes of a file.
func flipBits(a *attempt, path string) (change, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return change{}, err
	}
	// Flip many bits, so that some of them hit the newest log entries, which the server reads at every start.
	const flips, tries = 24, 100_000
	c := change{path: path, length: int64(len(data))}
	bad := append([]byte(nil), data...)
	n, inUse := 0, max(len(used(data)), 1)
	for i := 0; i < tries && n < flips; i++ {
		if at := a.rng.IntN(inUse); bad[at] != 0 && bad[at] == data[at] {
			bad[at] ^= 1 << a.rng.IntN(8)
			n++
		}
	}
	c.was, c.is = data, bad
	c.description = fmt.Sprintf("%d bits flipped in %d bytes of %s", n, len(data), filepath.Base(path))
	return c, os.WriteFile(path, bad, 0o600)
}

// truncate shortens a file to half of its written length, not counting preallocated zeros.
func truncate(_ *attempt, path string) (change, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return change{}, err
	}
	half := int64(len(used(data)) / 2)
	return change{path: path, was: data, is: data[:half], length: int64(len(data)), description: fmt.Sprintf("%s truncated from %d to %d bytes", filepath.Base(path), len(data), half)},
		os.Truncate(path, half)
}

// pageSize is the unit in which the server writes its log files.
const pageSize = 4096

// repair undoes the damage, and keeps the server's later writes. It compares whole pages, because a single byte
// of a new record can happen to equal the damaged byte that it replaced.
func (c change) repair() error {
	now, err := os.ReadFile(c.path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil // the server has replaced the snapshot with a newer one
	case err != nil:
		return err
	case bytes.Equal(now, c.is):
		return os.WriteFile(c.path, c.was, 0o600)
	}
	for from := 0; from < len(c.is); from += pageSize {
		to := min(from+pageSize, len(c.is))
		if to <= len(now) && bytes.Equal(now[from:to], c.is[from:to]) {
			copy(now[from:to], c.was[from:to])
		}
	}
	return os.WriteFile(c.path, now, 0o600)
}
