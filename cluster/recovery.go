package cluster

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/records"
	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/fsm"
)

// recoveryIndexJump is added to the log index during a recovery. The new index is above any entry that the lost nodes
// could have written, so Raft can never mistake their logs for the recovered log.
const recoveryIndexJump = 1 << 32

// RecoverOptions are the options of OpenRecovery.
type RecoverOptions struct {
	DataDir     string
	Name        string // the node's name
	RaftAddress string // the address at which other nodes will reach it
	// RaftTLS is the same as Config.RaftTLS.
	RaftTLS func() (dial, accept *tls.Config)
	// Fence is how long checkouts are refused after the recovery. See lease.Ledger.Recover.
	Fence time.Duration
	// Rehearsal turns a copy of a node's data into a separate cluster. The original cluster may be running.
	Rehearsal bool
}

// RecoveryPlan describes what a recovery would do.
type RecoveryPlan struct {
	DataDir   string `json:"data_dir"`
	ClusterID string `json:"cluster_id"`
	OldID     string `json:"old_id"`
	NewID     string `json:"new_id"`
	Address   string `json:"address"`
	// LastIndex, LastTerm and LastAt describe the last entry in this node's log. Entries after LastIndex are lost, even
	// if other nodes acknowledged them.
	LastIndex uint64    `json:"last_index,string"`
	LastTerm  uint64    `json:"last_term,string"`
	LastAt    time.Time `json:"last_at"`
	// Uncertain is the number of entries at the end of the log that are not known to be committed. The recovery treats
	// these entries as committed and applies them.
	Uncertain uint64            `json:"uncertain,string"`
	Members   []RecoveredMember `json:"members"` // members before the recovery
	Sessions  int               `json:"sessions"`
	Leases    int               `json:"leases"`
	Seats     int               `json:"seats_in_use"`
	Licenses  int               `json:"licenses"`
	// Recoveries is the number of recoveries of this cluster, including this one.
	Recoveries uint64 `json:"recoveries,string"`
	FenceMs    int64  `json:"checkouts_wait_ms"`
	// RehearsalID is the new cluster ID, if the recovery is a rehearsal.
	RehearsalID string `json:"rehearsal_id,omitempty"`
}

// RecoveredMember is a member of the cluster before the recovery.
type RecoveredMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
	// Answers is true if the member's Raft address accepts connections.
	Answers bool `json:"answers"`
}

// Recovery restores service after a cluster has lost its quorum. It works on the data directory of one stopped node.
// The node becomes the only voter, and the cluster continues from that node's state.
//
// The Raft library's RecoverCluster function is not used, because it keeps the server ID and the log index. With
// RecoverCluster, old nodes that came back could overwrite the recovered node, or join it with different entries at the
// same log indexes. Recovery prevents both problems by giving the node a new server ID and a much higher log index.
type Recovery struct {
	Plan RecoveryPlan
	opts RecoverOptions
	dir  *storage.Dir
	next storage.Recovered
	self Member // this node before the recovery
}

// OpenRecovery locks and reads the data directory, and describes the recovery in Plan. Nothing changes until Commit is
// called. OpenRecovery fails if the server is running or a quorum of voters is reachable.
func OpenRecovery(o RecoverOptions) (_ *Recovery, err error) {
	if _, err := checkAddr("Raft address", o.RaftAddress); err != nil {
		return nil, err
	}
	r := &Recovery{opts: o, next: storage.Recovered{State: fsm.New(fsm.Options{})}}
	if r.dir, err = storage.OpenForRecovery(o.DataDir, o.Name); err != nil {
		return nil, err
	}
	if err = r.read(); err == nil && !r.next.Rehearsal {
		err = r.checkMajorityLost()
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Close unlocks the data directory.
func (r *Recovery) Close() error { return r.dir.Close() }

// read replays the directory's snapshot and log into a new state machine, and fills in r.Plan.
func (r *Recovery) read() error {
	id := r.dir.ID
	machine := r.next.State
	log, err := replayStored(r.dir.Log, r.dir.Snapshots, machine)
	if err != nil {
		return err
	}
	r.Plan = RecoveryPlan{DataDir: r.opts.DataDir, OldID: id, Address: r.opts.RaftAddress, LastIndex: log.index, LastTerm: log.term, LastAt: log.at}
	r.next.Former = log.members
	st := machine.Status()
	r.next.Rehearsal = r.opts.Rehearsal || fsm.IsRehearsal(st.ClusterID) // a rehearsal never becomes the original cluster
	if st.ClusterID == "" || len(r.next.Former) == 0 {
		return fmt.Errorf("cannot recover %s: it was never a member of a cluster; run the recovery on a node that was", id)
	}
	current, err := r.dir.Term()
	if err != nil {
		return err
	}
	r.next.Index = r.Plan.LastIndex + recoveryIndexJump
	r.next.Term = max(current, r.Plan.LastTerm) + 1
	if known := max(r.dir.Log.Applied.Load(), log.snapshot); r.Plan.LastIndex > known {
		r.Plan.Uncertain = r.Plan.LastIndex - known
	}
	var random [4]byte
	rand.Read(random[:]) // never fails
	lineage := hex.EncodeToString(random[:])
	b := machine.Backup(id, "", time.Now()).Header
	r.self = Member{ID: id, ClusterID: st.ClusterID, Recoveries: st.Recoveries}
	r.Plan.ClusterID = st.ClusterID
	r.Plan.NewID = r.opts.Name + "-" + lineage
	r.next.Self = raft.Server{ID: raft.ServerID(r.Plan.NewID), Address: raft.ServerAddress(r.opts.RaftAddress)}
	r.Plan.Sessions = b.Sessions
	r.Plan.Leases = b.Leases
	r.Plan.Seats = b.SeatsInUse
	r.Plan.Licenses = b.Licenses
	machine.Recover(fsm.Recovery{Index: r.next.Index, Term: r.next.Term, Lineage: lineage, Fence: r.opts.Fence, Rehearsal: r.next.Rehearsal})
	if r.next.Rehearsal {
		r.Plan.RehearsalID = machine.Status().ClusterID
	}
	r.Plan.Recoveries = machine.Status().Recoveries
	r.Plan.FenceMs = machine.Fence().Milliseconds()
	return nil
}

// Commit writes the recovered state to the data directory and returns the path where the old files are kept. See
// storage.Dir.Replace.
func (r *Recovery) Commit() (kept string, err error) {
	r.completeHistory()
	if err := r.dir.KeepOwner(records.HistoryDir(r.opts.DataDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("recovery failed: %w", err)
	}
	return r.dir.Replace(r.next)
}

// completeHistory replays the log into the usage history. After a crash, the history lacks the last entries, and the
// recovered node will not replay them. If this fails, reports state the gap.
func (r *Recovery) completeHistory() {
	recorder, err := records.Open(records.Config{DataDir: r.opts.DataDir, Logger: hclog.NewNullLogger()})
	if err != nil {
		return
	}
	defer recorder.Close()
	_, _ = replayStored(r.dir.Log, r.dir.Snapshots, fsm.New(fsm.Options{Observe: recorder.Observe, Restored: recorder.Restored}))
	recorder.History.Persist()
}
