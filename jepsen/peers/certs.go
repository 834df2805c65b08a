package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

// memberTLS returns the files that writeCertificates creates in dir.
func memberTLS(dir string) transport.TLSInfo {
	return transport.TLSInfo{CertFile: filepath.Join(dir, "member.pem"), KeyFile: filepath.Join(dir, "member-key.pem"),
		TrustedCAFile: filepath.Join(dir, "ca.pem")}
}

// writeCertificates creates a CA and a certificate for etcd's members. The certificates use P-256, as Seatkeeper's
// certificates do. etcd's automatic certificates use P-521, which would make its handshakes much slower.
func writeCertificates(dir string) error {
	caKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	from, until := time.Now().Add(-time.Hour), time.Now().Add(24*time.Hour)
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "benchmark CA"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	member := &x509.Certificate{Subject: pkix.Name{CommonName: "member"}, NotBefore: from, NotAfter: until,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	caDER, errCA := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	memberDER, errMember := x509.CreateCertificate(rand.Reader, member, ca, key.Public(), caKey)
	keyDER, errKey := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(errCA, errMember, errKey); err != nil {
		return err
	}
	write := func(file, kind string, der []byte) error {
		return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
	}
	files := memberTLS(dir)
	return errors.Join(write(files.TrustedCAFile, "CERTIFICATE", caDER), write(files.CertFile, "CERTIFICATE", memberDER),
		write(files.KeyFile, "PRIVATE KEY", keyDER))
}
