package certs

import (
	"crypto/tls"
	"crypto/x509"

	"github.com/seatkeeper/seatkeeper/internal/pemfile"
)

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

// ReadCertificates returns the certificates in a PEM file, or nil if the file cannot be read.
func ReadCertificates(file string) []*x509.Certificate {
	list, _ := pemfile.File{Path: file}.Certificates()
	return list
}

func poolOf(list []*x509.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool
}
