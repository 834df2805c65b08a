package doctor_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/certs"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/lease/license"
)

// Secrets should never reach a support bundle. As a second line of defense, the bundle redacts anything that looks like one.
func TestSupportBundleRedactsSecrets(t *testing.T) {
	var id [access.IDBytes]byte
	var secret [access.SecretBytes]byte
	rand.Read(id[:])
	rand.Read(secret[:])
	signer, verifier, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	_, keyPEM, err := certs.MintCA("x", time.Hour, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	token := access.Text(id, secret)
	b := doctor.NewBundle()
	b.Add("log.txt", []byte("a line\ngot "+token+" and Authorization: Bearer abcdefgh12345678\nkey "+signer+"\n"+string(keyPEM)+
		"\n{\"session_secret\":\"0123456789abcdef\",\"feature\":\"cad\"}\ntrusted "+verifier+"\n"))
	b.Missing("part", errors.New("refused "+token))
	text := string(b.Files["log.txt"]) + strings.Join(b.Errors, "")
	lines := strings.Split(string(keyPEM), "\n")
	for _, bad := range []string{token, "abcdefgh12345678", strings.TrimSpace(signer), lines[1], "0123456789abcdef"} {
		if strings.Contains(text, bad) {
			t.Errorf("%q was not redacted from\n%s", bad, text)
		}
	}
	for _, good := range []string{"a line", `"feature":"cad"`, strings.TrimSpace(verifier)} {
		if !strings.Contains(text, good) {
			t.Errorf("%q was wrongly redacted from\n%s", good, text)
		}
	}
}

func TestSupportBundleLimitsItsSizeAndListsOmittedFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-e2e runs it")
	}
	b := doctor.NewBundle()
	b.Add("huge.pb.gz", make([]byte, doctor.MaxBundlePart+1))
	for i := range doctor.MaxBundle/doctor.MaxBundlePart + 2 {
		b.Add(strings.Repeat("x", i+1)+".pb.gz", make([]byte, doctor.MaxBundlePart))
	}
	if b.Size > doctor.MaxBundle || len(b.Files) != doctor.MaxBundle/doctor.MaxBundlePart || len(b.Errors) != 3 {
		t.Errorf("%d bytes in %d files, %q", b.Size, len(b.Files), b.Errors)
	}
	var out bytes.Buffer
	if err := b.Write(&out, "b", nil, time.Now()); err != nil || out.Len() > doctor.MaxBundle {
		t.Errorf("%d bytes: %v", out.Len(), err)
	}
}
