package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/pemfile"
)

// verifyNodeCert returns the reason why another node would reject a certificate. The separate checks only provide good
// error messages. The deciding check is a real handshake, which is needed only for a new certificate or CA.
func verifyNodeCert(cfg *config.Config, pair *tls.Certificate, roots *x509.CertPool, handshake bool) error {
	t, what := cfg.TLS, "tls.cert "+cfg.TLS.Cert
	if t.CAKey != "" {
		what = "a certificate issued with tls.ca_key " + t.CAKey
	}
	verify := func(usage x509.ExtKeyUsage) error {
		_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: Rest(pair), KeyUsages: []x509.ExtKeyUsage{usage}})
		return err
	}
	const lacksUsage = "%s is not a valid node certificate, because it or its CA does not allow the extended key usage %s: " +
		"request a certificate with both serverAuth and clientAuth, or use this one as tls.api_cert"
	err := verify(x509.ExtKeyUsageServerAuth)
	switch invalid, _ := errors.AsType[x509.CertificateInvalidError](err); {
	case invalid.Reason == x509.IncompatibleUsage:
		return fmt.Errorf(lacksUsage, what, "serverAuth")
	case err != nil:
		return fmt.Errorf("%s is not a valid node certificate for tls.ca %s: %w", what, t.CA, err)
	case pair.Leaf.VerifyHostname(t.NodeName()) != nil:
		return fmt.Errorf("%s is not a node certificate because it lacks the name %s: create one with `seatkeeper tls cert create NAME`", what, t.NodeName())
	case cfg.BootstrapExpect == 1 && cfg.Voters <= 1: // a single node has no peers to connect to
		return nil
	case verify(x509.ExtKeyUsageClientAuth) != nil:
		return fmt.Errorf(lacksUsage, what, "clientAuth")
	case !handshake:
		return nil
	}
	if err := tryHandshake(betweenNodes(*pair, roots, t.NodeName())); err != nil {
		return fmt.Errorf("%s is not a valid node certificate, because a TLS handshake between two nodes fails with it: %w", what, err)
	}
	return nil
}

// tryHandshake connects a client and a server in memory.
func tryHandshake(dial, accept *tls.Config) error {
	near, far := net.Pipe()
	defer near.Close()
	_ = near.SetDeadline(time.Now().Add(time.Minute)) // a pipe has no buffer, so both ends could wait to write
	accepted := make(chan error, 1)
	go func() {
		defer far.Close()
		accepted <- tls.Server(far, accept).Handshake()
	}()
	err := tls.Client(near, dial).Handshake()
	if err != nil {
		near.Close()
	}
	_, _ = io.Copy(io.Discard, near)
	if serverErr := <-accepted; !errors.Is(serverErr, io.ErrClosedPipe) && !errors.Is(serverErr, io.EOF) {
		return cmp.Or(serverErr, err)
	}
	return err
}

// readAPICert loads tls.api_cert, or returns nil if there is none. The node does not know which CAs its clients trust,
// so it checks everything except the root of the chain.
func readAPICert(t config.TLS) (*tls.Certificate, error) {
	if t.APICert == "" {
		return nil, nil
	}
	file := pemfile.File{Setting: "tls.api_cert", Path: t.APICert}
	pair, err := pemfile.LoadPair(file, pemfile.File{Setting: "tls.api_key", Path: t.APIKey})
	if err != nil {
		return nil, err
	}
	if len(pair.Leaf.DNSNames)+len(pair.Leaf.IPAddresses) == 0 {
		return nil, fmt.Errorf("%s has no subject alternative name, so no client would accept it: request a certificate for the DNS name that clients use", file)
	}
	issuers := Rest(&pair)
	if len(pair.Certificate) == 1 {
		issuers.AddCert(pair.Leaf)
	}
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: issuers}); err != nil {
		return nil, fmt.Errorf("%s is not a valid server certificate, followed by the certificates of its CAs: %w", file, err)
	}
	return &pair, nil
}

// CheckBegun returns an error if the node cannot use TLS because a certificate is not valid yet. A certificate usually
// appears not yet valid because the system clock is behind.
func CheckBegun(cfg *config.Config, now time.Time) error {
	for _, c := range slices.Concat(ReadCertificates(cfg.TLS.Cert), ReadCertificates(cfg.TLS.CA), ReadCertificates(cfg.TLS.APICert)) {
		if !now.Before(c.NotBefore) {
			continue
		}
		if _, err := Open(cfg, hclog.NewNullLogger()); err != nil { // if the TLS files load, the node does not need the future certificate yet
			return fmt.Errorf("the certificate of %q is not valid until %s, but the system clock reads %s",
				c.Subject.CommonName, c.NotBefore.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
		}
	}
	return nil
}
