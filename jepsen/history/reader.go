package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
)

// ReadLines reads one JSON value from each line, such as the operations of a history or the entries of an audit. Blank
// lines are skipped. A malformed or truncated line causes an error with its line number.
func ReadLines[T any](r io.Reader) ([]T, error) {
	var list []T
	in := bufio.NewReaderSize(r, 1<<16)
	for n := 1; ; n++ {
		line, err := in.ReadBytes('\n')
		last := err == io.EOF
		if err != nil && !last {
			return nil, err
		}
		if len(bytes.TrimSpace(line)) > 0 {
			if last && !json.Valid(line) {
				return nil, fmt.Errorf("line %d is truncated; remove it to read the lines before it", n)
			}
			var v T
			if err := json.Unmarshal(line, &v); err != nil {
				return nil, fmt.Errorf("line %d: %w", n, err)
			}
			list = append(list, v)
		}
		if last {
			return list, nil
		}
	}
}
