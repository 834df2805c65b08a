package connection

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/lease"
)

func TestOnlyValidVendorNamesHaveAFile(t *testing.T) {
	longest := strings.Repeat("a", lease.MaxNameLen)
	for vendor, want := range map[string]string{
		"Acme_2": "connection-acme_2.txt", longest: "connection-" + longest + ".txt",
		"": "", "../acme": "", `a\b`: "", "a:b": "", "acme\n": "", "äcme": "", longest + "a": "",
	} {
		if got := VendorFile(fileName, vendor); got != want {
			t.Errorf("%q: got %q, want %q", vendor, got, want)
		}
	}
}

func TestVendorFilesTakePrecedenceOverGeneralFiles(t *testing.T) {
	home := t.TempDir()
	env := func(name string) (string, bool) { return filepath.Join(home, name), true }
	user, machine := UserFile(env), MachineFile(env)
	want := []string{filepath.Join(filepath.Dir(user), "connection-acme.txt"), filepath.Join(filepath.Dir(machine), "connection-acme.txt"), user, machine}
	if got := Files(env, []string{"acme"}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if err := os.MkdirAll(filepath.Dir(user), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{fileName, "connection-acme.txt", "connection-gone.txt.1a2b3c4d.old"} {
		if err := os.WriteFile(filepath.Join(filepath.Dir(user), name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got := SavedVendors(env); !slices.Contains(got, "acme") || slices.Contains(got, "gone") {
		t.Errorf("the saved vendors are %q", got)
	}
}
