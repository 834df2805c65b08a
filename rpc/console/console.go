package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io/fs"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/seatkeeper/seatkeeper"
	"github.com/seatkeeper/seatkeeper/docs"
	"github.com/seatkeeper/seatkeeper/rpc/console/manual"
)

//go:embed assets
var embedded embed.FS

// Path is the URL path of the dashboard. The path ends with a slash.
const Path = "/ui/"

// manualPath is the URL path of the manual. A pointer such as docs/README.md is a valid link from the dashboard.
const manualPath = Path + "docs/"

// policy is the Content-Security-Policy. The page may load only the dashboard's scripts and styles, and may connect
// only to the node that served it. A script that is injected through a user or host name therefore cannot run.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; " +
	"frame-ancestors 'none'; base-uri 'none'; form-action 'self'; require-trusted-types-for 'script'; trusted-types 'none'"

// Console serves the dashboard under Path.
type Console struct {
	files  map[string]file
	hub    *hub
	manual http.Handler
}

// file is an embedded asset with its content type and ETag.
type file struct {
	kind, tag string
	data      []byte
}

// New returns a Console that gets its data from the given handler of the node's public API. When the stopping channel
// is closed, the Console closes all event streams.
func New(api http.Handler, stopping <-chan struct{}) *Console {
	c := &Console{files: map[string]file{}, hub: newHub(api, stopping), manual: http.StripPrefix(manualPath, manual.New(docs.Files, seatkeeper.Changelog))}
	err := fs.WalkDir(embedded, "assets", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := embedded.ReadFile(name)
		sum := sha256.Sum256(data)
		c.files[path.Base(name)] = file{contentType(name), `"` + hex.EncodeToString(sum[:8]) + `"`, data}
		return err
	})
	if err != nil {
		panic(fmt.Sprintf("console: embedded files: %v", err)) // unreachable, because the files are compiled into the binary
	}
	return c
}

// contentType returns the MIME type of an asset. Known types are hard-coded, because the system's MIME table may have
// the wrong type for scripts.
func contentType(name string) string {
	switch path.Ext(name) {
	case ".html":
		return "text/html; charset=utf-8"
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	}
	return mime.TypeByExtension(path.Ext(name))
}

// ServeHTTP serves the page, its assets, its event stream and the manual. It allows only GET and HEAD, because the page
// makes all changes through the API.
func (c *Console) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	secure(w.Header())
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		http.Error(w, "only GET and HEAD are allowed", http.StatusMethodNotAllowed)
		return
	}
	if strings.HasPrefix(r.URL.Path, manualPath) {
		c.manual.ServeHTTP(w, r)
		return
	}
	name := r.URL.Path[min(len(Path), len(r.URL.Path)):]
	switch name {
	case "events":
		c.hub.serve(w, r)
		return
	case "price":
		servePrice(w, r)
		return
	case "license-request":
		serveLicenseRequest(w, r)
		return
	case "docs":
		w.Header().Set("Location", "docs/") // relative, as in Redirect
		w.WriteHeader(http.StatusFound)
		return
	case "":
		name = "index.html"
	}
	f, ok := c.files[name]
	if !ok {
		http.Error(w, "page not found; the dashboard is at "+Path, http.StatusNotFound)
		return
	}
	h := w.Header()
	h.Set("Content-Type", f.kind)
	h.Set("Cache-Control", "no-cache") // always revalidate; the response is 304 unless the binary has changed
	h.Set("ETag", f.tag)
	http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(f.data))
}

// Redirect sends a browser from / or /ui to the dashboard. The redirect uses a relative URL, so that it also works if a
// reverse proxy serves the node under a subpath. http.Redirect is not used, because it would make the URL absolute.
func Redirect(w http.ResponseWriter, r *http.Request) {
	to := url.URL{Path: Path[1:], RawQuery: r.URL.RawQuery}
	w.Header().Set("Location", to.String())
	w.WriteHeader(http.StatusFound)
}

func secure(h http.Header) {
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Frame-Options", "DENY") // for browsers that do not support frame-ancestors
}
