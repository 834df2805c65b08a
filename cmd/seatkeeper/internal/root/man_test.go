package root_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
)

func TestManPagesCoverSubcommandsAndAreReproducible(t *testing.T) {
	page := func(dir, name string) string {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	first, second := t.TempDir(), t.TempDir()
	for _, dir := range []string{first, second} {
		if code, _, stderr := clitest.Run(t, map[string]string{"SOURCE_DATE_EPOCH": "1700000000"}, "man", dir); code != 0 {
			t.Fatal(stderr)
		}
	}
	pages, err := os.ReadDir(first)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range pages {
		if page(first, p.Name()) != page(second, p.Name()) {
			t.Errorf("%s differs between two runs", p.Name())
		}
	}
	for name, want := range map[string]string{"seatkeeper.1": "Nov 2023", "seatkeeper-server.1": "--config", "seatkeeper-tls-cert-create.1": "--host", "seatkeeper-lmutil.1": "lmutil"} {
		if text := page(first, name); !strings.Contains(strings.ReplaceAll(text, `\-`, "-"), want) {
			t.Errorf("%s does not mention %q", name, want)
		}
	}
	if !strings.Contains(page(first, "seatkeeper.1"), ".EX\n0    success") {
		t.Error("the exit codes in seatkeeper(1) are missing, or run into one paragraph")
	}
	for name, want := range map[string]string{
		"seatkeeper-run.1":             ".PP\n\\fB-n\\fP, \\fB--count\\fP=1\n\tnumber of seats",
		"seatkeeper-top.1":             ".EX\nup, down",
		"seatkeeper-completion-bash.1": ".SS Linux:\n",
		"seatkeeper-tls-cert.1":        ".SH SEE ALSO\n\\fBseatkeeper-tls(1)\\fP, \\fBseatkeeper-tls-cert-create(1)\\fP",
	} {
		if !strings.Contains(page(first, name), want) {
			t.Errorf("%s does not contain %q", name, want)
		}
	}
	if code, _, stderr := clitest.Run(t, map[string]string{"SOURCE_DATE_EPOCH": "today"}, "man", first); code != cli.ExitUsage || !strings.Contains(stderr, "SOURCE_DATE_EPOCH") {
		t.Errorf("an invalid SOURCE_DATE_EPOCH: exit code %d: %s", code, stderr)
	}
}
