package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"google.golang.org/grpc/credentials"

	"github.com/seatkeeper/seatkeeper/internal/connection"
	"github.com/seatkeeper/seatkeeper/internal/pemfile"
)

// cachedSessions is how many TLS sessions the client keeps for resumption, one for each server name.
const cachedSessions = 16

// tlsCredentials performs the client's TLS handshakes. Handshakes resume earlier TLS sessions where possible. The PEM
// files are read again for each connection, because a long-running program can outlive its certificates.
type tlsCredentials struct {
	credentials.TransportCredentials
	caFile, certFile, keyFile string
	trust                     connection.Trust
	priority                  func() string // see Client.priority
	needsCert                 atomic.Bool   // a node has rejected the client for having no certificate

	mu       sync.Mutex
	settings *tls.Config
	pair     tls.Certificate
	// unread is the reason why the files could not be read, until they have been read once.
	unread error
}

// newTLSCredentials uses Config.TLS or the certificate files. Without a CA file it uses the system's roots. A file
// that cannot be read is reported only by ready, because a borrowed seat needs no connection.
func newTLSCredentials(cfg Config, priority func() string) (*tlsCredentials, error) {
	t := &tlsCredentials{caFile: cfg.CACert, certFile: cfg.ClientCert, keyFile: cfg.ClientKey, priority: priority, trust: cfg.trust,
		settings: &tls.Config{MinVersion: tls.VersionTLS12}}
	if cfg.TLS != nil {
		t.settings = cfg.TLS.Clone()
	}
	// A resumed TLS session keeps the client certificate of its first handshake. An application that chooses
	// certificates dynamically therefore gets no session cache by default.
	if t.settings.ClientSessionCache == nil && t.settings.GetClientCertificate == nil {
		t.settings.ClientSessionCache = tls.NewLRUClientSessionCache(cachedSessions)
	}
	t.unread = cmp.Or(t.loadPair(), t.loadRoots())
	if _, unreadable := errors.AsType[syscall.Errno](t.unread); t.unread != nil && !unreadable {
		return nil, t.unread
	}
	t.TransportCredentials = credentials.NewTLS(t.settings)
	return t, nil
}

// ready returns an error if the files have never been read. It succeeds for a client without TLS, whose t is nil.
func (t *tlsCredentials) ready() error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unread != nil {
		t.unread = cmp.Or(t.loadPair(), t.loadRoots())
	}
	return t.unread
}

func (t *tlsCredentials) loadPair() error {
	if t.certFile == "" {
		return nil
	}
	pair, err := pemfile.LoadPair(pemfile.File{Setting: "client certificate", Path: t.certFile}, pemfile.File{Setting: "client key", Path: t.keyFile})
	if err != nil {
		return err
	}
	if !slices.EqualFunc(pair.Certificate, t.pair.Certificate, bytes.Equal) {
		t.pair = pair
		t.settings.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		t.settings.ClientSessionCache = tls.NewLRUClientSessionCache(cachedSessions) // forget the old identity
	}
	return nil
}

func (t *tlsCredentials) loadRoots() error {
	if t.caFile == "" {
		return nil
	}
	roots, err := pemfile.File{Setting: "CA certificate", Path: t.caFile}.Pool()
	if err != nil {
		return err
	}
	t.settings.RootCAs = roots
	return nil
}

// ClientHandshake implements credentials.TransportCredentials. If the certificate files cannot be loaded, the last
// valid certificates are used. Loading can fail, for example, when the certificate has been replaced but its key has
// not yet.
func (t *tlsCredentials) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	t.mu.Lock()
	if err := cmp.Or(t.loadPair(), t.loadRoots()); err == nil || t.unread != nil {
		t.unread = err
	}
	settings := t.settings.Clone()
	unread := t.unread
	t.mu.Unlock()
	if unread != nil {
		return nil, nil, unread // never fall back to the system's roots
	}
	host, _, _ := net.SplitHostPort(authority)
	host = cmp.Or(settings.ServerName, host)
	t.trust.Apply(settings, "h2", host)
	if mayResume(settings, host) {
		// A resumed session derives its keys from the earlier post-quantum key exchange as well, so the cheapest
		// curve is enough. That halves the cost of a reconnect on both sides.
		settings.CurvePreferences = []tls.CurveID{tls.CurveP256}
	}
	if name := t.priority(); name != "" {
		settings.NextProtos = append(slices.Clip(settings.NextProtos), "h2", name)
	}
	var askedForCert bool
	if settings.GetClientCertificate == nil && len(settings.Certificates) == 0 {
		settings.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			askedForCert = true
			return &tls.Certificate{}, nil
		}
	}
	conn, info, err := credentials.NewTLS(settings).ClientHandshake(ctx, authority, conn)
	// A request must fail as unsent if a load balancer has no healthy node, or if a node rejects the client's certificate,
	// which TLS 1.3 does after the handshake. Unlike a node, a balancer with a node's certificate rarely asks for the client's.
	if err == nil && askedForCert && !t.needsCert.Load() && t.isNode(info) {
		conn = &earlySettingsConn{Conn: conn, unread: emptySettings, rejected: &t.needsCert}
	}
	return conn, info, err
}

func (t *tlsCredentials) isNode(info credentials.AuthInfo) bool {
	peer := info.(credentials.TLSInfo).State.PeerCertificates[0]
	return peer.VerifyHostname(cmp.Or(t.trust.NodeName, connection.DefaultNodeName)) == nil
}

// mayResume reports whether there is a session to resume with the server, and the caller has not chosen the curves.
func mayResume(settings *tls.Config, serverName string) bool {
	if settings.ClientSessionCache == nil || settings.SessionTicketsDisabled || settings.CurvePreferences != nil {
		return false
	}
	session, _ := settings.ClientSessionCache.Get(serverName)
	return session != nil
}

// Clone implements credentials.TransportCredentials.
func (t *tlsCredentials) Clone() credentials.TransportCredentials { return t }

// speaksTLS reports whether the server at addr responds to a TLS handshake. A load balancer without a healthy node closes
// a plain-text connection in the same way as a TLS port does, but then a retry may succeed.
func (c *Client) speaksTLS(ctx context.Context, addr string) (responds bool) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout)
	defer cancel()
	conn, err := c.links.dial(ctx, addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	probe := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { // no data is sent
		responds = true
		return nil
	}}
	_ = tls.Client(conn, probe).HandshakeContext(ctx)
	return responds
}
