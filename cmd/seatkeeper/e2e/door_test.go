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
	s := startCluster(t, withFeatures(sampleFeature("cad", 3, longTTLProfile)))
	defer p.leave()
	at := s.follower(t)
	short, viewer := s.newToken(t, "--role", "viewer", "--expires-in", "1s"), s.newToken(t, "--role", "viewer")
	eventually(t, "the token to expire", func() error {
		if code, _, stderr := run(t, s.envWithToken(short), "leases"); code == 0 || !strings.Contains(stderr, "expired") {
			return errors.New(stderr)
		}
		return nil
	})
	p.setDisplay(1360, 900, false)
	p.do(chromedp.Navigate(s.url(at)+"/ui/"), chromedp.WaitVisible(chromedp.ID("door")))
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
