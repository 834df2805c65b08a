package license

import (
	"crypto/rand"
	"strings"

	"golang.org/x/mod/sumdb/note"

	"github.com/seatkeeper/seatkeeper/lease"
)

// GenerateKey creates a key pair for a vendor. The vendor keeps the private signing key (signerKey)
// secret. Customers add the public key (verifierKey) to trusted_keys. GenerateKey returns a BadKey
// error if the vendor name contains anything other than letters, digits and "_".
func GenerateKey(vendor string) (signerKey, verifierKey string, err error) {
	if err := checkVendor(vendor); err != nil {
		return "", "", failf(BadKey, "%v", err)
	}
	return note.GenerateKey(rand.Reader, vendor)
}

// VendorOf returns the vendor that a public key belongs to, or a BadKey error if the key is invalid.
// Surrounding whitespace is ignored.
func VendorOf(verifierKey string) (string, error) {
	v, err := verifier(verifierKey)
	if err != nil {
		return "", err
	}
	return v.Name(), nil
}

// Sign validates and signs a document, and returns the normalized signed file. Errors are of type *Error. The error
// code is WrongVendor if the key and the document belong to different vendors. Other possible codes are BadKey and the
// codes that Parse returns.
func Sign(document []byte, signerKey string) ([]byte, error) {
	text, err := normalise(document)
	if err != nil {
		return nil, err
	}
	text = prefixTerms(text)
	l, err := parse(text)
	if err != nil {
		return nil, err
	}
	if err := checkClusterKey(&l); err != nil {
		return nil, err
	}
	s, err := signer(signerKey)
	if err != nil {
		return nil, err
	}
	if s.Name() != l.Vendor {
		return nil, failf(WrongVendor, "the document is for vendor %q, but the key belongs to %q: use a key of %q, or correct the vendor line", l.Vendor, s.Name(), l.Vendor)
	}
	file, err := note.Sign(&note.Note{Text: text}, s)
	if err != nil {
		return nil, failf(BadKey, "the document cannot be signed with this key: %v", err)
	}
	if len(file) > MaxFileBytes {
		return nil, tooLarge(len(file))
	}
	return file, nil
}

// Verify checks that a file is signed by one of the trusted keys, and parses it. The license's Text field holds
// the normalized file. Verify does not check the dates or the cluster binding; use Check for that. Errors are
// of type *Error. The code is NotSigned, BadSignature, UntrustedKey, WrongVendor, BadKey (for an invalid
// trusted key) or one of Parse's codes.
func Verify(file []byte, trustedKeys []string) (lease.Licence, error) {
	trusted, err := verifiers(trustedKeys)
	if err != nil {
		return lease.Licence{}, err
	}
	text, err := normalise(file)
	if err != nil {
		return lease.Licence{}, err
	}
	_, sig, err := split(text)
	if err != nil {
		return lease.Licence{}, err
	}
	if sig == nil {
		return lease.Licence{}, failf(NotSigned, "the file has no signature or is truncated: get it again from its vendor, or sign the document first")
	}
	document, err := open(text, sig, trusted)
	if err != nil {
		return lease.Licence{}, err
	}
	l, err := parse(document)
	if err != nil {
		return lease.Licence{}, err
	}
	if err := checkPrefixes(document); err != nil {
		return lease.Licence{}, err
	}
	if l.Vendor != sig.vendor {
		return lease.Licence{}, failf(WrongVendor, "the license is for vendor %q but is signed by %q: ask %q for a file signed with its own key", l.Vendor, sig.vendor, l.Vendor)
	}
	l.Text = []byte(text)
	return l, nil
}

// open verifies the signature and returns the signed text. It tries every matching key, because two trusted
// keys may have the same 32-bit hash, or a key may be listed twice.
func open(text string, sig *signature, trusted []note.Verifier) (string, error) {
	known := false
	for _, v := range trusted {
		if v.Name() != sig.vendor || v.KeyHash() != sig.hash {
			continue
		}
		known = true
		if n, err := note.Open([]byte(text), note.VerifierList(v)); err == nil {
			return n.Text, nil
		}
	}
	if known {
		return "", failf(BadSignature, "the file was changed after %s signed it: get an unmodified copy from its vendor", sig.key())
	}
	if len(trusted) == 0 {
		return "", failf(UntrustedKey, "the file is signed by %s, but trusted_keys is empty: add the vendor's public key", sig.key())
	}
	return "", failf(UntrustedKey, "the file is signed by %s, which is not in trusted_keys: add that public key if you trust it, or ask the vendor for another file", sig.key())
}

// Inspect parses a signed file or an unsigned document without verifying the signature, so the result must not be
// trusted. The second result is the "vendor+hash" from the signature line, or empty if the file is unsigned. The
// license's Text field holds the normalized input. Errors are of type *Error, and their code is BadSignature or one of
// the codes that Parse returns.
func Inspect(file []byte) (l lease.Licence, signedBy string, err error) {
	text, err := normalise(file)
	if err != nil {
		return lease.Licence{}, "", err
	}
	document, sig, err := split(text)
	if err != nil {
		return lease.Licence{}, "", err
	}
	l, err = parse(document)
	if err != nil {
		return lease.Licence{}, "", err
	}
	l.Text = []byte(text)
	if sig != nil {
		signedBy = sig.key()
	}
	return l, signedBy, nil
}

const signerKeyPrefix = "PRIVATE+KEY+"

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
	key = strings.TrimSpace(key)
	if strings.HasPrefix(key, signerKeyPrefix) {
		return nil, failf(BadKey, "this is a private signing key: keep it secret, and use the public key (VENDOR+HASH+KEY) here")
	}
	v, err := note.NewVerifier(key)
	if err != nil || checkVendor(v.Name()) != nil {
		return nil, failf(BadKey, "not a valid public key: copy the whole VENDOR+HASH+KEY line that the vendor provided")
	}
	return v, nil
}

func signer(key string) (note.Signer, error) {
	key = strings.TrimSpace(key)
	s, err := note.NewSigner(key)
	switch {
	case err == nil:
		return s, nil
	case !strings.HasPrefix(key, signerKeyPrefix):
		return nil, failf(BadKey, "not a private signing key: use the key that begins with %q", signerKeyPrefix)
	}
	return nil, failf(BadKey, "the private signing key is damaged: copy the whole line %sVENDOR+HASH+KEY", signerKeyPrefix)
}
