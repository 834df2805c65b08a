// Package manual renders the Markdown pages of the manual as HTML, with navigation and search.
//
// A page has the same path as its file, so relative links work both here and in the repository. Only the changelog is
// moved, from the top of the repository into the manual. The pages need no script, and all their links are relative, so
// that a reverse proxy may serve them under any path.
package manual

import (
	"bytes"
	"context"
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
)

const (
	indexPage     = "README.md"
	changelogPage = "CHANGELOG.md"
	searchPage    = "search"
	// maxRendering limits the searches and error pages that are rendered at once, because each needs much more memory than its result.
	maxRendering = 32
)

//go:embed page.html
var layoutText string

// Handler serves the manual. The path of a request must be relative to the manual's root.
type Handler struct {
	files     fs.FS
	changelog string

	load   sync.Once
	loaded chan struct{} // closed when site and err have been set
	site   *site
	err    error

	rendering atomic.Int64
}

// New returns a Handler for the given files and the text of the changelog. It reads them when the first page is requested.
func New(files fs.FS, changelog string) *Handler {
	return &Handler{files: files, changelog: changelog, loaded: make(chan struct{})}
}

// awaitSite returns the rendered manual. A canceled request stops waiting, so that such requests cannot pile up.
func (h *Handler) awaitSite(ctx context.Context) (*site, error) {
	h.load.Do(func() {
		go func() {
			defer close(h.loaded)
			h.site, h.err = loadSite(h.files, h.changelog)
		}()
	})
	select {
	case <-h.loaded:
		return h.site, h.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// site is the rendered manual.
type site struct {
	pages  map[string]*page
	words  vocabulary
	menu   []menuGroup
	layout *template.Template
	// html has the complete pages by name. All readers share them.
	html map[string][]byte
}

// menuGroup is a section of the index, with the pages that it lists.
type menuGroup struct {
	Title string
	Pages []*page
}

func loadSite(files fs.FS, changelog string) (*site, error) {
	layout, err := template.New("page").Parse(layoutText)
	if err != nil {
		return nil, err
	}
	s := &site{pages: map[string]*page{}, layout: layout, html: map[string][]byte{}}
	err = fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".md" {
			return err
		}
		source, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		s.pages[name], err = renderPage(name, source)
		return err
	})
	if err != nil {
		return nil, err
	}
	if s.pages[changelogPage], err = renderPage(changelogPage, []byte(changelog)); err != nil {
		return nil, err
	}
	s.words = newVocabulary(s.pages)
	for _, p := range s.pages {
		for i := range p.Sections {
			p.Sections[i].titleTerms = s.words.termsOf(p.Sections[i].Title)
		}
	}

	index, ok := s.pages[indexPage]
	if !ok {
		return nil, fmt.Errorf("%s is missing", indexPage)
	}
	for _, section := range index.Sections {
		s.addToMenu(section)
	}
	for name, p := range s.pages {
		if s.html[name], err = s.render(name, view{Title: p.Title, Page: p}); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// render puts a view into the layout, for the given path.
func (s *site) render(name string, v view) ([]byte, error) {
	v.Root = "./" + strings.Repeat("../", strings.Count(name, "/"))
	v.Menu = s.menu
	var body bytes.Buffer
	err := s.layout.Execute(&body, v)
	return body.Bytes(), err
}

// addToMenu adds a section of the index to the menu, if its list items begin with links to pages.
func (s *site) addToMenu(section section) {
	group := menuGroup{Title: section.Title}
	for _, target := range section.listed {
		if p, ok := s.pages[target]; ok {
			group.Pages = append(group.Pages, p)
		}
	}
	if len(group.Pages) > 0 {
		s.menu = append(s.menu, group)
	}
}

// view is the input of the layout.
type view struct {
	// Root is the relative URL of the manual's root.
	Root    string
	Title   string
	Menu    []menuGroup
	Page    *page
	Query   string
	Results []result
	Message string
}

// renderOnDemand returns the results of a search, or an error page.
func (h *Handler) renderOnDemand(s *site, name, query string) (status int, body []byte, err error) {
	defer h.rendering.Add(-1)
	if h.rendering.Add(1) > maxRendering {
		return http.StatusServiceUnavailable, []byte("This node is running too many searches. Try again."), nil
	}
	v := view{Title: "Page not found", Message: "The manual has no such page. Search for its subject, or choose a page from the contents."}
	status = http.StatusNotFound
	if name == searchPage {
		v = view{}
		status = s.answer(&v, query)
	}
	body, err = s.render(name, v)
	return status, body, err
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := r.URL.Path
	if ext := path.Ext(name); ext == ".png" || ext == ".svg" {
		http.ServeFileFS(w, r, h.files, name)
		return
	}
	s, err := h.awaitSite(r.Context())
	if err != nil {
		http.Error(w, "cannot render the manual: "+err.Error(), http.StatusInternalServerError)
		return
	}
	if name == "" {
		name = indexPage
	}
	body, found := s.html[name]
	status := http.StatusOK
	if !found {
		status, body, err = h.renderOnDemand(s, name, r.URL.Query().Get("q"))
	}
	if err != nil {
		http.Error(w, "cannot render the page: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-cache")
	w.WriteHeader(status)
	if found {
		// A write counts as the reader's own memory, so a shared page is written in pieces.
		_, _ = io.CopyN(w, bytes.NewReader(body), int64(len(body)))
		return
	}
	_, _ = w.Write(body) // an error means that the browser has disconnected
}
