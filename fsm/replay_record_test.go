package fsm_test

import (
	"compress/gzip"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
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
const lastRecordedVersion = 10

var recordSeeds = flag.Int("record", 0, "record this many mixed logs of the latest released log version; existing files are kept")

// anySubject mixes all kinds of commands that a correct client or leader sends.
const anySubject = generator.Everything &^ generator.Malformed

// A log of all subjects rarely reaches the rules that need several steps, so further logs concentrate on one subject each.
var subjects = map[string]generator.Scope{
	"editions":  generator.Editions | generator.AllRules,
	"lifecycle": generator.Editions | generator.Lifecycle | generator.LateExpiry,
	"terms":     generator.Editions | generator.Lifecycle | generator.AllRules | generator.ChangingTerms,
	"mirrors":   generator.Editions | generator.Mirrors,
	"clocks":    generator.Lifecycle | generator.WrongClocks | generator.Disasters,

	"grace":            generator.GraceRenewals | generator.Editions | generator.Lifecycle,
	"separate-seats":   generator.SeparateSeats | generator.Editions | generator.Lifecycle,
	"overdraft":        generator.Overdrafts,
	"later-versions":   generator.LaterVersions | generator.Editions | generator.Lifecycle,
	"several-editions": generator.SeveralEditions,

	"named-users": generator.NamedUsers | generator.Editions | generator.Lifecycle | generator.AllRules,
	"spellings":   generator.Spellings | generator.NamedUsers | generator.Mirrors | generator.AllRules,
}

const logsPerSubject = 3

func TestRecordLogs(t *testing.T) {
	if *recordSeeds == 0 {
		t.Skip("run with -record N to record the logs of a newly released version")
	}
	if err := os.MkdirAll(*recordings, 0o755); err != nil {
		t.Fatal(err)
	}
	record := func(name string, scope generator.Scope, logs, steps int) {
		for seed := range logs {
			file := filepath.Join(*recordings, fmt.Sprintf("v%d-%s%d.gz", lastRecordedVersion, name, seed))
			if !exists(file) {
				writeRecording(t, file, recordedInputs(t, scope, uint64(seed), steps))
			}
		}
	}
	for name, script := range scripts {
		if file := filepath.Join(*recordings, fmt.Sprintf("v%d-%s.gz", lastRecordedVersion, name)); !exists(file) {
			writeRecording(t, file, script())
		}
	}
	record("", anySubject, *recordSeeds, 700)
	for name, scope := range subjects {
		record(name+"-", scope, logsPerSubject, 400)
	}
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// idleSeatAndCrowd returns a log with two cases that random programs do not reach. A seat is reclaimed as idle, and more
// requests join a long queue in one entry than its limit on work allows.
func idleSeatAndCrowd() []string {
	const crowd = 450
	c := &recorder{state: fsm.New(fsm.Options{})}
	c.Elect()
	c.Propose(fsm.RaiseVersion{Version: lastRecordedVersion})

	sold := lease.License{ID: "L-1", Vendor: "acme", Tenant: lease.DefaultTenant}
	var items []lease.Item
	for i, feature := range []string{"cad", "mesh"} {
		seats := []int{5000, 1}[i] // each waiter claims a seat of cad while it waits for mesh
		sold.Entitlements = append(sold.Entitlements, lease.Entitlement{
			Feature: feature, Version: "1", Count: seats, Serial: feature, Share: lease.ShareRule{MaxSessions: 1},
			Profile: lease.Profile{Lifespan: time.Minute, Grace: time.Minute},
		})
		items = append(items, lease.Item{Feature: feature, Count: 1})
	}
	policy := lease.Policy{Tenant: lease.DefaultTenant, Rules: []lease.Rule{{Kind: lease.RuleIdleTimeout, Time: time.Hour}}}
	c.Propose(lease.InstallLicense{License: sold}, lease.ApplyPolicy{Policy: policy, Expected: lease.AnyVersion})

	session := func(n int) lease.SessionRef { return lease.SessionRef{ID: lease.SessionID{1, byte(n), byte(n >> 8)}} }
	var requests []lease.Command
	for n := range 1 + 2*crowd {
		who := lease.Principal{User: fmt.Sprint("user-", n), Host: "h1"}
		requests = append(requests, lease.Checkout{Tenant: lease.DefaultTenant, Session: session(n), Principal: who, Items: items, Wait: time.Minute})
	}
	for entry := range slices.Chunk(requests, crowd) {
		c.Propose(entry...)
	}

	c.Propose(lease.Renew{Session: session(0), Idle: 2 * time.Hour})
	c.Propose(lease.CheckIn{Session: session(0)})
	return c.inputs
}

// The log of a new log version is recorded only once, so this test keeps the recording code working between releases.
func TestNewlyRecordedLogsCanBeReplayed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "new.gz")
	writeRecording(t, file, recordedInputs(t, anySubject, 0, 50))
	replay(t, readRecording(t, file))
}

// recordedInputs runs random commands at the latest released log version, and returns the log.
func recordedInputs(t *testing.T, scope generator.Scope, seed uint64, steps int) []string {
	const version = lastRecordedVersion
	c := &recorder{state: fsm.New(fsm.Options{})}
	program := proptest.Property{Run: func(r *proptest.Run) {
		c.Elect()
		c.Propose(fsm.RaiseVersion{Version: version}, lease.RotateBorrowKey{Kid: "k", Public: [32]byte{1}, Seed: [32]byte{2}})
		g := generator.New(r, c, scope, generator.Tenants...)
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
