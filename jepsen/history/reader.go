package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
)

// maxLine limits the length of a line. The limit is several times the size of a 512 KiB log entry with its results.
const maxLine = 16 << 20

// Read reads a history. A last line without a newline is ignored, because the harness may have been killed while
// writing it. Any other damage causes an error with the line number.
func Read(r io.Reader) ([]Op, error) {
	var ops []Op
	err := eachLine(r, func(line []byte) error {
		var op Op
		if err := UnmarshalEDN(line, &op); err != nil {
			return err
		}
		ops = append(ops, op)
		return nil
	})
	return ops, err
}

// ReadAudit reads an audit in its EDN form.
func ReadAudit(r io.Reader, node string) (*Audit, error) {
	a := &Audit{Node: node}
	err := eachLine(r, func(line []byte) error {
		var e Entry
		if err := UnmarshalEDN(line, &e); err != nil {
			return err
		}
		a.Entries = append(a.Entries, e)
		return nil
	})
	return a, err
}

// ReadAuditJSON reads an audit as "seatkeeper debug log" prints it.
func ReadAuditJSON(r io.Reader, node string) (*Audit, error) {
	a := &Audit{Node: node}
	err := eachLine(r, func(line []byte) error {
		d := json.NewDecoder(bytes.NewReader(line))
		d.UseNumber()
		var x map[string]any
		if err := d.Decode(&x); err != nil {
			return err
		}
		var e Entry
		if err := fill(reflect.ValueOf(&e).Elem(), x); err != nil {
			return err
		}
		a.Entries = append(a.Entries, e)
		return nil
	})
	return a, err
}

func eachLine(r io.Reader, take func(line []byte) error) error {
	b := bufio.NewReaderSize(r, 1<<16)
	var long []byte
	for n := 1; ; n++ {
		long = long[:0]
		for {
			part, err := b.ReadSlice('\n')
			long = append(long, part...)
			if err == nil {
				break
			}
			if err == io.EOF {
				return nil // ignore a truncated last line
			}
			if err != bufio.ErrBufferFull {
				return err
			}
			if len(long) > maxLine {
				return fmt.Errorf("line %d: longer than %d bytes", n, maxLine)
			}
		}
		if len(bytes.TrimSpace(long)) == 0 {
			continue
		}
		if err := take(long); err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
	}
}
