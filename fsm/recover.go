package fsm

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"time"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
)

// Recovery describes how to recover a cluster that has lost quorum, using the state of one surviving
// node. A recovery cannot be a log entry, because there is no quorum to commit it. The recovered state
// is saved as a snapshot, and all nodes that join later start from that snapshot.
type Recovery struct {
	// Index and Term are the log position of the recovered snapshot. Both must be higher than any position
	// that the lost nodes may have reached.
	Index, Term uint64
	// Lineage is a unique ID for this recovery.
	Lineage string
	// Fence is how long checkouts are blocked after the recovery. 0 selects the default of lease.Ledger.Recover.
	Fence time.Duration
	// Rehearsal gives the recovered cluster an identity of its own.
	Rehearsal bool
}

// Recover turns the current state into the starting state of a recovered cluster. The recovered cluster gets a new
// lineage ID, so that nodes can tell it apart from the old cluster.
func (f *FSM) Recover(r Recovery) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.ledger.Recover(r.Fence)
	if r.Rehearsal {
		f.status.ClusterID = RehearsalID(f.status.ClusterID)
		r.Lineage = RehearsalID(r.Lineage)
		f.ledger.ForgetClusterKey()
	}
	f.stage = stage{}
	f.status.Recoveries++
	f.status.Lineage = r.Lineage
	f.status.AppliedIndex, f.status.AppliedTerm = r.Index, r.Term
	f.status.Epoch = Epoch{Index: r.Index, Term: r.Term} // entries that were proposed before the recovery are now ignored
	h := sha256.New()
	h.Write(f.status.StateHash[:])
	h.Write([]byte("recovered " + r.Lineage))
	h.Write(binary.BigEndian.AppendUint64(nil, r.Index))
	h.Sum(f.status.StateHash[:0])
	f.events.gap()
	f.publish(startingAt(Digest{r.Index, f.status.StateHash}))
}

// ReadStatus reads the status from a snapshot's header.
func ReadStatus(in io.Reader) (Status, error) {
	header, err := readHeader(in)
	if err != nil {
		return Status{}, err
	}
	st, _ := fromHeader(header)
	return st, nil
}

func readHeader(in io.Reader) (*logv1.SnapshotHeader, error) {
	r := &recordReader{r: bufio.NewReader(in), crc: crc32.New(CRCTable)}
	magic := make([]byte, len(snapshotMagic))
	if err := r.full(magic); err != nil || string(magic) != snapshotMagic {
		return nil, errNoSnapshot
	}
	rec, err := r.next()
	if err != nil {
		return nil, err
	}
	header, ok := rec.Kind.(*logv1.SnapshotRecord_Header)
	if !ok {
		return nil, errors.New("snapshot does not begin with its header")
	}
	return header.Header, nil
}
