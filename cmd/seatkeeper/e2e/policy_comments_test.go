//go:build linux

package e2e

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

func TestPolicyShowPreservesYAMLComments(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 3, longGraceProfile)))
	const commented = "# Ann\thas left the company.\nexclude:\n  - {user: ann} # since März\n"
	s.expect(t, cli.ExitOK, "policy apply --tenant lab "+writeTempFile(t, "lab.yaml", commented), "version 1")
	shown := s.expect(t, cli.ExitOK, "policy show --tenant lab", commented)
	s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "shown.yaml", shown), "tenant lab is already up to date")
	asJSON := s.expect(t, cli.ExitOK, "policy show --tenant lab -o json")
	s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "same.json", asJSON), "tenant lab is already up to date")
	s.expect(t, cli.ExitOK, "policy show --tenant lab", commented)
	s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "changed.json", strings.Replace(asJSON, `"ann"`, `"bob"`, 1)), "comments were not kept")
	if shown := s.expect(t, cli.ExitOK, "policy show --tenant lab", "bob"); strings.Contains(shown, "Ann") {
		t.Errorf("the comments of another policy are shown:\n%s", shown)
	}
	s.expect(t, cli.ExitOK, "policy apply "+writeTempFile(t, "mixed.yaml", commented+"# caf\xe9\n"), "save the file as UTF-8")
}
