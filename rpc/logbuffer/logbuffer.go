// Package logbuffer keeps the newest lines of a node's log for "seatkeeper monitor".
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

// Limits of the log that is kept for those who ask.
const (
	// Lines and logBytes bound what is kept: an hour or more of a node that has trouble.
	Lines    = 10_000
	logBytes = 4 << 20
	// LogLineBytes cuts a line; a stack trace is longer, and is in the log file.
	LogLineBytes = 8 << 10
	// Readers is the most readers at once: each costs formatting and a connection.
	Readers = 8
	// Backlog is how many lines a reader may be behind before it is cut.
	Backlog = 1024
)

// Buffer keeps the newest lines of a node's log and passes those to come to readers, who
// may want more detail than the log file. It is a sink of an hclog.InterceptLogger. The
// one who logs never waits for a reader: one that is too slow is cut, and told how much it
// missed.
type Buffer struct {
	least atomic.Int32 // the lowest level that anybody wants

	mu       sync.Mutex
	keep     hclog.Level // what is kept
	format   hclog.SinkAdapter
	buf      bytes.Buffer
	lines    []logLine // a ring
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

// Watcher is one reader.
type Watcher struct {
	level hclog.Level
	Lines chan string
	Cut   chan struct{} // closed when the reader was too slow
	lost  uint64        // lines it was not given; read after cut is closed and it has left
}

// New keeps lines of the given level and above.
func New(keep hclog.Level) *Buffer {
	b := &Buffer{keep: keep, lines: make([]logLine, Lines), watchers: map[*Watcher]struct{}{},
		reading: prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "seatkeeper", Subsystem: "log", Name: "watchers",
			Help: "Readers of this node's live log."}),
		dropped: prometheus.NewCounter(prometheus.CounterOpts{Namespace: "seatkeeper", Subsystem: "log", Name: "dropped_lines_total",
			Help: "Lines of the live log that a reader was too slow for; it is cut."})}
	b.format = hclog.NewSinkAdapter(&hclog.LoggerOptions{Level: hclog.Trace, Output: &b.buf})
	b.updateLeastLevel()
	return b
}

// SetLevel changes what is kept from now on.
func (b *Buffer) SetLevel(keep hclog.Level) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.keep = keep
	b.updateLeastLevel()
}

// updateLeastLevel works out which lines may be dropped unread.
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
	// A line that is cut within a letter, or that quotes what is no text, could not be sent.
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

// pass gives a line to a reader that has room. From the first that has none on it gets no
// more, so that what it was sent is without holes.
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

// Recent returns the newest lines of a level and above, oldest first, and, if follow is
// set, a watcher of those that come after them; nil where there are too many watchers.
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

// Leave ends a watcher and returns how many lines it was not given.
func (b *Buffer) Leave(w *Watcher) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.watchers, w)
	b.updateLeastLevel()
	return w.lost
}

// Metrics are to be registered by the node.
func (b *Buffer) Metrics() []prometheus.Collector {
	return []prometheus.Collector{b.reading, b.dropped}
}

// Watchers is how many readers follow the log.
func (b *Buffer) Watchers() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.watchers)
}
