//go:build linux

package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/rpc/console"
)

// fullBrowsers are the names of the Chromium binary, in order of preference.
var fullBrowsers = []string{"chromium", "chromium-browser", "google-chrome", "chrome"}

// headlessShell has Chromium's engine without its windows, and needs half the CPU time. The path bypasses Debian's script,
// because only the process that a test starts is killed with that test.
const headlessShell = "/usr/lib/chromium/chromium-headless-shell"

// page is one tab of a real browser. Any message in its console, including a Content Security Policy violation, fails the test.
type page struct {
	t   *testing.T
	ctx context.Context

	mu              sync.Mutex
	consoleMessages []string
	downAddress     string // the address of a node that is down; network errors for it are expected
	left            bool   // the test has left the page, which cuts off the page's requests
}

// openBrowser opens a tab, or skips the test where there is no browser. The browser accepts the CA of any test cluster.
func openBrowser(t *testing.T) *page {
	t.Helper()
	return startBrowser(t, append([]string{headlessShell}, fullBrowsers...))
}

// openFullBrowser is like openBrowser, but does not use the headless shell, which never hides a tab.
func openFullBrowser(t *testing.T) *page {
	t.Helper()
	return startBrowser(t, fullBrowsers)
}

// startBrowser opens a tab in the first of the programs that is installed.
func startBrowser(t *testing.T, programs []string) *page {
	t.Helper()
	var binary string
	for _, name := range programs {
		if path, err := exec.LookPath(name); err == nil {
			binary = path
			break
		}
	}
	if binary == "" {
		t.Skip("no Chromium found: apt-get install chromium")
	}
	alloc, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(binary), chromedp.ModifyCmdFunc(keepNormalPriority), chromedp.NoSandbox,
		chromedp.IgnoreCertErrors, chromedp.WindowSize(1360, 900), chromedp.Flag("lang", "en"),
		// Otherwise, Chromium contacts Google's servers for updates and autofill, despite the default options.
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost"))...)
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

// keepNormalPriority keeps a browser that runs as root from raising its own priority, with which it would starve the nodes.
func keepNormalPriority(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // as chromedp does by default
	if setpriv, err := exec.LookPath("setpriv"); err == nil && os.Geteuid() == 0 {
		cmd.Args = append([]string{setpriv, "--bounding-set=-sys_nice", cmd.Path}, cmd.Args[1:]...)
		cmd.Path = setpriv
	}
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

// allowNetworkErrors ignores the errors that the browser logs for failed requests to the node at an address. That
// lasts until the test ends, because the browser can log such an error after the node has returned. All other console
// messages still fail the test.
func (p *page) allowNetworkErrors(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.downAddress = address
}

// isExpectedNetworkError reports whether a console entry is the browser's own error for a request to the node that
// is down, or for a request that the test has cut off.
func (p *page) isExpectedNetworkError(e *log.Entry) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if e.Source != log.EntrySourceNetwork || !strings.HasPrefix(e.Text, "Failed to load resource: net::ERR_") {
		return false
	}
	if p.left {
		return true
	}
	at, err := url.Parse(e.URL)
	return err == nil && p.downAddress != "" && at.Host == p.downAddress && (at.Path == "/ui/events" || at.Path == "/ui/icon.svg" || strings.HasPrefix(at.Path, "/v1/"))
}

// leave navigates away, so that the page stops sending requests before its servers stop.
func (p *page) leave() {
	p.mu.Lock()
	p.left = true
	p.mu.Unlock()
	const withoutAsking = `void (BeforeUnloadEvent.prototype.preventDefault = () => {})` // a failed test may leave unsaved input
	_ = chromedp.Do(p.ctx, chromedp.Evaluate[chromedp.Void](withoutAsking), chromedp.Navigate("about:blank"))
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

// waitFor waits until an expression is true in a page that has finished loading. After a click on a link, the expression
// could otherwise be true of the first part of the new page, and the next check would see an incomplete page.
func (p *page) waitFor(what, expression string) {
	p.t.Helper()
	err := cli.WaitFor(p.t.Context(), what, waitTimeout, func(ctx context.Context) error {
		ok, err := chromedp.Run(p.ctx, chromedp.Evaluate[bool](`document.readyState === 'complete' && Boolean(`+expression+`)`))
		if err == nil && !ok {
			err = fmt.Errorf("the page is loading, or this expression is false: %s", expression)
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

// screenshot saves a picture of the whole page if SEATKEEPER_SCREENSHOTS names a directory.
func (p *page) screenshot(name string) {
	p.t.Helper()
	p.savePicture(name, chromedp.FullScreenshot(100))
}

// screenshotOfWindow is like screenshot, but saves only what is visible without scrolling.
func (p *page) screenshotOfWindow(name string) {
	p.t.Helper()
	p.savePicture(name, chromedp.CaptureScreenshot())
}

func (p *page) savePicture(name string, capture chromedp.Action[[]byte]) {
	p.t.Helper()
	dir := os.Getenv("SEATKEEPER_SCREENSHOTS")
	if dir == "" {
		return
	}
	// Wait until the page stops growing as its charts load, because a screenshot omits anything that is added during the capture.
	p.await(`new Promise((done) => {
		let timer;
		new ResizeObserver(() => { clearTimeout(timer); timer = setTimeout(() => done(''), 2000); }).observe(document.body);
	})`)
	data, err := chromedp.Run(p.ctx, capture)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name+".png"), data, 0o644)
	}
	if err != nil {
		p.t.Error(err)
	}
}

// run runs a subtest on this page.
func (p *page) run(name string, test func(t *testing.T)) {
	parent := p.t
	defer func() { p.t = parent }()
	parent.Run(name, func(t *testing.T) { p.t = t; test(t) })
}

// script runs statements in the page.
func (p *page) script(format string, args ...any) {
	p.t.Helper()
	eval[bool](p, "{"+fmt.Sprintf(format, args...)+"}; true")
}

// await evaluates an expression that returns a promise of a string, and returns that string.
func (p *page) await(expression string) string {
	p.t.Helper()
	text, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](expression, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatal(err)
	}
	return text
}

// open navigates to a section of the dashboard and waits until its data has loaded.
func (p *page) open(section string) {
	p.t.Helper()
	p.script(`location.hash = %q`, section)
	p.waitFor(section, `document.querySelector('nav a[aria-current]')?.hash === location.hash &&
		!document.querySelector('[aria-busy]') && !document.body.innerText.includes('Loading…')`)
}

// press clicks the first visible button or link whose name starts with the given text. If a dialog is open, press
// searches only that dialog.
func (p *page) press(name string) {
	p.t.Helper()
	p.waitFor("the button "+name, fmt.Sprintf(`[...(document.querySelector('dialog[open]') ?? document).querySelectorAll('button, a, summary')]
		.some((e) => (e.ariaLabel ?? e.textContent).startsWith(%q) && e.checkVisibility() && !e.disabled && (e.click(), true))`, name))
}

// fill sets the value of a form field, as if the user had pasted or selected it.
func (p *page) fill(id, value string) {
	p.t.Helper()
	p.waitFor("the field "+id, fmt.Sprintf(`((f, value) => f?.checkVisibility() && (f.value = value, f.value === value) &&
		f.dispatchEvent(new Event(f.options ? 'change' : 'input')))(document.getElementById(%q), %s)`, id, quoteJS(value)))
}

// confirmDialog submits a dialog and waits until it closes. It submits again after a failure, because on a busy machine
// the cluster can briefly have no leader.
func (p *page) confirmDialog(id string) {
	p.t.Helper()
	p.waitFor("the dialog to close", fmt.Sprintf(`((yes) => (yes?.click(), !yes))(document.querySelector('#%s[open] [type=submit]'))`, id))
}

// waitForCount waits until exactly want elements match the selector and contain the text, including collapsed elements.
func (p *page) waitForCount(selector, text string, want int) {
	p.t.Helper()
	p.waitFor(fmt.Sprintf("%d times %q in %s", want, text, selector),
		fmt.Sprintf(`[...document.querySelectorAll(%q)].filter((e) => e.textContent.includes(%q)).length === %d`, selector, text, want))
}

// download presses "Download CSV" and returns the file's contents instead of saving it.
func (p *page) download() string {
	p.t.Helper()
	return p.downloadWith("Download CSV")
}

// downloadWith presses a button, and returns the file that it saves.
func (p *page) downloadWith(button string) string {
	p.t.Helper()
	p.script(`window.saved = null; URL.createObjectURL = (blob) => { window.saved = blob; return null; }`)
	p.press(button)
	p.waitFor("a file", `window.saved`)
	return p.await(`window.saved.text()`)
}

func (p *page) emulate(media emulation.SetEmulatedMediaParams) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, media); err != nil {
		p.t.Fatal(err)
	}
}

func (p *page) setTimeZone(name string) {
	p.t.Helper()
	if _, err := chromedp.Call(p.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: name}); err != nil {
		p.t.Fatal(err)
	}
}

// print prints the page to a PDF and returns the number of pages. It saves the PDF if SEATKEEPER_SCREENSHOTS names a directory.
func (p *page) print(name string) int {
	p.t.Helper()
	pdf, err := chromedp.Run(p.ctx, chromedp.PrintToPDF())
	if dir := os.Getenv("SEATKEEPER_SCREENSHOTS"); err == nil && dir != "" {
		err = os.WriteFile(filepath.Join(dir, name+".pdf"), pdf, 0o644)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return bytes.Count(pdf, []byte("/MediaBox"))
}

// checkAccessibility takes a screenshot, runs axe-core on the page, and fails the test if there are violations.
func (p *page) checkAccessibility(name string) {
	p.screenshot(name)
	p.run("axe "+name, func(t *testing.T) {
		if !eval[bool](p, `'axe' in window`) {
			source, err := os.ReadFile("../../../tools/web/node_modules/axe-core/axe.min.js")
			if err != nil {
				t.Skip("axe-core is missing: make test-e2e installs it")
			}
			p.script("%s\n", source)
		}
		if found := p.await(`axe.run({ preload: false, resultTypes: ['violations'] }).then((r) =>
			r.violations.map((v) => v.id + ' at ' + v.nodes[0].target + ': ' + v.nodes[0].failureSummary).join('\n'))`); found != "" {
			t.Error(found)
		}
	})
}

// openDashboard loads a node's dashboard with a URL fragment, and signs in with the admin token unless the browser already has
// an access token for that node. It returns the dashboard's URL without the fragment.
func (p *page) openDashboard(s *testCluster, n *dev.Node, fragment string) string {
	p.t.Helper()
	ui := s.url(n) + console.Path
	p.do(chromedp.Navigate(ui + fragment))
	if !eval[bool](p, `Boolean(localStorage.getItem('seatkeeper-token'))`) {
		p.signIn(s.adminToken, "admin")
	}
	return ui
}

// signIn enters an access token in the sign-in dialog, and waits until the dashboard shows its role.
func (p *page) signIn(token, role string) {
	p.t.Helper()
	p.fill("token", token)
	p.press("Sign in")
	p.waitForText("#source", "signed in as "+role)
}
