package fsm

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"

	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

const (
	snapshotMagic = "SKSNAP01"
	// maxRecord limits the size of a record when reading. The largest real record holds a license file of 256 KiB.
	maxRecord = 4 << 20
	// seatsPerRecord is the maximum number of seats in one record. Larger pools use several records.
	seatsPerRecord = 4096
)

var errNoSnapshot = errors.New("this is not a Seatkeeper snapshot, or this build does not support its format")

// snapshot is a read-only copy of the state that is waiting to be written.
type snapshot struct {
	status   Status
	view     *lease.View
	stage    stage
	ancestry Ancestry
	tokens   *access.Table

	persisting func(Status) // may be nil
}

// Persist writes the snapshot. Equal states produce identical bytes.
func (s *snapshot) Persist(sink raft.SnapshotSink) error {
	if s.persisting != nil {
		s.persisting(s.status)
	}
	if err := s.write(sink); err != nil {
		sink.Cancel()
		return err
	}
	return sink.Close()
}

// Release does nothing, because the garbage collector frees the snapshot's memory.
func (s *snapshot) Release() {}

// WriteTo writes the state in the snapshot format that Raft stores.
func (f *FSM) WriteTo(w io.Writer) (int64, error) {
	snap, err := f.Snapshot()
	if err != nil {
		return 0, err
	}
	c := &counter{w: w}
	err = snap.(*snapshot).write(c)
	return c.n, err
}

type counter struct {
	w io.Writer
	n int64
}

func (c *counter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// recordWriter writes a sequence of records and computes their checksum.
type recordWriter struct {
	w       *bufio.Writer
	crc     hash.Hash32
	buf     []byte
	length  []byte
	records uint64
	err     error
}

func newRecordWriter(out io.Writer) *recordWriter {
	return &recordWriter{w: bufio.NewWriterSize(out, 64<<10), crc: crc32.New(CRCTable)}
}

func (w *recordWriter) put(r *logv1.SnapshotRecord) bool {
	if w.err != nil {
		return false
	}
	body, err := appendMessage(w.buf[:0], r, r.SizeVT())
	if err != nil {
		w.err = err
		return false
	}
	w.buf = body
	w.length = binary.AppendUvarint(w.length[:0], uint64(len(body)))
	w.write(w.length)
	w.write(body)
	w.records++
	return w.err == nil
}

func (w *recordWriter) write(p []byte) {
	if w.err == nil {
		w.crc.Write(p)
		_, w.err = w.w.Write(p)
	}
}

// end writes the last record and the checksum.
func (w *recordWriter) end() error {
	w.put(&logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_End{End: &logv1.SnapshotEnd{Records: w.records}}})
	w.write(binary.BigEndian.AppendUint32(nil, w.crc.Sum32()))
	if w.err != nil {
		return w.err
	}
	return w.w.Flush()
}

func (s *snapshot) write(out io.Writer) error {
	f := s.view
	header := headerRecord(s.status, f.Header())
	header.GetHeader().Spans = toSpans(s.ancestry, s.status.LogVersion)
	header.GetHeader().RevokedTokens = s.tokens.Revoked()
	w := newRecordWriter(out)
	w.write([]byte(snapshotMagic))
	w.put(header)
	if seed, ok := f.ClusterSeed(); ok {
		w.put(&logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_ClusterKey{ClusterKey: toClusterKey(seed)}})
	}
	for _, key := range f.TrustedKeys() {
		w.put(trustedKeyRecord(key))
	}
	for _, l := range f.Licenses() {
		w.put(licenseRecord(l))
	}
	for _, c := range f.Cutoffs("") {
		w.put(cutoffRecord(c))
	}
	for _, p := range f.Policies() {
		w.put(&logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Policy{Policy: toPolicy(p)}})
	}
	for _, n := range f.Notes() {
		w.put(&logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Note{Note: toNote(n.Note, int64(n.Until))}})
	}
	for _, p := range f.Prices() {
		w.put(priceRecord(p))
	}
	for _, p := range f.Products() {
		w.put(productRecord(p))
	}
	writeMirrors(w, f)
	f.Pools(func(slot uint32, p *lease.PoolRecord) bool { return writePool(w, slot, p) })
	var session sessionMessage
	var group groupMessage
	var held leaseMessage
	f.Sessions(func(slot uint32, s *lease.SessionRecord) bool { return w.put(session.of(slot, s)) })
	f.Charges(func(slot uint32, g *lease.ChargeRecord) bool { return w.put(group.of(slot, g)) })
	f.Leases(func(slot uint32, l *lease.LeaseRecord) bool { return w.put(held.of(slot, l)) })
	putBorrowing(w, f)
	f.Draws(func(slot uint32, d *lease.DrawRecord) bool { return w.put(drawRecord(slot, d)) })
	writeQueue(w, f)
	for _, fence := range f.Fences() {
		w.put(fenceRecord(fence))
	}
	for _, x := range f.LogImports() {
		w.put(&logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_LogImport{LogImport: toLogImport(x)}})
	}
	putTokens(w, s.tokens.List())
	s.stage.each(func(p RestorePart) bool {
		return w.put(&logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Staged{Staged: toPart(p)}})
	})
	return w.end()
}

func writePool(w *recordWriter, slot uint32, p *lease.PoolRecord) bool {
	w.put(poolRecord(slot, p))
	seats := &logv1.SeatRecords{Pool: slot}
	flush := func() bool {
		ok := len(seats.Number) == 0 || w.put(&logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_Seats{Seats: seats}})
		seats = &logv1.SeatRecords{Pool: slot}
		return ok
	}
	p.EachSeat(func(n uint32, s lease.SeatRecord) bool {
		seats.Number = append(seats.Number, n)
		seats.Group = append(seats.Group, s.Group)
		seats.Last = append(seats.Last, uint64(s.Last))
		return len(seats.Number) < seatsPerRecord || flush()
	})
	return flush()
}

// loaded is the content of a snapshot.
type loaded struct {
	status   Status
	ledger   *lease.Ledger
	stage    stage
	ancestry Ancestry
	tokens   *access.Table
}

// readSnapshot decodes and verifies a whole snapshot without touching the current state. It returns a
// *NewerError if the snapshot's log version is higher than this node supports.
func readSnapshot(in io.Reader, understands uint32) (s loaded, err error) {
	crc := crc32.New(CRCTable)
	r := &recordReader{r: bufio.NewReaderSize(in, 64<<10), crc: crc}
	magic := make([]byte, len(snapshotMagic))
	if err := r.full(magic); err != nil || string(magic) != snapshotMagic {
		return loaded{}, errNoSnapshot
	}
	var load *lease.Loader
	var list []access.Token
	var revoked []uint64
	for {
		rec, err := r.next()
		if err != nil {
			return loaded{}, err
		}
		switch k := rec.Kind.(type) {
		case *logv1.SnapshotRecord_Header:
			if k.Header.Version > understands {
				return loaded{}, &NewerError{"the snapshot", k.Header.Version, understands}
			}
			if k.Header.Version < FirstVersion {
				return loaded{}, errors.New("snapshot is damaged: its log version is 0")
			}
			var h lease.Header
			s.status, h = fromHeader(k.Header)
			s.ancestry = fromSpans(k.Header.Spans)
			revoked = k.Header.RevokedTokens
			load = lease.NewLoader(h)
		case *logv1.SnapshotRecord_End:
			if load == nil || k.End.Records != r.records-1 {
				return loaded{}, fmt.Errorf("snapshot is damaged: its record count is %d, but should be %d", r.records-1, k.End.Records)
			}
			if err := r.checksum(); err != nil {
				return loaded{}, err
			}
			if s.tokens, err = loadTokens(list); err != nil {
				return loaded{}, err
			}
			s.tokens = s.tokens.WithRevoked(revoked...)
			s.ledger, err = load.Finish()
			return s, err
		case *logv1.SnapshotRecord_Token:
			x, err := readToken(k.Token)
			if err != nil {
				return loaded{}, err
			}
			list = append(list, x)
		case *logv1.SnapshotRecord_Staged:
			if refusal := s.stage.add(fromPart(k.Staged)); refusal != nil {
				return loaded{}, fmt.Errorf("snapshot: %s", refusal.Message)
			}
		default:
			if load == nil {
				return loaded{}, errors.New("snapshot does not begin with its header")
			}
			if err := loadRecord(load, rec); err != nil {
				return loaded{}, err
			}
			r.into = resetForReuse(rec)
		}
	}
}

type recordReader struct {
	r       *bufio.Reader
	crc     hash.Hash32
	records uint64
	buf     []byte
	one     [1]byte
	into    *logv1.SnapshotRecord // record to reuse for the next read, or nil to allocate one
}

func (r *recordReader) full(p []byte) error {
	if _, err := io.ReadFull(r.r, p); err != nil {
		return fmt.Errorf("snapshot is truncated: %w", err)
	}
	r.crc.Write(p)
	return nil
}

// ReadByte implements io.ByteReader for binary.ReadUvarint.
func (r *recordReader) ReadByte() (byte, error) {
	b, err := r.r.ReadByte()
	if err == nil {
		r.one[0] = b
		r.crc.Write(r.one[:])
	}
	return b, err
}

func (r *recordReader) next() (*logv1.SnapshotRecord, error) {
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return nil, fmt.Errorf("snapshot is truncated: %w", err)
	}
	if n > maxRecord {
		return nil, fmt.Errorf("snapshot is damaged: a record has the invalid length of %d bytes", n)
	}
	if uint64(cap(r.buf)) < n {
		r.buf = make([]byte, n)
	}
	body := r.buf[:n]
	if err := r.full(body); err != nil {
		return nil, err
	}
	rec := r.into
	r.into = nil
	if rec == nil {
		rec = &logv1.SnapshotRecord{}
	}
	if err := rec.UnmarshalVT(body); err != nil {
		return nil, fmt.Errorf("snapshot record %d: %w", r.records, err)
	}
	r.records++
	return rec, nil
}

func (r *recordReader) checksum() error {
	want := r.crc.Sum32()
	var sum [4]byte
	if _, err := io.ReadFull(r.r, sum[:]); err != nil {
		return fmt.Errorf("snapshot is truncated: %w", err)
	}
	if binary.BigEndian.Uint32(sum[:]) != want {
		return errors.New("snapshot is damaged: its checksum does not match")
	}
	return nil
}

// SnapshotWhole reports whether a snapshot's checksum is correct. The caller passes the snapshot's size in bytes. The
// records in the snapshot are not validated.
func SnapshotWhole(in io.Reader, size int64) bool {
	sum := crc32.New(CRCTable)
	want := make([]byte, crc32.Size)
	if _, err := io.CopyN(sum, in, size-crc32.Size); err != nil {
		return false
	}
	_, err := io.ReadFull(in, want)
	return err == nil && binary.BigEndian.Uint32(want) == sum.Sum32()
}
