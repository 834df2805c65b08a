package run

import (
	"fmt"
	"io"
	"sync"
	"time"
)

const logName = "harness.log"

// runLog writes all events of a run to a file, and also prints the important events to the console. A runLog is safe
// for concurrent use.
type runLog struct {
	mu      sync.Mutex
	file    io.Writer
	console func(line string) // may be nil
	began   time.Time
}

func (l *runLog) detail(format string, args ...any) { l.write(false, fmt.Sprintf(format, args...)) }

func (l *runLog) progress(format string, args ...any) { l.write(true, fmt.Sprintf(format, args...)) }

func (l *runLog) write(show bool, text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	seconds := time.Since(l.began).Seconds()
	fmt.Fprintf(l.file, "%8.3f  %s\n", seconds, text)
	if show && l.console != nil {
		l.console(fmt.Sprintf("%5.0fs  %s", seconds, text))
	}
}
