package backupfile

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash"
	"io"

	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/fsm"
)

// Reader reads a backup file from the start to the end. Call State and then Finish.
type Reader struct {
	File
	sum    *summing
	in     *bufio.Reader
	frames *history.FrameReader // nil for format 1
	state  io.Reader
}

// Open reads the header and the manifest. It assumes format 1 unless the header says otherwise, so that package fsm
// explains what is wrong with any other file.
func Open(r io.Reader) (*Reader, error) {
	const prefix = len(magic) + 4
	sum := &summing{r: r, hash: sha256.New()}
	f := &Reader{sum: sum, in: bufio.NewReaderSize(sum, prefix+maxHeader)}
	f.state = f.in
	f.HasState = true
	head, _ := f.in.Peek(prefix)
	if len(head) < prefix || string(head[:len(magic)]) != magic {
		return f, sum.err
	}
	head, _ = f.in.Peek(prefix + int(min(binary.BigEndian.Uint32(head[len(magic):]), maxHeader)))
	if json.Unmarshal(head[prefix:], &f.Header) != nil || f.Header.Format != historyFormat {
		return f, sum.err
	}
	_, _ = f.in.Discard(len(head))
	f.frames = history.NewFrameReader(f.in)
	f.state = &stateReader{frames: f.frames}
	return f, damaged(f.frames.JSON(&f.Manifest))
}

// State returns the backup of the replicated state, in format 1. It is empty if the file has no state.
func (f *Reader) State() io.Reader { return f.state }

// Finish passes the usage history to visit, unless visit is nil. It then verifies the checksum of a file of format 2. Package
// fsm verifies the checksum of the state.
func (f *Reader) Finish(visit func(*history.Chunk) error) error {
	if _, err := io.Copy(io.Discard, f.state); err != nil {
		return err
	}
	if f.frames != nil {
		f.History = &History{}
		if err := f.frames.Chunks(visit); err != nil {
			return damaged(err)
		}
		if err := f.frames.JSON(f.History); err != nil {
			return damaged(err)
		}
		switch rest, err := io.Copy(io.Discard, io.LimitReader(f.in, sha256.Size+1)); {
		case err != nil:
			return err
		case rest != sha256.Size || !bytes.Equal(f.sum.hash.Sum(nil), f.sum.last):
			return fsm.ErrDamaged
		}
	}
	copy(f.Sum[:], f.sum.last)
	return nil
}

// Check reads a whole file and verifies its checksums. If decode is true, it also decodes the state and the history.
func Check(r io.Reader, decode bool) (File, error) {
	f, err := Open(r)
	if err != nil {
		return File{}, err
	}
	readState := fsm.CheckBackup
	visit := (func(*history.Chunk) error)(nil)
	if decode {
		readState = fsm.ReadBackup
		visit = history.CheckChunk
	}
	if f.HasState {
		if _, err := readState(f.State()); err != nil {
			if f.frames != nil && errors.Is(f.Finish(nil), fsm.ErrDamaged) {
				err = fsm.ErrDamaged
			}
			return File{}, err
		}
	}
	err = f.Finish(visit)
	return f.File, err
}

func damaged(err error) error {
	if errors.Is(err, history.ErrBadFrame) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fsm.ErrDamaged
	}
	return err
}

// stateReader reads the data of a sequence of frames.
type stateReader struct {
	frames *history.FrameReader
	left   []byte
	err    error
}

func (s *stateReader) Read(p []byte) (int, error) {
	for len(s.left) == 0 && s.err == nil {
		s.left, s.err = s.frames.Next()
	}
	n := copy(p, s.left)
	s.left = s.left[n:]
	if n > 0 {
		return n, nil
	}
	return 0, damaged(s.err)
}

// summing hashes everything that it has read, except for the last bytes, which may be the checksum.
type summing struct {
	r    io.Reader
	hash hash.Hash
	last []byte
	err  error // the first error other than io.EOF
}

func (s *summing) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.r.Read(p)
	if err != io.EOF {
		s.err = err
	}
	s.last = append(s.last, p[:n]...)
	if extra := len(s.last) - sha256.Size; extra > 0 {
		s.hash.Write(s.last[:extra])
		s.last = append(s.last[:0], s.last[extra:]...)
	}
	return n, err
}
