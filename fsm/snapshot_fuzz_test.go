package fsm_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// FuzzSnapshot checks that a snapshot with a valid checksum is either rejected or gives a state that satisfies the ledger's
// invariants, survives a round trip, and can apply requests without a panic.
func FuzzSnapshot(f *testing.F) {
	snapshots := [][]byte{busySnapshot(f)}
	released, err := filepath.Glob("testdata/v*/snapshot.hex")
	if len(released) == 0 {
		f.Fatal("no released snapshots:", err)
	}
	for _, name := range released {
		text, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		snap, err := hex.DecodeString(strings.TrimSpace(string(text)))
		if err != nil {
			f.Fatal(err)
		}
		snapshots = append(snapshots, snap)
	}
	for _, snap := range snapshots {
		body := snap[:len(snap)-crc32.Size]
		restore(f, withChecksum(body)) // a rejected seed would test nothing
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		m := fsm.New(fsm.Options{Fatal: func(error) {}})
		if m.Restore(readerOf(withChecksum(body))) != nil {
			return
		}
		m.Read(func(ld *lease.Ledger) {
			if err := ld.Check(); err != nil {
				t.Fatal(err)
			}
		})
		written := snapshotBytes(t, m)
		if !bytes.Equal(snapshotBytes(t, restore(t, written)), written) {
			t.Error("the state changed in a round trip")
		}
		exerciseState(t, m)
	})
}

func withChecksum(body []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(body), crc32.Checksum(body, fsm.CRCTable))
}
