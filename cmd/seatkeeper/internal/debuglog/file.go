package debuglog

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/codepage"
	"github.com/seatkeeper/seatkeeper/internal/lazyregexp"
	"github.com/seatkeeper/seatkeeper/internal/logfile"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// maxLine limits the length of a line. A longer line is not understood.
const maxLine = 16 << 10

// file is an open log file.
type file struct {
	*os.File
	info os.FileInfo
	// first is the time of the first line.
	first time.Time
}

func openFile(path string) (*file, error) {
	// Opening a named pipe would block, and a log is read more than once.
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	f, err := logfile.Open(path)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, err
	}
	return &file{File: f, info: info}, nil
}

// contents returns what the file held when it was opened.
func (f *file) contents() io.Reader { return io.NewSectionReader(f.File, 0, f.info.Size()) }

// contentsFrom is like contents, but decompresses the file and skips its first bytes.
func (f *file) contentsFrom(offset int64) (io.Reader, error) {
	r, err := decompress(f.contents())
	if err == nil {
		_, err = io.CopyN(io.Discard, r, offset)
	}
	return r, err
}

// decompress decompresses its input if that is compressed with gzip.
func decompress(r io.Reader) (*bufio.Reader, error) {
	buffered := bufio.NewReaderSize(r, maxLine)
	if magic, _ := buffered.Peek(2); string(magic) != "\x1f\x8b" {
		return buffered, nil
	}
	unzipped, err := gzip.NewReader(buffered)
	if err != nil {
		return nil, err
	}
	return bufio.NewReaderSize(unzipped, maxLine), nil
}

var (
	errNoLines = errors.New("it has no line of the form \"TIME (DAEMON) MESSAGE\", so it is not a FlexNet debug log")
	errNoDate  = errors.New("it has no TIMESTAMP line or other date, and its modification time does not match its last line")
	errRLM     = errors.New("it is a log of an RLM server, and only FlexNet debug logs can be imported")
	errFound   = errors.New("found")
)

// rlmLine matches the first line of RLM's report log, and the lines of its debug log.
var rlmLine = lazyregexp.New(`^(RLM Report Log Format |\d\d/\d\d \d\d:\d\d(:\d\d)? \(\S+\) )`)

// dateRemedy says how to resolve errNoDate for a file that is no longer written to.
const dateRemedy = "set its modification time to the date and time of its last line"

// findStart sets the time of the first line by counting back from the first date. A file without a date is dated by its
// modification time, if that agrees with the time of its last line.
func (f *file) findStart(zone *time.Location) error {
	// The lines before the first date get dates from an arbitrary day on.
	epoch := time.Unix(0, 0).UTC()
	relative, actual := clock{zone: time.UTC}, clock{zone: zone}
	var first, date time.Time
	var rlm bool
	err := eachLine(f.contents(), nil, func(text string, _ bool) error {
		l, ok := parseDated(text)
		if !ok {
			rlm = rlm || rlmLine().MatchString(text)
			return nil
		}
		if first.IsZero() {
			actual.now = l.stamp // decides an hour that occurs twice
		}
		if !l.stamp.IsZero() {
			local := actual.local(l.stamp)
			l = line{date: local.Truncate(day), clock: local.Sub(local.Truncate(day))}
		}
		date = l.date
		l.date = time.Time{}
		if first.IsZero() {
			first, l.date = epoch.Add(l.clock), epoch
		}
		relative.advance(&l)
		if !date.IsZero() {
			return errFound
		}
		return nil
	})
	switch {
	case err == errFound:
	case err != nil:
		return err
	case first.IsZero() && rlm:
		return errRLM
	case first.IsZero():
		return errNoLines
	default:
		local := actual.local(f.info.ModTime())
		midnight := local.Add(-relative.now.Sub(relative.now.Truncate(day)))
		date = midnight.Round(day)
		if midnight.Sub(date).Abs() > jitter {
			return errNoDate
		}
	}
	f.first = actual.resolve(date.Add(first.Sub(relative.now.Truncate(day))))
	return nil
}

// parseDated is like parseLine, but rejects a date in the future, which would hide all lines after it.
func parseDated(text string) (line, bool) {
	l, ok := parseLine(text)
	return l, ok && cmp.Or(l.stamp, l.date).Before(time.Now().Add(2*day))
}

// eachLine visits the lines of a log, which may be compressed with gzip. It converts them to UTF-8, and cuts off lines that
// are too long so that they do not parse. See codepage.ServerLine for codePage and doubtful.
func eachLine(r io.Reader, codePage encoding.Encoding, visit func(text string, doubtful bool) error) error {
	lines, err := decompress(r)
	if err != nil {
		return err
	}
	lines = bufio.NewReaderSize(transform.NewReader(lines, unicode.BOMOverride(transform.Nop)), maxLine)
	for {
		// A file that was truncated under a writer begins with zeros, up to the writer's position.
		for next, _ := lines.Peek(1); string(next) == "\x00"; next, _ = lines.Peek(1) {
			_, _ = lines.Discard(1)
		}
		data, err := lines.ReadSlice('\n')
		text, doubtful := decodeLine(data, codePage)
		if err == bufio.ErrBufferFull {
			text = "(too long) " + text
		}
		for err == bufio.ErrBufferFull {
			_, err = lines.ReadSlice('\n')
		}
		if err != nil && err != io.EOF {
			return err
		}
		if len(data) > 0 {
			if err := visit(text, doubtful); err != nil {
				return err
			}
		}
		if err != nil {
			return nil
		}
	}
}

// decodeLine converts a line to UTF-8 with ordinary spaces.
func decodeLine(data []byte, codePage encoding.Encoding) (text string, doubtful bool) {
	data = bytes.TrimRight(data, "\r\n")
	if !bytes.ContainsFunc(data, func(r rune) bool { return r < ' ' || r > '~' }) {
		return string(data), false
	}
	text, doubtful = codepage.ServerLine(string(data), codePage)
	return strings.ReplaceAll(plaintext.Spaces(text), "\t", " "), doubtful
}
