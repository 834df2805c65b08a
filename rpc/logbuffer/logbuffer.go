// Package logbuffer keeps the most recent lines of a node's log for "seatkeeper monitor".
package logbuffer

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

// Limits of the log buffer.
const (
	// Lines and logBytes limit the buffer's size. The buffer holds at least an hour of log lines, even on a node that
	// has problems.
	Lines    = 10_000
	logBytes = 4 << 20
	// LogLineBytes is the length at which a line is truncated. Complete stack traces are only in the log file.
	LogLineBytes = 8 << 10
	// Readers limits how many clients can follow the log at once, because each one needs a connection and CPU time for
	// formatting.
	Readers = 8
	// Backlog is how many lines a reader may fall behind before it is disconnected.
	Backlog = 1024
)

// Buffer keeps the most recent lines of a node's log and streams new lines to readers. A reader may ask for a more
// verbose level than the log file has. Buffer is a sink for an hclog.InterceptLogger. Logging never waits for a reader.
// A reader that is too slow is disconnected and told how many lines it missed.
type Buffer struct {
	least atomic.Int32 // the lowest level that the buffer or any reader needs

	mu       sync.Mutex
	keep     hclog.Level // the lowest level that is stored
	format   hclog.SinkAdapter
	buf      bytes.Buffer
	lines    []logLine // ring buffer
	first, n int
	bytes    int
	watchers map[*Watcher]struct{}

	reading prometheus.Gauge
	dropped prometheus.Counter
}

type logLine struct {
	level hclog.Level
	text  string
}

// Watcher is one reader that follows the log.
type Watcher struct {
	level hclog.Level
	Lines chan string
	Cut   chan struct{} // closed when the reader has fallen too far behind
	lost  uint64        // number of dropped lines; Leave returns it
}

// New creates a buffer that stores lines of the given log level and above.
func New(keep hclog.Level) *Buffer {
	b := &Buffer{keep: keep, lines: make([]logLine, Lines), watchers: map[*Watcher]struct{}{},
		reading: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "seatkeeper", Subsystem: "log", Name: "watchers",
			Help: "Clients that are following this node's log with `seatkeeper monitor`. A node allows at most 8."}),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{Namespace: "seatkeeper", Subsystem: "log", Name: "dropped_lines_total",
			Help: "Log lines that a `seatkeeper monitor` client missed because it read too slowly. The node disconnects such a client."})}
	b.format = hclog.NewSinkAdapter(&hclog.LoggerOptions{Level: hclog.Trace, Output: &b.buf})
	b.updateLeastLevel()
	return b
}

// SetLevel changes the lowest level that is stored from now on.
func (b *Buffer) SetLevel(keep hclog.Level) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.keep = keep
	b.updateLeastLevel()
}

// updateLeastLevel recomputes the level below which Accept can discard lines without formatting them.
func (b *Buffer) updateLeastLevel() {
	least := b.keep
	for w := range b.watchers {
		least = min(least, w.level)
	}
	b.least.Store(int32(least))
	b.reading.Set(float64(len(b.watchers)))
}

// Accept implements hclog.SinkAdapter.
func (b *Buffer) Accept(name string, level hclog.Level, msg string, args ...any) {
	if int32(level) < b.least.Load() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buf.Reset()
	b.format.Accept(name, level, msg, args...)
	// gRPC can send only valid UTF-8. A log line can be invalid UTF-8 if it was truncated in the middle of a character
	// or quotes binary data.
	text := strings.ToValidUTF8(string(bytes.TrimRight(b.buf.Bytes()[:min(b.buf.Len(), LogLineBytes)], "\n")), "\uFFFD")
	if level >= b.keep {
		b.remember(logLine{level, text})
	}
	for w := range b.watchers {
		if level >= w.level {
			b.pass(w, text)
		}
	}
}

// pass sends a line to a reader without blocking. Once a line has been dropped, the reader gets no further lines, so
// its output never has a gap.
func (b *Buffer) pass(w *Watcher, text string) {
	if w.lost == 0 {
		select {
		case w.Lines <- text:
			return
		default:
			close(w.Cut)
		}
	}
	w.lost++
	b.dropped.Inc()
}

func (b *Buffer) remember(l logLine) {
	for b.n > 0 && (b.n == len(b.lines) || b.bytes+len(l.text) > logBytes) {
		b.bytes -= len(b.lines[b.first].text)
		b.lines[b.first] = logLine{}
		b.first = (b.first + 1) % len(b.lines)
		b.n--
	}
	b.lines[(b.first+b.n)%len(b.lines)] = l
	b.n++
	b.bytes += len(l.text)
}

// Recent returns the most recent lines at or above level, oldest first. If follow is true, it also returns a Watcher
// for later lines. If there are already too many watchers, Recent returns no lines and reports that the limit was
// reached.
func (b *Buffer) Recent(level hclog.Level, most int, follow bool) (lines []string, w *Watcher, full bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if follow && len(b.watchers) >= Readers {
		return nil, nil, true
	}
	for i := b.n - 1; i >= 0 && len(lines) < most; i-- {
		if l := b.lines[(b.first+i)%len(b.lines)]; l.level >= level {
			lines = append(lines, l.text)
		}
	}
	slices.Reverse(lines)
	if follow {
		w = &Watcher{level: level, Lines: make(chan string, Backlog), Cut: make(chan struct{})}
		b.watchers[w] = struct{}{}
		b.updateLeastLevel()
	}
	return lines, w, false
}

// Leave removes a watcher and returns the number of lines that it missed.
func (b *Buffer) Leave(w *Watcher) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.watchers, w)
	b.updateLeastLevel()
	return w.lost
}

// Metrics returns the buffer's collectors, which the caller must register.
func (b *Buffer) Metrics() []prometheus.Collector {
	return []prometheus.Collector{b.reading, b.dropped}
}
