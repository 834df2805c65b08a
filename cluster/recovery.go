package cluster

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/fsm"
)

// recoveryLift is how far the log's index is lifted: above all entries that the lost nodes can
// have written since, so that no log of theirs ever seems to agree.
const recoveryLift = 1 << 32

// RecoverOptions say what is recovered.
type RecoverOptions struct {
	DataDir     string
	Name        string // of the node
	RaftAddress string // at which others will reach it
	// RaftTLS is that of the node's Config.
	RaftTLS func() (dial, accept *tls.Config)
	// Fence is for how long checkouts wait afterwards; see lease.Book.Recover.
	Fence time.Duration
}

// RecoveryPlan is what a recovery would do.
type RecoveryPlan struct {
	DataDir   string `json:"data_dir"`
	ClusterID string `json:"cluster_id"`
	OldID     string `json:"old_id"`
	NewID     string `json:"new_id"`
	Address   string `json:"address"`
	// LastIndex, LastTerm and LastAt are of the last entry in this node's log. What the
	// others acknowledged behind it is lost.
	LastIndex uint64    `json:"last_index,string"`
	LastTerm  uint64    `json:"last_term,string"`
	LastAt    time.Time `json:"last_at"`
	// Uncertain entries at the end were not known to be acknowledged; they count from now.
	Uncertain uint64            `json:"uncertain,string"`
	Members   []RecoveredMember `json:"members"` // until now
	Sessions  int               `json:"sessions"`
	Leases    int               `json:"leases"`
	Seats     int               `json:"seats_in_use"`
	Licences  int               `json:"licenses"`
	// Recoveries counts this one.
	Recoveries uint64 `json:"recoveries,string"`
	FenceMs    int64  `json:"checkouts_wait_ms"`
}

// RecoveredMember is a member of the cluster before the recovery.
type RecoveredMember struct {
	ID      string `json:"id"`
	Address string `json:"address"`
	Voter   bool   `json:"voter"`
	// Answers: something takes connections at its Raft address.
	Answers bool `json:"answers"`
}

// Recovery is a recovery from the loss of the majority, about to be done on the data
// directory of a stopped node: it becomes the only voter of the cluster, which goes on with
// what this node knows. Raft's own RecoverCluster keeps the server id and the place in the
// log; then the old nodes, should they come back, could overwrite it as its leaders, or
// join with logs that seem to agree. Here it becomes another server, far ahead.
type Recovery struct {
	Plan RecoveryPlan
	opts RecoverOptions
	dir  *storage.Dir
	next storage.Recovered
	self Member // as it was until now
}

// OpenRecovery locks the data directory, reads all of it, and says in Plan what would be
// done. Nothing is changed before Commit. It refuses while the server runs, and while a
// majority of voters answers.
func OpenRecovery(o RecoverOptions) (_ *Recovery, err error) {
	if _, err := checkAddr("Raft address", o.RaftAddress); err != nil {
		return nil, err
	}
	r := &Recovery{opts: o, next: storage.Recovered{State: fsm.New(fsm.Options{})}}
	if r.dir, err = storage.OpenForRecovery(o.DataDir, o.Name); err != nil {
		return nil, err
	}
	if err = r.read(); err == nil {
		err = r.checkMajorityLost()
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

// Close lets go of the directory.
func (r *Recovery) Close() error { return r.dir.Close() }

// read applies all that the directory holds to a state machine of its own.
func (r *Recovery) read() (err error) {
	defer func() {
		if x := recover(); x != nil {
			err = fmt.Errorf("the log cannot be replayed: %v", x)
		}
	}()
	id, machine := r.dir.ID, r.next.State
	r.Plan = RecoveryPlan{DataDir: r.opts.DataDir, OldID: id, Address: r.opts.RaftAddress}
	from, err := r.replay(r.dir.Log, r.dir.Snapshots)
	if err != nil {
		return err
	}
	st := machine.Status()
	if st.ClusterID == "" || len(r.next.Former) == 0 {
		return fmt.Errorf("%s was never a member of a cluster: recover the node that was", id)
	}
	current, err := r.dir.Term()
	if err != nil {
		return err
	}
	r.next.Index, r.next.Term = r.Plan.LastIndex+recoveryLift, max(current, r.Plan.LastTerm)+1
	if known := max(r.dir.Log.Applied.Load(), from); r.Plan.LastIndex > known {
		r.Plan.Uncertain = r.Plan.LastIndex - known
	}
	var random [4]byte
	rand.Read(random[:]) // never fails
	lineage := hex.EncodeToString(random[:])
	b := machine.Backup(id, "", time.Now()).Header
	r.self = Member{ID: id, ClusterID: st.ClusterID, Recoveries: st.Recoveries}
	r.Plan.ClusterID, r.Plan.NewID = st.ClusterID, r.opts.Name+"-"+lineage
	r.next.Self = raft.Server{ID: raft.ServerID(r.Plan.NewID), Address: raft.ServerAddress(r.opts.RaftAddress)}
	r.Plan.Sessions, r.Plan.Leases, r.Plan.Seats, r.Plan.Licences = b.Sessions, b.Leases, b.SeatsInUse, b.Licences
	machine.Recover(fsm.Recovery{Index: r.next.Index, Term: r.next.Term, Lineage: lineage, Fence: r.opts.Fence})
	r.Plan.Recoveries, r.Plan.FenceMs = machine.Status().Recoveries, machine.Fence().Milliseconds()
	return nil
}

// replay restores the newest snapshot, which ends at from, and applies the log behind it.
func (r *Recovery) replay(log raft.LogStore, snaps raft.SnapshotStore) (from uint64, err error) {
	list, err := snaps.List()
	if err != nil {
		return 0, err
	}
	p, machine := &r.Plan, r.next.State
	if len(list) > 0 {
		meta, state, err := snaps.Open(list[0].ID)
		if err != nil {
			return 0, err
		}
		if err := machine.Restore(state); err != nil {
			return 0, err
		}
		p.LastIndex, p.LastTerm = meta.Index, meta.Term
		r.next.Former = meta.Configuration.Servers
	}
	from = p.LastIndex
	last, err := log.LastIndex()
	if err != nil {
		return 0, err
	}
	for i := from + 1; i <= last; i++ {
		var l raft.Log
		if err := log.GetLog(i, &l); err != nil {
			return 0, fmt.Errorf("entry %d: %w", i, err)
		}
		switch l.Type {
		case raft.LogCommand:
			machine.Apply(&l)
		case raft.LogConfiguration:
			r.next.Former = raft.DecodeConfiguration(l.Data).Servers
		}
		p.LastIndex, p.LastTerm, p.LastAt = l.Index, l.Term, l.AppendedAt
	}
	return from, nil
}

// Commit makes the directory that of the recovered cluster, and returns where the old files are kept;
// see storage.Dir.Replace.
func (r *Recovery) Commit() (kept string, err error) { return r.dir.Replace(r.next) }
