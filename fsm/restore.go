package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// A backup is restored through the Raft log. The leader first proposes the backup in chunks, which each node collects
// in memory. The leader then proposes one entry that replaces the state. All replicas therefore switch at the same log
// index or not at all, even if a leader or disk fails. The Raft library's Restore function is not used, because it
// changes the leader's state first. A failure at that point would leave the leader with a different state than the
// followers.

// Limits of a restore.
const (
	// MaxPart is the size of the backup chunk in one entry. The size is well below MaxEntryBytes, so that
	// heartbeats fit in the same entry and no single entry occupies a slow follower for long.
	MaxPart = 256 << 10
	// MaxBackup limits the size of a backup. During a restore, every node holds the backup in memory in
	// addition to the old and the new state. A million leases need about a third of this limit.
	MaxBackup = 512 << 20
)

// RestorePart uploads one chunk of a backup. Sum is the checksum of the whole backup. Chunks must arrive in order. A
// chunk at offset 0 discards all earlier chunks, so an empty chunk at offset 0 cancels the restore. The FSM handles
// this command without passing it to the ledger.
type RestorePart struct {
	lease.Foreign
	Sum    [32]byte
	Offset uint64
	Data   []byte
}

// Restore replaces the state with the backup that RestorePart commands have uploaded. See lease.Ledger.Resume for how
// the backup is adjusted. A restore counts as a change of leadership, so entries that were proposed earlier but not
// yet applied have no effect. The FSM handles this command without passing it to the ledger.
type Restore struct {
	lease.Foreign
	Sum  [32]byte
	Size uint64
	// ClusterID is the cluster's ID after the restore.
	ClusterID string
	// BackupIndex and BackupHash identify the restored state in the audit log.
	BackupIndex uint64
	BackupHash  [32]byte
	By          string // the requester, for the audit log
}

// stage holds the chunks of a backup received so far. The chunks are discarded when a new leader takes over.
type stage struct {
	sum   [32]byte
	parts [][]byte // the chunks are never modified
	size  uint64
}

func (s *stage) add(p RestorePart) *lease.Refusal {
	if p.Offset == 0 {
		*s = stage{sum: p.Sum}
	}
	switch {
	case p.Sum != s.sum || p.Offset != s.size:
		return notStaged("the chunk at offset %d does not continue the upload, which is at offset %d", p.Offset, s.size)
	case s.size+uint64(len(p.Data)) > MaxBackup:
		return notStaged("the backup exceeds the limit of %d bytes", uint64(MaxBackup))
	case len(p.Data) > 0:
		s.parts = append(s.parts, p.Data)
		s.size += uint64(len(p.Data))
	}
	return nil
}

func (s *stage) each(yield func(RestorePart) bool) {
	at := uint64(0)
	for _, data := range s.parts {
		if !yield(RestorePart{Sum: s.sum, Offset: at, Data: data}) {
			return
		}
		at += uint64(len(data))
	}
}

func (s *stage) reader() io.Reader {
	readers := make([]io.Reader, len(s.parts))
	for i, p := range s.parts {
		readers[i] = bytes.NewReader(p)
	}
	return io.MultiReader(readers...)
}

// intact reports whether the chunks have the checksum that the upload announced. A backup ends with its own checksum.
func (s *stage) intact() bool {
	hash := sha256.New()
	_, err := io.CopyN(hash, s.reader(), int64(s.size)-sha256.Size)
	return err == nil && [sha256.Size]byte(hash.Sum(nil)) == s.sum
}

func notStaged(format string, args ...any) *lease.Refusal {
	return &lease.Refusal{Reason: lease.Invalid, Message: "not restored: " + fmt.Sprintf(format, args...), Final: true}
}

// restore replaces the ledger with the uploaded backup. If the upload is incomplete or damaged, every node refuses the
// command. If the backup is intact but unreadable, a newer build must have written it. A node that cannot read the backup
// stops, because other nodes may have restored it and the states would diverge.
func (f *FSM) restore(l *raft.Log, c Restore) *lease.Refusal {
	if f.stage.sum != c.Sum || f.stage.size != c.Size {
		return notStaged("the upload is incomplete (%d of %d bytes are staged)", f.stage.size, c.Size)
	}
	backup, err := readWholeBackup(f.stage.reader(), f.opts.Understands)
	if err == nil && backup.Sum != c.Sum || err != nil && !f.stage.intact() {
		return notStaged("%v", ErrDamaged)
	}
	if err != nil {
		f.opts.Fatal(fmt.Errorf("log index %d: the backup cannot be restored: %w; run the Seatkeeper version that restored it, or a later one", l.Index, err))
		return notStaged("%v", err)
	}
	old := f.ledger
	known := backup.Header.ClusterID == f.status.ClusterID
	f.ledger = backup.ledger
	f.stage = stage{}
	f.ledger.Handles = max(f.ledger.Handles, old.Handles) // do not reuse the lease handles that were issued after the backup
	f.setVersion(max(old.LogVersion, backup.LogVersion))  // never lower the version, because the log may already use it
	if IsRehearsal(c.ClusterID) && !known {
		f.ledger.ForgetClusterKey()
	}
	f.ledger.Resume(old, known)
	f.tokens.Store(f.tokens.Load().After(backup.tokens, known))
	f.exemptSessions(l.Index, backup.tokens)
	f.replaced = append(f.replaced, old.TakeEvents()...)
	if !known {
		f.status.Recoveries = max(f.status.Recoveries, backup.recoveries) + 1
		f.status.Lineage = newLineage(l, c, f.status.ClusterID)
	}
	f.status.ClusterID = c.ClusterID
	f.status.Epoch.Index, f.status.Epoch.Term = l.Index, l.Term
	f.events.gap()
	return nil
}

// newLineage returns the lineage ID for a new cluster that restores another cluster's backup. Both clusters then have
// the same cluster ID, so the lineage ID is what tells their nodes apart. The lineage ID is unique because it is
// derived from the random ID that the new cluster had before the restore.
func newLineage(l *raft.Log, c Restore, own string) string {
	h := sha256.New()
	h.Write([]byte("taken over by " + own))
	h.Write(c.Sum[:])
	h.Write(binary.BigEndian.AppendUint64(nil, l.Index))
	return hex.EncodeToString(h.Sum(nil)[:lineageBytes])
}

// lineageBytes is the length of a lineage ID. The ID must be short to fit in the 512 bytes of metadata that nodes
// exchange by gossip.
const lineageBytes = 4

func toPart(p RestorePart) *logv1.RestorePart {
	return &logv1.RestorePart{Sum: p.Sum[:], Offset: p.Offset, Data: p.Data}
}

func fromPart(x *logv1.RestorePart) RestorePart {
	p := RestorePart{Offset: x.GetOffset(), Data: x.GetData()}
	copy(p.Sum[:], x.GetSum())
	return p
}

func toRestore(r Restore) *logv1.Restore {
	return &logv1.Restore{Sum: r.Sum[:], Size: r.Size, ClusterId: r.ClusterID, BackupIndex: r.BackupIndex, BackupHash: r.BackupHash[:], By: r.By}
}

func fromRestore(x *logv1.Restore) Restore {
	r := Restore{Size: x.GetSize(), ClusterID: x.GetClusterId(), BackupIndex: x.GetBackupIndex(), By: x.GetBy()}
	copy(r.Sum[:], x.GetSum())
	copy(r.BackupHash[:], x.GetBackupHash())
	return r
}

// Fence returns the time until the last feature accepts checkouts again after a restore. It returns 0 if no feature is
// blocked.
func (f *FSM) Fence() (left time.Duration) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.ledger.FenceLeft("")
}
