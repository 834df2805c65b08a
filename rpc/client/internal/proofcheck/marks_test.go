package proofcheck

import (
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seatkeeper/seatkeeper/lease/proof"
)

func at(index uint64) proof.Position { return proof.Position{Epoch: 1, Index: index, Run: "a"} }

func TestClientSavesTheHighestLogIndexForALimitedNumberOfClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "marks")
		if err := os.WriteFile(path, []byte("null"), 0o600); err != nil {
			t.Fatal(err)
		}
		hear := func(m *Marks, key string, index uint64) {
			time.Sleep(time.Millisecond)
			if err := m.advance(key, m.now()[key].Mark, at(index)); err != nil {
				t.Fatal(err)
			}
		}
		early, late := LoadMarks(path), LoadMarks(path)
		for i := range 2 * maxMarks {
			hear(early, strconv.Itoa(i), 1)
		}
		hear(early, "shared", 5)
		hear(late, "shared", 9)
		early.Save()
		next := LoadMarks(path)
		if err := next.advance("shared", next.now()["shared"].Mark, at(7)); err == nil || len(next.now()) != maxMarks {
			t.Errorf("going back gives %v, with %d marks", err, len(next.now()))
		}
	})
}
