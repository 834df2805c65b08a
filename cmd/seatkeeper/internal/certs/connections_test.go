package certs

import (
	"crypto/tls"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/connection"
)

func TestClientsMayUseTLS12ButNodesMustUseTLS13(t *testing.T) {
	p := newPKI(t)
	usual := p.open(p.nodeConfig(config.TLS{CAKey: p.key}))
	strict := p.open(p.nodeConfig(config.TLS{CAKey: p.key, MinVersion: config.TLS13}))
	roots, _ := ReadRoots(p.ca)
	client := func(version uint16, suites ...uint16) *tls.Config {
		return &tls.Config{RootCAs: roots, ServerName: config.DefaultPeerName, MinVersion: version, MaxVersion: version, CipherSuites: suites}
	}
	oldNode := client(tls.VersionTLS12)
	oldNode.Certificates = usual.DialNode().Certificates
	oldServer := &tls.Config{Certificates: oldNode.Certificates, MaxVersion: tls.VersionTLS12}
	_, raft := usual.Raft()
	for _, c := range []struct {
		name         string
		dial, accept *tls.Config
		connects     bool
	}{
		{"TLS 1.2", client(tls.VersionTLS12), usual.API(), true},
		{"TLS 1.2 with CBC", client(tls.VersionTLS12, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA), usual.API(), false},
		{"TLS 1.1", client(tls.VersionTLS11), usual.API(), false},
		{"TLS 1.2 where 1.3 is required", client(tls.VersionTLS12), strict.API(), false},
		{"TLS 1.3 where it is required", client(tls.VersionTLS13), strict.API(), true},
		{"a node", usual.DialNode(), usual.API(), true},
		{"a node with TLS 1.2 on the API port", oldNode, usual.API(), false},
		{"a node with TLS 1.2 on the Raft port", oldNode, raft, false},
		{"forwarding to a server with TLS 1.2", usual.DialNode(), oldServer, false},
	} {
		if err := tryHandshake(c.dial, c.accept); (err == nil) != c.connects {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}

// Browsers show a dialog or fail when they are asked for a certificate. The SDKs save a round trip only if they are asked.
func TestBrowsersAreAskedForACertificateOnlyIfClientCertificatesAreEnabled(t *testing.T) {
	p := newPKI(t)
	const peerName = "nodes.example.com"
	for _, mode := range []string{config.ClientCertsNone, config.ClientCertsOptional, config.ClientCertsRequired} {
		files := p.open(p.nodeConfig(config.TLS{CAKey: p.key, ClientCerts: mode, PeerName: peerName}))
		for _, c := range []struct {
			name, server string
			protocols    []string
			alwaysAsked  bool
		}{
			{"a browser", "localhost", []string{"h2", "http/1.1"}, false},
			{"a browser that connects by address", "127.0.0.1", []string{"h2", "http/1.1"}, false},
			{"a browser without HTTP/2", "localhost", []string{"http/1.1"}, false},
			{"a gRPC client", "localhost", []string{"h2"}, true},
			{"an SDK with a connection string", "localhost", []string{"h2", connection.NodeCertificateALPN}, true},
			{"a node", peerName, []string{"h2"}, true},
			{"a node that offers HTTP/1.1", peerName, []string{"h2", "http/1.1"}, true},
		} {
			asked := false
			dial := &tls.Config{ServerName: c.server, NextProtos: c.protocols, InsecureSkipVerify: true}
			dial.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				asked = true
				return &files.DialNode().Certificates[0], nil
			}
			err := tryHandshake(dial, files.API())
			if want := c.alwaysAsked || mode != config.ClientCertsNone; err != nil || asked != want {
				t.Errorf("client_certs %s, %s: asked is %t, want %t (%v)", mode, c.name, asked, want, err)
			}
		}
	}
}
