package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"sync"

	"google.golang.org/grpc/credentials"
)

// tlsFileCredentials reads the PEM files now and again for each connection, so they can be replaced
// while the program runs. Without caFile it uses the system roots. Without certFile the client
// presents no certificate.
func tlsFileCredentials(caFile, certFile, keyFile string) (credentials.TransportCredentials, error) {
	t := &tls.Config{MinVersion: tls.VersionTLS12}
	if certFile != "" {
		pair, err := tls.LoadX509KeyPair(certFile, keyFile)
		if err != nil {
			return nil, fmt.Errorf("cannot load the client certificate: %w", err)
		}
		t.GetClientCertificate = renewedPair(certFile, keyFile, pair)
	}
	if caFile == "" {
		return credentials.NewTLS(t), nil
	}
	roots, err := readRoots(caFile)
	if err != nil {
		return nil, err
	}
	return &renewedRoots{TransportCredentials: credentials.NewTLS(t), settings: t, file: caFile, last: roots}, nil
}

func readRoots(file string) (*x509.CertPool, error) {
	pem, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("cannot read the CA certificate: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("CA certificate file %s contains no PEM certificate", file)
	}
	return roots, nil
}

// renewedRoots is a TLS credentials implementation that reloads the CA certificates for each connection.
// crypto/tls has a reload hook for client certificates (see renewedPair), but none for root certificates.
type renewedRoots struct {
	credentials.TransportCredentials
	settings *tls.Config
	file     string
	mu       sync.Mutex
	last     *x509.CertPool
}

func (r *renewedRoots) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	t := r.settings.Clone()
	r.mu.Lock()
	if roots, err := readRoots(r.file); err == nil {
		r.last = roots
	}
	t.RootCAs = r.last
	r.mu.Unlock()
	return credentials.NewTLS(t).ClientHandshake(ctx, authority, conn)
}

func (r *renewedRoots) Clone() credentials.TransportCredentials { return r }

// renewedPair returns a callback that reloads the client certificate for each new connection, because a
// long-running program can outlive its certificate. If the files cannot be loaded, for example because only
// one of them has been replaced so far, the callback returns the last valid pair.
func renewedPair(certFile, keyFile string, last tls.Certificate) func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	var mu sync.Mutex
	return func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		mu.Lock()
		defer mu.Unlock()
		if pair, err := tls.LoadX509KeyPair(certFile, keyFile); err == nil {
			last = pair
		}
		pair := last
		return &pair, nil
	}
}
