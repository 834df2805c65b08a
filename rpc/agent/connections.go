package agent

import (
	"context"
	"fmt"
	"net"
	"time"
)

// limitListener is a listener that identifies the peer of each connection, and enforces the total and
// per-user connection limits.
type limitListener struct {
	net.Listener
	a *Agent
	// rejecting counts the connections that are over the limit and are being sent an error response.
	rejecting limiter
}

func (l *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		who, err := l.a.callerAt(conn)
		if err != nil {
			l.a.log.Warn("cannot identify a caller; closing its connection", "error", err)
			_ = conn.Close()
			continue
		}
		set := l.a.settings()
		if l.a.conns.enter(who.uid, set.Connections, who.userLimit(set.UserConnections)) {
			return &countedConn{Conn: conn, a: l.a, who: who, open: make(chan struct{}, 1)}, nil
		}
		l.a.metrics.refused.WithLabelValues("connections").Inc()
		l.reject(conn)
	}
}

// callerAt identifies the peer of a connection. On a Unix socket it uses the peer credentials. A TCP peer is treated as
// the user that runs the agent, and must send the bearer token with each request.
func (a *Agent) callerAt(conn net.Conn) (caller, error) {
	u, ok := conn.(*net.UnixConn)
	if !ok {
		return a.identifyUser(caller{uid: noUID}), nil
	}
	c, err := peerOf(u)
	if err != nil {
		return caller{}, err
	}
	return a.identifyUser(c), nil
}

// tooManyConnections is the response body for a connection that exceeds a limit.
const tooManyConnections = `{"code":"RESOURCE_EXHAUSTED","message":"too many connections (agent.connections, agent.connections_per_user): try again later","reason":"overloaded","final":false,"retry_after_ms":1000}` + "\n"

// reject sends an error response to a connection that is over the limit, and closes the connection. If too many
// rejections are already in progress, reject closes the connection without a response. The start of the request is read
// first, because a client does not read the response if it is disconnected while it is still writing.
func (l *limitListener) reject(conn net.Conn) {
	if !l.rejecting.enter(0, maxRejecting, 0) {
		_ = conn.Close()
		return
	}
	go func() {
		defer l.rejecting.leave(0)
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Second))
		var request [maxHeader]byte
		_, _ = conn.Read(request[:])
		_, _ = fmt.Fprintf(conn, "HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\nRetry-After: 1\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s",
			len(tooManyConnections), tooManyConnections)
	}()
}

// countedConn is an accepted connection, which counts toward the limits until it is closed.
type countedConn struct {
	net.Conn
	a    *Agent
	who  caller
	open chan struct{} // filled by the first call to Close
}

func (c *countedConn) Close() error {
	select {
	case c.open <- struct{}{}:
		c.a.conns.leave(c.who.uid)
	default:
	}
	return c.Conn.Close()
}

// connContext adds the identity of a new connection's peer to its context.
func connContext(ctx context.Context, conn net.Conn) context.Context {
	return withCaller(ctx, conn.(*countedConn).who)
}
