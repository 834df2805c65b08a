//go:build linux

package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
)

// namedEntry returns a license entry for named users that never expires.
func namedEntry(feature string, people int) string {
	return fmt.Sprintf("feature: %s\nversion: 1\ncount: %d\nexpiry: never\nserial: %[1]s\nprofile: wan\nshare: user max 8 total 8\nnamed-users: yes\n", feature, people)
}

// namingPolicy writes a policy that names the users of cad, and returns its path.
func namingPolicy(t *testing.T, users ...string) string {
	return writeTempFile(t, "policy.yaml", "groups: [{name: staff, members: ["+strings.Join(users, ", ")+"]}]\ninclude: [{feature: cad, group: staff}]\n")
}

// wantNoPlace checks that a user is refused a seat of cad because of the list of named users.
func (s *testCluster) wantNoPlace(t *testing.T, user string) {
	t.Helper()
	s.expect(t, cli.ExitNotAllowed, "run cad --user "+user+" -- true", string(lease.NotIncluded), "named")
}

func TestManagerNamesUsersAndGivesALeaversPlaceToASuccessor(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	program := buildAgainstRelease(t, "shippedprogram")
	s := startCluster(t, withFeatures(sampleFeature("mesh", 1, longTTLProfile)))
	s.awaitClusterKey(t)
	manager := s.envWithToken(s.newToken(t, "--role", "manager", "--tenant", "default"))
	wantReleasedProgram := func(user, want string) {
		t.Helper()
		env := s.envWithToken(s.newToken(t, "--role", "client", "--user", user))
		env["XDG_CONFIG_HOME"] = t.TempDir()
		cmd := exec.CommandContext(t.Context(), program, "cad", s.Vendor.VerifierKey)
		cmd.Env = environment(env)
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
			t.Fatalf("the released program of %s: %v, printed %q, want %q", user, err, out, want)
		}
	}

	runExpecting(t, cli.ExitOK, manager, "license", "apply", s.signFeatures(t, "people", namedEntry("cad", 5)))
	s.expect(t, cli.ExitOK, "status", "named users")
	s.expect(t, cli.ExitOK, "license list", "named users")
	s.wantNoPlace(t, "ann")

	runExpecting(t, cli.ExitOK, manager, "policy", "apply", namingPolicy(t, "ann", "bob", "cy", "di", "ed"))
	s.wantNoPlace(t, "flo") // although every seat is free
	for _, user := range []string{"ann", "bob", "cy", "di"} {
		s.mustCheckoutAs(t, "cad", user)
	}
	wantReleasedProgram("ed", "people")
	exit := s.mustCheckoutAs(t, "cad", "ed")
	s.waitInUse(t, "cad", 5)

	runExpecting(t, cli.ExitOK, manager, "policy", "apply", namingPolicy(t, "ann", "bob", "cy", "di", "ed", "flo"))
	s.wantNoPlace(t, "flo") // the sixth name has no place
	wantReleasedProgram("flo", string(lease.NotIncluded))

	exit()
	runExpecting(t, cli.ExitOK, manager, "policy", "apply", namingPolicy(t, "ann", "bob", "cy", "di", "flo"))
	s.wantNoPlace(t, "ed")
	wantReleasedProgram("flo", "people")
}
