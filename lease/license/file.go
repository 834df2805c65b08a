package license

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/seatkeeper/seatkeeper/internal/plaintext"
	"github.com/seatkeeper/seatkeeper/lease"
)

const (
	// MaxFileBytes limits the size of a signed file after normalization. One log entry of 512 KiB must hold both the
	// file and its parsed form. The parsed form is never larger than the file.
	MaxFileBytes = 256 << 10
	// maxRawBytes limits the size of a file before normalization. In the worst case, a file has a byte order mark and
	// a CRLF line ending after every character.
	maxRawBytes = 2*MaxFileBytes + len(utf8BOM)
	// maxLineBytes keeps lines below the email limit of 998 characters (RFC 5322). The limit leaves room for the ">"
	// that a quoted reply adds.
	maxLineBytes = 990

	utf8BOM = "\xef\xbb\xbf"
	// signatureMark is the em dash and space that start the signature line.
	signatureMark = lease.SignatureMark
	// signatureBytes is the length of a key hash plus an Ed25519 signature.
	signatureBytes = 4 + 64
)

// normalise converts a file to the canonical form that is signed, verified and stored. The canonical form is UTF-8
// without a byte order mark. It uses LF line endings, has no spaces around its lines and ends with exactly one newline.
// Empty lines at the top are kept, so that errors have the right line numbers. See repair for the second result.
func normalise(file []byte) (text string, recoded bool, err error) {
	if len(file) > 2*maxRawBytes { // UTF-16 doubles the size
		return "", false, tooLarge(len(file))
	}
	text = plaintext.Unicode(file)
	if len(text) > maxRawBytes {
		return "", false, tooLarge(len(file))
	}
	text, recoded = repair(text)
	if len(text) > MaxFileBytes {
		return "", false, tooLarge(len(text))
	}
	if i := strings.IndexByte(text, '\r'); i >= 0 {
		line, column := lineAndColumn(text, i)
		return "", false, failAt(BadSyntax, line, column, "carriage return inside a line: end lines with LF or CRLF")
	}
	if !strings.HasPrefix(text, formatName) && isFlexNet(text) {
		return "", false, failf(UnsupportedFormat, "this is a FlexNet license file: convert it with seatkeeper license import, then sign the result with your own key")
	}
	return text, recoded, nil
}

func tooLarge(size int) error {
	return failf(TooLarge, "the file has %d bytes, but the limit is %d bytes and %d features: split it into several licenses",
		size, MaxFileBytes, lease.MaxEntitlements)
}

func tooMany(line int) error {
	return failAt(BadSyntax, line, 1, "a license can have at most %d features: split it into several licenses with different IDs", lease.MaxEntitlements)
}

// lineAndColumn returns the line and column of the byte at offset.
func lineAndColumn(text string, offset int) (line, column int) {
	before := text[:offset]
	start := strings.LastIndexByte(before, '\n') + 1
	return strings.Count(before, "\n") + 1, utf8.RuneCountInString(before[start:]) + 1
}

// signature is a parsed signature line that has not been verified yet.
type signature struct {
	vendor string
	hash   uint32
	line   string
}

// key returns "vendor+hash", the prefix of the signer's public key.
func (s *signature) key() string { return fmt.Sprintf("%s+%08x", s.vendor, s.hash) }

// split separates normalized text into the document and its signatures, of which there are none if the text is
// unsigned. Only the syntax of the signature lines is checked.
func split(text string) (document string, sigs []*signature, err error) {
	at := 0
	if !strings.HasPrefix(text, signatureMark) {
		at = strings.Index(text, "\n"+signatureMark) + 1
		if at == 0 {
			return text, nil, nil
		}
	}
	line, _ := lineAndColumn(text, at)
	document, ok := strings.CutSuffix(text[:at], "\n")
	if !ok || !strings.HasSuffix(document, "\n") {
		return "", nil, failAt(BadSyntax, line, 1, "the signature must follow the document after one empty line: get the file again")
	}
	if i := strings.Index(text[at:], formatName); i >= 0 {
		line, column := lineAndColumn(text, at+i)
		return "", nil, failAt(BadSyntax, line, column, "a second license starts here: save each license in its own file")
	}
	for signed := range strings.Lines(text[at:]) {
		rest, ok := strings.CutPrefix(signed, signatureMark)
		if !ok {
			return "", nil, failAt(BadSyntax, line, 1, "text after the signature: remove everything below line %d", line-1)
		}
		sig, err := parseSignature(strings.TrimSuffix(rest, "\n"))
		if err != nil {
			return "", nil, failAt(BadSignature, line, 1, "%v: get the file again from its vendor", err)
		}
		if len(sigs) == lease.MaxSignatures || slices.ContainsFunc(sigs, func(s *signature) bool { return s.vendor != sig.vendor || s.hash == sig.hash }) {
			return "", nil, failAt(BadSignature, line, 1, "a license can have up to %d signatures, by different keys of one vendor: get the file again from its vendor",
				lease.MaxSignatures)
		}
		sig.line = signed
		sigs = append(sigs, sig)
		line++
	}
	return document, sigs, nil
}

// parseSignature parses "vendor base64". It uses strict Base64, so that each signature has only one encoding.
func parseSignature(s string) (*signature, error) {
	vendor, encoded, ok := strings.Cut(s, " ")
	if !ok || checkVendor(vendor) != nil {
		return nil, fmt.Errorf("the signature line is damaged")
	}
	raw, err := base64.StdEncoding.Strict().DecodeString(encoded)
	if err != nil || len(raw) != signatureBytes {
		return nil, fmt.Errorf("the signature is damaged or truncated")
	}
	return &signature{vendor: vendor, hash: binary.BigEndian.Uint32(raw)}, nil
}
