package transport

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// Dialer connects to the Raft ports of other nodes.
type Dialer struct {
	// TLS returns the client and server settings for a new connection. If the TLS field is nil, connections use plain
	// TCP.
	TLS func() (dial, accept *tls.Config)
	// Connect, if set, is used instead of a real TCP dial. Only tests set it.
	Connect func(ctx context.Context, address string) (net.Conn, error)
}

func (d Dialer) connect(ctx context.Context, address string) (net.Conn, error) {
	if d.Connect != nil {
		return d.Connect(ctx, address)
	}
	return (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, "tcp", address)
}

// client wraps an outgoing connection in TLS if TLS is configured, and returns the TLS settings that it used. The first
// Write performs the handshake.
func (d Dialer) client(raw net.Conn) (net.Conn, *tls.Config) {
	if d.TLS == nil {
		return raw, nil
	}
	dial, _ := d.TLS()
	return tls.Client(raw, dial), dial
}

// sendGreeting starts TLS if TLS is configured, and sends the connection's first line. After an error, the connection
// is closed.
func (d Dialer) sendGreeting(conn net.Conn, line string, deadline time.Time) (_ net.Conn, err error) {
	conn, _ = d.client(conn)
	if err = conn.SetDeadline(deadline); err == nil {
		_, err = io.WriteString(conn, line)
	}
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (s *stream) Dial(addr raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	host, id, ok := strings.Cut(string(addr), "/")
	if !ok {
		return nil, fmt.Errorf("raft address %s does not include a server ID", addr)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := s.connect(ctx, host)
	if err == nil {
		conn, err = s.sendGreeting(conn, greeting+id+"\n", time.Now().Add(timeout))
	}
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dialed == nil {
		conn.Close()
		return nil, net.ErrClosed
	}
	s.dialed[conn] = struct{}{}
	return &dialed{Conn: conn, gone: func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.dialed, conn)
	}}, nil
}

// dialed is an outgoing Raft connection. Raft sets one deadline for a whole message. For a 200 MB snapshot, the
// deadline is half an hour away. To detect a dead peer sooner, Write also limits each chunk of data to stallTimeout.
type dialed struct {
	net.Conn
	until time.Time // the deadline that Raft set; zero if there is none
	gone  func()
}

func (c *dialed) SetDeadline(t time.Time) error {
	c.until = t
	return c.Conn.SetDeadline(t)
}

func (c *dialed) SetWriteDeadline(t time.Time) error {
	c.until = t
	return c.Conn.SetWriteDeadline(t)
}

func (c *dialed) Write(p []byte) (n int, err error) {
	for len(p) > 0 && err == nil {
		piece := p
		if time.Until(c.until) > stallTimeout {
			piece = p[:min(len(p), writeChunk)]
			if err = c.Conn.SetWriteDeadline(time.Now().Add(stallTimeout)); err != nil {
				break
			}
		}
		var k int
		k, err = c.Conn.Write(piece)
		n, p = n+k, p[k:]
	}
	return n, err
}

func (c *dialed) Close() error {
	c.gone()
	return c.Conn.Close()
}
