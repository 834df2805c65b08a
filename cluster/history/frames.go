package history

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Chunks travel between nodes and in backups as frames. A frame is a length (a varint) followed by that many bytes, which
// are compressed with gzip. An empty frame ends a sequence of frames.

// maxFrame limits a frame before and after decompression. Only the summary of a day with very many names comes near it.
const maxFrame = 256 << 20

// ErrBadFrame is returned for a frame that is corrupt or too large.
var ErrBadFrame = errors.New("the data is damaged")

// FrameWriter writes frames, each with one call of Write.
type FrameWriter struct {
	w      io.Writer
	zip    *gzip.Writer
	zipped bytes.Buffer
}

// NewFrameWriter returns a FrameWriter that writes to w.
func NewFrameWriter(w io.Writer) *FrameWriter {
	zip, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return &FrameWriter{w: w, zip: zip}
}

// Write writes data as one frame, with one call of the underlying writer.
func (f *FrameWriter) Write(data []byte) (int, error) {
	f.zipped.Reset()
	f.zip.Reset(&f.zipped)
	_, _ = f.zip.Write(data) // writing to memory cannot fail
	_ = f.zip.Close()
	if _, err := f.w.Write(append(binary.AppendUvarint(nil, uint64(f.zipped.Len())), f.zipped.Bytes()...)); err != nil {
		return 0, err
	}
	return len(data), nil
}

// Chunk writes a chunk as one frame.
func (f *FrameWriter) Chunk(c *Chunk) error {
	data, err := c.MarshalVTStrict()
	if err == nil {
		_, err = f.Write(data)
	}
	return err
}

// JSON writes a value as one frame.
func (f *FrameWriter) JSON(v any) error {
	data, err := json.Marshal(v)
	if err == nil {
		_, err = f.Write(data)
	}
	return err
}

// End ends a sequence of frames.
func (f *FrameWriter) End() error {
	_, err := f.w.Write([]byte{0})
	return err
}

// FrameReader reads frames.
type FrameReader struct {
	// Limit is the maximum size of a frame, before and after decompression.
	Limit int
	r     *bufio.Reader
	zip   gzip.Reader
	data  bytes.Buffer
}

// NewFrameReader returns a FrameReader that reads no further from r than the end of a frame.
func NewFrameReader(r *bufio.Reader) *FrameReader { return &FrameReader{Limit: maxFrame, r: r} }

// length reads the length of the next frame. It returns io.EOF at the end of a sequence.
func (f *FrameReader) length() (int64, error) {
	switch n, err := binary.ReadUvarint(f.r); {
	case err == io.EOF:
		return 0, io.ErrUnexpectedEOF
	case err != nil:
		return 0, err
	case n == 0:
		return 0, io.EOF
	case n > uint64(f.Limit):
		return 0, ErrBadFrame
	default:
		return int64(n), nil
	}
}

// Next returns the data of the next frame, which is valid until the next call. It returns io.EOF at the end of a sequence.
func (f *FrameReader) Next() ([]byte, error) {
	n, err := f.length()
	if err != nil {
		return nil, err
	}
	var zipped bytes.Buffer
	if _, err := io.CopyN(&zipped, f.r, n); err == io.EOF {
		return nil, io.ErrUnexpectedEOF
	} else if err != nil {
		return nil, err
	}
	f.data.Reset()
	if err = f.zip.Reset(&zipped); err == nil {
		_, err = f.data.ReadFrom(io.LimitReader(&f.zip, int64(f.Limit)+1))
	}
	if err != nil || f.data.Len() > f.Limit {
		return nil, ErrBadFrame
	}
	return f.data.Bytes(), nil
}

// JSON decodes the next frame.
func (f *FrameReader) JSON(v any) error {
	data, err := f.Next()
	if err == io.EOF || err == nil && json.Unmarshal(data, v) != nil {
		return ErrBadFrame
	}
	return err
}

// Chunks visits the chunks of a sequence. If visit is nil, the sequence is skipped.
func (f *FrameReader) Chunks(visit func(*Chunk) error) (err error) {
	for err == nil {
		if visit == nil {
			err = f.skip()
			continue
		}
		var data []byte
		if data, err = f.Next(); err != nil {
			break
		}
		c := &Chunk{}
		if err := c.UnmarshalVT(data); err != nil {
			return fmt.Errorf("%w: %w", ErrBadFrame, err)
		}
		if err := visit(c); err != nil {
			return err
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func (f *FrameReader) skip() error {
	n, err := f.length()
	if err != nil {
		return err
	}
	_, err = f.r.Discard(int(n))
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}
