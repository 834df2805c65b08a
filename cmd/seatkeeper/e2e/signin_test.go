//go:build linux

package e2e

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/goccy/go-yaml"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
)

// startProvider runs a real OpenID provider that accepts the test cluster's dashboards as redirect URLs, and returns its issuer
// URL. The provider has no groups, so the given name serves as the group and the family name as the tenant.
func startProvider(t *testing.T, s *story, otherPages ...string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "provider")
	goBuild(t, "../../../tools/provider", "-o", binary, ".")
	cmd := exec.CommandContext(t.Context(), binary, writeTempFile(t, "users.json", `{
		"1": {"ID": "1", "Username": "zoë", "Password": "pw", "FirstName": "cad-team", "LastName": "default"},
		"2": {"ID": "2", "Username": "eve", "Password": "pw", "FirstName": "guests", "LastName": "default"}}`))
	for _, n := range s.Nodes {
		cmd.Args = append(cmd.Args, "http://"+n.API+"/ui/")
	}
	cmd.Args = append(cmd.Args, otherPages...)
	out, err := cmd.StdoutPipe()
	if err = cmp.Or(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	issuer, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(issuer)
}

// turnOnSignIn configures single sign-on (SSO) with a provider and restarts the nodes, as an operator would.
func turnOnSignIn(t *testing.T, s *story, issuer string) {
	t.Helper()
	for _, n := range s.Nodes {
		l, err := config.Load(n.Config, func(string) (string, bool) { return "", false }, map[string]string{
			"acl.required": "true", "oidc.issuer": issuer, "oidc.client_id": "seatkeeper", "oidc.client_secret": "secret",
			"oidc.roles_claim": "given_name", "oidc.operators": "cad-team", "oidc.tenant_claim": "family_name",
		})
		if err != nil {
			t.Fatal(err)
		}
		text, err := yaml.Marshal(l.Config)
		n.Kill()
		if err = cmp.Or(err, os.WriteFile(n.Config, text, 0o600), n.Start()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDashboardSingleSignOnWorksOnEveryNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startLogged(t, sampleFeature("cad", 3, longTTLProfile))
	defer p.leave()
	issuer := startProvider(t, s)
	s.mustCheckoutAs(t, "cad", "ann")
	_, admin, _ := s.cli(t, "acl", "bootstrap")
	turnOnSignIn(t, s, issuer)
	as := func(token string, args ...string) (int, string) {
		code, out, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": s.Address(), "SEATKEEPER_TOKEN": strings.TrimSpace(token)}, args...)
		return code, out + stderr
	}
	eventually(t, "all nodes to be back", func() error {
		if code, out := as(admin, "status"); code != 0 || strings.Contains(out, "unreachable") {
			return errors.New(out)
		}
		return nil
	})
	const signedOut = `document.getElementById('door')?.open && !localStorage.getItem('seatkeeper-token')`
	signIn := func(user string) {
		t.Helper()
		p.waitFor("the dialog", signedOut)
		p.do(chromedp.Click(chromedp.ID("provider")))
		p.waitFor("the provider's form", `document.readyState === 'complete' && document.getElementById('password')`)
		p.do(typeInto("username", user), typeInto("password", "pw"), chromedp.Click(chromedp.CSS("button")))
	}

	p.do(chromedp.Navigate("http://" + s.Nodes[0].API + "/ui/?code=planted&state=guessed"))
	p.waitForText("#door .error", "was not started in this tab")
	signIn("eve")
	p.waitForText("#door .error", "eve has no role in this cluster")
	p.screenshot("door-provider")

	var page string
	for _, n := range s.Nodes { // two of them forward to the leader
		page = "http://" + n.API + "/ui/#leases?search=ann"
		p.do(chromedp.Navigate(page))
		signIn("zoë")
		p.waitForText("tbody tr", "ann")
		p.waitForText("body", "zoë")
		p.waitFor("the page that was asked for", `!location.search.includes('code') && location.hash.includes('search=ann')`)
	}
	token := eval[string](p, `localStorage.getItem('seatkeeper-token')`)
	for _, forbidden := range [][]string{{"token", "list"}, {"leases", "--tenant", "acme"}} {
		if code, out := as(token, forbidden...); code != 77 {
			t.Errorf("%v as an operator of one tenant: %d, %s", forbidden, code, out)
		}
	}
	if code, out := as(token, "policy", "apply", writeTempFile(t, "policy.yaml", "exclude:\n  - user: eve\n")); code != 0 {
		t.Fatal(out)
	}
	for _, n := range s.Nodes {
		eventually(t, "the user's name in the audit log", func() error {
			text, err := os.ReadFile(auditFile(n))
			if !regexp.MustCompile(`"by":"oidc:1\(zoë\)"(?s:.*)"apply_policy"[^{]*"by":"token:\w+\(zoë\)"`).Match(text) {
				return cmp.Or(err, errors.New("it is missing"))
			}
			return nil
		})
	}

	second := secondTab(p)
	second.do(chromedp.Navigate(page))
	second.waitForText("tbody tr", "ann")
	second.do(chromedp.Click(chromedp.ID("leave")))
	second.waitFor("the dialog", signedOut)
	p.waitFor("the first tab to show nothing", `!document.body.innerText.includes('ann-host')`)
	eventually(t, "the token to be revoked", func() error {
		if _, out := as(token, "leases"); !strings.Contains(out, "revoked") {
			return errors.New(out)
		}
		return nil
	})
}

func TestDoctorFailsIfNodeHasWrongOIDCIssuer(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintf(w, `{"issuer": "http://%s"}`, r.Host) }))
	defer provider.Close()
	d, err := dev.NewCluster(programUnderTest(t), t.TempDir(), 1, takePorts(t))
	if err != nil {
		t.Fatal(err)
	}
	s := &story{Cluster: d, t: t}
	t.Cleanup(s.shutDown)
	editNodeConfig(d.Nodes[0], t, func(c *config.Config) {
		c.ACL.Required, c.OIDC.Issuer, c.OIDC.ClientID, c.OIDC.Admins = true, provider.URL+"/", "seatkeeper", []string{"it"}
	})
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"SEATKEEPER_ADDR": d.Address()}
	eventually(t, "the first access token", func() error {
		code, out, stderr := run(t, env, "acl", "bootstrap")
		if code != 0 {
			return errors.New(stderr)
		}
		env["SEATKEEPER_TOKEN"] = strings.TrimSpace(out)
		return nil
	})
	if code, r := clitest.RunDoctor(t, env); code != 1 || !clitest.HasFinding(r, doctor.LevelFail, "sso/issuer", provider.URL, "trailing slash") {
		t.Errorf("doctor exits with %d:\n%s", code, r)
	}
}

func secondTab(first *page) *page {
	ctx, cancel := chromedp.NewContext(first.ctx)
	first.t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		first.t.Fatal(err)
	}
	return &page{t: first.t, ctx: ctx}
}
