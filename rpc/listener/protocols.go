package listener

import (
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// sniffTimeout is how long a new connection may take to send its first bytes.
	sniffTimeout = 10 * time.Second
	// sniffBytes is enough bytes to distinguish the HTTP/2 preface from every HTTP/1 method. No request headers are
	// needed, so a client can connect long before its first call.
	sniffBytes   = 4
	http2Preface = "PRI "
)

// Serve passes gRPC connections to serveGRPC and other HTTP connections to serveHTTP, and closes all others. It returns
// when the listener is closed and both functions have returned.
func (l *Listener) Serve(log hclog.Logger, serveGRPC, serveHTTP func(net.Listener) error) error {
	closed := make(chan struct{})
	grpc, http := &branch{l, make(chan net.Conn), closed}, &branch{l, make(chan net.Conn), closed}
	var servers sync.WaitGroup
	servers.Go(func() { _ = serveGRPC(grpc) })
	servers.Go(func() { _ = serveHTTP(http) })
	defer servers.Wait()
	defer close(closed)
	for {
		c, err := l.accept()
		if err != nil {
			return err
		}
		go func() { // a slow client must not block the accept loop
			switch isGRPC, err := c.sniff(); {
			case err == nil && isGRPC:
				grpc.handOver(c)
			case err == nil && (string(c.unread[:sniffBytes]) == http2Preface || looksLikeHTTP(c.unread)):
				http.handOver(c)
			default:
				log.Debug("closed a connection that is neither gRPC nor HTTP", "from", c.RemoteAddr(), "error", err)
				_ = c.Close()
			}
		}()
	}
}

// sniff completes the TLS handshake, if any, and detects the protocol from the first bytes.
func (c *trackedConn) sniff() (isGRPC bool, err error) {
	_ = c.SetReadDeadline(time.Now().Add(sniffTimeout))
	if c.secure != nil {
		if err := c.handshake(); err != nil {
			return false, err
		}
	}
	c.unread = make([]byte, sniffBytes)
	if _, err := io.ReadFull(c.Conn, c.unread); err != nil {
		return false, err
	}
	isGRPC = string(c.unread) == http2Preface
	if isGRPC && c.offersHTTP1 {
		if isGRPC, err = c.firstCallIsGRPC(); err != nil {
			return false, err
		}
	}
	return isGRPC, c.SetReadDeadline(time.Time{})
}

func looksLikeHTTP(head []byte) bool {
	return slices.Contains([]string{"GET ", "HEAD", "POST", "PUT ", "PATC", "DELE", "OPTI", "TRAC", "CONN"}, string(head[:sniffBytes]))
}

// branch is the net.Listener for one protocol. Closing it closes the shared port.
type branch struct {
	port   *Listener
	conns  chan net.Conn
	closed <-chan struct{}
}

func (b *branch) handOver(c net.Conn) {
	select {
	case b.conns <- c:
	case <-b.closed:
		_ = c.Close()
	}
}

func (b *branch) Accept() (net.Conn, error) {
	select {
	case c := <-b.conns:
		return c, nil
	case <-b.closed:
		return nil, net.ErrClosed
	}
}

func (b *branch) Close() error   { return b.port.Close() }
func (b *branch) Addr() net.Addr { return b.port.socket.Addr() }
