package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/pemfile"
)

const (
	// reloadInterval is the minimum time between checks for changed certificate files. Checking the files takes three
	// stat calls, which cost far less than a TLS handshake. Loading a new certificate one second late is harmless.
	reloadInterval = time.Second
)

// Files holds a node's certificate, its private key and the cluster's CA. The files are reloaded when they change, so a
// certificate can be replaced without a restart. New connections use the new certificate, and existing connections stay
// open.
type Files struct {
	cfg config.TLS
	log hclog.Logger

	mu        sync.Mutex
	paths     [3]string // certificate, key and CA
	lastCheck time.Time
	stamp     [3]fileStamp
	pair      tls.Certificate
	roots     *x509.CertPool
	// reloadErr is set if the last Reload was given new paths and could not load the files there.
	reloadErr error
}

// fileStamp is the metadata used to detect that a file has changed.
type fileStamp struct {
	modified time.Time
	size     int64
}

// Open loads the TLS files. If a file is invalid, the error names that file.
func Open(cfg config.TLS, log hclog.Logger) (*Files, error) {
	f := &Files{cfg: cfg, log: log}
	return f, f.Reload(Paths(cfg))
}

// Paths returns the paths of the certificate, the key and the CA.
func Paths(c config.TLS) [3]string { return [3]string{c.Cert, c.Key, c.CA} }

// Reload immediately loads the certificate, key and CA from the given paths, which may differ from the current paths.
// If a file is unusable, the old certificates stay in use and the old paths continue to be watched.
func (f *Files) Reload(paths [3]string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.paths
	f.paths = paths
	err := f.read()
	if f.reloadErr = nil; err != nil && paths != before {
		f.paths, f.reloadErr = before, err
	}
	f.lastCheck = time.Now()
	f.stamp = f.stamps()
	return err
}

// Check reloads the configured files and returns an error if they are unusable. Check always reads the files, because
// their size and modification time do not reveal a change of owner or permissions.
func (f *Files) Check() error {
	f.current()
	f.mu.Lock()
	defer f.mu.Unlock()
	return errors.Join(f.reloadErr, f.read())
}

func (f *Files) read() error {
	cert, key, ca := f.paths[0], f.paths[1], f.paths[2]
	pair, err := ReadPair(cert, key)
	if err != nil {
		return err
	}
	roots, err := ReadRoots(ca)
	if err != nil {
		return err
	}
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: Rest(&pair), KeyUsages: usages}); err != nil {
		return fmt.Errorf("tls.cert %s is not a valid node certificate for tls.ca %s: %w", cert, ca, err)
	}
	if err := pair.Leaf.VerifyHostname(f.cfg.NodeName()); err != nil {
		return fmt.Errorf("tls.cert %s is not a node certificate because it lacks the name %s: create one with `seatkeeper tls cert create NAME`", cert, f.cfg.NodeName())
	}
	f.pair, f.roots = pair, roots
	return nil
}

// ReadPair loads the files of tls.cert and tls.key.
func ReadPair(cert, key string) (tls.Certificate, error) {
	return pemfile.LoadPair(pemfile.File{Setting: "tls.cert", Path: cert}, pemfile.File{Setting: "tls.key", Path: key})
}

// ReadRoots loads the file of tls.ca.
func ReadRoots(file string) (*x509.CertPool, error) {
	return pemfile.File{Setting: "tls.ca", Path: file}.Pool()
}

// Rest returns the intermediate certificates of a chain, which are all certificates after the first.
func Rest(pair *tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			pool.AddCert(c)
		}
	}
	return pool
}

// Shown returns the node's certificate followed by the CA certificates, for diagnostics.
func (f *Files) Shown() []*x509.Certificate {
	pair, _ := f.current()
	f.mu.Lock()
	ca := f.paths[2]
	f.mu.Unlock()
	return append([]*x509.Certificate{pair.Leaf}, ReadCertificates(ca)...)
}

// ReadCertificates returns the certificates in a PEM file, or nil if the file cannot be read.
func ReadCertificates(file string) []*x509.Certificate {
	list, _ := pemfile.File{Path: file}.Certificates()
	return list
}

func (f *Files) stamps() (s [3]fileStamp) {
	for i, name := range f.paths {
		if info, err := os.Stat(name); err == nil {
			s[i] = fileStamp{info.ModTime(), info.Size()}
		}
	}
	return s
}

// current returns the certificate and CA pool, reloading them if a file has changed. If the new files do not match, for
// example because the key has not been copied yet, the old certificate stays in use. Loading is tried again the next
// time a file changes.
func (f *Files) current() (tls.Certificate, *x509.CertPool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); now.Sub(f.lastCheck) >= reloadInterval {
		f.lastCheck = now
		if s := f.stamps(); s != f.stamp {
			f.stamp = s
			if err := f.read(); err != nil {
				f.log.Error("failed to load the changed certificate; keeping the old one", "error", err)
			} else {
				f.log.Info("certificate replaced", "serial", f.pair.Leaf.SerialNumber.Text(16), "expires", f.pair.Leaf.NotAfter.Format(time.RFC3339))
			}
		}
	}
	return f.pair, f.roots
}

// API returns the TLS configuration of the API listener. The listener prefers HTTP/2, so that all tabs of a browser
// share one connection.
func (f *Files) API() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS13, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		pair, roots := f.current()
		c := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientCAs: roots, NextProtos: []string{"h2", "http/1.1"}}
		switch f.cfg.ClientCerts {
		case config.ClientCertsRequired:
			c.ClientAuth = tls.RequireAndVerifyClientCert
		case config.ClientCertsOptional:
			c.ClientAuth = tls.VerifyClientCertIfGiven
		default:
			// Even if clients need no certificate, other nodes present one, and it must be verified.
			c.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return c, nil
	}}
}

// DialNode returns the TLS configuration for connecting to another node. The other node's certificate is checked for
// the DNS name that all nodes share, not for that node's address.
func (f *Files) DialNode() *tls.Config {
	pair, roots := f.current()
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: f.cfg.NodeName()}
}

// Raft returns the TLS configurations for both ends of a Raft connection. Both ends of a Raft connection must present a
// node certificate.
func (f *Files) Raft() (dial, accept *tls.Config) {
	pair, roots := f.current()
	accept = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientCAs: roots,
		ClientAuth: tls.RequireAndVerifyClientCert,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return errors.New("the peer presented no certificate")
			}
			return s.PeerCertificates[0].VerifyHostname(f.cfg.NodeName())
		}}
	return f.DialNode(), accept
}
