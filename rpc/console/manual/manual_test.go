package manual_test

import (
	"context"
	"html"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"

	"github.com/seatkeeper/seatkeeper"
	"github.com/seatkeeper/seatkeeper/docs"
	"github.com/seatkeeper/seatkeeper/rpc/console/manual"
)

// root is where the tests serve the manual. It is below a subpath, as behind a reverse proxy.
const root = "/proxy/ui/docs/"

func get(h http.Handler, target string) (status int, body string) {
	w := httptest.NewRecorder()
	http.StripPrefix(root, h).ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
	return w.Code, w.Body.String()
}

func filesOf(pages map[string]string) fs.FS {
	files := fstest.MapFS{}
	for name, text := range pages {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return files
}

// heldFiles cannot be read until release is closed.
type heldFiles struct {
	fs.FS
	release chan struct{}
}

func (f heldFiles) Open(name string) (fs.File, error) {
	<-f.release
	return f.FS.Open(name)
}

func TestCanceledRequestDoesNotWaitForTheManualToLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := heldFiles{filesOf(map[string]string{"README.md": "# Manual"}), make(chan struct{})}
		h := manual.New(files, "")
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		// If the request waits, synctest reports a deadlock.
		http.StripPrefix(root, h).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodGet, root, nil))
		close(files.release)
		if status, _ := get(h, root); status != http.StatusOK {
			t.Errorf("the next request got status %d", status)
		}
	})
}

func TestEveryManualPageIsInTheMenuAndNoLinkIsBroken(t *testing.T) {
	h := manual.New(docs.Files, seatkeeper.Changelog)
	bodies := map[string]string{}
	fetch := func(target string) string {
		if _, ok := bodies[target]; !ok {
			status, body := get(h, target)
			if status != http.StatusOK {
				t.Errorf("%s: status %d", target, status)
			}
			bodies[target] = body
		}
		return bodies[target]
	}
	_, menu, _ := strings.Cut(fetch(root), `<nav id="contents"`)
	pages, err := fs.Glob(docs.Files, "*/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages: %v", len(pages), err)
	}
	pages = append(pages, "CHANGELOG.md")
	for _, name := range pages {
		if n := strings.Count(menu, `href="./`+name+`"`); n != 1 {
			t.Errorf("the menu lists %s %d times; give it one line in docs/README.md", name, n)
		}
	}
	for _, name := range append(pages, "README.md") {
		base := &url.URL{Path: root + name}
		for _, m := range regexp.MustCompile(` (?:href|src)="([^"]*)"`).FindAllStringSubmatch(fetch(base.Path), -1) {
			link, err := base.Parse(html.UnescapeString(m[1]))
			switch {
			case err != nil:
				t.Errorf("%s links to %s: %v", name, m[1], err)
			case link.IsAbs() || path.Dir(link.Path) == path.Dir(path.Dir(root)) && path.Ext(link.Path) != ".md":
				// The link leads out of the manual: to another website, or to the dashboard and its style sheets.
			case !strings.HasPrefix(link.Path, root):
				t.Errorf("%s links to %s, which is outside the manual", name, m[1])
			case !strings.Contains(fetch(link.Path), ` id="`+link.Fragment+`"`) && link.Fragment != "":
				t.Errorf("%s links to %s, but there is no such heading", name, m[1])
			}
		}
	}
}

func TestManualPagesRenderWithoutScriptsOrLinksToTheSourceTree(t *testing.T) {
	h := manual.New(filesOf(map[string]string{
		"README.md": "# Manual\n\n## Guides\n\n- [Page](a/page.md): an example.\n",
		"a/page.md": "# Page\n\n## The `run` command\n\n## The `run` command\n\n<script>alert(1)</script>\n\n" +
			"See [the *notes*](../../lease/DESIGN.md#x) and [`sdk/c`](../../sdk/c).\n\n| a |\n|--:|\n| 1 |\n",
	}), "")
	_, body := get(h, root+"a/page.md")
	for _, want := range []string{
		`id="the-run-command"`, `id="the-run-command-1"`, `<td align="right">1</td>`, `href="./../a/page.md" aria-current="page"`,
		"See the <em>notes</em> (lease/DESIGN.md in the source tree) and <code>sdk/c</code> (in the source tree).",
	} {
		if !strings.Contains(body, want) {
			t.Errorf("the page lacks %s:\n%s", want, body)
		}
	}
	if strings.Contains(body, "<script") || strings.Contains(body, " style=") {
		t.Errorf("the page has a script or a style that the content security policy forbids:\n%s", body)
	}
	for _, missing := range []string{"a/none.md", "a/", "a/none.png", "docs.go"} {
		if status, _ := get(h, root+missing); status != http.StatusNotFound {
			t.Errorf("%s: status %d, want 404", missing, status)
		}
	}
}

func TestChangelogIsServedAsAPageOfTheManual(t *testing.T) {
	h := manual.New(filesOf(map[string]string{
		"README.md": "# Manual\n\n## Guides\n\n- [Changelog](../CHANGELOG.md): the steps.\n",
		"a/page.md": "# Page\n\n[Steps](../../CHANGELOG.md#steps)\n",
	}), "# Changelog\n\n## Steps\n\nRemove `old_key`. [Page](docs/a/page.md#page), [up](#changelog), [site](https://example.com/), [rules](deploy/rules.yml).\n")
	for name, links := range map[string][]string{
		"README.md": {`<a href="CHANGELOG.md">Changelog</a>: the steps`, `<li><a href="./CHANGELOG.md">`},
		"a/page.md": {`<a href="../CHANGELOG.md#steps">Steps</a>`},
		"CHANGELOG.md": {`<a href="a/page.md#page">Page</a>, <a href="#changelog">up</a>, <a href="https://example.com/">site</a>`,
			"rules (deploy/rules.yml in the source tree)"},
	} {
		_, body := get(h, root+name)
		for _, want := range links {
			if !strings.Contains(body, want) {
				t.Errorf("%s lacks %s:\n%s", name, want, body)
			}
		}
	}
	if _, _, links := search(h, "old_key"); !slices.Equal(links, []string{"CHANGELOG.md#steps"}) {
		t.Errorf("the search found %q, want the changelog", links)
	}
}

func search(h http.Handler, query string) (status int, body string, links []string) {
	status, body = get(h, root+"search?q="+url.QueryEscape(query))
	for _, m := range regexp.MustCompile(`<h2><a href="([^"]+)"`).FindAllStringSubmatch(body, -1) {
		links = append(links, m[1])
	}
	return status, body, links
}

func TestManualSearchFindsTheSectionsThatMatchBest(t *testing.T) {
	h := manual.New(filesOf(map[string]string{
		"README.md": "# Manual\n",
		"a/one.md":  "# One\n\n## Backups\n\nRestore a backup on a *new* host.\n\n## Hosts\n\n| Key |\n|---|\n| `limits.connections` |\n",
		"a/two.md":  "# Two\n\n## Restore a backup\n\n" + strings.Repeat("é ", 200) + "Restore <b> from `<file>`. " + strings.Repeat("é ", 200),
	}), "")
	for query, want := range map[string]string{
		"How do I RESTORE a backup?": "a/two.md#restore-a-backup a/one.md#backups",
		"restore new host":           "a/one.md#backups a/two.md#restore-a-backup a/one.md#hosts",
		"limits.connections":         "a/one.md#hosts",
		"restoring new hosts":        "a/one.md#backups a/two.md#restore-a-backup a/one.md#hosts",
		"connections (37 of 37)":     "a/one.md#hosts",
		"docs/a/one.md#hosts":        "a/one.md#hosts",
		"store":                      "",
		" ":                          "",
	} {
		if _, _, links := search(h, query); strings.Join(links, " ") != want {
			t.Errorf("%q found %q, want %q", query, links, want)
		}
	}
	if _, body, _ := search(h, "<file>"); !strings.Contains(body, "from <mark>&lt;file&gt;</mark>. é é") {
		t.Errorf("the excerpt does not show the match as text:\n%s", body)
	}
	if _, body, _ := search(h, "restoring"); !strings.Contains(body, "<mark>Restore</mark> a backup") {
		t.Errorf("the excerpt does not mark the whole word:\n%s", body)
	}
	if _, body, _ := search(h, `"><script>x</script>`+"\xff"); strings.Contains(body, "<script") {
		t.Errorf("the query became markup:\n%s", body)
	}
	for length, want := range map[int]int{manual.MaxQuery: http.StatusOK, manual.MaxQuery + 1: http.StatusBadRequest} {
		if status, _, _ := search(h, strings.Repeat("é", length)); status != want {
			t.Errorf("a query of %d characters: status %d, want %d", length, status, want)
		}
	}
}

func TestManualSearchFindsACompoundInEverySpelling(t *testing.T) {
	h := manual.New(filesOf(map[string]string{
		"README.md": "# Manual\n",
		"a/one.md": "# One\n\n## A\n\nKeep backups.\n\n## B\n\nBack up the CA.\n\n## C\n\nGo back. Up to ten.\n\n" +
			"## D\n\nA sign-in expires.\n\n## E\n\nYou are signed in.\n\n## F\n\nSign invoices with a signing key.\n\n" +
			"## G\n\nUse a load balancer.\n\n## H\n\nAdd `--load-balancer`, or send an email.\n",
	}), "")
	for want, queries := range map[string][]string{
		"a/one.md#a a/one.md#b": {"backup", "back-up", "back up", "Back-ups", "backing up"},
		"a/one.md#d a/one.md#e": {"signin", "sign-in", "How do I sign in?"},
		"a/one.md#g a/one.md#h": {"load balancer"},
		"a/one.md#h":            {"e-mail", "--load-balancer", "load-balancer"},
	} {
		for _, query := range queries {
			if _, _, links := search(h, query); strings.Join(links, " ") != want {
				t.Errorf("%q found %q, want %q", query, links, want)
			}
		}
	}

	if _, body, _ := search(h, "back-up"); !strings.Contains(body, "<mark>Back up</mark> the CA") || !strings.Contains(body, "<mark>backups</mark>") {
		t.Errorf("the excerpts do not mark each spelling:\n%s", body)
	}
}

func TestManualSearchFindsAFlagThatIsTypedWithoutItsDashes(t *testing.T) {
	h := manual.New(filesOf(map[string]string{
		"README.md": "# Manual\n",
		"a/one.md":  "# One\n\n## Kill a lease after a crash\n\nKill it after a minute.\n\n## Flags\n\nUse `--kill-after`.\n",
	}), "")
	if _, _, links := search(h, "kill-after"); len(links) == 0 || links[0] != "a/one.md#flags" {
		t.Errorf("found %q, want the section with the flag first", links)
	}
}

func TestManualSearchRanksAnUpgradeStepFirstOnlyForARemovedName(t *testing.T) {
	h := manual.New(filesOf(map[string]string{
		"README.md": "# Manual\n",
		"a/one.md":  "# One\n\n## Keys\n\nEnable tokens with `new_key`. Read the changelog.\n",
	}), "# Changelog\n\n## 2027-01-08\n\n### Enable tokens\n\nReplace the key `old_key` with `new_key`. Only `new_key` enables tokens. `OldCall` is gone.\n")
	const guide, step = "a/one.md#keys", "CHANGELOG.md#enable-tokens"
	for query, want := range map[string]string{
		"enable tokens":   guide,
		"new_key":         guide,
		"old_key":         step,
		"the key old_key": step,
		"OldCall":         step,
		"changelog":       "CHANGELOG.md#changelog",
	} {
		if _, _, links := search(h, query); len(links) == 0 || links[0] != want {
			t.Errorf("%q found %q, want %s first", query, links, want)
		}
	}
}

func TestManualSearchAnswersCommonQuestionsNearTheTop(t *testing.T) {
	const top = 3
	h := manual.New(docs.Files, seatkeeper.Changelog)
	for query, want := range map[string]string{
		"Why was I denied?":                "use/denied.md#why-was-i-denied",
		"how many licenses should I renew": "reports/renewal.md#how-many-seats-should-i-renew",
		"system time is wrong":             "operate/troubleshooting.md#a-clock-is-wrong",
		"back-up":                          "operate/backups.md#back-up-the-cluster",
		"hardware requirements":            "deploy/install.md#how-large-a-server-do-i-need",
		"forgot admin token":               "deploy/authentication.md#recover-from-lost-admin-tokens",
		"decommission a host":              "operate/membership.md#retire-a-host",
		"connect my workstation":           "use/workstations.md#how-do-i-connect-a-workstation",
	} {
		_, _, links := search(h, query)
		if links = links[:min(top, len(links))]; !slices.Contains(links, want) {
			t.Errorf("%q found %q first, want %s among them", query, links, want)
		}
	}
}

func TestManualSearchFindsTheWeeklyTasksFirst(t *testing.T) {
	h := manual.New(docs.Files, seatkeeper.Changelog)
	for query, want := range map[string]string{
		"free a seat":                  "administer/dashboard.md#free-a-seat",
		"who is using a license":       "administer/dashboard.md#who-is-using-a-license",
		"take a seat away from a user": "administer/dashboard.md#free-a-seat",
		"add user":                     "administer/dashboard.md#add-a-user",
		"remove user":                  "administer/dashboard.md#remove-a-user",
		"install renewed license":      "administer/dashboard.md#install-a-renewed-license",
		"reserve seats for a team":     "administer/dashboard.md#reserve-seats-for-a-team",
		"enter a price":                "administer/dashboard.md#enter-a-price",
		"what expires soon":            "administer/dashboard.md#what-expires-soon",
		"certificate warning":          "deploy/install.md#the-browsers-certificate-warning",
		"email alert":                  "start/faq.md#can-i-get-an-email-alert",
		"LDAP":                         "start/faq.md#can-i-use-ldap-or-active-directory",
		"host id":                      "start/faq.md#which-host-id-do-i-send-to-my-vendor",
	} {
		if _, _, links := search(h, query); len(links) == 0 || links[0] != want {
			t.Errorf("%q found %q, want %s first", query, links[:min(3, len(links))], want)
		}
	}
}
