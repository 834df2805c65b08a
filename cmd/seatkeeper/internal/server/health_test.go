package server_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
)

func TestHealthCommandFallsBackToClientSettingsIfThereIsNoNodeConfig(t *testing.T) {
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/livez" {
			http.Error(w, "no leader is known", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	}))
	defer node.Close()
	address := node.Listener.Addr().String()
	ca := clitest.WriteFile(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw})))
	adminFile := clitest.WriteFile(t, "admin.yaml", fmt.Sprintf("client: {addr: %q, cacert: %q}\n", node.URL, ca))
	nodeFile := clitest.WriteFile(t, "node.yaml", fmt.Sprintf("name: n1\ninsecure: true\ndata_dir: %s\napi: {bind: %q}\n", t.TempDir(), address))
	for _, c := range []struct {
		name string
		env  map[string]string
		args string
		code int
		want string
	}{
		{"client config", map[string]string{"SEATKEEPER_CONFIG": adminFile}, "--live", cli.ExitOK, "ok\n"},
		{"variables", map[string]string{"SEATKEEPER_ADDR": node.URL, "SEATKEEPER_CACERT": ca}, "--live", cli.ExitOK, "ok\n"},
		{"not ready", nil, "--addr " + node.URL + " --cacert " + ca, cli.ExitError1, "no leader is known"},
		{"plain text on a TLS port", nil, "--addr http://" + address, cli.ExitUnreachable, "HTTPS"},
		{"a node's config comes first", nil, "--config " + nodeFile + " --addr " + node.URL, cli.ExitUnreachable, "--addr has no effect"},
		{"no settings", nil, "", cli.ExitUsage, "seatkeeper status"},
	} {
		code, stdout, stderr := clitest.Run(t, c.env, strings.Fields("health "+c.args)...)
		if code != c.code || !strings.Contains(stdout+stderr, c.want) {
			t.Errorf("%s: exit code %d, output %q; want %d and %q", c.name, code, stdout+stderr, c.code, c.want)
		}
	}
}
