package listener

import (
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

const (
	// sniffTimeout is how long a new connection may take to send its first bytes, after any TLS handshake.
	sniffTimeout = 10 * time.Second
	// sniffBytes is enough bytes to distinguish the HTTP/2 preface from every HTTP/1 method.
	sniffBytes   = 4
	http2Preface = "PRI "
)

// Serve passes connections that carry only gRPC to serveGRPC and other HTTP connections to serveHTTP, and closes all
// others. The connections of serveHTTP can also carry gRPC calls. Serve returns when the listener is closed and both
// functions have returned.
func (l *Listener) Serve(log hclog.Logger, serveGRPC, serveHTTP func(net.Listener) error) error {
	closed := make(chan struct{})
	grpc := &branch{l, make(chan net.Conn), closed}
	http := &branch{l, make(chan net.Conn), closed}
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
			case err == nil && (c.frames != nil || looksLikeHTTP(c.unread)):
				http.handOver(c)
			case errors.Is(err, errUntrustedProxy):
				log.Warn("closed a connection", "from", c.addr.IP, "error", errUntrustedProxy)
				_ = c.Close()
			default:
				log.Debug("closed a connection that is neither gRPC nor HTTP", "from", c.RemoteAddr(), "error", err)
				_ = c.Close()
			}
		}()
		runtime.Gosched() // accept a burst of connections in turns with other work
	}
}

// sniff reads any PROXY header, completes any TLS handshake, and detects the protocol from the first bytes.
func (c *trackedConn) sniff() (onlyGRPC bool, err error) {
	_ = c.SetDeadline(time.Now().Add(HandshakeTimeout))
	if proxies := c.l.cfg.TrustedProxies; proxies != nil && proxies().Trusts(c.addr.IP) {
		if err := c.readProxyHeader(); err != nil {
			return false, err
		}
	}
	if c.secure != nil {
		if err := c.handshake(); err != nil {
			return false, err
		}
	}
	_ = c.SetDeadline(time.Now().Add(sniffTimeout))
	c.unread = make([]byte, sniffBytes)
	if _, err := io.ReadFull(c.Conn, c.unread); err != nil {
		return false, err
	}
	if looksLikeProxyHeader(c.unread) {
		return false, errUntrustedProxy
	}
	if string(c.unread) == http2Preface {
		if onlyGRPC, err = c.carriesOnlyGRPC(); err != nil {
			return false, err
		}
		c.sharedHTTP2 = !onlyGRPC
		c.writing.Lock()
		c.frames = new(frameTracker)
		c.writing.Unlock()
	}
	return onlyGRPC, c.SetDeadline(time.Time{})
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
