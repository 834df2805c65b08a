package fsm

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
)

// A backup file consists of a magic string, the header length (4 bytes, big endian), a JSON header, a snapshot
// of the state, and the SHA-256 of all preceding bytes.
const (
	backupMagic  = "SKBACKUP"
	backupFormat = 1
	// maxBackupHeader limits the header size when reading. A real header has only a few short fields.
	maxBackupHeader = 64 << 10
)

// ErrDamaged is returned for a backup that is corrupt or truncated.
var ErrDamaged = errors.New("the backup is damaged: its checksum does not match, or the file is truncated")

// BackupHeader describes the contents of a backup.
type BackupHeader struct {
	Format    int    `json:"format"`
	ClusterID string `json:"cluster_id"`
	// Index, Term and StateHash describe the last log entry included in the backup.
	Index       uint64     `json:"raft_index,string"`
	Term        uint64     `json:"term,string"`
	StateHash   string     `json:"state_hash"`
	ClusterTime lease.Time `json:"cluster_time_ns,string"`
	// MadeAt is the wall-clock time on the node that created the backup.
	MadeAt     time.Time `json:"made_at"`
	MadeBy     string    `json:"made_by"`
	Version    string    `json:"version,omitempty"`
	Licenses   int       `json:"licenses"`
	Sessions   int       `json:"sessions"`
	Leases     int       `json:"leases"`
	SeatsInUse int       `json:"seats_in_use"`
	// CAs has the fingerprints of the cluster's certificate authorities, separated by spaces. It is empty if the cluster
	// had no TLS, or if an older build made the backup.
	CAs string `json:"cas,omitempty"`
	// Settings has the names of the shared config sections that the cluster used, separated by spaces. It is empty if an
	// older build made the backup.
	Settings string `json:"settings,omitempty"`
	// LogVersion is the log version that a build must support to restore the backup. The field is omitted for log
	// version 1.
	LogVersion uint32 `json:"log_version,omitempty"`
}

// Backup holds either a copy of this node's state that is ready to be written, or the contents of a backup file that
// was read.
type Backup struct {
	Header BackupHeader
	// Sum is the SHA-256 checksum from the end of the file. Sum is set only when a backup is read.
	Sum [32]byte
	// LogVersion is the log version that a build must support to restore the backup.
	LogVersion uint32

	snap       *snapshot
	ledger     *lease.Ledger
	tokens     *access.Table
	recoveries uint64
}

// Backup takes a snapshot of the current state. The caller can write the backup while the node continues to apply log
// entries.
func (f *FSM) Backup(madeBy, version string, now time.Time) *Backup {
	f.mu.Lock()
	defer f.mu.Unlock()
	st := f.statusLocked()
	h := BackupHeader{
		Format: backupFormat, ClusterID: st.ClusterID, Index: st.AppliedIndex, Term: st.AppliedTerm,
		StateHash: hex.EncodeToString(st.StateHash[:]), ClusterTime: st.Now,
		MadeAt: now.UTC().Truncate(time.Second), MadeBy: madeBy, Version: version, Licenses: len(f.ledger.Licenses("")),
	}
	if st.LogVersion > FirstVersion {
		h.LogVersion = st.LogVersion
	}
	h.Sessions, h.Leases = f.ledger.Counts()
	for _, p := range f.ledger.Pools("") {
		h.SeatsInUse += p.InUse
	}
	return &Backup{Header: h, LogVersion: st.LogVersion, snap: &snapshot{status: st, view: f.ledger.Freeze(), tokens: f.tokens.Load()}}
}

// Ledger returns the ledger of a backup that is yet to be written.
func (b *Backup) Ledger() *lease.View { return b.snap.view }

// WriteTo writes the backup in chunks of about 64 KiB.
func (b *Backup) WriteTo(w io.Writer) (int64, error) {
	header, err := json.Marshal(b.Header)
	if err != nil {
		return 0, err
	}
	sum := sha256.New()
	c := &counter{w: io.MultiWriter(w, sum)}
	head := binary.BigEndian.AppendUint32([]byte(backupMagic), uint32(len(header)))
	if _, err := c.Write(append(head, header...)); err != nil {
		return c.n, err
	}
	if err := b.snap.write(c); err != nil {
		return c.n, err
	}
	n, err := w.Write(sum.Sum(nil))
	return c.n + int64(n), err
}

// ReadBackup reads a whole backup and verifies its checksum, its format and the ledger's invariants. It returns
// ErrDamaged if the file is corrupt. Error messages fit on one line.
func ReadBackup(r io.Reader) (*Backup, error) { return readWholeBackup(r, LatestVersion) }

func readWholeBackup(r io.Reader, understands uint32) (*Backup, error) {
	b, err := readBackup(r, understands, func(in io.Reader, b *Backup) error {
		s, err := readSnapshot(in, understands)
		b.ledger = s.ledger
		b.tokens = s.tokens
		b.LogVersion = s.status.LogVersion
		b.recoveries = s.status.Recoveries
		return err
	})
	if err != nil {
		return nil, err
	}
	if sessions, leases := b.ledger.Counts(); sessions != b.Header.Sessions || leases != b.Header.Leases {
		return nil, errors.New("the session and lease counts in the backup's header do not match its contents")
	}
	return b, nil
}

// CheckBackup reads the header of a backup and verifies the checksum of the whole file.
func CheckBackup(r io.Reader) (*Backup, error) {
	return readBackup(r, LatestVersion, func(_ io.Reader, b *Backup) error {
		b.LogVersion = max(b.Header.LogVersion, FirstVersion)
		return nil
	})
}

// ReadBackupLineage returns Status.Lineage of the cluster that made a backup. It reads only the start of the backup, and
// does not verify the checksum.
func ReadBackupLineage(r io.Reader) (string, error) {
	if _, err := readBackupHeader(r, &Backup{}, LatestVersion); err != nil {
		return "", err
	}
	st, err := ReadStatus(r)
	return st.Lineage, err
}

func readBackup(r io.Reader, understands uint32, state func(io.Reader, *Backup) error) (*Backup, error) {
	in := &checksumReader{r: bufio.NewReaderSize(r, 64<<10), h: sha256.New()}
	b := &Backup{}
	foreign, err := readBackupHeader(in, b, understands)
	if foreign {
		return nil, err
	}
	if err == nil {
		err = state(in, b)
	}
	// Verify the checksum even after a decoding error, so that a corrupt file is reported as corrupt.
	if _, rest := io.Copy(io.Discard, in); rest != nil {
		return nil, rest
	}
	if b.Sum, err = in.sum(err); err != nil {
		return nil, err
	}
	return b, nil
}

// readBackupHeader reads the header into the given Backup. The first result is true if the file is not a Seatkeeper
// backup.
func readBackupHeader(in io.Reader, b *Backup, understands uint32) (foreign bool, err error) {
	head := make([]byte, len(backupMagic)+4)
	if _, err := io.ReadFull(in, head); err != nil || string(head[:len(backupMagic)]) != backupMagic {
		return true, errors.New("this is not a Seatkeeper backup")
	}
	n := binary.BigEndian.Uint32(head[len(backupMagic):])
	if n > maxBackupHeader {
		return false, ErrDamaged
	}
	text := make([]byte, n)
	if _, err := io.ReadFull(in, text); err != nil {
		return false, ErrDamaged
	}
	if err := json.Unmarshal(text, &b.Header); err != nil {
		return false, fmt.Errorf("cannot parse the backup's header: %w", err)
	}
	if b.Header.Format != backupFormat {
		return false, fmt.Errorf("the backup has format %d, but this build supports format %d: use the Seatkeeper version that created it, or a later one",
			b.Header.Format, backupFormat)
	}
	if b.Header.LogVersion > understands {
		return false, &NewerError{"the backup", b.Header.LogVersion, understands}
	}
	return false, nil
}

// checksumReader reads and hashes everything except the last 32 bytes, which hold the checksum.
type checksumReader struct {
	r *bufio.Reader
	h hash.Hash
}

func (s *checksumReader) Read(p []byte) (int, error) {
	ahead, err := s.r.Peek(min(len(p)+sha256.Size, 64<<10))
	if len(ahead) <= sha256.Size {
		if err == nil || errors.Is(err, bufio.ErrBufferFull) {
			err = io.EOF
		}
		return 0, err
	}
	n := copy(p, ahead[:len(ahead)-sha256.Size])
	s.h.Write(p[:n])
	_, err = s.r.Discard(n)
	return n, err
}

// sum verifies the checksum at the end of the file, and returns ErrDamaged on a mismatch. If the checksum matches, sum
// returns the error that the caller passed in.
func (s *checksumReader) sum(err error) (sum [32]byte, _ error) {
	if _, rerr := io.ReadFull(s.r, sum[:]); rerr != nil || string(s.h.Sum(nil)) != string(sum[:]) {
		return sum, ErrDamaged
	}
	return sum, err
}
