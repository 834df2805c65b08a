package license

import (
	"crypto/rand"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/mod/sumdb/note"

	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	signerKeyPrefix = "PRIVATE+KEY+"

	expectedSigner   = "expected the private signing key from VENDOR.signer.key, which is one line that begins with " + signerKeyPrefix
	expectedVerifier = "expected the public key from VENDOR.verifier.key, which is one line of the form VENDOR+HASH+KEY"
)

// GenerateKey creates a key pair for a vendor. The vendor keeps the private signing key (signerKey)
// secret. Customers make their cluster trust the public key (verifierKey). GenerateKey returns a BadKey
// error if the vendor name contains anything other than letters, digits and "_".
func GenerateKey(vendor string) (signerKey, verifierKey string, err error) {
	if err := checkVendor(vendor); err != nil {
		return "", "", failf(BadKey, "%v", err)
	}
	return note.GenerateKey(rand.Reader, vendor)
}

// CheckVendor returns an error if a name cannot be a vendor's.
func CheckVendor(name string) error { return checkVendor(name) }

// VendorOf returns the vendor that a public key belongs to, or a BadKey error if the key is invalid.
// Surrounding whitespace is ignored.
func VendorOf(verifierKey string) (string, error) {
	v, err := verifier(verifierKey)
	if err != nil {
		return "", err
	}
	return v.Name(), nil
}

// KeyID returns the ID of a public key, such as "acme+1a2b3c4d". The key and its signatures begin with the same ID.
func KeyID(verifierKey string) (string, error) {
	v, err := verifier(verifierKey)
	if err != nil {
		return "", err
	}
	return (&signature{vendor: v.Name(), hash: v.KeyHash()}).key(), nil
}

// IsKeyID reports whether text has the form of a result of KeyID.
func IsKeyID(text string) bool {
	vendor, hash, _ := strings.Cut(text, "+")
	return checkVendor(vendor) == nil && len(hash) == 8 && strings.Trim(hash, "0123456789abcdef") == ""
}

// ParsePublicKey returns the public key in a text or in the contents of a key file, which may be saved as UTF-16. Equal
// keys give equal results. A BadKey error says what the text contains instead, and never quotes it.
func ParsePublicKey(text string) (string, error) {
	id, err := KeyID(text)
	if err != nil {
		return "", err
	}
	encoded := strings.SplitN(keyText(text), "+", 3)[2] // may be wrapped over several lines
	return id + "+" + strings.Join(strings.Fields(encoded), ""), nil
}

// ParseAccept validates the restriction of a request. Each vendor is a name, a key ID or a public key, which is shortened
// to its ID. An error never quotes a key, which might be a private one.
func ParseAccept(vendors []string, bound bool, variant string) (a lease.Accept, err error) {
	if len(vendors) > lease.MaxAcceptedKeys {
		return a, failf(TooLarge, "%d vendors are listed, but the limit is %d", len(vendors), lease.MaxAcceptedKeys)
	}
	ids := slices.Clone(vendors)
	for i, name := range vendors {
		if strings.Count(name, "+") > 1 {
			if ids[i], err = KeyID(name); err != nil {
				return a, err
			}
		} else if vendor, _, _ := strings.Cut(name, "+"); vendor == "" || strings.ContainsFunc(name, unicode.IsSpace) {
			return a, failf(BadKey, "%.60q is not a vendor's name, a key ID or a public key", name)
		}
	}
	a = lease.Accept{Keys: strings.Join(ids, " "), Bound: bound, Variant: variant}
	if refusal := a.Check(); refusal != nil {
		return lease.Accept{}, failf(BadSyntax, "%s", refusal.Message)
	}
	return a, nil
}

// ParseSignerKey returns the private signing key in the contents of a key file, which may be saved as UTF-16. A BadKey
// error says what the file contains instead. The caller should add the file's name.
func ParseSignerKey(file []byte) (string, error) {
	if _, err := signer(string(file)); err != nil {
		return "", err
	}
	return keyText(string(file)), nil
}

// HasSignerKey reports whether text contains a private signing key, even a damaged one. Such text must not appear in a
// message.
func HasSignerKey(text string) bool { return strings.Contains(text, signerKeyPrefix) }

func keyText(key string) string { return plaintext.Value([]byte(key)) }

func verifiers(keys []string) ([]note.Verifier, error) {
	list := make([]note.Verifier, 0, len(keys))
	for i, key := range keys {
		v, err := verifier(key)
		if err != nil {
			return nil, failf(BadKey, "trusted key %d: %v", i+1, err)
		}
		list = append(list, v)
	}
	return list, nil
}

func verifier(key string) (note.Verifier, error) {
	key = keyText(key)
	v, err := note.NewVerifier(key)
	if err != nil || checkVendor(v.Name()) != nil {
		return nil, failf(BadKey, "%s; %s", describeKey(key), expectedVerifier)
	}
	return v, nil
}

func signer(key string) (note.Signer, error) {
	key = keyText(key)
	s, err := note.NewSigner(key)
	if err != nil {
		return nil, failf(BadKey, "%s; %s", describeKey(key), expectedSigner)
	}
	return s, nil
}

// describeKey says what was given in place of the expected key. It never quotes the text, which may be a secret.
func describeKey(text string) string {
	_, signerErr := note.NewSigner(text)
	v, verifierErr := note.NewVerifier(text)
	switch {
	case text == "":
		return "the key is empty"
	case signerErr == nil:
		return "this is a private signing key, which must stay secret"
	case verifierErr == nil && checkVendor(v.Name()) == nil:
		return "this is a public key"
	case strings.HasPrefix(text, formatName):
		return "this is a license, not a key"
	case strings.HasPrefix(text, "-----BEGIN"):
		return "this is a PEM file, such as a TLS key or certificate"
	case strings.Contains(text, "+") && plaintext.Unreadable(text) >= 0:
		return plaintext.Check(text).Error()
	case strings.ContainsAny(text, "\r\n"):
		return "the key has more than one line"
	case strings.Contains(text, "+"):
		return "the key is damaged or truncated"
	case strings.HasSuffix(text, ".key"):
		return "this is the name of a file, not its contents"
	}
	return "this is not a Seatkeeper key"
}
