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

// connKey finds the connection in the context of its handshake.
type connKey struct{}

// notingOffers returns settings that also note which protocols a client offers. One that
// offers HTTP/2 alone is gRPC, and none of its frames has to be looked at.
func notingOffers(settings *tls.Config) *tls.Config {
	if settings == nil {
		return nil
	}
	noting := settings.Clone()
	noting.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if c, ok := hello.Context().Value(connKey{}).(*capConn); ok {
			c.offersHTTP1 = slices.Contains(hello.SupportedProtos, "http/1.1")
		}
		if settings.GetConfigForClient == nil {
			return nil, nil
		}
		return settings.GetConfigForClient(hello)
	}
	return noting
}

// handshake agrees on TLS within handshakeTimeout, whichever way the client is slow. It
// runs before the first byte is looked at, so that everything behind it sees plain text
// and knows of TLS by the address of the connection only.
func (c *capConn) handshake() error {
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
		answerPlain(plain.Conn)
	}
	c.linger()
	return fmt.Errorf("TLS: %w", err)
}

const (
	// HandshakeTimeout is how long a slow peer holds a connection before TLS is agreed on.
	HandshakeTimeout = 10 * time.Second
	// lingerTime and lingerBytes bound what is still read from a client whose handshake
	// failed. It believes that the handshake succeeded and is sending its first request; were the
	// connection closed on that, it would lose the alert that says why.
	lingerTime  = 500 * time.Millisecond
	lingerBytes = 16 << 10
)

func (c *capConn) linger() {
	tcp, ok := c.secure.NetConn().(interface{ CloseWrite() error })
	if !ok || tcp.CloseWrite() != nil {
		return
	}
	raw := c.secure.NetConn()
	_ = raw.SetReadDeadline(time.Now().Add(lingerTime))
	_, _ = io.CopyN(io.Discard, raw, lingerBytes)
}

// answerPlain says to a client that speaks HTTP in plain text what it did wrong.
func answerPlain(c net.Conn) {
	const body = `{"code":"INVALID_ARGUMENT","message":"this port speaks TLS: write https://","reason":"invalid","final":true,"retry_after_ms":0}` + "\n"
	_ = c.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = fmt.Fprintf(c, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}
