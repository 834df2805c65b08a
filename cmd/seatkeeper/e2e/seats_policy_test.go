//go:build linux

package e2e

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

const samplePolicy = `groups:
  - {name: designers, members: [ann, bob], priority: 5}
exclude:
  - {feature: cad, user: mallory}
reserve:
  - {feature: cad, group: designers, seats: 2}
max:
  - {feature: cad, user: zoe, seats: 1}
`

// A policy survives a leader kill. The new leader enforces its exclusions, reservations and limits, and the next policy gets the
// next version number.
func TestPolicySurvivesALeaderKill(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(unsharedFeature("cad", 3, longGraceProfile)))
	file := writeTempFile(t, "policy.yaml", samplePolicy)
	if code, stdout, stderr := s.cli(t, "policy", "apply", file); code != cli.ExitOK || !strings.Contains(stdout, "(version 1): 1 group, 3 rules") {
		t.Fatalf("apply: %d, %s%s", code, stdout, stderr)
	}
	_, ann := s.newSDKSession(t, "ann", nil, client.SessionConfig{})
	if _, err := ann.Checkout(t.Context(), client.Item{Feature: "cad", Count: 1}); err != nil {
		t.Fatal(err)
	}
	_, zoe := s.newSDKSession(t, "zoe", nil, client.SessionConfig{})
	if _, err := zoe.Checkout(t.Context(), client.Item{Feature: "cad", Count: 1}); err != nil {
		t.Fatal(err)
	}
	s.checkPolicyDenials(t)
	s.leader(t).Kill()
	eventually(t, "a new leader to serve reads", func() error {
		_, _, err := s.showPolicy(t)
		return err
	})
	version, text, _ := s.showPolicy(t)
	if version != "# version 1" || !strings.Contains(text, "group: designers\n    seats: 2") {
		t.Errorf("the policy after the kill: %s\n%s", version, text)
	}
	s.checkPolicyDenials(t)
	if code, stdout, _ := s.cli(t, "status"); code != cli.ExitOK || !strings.Contains(stdout, "reserved: 1 of 2 seats of cad 1.0 for group designers") {
		t.Errorf("status: %d, %s", code, stdout)
	}
	_, bob := s.newSDKSession(t, "bob", nil, client.SessionConfig{})
	if _, err := bob.Checkout(t.Context(), client.Item{Feature: "cad", Count: 1}); err != nil {
		t.Errorf("bob does not get what is reserved for him: %v", err)
	}
	if code, _, stderr := s.cli(t, "policy", "apply", "--expect-version", "0", file); code == cli.ExitOK || !strings.Contains(stderr, "has version 1") {
		t.Errorf("apply against another version: %d, %s", code, stderr)
	}
	other := writeTempFile(t, "other.yaml", strings.Replace(samplePolicy, "zoe, seats: 1", "zoe, seats: 2", 1))
	if code, stdout, stderr := s.cli(t, "policy", "apply", "--expect-version", "1", other); code != cli.ExitOK || !strings.Contains(stdout, "(version 2)") {
		t.Errorf("the next version: %d, %s%s", code, stdout, stderr)
	}
}

// checkPolicyDenials checks that each of the three rules of samplePolicy denies a checkout.
func (s *testCluster) checkPolicyDenials(t *testing.T) {
	t.Helper()
	for user, want := range map[string]string{"mallory": "excluded", "zoe": "max_reached", "yan": "reserved_for_others"} {
		if code, _, stderr := s.cli(t, "checkout", "cad", "--user", user); code == cli.ExitOK || !strings.Contains(stderr, want) {
			t.Errorf("checkout by %s: %d, %s; want %s", user, code, stderr, want)
		}
	}
}

// showPolicy returns the first line of "policy show", which has the version, and the remaining lines.
func (s *testCluster) showPolicy(t *testing.T) (version, text string, err error) {
	t.Helper()
	code, stdout, stderr := s.cli(t, "policy", "show")
	if code != cli.ExitOK {
		return "", "", &cli.ExitError{Code: code, Err: &cli.Refused{Reason: "unreachable", Message: stderr}}
	}
	version, text, _ = strings.Cut(stdout, "\n")
	return version, text, nil
}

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
