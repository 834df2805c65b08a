package fsm

import (
	"crypto/sha256"
	"encoding/binary"
	"sort"

	"github.com/hashicorp/raft"

	"github.com/seatkeeper/seatkeeper/lease"
)

// maxDigests is how many past state hashes are kept. Nodes compare the hashes of half a second ago,
// which is a thousand entries at full load, and a healthy follower is at most as many behind.
const maxDigests = 4096

// Digest is the state hash after one entry.
type Digest struct {
	Index uint64
	Hash  [32]byte // Status.StateHash after that entry
}

// digests are the last ones, in the order of the log; once there are maxDigests the oldest stands at next.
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

// upTo returns the newest one at or before an index, or the oldest if all are behind it.
func (d *digests) upTo(index uint64) Digest {
	at := func(i int) Digest { return d.kept[(d.next+i)%len(d.kept)] }
	after := sort.Search(len(d.kept), func(i int) bool { return at(i).Index > index })
	return at(max(0, after-1))
}

// Digest returns the state hash at an index. The result has a lower index if that entry is not
// applied yet, and a higher one if its hash is no longer kept. Different hashes at one index mean
// that the ledgers differ from there on.
func (f *FSM) Digest(upTo uint64) Digest {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.digests.upTo(upTo)
}

// keptChain is the largest buffer that is kept for hashing replies: more than twice what an entry
// full of renewals needs.
const keptChain = 256 << 10

// extendHash extends the state hash by the entry and by what came of it, so that replicas
// that read the same log and judged it differently are found out too.
func (f *FSM) extendHash(l *raft.Log, replies []lease.Reply, events []lease.Event) {
	h := sha256.New()
	h.Write(f.status.StateHash[:])
	buf := f.chained[:0]
	buf = binary.BigEndian.AppendUint64(buf, l.Index)
	buf = binary.BigEndian.AppendUint64(buf, l.Term)
	buf = binary.BigEndian.AppendUint64(buf, uint64(f.book.Now()))
	for i := range replies {
		buf = appendReply(buf, &replies[i])
	}
	if f.book.LogVersion >= widerHashVersion {
		buf = appendSideEffects(buf, f.book, replies, events)
	}
	h.Write(l.Data)
	h.Write(buf)
	h.Sum(f.status.StateHash[:0])
	if f.chained = buf; cap(buf) > keptChain {
		f.chained = nil
	}
}

// widerHashVersion is the log version from which the state hash includes appendSideEffects.
const widerHashVersion = 5

// appendSideEffects encodes what an entry changed without saying so in a reply: the grants from the queue
// and other events, and the pools and seats of all bookings.
func appendSideEffects(buf []byte, b *lease.Book, replies []lease.Reply, events []lease.Event) []byte {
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
	return binary.BigEndian.AppendUint64(buf, b.BookingsDigest())
}

// appendReply encodes what a reply says that another replica must say too, whatever its build: a node
// whose hash differs ends.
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
