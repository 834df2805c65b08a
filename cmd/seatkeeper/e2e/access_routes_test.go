//go:build linux

package e2e

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/internal/routetest"
)

// checkRoutes tries every route of each node against the manual's table of roles. The tests of the other ways to install call it
// too, before and after the first access token exists.
func checkRoutes(t *testing.T, caFile, adminToken string, urls ...string) {
	t.Helper()
	for _, url := range urls {
		cluster := routetest.Cluster{URL: url, CAFile: caFile, AdminToken: strings.TrimSpace(adminToken), Reference: "../../../docs/reference/api-reference.md"}
		if err := cluster.Check(); err != nil {
			t.Errorf("%s:\n%v", url, err)
		}
	}
}

func TestClusterFromInitAdmitsEachCallerOnlyToTheRoutesOfItsRole(t *testing.T) {
	t.Parallel()
	s := startCluster(t)
	for _, n := range s.Nodes {
		checkRoutes(t, s.caFile(), s.adminToken, s.url(n))
	}
}

func TestFirstAccessTokenNeedsANodesCertificateOrHost(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{"certificate": nil, "reset": {"--reset"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startCluster(t, withManualTLS(), withoutWaiting(), withNodes(1),
				withConfig(func(c *config.Config) { c.TLS.ClientCerts, c.ACL.Required = config.ClientCertsOptional, false }))
			asUser := s.envWithToken("")
			eventually(t, "a leader", func() error {
				if _, _, stderr := run(t, asUser, "snapshot", "save", filepath.Join(t.TempDir(), "backup")); !strings.Contains(stderr, "acl bootstrap") {
					return errNotYet
				}
				return nil
			})
			_, stderr := runExpecting(t, cli.ExitNotAllowed, asUser, "acl", "bootstrap")
			wantWords(t, "the refusal of a user's certificate", stderr, "a node's certificate", "--client-cert")

			token, _ := runExpecting(t, cli.ExitOK, nil, append([]string{"acl", "bootstrap", "--config", s.Nodes[0].Config}, flags...)...)
			runExpecting(t, cli.ExitOK, s.envWithToken(strings.TrimSpace(token)), "token", "list")
		})
	}
}

func TestNewAccessTokenIsScopedToTheSelectedTenant(t *testing.T) {
	t.Parallel()
	s := startCluster(t, withNodes(1))
	for _, c := range []struct{ selected, command, want string }{
		{"", "token create --role client", "default"},
		{"", "connection-string --new-token", "default"},
		{"", "token create --role viewer", ""},
		{"lab", "token create --role client", "lab"},
		{"lab", "connection-string --new-token", "lab"},
		{"lab", "token create --role viewer", "lab"},
		{"lab", "token create --role client --all-tenants", ""},
		{"lab", "connection-string --new-token --all-tenants", ""},
		{"lab", "token create --role metrics", ""},
	} {
		env := s.adminEnv()
		env["SEATKEEPER_TENANT"] = c.selected
		out, _ := runExpecting(t, cli.ExitOK, env, strings.Fields(c.command+" -o json")...)
		var made struct{ Tenant string }
		if err := json.Unmarshal([]byte(out), &made); err != nil || made.Tenant != c.want {
			t.Errorf("%s with the tenant %q: the token is for %q, want %q (%v)", c.command, c.selected, made.Tenant, c.want, err)
		}
	}

	manager := s.envWithToken(s.newToken(t, "--role", "manager", "--tenant", "lab"))
	_, stderr := runExpecting(t, cli.ExitOK, manager, "token", "create", "--role", "client")
	wantWords(t, "a token from a tenant's manager", stderr, "for tenant lab")
}
