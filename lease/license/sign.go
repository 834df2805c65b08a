package license

import (
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/mod/sumdb/note"

	"github.com/seatkeeper/seatkeeper/lease"
)

// Sign validates and signs a document, and returns the normalized signed file. It converts durations and dates to the
// syntax of a signed file. Errors are of type *Error. The error code is WrongVendor if the key and the document belong
// to different vendors. Other possible codes are BadKey and the codes that Parse returns.
func Sign(document []byte, signerKey string) ([]byte, error) {
	text, _, err := readDocument(document)
	if err != nil {
		return nil, err
	}
	text = prefixTerms(text) // this makes lines longer, so the text is checked again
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
		return nil, failf(WrongVendor, "the document is for vendor %q, but the key belongs to %q: use a key of %q, or correct the vendor line",
			l.Vendor, s.Name(), l.Vendor)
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

// AddSignature signs a signed file with another key of its vendor, for programs that know only that key. Errors are like
// those of Sign.
func AddSignature(file []byte, signerKey string) ([]byte, error) {
	l, _, err := Inspect(file)
	if err != nil {
		return nil, err
	}
	document, sigs, _ := split(string(l.Text))
	if len(sigs) == 0 {
		return nil, failf(NotSigned, "the file has no signature yet: sign it first")
	}
	again, err := Sign([]byte(document), signerKey)
	if err != nil {
		return nil, err
	}
	line, same := strings.CutPrefix(string(again), document+"\n")
	if !same {
		return nil, failf(BadSyntax, "the file is not in the form that this release signs: sign its document again with all keys")
	}
	text := append(l.Text, line...)
	if _, _, err := Inspect(text); err != nil {
		return nil, failf(BadKey, "the key cannot be added: a license can have up to %d bytes and %d signatures, each by a different key",
			MaxFileBytes, lease.MaxSignatures)
	}
	return text, nil
}

// Verify checks that a file is signed by one of the trusted keys, and parses it. The license's Text field holds
// the normalized file. Verify does not check the dates or the cluster binding; use Check for that. Errors are
// of type *Error. The code is NotSigned, BadSignature, UntrustedKey, WrongVendor, BadKey (for an invalid
// trusted key) or one of Parse's codes.
func Verify(file []byte, trustedKeys []string) (lease.License, error) {
	trusted, err := verifiers(trustedKeys)
	if err != nil {
		return lease.License{}, err
	}
	text, recoded, err := normalise(file)
	if err != nil {
		return lease.License{}, err
	}
	document, sigs, err := split(text)
	if err != nil {
		return lease.License{}, err
	}
	if text == "\n" {
		return lease.License{}, failf(NotSigned, "the file is empty: get it again from its vendor")
	}
	if sigs == nil && !utf8.ValidString(text) && strings.HasPrefix(text, formatName) {
		return lease.License{}, failf(NotSigned, "the file has no readable signature and is not UTF-8 text: get an unmodified copy from its vendor, and do not save it in another encoding")
	}
	if sigs == nil {
		return lease.License{}, failf(NotSigned, "the file has no signature or is truncated: get it again from its vendor, or sign the document first")
	}
	text = strings.TrimLeft(text, "\n")
	document = strings.TrimLeft(document, "\n")
	sig, err := open(document, sigs, trusted)
	if CodeOf(err) == BadSignature && !strings.HasPrefix(document, formatName) && strings.Contains(document, "\n"+formatLine+"\n") {
		return lease.License{}, failf(BadSignature, "text before the license: remove everything above the line %q", formatLine)
	}
	if CodeOf(err) == BadSignature && recoded {
		return lease.License{}, failf(BadSignature, "the file was saved in an encoding other than UTF-8 after %s signed it, and its text has changed: get an unmodified copy from its vendor", sig.key())
	}
	if err != nil {
		return lease.License{}, err
	}
	l, err := parse(document)
	if err != nil {
		return lease.License{}, err
	}
	if err := checkPrefixes(document); err != nil {
		return lease.License{}, err
	}
	if l.Vendor != sig.vendor {
		return lease.License{}, failf(WrongVendor, "the license is for vendor %q but is signed by %q: ask %q for a file signed with its own key",
			l.Vendor, sig.vendor, l.Vendor)
	}
	l.Text = []byte(text)
	return l, nil
}

// open verifies all signatures by trusted keys, of which there must be at least one. The others are for programs, which
// verify them themselves. If the result is an error, open also returns the signature that caused it.
func open(document string, sigs []*signature, trusted []note.Verifier) (last *signature, err error) {
	var names []string
	for _, sig := range sigs {
		// Two trusted keys may have the same 32-bit hash, so every matching key is tried.
		matches := func(v note.Verifier) bool { return v.Name() == sig.vendor && v.KeyHash() == sig.hash }
		verifies := func(v note.Verifier) bool {
			_, err := note.Open([]byte(document+"\n"+sig.line), note.VerifierList(v))
			return err == nil
		}
		names = append(names, sig.key())
		if !slices.ContainsFunc(trusted, matches) {
			continue
		}
		last = sig
		if !slices.ContainsFunc(trusted, func(v note.Verifier) bool { return matches(v) && verifies(v) }) {
			return sig, failf(BadSignature, "the file was changed after %s signed it: get an unmodified copy from its vendor", sig.key())
		}
	}
	switch signers := strings.Join(names, " and "); {
	case last != nil:
		return last, nil
	case len(trusted) == 0:
		return sigs[0], failf(UntrustedKey, "the file is signed by %s, but trusted_keys is empty: add the vendor's public key", signers)
	default:
		return sigs[0], failf(UntrustedKey, "the file is signed by %s, which is not in trusted_keys: add that public key if you trust it, or ask the vendor for another file", signers)
	}
}

// Signers returns the vendor that claims to have signed a file, and the IDs of the keys as text for a message. It verifies
// nothing. Both results are empty if the file has no readable signature.
func Signers(file []byte) (vendor, ids string) {
	text, _, _ := normalise(file)
	_, sigs, _ := split(text)
	var names []string
	for _, sig := range sigs {
		vendor = sig.vendor
		names = append(names, sig.key())
	}
	return vendor, strings.Join(names, " and ")
}

// Inspect parses a signed file or an unsigned document without verifying the signature, so the result must not be
// trusted. The second result is the "vendor+hash" from each signature line, or empty if the file is unsigned. The
// license's Text field holds the normalized input. Errors are of type *Error, and their code is BadSignature or one of
// the codes that Parse returns.
func Inspect(file []byte) (l lease.License, signedBy string, err error) {
	text, _, err := normalise(file)
	if err != nil {
		return lease.License{}, "", err
	}
	document, sigs, err := split(text)
	if err != nil {
		return lease.License{}, "", err
	}
	if sigs == nil {
		text, l, err = parseDocument(text)
	} else {
		text = strings.TrimLeft(text, "\n")
		signedBy = sigs[0].key()
		for _, sig := range sigs[1:] {
			signedBy += " and " + sig.key()
		}
		l, err = parse(strings.TrimLeft(document, "\n"))
	}
	if err != nil {
		return lease.License{}, "", err
	}
	l.Text = []byte(text)
	return l, signedBy, nil
}
