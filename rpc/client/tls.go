package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc/credentials"

	"github.com/seatkeeper/seatkeeper/internal/pemfile"
	"github.com/seatkeeper/seatkeeper/rpc/proto/wire"
)

// cachedSessions is how many TLS sessions the client keeps for resumption, one for each server name.
const cachedSessions = 16

// tlsCredentials performs the client's TLS handshakes. Handshakes resume earlier TLS sessions where possible. The PEM
// files are read again for each connection, because a long-running program can outlive its certificates.
type tlsCredentials struct {
	credentials.TransportCredentials
	caFile, certFile, keyFile string
	priority                  func() bool // reports whether to ask the node for priority

	mu       sync.Mutex
	settings *tls.Config
	pair     tls.Certificate
}

// newTLSCredentials uses Config.TLS or the certificate files. Without a CA file it uses the system's roots.
func newTLSCredentials(cfg Config, priority func() bool) (credentials.TransportCredentials, error) {
	t := &tlsCredentials{caFile: cfg.CACert, certFile: cfg.ClientCert, keyFile: cfg.ClientKey, priority: priority,
		settings: &tls.Config{MinVersion: tls.VersionTLS12}}
	if cfg.TLS != nil {
		t.settings = cfg.TLS.Clone()
	}
	// A resumed TLS session keeps the client certificate of its first handshake. An application that chooses
	// certificates dynamically therefore gets no session cache by default.
	if t.settings.ClientSessionCache == nil && t.settings.GetClientCertificate == nil {
		t.settings.ClientSessionCache = tls.NewLRUClientSessionCache(cachedSessions)
	}
	if err := cmp.Or(t.loadPair(), t.loadRoots()); err != nil {
		return nil, err
	}
	t.TransportCredentials = credentials.NewTLS(t.settings)
	return t, nil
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
	_ = t.loadPair()
	_ = t.loadRoots()
	settings := t.settings.Clone()
	t.mu.Unlock()
	if host, _, err := net.SplitHostPort(authority); err == nil && mayResume(settings, cmp.Or(settings.ServerName, host)) {
		// A resumed session derives its keys from the earlier post-quantum key exchange as well, so the cheapest
		// curve is enough. That halves the cost of a reconnect on both sides.
		settings.CurvePreferences = []tls.CurveID{tls.CurveP256}
	}
	if t.priority() {
		settings.NextProtos = append(slices.Clip(settings.NextProtos), "h2", wire.PriorityALPN)
	}
	return credentials.NewTLS(settings).ClientHandshake(ctx, authority, conn)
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
