// Package pemfile loads TLS certificates and private keys. Each error names the file that is wrong, what the file
// contains and what was expected.
package pemfile

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"strings"

	"github.com/seatkeeper/seatkeeper/internal/fileio"
	"github.com/seatkeeper/seatkeeper/internal/plaintext"
)

// maxBytes limits the size of a file. It is many times the size of a system's complete CA bundle.
const maxBytes = 16 << 20

// File is a PEM file. It may be saved as UTF-16, and its lines may be indented or end with spaces.
type File struct {
	// Setting is the config key or flag that names the file, such as "tls.key". It is optional.
	Setting string
	Path    string
}

func (f File) String() string { return strings.TrimSpace(f.Setting + " " + f.Path) }

// Certificates returns the certificates in the file. It is an error if there are none.
func (f File) Certificates() ([]*x509.Certificate, error) {
	blocks, err := f.blocks("CERTIFICATE")
	if err != nil {
		return nil, err
	}
	var list []*x509.Certificate
	for _, b := range blocks {
		var c *x509.Certificate
		if c, err = x509.ParseCertificate(b.Bytes); err == nil { // a CA bundle may have some that Go cannot parse
			list = append(list, c)
		}
	}
	if list == nil {
		return nil, fmt.Errorf("%s: the certificate is damaged (%w): copy the file again", f, err)
	}
	return list, nil
}

// Pool returns the certificates in the file as a set of trusted CAs.
func (f File) Pool() (*x509.CertPool, error) {
	list, err := f.Certificates()
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, c := range list {
		pool.AddCert(c)
	}
	return pool, nil
}

// PrivateKey returns the first private key in the file.
func (f File) PrivateKey() (*pem.Block, error) {
	blocks, err := f.blocks("PRIVATE KEY")
	if err != nil {
		return nil, err
	}
	if key := blocks[0]; key.Type == "ENCRYPTED PRIVATE KEY" || key.Headers["DEK-Info"] != "" {
		return nil, fmt.Errorf("%s: the private key is encrypted with a passphrase: decrypt it with `openssl pkey -in %s -out NEW-FILE`", f, f.Path)
	}
	return blocks[0], nil
}

// LoadPair loads a certificate chain and its private key, which may be in the same file.
func LoadPair(cert, key File) (tls.Certificate, error) {
	blocks, err := cert.blocks("CERTIFICATE")
	if err != nil {
		return tls.Certificate{}, err
	}
	private, err := key.PrivateKey()
	if err != nil {
		return tls.Certificate{}, err
	}
	var chain []byte
	for _, b := range blocks {
		chain = append(chain, pem.EncodeToMemory(b)...)
	}
	pair, err := tls.X509KeyPair(chain, pem.EncodeToMemory(private))
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s and %s: %w", cert, key, err)
	}
	return pair, nil
}

// blocks returns the file's PEM blocks of one kind. The kind "PRIVATE KEY" includes types such as "EC PRIVATE KEY".
func (f File) blocks(kind string) ([]*pem.Block, error) {
	if f.Path == "" {
		return nil, fmt.Errorf("%s: no file is given", f)
	}
	data, err := fileio.ReadLimited(f.Path, maxBytes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f, fileio.WithoutPath(err))
	}
	text := plaintext.TrimLines(plaintext.Unicode(data))
	var list []*pem.Block
	other := ""
	for b, rest := pem.Decode([]byte(text)); b != nil; b, rest = pem.Decode(rest) {
		if b.Type == kind || kind == "PRIVATE KEY" && strings.HasSuffix(b.Type, " "+kind) {
			list = append(list, b)
		} else {
			other = b.Type
		}
	}
	found := "is not in PEM format"
	switch {
	case list != nil:
		return list, nil
	case strings.TrimSpace(text) == "":
		found = "is empty"
	case other != "":
		found = fmt.Sprintf("contains a PEM block of type %.40q", other)
	case strings.Contains(text, "-----BEGIN"):
		if err := plaintext.Check(text); err != nil {
			return nil, fmt.Errorf("%s: %w", f, err)
		}
		found = "is damaged or truncated"
	}
	return nil, fmt.Errorf("%s: the file %s; expected a PEM %s, which begins with -----BEGIN %s-----", f, found, strings.ToLower(kind), kind)
}
