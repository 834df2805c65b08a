package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/files"
	"github.com/seatkeeper/seatkeeper/internal/pemfile"
)

const (
	// backdate is how far in the past a new certificate becomes valid, so that machines with a slow clock accept it.
	backdate = 10 * time.Minute
	// MaxCertDays is the longest validity that browsers accept for a certificate from a private CA. MaxCADays is 20
	// years, which is longer than any server stays in service.
	MaxCertDays = 825
	MaxCADays   = 7300
)

// Kind describes the subject and purpose of a certificate.
type Kind struct {
	Name   string
	Client bool     // true for a user or program, false for a node
	Hosts  []string // DNS names and IP addresses of a node, in addition to the default ones
	Peer   string   // the DNS name that all node certificates share (tls.peer_name)
}

// MintCA creates a certificate authority and returns its certificate and key in PEM format.
func MintCA(name string, life time.Duration, now time.Time) (certPEM, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	t := CertTemplate(name, life, now)
	t.IsCA = true
	t.BasicConstraintsValid = true
	t.MaxPathLenZero = true
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	return encodePair(t, t, key, key)
}

// MintCert creates a certificate signed by ca. A node certificate is valid for both server and client authentication. A
// client certificate is valid only for client authentication and names no host, so its holder cannot impersonate a
// server.
func MintCert(ca *x509.Certificate, caKey crypto.Signer, kind Kind, life time.Duration, now time.Time) (certPEM, keyPEM []byte, err error) {
	t := kind.template(life, now)
	if t.NotAfter.After(ca.NotAfter) {
		t.NotAfter = ca.NotAfter // a certificate is useless once its CA has expired
	}
	return sign(t, ca, caKey)
}

// sign creates a key, and a certificate for it from a template.
func sign(t, ca *x509.Certificate, caKey crypto.Signer) (certPEM, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	return encodePair(t, ca, key, caKey)
}

func (kind Kind) template(life time.Duration, now time.Time) *x509.Certificate {
	t := CertTemplate(kind.Name, life, now)
	t.BasicConstraintsValid = true
	t.KeyUsage = x509.KeyUsageDigitalSignature
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	if !kind.Client {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		for _, h := range slices.Concat([]string{kind.Peer, kind.Name, "localhost", "127.0.0.1", "::1"}, kind.Hosts) {
			if ip := net.ParseIP(h); ip != nil {
				if !slices.ContainsFunc(t.IPAddresses, ip.Equal) {
					t.IPAddresses = append(t.IPAddresses, ip)
				}
			} else if !slices.Contains(t.DNSNames, h) {
				t.DNSNames = append(t.DNSNames, h)
			}
		}
	}
	return t
}

func CertTemplate(name string, life time.Duration, now time.Time) *x509.Certificate {
	var serial [16]byte
	rand.Read(serial[:])
	serial[0] &= 0x7f // serial numbers must be positive
	return &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial[:]), Subject: pkix.Name{CommonName: name},
		NotBefore: now.Add(-backdate).UTC(), NotAfter: now.Add(life).UTC(),
	}
}

func encodePair(t, parent *x509.Certificate, key *ecdsa.PrivateKey, signer crypto.Signer) (certPEM, keyPEM []byte, err error) {
	der, err := x509.CreateCertificate(rand.Reader, t, parent, key.Public(), signer)
	if err != nil {
		return nil, nil, err
	}
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: raw}), nil
}

// ReadCA loads a CA for signing. If the file has several certificates, ReadCA returns the one that matches the key.
func ReadCA(certFile, keyFile string) (*x509.Certificate, crypto.Signer, error) {
	list, certErr := pemfile.File{Path: certFile}.Certificates()
	private, keyErr := pemfile.File{Path: keyFile}.PrivateKey()
	switch {
	case errors.Is(certErr, fs.ErrNotExist):
		return nil, nil, fmt.Errorf("%s does not exist: create a CA with `seatkeeper tls ca create`", certFile)
	case certErr != nil:
		return nil, nil, certErr
	case errors.Is(keyErr, fs.ErrNotExist):
		return nil, nil, fmt.Errorf("%s does not exist: run the command in the directory that has the CA's private key", keyFile)
	case keyErr != nil:
		return nil, nil, keyErr
	}
	list = slices.DeleteFunc(list, func(c *x509.Certificate) bool { return !c.IsCA })
	if len(list) == 0 {
		return nil, nil, fmt.Errorf("%s is not a CA certificate", certFile)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(private.Bytes)
	key, ok := parsed.(*ecdsa.PrivateKey)
	if err != nil || !ok {
		return nil, nil, fmt.Errorf("%s is not an ECDSA key in PKCS #8 format: use a key from `seatkeeper tls ca create`", keyFile)
	}
	at := slices.IndexFunc(list, func(c *x509.Certificate) bool { return key.PublicKey.Equal(c.PublicKey) })
	if at < 0 {
		return nil, nil, fmt.Errorf("the key %s does not match the certificate %s", keyFile, certFile)
	}
	return list[at], key, nil
}

// WritePair writes a certificate to base.pem and its key to base-key.pem (mode 0600). WritePair never overwrites a
// file, because a lost key cannot be recovered.
func WritePair(base string, certPEM, keyPEM []byte) (certFile, keyFile string, err error) {
	certFile, keyFile = base+".pem", base+"-key.pem"
	for _, f := range []string{certFile, keyFile} {
		if _, err := os.Lstat(f); err == nil {
			renew := ""
			if name := filepath.Base(base); name != "ca" {
				renew = "renew it with `seatkeeper tls cert renew " + name + "`, "
			}
			return "", "", fmt.Errorf("%s already exists: %smove it or choose another name", f, renew)
		}
	}
	if err := files.WriteNew(keyFile, string(keyPEM), 0o600); err != nil {
		return "", "", err
	}
	if err := files.WriteNew(certFile, string(certPEM), 0o644); err != nil {
		return "", "", errors.Join(err, os.Remove(keyFile))
	}
	return certFile, keyFile, nil
}
