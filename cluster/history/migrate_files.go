package history

import (
	"bufio"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/fsm"
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

// Earlier releases stored the history in numbered files, and denials in a subdirectory. Each record in a file is preceded
// by its length (a varint) and its CRC-32C.
const (
	oldSuffix     = ".rec"
	oldDenialsDir = "denials"
	maxOldRecord  = 16 << 10
)

// oldFiles lists the history files of an earlier release, oldest first.
type oldFiles struct {
	dir            string
	usage, denials []string
	bytes          int64
}

func findOldFiles(dir string) (old oldFiles, err error) {
	list := func(dir string) (paths []string, err error) {
		entries, err := os.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		for _, e := range entries {
			if info, err := e.Info(); err == nil && oldNumber(e.Name()) > 0 {
				paths = append(paths, filepath.Join(dir, e.Name()))
				old.bytes += info.Size()
			}
		}
		return paths, err
	}
	old.dir = dir
	if old.usage, err = list(dir); err == nil {
		old.denials, err = list(filepath.Join(dir, oldDenialsDir))
	}
	return old, err
}

// oldNumber returns the number of an old file, or 0 for any other name.
func oldNumber(path string) int {
	digits, ok := strings.CutSuffix(filepath.Base(path), oldSuffix)
	if n, err := strconv.Atoi(digits); ok && err == nil {
		return n
	}
	return 0
}

// end returns the position of the last usage record.
func (old oldFiles) end() (last Position) {
	for _, path := range slices.Backward(old.usage) {
		_, _ = readOldFile(path, func(r *logv1.HistoryRecord) error { last = later(last, oldPosition(r)); return nil })
		if last != (Position{}) {
			break
		}
	}
	return last
}

// remove deletes the files. If it is interrupted, the remaining files are imported again, which changes nothing.
func (old oldFiles) remove() error {
	for _, path := range slices.Concat(old.usage, old.denials) {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	_ = os.Remove(filepath.Join(old.dir, oldDenialsDir)) // may not exist
	return nil
}

func oldPosition(r *logv1.HistoryRecord) Position {
	return Position{lease.Date(r.Date), int64(r.Index)}
}

// readOldFiles visits the records of consecutive files, and returns the ranges that they cover. The first range begins at
// the zero position if the files go back to the start of the cluster.
func readOldFiles(paths []string, visit func(*logv1.HistoryRecord) error) (covered Ranges, err error) {
	var run Range
	broken := false
	number := 0
	for _, path := range paths {
		number++
		broken = broken || oldNumber(path) != number
		number = oldNumber(path)
		whole, err := readOldFile(path, func(r *logv1.HistoryRecord) error {
			at := oldPosition(r)
			switch {
			case r.GetGap():
				covered = covered.With(run)
				run = Range{at, at}
			case broken:
				covered = covered.With(run)
				run = Range{Position{at.Date, at.Index - 1}, at}
			}
			broken = false
			run.Through = later(run.Through, at)
			return visit(r)
		})
		if err != nil {
			return nil, err
		}
		broken = broken || !whole
	}
	return covered.With(run), nil
}

// readOldFile visits the records of a file up to the first damaged one, and reports whether there was none.
func readOldFile(path string, visit func(*logv1.HistoryRecord) error) (whole bool, err error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	in := bufio.NewReaderSize(f, 256<<10)
	buf := make([]byte, crc32.Size+maxOldRecord)
	for {
		n, err := binary.ReadUvarint(in)
		if err == nil && n <= maxOldRecord {
			_, err = io.ReadFull(in, buf[:crc32.Size+n])
			if err == io.EOF {
				err = io.ErrUnexpectedEOF
			}
		}
		if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
			return false, err
		}
		if err != nil || n > maxOldRecord {
			return err == io.EOF, nil
		}
		r := &logv1.HistoryRecord{}
		body := buf[crc32.Size : crc32.Size+n]
		if binary.BigEndian.Uint32(buf) != crc32.Checksum(body, fsm.CRCTable) || r.UnmarshalVT(body) != nil {
			return false, nil
		}
		if err := visit(r); err != nil {
			return false, err
		}
	}
}
