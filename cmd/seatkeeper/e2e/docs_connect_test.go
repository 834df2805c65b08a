//go:build linux

package e2e

import (
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/internal/proxytest"
)

func TestInitPrintsTheAddressOfTheDashboard(t *testing.T) {
	t.Parallel()
	h := newHosts(t, 1)[0]
	wantWords(t, "init", h.mustRun(h.setupArgs("init")...), "https://"+h.apiAddress()+"/ui/")
}

// The cluster comes from "seatkeeper init", so the examples work only if they supply its CA and an access token.
func TestLoadBalancerAndProxyExamplesConnectAWorkstation(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 3, longTTLProfile)))
	example := indentedBlocks(string(readAll(t, "../../../docs/deploy/load-balancers.md")))[0]
	command, ok := strings.CutPrefix(example, "seatkeeper ")
	if !ok {
		t.Fatalf("the first example is not a command: %s", example)
	}
	address := s.Nodes[0].API
	command = strings.Replace(command, "licenses.example.com:7800", address, 1)
	connectionString := strings.TrimSpace(s.mustSucceed(t, strings.Fields(command)...))

	proxy := proxytest.Start(t, map[string]string{address: address})
	block := shellBlocks(string(readAll(t, "../../../docs/use/proxies.md")))[0]
	block = strings.NewReplacer("skc_AbCd", connectionString, "http://ann:secret@proxy.example.com:3128", proxy.Authorized()).Replace(block)
	out := newDocRunner(t, t.TempDir()).run("export HOME=$PWD XDG_CONFIG_HOME=$PWD" + block)
	wantWords(t, "status", out, "cad")
	if proxy.Requests.Load() == 0 {
		t.Error("the commands did not use the proxy")
	}
}
