package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"sort"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/lease"
)

// maxDigests is how many past state hashes are kept for comparison with other nodes. Nodes compare hashes that are
// half a second old, and about a thousand entries are applied in that time at full load. A healthy follower lags by at
// most another thousand entries.
const maxDigests = 4096

// Digest is the state hash after one entry.
type Digest struct {
	Index uint64
	Hash  [32]byte // Status.StateHash after that entry
}

// digests is a ring buffer of recent state hashes in log order. When the buffer is full, the "next" field is the
// position of the oldest hash.
type digests struct {
	kept []Digest
	next int
}

func (d *digests) add(x Digest) {
	if len(d.kept) < maxDigests {
		d.kept = append(d.kept, x)
		return
	}
	d.kept[d.next] = x
	d.next = (d.next + 1) % maxDigests
}

// startingAt returns an update that replaces all digests with one.
func startingAt(x Digest) func(*digests) {
	return func(d *digests) { *d = digests{kept: []Digest{x}} }
}

// upTo returns the newest state hash at or before a log index. If all hashes are newer, it returns
// the oldest.
func (d *digests) upTo(index uint64) Digest {
	at := func(i int) Digest { return d.kept[(d.next+i)%len(d.kept)] }
	after := sort.Search(len(d.kept), func(i int) bool { return at(i).Index > index })
	return at(max(0, after-1))
}

// maxHashBuffer is the size of the largest hash buffer that is kept for reuse. The limit is more than
// twice the size needed for an entry full of renewals.
const maxHashBuffer = 256 << 10

// extendHash adds a log entry and its results to the state hash. Because the results are included, the hash reveals
// replicas that applied the same entry differently.
func (f *FSM) extendHash(l *raft.Log, replies []lease.Reply, events []lease.Event) {
	h := sha256.New()
	h.Write(f.status.StateHash[:])
	buf := f.hashBuffer[:0]
	buf = binary.BigEndian.AppendUint64(buf, l.Index)
	buf = binary.BigEndian.AppendUint64(buf, l.Term)
	buf = binary.BigEndian.AppendUint64(buf, uint64(f.ledger.Now()))
	for i := range replies {
		buf = appendReply(buf, &replies[i])
	}
	if f.ledger.LogVersion >= widerHashVersion {
		buf = appendSideEffects(buf, f.ledger, replies, events)
	}
	h.Write(l.Data)
	h.Write(buf)
	h.Sum(f.status.StateHash[:0])
	f.hashBuffer = buf
	if cap(buf) > maxHashBuffer {
		f.hashBuffer = nil
	}
}

// widerHashVersion is the first log version whose state hash includes events and bookings; see appendSideEffects.
const widerHashVersion = 5

// appendSideEffects adds changes that do not appear in responses to the input of the state hash. The input includes
// the entry's events, such as grants from the queue, and the pools and seats of all bookings.
func appendSideEffects(buf []byte, ld *lease.Ledger, replies []lease.Reply, events []lease.Event) []byte {
	for i := range events {
		e := &events[i]
		buf = append(buf, byte(e.Kind))
		for _, n := range [...]uint64{uint64(e.Lease.ID), uint64(e.Lease.Token), uint64(e.Count), uint64(e.Charge), e.Ticket} {
			buf = binary.AppendUvarint(buf, n)
		}
		buf = append(append(append(buf, e.Session[:4]...), e.Vendor...), e.Version...)
	}
	for i := range replies {
		if x := replies[i].Booking; x != nil {
			buf = binary.AppendUvarint(buf, uint64(x.Remaining))
		}
	}
	return binary.BigEndian.AppendUint64(buf, ld.BookingsDigest())
}

// appendReply adds a response to the input of the state hash. Only the fields that must be identical on all replicas
// and in all builds are included. A node whose state hash differs from the others shuts down.
func appendReply(buf []byte, r *lease.Reply) []byte {
	if r.Refusal != nil {
		buf = append(buf, r.Refusal.Reason...)
	}
	buf = append(buf, byte(len(r.Leases)), byte(len(r.Lost)), byte(len(r.Released)))
	for i := range r.Leases {
		x := &r.Leases[i]
		buf = binary.BigEndian.AppendUint64(buf, uint64(x.ID))
		buf = binary.BigEndian.AppendUint64(buf, uint64(x.Token))
		buf = binary.BigEndian.AppendUint64(buf, uint64(x.Deadline))
		for _, n := range x.Seats {
			buf = binary.AppendUvarint(buf, uint64(n))
		}
	}
	for _, x := range r.Lost {
		buf = binary.BigEndian.AppendUint64(buf, uint64(x.ID))
	}
	for _, x := range r.Released {
		buf = binary.BigEndian.AppendUint64(buf, uint64(x.ID))
	}
	if p := r.Place; p != nil {
		buf = binary.AppendUvarint(buf, p.Ticket)
		buf = binary.AppendUvarint(buf, uint64(p.Position))
	}
	for i := range r.Refused {
		buf = append(append(buf, r.Refused[i].Refusal.Reason...), 0)
	}
	for i := range r.Renewed {
		x := &r.Renewed[i]
		buf = append(append(buf, x.Reason...), 0)
		buf = binary.AppendUvarint(buf, uint64(x.Leases))
		buf = binary.AppendUvarint(buf, uint64(x.Remaining))
	}
	return appendLent(buf, r.Lent)
}
