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

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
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
				writeRecording(t, file, recordedInputs(t, version, uint64(seed)))
			}
		}
	}
}

// recordedInputs runs a random mixture at one log version, and then upgrades it to the latest released
// version. Two of three mixtures compete for a few features, so that queues and bookings are busy.
func recordedInputs(t *testing.T, version uint32, seed uint64) []string {
	m := newMixture(1000*uint64(version) + seed)
	m.version, m.unjudged, m.diverges = version, true, version == fsm.FirstVersion
	m.features = [][]string{nil, {"cad", "cad", "mesh"}, {"draft", "solver", "units", "paint"}}[seed%3]
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	added := version5Mixture{mixture: m}
	steps := func(n int) {
		for range n {
			check(m.step())
			if m.version >= 5 && m.chance(2) {
				check(added.step())
			}
		}
	}
	check(m.start())
	steps(500)
	token := access.Token{ID: "0123456789abcdef", Digest: access.Digest{1}, Role: access.Admin}
	check(m.apply(0, fsm.CreateToken{Token: token, First: true}, fsm.RevokeToken{ID: token.ID}, lease.Fence{}))
	for _, c := range fsm.EveryCommand() {
		if encoded, err := fsm.EncodeCommand(c); err == nil && encoded.Needs() <= version {
			check(m.apply(time.Second, c))
		}
	}
	steps(100)
	m.version = lastRecordedVersion
	check(m.apply(0, fsm.RaiseVersion{Version: m.version}))
	steps(50)
	return m.inputs
}

func writeRecording(t *testing.T, file string, inputs []string) {
	const entriesPerSnapshot = 100
	var lines []string
	replica, kinds := newTranscriber(t), map[string]bool{}
	for i, input := range inputs {
		lines = append(append(lines, input), replica.apply(input)...)
		// Some kinds of records exist only briefly, so a snapshot is also kept when it has a new kind.
		snapshot, known := bytesOf(t, replica.FSM), len(kinds)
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

// forVersion removes from a command what a leader would not propose at an older log version.
func forVersion(cmd lease.Command, version uint32) lease.Command {
	if version >= 4 {
		return cmd
	}
	switch c := cmd.(type) {
	case lease.InstallLicense:
		c.Licence.Entitlements = slices.Clone(c.Licence.Entitlements)
		for i := range c.Licence.Entitlements {
			e := &c.Licence.Entitlements[i]
			if e.Attributes = nil; version < 2 {
				e.Share.Total = 0
			}
		}
		return c
	case lease.ApplyPolicy:
		c.Policy.Rules = slices.Clone(c.Policy.Rules)
		for i := range c.Policy.Rules {
			c.Policy.Rules[i].Vendor, c.Policy.Rules[i].Per = "", lease.Everybody
		}
		return c
	case lease.HoldBooking:
		return c.MakeBooking
	}
	return cmd
}
