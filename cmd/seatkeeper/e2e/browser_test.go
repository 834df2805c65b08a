//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
)

// browsers are the names of the Chromium binary, in order of preference.
var browsers = []string{"chromium", "chromium-browser", "google-chrome", "chrome"}

// page is one tab of a real browser. Any message in its console, including a Content Security Policy violation, fails the test.
type page struct {
	t   *testing.T
	ctx context.Context

	mu              sync.Mutex
	consoleMessages []string
	downAddress     string // the address of a node that is down; network errors for it are expected
}

// openBrowser opens a tab, or skips the test where there is no browser. The browser accepts the CA of any test cluster.
func openBrowser(t *testing.T) *page {
	t.Helper()
	var binary string
	for _, name := range browsers {
		if path, err := exec.LookPath(name); err == nil {
			binary = path
			break
		}
	}
	if binary == "" {
		t.Skip("no Chromium found: apt-get install chromium")
	}
	alloc, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(binary), chromedp.NoSandbox, chromedp.IgnoreCertErrors, chromedp.WindowSize(1360, 900), chromedp.Flag("lang", "en"))...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(alloc)
	t.Cleanup(cancel)
	p := &page{t: t, ctx: ctx}
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	if err := chromedp.Listen(ctx, p.recordConsoleEvent); err != nil {
		t.Fatal(err)
	}
	p.setTimeZone("UTC")
	t.Cleanup(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if len(p.consoleMessages) > 0 {
			t.Errorf("the browser's console is not empty:\n%s", strings.Join(p.consoleMessages, "\n"))
		}
	})
	return p
}

func (p *page) recordConsoleEvent(event any) {
	var text string
	switch e := event.(type) {
	case *runtime.EventConsoleAPICalled:
		text = "console." + string(e.Type)
		for _, a := range e.Args {
			text += fmt.Sprintf(" %s", a.Value)
		}
	case *runtime.EventExceptionThrown:
		text = fmt.Sprintf("exception: %+v", e.ExceptionDetails)
	case *log.EventEntryAdded:
		if p.isExpectedNetworkError(e.Entry) {
			return
		}
		text = fmt.Sprintf("%s: %s %s", e.Entry.Level, e.Entry.Text, e.Entry.URL)
	default:
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.consoleMessages = append(p.consoleMessages, text)
}

// allowNetworkErrors ignores the errors that the browser logs for failed requests to the node at an address. An empty
// address means that all nodes are up again. All other console messages still fail the test.
func (p *page) allowNetworkErrors(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.downAddress = address
}

// isExpectedNetworkError reports whether a console entry is the browser's own error for a request to the node that is down.
func (p *page) isExpectedNetworkError(e *log.Entry) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, err := url.Parse(e.URL)
	return err == nil && p.downAddress != "" && at.Host == p.downAddress && (at.Path == "/ui/events" || at.Path == "/ui/icon.svg" || strings.HasPrefix(at.Path, "/v1/")) &&
		e.Source == log.EntrySourceNetwork && strings.HasPrefix(e.Text, "Failed to load resource: net::ERR_")
}

// leave navigates away, so that the page stops sending requests before its servers stop.
func (p *page) leave() {
	_ = chromedp.Do(p.ctx, chromedp.Navigate("about:blank"))
}

// do runs browser actions, and fails the test if they fail or time out.
func (p *page) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatalf("%v; the page shows:\n%s", err, p.visibleText())
	}
}

// eval evaluates an expression in the page.
func eval[T any](p *page, expression string) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		p.t.Fatalf("%s: %v", expression, err)
	}
	return v
}

// visibleText returns the text of the page, or "" if it cannot be read.
func (p *page) visibleText() string {
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	text, _ := chromedp.Run(ctx, chromedp.Evaluate[string](`document.body.innerText`))
	return text
}

// waitFor waits until an expression is true in the page.
func (p *page) waitFor(what, expression string) {
	p.t.Helper()
	err := cli.WaitFor(p.t.Context(), what, waitTimeout, func(ctx context.Context) error {
		ok, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool](`Boolean(`+expression+`)`))
		if err == nil && !ok {
			err = fmt.Errorf("expression is false: %s", expression)
		}
		return err
	})
	if err != nil {
		p.t.Fatalf("%v; the page shows:\n%s", err, p.visibleText())
	}
}

// waitForText waits until an element that matches the selector contains the text.
func (p *page) waitForText(selector, text string) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("%q in %s", text, selector),
		fmt.Sprintf(`[...document.querySelectorAll(%q)].some((e) => e.innerText.includes(%q))`, selector, text))
}

// setDisplay sets the viewport size and the color scheme.
func (p *page) setDisplay(width, height int64, dark bool) {
	p.t.Helper()
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	p.do(chromedp.EmulateViewport(width, height))
	p.emulate(emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
}

// screenshot saves a screenshot if SEATKEEPER_SCREENSHOTS names a directory.
func (p *page) screenshot(name string) {
	p.t.Helper()
	dir := os.Getenv("SEATKEEPER_SCREENSHOTS")
	if dir == "" {
		return
	}
	data, err := chromedp.Run(p.ctx, chromedp.FullScreenshot(100))
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name+".png"), data, 0o644)
	}
	if err != nil {
		p.t.Error(err)
	}
}
