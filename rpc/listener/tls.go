package listener

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// connKey is the context key for the connection during its TLS handshake.
type connKey struct{}

// recordALPN returns a copy of settings that records which protocols each client offers. A client that offers only
// HTTP/2 is a gRPC client, so its frames need not be inspected.
func recordALPN(settings *tls.Config) *tls.Config {
	if settings == nil {
		return nil
	}
	recording := settings.Clone()
	recording.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if c, ok := hello.Context().Value(connKey{}).(*trackedConn); ok {
			c.offersHTTP1 = slices.Contains(hello.SupportedProtos, "http/1.1")
		}
		if settings.GetConfigForClient == nil {
			return nil, nil
		}
		return settings.GetConfigForClient(hello)
	}
	return recording
}

// handshake completes the TLS handshake within HandshakeTimeout, whether the client is slow to read or to write. It
// runs before protocol detection, so the servers see only plain text and learn about TLS from the connection's Peer.
func (c *trackedConn) handshake() error {
	ctx, cancel := context.WithTimeout(context.Background(), HandshakeTimeout)
	defer cancel()
	err := c.secure.HandshakeContext(context.WithValue(ctx, connKey{}, c))
	if err == nil {
		c.addr.Secure = true
		if chain := c.secure.ConnectionState().PeerCertificates; len(chain) > 0 {
			c.addr.Cert = chain[0]
		}
		return nil
	}
	c.l.metrics.HandshakesFailed.Inc()
	var plain tls.RecordHeaderError
	if errors.As(err, &plain) && plain.Conn != nil && looksLikeHTTP(plain.RecordHeader[:]) {
		rejectPlainHTTP(plain.Conn)
	}
	c.linger()
	return fmt.Errorf("TLS: %w", err)
}

const (
	// HandshakeTimeout is the time limit for a TLS handshake.
	HandshakeTimeout = 10 * time.Second
	// lingerTime and lingerBytes limit how much is read from a client after its handshake has failed. The client may
	// believe that the handshake succeeded and already be sending a request. Closing immediately would reset the
	// connection, and the client would miss the TLS alert that explains the failure.
	lingerTime  = 500 * time.Millisecond
	lingerBytes = 16 << 10
)

func (c *trackedConn) linger() {
	tcp, ok := c.secure.NetConn().(interface{ CloseWrite() error })
	if !ok || tcp.CloseWrite() != nil {
		return
	}
	raw := c.secure.NetConn()
	_ = raw.SetReadDeadline(time.Now().Add(lingerTime))
	_, _ = io.CopyN(io.Discard, raw, lingerBytes)
}

// rejectPlainHTTP tells a client that sent plain HTTP to a TLS port to use https.
func rejectPlainHTTP(c net.Conn) {
	const body = `{"code":"INVALID_ARGUMENT","message":"this port speaks TLS; use https:// in the URL","reason":"invalid","final":true,"retry_after_ms":0}` + "\n"
	_ = c.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = fmt.Fprintf(c, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}
