package certs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
)

const (
	// certLook is how often at most the files are looked at for a change: a handshake
	// costs far more than asking the system three times, and nobody waits for a second.
	certLook = time.Second
	// MaxCertBytes bounds a certificate file: a chain has a few kilobytes.
	MaxCertBytes = 1 << 20
)

// Files is a node's certificate, its key and the CA of its cluster. They are read
// again when a file has changed, so that a certificate is replaced without a restart:
// connections made from then on have the new one, those that stand go on.
type Files struct {
	cfg config.TLS
	log hclog.Logger

	mu     sync.Mutex
	paths  [3]string // of certificate, key and CA
	looked time.Time
	stamp  [3]fileStamp
	pair   tls.Certificate
	roots  *x509.CertPool
	// refused is why the last Reload did not change to other paths.
	refused error
}

// fileStamp tells one content of a file from the next.
type fileStamp struct {
	modified time.Time
	size     int64
}

// Open reads the files once; its error says which one is wrong.
func Open(cfg config.TLS, log hclog.Logger) (*Files, error) {
	f := &Files{cfg: cfg, log: log}
	return f, f.Reload(Paths(cfg))
}

// Paths are where certificate, key and CA are.
func Paths(c config.TLS) [3]string { return [3]string{c.Cert, c.Key, c.CA} }

// Reload reads the files now, which may be others than before. When one cannot be used the old content
// stays, and the old files are those that are looked at.
func (f *Files) Reload(paths [3]string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.paths
	f.paths = paths
	err := f.read()
	if f.refused = nil; err != nil && paths != before {
		f.paths, f.refused = before, err
	}
	f.looked = time.Now()
	f.stamp = f.stamps()
	return err
}

// Check returns why the files of the config cannot be used now, and takes them up if they can. It reads
// them whatever their stamps say, which do not show another owner or mode.
func (f *Files) Check() error {
	f.current()
	f.mu.Lock()
	defer f.mu.Unlock()
	return errors.Join(f.refused, f.read())
}

func (f *Files) read() error {
	cert, key, ca := f.paths[0], f.paths[1], f.paths[2]
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("tls.cert %s and tls.key %s: %s", cert, key, files.Message(err))
	}
	roots, err := ReadRoots(ca)
	if err != nil {
		return err
	}
	usages := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: Rest(&pair), KeyUsages: usages}); err != nil {
		return fmt.Errorf("tls.cert %s is not valid for a node under tls.ca %s: %w", cert, ca, err)
	}
	if err := pair.Leaf.VerifyHostname(f.cfg.NodeName()); err != nil {
		return fmt.Errorf("tls.cert %s is not a node's: it does not name %s (seatkeeper tls cert create NAME makes one that does)", cert, f.cfg.NodeName())
	}
	f.pair, f.roots = pair, roots
	return nil
}

func ReadRoots(file string) (*x509.CertPool, error) {
	pem, err := files.ReadLimited(file, MaxCertBytes)
	if err != nil {
		return nil, fmt.Errorf("tls.ca %s: %s", file, files.Message(err))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("tls.ca %s: there is no PEM certificate in it", file)
	}
	return roots, nil
}

// Rest are the certificates of a chain after the first.
func Rest(pair *tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, der := range pair.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			pool.AddCert(c)
		}
	}
	return pool
}

// Shown are the node's certificate and then those of its CA, for those who look for what
// is wrong.
func (f *Files) Shown() []*x509.Certificate {
	pair, _ := f.current()
	f.mu.Lock()
	ca := f.paths[2]
	f.mu.Unlock()
	return append([]*x509.Certificate{pair.Leaf}, ReadCertificates(ca)...)
}

// ReadCertificates are the certificates of a PEM file; none if it cannot be read.
func ReadCertificates(file string) (list []*x509.Certificate) {
	data, err := files.ReadLimited(file, MaxCertBytes)
	for err == nil {
		var b *pem.Block
		if b, data = pem.Decode(data); b == nil {
			return list
		}
		if c, err := x509.ParseCertificate(b.Bytes); err == nil && b.Type == "CERTIFICATE" {
			list = append(list, c)
		}
	}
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

// current is what the files hold, read again if one of them has changed. A change that
// makes no sense (the key is not yet there) is looked at again with the next one.
func (f *Files) current() (tls.Certificate, *x509.CertPool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now := time.Now(); now.Sub(f.looked) >= certLook {
		f.looked = now
		if s := f.stamps(); s != f.stamp {
			f.stamp = s
			if err := f.read(); err != nil {
				f.log.Error("the certificate has changed but cannot be used: the old one stays", "error", err)
			} else {
				f.log.Info("certificate replaced", "serial", f.pair.Leaf.SerialNumber.Text(16), "expires", f.pair.Leaf.NotAfter.Format(time.RFC3339))
			}
		}
	}
	return f.pair, f.roots
}

// API is the TLS of the API. It prefers HTTP/2, over which all tabs of a browser share one connection.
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
			// Other nodes show theirs, also where clients need none.
			c.ClientAuth = tls.VerifyClientCertIfGiven
		}
		return c, nil
	}}
}

// DialNode is the TLS of a connection to another node, whatever its address is: the name
// that all nodes have is asked for.
func (f *Files) DialNode() *tls.Config {
	pair, roots := f.current()
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: f.cfg.NodeName()}
}

// Raft is the TLS of both ends of a Raft connection: each must be a node.
func (f *Files) Raft() (dial, accept *tls.Config) {
	pair, roots := f.current()
	accept = &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientCAs: roots,
		ClientAuth: tls.RequireAndVerifyClientCert,
		VerifyConnection: func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return errors.New("no certificate")
			}
			return s.PeerCertificates[0].VerifyHostname(f.cfg.NodeName())
		}}
	return f.DialNode(), accept
}
