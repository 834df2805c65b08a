package fsm_test

import (
	"compress/gzip"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/fsm/internal/generator"
	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// lastRecordedVersion is the latest released log version.
const lastRecordedVersion = 5

var recordSeeds = flag.Int("record", 0, "record this many logs for each released log version; existing files are kept")

func TestRecordLogs(t *testing.T) {
	if *recordSeeds == 0 {
		t.Skip("run with -record N to record the logs of a newly released version")
	}
	if err := os.MkdirAll(*recordings, 0o755); err != nil {
		t.Fatal(err)
	}
	for version := uint32(fsm.FirstVersion); version <= lastRecordedVersion; version++ {
		for seed := range *recordSeeds {
			file := filepath.Join(*recordings, fmt.Sprintf("v%d-%d.gz", version, seed))
			if _, err := os.Stat(file); err != nil {
				writeRecording(t, file, recordedInputs(t, version, uint64(seed), 700))
			}
		}
	}
}

// The log of a new log version is recorded only once, so this test keeps the recording code working between releases.
func TestNewlyRecordedLogsCanBeReplayed(t *testing.T) {
	for _, version := range []uint32{fsm.FirstVersion + 1, lastRecordedVersion} {
		file := filepath.Join(t.TempDir(), "new.gz")
		writeRecording(t, file, recordedInputs(t, version, 0, 50))
		replay(t, readRecording(t, file))
	}
}

// recordedInputs runs random commands at one log version, upgrades the cluster to the latest released version, and returns the
// log.
func recordedInputs(t *testing.T, version uint32, seed uint64, steps int) []string {
	c := &recorder{state: fsm.New(fsm.Options{})}
	program := proptest.Property{Run: func(r *proptest.Run) {
		c.Elect()
		c.Propose(fsm.RaiseVersion{Version: version}, lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
		g := generator.New(r, c, generator.Everything&^generator.Malformed, generator.Tenants...)
		run := func(steps int) {
			for range r.Steps(steps) {
				g.Step()
			}
		}
		run(steps)
		for _, cmd := range fsm.EveryCommand() {
			if encoded, err := fsm.EncodeCommand(cmd); err == nil && encoded.Needs() <= version {
				c.clock.Wait(time.Second)
				c.Propose(cmd)
			}
		}
		run(steps / 5)
		c.Propose(fsm.RaiseVersion{Version: lastRecordedVersion})
		run(steps / 10)
	}}
	if failure := program.Try(1000*uint64(version) + seed); failure != nil {
		t.Fatal(failure)
	}
	return c.inputs
}

// A recorder is a generator.Cluster that keeps its log as the text lines that the replay tests read.
type recorder struct {
	state       *fsm.FSM
	clock       generator.Clock
	index, term uint64
	inputs      []string
}

func (c *recorder) State() *fsm.FSM { return c.state }

func (c *recorder) Clock() *generator.Clock { return &c.clock }

func (c *recorder) apply(data []byte, err error) fsm.Outcome {
	proptest.Require(err == nil, "cannot encode a log entry: %v", err)
	c.index++
	c.inputs = append(c.inputs, fmt.Sprintf("entry %d %d %x", c.index, c.term, data))
	return c.state.Apply(&raft.Log{Index: c.index, Term: c.term, Data: data}).(fsm.Outcome)
}

func (c *recorder) Propose(cmds ...lease.Command) []lease.Reply {
	return c.apply(fsm.EncodeBatch(c.state.Status().Epoch.Index, c.clock.Now, c.clock.Date(), cmds)).Replies
}

func (c *recorder) ExpireAll() {
	for cmds := []lease.Command{lease.Tick{}}; len(cmds) > 0; cmds = c.state.Due(100) {
		c.Propose(cmds...)
	}
}

func (c *recorder) Elect() {
	c.term++
	c.apply(fsm.EncodeLead(fsm.Lead{Node: "n", ClusterID: "c1"}, c.clock.Date()))
}

func (c *recorder) Recover() {
	c.index++
	c.inputs = append(c.inputs, fmt.Sprintf("recover %d %d", c.index, c.term))
	c.state.Recover(recordedRecovery(c.index, c.term))
	c.Elect()
}

// recordedRecovery returns the recovery that a line "recover INDEX TERM" describes.
func recordedRecovery(index, term uint64) fsm.Recovery {
	return fsm.Recovery{Index: index, Term: term, Lineage: "l", Fence: time.Second}
}

func (c *recorder) Backup() generator.Backup {
	backup, err := generator.TakeBackup(c.state)
	proptest.Require(err == nil, "cannot take a backup: %v", err)
	return backup
}

// ReloadReplica does nothing, because the test that replays the recorded log restores its own replica from snapshots.
func (c *recorder) ReloadReplica() {}

func writeRecording(t *testing.T, file string, inputs []string) {
	const entriesPerSnapshot = 100
	var lines []string
	replica, kinds := newTranscriber(t), map[string]bool{}
	for i, input := range inputs {
		lines = append(append(lines, input), replica.apply(input)...)
		// Some kinds of snapshot records exist only briefly, so a snapshot is also saved whenever it contains a kind not seen
		// before.
		snapshot, known := snapshotBytes(t, replica.FSM), len(kinds)
		if addRecordKinds(t, kinds, snapshot); len(kinds) > known || (len(inputs)-1-i)%entriesPerSnapshot == 0 {
			lines = append(lines, fmt.Sprintf("snapshot %x", snapshot))
		}
	}
	out, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	packer, _ := gzip.NewWriterLevel(out, gzip.BestCompression)
	if _, err := fmt.Fprintln(packer, strings.Join(lines, "\n")); err != nil {
		t.Fatal(err)
	}
	if err := packer.Close(); err != nil {
		t.Fatal(err)
	}
}

func addRecordKinds(t *testing.T, kinds map[string]bool, snapshot []byte) {
	records, err := fsm.OpenSnapshot(snapshot)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range records {
		kinds[kindOf("record", r)] = true
	}
}
