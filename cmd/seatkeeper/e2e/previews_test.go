//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

// entry returns the entry of a license.
func entry(feature, version string, count int, terms ...string) string {
	return fmt.Sprintf("feature: %s\nversion: %s\ncount: %d\nexpiry: never\nserial: %[1]s-%[2]s\nprofile: lifespan 1h grace 15s\n", feature, version, count) + strings.Join(terms, "")
}

const endAtExpiry = "#@end-at-expiry: yes\n"

func TestManualsScriptPlansAndAppliesADirectory(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	blocks := shellBlocks(sectionOf(t, "docs/administer/previews.md", "Apply a directory"))
	plan, apply, _ := strings.Cut(strings.TrimSpace(blocks[1]), "\n")
	dir := t.TempDir()
	write := func(name string, data []byte) {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(filepath.Join(dir, "licenses"), 0o700); err != nil {
		t.Fatal(err)
	}
	write("settings.sh", []byte(blocks[0]))
	write("licenses/a.lic", readAll(t, s.signFeatures(t, "a", entry("mesh", "1", 2))))
	write("licenses/b.lic", readAll(t, s.signFeatures(t, "b", entry("solver", "1", 2))))
	write("policy.yaml", []byte("# ask Mia\nreserve: [{feature: cad, user: ann, seats: 1}]\n"))
	write("products.csv", []byte("product,features,seats,price,vendor\nDesign,solver,2,4000,"+s.Vendor.Name+"\n"))

	run := func(role, command string, want int) string {
		t.Helper()
		cmd := exec.Command("sh", "-c", command)
		cmd.Dir, cmd.Env = dir, append(dev.WithoutSettings(os.Environ()), "PATH="+filepath.Dir(programUnderTest(t))+":"+os.Getenv("PATH"))
		for name, value := range s.envWithRole(t, role) {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != want {
			t.Fatalf("%s as %s: exit code %d, want %d\n%s", command, role, code, want, out)
		}
		return string(out)
	}
	wantWords(t, "the plan", run("viewer", plan, cli.ExitDiffers), "license a of tenant default would be installed", "+ feature: solver", "+ 1 seat of cad is reserved", "1 added")
	run("viewer", apply, cli.ExitNotAllowed)
	run("viewer", plan, cli.ExitDiffers)
	run("manager", apply, cli.ExitOK)
	run("viewer", plan, cli.ExitOK)
	wantWords(t, "the second run", run("manager", apply+" --exit-code", cli.ExitOK),
		"license b of tenant default is already installed; unchanged", "(version 1); unchanged", "1 unchanged")
	waitForChanges(t, s.adminEnv(), "SUBJECT", []string{"sample-1", "a", "b"}, "--kind", "license")

	write("policy.yaml", []byte("# ask Kim\nreserve: [{feature: cad, user: ann, seats: 1}]\n"))
	wantWords(t, "the plan", run("viewer", plan, cli.ExitDiffers), "the comments or the layout differ")
	write("licenses/d.lic", readAll(t, s.signFeatures(t, "b", entry("solver", "1", 1))))
	wantWords(t, "two files of one license", run("manager", apply, cli.ExitUsage), "licenses/b.lic and licenses/d.lic are different files")
	write("licenses/d.lic", []byte("damaged"))
	write("licenses/e.lic", readAll(t, s.signFeatures(t, "c", entry("render", "1", 2))))
	wantWords(t, "a damaged file", run("manager", apply, cli.ExitNotAllowed), "licenses/d.lic was not applied")
	s.expect(t, cli.ExitOK, "license list", "render")
}

func TestDryRunOfEachCommandShowsTheChangeAndMakesNone(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	s.applyLicense(t, "m", entry("mesh", "1", 2, endAtExpiry))
	s.checkout(t, "mesh", "ann", "ws1")
	s.mustSucceed(t, "price", "set", "cad", "100")
	s.mustSucceed(t, "price", "import", writeTempFile(t, "products.csv", "product,features,seats,price\nMesher,mesh,2,40\n"))
	ann := s.newToken(t, "--role", "client", "--user", "ann")
	s.mustSucceed(t, "booking", "create", "job", "cad", "--for", "1h")
	policy := writeTempFile(t, "policy.yaml", "reserve: [{feature: cad, user: ann, seats: 1}]\n")
	before := listChanges(t, s.adminEnv(), "KIND ACTION SUBJECT")

	for command, text := range map[string]string{
		"license remove m": "1 running program loses its seat at its next heartbeat\n    ann on ws1: 1 seat of mesh",
		"license apply --replace " + s.signFeatures(t, "m", entry("other", "1", 2)): "ann on ws1: 1 seat of mesh",
		"license trust " + newKeyPair(t, "other").public:                            "+ the cluster accepts licenses that are signed with other+",
		"license untrust " + s.Vendor.VerifierKey:                                   "- the cluster accepts",
		"policy apply " + policy:                                                    "+ 1 seat of cad is reserved for user ann",
		"price set cad 200":                                                         "cost 200.00 today",
		"price set Mesher 50":                                                       "costs 50.00",
		"price remove cad":                                                          "have no price",
		"price remove-product Mesher":                                               "is left out of reports",
		"kill --user ann":                                                           "1 running program loses its seat",
		"kill --requeue --user ann":                                                 "does not come back if it lacks reacquire or runs with --on-lost term",
		"kill --requeue --booking job":                                              "Booking job gives up 1 seat",
		"token revoke " + idOfToken(ann):                                            "ann on ws1: 1 seat of mesh",
		"token revoke --user ann":                                                   "- access token " + idOfToken(ann),
		"token revoke --all --tenant default":                                       "if it uses a revoked token",
	} {
		s.expect(t, cli.ExitOK, command+" --dry-run", text)
		if out := s.expect(t, cli.ExitDiffers, command+" --dry-run --exit-code --json"); !regexp.MustCompile(`"preview": {\s+"unchanged": false`).MatchString(out) {
			t.Errorf("%s: the JSON does not say that something differs:\n%s", command, out)
		}
	}
	s.expect(t, cli.ExitOK, "policy check "+policy, "compared with the active policy:\n+ 1 seat of cad is reserved")
	s.expect(t, cli.ExitOK, "price set cad 100 --exit-code", "unchanged")
	waitForChanges(t, s.adminEnv(), "KIND ACTION SUBJECT", before)
	s.waitInUse(t, "mesh", 1)

	leaked := strings.TrimSpace(s.mustSucceed(t, "connection-string", "--new-token", "--user", "bob"))
	if code, _, stderr := s.cli(t, "token", "revoke", leaked); code != cli.ExitUsage || !regexp.MustCompile("token revoke [0-9a-f]{16}`").MatchString(stderr) {
		t.Errorf("a connection string instead of an ID: exit code %d, %s", code, stderr)
	}
}

func TestDashboardShowsTheEffectOfAChangeFirst(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	p := openBrowser(t)
	s := startCluster(t, withNodes(1), withFeatures(sampleFeature("cad", 2, longTTLProfile)))
	defer p.leave()
	file := func(id, entries string) string { return string(readAll(t, s.signFeatures(t, id, entries))) }
	s.applyLicenseFile(t, s.signFeatures(t, "m", entry("mesh", "1", 5)))
	s.applyLicenseFile(t, s.signFeatures(t, "r", entry("render", "1", 5, endAtExpiry, "share: user+host max 4\n")))
	for _, user := range []string{"ann", "bob", "eve"} {
		s.checkout(t, "mesh", user, "ws")
	}
	s.checkout(t, "render", "kim", "ws")
	s.checkout(t, "render", "kim", "ws")
	p.do(chromedp.Navigate(s.url(s.Nodes[0]) + "/ui/"))
	p.signIn(s.adminToken, "admin")

	p.run("a smaller license, which someone else replaces meanwhile", func(t *testing.T) {
		p.dropFile(file("m", entry("mesh", "1", 1)))
		p.waitForText("#apply [data-outcome=above_count] .warning", "2 running programs keep their seats above the licensed count")
		p.checkAccessibility("dialog-impacts")
		p.screenshot("dialog-impacts")
		p.stopFollowing()
		s.applyLicenseFile(t, "--replace", s.signFeatures(t, "m", entry("mesh", "1", 9)))
		p.press("Replace license")
		p.waitForText("#apply .error", "confirm again")
		p.waitForText(`#apply [data-label="Without the file"]`, "9 seats")
		p.press("Cancel")
		if total := s.pool(t, "mesh").Total; total != 9 {
			t.Errorf("mesh has %d seats, want 9", total)
		}
	})
	p.run("a license that ends its programs", func(*testing.T) {
		p.press("Remove license r")
		p.waitForText("#remove [data-outcome=loses_seat]", "2 running programs lose their seats")
		p.waitForText("#remove .affected", "kim")
		p.screenshot("dialog-remove-license")
		p.press("Cancel")
	})
	p.run("a shared seat", func(*testing.T) {
		p.open("leases?feature=render")
		p.waitForCount("main tbody tr", "", 2)
		p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)))
		p.waitForText("#kill", "2 running programs lose their seats")
		p.waitForText("#kill", "The seat is freed immediately")
		p.press("Cancel")
	})
	p.run("a requeue", func(t *testing.T) {
		p.do(chromedp.Click(chromedp.CSS(`tbody tr button.kill`)))
		p.waitForText("#kill [data-outcome=loses_seat]", "2 running programs")
		p.do(chromedp.Click(chromedp.ID("requeue")))
		p.waitForText("#kill [data-outcome=requeued]", "wait to get them back")
		p.waitForCount("#kill [data-outcome=loses_seat]", "", 0)
		p.checkAccessibility("dialog-requeue")
		p.screenshot("dialog-requeue")
		p.press("Requeue from kim")
		p.waitForText("#said", "Requeued render from kim")
		s.waitInUse(t, "render", 0)
		s.expect(t, cli.ExitOK, "changes", "requeued")
	})
	p.run("a repeated rule", func(t *testing.T) {
		const rule = "  - {feature: cad, user: ann, seats: 1}\n"
		s.mustSucceed(t, "policy", "apply", writeTempFile(t, "policy.yaml", "reserve:\n"+rule))
		p.open("policy")
		p.press("Edit")
		p.waitForText("#policy-check", "The policy is valid")
		p.fill("policy-text", "reserve:\n"+rule+rule)
		p.press("Apply…")
		p.waitForText("#apply [data-level=ok]", "1 seat of cad is reserved for user ann")
		p.confirmDialog("apply")
	})
	p.run("prices", func(t *testing.T) {
		s.mustSucceed(t, "price", "set", "mesh", "40")
		s.applyLicenseFile(t, s.signFeatures(t, "m2", entry("mesh", "2", 5)))
		s.mustSucceed(t, "price", "import", writeTempFile(t, "products.csv", "product,features,seats,price\nStudio,cad render,2,70\n"))
		p.open("renewal")
		p.press("Remove the price of mesh")
		p.waitForText("#remove", "mesh 1 from "+s.Vendor.Name+" have no price")
		p.waitForText("#remove", "mesh 2 from "+s.Vendor.Name+" have no price")
		p.press("Cancel")

		const product = `[aria-label^="Annual price per seat of Studio"]`
		p.waitFor("no button that removes a product's price", fmt.Sprintf(`getComputedStyle(document.querySelector(%q).parentNode.querySelector('button')).visibility === 'hidden'`, product))
		for field, text := range map[string]string{product: "Set the price of Studio", `[aria-label^="Annual price per seat of mesh"][aria-label*=" 2"]`: "Set the price of mesh 2"} {
			p.do(chromedp.SendKeys(chromedp.CSS(field), kb.End+"5"+kb.Enter))
			p.waitForText("#said", text)
		}
		s.expect(t, cli.ExitOK, "price products", "705")
		s.expect(t, cli.ExitOK, "price list", "405", "40.00")
	})
}
