//go:build linux

package e2e

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func TestExportedPolicyDoesNotOverwriteAColleaguesChange(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1))
	const base = "max: [{feature: cad, user: ann, seats: 11}]\n"
	unchanged := func(text string) string { return text }

	for name, c := range map[string]struct {
		format   string
		encoding encoding.Encoding
		save     func(string) string
	}{
		"as exported":      {"table", encoding.Nop, unchanged},
		"with CRLF":        {"table", unicode.UTF8BOM, func(text string) string { return strings.ReplaceAll(text, "\n", "\r\n") }},
		"from PowerShell":  {"table", unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unchanged},
		"big-endian":       {"table", unicode.UTF16(unicode.BigEndian, unicode.UseBOM), unchanged},
		"below a comment":  {"table", encoding.Nop, func(text string) string { return "# our rules\n\n" + text }},
		"exported as JSON": {"json", encoding.Nop, unchanged},
		"exported as YAML": {"yaml", encoding.Nop, unchanged},
	} {
		t.Run(name, func(t *testing.T) {
			s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "base.yaml", base))
			_, shown, _ := s.cli(t, "policy", "show", "-o", c.format)
			file := writeTempFile(t, "mine", savedIn(t, c.encoding, c.save(shown)))
			edit := func(old, next string) {
				text, err := c.encoding.NewDecoder().Bytes(readAll(t, file))
				if err == nil {
					err = os.WriteFile(file, []byte(savedIn(t, c.encoding, strings.Replace(string(text), old, next, 1))), 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
			}

			edit("ann", "bea")
			s.expect(t, cli.ExitOK, "policy apply "+file, "applied")
			edit("bea", "cat")
			s.expect(t, cli.ExitOK, "policy apply "+file, "applied")
			s.expect(t, cli.ExitOK, "policy apply "+file, "unchanged")

			s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "theirs.yaml", base+"exclude: [{user: mallory}]\n"))
			s.expect(t, cli.ExitConfig, "policy check "+file, "would overwrite")
			s.expect(t, cli.ExitError1, "policy apply --dry-run "+file, "would overwrite")
			_, _, refusal := s.cli(t, "policy", "apply", file)
			wantWords(t, "the refusal", refusal, "nothing changed", "mallory")
			s.expect(t, cli.ExitOK, "policy show", "mallory")

			_, version, _ := strings.Cut(refusal, "--expect-version ")
			s.expect(t, cli.ExitOK, "policy apply "+file+" --expect-version "+strings.Trim(version, "`\n"), "applied")
			s.expect(t, cli.ExitOK, "policy show", "cat")
		})
	}

	t.Run("without harm", func(t *testing.T) {
		old := "# version 9999\n" + base
		s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "base.yaml", base))
		s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "same.yaml", old), "unchanged")
		s.expect(t, cli.ExitOK, "policy apply --tenant lab "+writeTempFile(t, "first.yaml", old), "applied")
	})
}
