package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

const day = 24 * time.Hour

// A pki is a CA in a temporary directory.
type pki struct {
	t            *testing.T
	dir, ca, key string
}

func newPKI(t *testing.T) pki {
	p := pki{t: t, dir: t.TempDir()}
	cert, key, err := MintCA("CA", MaxCADays*day, time.Now())
	p.ca, p.key = p.write("ca", cert, key, err)
	return p
}

func (p pki) write(name string, cert, key []byte, err error) (certFile, keyFile string) {
	p.t.Helper()
	certFile, keyFile = filepath.Join(p.dir, name+".pem"), filepath.Join(p.dir, name+"-key.pem")
	for _, err := range []error{err, os.WriteFile(certFile, cert, 0o600), os.WriteFile(keyFile, key, 0o600)} {
		if err != nil {
			p.t.Fatal(err)
		}
	}
	return certFile, keyFile
}

// issue writes a node certificate after applying a change to its template.
func (p pki) issue(name string, curve elliptic.Curve, change func(*x509.Certificate)) (certFile, keyFile string) {
	p.t.Helper()
	ca, caKey, err := ReadCA(p.ca, p.key)
	if err != nil {
		p.t.Fatal(err)
	}
	template := Kind{Name: name, Peer: config.DefaultPeerName}.template(day, time.Now())
	change(template)
	private, _ := ecdsa.GenerateKey(curve, rand.Reader)
	cert, key, err := encodePair(template, ca, private, caKey)
	return p.write(name, cert, key, err)
}

func (p pki) nodeConfig(t config.TLS) *config.Config {
	c := config.Default()
	c.BootstrapExpect, c.TLS, c.TLS.CA = 3, t, p.ca
	return &c
}

func (p pki) open(c *config.Config) *Files {
	p.t.Helper()
	f, err := Open(c, hclog.NewNullLogger())
	if err != nil {
		p.t.Fatal(err)
	}
	return f
}

// connect reports whether a client that trusts this CA can connect to the API with the given TLS server name.
func (p pki) connect(f *Files, name string) error {
	roots, _ := ReadRoots(p.ca)
	return tryHandshake(&tls.Config{RootCAs: roots, ServerName: name}, f.API())
}

func onlyFor(usage x509.ExtKeyUsage) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{usage} }
}

func unchanged(*x509.Certificate) {}

func TestUnusableNodeCertificateIsRejectedAndTheOldOneIsKept(t *testing.T) {
	for reason, bad := range map[string]struct {
		curve  elliptic.Curve
		change func(*x509.Certificate)
	}{
		"usage clientAuth": {elliptic.P256(), onlyFor(x509.ExtKeyUsageServerAuth)},
		"usage serverAuth": {elliptic.P256(), onlyFor(x509.ExtKeyUsageClientAuth)},
		"lacks the name":   {elliptic.P256(), func(c *x509.Certificate) { c.DNSNames = c.DNSNames[1:] }},
		"expired":          {elliptic.P256(), func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) }},
		"handshake":        {elliptic.P224(), unchanged},
	} {
		p := newPKI(t)
		cert, key := p.issue("node", elliptic.P256(), unchanged)
		c := p.nodeConfig(config.TLS{Cert: cert, Key: key})
		running := p.open(c)
		p.issue("node", bad.curve, bad.change)
		_, atStart := Open(c, hclog.NewNullLogger())
		for _, err := range []error{atStart, running.Reload(c), running.Check()} {
			if err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("want %q, got %v", reason, err)
			}
		}
		if err := tryHandshake(running.Raft()); err != nil {
			t.Errorf("%s: the old certificate is no longer in use: %v", reason, err)
		}
	}
}

func TestOneNodeClusterAcceptsACertificateWithoutClientAuthKeyUsage(t *testing.T) {
	p := newPKI(t)
	cert, key := p.issue("node", elliptic.P256(), onlyFor(x509.ExtKeyUsageServerAuth))
	c := p.nodeConfig(config.TLS{Cert: cert, Key: key})
	c.BootstrapExpect = 1
	if err := p.connect(p.open(c), "localhost"); err != nil {
		t.Error(err)
	}
}

func TestAPICertificateIsServedOnlyForTheHostNamesThatItCovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, corporate := newPKI(t), newPKI(t)
		web := func(c *x509.Certificate) {
			c.DNSNames, c.IPAddresses, c.ExtKeyUsage = []string{"licenses.example.com", "*.seatkeeper"}, nil, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
		}
		cert, key := corporate.issue("api", elliptic.P256(), web)
		f := cluster.open(cluster.nodeConfig(config.TLS{CAKey: cluster.key, APICert: cert, APIKey: key}))
		for name, trusted := range map[string]pki{"licenses.example.com": corporate, "localhost": cluster, config.DefaultPeerName: cluster} {
			if err := trusted.connect(f, name); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		corporate.issue("api", elliptic.P256(), func(c *x509.Certificate) { web(c); onlyFor(x509.ExtKeyUsageClientAuth)(c) })
		if err := f.Check(); err == nil || corporate.connect(f, "licenses.example.com") != nil {
			t.Errorf("a client certificate has replaced the API certificate: %v", err)
		}
		corporate.issue("api", elliptic.P256(), web)
		time.Sleep(100 * day)
		if err := f.Check(); err == nil || !strings.Contains(err.Error(), "tls.api_cert") || tryHandshake(f.Raft()) != nil {
			t.Errorf("an expired API certificate must be reported, and must not affect the node's own certificate: %v", err)
		}
	})
}

func TestNodeReissuesItsCertificateBeforeExpiryAndOnConfigChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPKI(t)
		c := p.nodeConfig(config.TLS{CAKey: p.key})
		f := p.open(c)
		for _, step := range []struct {
			later   time.Duration
			renewed bool
		}{{44 * day, false}, {2 * day, true}, {day, false}, {400 * day, true}} {
			before := f.current().node.Leaf
			time.Sleep(step.later)
			if err := f.Check(); err != nil || f.current().node.Leaf.Equal(before) == step.renewed || p.connect(f, "localhost") != nil {
				t.Errorf("%v later: want a valid certificate, renewed: %v (%v)", step.later, step.renewed, err)
			}
		}
		c.TLS.Hosts = []string{"balancer.example.com"}
		if err := f.Reload(c); err != nil || p.connect(f, "balancer.example.com") != nil {
			t.Errorf("the certificate lacks the new name (%v)", err)
		}

		next := newPKI(t)
		both := encodeCertificates(append(ReadCertificates(p.ca), ReadCertificates(next.ca)...)...)
		key, err := os.ReadFile(next.key)
		p.write("ca", both, key, err)
		if err := f.Check(); err != nil || next.connect(f, "localhost") != nil {
			t.Errorf("the certificate is not from the new CA (%v)", err)
		}
	})
}
