package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/pemfile"
)

// reloadInterval is the minimum time between checks for changed certificate files. Checking the files takes a few stat
// calls, which cost far less than a TLS handshake. Loading a new certificate one second late is harmless.
const reloadInterval = time.Second

// Files holds a node's certificates, their private keys and the cluster's CA. The files are reloaded when they change,
// so a certificate can be replaced without a restart. New connections use the new certificate, and existing connections
// stay open.
type Files struct {
	// These settings cannot change while the node runs.
	peerName, clientCerts, minVersion string
	log                               hclog.Logger

	mu        sync.Mutex
	cfg       *config.Config
	lastCheck time.Time
	stamp     []fileStamp
	inUse
	// reloadErr is set if the last Reload was given new settings and could not load their files.
	reloadErr error
}

// inUse holds the certificates that passed validation.
type inUse struct {
	node  tls.Certificate
	api   *tls.Certificate // nil without tls.api_cert
	cas   []*x509.Certificate
	roots *x509.CertPool
	// issuer is nil unless the node issues its own certificate.
	issuer *issuer
}

// fileStamp is the metadata used to detect that a file has changed.
type fileStamp struct {
	modified time.Time
	size     int64
}

// Open loads the TLS files of a node. If a file is invalid, the error names that file.
func Open(cfg *config.Config, log hclog.Logger) (*Files, error) {
	f := &Files{peerName: cfg.TLS.NodeName(), clientCerts: cfg.TLS.ClientCerts, minVersion: cfg.TLS.MinVersion, log: log}
	return f, f.Reload(cfg)
}

func paths(c *config.Config) []string {
	return []string{c.TLS.Cert, c.TLS.Key, c.TLS.CA, c.TLS.CAKey, c.TLS.APICert, c.TLS.APIKey}
}

// Reload immediately loads the files that the settings name, which may differ from the current ones. If a file is
// unusable, the old certificates stay in use and the old paths continue to be watched.
func (f *Files) Reload(cfg *config.Config) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	before, old := f.cfg, f.inUse
	f.cfg = new(*cfg)
	err := f.read()
	f.reloadErr = nil
	if err != nil && before != nil && !slices.Equal(paths(cfg), paths(before)) {
		f.cfg = before
		f.inUse = old
		f.reloadErr = err
	}
	f.lastCheck, f.stamp = time.Now(), f.stamps()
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

// read loads both certificates independently, so that an expired API certificate cannot block a new node certificate.
func (f *Files) read() error {
	api, apiErr := readAPICert(f.cfg.TLS)
	if apiErr == nil {
		f.api = api
	}
	return errors.Join(f.readNodeCert(), apiErr)
}

func (f *Files) readNodeCert() (err error) {
	t, next := f.cfg.TLS, f.inUse
	if next.cas, err = (pemfile.File{Setting: "tls.ca", Path: t.CA}).Certificates(); err != nil {
		return err
	}
	next.roots = poolOf(next.cas)
	if t.CAKey == "" {
		next.issuer = nil
		next.node, err = ReadPair(t.Cert, t.Key)
	} else if next.issuer, err = newIssuer(f.cfg); err == nil && !next.issuer.equal(f.issuer) {
		next.node, err = next.issuer.issue(time.Now())
	}
	if err != nil {
		return err
	}
	unchanged := next.node.Leaf.Equal(f.node.Leaf) && next.roots.Equal(f.roots)
	if err := verifyNodeCert(f.cfg, &next.node, next.roots, !unchanged); err != nil {
		return err
	}
	next.node = withCA(next.node, next.roots)
	f.inUse = next
	return nil
}

// withCA ends a verified certificate's chain with its CA, because a connection string has only the CA's fingerprint.
func withCA(pair tls.Certificate, roots *x509.CertPool) tls.Certificate {
	chains, _ := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: Rest(&pair)})
	for _, chain := range chains {
		ca := chain[len(chain)-1].Raw
		if !slices.ContainsFunc(pair.Certificate[1:], func(der []byte) bool { return bytes.Equal(der, ca) }) {
			pair.Certificate = append(slices.Clip(pair.Certificate), ca)
		}
	}
	return pair
}

// Shown returns the certificates in use by their purpose ("node", "api" or "ca"), for diagnostics. It leaves out a
// certificate that the node renews itself, because its expiry needs no monitoring.
func (f *Files) Shown() map[string][]*x509.Certificate {
	c := f.current()
	shown := map[string][]*x509.Certificate{"ca": c.cas}
	if c.issuer == nil {
		shown["node"] = []*x509.Certificate{c.node.Leaf}
	}
	if c.api != nil {
		shown["api"] = []*x509.Certificate{c.api.Leaf}
	}
	return shown
}

func (f *Files) stamps() (list []fileStamp) {
	for _, name := range paths(f.cfg) {
		var s fileStamp
		if info, err := os.Stat(name); err == nil {
			s = fileStamp{info.ModTime(), info.Size()}
		}
		list = append(list, s)
	}
	return list
}

// current returns the certificates, after renewing the node's own if that is due, and reloading them if a file has
// changed. If the new files do not match, for example because the key has not been copied yet, the old certificate stays
// in use. Loading is tried again the next time a file changes.
func (f *Files) current() inUse {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if f.issuer != nil && f.issuer.renewalDue(f.node.Leaf, now) {
		f.renew(now)
	}
	if now.Sub(f.lastCheck) >= reloadInterval {
		f.lastCheck = now
		if s := f.stamps(); !slices.Equal(s, f.stamp) {
			f.stamp = s
			if err := f.read(); err != nil {
				f.log.Error("failed to load the changed certificate; keeping the old one", "error", err)
			} else {
				f.logCertificate("certificate replaced")
			}
		}
	}
	return f.inUse
}

func (f *Files) renew(now time.Time) {
	renewed, err := f.issuer.issue(now)
	if err != nil {
		f.log.Error("failed to renew the certificate; keeping the old one", "error", err)
		return
	}
	f.node = renewed
	f.logCertificate("certificate renewed")
}

func (f *Files) logCertificate(message string) {
	f.log.Info(message, "serial", f.node.Leaf.SerialNumber.Text(16), "expires", f.node.Leaf.NotAfter.Format(time.RFC3339))
}
