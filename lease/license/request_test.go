package license

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

var oneKey, otherKey = KeyName(bytes.Repeat([]byte{0xfb}, 32)), KeyName(bytes.Repeat([]byte{2}, 32))

func TestLicenseRequestIsParsedAfterBeingReencodedOrQuotedInAnEmail(t *testing.T) {
	plain := string(Request(oneKey, "c1"))
	wide := func(order binary.ByteOrder) string {
		text, _ := binary.Append(nil, order, utf16.Encode([]rune("\ufeffGrüße, 李\r\n"+plain)))
		return string(text)
	}
	for name, c := range map[string]struct{ text, refusal string }{
		"as printed":   {text: plain},
		"BOM and CRLF": {text: utf8BOM + strings.ReplaceAll(plain, "\n", "\r\n")},
		"UTF-16 LE":    {text: wide(binary.LittleEndian)},
		"UTF-16 BE":    {text: wide(binary.BigEndian)},
		"quoted twice": {text: "Ann wrote:\n> > " + strings.ReplaceAll(plain+plain, "\n", " \n> > ") + "\nRegards"},
		"wrapped":      {text: "> cluster:\u00a0\n> " + oneKey},
		"empty":        {"", "has no line"},
		"cut off":      {plain[:len(plain)-3], "damaged"},
		"mistyped":     {strings.Replace(plain, "v7", "v8", 1), "damaged"},
		"two clusters": {plain + string(Request(otherKey, "c2")), "two clusters"},
		"too large":    {plain + strings.Repeat(" ", MaxRequestBytes), "larger than"},
	} {
		key, err := ParseRequest([]byte(c.text))
		if c.refusal == "" && key != oneKey || c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: %q, %v", name, key, err)
		}
	}
}

func TestSigningBindsALicenseToTheClusterThatRequestedIt(t *testing.T) {
	signerKey, _, err := GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	document := func(cluster string) []byte {
		return []byte(formatLine + "\n# cluster: any\nlicense: a\nvendor: acme\ntenant: default\ncluster: " + cluster +
			"\nissued: 2026-01-01\nfeature: cad\nversion: 1\ncount: 1\nexpiry: never\nserial: 1\n")
	}
	request := Request(oneKey, "c1")
	for _, cluster := range []string{"any", "  any\r", oneKey} {
		if file, err := signFor(document(cluster), request, signerKey); err != nil || !bytes.HasPrefix(file, document(oneKey)) {
			t.Errorf("%q: %v\n%s", cluster, err, file)
		}
	}
	if _, err := signFor(document(otherKey), request, signerKey); CodeOf(err) != WrongCluster {
		t.Errorf("a document for another cluster: %v", err)
	}
	if _, err := Sign(document(oneKey[:40]), signerKey); CodeOf(err) != BadSyntax {
		t.Errorf("a key that is cut off: %v", err)
	}
}

// signFor binds a document to the cluster or the machines in one license request, and signs it.
func signFor(document, request []byte, signerKey string) ([]byte, error) {
	var b Binding
	if err := b.Add(request); err != nil {
		return nil, err
	}
	return b.Sign(document, signerKey)
}
