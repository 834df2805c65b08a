package generator

import (
	"bytes"
	"time"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/internal/proptest"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A Backup is a backup file and its checksum.
type Backup struct {
	File []byte
	Sum  [32]byte
}

// TakeBackup writes a backup, and returns an error if it cannot be read again.
func TakeBackup(state *fsm.FSM) (Backup, error) {
	var file bytes.Buffer
	if _, err := state.Backup("n", "test", time.Unix(0, 0)).WriteTo(&file); err != nil {
		return Backup{}, err
	}
	backup, err := fsm.ReadBackup(bytes.NewReader(file.Bytes()))
	if err != nil {
		return Backup{}, err
	}
	return Backup{File: file.Bytes(), Sum: backup.Sum}, nil
}

// Commands returns the commands that upload the backup in at least two parts, restore it, and give the cluster an ID.
func (b Backup) Commands(clusterID string) (cmds []lease.Command) {
	size := min(fsm.MaxPart, (len(b.File)+1)/2)
	for at := 0; at < len(b.File); at += size {
		cmds = append(cmds, fsm.RestorePart{Sum: b.Sum, Offset: uint64(at), Data: b.File[at:min(len(b.File), at+size)]})
	}
	return append(cmds, fsm.Restore{Sum: b.Sum, Size: uint64(len(b.File)), ClusterID: clusterID, By: "root"})
}

func (g *Generator) elect() { g.cluster.Elect() }

// reloadReplica does nothing at the first log version, which has a rule on which a restored replica can disagree.
func (g *Generator) reloadReplica() {
	if g.cluster.State().LogVersion() > fsm.FirstVersion {
		g.cluster.ReloadReplica()
	}
}

func (g *Generator) takeBackup() { g.backup = g.cluster.Backup() }

// restore restores the last backup. If it changes the cluster's ID, that backup is another cluster's from then on.
func (g *Generator) restore() {
	id := g.cluster.State().Status().ClusterID
	if g.sometimes(Disasters, 5) {
		id += "+"
	}
	var entry []lease.Command
	for _, cmd := range g.backup.Commands(id) {
		if len(entry) > 0 && g.r.OneIn(2) {
			g.propose(entry...)
			entry = nil
			if g.r.OneIn(2) {
				g.reloadReplica()
			}
		}
		entry = append(entry, cmd)
	}
	g.propose(entry...)
	g.waitForFence()
}

func (g *Generator) abandonRestore() {
	g.propose(fsm.RestorePart{Sum: [32]byte{1}, Data: []byte("an upload that is never completed")})
}

func (g *Generator) recoverCluster() {
	g.cluster.Recover()
	g.waitForFence()
}

func (g *Generator) fence() {
	if g.r.OneIn(2) {
		g.propose(lease.Fence{})
	} else {
		ago := proptest.Pick(g.r, 0, time.Minute, time.Hour)
		g.propose(lease.FenceLostGrants{Since: max(1, g.cluster.State().Status().Now.Add(-ago))})
	}
	g.waitForFence()
}

// waitForFence usually lets enough time pass that checkouts resume. Without LateExpiry the time does not depend on the
// state, so that it is the same with and without a second tenant.
func (g *Generator) waitForFence() {
	if g.sometimes(Disasters, 6) {
		g.propose(g.liftFence(g.tenant()))
	}
	if g.has(LateExpiry) && !g.r.OneIn(4) {
		g.cluster.Clock().Wait(g.cluster.State().Fence())
		return
	}
	g.cluster.Clock().Wait(g.r.Seconds(0, 150))
	g.cluster.ExpireAll()
}

func (g *Generator) liftFence(t *tenant) lease.Command {
	return lease.LiftFence{Tenant: t.name, Feature: proptest.Pick(g.r, "", "cad"), By: "root"}
}
