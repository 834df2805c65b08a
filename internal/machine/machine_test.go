//go:build !windows && !darwin

package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease/license"
)

func TestCodeNeedsARealMachineID(t *testing.T) {
	const missing, id, other = "missing", "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"
	for name, c := range map[string]struct{ file, fallback, want string }{
		"both files":    {id + "\n", other, id},
		"only D-Bus":    {missing, other + "\n", other},
		"neither file":  {missing, missing, ""},
		"empty":         {"", other, ""},
		"uninitialized": {"uninitialized\n", other, ""},
		"zeros":         {strings.Repeat("0", 32), missing, ""},
	} {
		write := func(text string) string {
			path := filepath.Join(t.TempDir(), "machine-id")
			if text == missing {
				return path
			}
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			return path
		}
		code, err := codeFrom(func() (string, error) { return readID(write(c.file), write(c.fallback)) }, "acme")
		if c.want == "" && (err == nil || !strings.Contains(err.Error(), "floating seats")) {
			t.Errorf("%s: got %q, %v; want an error that recommends floating seats", name, code, err)
		}
		if c.want != "" && code != license.MachineCode(c.want, "acme") {
			t.Errorf("%s: got %q, %v; want the code of %s", name, code, err, c.want)
		}
	}
}
