//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cluster/storage"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// Releases are named by commit, because a clone may lack the tags.
const (
	firstRelease    = "d9d2096626b90fcce831feaf1a9ffd819c680610" // log version 1
	version4Release = "0cf3ca9d417dd584b947f5d3483467eed705d94d"
	version5Release = "1526bf820668ca23c4b666708eb107a81da94235"
	version6Release = "e89d3bf1c88bd546c8eae0d0c24c2e36dc4593ac"
	version7Release = "dc7398cebdf2bbbaf6ed18a4a59e159df0cec397"
	latestRelease   = version7Release

	latestReleaseLogVersion = 7
)

// sdkReleases are the releases whose SDKs the tests link into vendors' programs.
var sdkReleases = []string{version4Release, version5Release, version6Release, latestRelease}

// releasedSource unpacks the source of a release from the history of this repository. If the
// commit is missing, as in a shallow clone, the test is skipped. CI sets
// REQUIRE_RELEASED_COMMITS, which makes the test fail instead.
func releasedSource(t *testing.T, commit string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	archive := filepath.Join(t.TempDir(), "source.tar")
	if out, err := exec.CommandContext(t.Context(), "git", "-C", "../../..", "archive", "--output", archive, commit).CombinedOutput(); err != nil {
		stop := t.Skipf
		if os.Getenv("REQUIRE_RELEASED_COMMITS") != "" {
			stop = t.Fatalf
		}
		stop("cannot read the released commit %s; fetch the full history (git fetch --unshallow): %v: %s", commit, err, out)
	}
	if out, err := exec.CommandContext(t.Context(), "tar", "-C", dir, "-xf", archive).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	return dir
}

// releasedBuild builds a release and returns the path of its binary, which is in the root of its source.
func releasedBuild(t *testing.T, commit string) string {
	t.Helper()
	dir := releasedSource(t, commit)
	binary := filepath.Join(dir, "seatkeeper-"+commit[:7])
	goBuild(t, dir, "-ldflags", "-X main.version="+commit[:7], "-o", binary, "./cmd/seatkeeper")
	return binary
}

// startRelease builds a release and starts a cluster that runs it.
func startRelease(t *testing.T, commit string, options ...clusterOption) *testCluster {
	t.Helper()
	options = append([]clusterOption{withRelease(releasedBuild(t, commit))}, options...)
	if commit == firstRelease {
		options = append(options, plainIn(dirForFirstRelease(t)))
	}
	return startCluster(t, options...)
}

// dirForFirstRelease returns a temporary directory in which the first release grants seats. That release refuses checkouts if
// less than 10% of the disk is free, however large the disk is, and no setting changes the threshold. If the disk of the
// temporary files is close to the threshold, the directory is in memory instead.
func dirForFirstRelease(t *testing.T) string {
	t.Helper()
	const minFreePercent = 15 // leaves room for the files of other tests
	parents := []string{os.TempDir(), "/dev/shm"}
	for _, parent := range parents {
		free, total, err := storage.DiskSpace(parent)
		if err != nil || free*100 <= total*minFreePercent {
			continue
		}
		dir, err := os.MkdirTemp(parent, "seatkeeper-first-release-")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := os.RemoveAll(dir); err != nil {
				t.Error(err)
			}
		})
		return dir
	}
	t.Fatalf("none of %q has more than %d%% free space, which the first release needs; free some space or set TMPDIR", parents, minFreePercent)
	return ""
}

// A cluster of the latest release is upgraded to this build while clients use it, wait for seats and have seats set aside for
// jobs.
func TestRollingUpgradeFromLatestReleaseKeepsWaitersAndSeatsHeldForJobs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	startRelease(t, latestRelease).rollingUpgradeWithWaitersFrom(t, latestReleaseLogVersion)
}

func TestRollingUpgradeFromLogVersion6KeepsWaitersAndSeatsHeldForJobs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	startRelease(t, version6Release).rollingUpgradeWithWaitersFrom(t, 6)
}

func TestRollingUpgradeFromLogVersion5KeepsWaitersAndSeatsHeldForJobs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	startRelease(t, version5Release).rollingUpgradeWithWaitersFrom(t, 5)
}

func (s *testCluster) rollingUpgradeWithWaitersFrom(t *testing.T, logVersion uint32) {
	editions := s.occupyEditions(t)
	s.rollingUpgradeFrom(t, logVersion)
	editions.checkNothingWasLost(t)
	editions.checkJobs(t)
	editions.checkWaitersAreServed(t)
	s.waitForSameState(t)
}

func TestRollingUpgradeFromLogVersion4LosesNoSeats(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	startRelease(t, version4Release).rollingUpgradeFrom(t, 4)
}

func (s *testCluster) rollingUpgradeFrom(t *testing.T, logVersion uint32) {
	s.applyLicense(t, "crowd", fmt.Sprintf("feature: crowd\nversion: 1\ncount: %d\nserial: 1\nshare: none\nprofile: %s\nexpiry: never\n", workloadSeats, formatProfile(workloadProfile)))
	s.applyLicense(t, "proved", provedFeature)
	program := s.newVerifyingProgram(t, "prover", false)
	program.checkout(t, "proved", 1)
	s.upgradeUnderLoad(t, logVersion, program)
}

// The first release mishandled reservations if a suite and a standalone feature had the same name. The corrected rule denies some
// checkouts that used to succeed, so a node that switched to it alone would diverge. All nodes must therefore switch at once,
// when the last one is upgraded. No seat may be lost or granted twice.
func TestUpgradeFromFirstReleaseChangesReservationLogicOnAllNodesAtOnce(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startRelease(t, firstRelease)
	profile := "profile: " + formatProfile(workloadProfile) + "\nexpiry: never\n"
	s.applyLicense(t, "first", "feature: other\nversion: 1\ncount: 1\nserial: 1\n"+profile)
	s.applyLicense(t, "suite", "suite: crowd\nversion: 1\ncount: 30\nserial: 2\ncomponent: paint\n"+profile)
	if code, _, stderr := s.cli(t, "license", "remove", "first"); code != cli.ExitOK {
		t.Fatal(stderr)
	}
	s.applyLicense(t, "alone", "feature: crowd\nversion: 1\ncount: 17\nserial: 3\nshare: none\n"+profile)
	policy := filepath.Join(t.TempDir(), "policy.yaml")
	if err := os.WriteFile(policy, []byte("reserve:\n  - {feature: crowd, user: somebody, seats: 5}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := s.cli(t, "policy", "apply", policy); code != cli.ExitOK {
		t.Fatal(stderr)
	}

	s.applyLicense(t, "proved", provedFeature)
	program := s.newVerifyingProgram(t, "prover", false)
	program.checkout(t, "proved", 1)

	s.upgradeUnderLoad(t, 1, program)
}

// upgradeUnderLoad upgrades the nodes one at a time from the given log version to this build, while clients check seats out and
// in. No seat may be lost or granted twice, and the given program must still be able to verify its seat afterwards.
func (s *testCluster) upgradeUnderLoad(t *testing.T, from uint32, program *verifyingProgram) {
	c, end := s.startWorkload(t, upgradeClients)
	defer end()
	c.waitForOperations(t, 100)
	_, version, _ := run(t, nil, "version")
	for _, n := range s.nodesLeaderLast(t) {
		if st := s.status(t); st.LogVersion != from {
			t.Errorf("log version %d before all are upgraded", st.LogVersion)
		}
		s.upgradeNode(t, n, programUnderTest(t), strings.Fields(version)[1], currentLogVersion)
		c.waitForOperations(t, 50)
	}
	eventually(t, "the log version to rise", func() error {
		if st, err := s.StatusNow(t.Context(), s.conn); err != nil || st.LogVersion != currentLogVersion {
			return fmt.Errorf("%d, %v", st.GetLogVersion(), err)
		}
		return nil
	})
	program.mustRenewWithProof(t)
	s.mustSucceed(t, "license", "request")
	program.mustRenewWithProof(t) // the server's proof that the seat is genuine is now signed with the cluster's key
	c.waitForOperations(t, 100)
	end()
	s.waitForSameState(t)
	c.checkSeatsInUse(t)
}
