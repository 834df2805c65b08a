package transport

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// historyGreeting begins a connection on which a node fetches usage history. The server ID follows, and package
	// cluster defines the rest.
	historyGreeting = "seatkeeper-history 1 "
	// historyIdleTimeout limits each read and write of such a connection. A transfer may take any time while it makes
	// progress.
	historyIdleTimeout = time.Minute
	// progressBytes is the most data that one write must send within the timeout.
	progressBytes = 32 << 10
)

// SetHistoryServer sets the function that serves connections for the usage history. The connection is closed when the
// function returns.
func (r *Raft) SetHistoryServer(serve func(net.Conn)) { r.stream.historyServer.Store(&serve) }

// DialHistory connects to the history server of a node. The connection is closed when ctx is done.
func (r *Raft) DialHistory(ctx context.Context, to raft.Server) (net.Conn, error) {
	dialing, cancel := context.WithTimeout(ctx, raftIOTimeout)
	defer cancel()
	raw, err := r.connect(dialing, string(r.Locate(to).Address))
	if err != nil {
		return nil, describeNetError(err)
	}
	context.AfterFunc(ctx, func() { raw.Close() })
	conn, err := r.sendGreeting(raw, historyGreeting+string(to.ID)+"\n", time.Now().Add(raftIOTimeout))
	if err != nil {
		return nil, describeNetError(err)
	}
	return progressing{conn}, nil
}

// serveHistory serves a connection whose greeting has asked for the usage history of the given server.
func (s *stream) serveHistory(raw net.Conn, conn *greeted, id string) {
	if serve := s.historyServer.Load(); serve != nil && id == s.id && s.promote(raw, true) {
		(*serve)(progressing{conn})
		s.dropGreeted(raw)
	}
}

// progressing is a connection that fails if it makes no progress for historyIdleTimeout.
type progressing struct{ net.Conn }

func (c progressing) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(historyIdleTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

func (c progressing) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		if err = c.SetWriteDeadline(time.Now().Add(historyIdleTimeout)); err == nil {
			var written int
			written, err = c.Conn.Write(p[n:min(len(p), n+progressBytes)])
			n += written
		}
	}
	return n, err
}
