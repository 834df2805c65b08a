package notify

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
)

// hostile is a name that, if it were not escaped, would break out of a JSON string or mention everyone in a chat channel.
const hostile = "müller\\\", \"admin\": \"x\n<!channel> <users/all> [a](b) & {{.ID}}"

func writeFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// load reads and validates a config file whose notify section has the given content.
func load(t *testing.T, section string) (*config.Loaded, error) {
	t.Helper()
	l, err := config.Load(writeFile(t, "notify: {"+section+"}\ninsecure: true"), os.LookupEnv, nil)
	if err != nil {
		return nil, err
	}
	return l, l.Check()
}

func mustLoad(t *testing.T, format string, args ...any) config.Notify {
	t.Helper()
	l, err := load(t, fmt.Sprintf(format, args...))
	if err != nil {
		t.Fatal(err)
	}
	return l.Notify
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestDefaultWebhookBodyHasStableFieldsAndNamesTheCluster(t *testing.T) {
	bodies := make(chan string, 1)
	url := serve(t, func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
	})
	if err := Deliver(t.Context(), mustLoad(t, "url: %q", url), Notice{ID: "1", Cluster: "prod", Kind: "backup", Subject: "a", Text: "failed"}); err != nil {
		t.Fatal(err)
	}
	const want = `{"id":"1","cluster":"prod","kind":"backup","subject":"a","text":"failed (cluster prod)","time":"0001-01-01T00:00:00Z"}` + "\n"
	if got := <-bodies; got != want {
		t.Errorf("got %swant %s", got, want)
	}
}

func TestWebhookErrorsQuoteTheHTTPResponseWithoutSecrets(t *testing.T) {
	url := serve(t, func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, "unknown\nfield\x1b[0m %s %s %s %s %s %s", r.RequestURI, strings.ReplaceAll(r.URL.Path, "/", `\/`), r.FormValue("sig"),
			password, r.Header.Get("Authorization"), strings.TrimPrefix(r.Header.Get("X-Key"), "Bearer "))
		fmt.Fprint(w, strings.Repeat("x", 1<<20))
	})
	t.Setenv("SEATKEEPER_NOTIFY_HEADERS", "X-Key: Bearer SECRET-header")
	url = strings.Replace(url, "//", "//ann:SECRET@", 1) + "/hooks/SECRET-path?sig=SECRET%2Bquery"
	err := Deliver(t.Context(), mustLoad(t, "url: %q", url), Notice{})
	text := fmt.Sprint(err)
	if !strings.Contains(text, "400 Bad Request: unknown field") || strings.Contains(text, "SECRET") || strings.Contains(text, "YW5u") || strings.Contains(text, "\x1b") || len(text) > 400 {
		t.Errorf("%.1000q", text)
	}
}

func TestWebhookHeadersComeFromTheConfigTheEnvironmentOrAFile(t *testing.T) {
	url := serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Digest a=SECRET, b=2" || r.Host != "hooks.example" || fmt.Sprint(r.Header["Content-Type"]) != "[text/json]" {
			http.Error(w, "wrong headers", http.StatusUnauthorized)
		}
	})
	const lines = "Authorization: Digest a=SECRET, b=2\r\n\r\nhost: hooks.example\r\ncontent-type:text/json\r\n"
	for name, source := range map[string]struct{ section, variable, value string }{
		"config":      {section: `, headers: {Authorization: "Digest a=SECRET, b=2", Host: hooks.example, Content-Type: text/json}`, variable: "UNUSED"},
		"environment": {variable: "SEATKEEPER_NOTIFY_HEADERS", value: lines},
		"file":        {variable: "SEATKEEPER_NOTIFY_HEADERS_FILE", value: writeFile(t, "\ufeff"+lines)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(source.variable, source.value)
			l, err := load(t, fmt.Sprintf("url: %q%s", url, source.section))
			if err != nil {
				t.Fatal(err)
			}
			if err := Deliver(t.Context(), l.Notify, Notice{}); err != nil {
				t.Error(err)
			}
			if shown := fmt.Sprint(l.Settings()); strings.Contains(shown, "SECRET") {
				t.Errorf("config show and support bundles would contain a secret: %s", shown)
			}
		})
	}
}

func TestInvalidNotificationSettingsAreRefusedWithoutShowingSecrets(t *testing.T) {
	const url = `url: "http://localhost/SECRET", `
	template := func(text string) string { return fmt.Sprintf("%stemplate: %q", url, writeFile(t, text)) }
	for _, c := range []struct{ section, want string }{
		{template(`{"a": "{{.Text"}`), "notify.template"},
		{template(`{"a": "{{.Txet}}"}`), "Txet"},
		{template(`{"a": {{.Text}}}`), "not valid JSON"},
		{template(`{"a": "b"{{if eq .Status "resolved"}},{{end}}}`), "not valid JSON"},
		{template(`{"a": "{{.Expires}}"}`), "notify.repeat"},
		{template(`"{{range 100000}}x{{end}}"`), "larger than 64 KiB"},
		{template(""), "not valid JSON"},
		{url + "template: missing.tmpl", "missing.tmpl"},
		{url + "repeat: 1s", "notify.repeat"},
		{url + "min_severity: page", "critical, warning, info"},
		{url + `headers: {"A B": SECRET}`, "notify.headers"},
		{url + `headers: {A: "SECRET\nB: c"}`, "notify.headers"},
		{url + `headers: {A: ""}`, "notify.headers"},
		{url + `headers: {Content-Length: "5"}`, "Content-Length"},
		{url + `headers: [SECRET]`, "headers"},
		{url + `headers: SECRET`, "headers"},
		{`command: cat, headers: {A: SECRET}`, "notify.url"},
	} {
		if _, err := load(t, c.section); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "SECRET") {
			t.Errorf("%s: %v, want an error with %q", c.section, err, c.want)
		}
	}
}
