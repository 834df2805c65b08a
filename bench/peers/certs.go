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

	"github.com/seatkeeper/seatkeeper/bench/load"
)

func caFile(dir string) string { return filepath.Join(dir, "ca.pem") }

// memberTLS returns the files that writeCertificates creates in dir for one member.
func memberTLS(dir, name string) transport.TLSInfo {
	return transport.TLSInfo{CertFile: filepath.Join(dir, name+".pem"), KeyFile: filepath.Join(dir, name+"-key.pem"), TrustedCAFile: caFile(dir)}
}

// writeCertificates creates a CA, and a certificate for each of etcd's members. The certificates use P-256, as
// Seatkeeper's certificates do. etcd's automatic certificates use P-521, which would make its handshakes much slower.
func writeCertificates(dir string) error {
	caKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	ca := &x509.Certificate{Subject: pkix.Name{CommonName: "benchmark CA"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, caKey.Public(), caKey)
	if err != nil {
		return err
	}
	for i := range members {
		if err := writeMemberCertificate(dir, i, ca, caKey); err != nil {
			return err
		}
	}
	return writePEM(caFile(dir), "CERTIFICATE", der)
}

func writeMemberCertificate(dir string, i int, ca *x509.Certificate, caKey *ecdsa.PrivateKey) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	// etcd also checks a peer's certificate against the source address of its connection, which is 127.0.0.1.
	member := &x509.Certificate{Subject: pkix.Name{CommonName: memberName(i)}, NotBefore: ca.NotBefore, NotAfter: ca.NotAfter,
		IPAddresses: []net.IP{net.ParseIP(load.NodeHost(i)), net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	certDER, errCert := x509.CreateCertificate(rand.Reader, member, ca, key.Public(), caKey)
	keyDER, errKey := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(errCert, errKey); err != nil {
		return err
	}
	files := memberTLS(dir, memberName(i))
	return errors.Join(writePEM(files.CertFile, "CERTIFICATE", certDER), writePEM(files.KeyFile, "PRIVATE KEY", keyDER))
}

func writePEM(file, kind string, der []byte) error {
	return os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600)
}
