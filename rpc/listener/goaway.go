package listener

import "golang.org/x/net/http2"

// Neither grpc-go nor net/http can close one chosen HTTP/2 connection gracefully, so the listener inserts the GOAWAY
// frame into the server's output itself.

// goAway is a GOAWAY frame with no error and the highest possible stream ID (RFC 9113, section 6.8). It tells the
// client to finish its calls, to make new ones on another connection, and then to disconnect. Calls that are already
// on their way are still served.
var goAway = []byte{0, 0, 8, byte(http2.FrameGoAway), 0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0}

const frameHeaderBytes = 9

// frameTracker follows the frames that a server writes, in order to find a place where another frame may be inserted.
type frameTracker struct {
	header    [frameHeaderBytes]byte
	filled    int  // bytes of the current frame's header that were written
	payload   int  // bytes of the current frame's payload that are still to come
	started   bool // a frame was written; the server's SETTINGS frame must come first
	inHeaders bool // a header block continues in the next frame
	sawGoAway bool
}

// advance records that p was written.
func (t *frameTracker) advance(p []byte) {
	for len(p) > 0 {
		if t.payload > 0 {
			n := min(t.payload, len(p))
			t.payload -= n
			p = p[n:]
			continue
		}
		n := copy(t.header[t.filled:], p)
		t.filled += n
		p = p[n:]
		if t.filled < frameHeaderBytes {
			return
		}
		t.filled = 0
		t.started = true
		t.payload = int(t.header[0])<<16 | int(t.header[1])<<8 | int(t.header[2])
		switch http2.FrameType(t.header[3]) {
		case http2.FrameHeaders, http2.FrameContinuation:
			t.inHeaders = !http2.Flags(t.header[4]).Has(http2.FlagHeadersEndHeaders)
		case http2.FrameGoAway:
			t.sawGoAway = true
		}
	}
}

// mayGoAway reports whether a GOAWAY frame may be written now.
func (t *frameTracker) mayGoAway() bool {
	betweenFrames := t.started && t.filled == 0 && t.payload == 0
	return betweenFrames && !t.inHeaders && !t.sawGoAway
}

// Write writes p. If the connection is draining, it appends the GOAWAY frame as soon as the protocol allows.
func (c *trackedConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	n, err := c.Conn.Write(p)
	if c.frames != nil {
		c.frames.advance(p[:n])
	}
	if c.leaving.Load() && err == nil {
		c.wrote.Store(true)
		c.goAwayLocked()
	}
	return n, err
}

// sendGoAway writes the GOAWAY frame, or leaves it to Write if the server is in the middle of a frame.
func (c *trackedConn) sendGoAway() {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.goAwayLocked()
}

func (c *trackedConn) goAwayLocked() {
	if c.frames == nil || !c.frames.mayGoAway() {
		return
	}
	c.frames.sawGoAway = true
	if _, err := c.Conn.Write(goAway); err != nil {
		c.abort() // part of the frame may have been written
	}
}
