package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
)

// API returns the TLS configuration of the API listener. The listener prefers HTTP/2, so that all tabs of a browser
// share one connection.
func (f *Files) API() *tls.Config {
	var minVersion uint16 = tls.VersionTLS12
	if f.minVersion == config.TLS13 {
		minVersion = tls.VersionTLS13
	}
	return &tls.Config{MinVersion: minVersion, GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c := f.current()
		pair := c.node
		wantsNode := hello.ServerName == f.peerName || slices.Contains(hello.SupportedProtos, connection.NodeCertificateALPN)
		if c.api != nil && !wantsNode && c.api.Leaf.VerifyHostname(requestedHost(hello)) == nil {
			pair = *c.api
		}
		return &tls.Config{MinVersion: minVersion, Certificates: []tls.Certificate{pair}, ClientCAs: c.roots, ClientAuth: f.clientAuth(hello),
			NextProtos: []string{"h2", "http/1.1"}, CipherSuites: tls12Suites, VerifyConnection: f.refuseNodeWithTLS12,
			// With TLS 1.2, the key of a session ticket would also decrypt recorded traffic.
			SessionTicketsDisabled: !slices.Contains(hello.SupportedVersions, tls.VersionTLS13)}, nil
	}}
}

// clientAuth decides whether a caller is asked for a certificate. A browser that is asked may show a dialog or fail, and only
// its offer of HTTP/1.1 identifies it. Nodes must always be asked, and so must the SDKs, which then save a round trip.
func (f *Files) clientAuth(hello *tls.ClientHelloInfo) tls.ClientAuthType {
	mayBeBrowser := slices.Contains(hello.SupportedProtos, "http/1.1") && hello.ServerName != f.peerName
	switch {
	case f.clientCerts == config.ClientCertsRequired:
		return tls.RequireAndVerifyClientCert
	case f.clientCerts == config.ClientCertsNone && mayBeBrowser:
		return tls.NoClientCert
	}
	return tls.VerifyClientCertIfGiven
}

// tls12Suites lists the cipher suites of TLS 1.2 that have forward secrecy and authenticated encryption.
var tls12Suites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// refuseNodeWithTLS12 keeps the API calls between nodes at TLS 1.3.
func (f *Files) refuseNodeWithTLS12(s tls.ConnectionState) error {
	if s.Version < tls.VersionTLS13 && len(s.PeerCertificates) > 0 && s.PeerCertificates[0].VerifyHostname(f.peerName) == nil {
		return errors.New("a node must use TLS 1.3")
	}
	return nil
}

// requestedHost returns the host that a client expects in the certificate. A client that connects by IP address sends
// no name.
func requestedHost(hello *tls.ClientHelloInfo) string {
	if hello.ServerName != "" {
		return hello.ServerName
	}
	host, _, _ := net.SplitHostPort(hello.Conn.LocalAddr().String())
	return host
}

// DialNode returns the TLS configuration for connecting to another node. The other node's certificate is checked for
// the DNS name that all nodes share, not for that node's address.
func (f *Files) DialNode() *tls.Config {
	dial, _ := f.Raft()
	return dial
}

// Raft returns the TLS configurations for both ends of a Raft connection. Both ends of a Raft connection must present a
// node certificate.
func (f *Files) Raft() (dial, accept *tls.Config) {
	c := f.current()
	return betweenNodes(c.node, c.roots, f.peerName)
}

func betweenNodes(pair tls.Certificate, roots *x509.CertPool, peerName string) (dial, accept *tls.Config) {
	dial = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: peerName}
	accept = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientCAs: roots,
		ClientAuth: tls.RequireAndVerifyClientCert,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return errors.New("the peer presented no certificate")
			}
			return s.PeerCertificates[0].VerifyHostname(peerName)
		}}
	return dial, accept
}
