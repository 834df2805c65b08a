package fsm_test

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
)

// Fixtures of released formats stay in testdata permanently. Each directory testdata/vN has a log (log.hex, with an index,
// a term and an entry on each line), the snapshot after that log, and the state hash.
var update = flag.Bool("update", false, "write the fixtures of fixtureVersion; existing fixtures are never overwritten")

// fixtureVersion names the directory in testdata to which the -update flag writes fixtures. Increase it when the format of log
// entries or snapshots changes.
const fixtureVersion = "v10"

func TestWriteFixtures(t *testing.T) {
	if !*update {
		t.Skip("run with -update to write the fixtures of a new version")
	}
	dir := filepath.Join("testdata", fixtureVersion)
	if _, err := os.Stat(dir); err == nil {
		t.Fatalf("%s is released and must not change; raise fixtureVersion", dir)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	logs := randomLog(t, 2026, 120)
	f := fsm.New(fsm.Options{})
	for _, l := range logs {
		f.Apply(l)
	}
	st := f.Status()
	data, err := fsm.EncodeBatch(st.Epoch.Index, st.Now+1, startDate, fsm.EveryCommand())
	if err != nil {
		t.Fatal(err)
	}
	last := &raft.Log{Index: uint64(len(logs) + 1), Term: st.Epoch.Term, Data: data}
	f.Apply(last)
	var text bytes.Buffer
	for _, l := range append(logs, last) {
		fmt.Fprintf(&text, "%d %d %x\n", l.Index, l.Term, l.Data)
	}
	hash := f.Status().StateHash
	for name, data := range map[string][]byte{
		"log.hex": text.Bytes(), "snapshot.hex": []byte(hex.EncodeToString(snapshotBytes(t, f)) + "\n"), "state-hash": []byte(hex.EncodeToString(hash[:]) + "\n"),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// Every released format of commands and snapshots must still decode to the same state.
func TestReleasedFormatsStillDecodeToTheSameState(t *testing.T) {
	dirs, err := filepath.Glob("testdata/v*")
	if err != nil || len(dirs) == 0 {
		t.Fatalf("no fixtures: %v", err)
	}
	for _, dir := range dirs {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			want := strings.TrimSpace(readFixture(t, dir, "state-hash"))
			applied := fsm.New(fsm.Options{Fatal: func(err error) { t.Fatal(err) }})
			lines := bufio.NewScanner(strings.NewReader(readFixture(t, dir, "log.hex")))
			lines.Buffer(nil, 4*fsm.MaxEntryBytes)
			for lines.Scan() {
				l := &raft.Log{}
				if _, err := fmt.Sscanf(lines.Text(), "%d %d %x", &l.Index, &l.Term, &l.Data); err != nil {
					t.Fatal(err)
				}
				applied.Apply(l)
			}
			snap, err := hex.DecodeString(strings.TrimSpace(readFixture(t, dir, "snapshot.hex")))
			if err != nil {
				t.Fatal(err)
			}
			restored := restore(t, snap)
			for name, f := range map[string]*fsm.FSM{"log": applied, "snapshot": restored} {
				if hash := f.Status().StateHash; hex.EncodeToString(hash[:]) != want {
					t.Errorf("the %s gives the state hash %x, but the released hash is %s", name, hash, want)
				}
			}
			if !bytes.Equal(withoutMessages(t, snapshotBytes(t, applied)), withoutMessages(t, snapshotBytes(t, restored))) {
				t.Error("log and snapshot give different states")
			}
			if filepath.Base(dir) == fixtureVersion && !bytes.Equal(snapshotBytes(t, applied), snap) {
				t.Error("the snapshot of this version differs from the released one")
			}
			if sessions, leases := counts(restored); sessions == 0 || leases == 0 {
				t.Errorf("the fixture has only %d sessions and %d leases", sessions, leases)
			}
		})
	}
}

func readFixture(t *testing.T, dir, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
