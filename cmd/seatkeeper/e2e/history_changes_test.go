//go:build linux

package e2e

import (
	"bytes"
	"encoding/base64"
	"encoding/csv"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"golang.org/x/sync/errgroup"

	"github.com/seatkeeper/seatkeeper/cluster/backupfile"
	"github.com/seatkeeper/seatkeeper/cluster/history"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/lease/access"
	pb "github.com/seatkeeper/seatkeeper/rpc/proto/seatkeeper/v1"
)

func idOfToken(text string) string {
	id, _, _ := access.Parse(text)
	return id
}

// listChanges runs "seatkeeper changes", and returns some columns of each row, joined by spaces.
func listChanges(t *testing.T, env map[string]string, columns string, flags ...string) (rows []string) {
	t.Helper()
	out, _ := runExpecting(t, cli.ExitOK, env, append([]string{"changes", "-o", "csv", "--allow-gaps"}, flags...)...)
	lines, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(out, "\ufeff"))).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range lines[1:] {
		var cells []string
		for name := range strings.FieldsSeq(columns) {
			cells = append(cells, line[slices.IndexFunc(lines[0], func(h string) bool { return strings.EqualFold(h, name) })])
		}
		rows = append(rows, strings.TrimSpace(strings.Join(cells, " ")))
	}
	return rows
}

// waitForChanges waits because any node may respond, and a follower can lag.
func waitForChanges(t *testing.T, env map[string]string, columns string, want []string, flags ...string) {
	t.Helper()
	eventually(t, fmt.Sprint("the changes ", flags), func() error {
		if got := listChanges(t, env, columns, flags...); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

// The steps are those of "After a leaked admin token" in the manual.
func TestAdministratorFindsAndUndoesWhatALeakedTokenDid(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	admin := s.adminEnv()
	as := func(token string, args ...string) string {
		out, _ := runExpecting(t, cli.ExitOK, s.envWithToken(token), args...)
		return strings.TrimSpace(out)
	}
	s.checkout(t, "cad", "bob", "ws2")
	leaked := s.newToken(t, "--role", "admin", "--description", "Eve's laptop")
	child := as(leaked, "token", "create", "--role", "admin", "--description", "backup job")
	grandchild := as(child, "token", "create", "--role", "viewer")
	as(leaked, "kill", "--user", "bob", "--yes")
	as(leaked, "license", "trust", newKeyPair(t, "other").public)
	policy := writeTempFile(t, "policy.yaml", "groups: [{name: design, members: [kim]}]\n")
	as(leaked, "policy", "apply", policy)
	as(leaked, "policy", "apply", policy) // changes nothing
	as(leaked, "price", "set", "cad", "100")
	as(leaked, "snapshot", "save", filepath.Join(t.TempDir(), "stolen.backup"))
	as(leaked, "license", "remove", "sample-1", "--yes")
	runExpecting(t, cli.ExitUsage, s.envWithToken(leaked), "token", "revoke", "0123456789abcdef")

	waitForChanges(t, admin, "PERSON TOKEN_ID ACTION SUBJECT", []string{"Eve's laptop " + idOfToken(leaked) + " removed sample-1"},
		"--since", "7d", "--kind", "license", "--person", "EVE")
	s.mustSucceed(t, "token", "revoke", idOfToken(leaked))
	waitForChanges(t, admin, "PERSON KIND ACTION", []string{"Eve's laptop token created", "Eve's laptop lease revoked", "Eve's laptop key trusted",
		"Eve's laptop policy applied", "Eve's laptop price changed", "Eve's laptop backup downloaded", "Eve's laptop license removed"}, "--token-id", idOfToken(leaked))

	for _, pair := range [][2]string{{leaked, child}, {child, grandchild}} {
		creator, made := idOfToken(pair[0]), idOfToken(pair[1])
		waitForChanges(t, admin, "SUBJECT", []string{made}, "--token-id", creator, "--kind", "token")
		if list := s.mustSucceed(t, "token", "list"); !regexp.MustCompile(`(?m)^` + made + `.*\(` + creator + `\)$`).MatchString(list) {
			t.Errorf("the list does not say that %s created %s:\n%s", creator, made, list)
		}
		s.mustSucceed(t, "token", "revoke", made)
		runExpecting(t, cli.ExitNotAllowed, s.envWithToken(pair[1]), "token", "whoami")
	}

	all := s.mustSucceed(t, "changes", "--json")
	for _, token := range []string{s.adminToken, leaked, child, grandchild} {
		_, digest, _ := access.Parse(token)
		if strings.Contains(all, token[len(token)-16:]) || strings.Contains(all, fmt.Sprintf("%x", digest[:8])) {
			t.Errorf("the record has a secret:\n%s", all)
		}
	}
	if code, stdout, stderr := s.cli(t, "changes", "--token-id", leaked); code != cli.ExitUsage || strings.Contains(stdout+stderr, leaked) {
		t.Errorf("a whole token as the filter: exit code %d, %s%s", code, stdout, stderr)
	}
}

func TestChangesHaveTheCallersAddressAndStayWithinTheirTenant(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withConfig(func(c *config.Config) { c.TrustedProxies = []string{"127.0.0.0/8"} }))
	lab := s.newToken(t, "--role", "manager", "--tenant", "lab", "--description", "Mia")
	everywhere := s.newToken(t, "--role", "manager", "--description", "Max")
	s.newToken(t, "--role", "viewer", "--tenant", "office")

	req, _ := http.NewRequest(http.MethodPost, s.url(s.follower(t))+"/v1/tokens", strings.NewReader(`{"role": "client", "user": "ann"}`))
	req.Header = http.Header{"Content-Type": {"application/json"}, "X-Seatkeeper-Forward": {"1"}, "X-Forwarded-For": {"192.0.2.7"}}
	hc := s.httpClient(lab, nil)
	hc.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	response, err := hc.Do(req)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatal(response, err)
	}
	response.Body.Close()

	waitForChanges(t, s.adminEnv(), "ADDRESS", []string{"192.0.2.7"}, "--person", "mia")
	wantWords(t, "the details", listChanges(t, s.adminEnv(s.leader(t)), "DETAILS", "--person", "mia")[0], "has the role client, tenant lab, user ann")
	waitForChanges(t, s.envWithToken(lab), "TENANT", []string{"lab", "lab"})
	runExpecting(t, cli.ExitNotAllowed, s.envWithToken(lab), "changes", "--tenant", "office")
	if tenants := listChanges(t, s.envWithToken(everywhere), "TENANT"); slices.Contains(tenants, "") || !slices.Contains(tenants, "office") {
		t.Errorf("a manager of all tenants sees the changes of %q", tenants)
	}

	// A viewer can neither list the changes nor copy them with the usage history.
	viewer := s.envWithRole(t, "viewer")
	runExpecting(t, cli.ExitNotAllowed, viewer, "changes")
	if downloaded := s.changesInHistoryCopy(t); downloaded > 0 {
		t.Errorf("a copy of the usage history has %d changes", downloaded)
	}
}

func (s *testCluster) changesInHistoryCopy(t *testing.T) (count int) {
	var data bytes.Buffer
	if err := s.conn.Client.SaveHistory(t.Context(), &data, time.Time{}); err != nil {
		t.Fatal(err)
	}
	file, err := backupfile.Open(&data)
	if err == nil {
		err = file.Finish(func(c *history.Chunk) error { count += len(c.Changes); return nil })
	}
	if err != nil {
		t.Fatal(err)
	}
	return count
}

func TestChangesSurviveFailoverReplacementAndRestores(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFrequentSnapshots())
	mia := s.newToken(t, "--role", "admin", "--description", "Mia")
	var want []string
	change := func(row string, args ...string) {
		t.Helper()
		runExpecting(t, cli.ExitOK, s.envWithToken(mia), args...)
		want = append(want, row)
	}
	check := func() {
		t.Helper()
		for _, n := range s.Nodes {
			waitForChanges(t, s.adminEnv(n), "KIND ACTION", want, "--person", "Mia")
		}
	}
	older, newer := filepath.Join(t.TempDir(), "older.backup"), filepath.Join(t.TempDir(), "newer.backup")
	change("backup downloaded", "snapshot", "save", older)
	change("token created", "token", "create", "--role", "viewer")

	old := s.leader(t)
	id := serverID(s.readAutopilotState(t), old.Name)
	stopNode(old)
	s.replaceVoter(t, old, id, "node-4")
	check()
	if members := listChanges(t, s.adminEnv(), "ACTION SUBJECT", "--kind", "member"); !slices.Contains(members, "removed "+id) || !slices.Contains(members, "joined node-4") {
		t.Errorf("the changes of members are %q", members)
	}

	change("backup restored", "snapshot", "restore", older, "--yes")
	check()

	s.mustSucceed(t, "snapshot", "save", newer)
	s.replaceWithNewCluster(t)
	s.mustSucceed(t, "snapshot", "restore", newer, "--yes", "--force-cluster-id")
	check()
	waitForChanges(t, s.adminEnv(), "ACTION", []string{"downloaded", "restored", "restored"}, "--kind", "backup")
}

func TestFloodOfChangesSucceedsAndIsSummarized(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1))
	conn := s.dial(t, s.newToken(t, "--role", "admin", "--description", "Eve"))
	defer conn.Close()
	began := time.Now().UTC()
	var group errgroup.Group
	group.SetLimit(4)
	for range 1200 {
		group.Go(func() error {
			_, err := conn.Client.Access().TokenCreate(t.Context(), &pb.TokenCreateRequest{Role: "viewer"})
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Fatal(err)
	}
	if time.Now().UTC().Day() != began.Day() {
		t.Skip("the daily limit was reset during the test")
	}

	rows := listChanges(t, s.adminEnv(), "DETAILS", "--person", "Eve")
	if len(rows) != 1001 || !slices.Contains(rows, "summary of 200 beyond the daily limit of 1000") {
		t.Errorf("got %d rows, which end with %q", len(rows), rows[len(rows)-1])
	}
}

func TestTokenFromAFileCanBeRepeatedUntilItIsRevoked(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, plain(), withNodes(1), withFrequentSnapshots())
	first, _, _ := cli.MintToken()
	second, id, digest := cli.MintToken()
	firstFile, secondFile := writeTempFile(t, "first", first+"\n"), writeTempFile(t, "second", second)
	env := s.envWithToken(first)
	expect := func(code int, text string, args ...string) {
		t.Helper()
		stdout, stderr := runExpecting(t, code, env, args...)
		if out := stdout + stderr; !strings.Contains(out, text) || strings.Contains(out, first) || strings.Contains(out, second) {
			t.Errorf("%v prints %s", args, out)
		}
	}
	create := []string{"token", "create", "--from-file", secondFile, "--role"}
	for range 2 {
		expect(cli.ExitOK, "role admin", "acl", "bootstrap", "--from-file", firstFile)
		expect(cli.ExitOK, id, append(create, "viewer", "--expires-in", "30d")...)
	}
	waitForChanges(t, env, "SUBJECT", []string{idOfToken(first), id})
	runExpecting(t, cli.ExitOK, s.envWithToken(second), "token", "whoami")

	for _, other := range []string{"admin --expires-in 30d", "viewer", "viewer --expires-in 31d", "viewer --expires-in 30d --tenant lab", "viewer --expires-in 30d --user ann"} {
		expect(cli.ExitError1, "already exists with another", append(create, strings.Fields(other)...)...)
	}
	expect(cli.ExitNotAllowed, "already enabled", "acl", "bootstrap")
	expect(cli.ExitUsage, "does not contain", "token", "create", "--role", "viewer", "--from-file", writeTempFile(t, "short", second[:40]))

	expect(cli.ExitOK, "", "token", "revoke", id)
	stopNode(s.Nodes[0])
	startNode(t, s.Nodes[0])
	expect(cli.ExitError1, "was revoked", append(create, "viewer", "--expires-in", "30d", "--timeout", waitTimeout.String())...)
	body := fmt.Sprintf(`{"role": "admin", "token_id": %q, "token_digest": %q}`, id, base64.StdEncoding.EncodeToString(digest))
	response, err := s.httpClient(first, nil).Post(s.url(s.Nodes[0])+"/v1/tokens", "application/json", strings.NewReader(body))
	if err != nil || response.StatusCode != http.StatusConflict {
		t.Fatal(response, err)
	}
	response.Body.Close()
}

func TestDashboardListsFiltersAndExportsChanges(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1))
	defer p.leave()
	mia := s.newToken(t, "--role", "admin", "--description", "=Mia <b>")
	runExpecting(t, cli.ExitOK, s.envWithToken(mia), "token", "create", "--role", "viewer", "--description", "reports")
	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/"))
	p.signIn(s.adminToken, "admin")

	p.open("tokens")
	p.waitForCell("Access tokens", "reports", "Created by", "=Mia <b>")
	p.open("changes")
	p.waitForText("main table", "first admin token")
	p.checkAccessibility("changes")
	p.screenshot("changes")
	p.fill("token_id", idOfToken(mia))
	p.waitForCount("main tbody tr", "token created", 1)
	p.waitForText("main table", "has the role viewer: reports")
	if file := p.download(); strings.Count(file, "\n") != 2 || !strings.Contains(file, `"'=Mia <b>"`) {
		t.Errorf("the export is\n%s", file)
	}
}
