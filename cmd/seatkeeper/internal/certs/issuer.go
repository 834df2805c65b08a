package certs

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// renewedUnit marks a certificate that its node renews, so that doctor does not warn about its expiry.
const renewedUnit = "renewed automatically"

// An issuer issues a node's certificate with the CA's key. Every node has that key, so a renewal needs neither a quorum
// nor a valid certificate. The certificate and its key exist only in memory, so a node that starts never has an old one.
type issuer struct {
	ca       *x509.Certificate
	key      crypto.Signer
	kind     Kind
	lifetime time.Duration
}

func newIssuer(cfg *config.Config) (*issuer, error) {
	ca, key, err := ReadCA(cfg.TLS.CA, cfg.TLS.CAKey)
	if err != nil {
		return nil, fmt.Errorf("tls.ca_key: %w", err)
	}
	lifetime, err := cfg.TLS.Lifetime()
	return &issuer{ca, key, Kind{Name: cfg.Name, Hosts: cfg.CertHosts(), Peer: cfg.TLS.NodeName()}, lifetime}, err
}

func (i *issuer) equal(other *issuer) bool {
	return other != nil && i.ca.Equal(other.ca) && i.lifetime == other.lifetime && reflect.DeepEqual(i.kind, other.kind)
}

// issue returns a new certificate with a new key. The certificate is backdated by half of its lifetime, and is renewed
// when half of its lifetime is left, so the clocks of other hosts may differ by that much. The chain includes the CA,
// because a joining node knows only the CA's hash.
func (i *issuer) issue(now time.Time) (tls.Certificate, error) {
	t := i.kind.template(i.lifetime, now)
	t.NotBefore = now.Add(-max(backdate, i.lifetime/2)).UTC()
	t.Subject.OrganizationalUnit = []string{renewedUnit}
	certPEM, keyPEM, err := sign(t, i.ca, i.key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(append(certPEM, encodeCertificates(i.ca)...), keyPEM)
}

// renewalDue is also true after the clock was set back, so that a certificate from a wrong clock does not stay in use.
func (i *issuer) renewalDue(leaf *x509.Certificate, now time.Time) bool {
	left := leaf.NotAfter.Sub(now)
	return left < i.lifetime/2 || left > i.lifetime+backdate
}

// RenewsItself reports whether a certificate comes from a node that renews it automatically.
func RenewsItself(c *x509.Certificate) bool {
	return slices.Contains(c.Subject.OrganizationalUnit, renewedUnit)
}

// Authority is the CA that a node issues its certificate with.
type Authority struct {
	Signer *x509.Certificate
	// Certificates holds all trusted CAs, and Key holds the signer's private key. Both are in PEM format.
	Certificates, Key []byte
}

// Authority returns the CA in use, for a node that joins the cluster.
func (f *Files) Authority() (Authority, error) {
	c := f.current()
	if c.issuer == nil {
		return Authority{}, errors.New("tls.ca_key is not set")
	}
	key, err := x509.MarshalPKCS8PrivateKey(c.issuer.key)
	return Authority{c.issuer.ca, encodeCertificates(c.cas...), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})}, err
}

func encodeCertificates(list ...*x509.Certificate) (text []byte) {
	for _, c := range list {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}
