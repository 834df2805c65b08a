package transport

import (
	"net"
	"sync"
	"syscall"
	"time"
)

const (
	// progressInterval is how often a connection with undelivered data is checked for progress.
	progressInterval = 250 * time.Millisecond
	// writeChunk is the most data that is passed to the connection at once, so that a long write shows its progress.
	writeChunk = 32 << 10
	// bulkBytes distinguishes a transfer of entries or of a snapshot from heartbeats, which are much smaller.
	bulkBytes = 4 << 10
)

// progressConn is a connection whose deadlines restart whenever the peer receives more data. A message may therefore
// take any time on a slow link, but a peer that receives nothing still causes a timeout at the original deadline.
//
// A write returns as soon as the kernel has buffered the data, and the buffer can hold many seconds' worth of it. Data
// therefore counts as delivered only when the peer's TCP stack has acknowledged it. A timer moves the deadlines before
// they expire, because a TLS connection is unusable after a write has timed out.
type progressConn struct {
	net.Conn
	socket syscall.RawConn // nil if the connection has no socket
	// stall limits how long data may wait without any progress, even if the deadline is further away.
	stall time.Duration
	// onBulk, if not nil, is called when a transfer of at least bulkBytes has made progress.
	onBulk func()

	mu          sync.Mutex
	read, write deadline
	queued      int64       // bytes passed to Write
	written     int64       // bytes that the connection has accepted
	timer       *time.Timer // nil while no data is undelivered
	last        sample      // the result of the previous check
	progressed  time.Time   // when the undelivered data last made progress, or began to wait
	closed      bool
}

// deadline is a deadline and the duration that the caller allowed when it set the deadline.
type deadline struct {
	at      time.Time
	allowed time.Duration
}

// restart counts the allowed duration from the given time, and reports whether that has postponed the deadline.
func (d *deadline) restart(from time.Time) bool {
	later := from.Add(d.allowed)
	if d.at.IsZero() || d.allowed <= 0 || !later.After(d.at) {
		return false
	}
	d.at = later
	return true
}

// sample is the state of a connection's outgoing data at one time.
type sample struct {
	at                     time.Time
	delivered, undelivered int64
}

// watchProgress wraps conn, which is either the TCP connection raw or a TLS connection on top of it.
func watchProgress(conn, raw net.Conn, stall time.Duration, onBulk func()) *progressConn {
	c := &progressConn{Conn: conn, stall: stall, onBulk: onBulk}
	if s, ok := raw.(syscall.Conn); ok {
		c.socket, _ = s.SyscallConn() // fails only if the connection is invalid, which the first write reports
	}
	return c
}

func (c *progressConn) SetDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read = deadline{t, time.Until(t)}
	c.write = c.read
	return c.Conn.SetDeadline(t)
}

func (c *progressConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.read = deadline{t, time.Until(t)}
	return c.Conn.SetReadDeadline(t)
}

func (c *progressConn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write = deadline{t, time.Until(t)}
	return c.Conn.SetWriteDeadline(t)
}

func (c *progressConn) Write(p []byte) (n int, err error) {
	c.mu.Lock()
	c.queued += int64(len(p))
	if c.timer == nil && !c.closed {
		c.last = sample{}
		c.progressed = time.Now()
		c.timer = time.AfterFunc(progressInterval, c.check)
	}
	c.mu.Unlock()
	for n < len(p) && err == nil {
		var k int
		k, err = c.Conn.Write(p[n:min(len(p), n+writeChunk)])
		n += k
		c.mu.Lock()
		c.written += int64(k)
		c.mu.Unlock()
	}
	return n, err
}

// check restarts the deadlines if data that was undelivered at the previous check has made progress. Data that is
// acknowledged immediately does not count, because the kernel of a frozen process also acknowledges it.
func (c *progressConn) check() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	delivered := c.written - c.unacknowledged()
	was := c.last
	now := sample{time.Now(), delivered, c.queued - delivered}
	c.last = now
	if was.undelivered > 0 && now.delivered > was.delivered {
		// An error from setting a deadline means that the connection is closed, which reads and writes report.
		c.progressed = was.at
		if c.read.restart(was.at) {
			_ = c.Conn.SetReadDeadline(c.read.at)
		}
		if c.write.restart(was.at) {
			_ = c.Conn.SetWriteDeadline(c.write.at)
		}
		if was.undelivered >= bulkBytes && c.onBulk != nil {
			c.onBulk()
		}
	}
	switch {
	case now.undelivered == 0:
		c.timer = nil
	case now.at.Sub(c.progressed) >= c.stall:
		c.timer = nil
		_ = c.Conn.SetDeadline(now.at)
	default:
		c.timer.Reset(progressInterval)
	}
}

// unacknowledged returns how many bytes are in the kernel's send buffer, or 0 if that is unknown.
func (c *progressConn) unacknowledged() (bytes int64) {
	if c.socket != nil {
		_ = c.socket.Control(func(fd uintptr) { bytes = int64(sendQueue(fd)) }) // fails only after Close
	}
	return bytes
}

func (c *progressConn) Close() error {
	c.mu.Lock()
	c.closed = true
	if c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}
