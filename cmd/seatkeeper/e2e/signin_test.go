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

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/clitest"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/doctor"
)

// startProvider runs a real OpenID provider that accepts the test cluster's dashboards as redirect URLs, and returns its issuer
// URL. The provider has no groups, so the given name serves as the group and the family name as the tenant.
func startProvider(t *testing.T, s *testCluster, otherPages ...string) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "provider")
	goBuild(t, "../../../tools/provider", "-o", binary, ".")
	cmd := exec.CommandContext(t.Context(), binary, writeTempFile(t, "users.json", `{
		"1": {"ID": "1", "Username": "zoë", "Password": "pw", "FirstName": "cad-team", "LastName": "default"},
		"2": {"ID": "2", "Username": "eve", "Password": "pw", "FirstName": "guests", "LastName": "default"}}`))
	for _, n := range s.Nodes {
		cmd.Args = append(cmd.Args, s.url(n)+"/ui/")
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
func turnOnSignIn(t *testing.T, s *testCluster, issuer string) {
	t.Helper()
	for _, n := range s.Nodes {
		n.Kill()
		editNodeConfig(t, n, func(c *config.Config) {
			c.ACL.Required = true
			c.OIDC.Issuer, c.OIDC.ClientID, c.OIDC.ClientSecret = issuer, "seatkeeper", "secret"
			c.OIDC.RolesClaim, c.OIDC.TenantClaim, c.OIDC.Operators = "given_name", "family_name", []string{"cad-team"}
		})
		startNode(t, n)
	}
	s.waitForVoters(t)
}

func TestDashboardSingleSignOnWorksOnEveryNode(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withLogs(), withFeatures(sampleFeature("cad", 3, longTTLProfile)))
	defer p.leave()
	issuer := startProvider(t, s)
	s.mustCheckoutAs(t, "cad", "ann")
	turnOnSignIn(t, s, issuer)
	as := func(token string, args ...string) (int, string) {
		code, out, stderr := run(t, s.envWithToken(token), args...)
		return code, out + stderr
	}
	const signedOut = `document.getElementById('door')?.open && !localStorage.getItem('seatkeeper-token')`
	signIn := func(user string) {
		t.Helper()
		p.waitFor("the dialog", signedOut)
		p.do(chromedp.Click(chromedp.ID("provider")))
		p.waitFor("the provider's form", `document.readyState === 'complete' && document.getElementById('password')`)
		p.do(typeInto("username", user), typeInto("password", "pw"), chromedp.Click(chromedp.CSS("button")))
	}

	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/?code=planted&state=guessed"))
	p.waitForText("#door .error", "was not started in this tab")
	signIn("eve")
	p.waitForText("#door .error", "eve has no role in this cluster")
	p.screenshot("door-provider")

	var page string
	for _, n := range s.Nodes { // two of them forward to the leader
		page = s.url(n) + "/ui/#leases?search=ann"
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
	s := startCluster(t, withNodes(1), withConfig(func(c *config.Config) {
		c.OIDC.Issuer, c.OIDC.ClientID, c.OIDC.Admins = provider.URL+"/", "seatkeeper", []string{"it"}
	}))
	if code, r := clitest.RunDoctor(t, s.adminEnv()); code != 1 || !clitest.HasFinding(r, doctor.LevelFail, "sso/issuer", provider.URL, "trailing slash") {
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
