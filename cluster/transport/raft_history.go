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
	// historyIdleTimeout limits how long such a connection may make no progress. The peer may need that time to read
	// or write its database.
	historyIdleTimeout = time.Minute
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
	return newHistoryConn(conn, raw), nil
}

// serveHistory serves a connection whose greeting has asked for the usage history of the given server.
func (s *stream) serveHistory(raw net.Conn, conn *greeted, id string) {
	if serve := s.historyServer.Load(); serve != nil && id == s.id && s.promote(raw, linkOf(conn.Conn, "")) {
		watched := newHistoryConn(conn, raw)
		(*serve)(watched)
		_ = watched.Close()
		s.dropGreeted(raw)
	}
}

// historyConn is a connection that fails if it makes no progress for historyIdleTimeout.
type historyConn struct{ net.Conn }

func newHistoryConn(conn, raw net.Conn) historyConn {
	return historyConn{watchProgress(conn, raw, historyIdleTimeout, nil)}
}

func (c historyConn) Read(p []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(historyIdleTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

func (c historyConn) Write(p []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(historyIdleTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
