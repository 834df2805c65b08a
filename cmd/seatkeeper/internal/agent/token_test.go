package agent

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTokenFileMayHaveAByteOrderMarkAndCRLF(t *testing.T) {
	const want = "0123456789abcdef"
	wide := "\xff\xfe"
	for _, r := range want + "\r\n" {
		wide += string(r) + "\x00"
	}
	for _, text := range []string{want, "\ufeff" + want + "\r\n", wide} {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := agentToken(file, false); got != want || err != nil {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}
