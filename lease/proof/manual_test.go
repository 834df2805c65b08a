package proof

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// manual returns the page about proofs, and its three code blocks.
func manual(t *testing.T) (page, key, response, decoded string) {
	text, err := os.ReadFile("../../docs/reference/proof-format.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)\n```").FindAllStringSubmatch(string(text), -1)
	if len(blocks) != 3 {
		t.Fatalf("the page has %d code blocks", len(blocks))
	}
	return string(text), blocks[0][1], blocks[1][1], blocks[2][1]
}

func TestManualsExampleIsTheProofThatAClusterSigns(t *testing.T) {
	s := newSite(t)
	s.install(vendor, "a", "feature: cad; count: 2; expiry: 2026-12-31")
	held := s.take("ann")
	s.signer.run = "JBSWY3DPEHPK"
	signed := s.signer.Sign(Request{Nonce: testNonce}, Gather(s.ledger, held), "3f9c2a7d5e1b8c40", Position{History: "3f9c2a7d5e1b8c40", Epoch: 2, Index: 3})

	_, key, response, _ := manual(t)
	var example Proof
	s.must(json.Unmarshal([]byte(response), &example))
	if key != vendorKey || !reflect.DeepEqual(example, signed) {
		want, _ := json.MarshalIndent(signed, "", "  ")
		t.Fatalf("the example should have the key %s and the proof\n%s", vendorKey, want)
	}
	_, err := s.check(example, held[0])
	s.must(err)
}

// This test uses only the page and the standard library, as a vendor would.
func TestManualsExampleHasTheEncodingsThatThePageDescribes(t *testing.T) {
	_, key, response, decoded := manual(t)
	must := func(data []byte, err error) []byte {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	url, std := base64.RawURLEncoding, base64.StdEncoding
	var proof struct {
		Statement string
		Licenses  []string
	}
	var statement struct{ Key string }
	var payload bytes.Buffer
	must(nil, json.Unmarshal([]byte(response), &proof))
	must(nil, json.Unmarshal([]byte(decoded), &statement))
	must(nil, json.Compact(&payload, []byte(decoded)))

	parts := strings.Split(proof.Statement, ".")
	if got := must(url.DecodeString(parts[0])); string(got) != `{"alg":"EdDSA","typ":"seat-proof+jwt"}` {
		t.Errorf("the header is %s", got)
	}
	if got := must(url.DecodeString(parts[1])); !bytes.Equal(got, payload.Bytes()) {
		t.Errorf("the payload is %s", got)
	}
	clusterKey := must(url.DecodeString(strings.TrimPrefix(statement.Key, "key-")))[:32]
	if !ed25519.Verify(clusterKey, []byte(parts[0]+"."+parts[1]), must(url.DecodeString(parts[2]))) {
		t.Error("the statement's signature is invalid")
	}

	file := proof.Licenses[0]
	if hash := sha256.Sum256([]byte(file)); !strings.Contains(payload.String(), `"license":"`+url.EncodeToString(hash[:])+`"`) {
		t.Error("the statement does not have the license's hash")
	}
	text, signature, _ := strings.Cut(file, "\n— acme ")
	public := must(std.DecodeString(strings.SplitN(key, "+", 3)[2]))[1:]
	if !ed25519.Verify(public, []byte(text), must(std.DecodeString(signature))[4:]) {
		t.Error("the license's signature is invalid")
	}
}

func TestManualNamesEveryFieldOfAStatement(t *testing.T) {
	page, _, _, _ := manual(t)
	for _, part := range []any{Statement{}, Position{}, Lease{}, Pool{}, BorrowedSeats{}, Line{}} {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(part)) {
			if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); !strings.Contains(page, "`"+name+"`") {
				t.Errorf("the page does not describe %s", name)
			}
		}
	}
}
