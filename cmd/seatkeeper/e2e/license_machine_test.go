//go:build linux

package e2e

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/lease/license"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

const machineAdvice = "copy the file to the licensed machine"

func TestServerRefusesAMachineLicense(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1))
	file := s.signMachineLicense(t)
	for _, args := range [][]string{{"license", "apply", file}, {"license", "apply", file, "--dry-run"}, {"doctor", file}} {
		if code, stdout, stderr := s.cli(t, args...); code == cli.ExitOK || !strings.Contains(stdout+stderr, machineAdvice) {
			t.Errorf("%v: exit code %d: %s%s", args, code, stdout, stderr)
		}
	}
	s.apiMustRefuseLicense(t, file)
	s.mustSucceed(t, "license", "trust", s.Vendor.VerifierKey)
	s.apiMustRefuseLicense(t, file)
}

func (s *testCluster) signMachineLicense(t *testing.T) string {
	t.Helper()
	code := license.MachineCode("some ID", s.Vendor.Name)
	return s.signForCluster(t, code, s.Vendor.SignerFile, "trial", "feature: draw\nversion: 1\ncount: uncounted\nexpiry: never\nserial: 1\n")
}

// apiMustRefuseLicense sends a machine license to the two routes that the dashboard uses to install a license.
func (s *testCluster) apiMustRefuseLicense(t *testing.T, file string) {
	t.Helper()
	body := `{"file": "` + base64.StdEncoding.EncodeToString(readAll(t, file)) + `"}`
	for _, path := range []string{"/v1/licenses/check", "/v1/licenses"} {
		refusal, err := post(t.Context(), s.httpClient(s.adminToken, nil), s.url(s.Nodes[0]), path, body, &pb.LicenseApplyResponse{})
		if err != nil || refusal == nil || !strings.Contains(refusal.Message, machineAdvice) {
			t.Errorf("%s: got %+v, %v; want a refusal with %q", path, refusal, err, machineAdvice)
		}
	}
}
