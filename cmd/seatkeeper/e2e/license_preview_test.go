//go:build linux

package e2e

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// inDays returns the date that is some days from today.
func inDays(days int) string { return time.Now().UTC().AddDate(0, 0, days).Format(time.DateOnly) }

// entryText returns an entry of a license document. The kind is "feature", "package" or "suite".
func entryText(kind, name, version string, count int, more ...string) string {
	return fmt.Sprintf("\n%s: %s\nversion: %s\ncount: %d\nserial: %[2]s-%[3]s\n%[5]s\n", kind, name, version, count, strings.Join(more, "\n"))
}

// largeOrder returns a license for 40 features, and its renewal. That lacks the last feature, and has fewer seats of the one before.
func largeOrder() (order, renewal string) {
	for i := range 40 {
		name := fmt.Sprintf("tool-%02d", i)
		order += entryText("feature", name, "25", 5, "expiry: "+inDays(22))
		if count := min(5, 3*(39-i)); count > 0 {
			renewal += entryText("feature", name, "26", count, "start: "+inDays(23), "expiry: "+inDays(387))
		}
	}
	return order, renewal
}

// previewOnTerminal returns what "license apply --dry-run" prints on a terminal, with single spaces between the columns.
func (c *licensee) previewOnTerminal(file string) string {
	screen, attach := openTerminal(c.t)
	cmd := exec.CommandContext(c.t.Context(), programUnderTest(c.t), "license", "apply", "--dry-run", "-o", "wide", file)
	cmd.Env = append(dev.WithoutSettings(os.Environ()), environment(c.adminEnv())...)
	attach(cmd)
	terminal := cmd.Stdin.(*os.File)
	cmd.Stdout = terminal
	cmd.Stderr = terminal
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	terminal.Close()
	out, _ := io.ReadAll(screen) // the read fails when the program has closed the terminal
	if err := cmd.Wait(); err != nil {
		c.t.Fatalf("%v:\n%s", err, out)
	}
	return regexp.MustCompile(` +`).ReplaceAllString(string(out), " ")
}

func TestPreviewOfARenewalShowsWhatItLacks(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	acme := newKeyPair(t, "acme")
	c := newLicensee(t, acme.public)
	order, renewal := largeOrder()
	installed := c.sign("order", 1, order, acme)
	c.apply(0, installed)
	c.testCluster.checkout(t, "tool-38", "ann", "ws1")
	file := c.sign("renewal", 2, renewal, acme)
	fewer := "3 seats, version 26, until " + inDays(387)

	words := []string{fmt.Sprintf("tool-38 %s no seats fewer: %s 5 1", inDays(23), fewer),
		"not renewed: no seats", "does not renew the seats of tool-39", "only 3 of the 5 seats of tool-38"}
	t.Run("on a terminal", func(t *testing.T) { wantWords(t, "the dry run", c.previewOnTerminal(file), words...) })
	t.Run("in a pipe", func(t *testing.T) {
		table, remarks := runExpecting(t, 0, c.adminEnv(), "license", "apply", "--dry-run", file)
		wantWords(t, "the dry run", regexp.MustCompile(` +`).ReplaceAllString(table, " ")+remarks, words...)
	})
	t.Run("an unchanged file", func(t *testing.T) {
		stdout, stderr := runExpecting(t, 0, c.adminEnv(), "license", "apply", "--dry-run", installed)
		if want := "license order of tenant default is already installed; unchanged\n"; stdout+stderr != want {
			t.Errorf("the dry run prints %q, want %q", stdout+stderr, want)
		}
	})
	t.Run("in the dashboard", func(t *testing.T) {
		p := openBrowser(t)
		defer p.leave()
		p.setDisplay(1366, 768, false)
		p.do(chromedp.Navigate(c.url(c.reachable) + "/ui/"))
		p.signIn(c.newToken(t, "--role", "manager", "--tenant", "default"), "manager")
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		p.dropFile(string(text))
		for feature, after := range map[string]string{"tool-38": fewer, "tool-39": "not renewed: no seats"} {
			p.waitFor("the row of "+feature+" to be in view", fmt.Sprintf(`[...document.querySelectorAll('#apply[open] [data-label="With the file"]')].some((cell) => {
				const box = cell.getBoundingClientRect();
				const inView = cell.contains(document.elementFromPoint(box.left + box.width / 2, box.bottom - 2));
				return inView && cell.textContent.includes(%q) && cell.parentElement.textContent.includes(%q);
			})`, after, feature))
		}
		p.screenshot("dialog-renewal")
	})
}

func TestSigningWarnsOfWhatTheCustomerWouldLoseOrGain(t *testing.T) {
	t.Parallel()
	acme := newKeyPair(t, "acme")
	sign := func(id, entries string, more ...string) (file, warnings string) {
		document := fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: acme\ntenant: default\ncluster: any\nissued: %s\n%s", id, inDays(len(more)/2-1), entries)
		signed, warnings := runExpecting(t, 0, nil, append([]string{"license", "sign", writeTempFile(t, "order.txt", document), "--key", acme.signerFile}, more...)...)
		return writeTempFile(t, "order.lic", signed), warnings
	}
	installed, _ := sign("order", entryText("feature", "cad", "25", 5, "expiry: "+inDays(22), "end-at-expiry: yes")+entryText("feature", "mesh", "25", 2, "expiry: "+inDays(22)))
	renewed := func(name string, count int, more ...string) string {
		return entryText("feature", name, "26", count, append(more, "expiry: "+inDays(387))...)
	}
	topUp, _ := sign("more", entryText("feature", "cad", "24", 4, "expiry: "+inDays(150)))
	if _, warnings := sign("order", renewed("cad", 5)+renewed("mesh", 2), "--previous", installed, "--previous", topUp); strings.Count(warnings, "warning") != 1 {
		t.Errorf("a full renewal beside a later top-up has the warnings:\n%s", warnings)
	}
	onTime := "start: " + inDays(23)
	for name, c := range map[string]struct{ id, entries, want string }{
		"a full renewal":        {"order", renewed("cad", 5) + renewed("mesh", 2), ""},
		"a renewal in advance":  {"next", renewed("cad", 5, onTime) + renewed("mesh", 2, onTime), ""},
		"a superseding renewal": {"next", renewed("cad", 5, "supersedes: cad") + renewed("mesh", 2, "supersedes: mesh"), ""},
		"a coterminous top-up":  {"next", entryText("feature", "cad", "26", 1, "expiry: "+inDays(22)), ""},
		"a renewal that adds":   {"next", renewed("cad", 5) + renewed("mesh", 2), "adds to the seats of cad, mesh in license order, so the customer can use both until " + inDays(22)},
		"an omitted feature":    {"next", renewed("cad", 5, onTime), "does not renew the seats of mesh"},
		"another edition":       {"order", renewed("cad", 5, "variant: pro") + renewed("mesh", 2), "reduces cad from 5 to 0 seats (end-at-expiry)"},
		"a repeated serial":     {"next", entryText("feature", "cad", "25", 1, "expiry: "+inDays(22)), "refuses this one"},
	} {
		_, warnings := sign(c.id, c.entries, "--previous", installed)
		_, warnings, _ = strings.Cut(warnings, "license request\n") // every unbound license has this warning
		if !strings.Contains(warnings, c.want) || c.want == "" && warnings != "" {
			t.Errorf("%s has the warnings %q, want %q", name, warnings, c.want)
		}
	}
}

func TestChangeOfPlanEndsProgramsUnlessThePlansArePackages(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	acme := newKeyPair(t, "acme")
	c := newLicensee(t, acme.public)
	const terms = "expiry: never\nend-at-expiry: yes\nshare: none"
	standard := c.sign("order", 1, entryText("feature", "draw", "2026.0", 1, terms, "variant: standard"), acme)
	c.apply(0, standard)
	program := c.wantCheckout("order", acme)
	c.apply(0, c.sign("order", 2, entryText("feature", "draw", "2026.0", 1, terms, "variant: pro"), acme), "from 1 to 0 seats (end-at-expiry)")
	waitForLicenseExpired(t, program)

	hosted := entryText("feature", "draw", "2026.0", 3, "expiry: "+inDays(30), "end-at-expiry: yes", "max-lease-time: 5m", "min-checkout: 5m", "share: none")
	c.apply(0, c.sign("order", 3, hosted, acme))
	program = c.wantCheckout("order", acme)
	better := strings.ReplaceAll(fencedBlock(t, "The shop's tasks", "text"), "2027-12-31", inDays(365))
	if _, warnings := runExpecting(t, 0, c.adminEnv(), "license", "apply", "--replace", c.sign("order", 4, "\n"+better, acme)); warnings != "" {
		t.Errorf("the plan of the manual has the warnings:\n%s", warnings)
	}
	eventually(t, "the program to run under the better plan", func() error {
		if !program.Valid() || program.License().Expires.Before(time.Now().AddDate(0, 0, 300)) {
			return fmt.Errorf("valid: %t, license: %+v", program.Valid(), program.License())
		}
		return nil
	})
}

func TestStatusShowsAReservationThatATradeInHasVoided(t *testing.T) {
	t.Parallel()
	acme := newKeyPair(t, "acme")
	c := newLicensee(t, acme.public)
	c.apply(0, c.sign("order", 1, entryText("feature", "paint", "1.0", 2, "expiry: never"), acme))
	reserve := func(features ...string) {
		policy := "reserve:\n"
		for _, name := range features {
			policy += "  - {feature: " + name + ", user: owner, seats: 1}\n"
		}
		c.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", policy))
	}
	const holds = "reserved: 1 of 1 seats of paint 1.0 for user owner"
	reserve("paint")
	wantWords(t, "status", c.mustSucceed(t, "status"), holds)

	suite := entryText("suite", "studio", "1.0", 2, "component: paint", "component: sculpt", "expiry: never")
	c.apply(0, c.sign("order", 2, suite, acme), "stops protecting its seats", "reserve studio instead")
	status := c.mustSucceed(t, "status")
	wantWords(t, "status", status, "not protected: the reservation of paint 1.0 for user owner")
	if strings.Contains(status, holds) {
		t.Errorf("status still shows the reservation:\n%s", status)
	}
	reserve("paint", "studio")
	wantWords(t, "status", c.mustSucceed(t, "status"), holds)
}
