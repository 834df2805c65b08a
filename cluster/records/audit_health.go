package records

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"time"
)

// overflowNotice is how long lines that were dropped because of a slow disk are reported. Such a problem can be over in
// a moment, but it must last long enough for a notification.
const overflowNotice = time.Minute

// auditHealth is what the writer of the audit log knows about its failures.
type auditHealth struct {
	mu       sync.Mutex
	path     string
	file     os.FileInfo // identifies the open file
	err      error       // of the last write
	overflow time.Time   // when lines were last dropped because the disk was too slow
}

func (h *auditHealth) opened(f *os.File) {
	info, _ := f.Stat() // nil on failure, which makes check skip the comparison
	h.mu.Lock()
	defer h.mu.Unlock()
	h.path = f.Name()
	h.file = info
}

func (h *auditHealth) wrote(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.err = err
}

func (h *auditHealth) overflowed() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.overflow = time.Now()
}

// check returns why the audit log is not being written, or nil.
func (a *auditLog) check() error {
	h := &a.health
	h.mu.Lock()
	path, file, err, overflow := h.path, h.file, h.err, h.overflow
	h.mu.Unlock()
	if err != nil {
		a.out.add(nil, 0) // make the writer try again, so that an idle node notices the repair
		return fmt.Errorf("lines are being dropped: %w", err)
	}
	if a.out.overflowing() || time.Since(overflow) < overflowNotice {
		return errors.New("lines were dropped because the disk is too slow")
	}
	if named, err := os.Stat(path); file != nil && (err != nil || !os.SameFile(file, named)) {
		return fmt.Errorf("%s was moved or deleted, and the node is still writing to the old file", path)
	}
	return nil
}
