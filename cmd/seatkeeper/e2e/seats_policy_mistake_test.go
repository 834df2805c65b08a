//go:build linux

package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// In this policy, the group has mai, but the user's login name is mia.
const (
	mistakenPolicy = "groups:\n  - {name: optics, members: [mai, Otto]}\ninclude:\n  - {feature: lens, group: optics}\n"
	deniesMia      = "would deny the next checkout of 1 current holder (mia@ws1)"
)

func TestPolicyCommandsShowWhoWouldBeDeniedAndWhatChanged(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withFeatures(sampleFeature("lens", 3, longTTLProfile)))
	s.checkout(t, "lens", "mia", "ws1")
	mistaken := writeTempFile(t, "policy.yaml", mistakenPolicy)
	s.expect(t, cli.ExitOK, "policy check "+mistaken, deniesMia, "1 warning")
	s.expect(t, cli.ExitConfig, "policy check "+writeTempFile(t, "acme.opt", "RESERVE 1 lens USER mia\n"), "--from-options")
	if piped := s.expect(t, cli.ExitOK, "policy apply "+mistaken, deniesMia); piped != "policy of tenant default applied (version 1): 1 group, 1 rule\n" {
		t.Errorf("the piped output is %q", piped)
	}

	manager := s.newToken(t, "--role", "manager", "--tenant", "default")
	corrected := writeTempFile(t, "policy.yaml", strings.Replace(mistakenPolicy, "mai", "mia", 1))
	screen, attach := openTerminal(t)
	cmd := exec.CommandContext(t.Context(), programUnderTest(t), "policy", "apply", corrected, "--addr", s.url(s.follower(t)))
	cmd.Env = append(dev.WithoutSettings(os.Environ()), environment(s.envWithToken(manager))...)
	attach(cmd)
	cmd.Stdout = cmd.Stdin.(*os.File)
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(cmd.Stdout, "\x00") // marks the end of the output
	shown, _ := bufio.NewReader(screen).ReadString(0)
	wantWords(t, "the terminal", shown, "- mai is in group", "+ mia is in group", "applied (version 2)")

	eventually(t, "the record of the change", func() error {
		if rows := listChanges(t, s.adminEnv(), "DETAILS", "--token-id", idOfToken(manager)); len(rows) == 0 || !strings.Contains(rows[len(rows)-1], "+ mia is in group") {
			return fmt.Errorf("the manager's changes are %q", rows)
		}
		return nil
	})
}

func TestDashboardShowsWhoWouldBeDeniedBeforeAPolicyIsApplied(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("lens", 3, longTTLProfile)))
	defer p.leave()
	s.checkout(t, "lens", "mia", "ws1")
	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/"))
	p.signIn(s.newToken(t, "--role", "manager", "--tenant", "default"), "manager")
	p.open("policy")
	p.press("Edit")
	p.waitForText("#policy-check", "The policy is valid")
	p.fill("policy-text", mistakenPolicy)
	p.waitForText(".editor .checked", deniesMia)
	s.checkout(t, "lens", "ann", "ws2")
	p.press("Apply")
	p.waitForText("#apply .warning", "2 current holders (ann@ws2, mia@ws1)")
	p.checkLightAndDark("dialog-policy-warning")
	p.confirmDialog("apply")
}
