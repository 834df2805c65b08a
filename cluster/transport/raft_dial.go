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

// Dialer makes connections to the Raft ports of other nodes.
type Dialer struct {
	// TLS returns the settings for a new connection, for either end; nil means plain TCP.
	TLS func() (dial, accept *tls.Config)
	// Connect replaces TCP in tests.
	Connect func(ctx context.Context, address string) (net.Conn, error)
}

func (d Dialer) connect(ctx context.Context, address string) (net.Conn, error) {
	if d.Connect != nil {
		return d.Connect(ctx, address)
	}
	return (&net.Dialer{KeepAliveConfig: keepAlive}).DialContext(ctx, "tcp", address)
}

// sendGreeting begins a connection with the first line; on error it is closed.
func (d Dialer) sendGreeting(conn net.Conn, line string, deadline time.Time) (_ net.Conn, err error) {
	if d.TLS != nil {
		dial, _ := d.TLS()
		conn = tls.Client(conn, dial) // the first Write does the handshake
	}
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
		return nil, fmt.Errorf("raft address %s does not say which server is meant", addr)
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

// dialed is a connection that raft made. Raft sets one deadline for a whole message, half an hour for
// a snapshot of 200 MB, so Write adds stallTimeout to notice a vanished peer.
type dialed struct {
	net.Conn
	until time.Time // raft's own bound; zero: none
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
			piece = p[:min(len(p), writtenAtOnce)]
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
