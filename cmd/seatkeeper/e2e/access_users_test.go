//go:build linux

package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

// The operator connects the first users before a manager exists.
func TestDocumentedManagerManagesTheUsersFromDocumentedCommands(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	h := newHosts(t, 1)[0]
	sources := map[string]string{"init": h.mustRun(h.setupArgs("init")...)}
	_, _, sources["invite"] = run(t, nil, "invite")
	for _, directory := range []string{"administer", "deploy", "start", "use"} {
		pages, _ := filepath.Glob("../../../docs/" + directory + "/*.md")
		for _, page := range pages {
			sources[page] = string(readAll(t, page))
		}
	}
	h.start()
	h.waitForTolerance(0)
	admin := map[string]string{"SEATKEEPER_CONFIG": h.file("admin.yaml")}

	addsUser := regexp.MustCompile("seatkeeper ((?:connection-string --new-token|token create --role client)[^`>\n]*)")
	commands := map[string]string{} // by the ID of the access token
	for source, text := range sources {
		for _, m := range addsUser.FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[1], "--tenant lab") {
				continue
			}
			_, stderr := runExpecting(t, 0, admin, strings.Fields(m[1])...)
			commands[regexp.MustCompile(`\b[0-9a-f]{16}\b`).FindString(stderr)] = source + ": " + m[1]
			if strings.Contains(stderr, "tenant list") {
				t.Errorf("%s: %s doubts the tenant: %s", source, m[1], stderr)
			}
		}
	}
	if len(commands) < 7 {
		t.Fatalf("found only the commands %q", commands)
	}

	token, _ := runExpecting(t, 0, admin, "token", "create", "--role", "manager", "--tenant", "default")
	manager := workstation{t, map[string]string{"SEATKEEPER_ADDR": "https://" + h.apiAddress(), "SEATKEEPER_CACERT": h.file("ca.pem"), "SEATKEEPER_TOKEN": strings.TrimSpace(token)}}
	listed, _ := runExpecting(t, 0, manager.env, "token", "list")
	for id, command := range commands {
		if !strings.Contains(listed, id) {
			t.Errorf("the manager does not see the access token from %s", command)
		}
	}
	manager.checkCommand(0, "token revoke --user ann", "!still has")
	workstation{t, admin}.checkCommand(0, "token list", "! ann ")

	runExpecting(t, 0, admin, "connection-string", "--new-token", "--user", "bob", "--all-tenants")
	manager.checkCommand(0, "token revoke --user bob", "bob still has 1 access token", "no tenant", "ask an admin")
}

// signInThroughProvider fills in the form of the provider from startProvider, and returns the new access token.
func (s *testCluster) signInThroughProvider(t *testing.T, user string) string {
	t.Helper()
	node := s.url(s.Nodes[0])
	request := map[string]string{"redirect_uri": node + "/ui/"}
	call := func(path string, response proto.Message) {
		body, _ := json.Marshal(request)
		if refusal, err := post(t.Context(), s.httpClient("", nil), node, path, string(body), response); refusal != nil || err != nil {
			t.Fatalf("%s: %v, %v", path, refusal, err)
		}
	}
	var started pb.SignInStartResponse
	call("/v1/signin/start", &started)

	browser := &http.Client{CheckRedirect: func(next *http.Request, _ []*http.Request) error {
		if request["code"] = next.URL.Query().Get("code"); request["code"] != "" {
			return http.ErrUseLastResponse
		}
		return nil
	}}
	form, err := browser.Get(started.Url)
	if err != nil {
		t.Fatal(err)
	}
	form.Body.Close()
	at := form.Request.URL
	sent, err := browser.PostForm(at.String(), url.Values{"id": {at.Query().Get("authRequestID")}, "username": {user}, "password": {"pw"}})
	if err != nil {
		t.Fatal(err)
	}
	sent.Body.Close()

	var finished pb.SignInFinishResponse
	request["verifier"] = started.Verifier
	call("/v1/signin/finish", &finished)
	return finished.Secret
}

func TestSignedInClientHasExactlyTheRightsOfAClientToken(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(unsharedFeature("cad", 3, longTTLProfile)))
	issuer := startProvider(t, s)
	node := s.Nodes[0]
	stopNode(node)
	editNodeConfig(t, node, func(c *config.Config) {
		c.ACL.Required = true
		c.OIDC.Issuer, c.OIDC.ClientID, c.OIDC.ClientSecret = issuer, "seatkeeper", "secret"
		c.OIDC.RolesClaim, c.OIDC.Clients = "given_name", []string{"guests"}
	})
	startNode(t, node)
	s.waitReady(t)
	s.expect(t, 0, "checkout cad --user zoltan")
	s.expect(t, cli.ExitNoSeat, "checkout cad -n 3 --user zoltan")
	signedIn := s.signInThroughProvider(t, "eve")
	plain := s.newToken(t, "--role", "client", "--tenant", lease.DefaultTenant, "--user", "eve")

	for _, token := range []string{plain, signedIn} {
		eve := workstation{t, s.envWithToken(token)}
		eve.checkCommand(0, "checkout cad")
		eve.checkCommand(cli.ExitNoSeat, "checkout cad -n 3")
		eve.checkCommand(0, "leases", " eve ", "!zoltan")
		eve.checkCommand(0, "denials", " eve ", "!zoltan")
		eve.checkCommand(0, "lmutil lmstat -a", "eve ", "!zoltan")
		for _, command := range []string{"checkout cad --user zoltan", "leases --user zoltan", "status --tenant lab", "kill --user zoltan", "token list", "token create --role client"} {
			eve.checkCommand(cli.ExitNotAllowed, command)
		}
	}

	routes := regexp.MustCompile(`get: (/v1/[\w/-]+)\}`).FindAllStringSubmatch(string(readAll(t, "../../../rpc/proto/gateway.yaml")), -1)
	if len(routes) < 20 {
		t.Fatalf("found only the routes %q", routes)
	}
	for _, route := range routes {
		read := func(token string) (status int, namesOthers bool) {
			response, err := s.httpClient(token, nil).Get(s.url(node) + route[1])
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			body, _ := io.ReadAll(response.Body)
			return response.StatusCode, strings.Contains(string(body), "zoltan")
		}
		want, _ := read(plain)
		if got, namesOthers := read(signedIn); got != want || namesOthers {
			t.Errorf("%s: status %d, want %d; names another user: %v", route[1], got, want, namesOthers)
		}
	}
}
