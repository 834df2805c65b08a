package root_test

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// electingCluster is a mock cluster that loses its leader during the first write. Like a real cluster, it refuses a write that it
// has already applied, except for a license.
type electingCluster struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedPoliciesServer
	pb.UnimplementedAccessServer
	pb.UnimplementedSeatsServer
	commitsFirstWrite bool

	mu      sync.Mutex
	writes  int
	applied bool
}

// start serves the mock cluster on a loopback port, and returns the environment variables that point CLI commands to it.
func (c *electingCluster) start(t *testing.T) map[string]string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	pb.RegisterClusterServer(s, c)
	pb.RegisterPoliciesServer(s, c)
	pb.RegisterAccessServer(s, c)
	pb.RegisterSeatsServer(s, c)
	go func() { _ = s.Serve(l) }()
	t.Cleanup(s.Stop)
	return map[string]string{"SEATKEEPER_ADDR": l.Addr().String(), "SEATKEEPER_SESSION_SECRET": "secret"}
}

func (c *electingCluster) isApplied() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.applied
}

func (c *electingCluster) write() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.applied {
		return clitest.ProblemError(codes.InvalidArgument, "invalid", "nothing changed")
	}
	if c.writes++; c.writes > 1 || c.commitsFirstWrite {
		c.applied = true
	}
	if c.writes == 1 {
		return clitest.ProblemError(codes.Unknown, "unknown_outcome", "leadership lost")
	}
	return nil
}

func (c *electingCluster) LicenseApply(_ context.Context, _ *pb.LicenseApplyRequest) (*pb.LicenseApplyResponse, error) {
	if c.isApplied() {
		return &pb.LicenseApplyResponse{License: &pb.License{}, Preview: &pb.ChangePreview{Unchanged: true}}, nil
	}
	return &pb.LicenseApplyResponse{License: &pb.License{}}, c.write()
}

func (c *electingCluster) PolicyApply(context.Context, *pb.PolicyApplyRequest) (*pb.PolicyApplyResponse, error) {
	return &pb.PolicyApplyResponse{}, c.write()
}

func (c *electingCluster) TokenRevoke(context.Context, *pb.TokenRevokeRequest) (*pb.TokenRevokeResponse, error) {
	return &pb.TokenRevokeResponse{}, c.write()
}

func (c *electingCluster) Kill(_ context.Context, r *pb.KillRequest) (*pb.KillResponse, error) {
	if c.isApplied() {
		return &pb.KillResponse{}, nil
	}
	response := &pb.KillResponse{Killed: []*pb.LeaseEntry{clitest.LeaseEntry(7, "cad", "ann", "ws1", 1)}}
	if r.DryRun {
		return response, nil
	}
	return response, c.write()
}

var errSessionClosed = clitest.ProblemError(codes.NotFound, "session_unknown", "the session is closed")

func (c *electingCluster) Renew(context.Context, *pb.RenewRequest) (*pb.RenewResponse, error) {
	if c.isApplied() {
		return nil, errSessionClosed
	}
	return &pb.RenewResponse{Leases: []*pb.Lease{{Id: 7, Feature: "cad", Count: 1}}}, nil
}

func (c *electingCluster) Checkin(context.Context, *pb.CheckinRequest) (*pb.CheckinResponse, error) {
	if c.isApplied() {
		return nil, errSessionClosed
	}
	return &pb.CheckinResponse{}, c.write()
}

func TestRetriedCheckinSucceedsIfItsFirstAttemptAlreadyClosedTheSession(t *testing.T) {
	t.Parallel()
	env := (&electingCluster{commitsFirstWrite: true}).start(t)
	args := []string{"checkin", "--session", "0123456789abcdef0123456789abcdef"}
	code, stdout, stderr := clitest.Run(t, env, args...)
	if code != cli.ExitOK || !strings.Contains(stdout, "cad") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
	code, _, stderr = clitest.Run(t, env, args...)
	if code != cli.ExitError1 || !strings.Contains(stderr, "session_unknown") {
		t.Errorf("a check-in of a session that was already closed: exit code %d: %s", code, stderr)
	}
}

func TestCommandsReportSuccessOrUnknownOutcomeIfTheLeaderIsLostMidWrite(t *testing.T) {
	t.Parallel()
	signer, _, err := license.GenerateKey("acme")
	if err != nil {
		t.Fatal(err)
	}
	signed, err := license.Sign(dev.SampleLicense("first", "acme", []dev.SampleFeature{{Name: "cad", Version: "1.0", Count: 2, Profile: "default"}}, time.Now()), signer)
	if err != nil {
		t.Fatal(err)
	}
	applyLicense := []string{"license", "apply", clitest.WriteFile(t, "acme.lic", string(signed))}
	applyPolicy := []string{"policy", "apply", clitest.WriteFile(t, "policy.yaml", "max: [{feature: cad, user: ann, seats: 1}]\n"), "--expect-version", "0"}
	for _, c := range []struct {
		name      string
		args      []string
		committed bool
		code      int
		stderr    string
	}{
		{"license not committed", applyLicense, false, cli.ExitOK, ""},
		{"license committed", applyLicense, true, cli.ExitOK, ""},
		{"policy not committed", applyPolicy, false, cli.ExitOK, ""},
		{"policy committed", applyPolicy, true, cli.ExitUnreachable, "unknown_outcome"},
		{"revocation committed", []string{"token", "revoke", "0123abcd"}, true, cli.ExitUnreachable, "unknown_outcome"},
		{"kill by ID not committed", []string{"kill", "--lease", "7"}, false, cli.ExitOK, ""},
		{"kill by ID committed", []string{"kill", "--lease", "7"}, true, cli.ExitOK, "1 lease had already ended"},
		{"kill by user committed", []string{"kill", "--user", "ann"}, true, cli.ExitUnreachable, "leases that were granted in the meantime"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			cluster := &electingCluster{commitsFirstWrite: c.committed}
			code, _, stderr := clitest.Run(t, cluster.start(t), c.args...)
			if code != c.code || !strings.Contains(stderr, c.stderr) || strings.Contains(stderr, "nothing changed") {
				t.Errorf("exit code %d, want %d with %q: %s", code, c.code, c.stderr, stderr)
			}
			if !cluster.isApplied() {
				t.Error("the change was not applied")
			}
		})
	}
}
