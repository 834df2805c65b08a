//go:build linux

package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/rpc/client"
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
	release := latestRelease
	if *allReleases {
		release = version7Release // its SDK knows nothing of named users
	}
	program := buildAgainstRelease(t, release, "shippedprogram")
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

// The release of log version 7 skips the term as a comment. A file that it installed must be applied again after the upgrade.
func TestRollingUpgradeFromLogVersion7RefusesNamedUsersUntilItEnds(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startRelease(t, version7Release)
	s.applyLicense(t, "crowd", fmt.Sprintf("feature: crowd\nversion: 1\ncount: %d\nserial: 1\nshare: none\nprofile: %s\nexpiry: never\n", workloadSeats, formatProfile(workloadProfile)))
	early := s.signFeatures(t, "early", namedEntry("cad", 2))
	later := s.signFeatures(t, "later", namedEntry("paint", 2))
	s.applyLicenseFile(t, early)
	_, session := s.newSDKSession(t, "zed", nil, client.SessionConfig{})
	floating := mustCheckout(t, session, "cad", 1)
	load, end := s.startWorkload(t, upgradeClients)
	defer end()
	load.waitForOperations(t, 100)

	_, version, _ := run(t, nil, "version")
	nodes := s.nodesLeaderLast(t)
	for _, n := range nodes {
		s.upgradeNode(t, n, programUnderTest(t), strings.Fields(version)[1], currentLogVersion)
		if n == nodes[1] { // one old node is left
			s.transferLeadership(t, n)
			s.expect(t, cli.ExitError1, "license apply --dry-run "+later, string(client.NotUpgraded))
			s.expect(t, cli.ExitError1, "license apply "+later, string(client.NotUpgraded), nodes[2].Name)
		}
		load.waitForOperations(t, 50)
	}
	s.waitReady(t)

	s.applyLicenseFile(t, later)
	s.mustSucceed(t, "policy", "apply", namingPolicy(t, "ann", "bob", "cy"))
	s.expect(t, cli.ExitOK, "run cad --user cy -- true") // the seats are still floating
	s.expect(t, cli.ExitOK, "license apply --dry-run "+early, "would get the terms")
	s.expect(t, cli.ExitOK, "license apply "+early, "named users")
	s.expect(t, cli.ExitOK, "license apply --dry-run "+early, "is already installed")
	s.wantNoPlace(t, "cy")
	s.expect(t, cli.ExitOK, "run cad --user ann -- true")

	load.waitForOperations(t, 100)
	end()
	if leases := s.leases(t, "cad"); !floating.Valid() || len(leases) != 1 || leases[0].User != "zed" {
		t.Errorf("the program that started before the upgrade lost its seat: %v", leases)
	}
	s.waitForSameState(t)
	load.checkSeatsInUse(t)
}
