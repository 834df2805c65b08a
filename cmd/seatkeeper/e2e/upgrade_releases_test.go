//go:build linux

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/client"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// A cluster of the last release is upgraded to this build while clients use it, wait for seats and have seats set aside for jobs.
func TestRollingUpgradeFromTheLastReleaseLosesNoSeatsWaitersOrBookings(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startRelease(t)
	editions := s.occupyEditions(t)
	s.upgradeUnderLoad(t)
	editions.checkNothingWasLost(t)
	editions.checkJobs(t)
	editions.checkWaitersAreServed(t)
	s.waitForSameState(t)
}

// A node of the last release knows neither the call nor its log entry.
func TestRequeueIsRefusedUntilEveryNodeIsUpgraded(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startRelease(t)
	s.applyLicense(t, "long", unsharedEntry("solver", 1, "profile: lifespan 1h grace 1m"))
	s.checkout(t, "solver", "ann", "ws")
	nodes := s.nodesLeaderLast(t)
	wantRefusal := func(words ...string) {
		t.Helper()
		conn := s.dial(t, s.adminToken, nodes[0])
		defer conn.Close()
		_, err := conn.Cluster.Requeue(t.Context(), &pb.KillRequest{User: "ann"})
		if client.ReasonOf(err) != client.NotUpgraded {
			t.Fatalf("got %v", err)
		}
		wantWords(t, "the error", err.Error(), words...)
		s.waitInUse(t, "solver", 1)
	}
	wantRefusal()

	s.upgradeToThisBuild(t, nodes[0])
	eventually(t, "an upgraded leader", func() error {
		if s.leader(t) == nodes[0] {
			return nil
		}
		s.cli(t, "operator", "raft", "transfer-leader", nodes[0].Name)
		return errNotYet
	})
	wantRefusal(nodes[1].Name, nodes[2].Name)
}

// upgradeUnderLoad upgrades the nodes one at a time from the last release to this build, while clients check seats out and in.
// No seat may be lost or granted twice. At every stage, a program with the SDK of the last release starts and keeps its seat.
func (s *testCluster) upgradeUnderLoad(t *testing.T) {
	entry := func(feature string) string {
		const text = "feature: %s\nversion: 1\ncount: %d\nserial: %[1]s\nshare: none\nprofile: %[3]s\nexpiry: 2099-06-30\n"
		return fmt.Sprintf(text, feature, workloadSeats, formatProfile(workloadProfile))
	}
	s.applyLicense(t, "crowd", entry("crowd"))
	s.applyLicense(t, "released", entry("released"))
	s.applyLicense(t, "proved", provedFeature)
	s.awaitClusterKey(t)
	verifying := s.newVerifyingProgram(t, "prover", false)
	verifying.checkout(t, "proved", 1)
	released := []func(){s.holdWithReleasedSDK(t)}
	checkPrograms := func() {
		verifying.mustRenewWithProof(t)
		for _, checkSeat := range released {
			checkSeat()
		}
	}

	c, end := s.startWorkload(t, upgradeClients)
	defer end()
	c.waitForOperations(t, 100)
	for _, n := range s.nodesLeaderLast(t) {
		if st := s.status(t); st.LogVersion != lastReleaseLogVersion {
			t.Errorf("log version %d before all are upgraded", st.LogVersion)
		}
		s.upgradeToThisBuild(t, n)
		c.waitForOperations(t, 50)
		released = append(released, s.holdWithReleasedSDK(t))
		checkPrograms()
	}
	s.waitReady(t)

	c.waitForOperations(t, 100)
	end()
	checkPrograms()
	s.waitForSameState(t)
	c.checkSeatsInUse(t)
	s.waitInUse(t, "released", int32(len(released)))
}

func (s *testCluster) upgradeToThisBuild(t *testing.T, n *dev.Node) {
	t.Helper()
	_, version, _ := run(t, nil, "version")
	s.upgradeNode(t, n, programUnderTest(t), strings.Fields(version)[1], currentLogVersion)
}

// holdWithReleasedSDK starts a program with the SDK of the last release, which checks out and verifies a seat of "released". The
// returned function checks that the program still holds the same lease.
func (s *testCluster) holdWithReleasedSDK(t *testing.T) (checkSeat func()) {
	t.Helper()
	report := s.startRunningProgram(t, buildAgainstRelease(t, "runningprogram"), "released")
	held := report()
	if !strings.HasSuffix(held, " 2099") {
		t.Fatalf("the released program got no seat: %s", held)
	}
	return func() {
		t.Helper()
		if got := report(); got != held {
			t.Errorf("the released program prints %q, want %q", got, held)
		}
	}
}

// The SDK enforces end-at-expiry itself. Its programs must keep a seat that has moved to another license, and accept it for a
// second window.
func TestReleasedSDKAcceptsASeatThatHasMoved(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	program := buildAgainstRelease(t, "runningprogram")
	separate := func(version, expiry string) string { return endingEntry("feature: cad", version, "1", expiry) }
	suite := func(version, expiry string) string {
		return endingEntry("suite: studio", version, "1", expiry, "component: cad")
	}
	tokens := func(version, expiry string) string {
		return endingEntry("feature: units", version, "5", expiry) + endingEntry("feature: cad", version, "uncounted", expiry, "tokens: 5 of units")
	}
	for name, c := range map[string]struct {
		before, after func(version, expiry string) string
	}{
		"renewed separate seats":      {separate, separate},
		"a renewed suite":             {suite, suite},
		"renewed license tokens":      {tokens, tokens},
		"trade-in for a suite":        {separate, suite},
		"trade-in for license tokens": {separate, tokens},
	} {
		t.Run(name, func(t *testing.T) {
			s := startProvingNode(t, plain())
			s.applyLicenseFile(t, s.signFeatures(t, "order", c.before("1", "2098-06-30")))
			first := s.startRunningProgram(t, program, "cad")
			held, granted := strings.CutSuffix(first(), " 2098")
			if !granted {
				t.Fatalf("the first window prints %q", held)
			}

			s.applyLicenseFile(t, "--replace", s.signFeatures(t, "order", c.after("2", "2099-06-30")))
			if l := s.leases(t, "cad"); len(l) != 1 || l[0].Version != "2" {
				t.Fatalf("the lease has not moved: %v", l)
			}
			eventually(t, "the first window to verify the new license", func() error {
				switch got := first(); got {
				case held + " 2098":
					return errNotYet
				case held + " 2099":
				default:
					t.Fatalf("the first window prints %q, want lease %s", got, held)
				}
				return nil
			})
			if got := s.startRunningProgram(t, program, "cad")(); !strings.HasSuffix(got, " 2099") {
				t.Errorf("the second window prints %q", got)
			}
			if l := s.leases(t, "cad"); len(l) != 2 || l[0].Charge != l[1].Charge {
				t.Errorf("the two windows do not share a seat: %v", l)
			}
		})
	}
}
