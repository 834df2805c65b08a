package license

import (
	"bytes"
	"strings"
	"testing"
)

func TestAFileWithTwoSignaturesVerifiesWithEitherKey(t *testing.T) {
	oldSigner, oldKey := keyPair(t, "acme")
	newSigner, newKey := keyPair(t, "acme")
	otherSigner, _ := keyPair(t, "zeta")
	first, second := signed(t, sample, oldSigner), signed(t, sample, newSigner)
	both, err := AddSignature(first, newSigner)
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{oldKey, newKey} {
		l, err := Verify(bytes.ReplaceAll(both, []byte("\n"), []byte("\r\n")), []string{key})
		id, _ := KeyID(key)
		if files := l.Files(); err != nil || len(files) != 2 || !strings.Contains(l.Provenance().Keys, id) ||
			!(bytes.Equal(files[0], first) && bytes.Equal(files[1], second) || bytes.Equal(files[0], second) && bytes.Equal(files[1], first)) {
			t.Errorf("%v: %q", err, files)
		}
	}
	foreign := signed(t, sample+"overdraft: 1\n", newSigner)
	if _, err := Verify(append(first, foreign[bytes.LastIndex(foreign, []byte(signatureMark)):]...), []string{oldKey, newKey}); CodeOf(err) != BadSignature {
		t.Errorf("a signature of another document: %v", err)
	}
	for signer, want := range map[string]Code{oldSigner: BadKey, otherSigner: WrongVendor} {
		if _, err := AddSignature(both, signer); CodeOf(err) != want {
			t.Errorf("%v, want %v", err, want)
		}
	}
}

func TestRevocationFileMustNotListFeatures(t *testing.T) {
	signer, key := keyPair(t, "acme")
	header, entries, _ := strings.Cut(sample, "\n\n")
	file := signed(t, header+"\nrevoked: Yes\nfinal: yes\n", signer)
	l, err := Verify(file, []string{key})
	if err != nil || !l.Revoked || !l.Final || Check(l, "", 0) != nil || !bytes.Contains(file, []byte("\n#@final: yes\n")) {
		t.Fatalf("%v: %s", err, file)
	}
	if again, err := Parse(Format(l)); err != nil || !again.Revoked || !again.Final {
		t.Errorf("%v: %s", err, Format(l))
	}
	for _, text := range []string{"\nrevoked: yes\n" + entries, "\nrevoked: no\n", "\nfinal: perhaps\n" + entries, "\n" + entries + "final: yes\n"} {
		if _, err := Sign([]byte(header+text), signer); CodeOf(err) != BadSyntax {
			t.Errorf("%q: %v", text, err)
		}
	}
}
