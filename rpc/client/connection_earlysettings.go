package client

import (
	"bytes"
	"net"
	"sync/atomic"

	"github.com/seatkeeper/seatkeeper/internal/connection"
)

// These are complete HTTP/2 frames.
var (
	emptySettings          = []byte{0, 0, 0, 4, 0, 0, 0, 0, 0}
	settingsAcknowledgment = []byte{0, 0, 0, 4, 1, 0, 0, 0, 0}
)

// openingBytes is more than gRPC writes before its first acknowledgment, and much less than its write buffer. A later
// write could begin in the middle of a message.
const openingBytes = 512

// earlySettingsConn saves a round trip. gRPC sends no request before it has read a SETTINGS frame, although HTTP/2 allows
// that. So the connection begins with an empty SETTINGS frame that the server has not sent, and drops its acknowledgment.
//
// gRPC queues the acknowledgment before it starts its writer, so it is at the start of a write. If a version of gRPC
// does otherwise, everything passes unchanged, and a node ignores the extra acknowledgment.
type earlySettingsConn struct {
	net.Conn
	unread  []byte
	written int
	// rejected is set if the node turns out to require a client certificate.
	rejected *atomic.Bool
}

func (c *earlySettingsConn) Read(p []byte) (int, error) {
	if len(c.unread) > 0 {
		n := copy(p, c.unread)
		c.unread = c.unread[n:]
		return n, nil
	}
	n, err := c.Conn.Read(p)
	if err != nil && connection.Classify(err.Error()).NeedsClientCert {
		c.rejected.Store(true)
	}
	return n, err
}

func (c *earlySettingsConn) Write(p []byte) (int, error) {
	if c.written >= openingBytes {
		return c.Conn.Write(p)
	}
	rest, found := bytes.CutPrefix(p, settingsAcknowledgment)
	c.written += len(p)
	if found {
		c.written = openingBytes
	}
	n, err := c.Conn.Write(rest)
	return len(p) - len(rest) + n, err
}
