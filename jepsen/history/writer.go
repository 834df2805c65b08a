package history

import (
	"bufio"
	"encoding/json"
	"io"
	"sync"
	"time"
)

// Writer appends operations to a history file in chronological order. It is safe for concurrent use.
type Writer struct {
	mu    sync.Mutex
	w     *bufio.Writer
	clock func() time.Duration
	next  int64
	last  int64
	err   error
}

// NewWriter returns a Writer for a history file. The clock function must be monotonic and return the time since the
// start of the run.
func NewWriter(w io.Writer, clock func() time.Duration) *Writer {
	return &Writer{w: bufio.NewWriterSize(w, 1<<16), clock: clock}
}

// Append writes one operation and returns it with Index and Time set. Append an invocation before sending the
// request, and a completion after the response has arrived.
func (w *Writer) Append(op Op) Op {
	w.mu.Lock()
	defer w.mu.Unlock()
	op.Index = w.next
	op.Time = max(int64(w.clock()), w.last)
	w.next++
	w.last = op.Time
	if w.err == nil {
		w.err = json.NewEncoder(w.w).Encode(&op)
	}
	return op
}

// Now returns the time since the start of the run. Use it for timestamps inside a record, such as Believe.At.
func (w *Writer) Now() int64 { return int64(w.clock()) }

// Flush writes the buffered operations and returns the first error of any write.
func (w *Writer) Flush() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = w.w.Flush()
	}
	return w.err
}

// WriteLines writes each value as one line of JSON.
func WriteLines[T any](w io.Writer, list []T) error {
	out := bufio.NewWriterSize(w, 1<<16)
	encoder := json.NewEncoder(out)
	for i := range list {
		if err := encoder.Encode(&list[i]); err != nil {
			return err
		}
	}
	return out.Flush()
}
