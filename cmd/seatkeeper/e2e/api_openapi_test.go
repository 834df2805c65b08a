//go:build linux

package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
)

var (
	openAPITools = flag.String("openapi-tools", "", "directory with the python and schemathesis programs that make test-openapi installs")
	openAPISeed  = flag.Int("openapi-seed", 1, "seed of the requests that schemathesis generates")
)

// The programs in tools/openapi/test check the OpenAPI document against a follower of a cluster with TLS and authentication.
func TestOpenAPIDocumentDescribesARealCluster(t *testing.T) {
	if *openAPITools == "" {
		t.Skip("needs Python packages: make test-openapi runs it")
	}
	cad := sampleFeature("cad", 10, lease.DefaultProfile)
	cad.Borrow = "168h"
	s := startCluster(t, withManualTLS(), withFeatures(cad, unsharedFeature("mesh", 1, lease.DefaultProfile)),
		withConfig(func(c *config.Config) { c.TLS.ClientCerts = config.ClientCertsNone }))

	tests, err := filepath.Abs("../../../tools/openapi/test")
	if err != nil {
		t.Fatal(err)
	}
	follower := func() string { // look up a follower on every call, because the test causes leader changes
		s.waitForVoters(t)
		return s.url(s.follower(t))
	}
	runTool := func(node, token, program string, args ...string) {
		cmd := exec.CommandContext(t.Context(), filepath.Join(*openAPITools, program), args...)
		cmd.Dir = t.TempDir() // schemathesis would otherwise replay the examples of earlier runs
		cmd.Env = append(dev.WithoutSettings(os.Environ()), "NO_PROXY=*", "no_proxy=*", "PYTHONDONTWRITEBYTECODE=1",
			"PYTHONPATH="+tests+":"+filepath.Join(tests, "../../../bin/openapi"),
			"SEATKEEPER_ADDR="+node, "SEATKEEPER_CACERT="+s.caFile(), "SEATKEEPER_TOKEN="+token)
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		if err != nil {
			t.Fatalf("%s %s: %v", program, args, err)
		}
	}
	runTool(follower(), s.clientToken, "python", "-m", "generated_client")
	runTool(follower(), s.adminToken, "python", "-m", "valid_requests", s.Vendor.LicenseFile)
	node := follower()
	runTool(node, s.adminToken, "schemathesis", "--config-file", filepath.Join(tests, "schemathesis.toml"),
		"run", node+"/v1/openapi.json", "--seed", fmt.Sprint(*openAPISeed))
	// Check that the admin token still works. If a randomly generated request revoked it, the later requests tested nothing.
	s.waitForVoters(t)
}
