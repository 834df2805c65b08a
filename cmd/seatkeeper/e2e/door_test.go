//go:build linux

package e2e

import (
	"errors"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// The cluster requires access tokens. If a user enters an invalid or expired token, the sign-in dialog says what to do.
func TestDashboardSignInExplainsRejectedTokens(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startStory(t, sampleFeature("cad", 3, longTTLProfile))
	defer p.leave()
	at := s.follower(t)
	_, admin, _ := s.cli(t, "acl", "bootstrap")
	create := func(args ...string) string {
		t.Helper()
		code, out, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": s.Address(), "SEATKEEPER_TOKEN": strings.TrimSpace(admin)}, append([]string{"token", "create"}, args...)...)
		if code != 0 {
			t.Fatal(stderr)
		}
		return strings.TrimSpace(out)
	}
	short, viewer := create("--role", "viewer", "--expires-in", "1s"), create("--role", "viewer")
	eventually(t, "the token to expire", func() error {
		if code, _, stderr := run(t, map[string]string{"SEATKEEPER_ADDR": s.Address(), "SEATKEEPER_TOKEN": short}, "leases"); code == 0 || !strings.Contains(stderr, "expired") {
			return errors.New(stderr)
		}
		return nil
	})
	p.setDisplay(1360, 900, false)
	p.do(chromedp.Navigate("http://"+at.API+"/ui/"), chromedp.WaitVisible(chromedp.ID("door")))
	p.screenshot("door-light")
	enter := func(text string) {
		t.Helper()
		p.do(typeInto("token", text), chromedp.Click(chromedp.CSS("#door button.main")))
	}
	for _, c := range []struct{ text, want, do string }{
		{"letmein", "is not a valid access token", "Paste the complete token"},
		{short, "has expired", "ask an administrator to create a new one"},
	} {
		enter(c.text)
		p.waitForText("#door .error", c.want)
		p.waitForText("#door .error", c.do)
		if shown := p.visibleText(); strings.Contains(shown, c.text) {
			t.Errorf("the page shows what was typed: %s", shown)
		}
	}
	p.setDisplay(1360, 900, true)
	p.screenshot("door-refused-dark")
	p.setDisplay(1360, 900, false)
	enter(viewer)
	p.waitForText("#link", "Live")
}
