package cluster

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

func TestRecoveryRehearsalDoesNotAffectTheOriginalCluster(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		ended := &exitReasons{}
		nodes := startThreeWith(t, func(c *Config) { c.Fatal = ended.fatal })
		leader := leaderOf(t, nodes...)
		_, err := leader.Propose(t.Context(), licenseOf(2))
		must(t, err)
		time.Sleep(5 * time.Second)
		original := others(nodes, leader)[0]
		crash(t, original)
		o := recoverOptionsOf(original)
		o.Rehearsal = true
		recovery, err := OpenRecovery(o)
		must(t, err)
		_, err = recovery.Commit()
		must(t, errors.Join(err, recovery.Close()))
		// Start the node of the recovery drill at an address that the production cluster knows.
		rehearsal := leaderOf(t, start(t, restartConfig(original)))
		time.Sleep(time.Minute)

		propose(t, leader)
		if !hasLicense(rehearsal) || !anyContains(rehearsal.Alarms(), "rehearsal") {
			t.Errorf("the copy lacks the license or the alarm: %q", rehearsal.Alarms())
		}
		if alarms := leader.Alarms(); anyContains(alarms, rehearsal.ID()) || ended.anyMentions("") {
			t.Errorf("the original cluster has noticed the copy: %q", alarms)
		}
		if key := clusterKeyOf(rehearsal); key == clusterKeyOf(leader) || key == (lease.ClusterSeed{}) {
			t.Error("the copy has no cluster key of its own")
		}

		crash(t, rehearsal)
		recovery, err = OpenRecovery(recoverOptionsOf(rehearsal))
		must(t, err)
		defer recovery.Close()
		if recovery.Plan.RehearsalID == "" {
			t.Error("a second recovery of the copy is not a rehearsal")
		}
	})
}

func clusterKeyOf(n *Node) (seed lease.ClusterSeed) {
	n.ReadStale(func(ld *lease.Ledger) { seed, _ = ld.ClusterSeed() })
	return seed
}

func TestRestoreKeepsTestClustersSeparateFromProduction(t *testing.T) {
	onFakeNetwork(t, func(t *testing.T) {
		single := func(name string) *Node {
			return leaderOf(t, start(t, testConfig(t, name, filepath.Join(t.TempDir(), name), 1)))
		}
		restore := func(n *Node, file []byte, o RestoreOptions) error {
			_, err := n.Restore(t.Context(), bytes.NewReader(file), o)
			return err
		}
		production, other, test := single("production"), single("other"), single("test")
		for _, n := range []*Node{production, other} {
			_, err := n.Propose(t.Context(), licenseOf(2))
			must(t, err)
		}
		original := backupFile(t, production)
		for range 2 {
			must(t, restore(test, original, RestoreOptions{Rehearsal: true}))
		}
		if id := test.FSM().Status().ClusterID; id != fsm.RehearsalID(production.FSM().Status().ClusterID) || !hasLicense(test) {
			t.Fatalf("the test cluster has the ID %s, or lacks the license", id)
		}

		for want, err := range map[string]error{
			"this cluster made the backup": restore(production, original, RestoreOptions{Rehearsal: true}),
			"has licenses of its own":      restore(other, original, RestoreOptions{Rehearsal: true}),
			"a rehearsal made the backup":  restore(production, backupFile(t, test), RestoreOptions{TakeClusterID: true}),
			"this cluster is a rehearsal":  restore(test, original, RestoreOptions{TakeClusterID: true}),
		} {
			if !errors.Is(err, ErrBadBackup) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want a refusal with %q", err, want)
			}
		}
	})
}
