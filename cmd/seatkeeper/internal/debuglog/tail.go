package debuglog

import (
	"bytes"
	"io"
	"os"

	"github.com/seatkeeper/seatkeeper/internal/sleep"
)

// markSize is how many bytes are compared to notice that a file was truncated, and to recognize its copy.
const markSize = 128

// tail reads a file and waits for it to grow. It ends when the file has been replaced. If the file is truncated, it reads the
// rest from the rotated copy, and then ends.
type tail struct {
	*file
	follower *follower
	offset   int64
	// mark has the last bytes that the file is known to have had. They begin at markAt.
	mark   []byte
	markAt int64
	// replaced is true once the path names another file. This file is then read to its end once more.
	replaced bool
	// rest has the unread part of a truncated file, and comes from the file rotated.
	rest    io.Reader
	rotated *file
	err     error // ends all further reads
}

// openTail opens the followed log.
func (f *follower) openTail() (*tail, error) {
	log, err := openFile(f.Path)
	if err != nil {
		return nil, err
	}
	t := &tail{file: log, follower: f, markAt: max(log.info.Size()-markSize, 0)}
	if t.mark, err = io.ReadAll(io.NewSectionReader(log, t.markAt, markSize)); err != nil {
		log.Close()
		return nil, err
	}
	return t, nil
}

func (t *tail) Close() {
	t.file.Close()
	if t.rotated != nil {
		t.rotated.Close()
	}
}

func (t *tail) Read(p []byte) (n int, err error) {
	switch {
	case t.err != nil:
	case t.rest != nil:
		n, t.err = t.rest.Read(p)
	default:
		n, t.err = t.await(p)
	}
	return n, t.err
}

func (t *tail) await(p []byte) (int, error) {
	for f := t.follower; ; {
		n, err := t.ReadAt(p, t.offset)
		if err != nil && err != io.EOF {
			return 0, err
		}
		if t.truncated() {
			return t.readCopy(p)
		}
		if n > 0 {
			t.advance(p[:n])
			return n, nil
		}
		if t.replaced {
			return 0, io.EOF
		}
		if err := f.idle(); err != nil {
			return 0, err
		}
		if err := sleep.For(f.ctx, pollInterval); err != nil {
			return 0, err
		}
		// The server writes to a renamed file until it opens the new one.
		info, err := os.Stat(f.Path)
		t.replaced = err == nil && !os.SameFile(info, t.info) && info.Size() > 0
	}
}

// advance moves the offset past the bytes that were read, and the mark too if they extend beyond it.
func (t *tail) advance(data []byte) {
	t.offset += int64(len(data))
	if beyond := t.offset - t.markAt - int64(len(t.mark)); beyond > 0 {
		t.mark = append(t.mark, data[len(data)-int(beyond):]...)
		t.mark = t.mark[max(len(t.mark)-markSize, 0):]
		t.markAt = t.offset - int64(len(t.mark))
	}
}

func (t *tail) truncated() bool {
	now := make([]byte, len(t.mark))
	n, err := t.ReadAt(now, t.markAt)
	return (err == nil || err == io.EOF) && !bytes.Equal(now[:n], t.mark)
}

// readCopy finds the rotated copy of a truncated file, and begins to read it at the offset. While a copy is being compressed,
// the complete file is found first, because its name sorts before that of the compressed one.
func (t *tail) readCopy(p []byte) (n int, err error) {
	for _, path := range rotatedPaths(t.follower.Path) {
		t.rotated = t.openIfCopy(path)
		if t.rotated != nil {
			if t.rest, err = t.rotated.contentsFrom(t.offset); err != nil {
				return 0, err
			}
			return t.rest.Read(p)
		}
	}
	t.follower.Logger.Warn("the debug log was truncated and no rotated copy was found, so its last lines may be missing from reports", "file", t.follower.Path)
	return 0, io.EOF
}

// openIfCopy opens a file if it has the mark at the same position. Otherwise it returns nil.
func (t *tail) openIfCopy(path string) *file {
	f, err := openFile(path)
	if err != nil {
		return nil
	}
	if f.info.ModTime().After(t.info.ModTime().Add(-jitter)) { // an older file is not worth decompressing
		if r, err := f.contentsFrom(t.markAt); err == nil {
			if found, _ := io.ReadAll(io.LimitReader(r, int64(len(t.mark)))); bytes.Equal(found, t.mark) {
				return f
			}
		}
	}
	f.Close()
	return nil
}
