//go:build linux

package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// A licensee is a vendor's customer. Its programs can reach only one follower of its cluster.
type licensee struct {
	*testCluster
	t                  *testing.T
	reachable          *dev.Node
	programEnv         map[string]string
	licenseRequestFile string
	releasedProgram    string // the path of a program that was built with the SDK of the last release
}

func newLicensee(t *testing.T, trustedKeys ...string) *licensee {
	s := startCluster(t, withConfig(func(c *config.Config) { c.TrustedKeys = trustedKeys }))
	c := &licensee{testCluster: s, t: t, reachable: s.follower(t)}
	c.programEnv = s.clientEnv(c.reachable)
	c.programEnv["SEATKEEPER_FORWARD"], c.programEnv["XDG_CONFIG_HOME"] = "true", t.TempDir()
	eventually(t, "the cluster's key", func() error {
		code, out, stderr := run(t, c.adminEnv(), "license", "request")
		if c.licenseRequestFile = writeTempFile(t, "request.txt", out); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	return c
}

// sign signs a license and returns the name of its file. The license is bound to the cluster unless its ID is "trial". The text
// argument is appended to the license's required header lines.
func (c *licensee) sign(id string, day int, text string, keys ...keyPair) string {
	c.t.Helper()
	vendor, _ := license.VendorOf(keys[0].public)
	document := writeTempFile(c.t, id+".txt", fmt.Sprintf("seatkeeper-license/1\nlicense: %s\nvendor: %s\ntenant: default\ncluster: any\nissued: 2026-01-%02d\n%s\n", id, vendor, day, text))
	args := []string{"license", "sign", document, "--out", document + ".lic"}
	if id != "trial" {
		args = append(args, "--for", c.licenseRequestFile)
	}
	for _, k := range keys {
		args = append(args, "--key", k.signerFile)
	}
	runExpecting(c.t, 0, nil, args...)
	return document + ".lic"
}

func (c *licensee) apply(want int, file string, words ...string) {
	c.t.Helper()
	out, stderr := runExpecting(c.t, want, c.adminEnv(), "license", "apply", "--replace", file)
	wantWords(c.t, "license apply", out+stderr, words...)
}

// checkout acts as a program that is built with the current SDK. The seat is held until the test ends.
func (c *licensee) checkout(key keyPair, more ...client.Option) (*client.Lease, error) {
	cfg := c.sdkConfig(c.reachable)
	cfg.Forward, cfg.CheckInterval = true, time.Second
	cfg.VendorKeys, cfg.MarkFile = []string{key.public}, filepath.Join(c.t.TempDir(), "marks")
	l, err := client.Checkout(c.t.Context(), "draw", client.WithConfig(cfg), client.WithSession(client.SessionConfig{BorrowFolder: c.t.TempDir()}), client.Options(more...))
	if err == nil {
		c.t.Cleanup(func() { _ = l.Close() })
	}
	return l, err
}

// wantCheckout checks out a seat. The want argument is the expected license ID, or the expected error reason.
func (c *licensee) wantCheckout(want string, key keyPair, more ...client.Option) *client.Lease {
	c.t.Helper()
	l, err := c.checkout(key, more...)
	got := string(client.ReasonOf(err))
	if err == nil {
		got = l.License().ID
	}
	if got != want {
		c.t.Fatalf("a program got %s, want %s (%v)", got, want, err)
	}
	return l
}

// wantReleasedCheckout is like wantCheckout, for a program that was built with the released SDK and exits immediately.
func (c *licensee) wantReleasedCheckout(want string, key keyPair) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), c.releasedProgram, "draw", key.public)
	cmd.Env = append(dev.WithoutSettings(os.Environ()), environment(c.programEnv)...)
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
		c.t.Fatalf("the released program got %s, want %s (%v)", out, want, err)
	}
}

func TestProgramsObeyEachLicenseChangeFromTrialToRevocation(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	acme, rotated, zeta := newKeyPair(t, "acme"), newKeyPair(t, "acme"), newKeyPair(t, "zeta")
	c := newLicensee(t, acme.public, zeta.public)
	c.releasedProgram = buildAgainstRelease(t, "shippedprogram")
	entry := func(serial, variant string, count int, expiry, more string) string {
		if variant != "trial" {
			more += "\nborrow: 168h" // this setting only serves to sort the paid seats after the trial seats
		}
		return fmt.Sprintf("\nfeature: draw\nversion: 1.0\ncount: %d\nexpiry: %s\nserial: %s\nshare: none\nvariant: %s\nend-at-expiry: yes\n%s", count, expiry, serial, variant, more)
	}
	pro, bound := client.WithVariant("pro"), client.WithConfig(client.Config{RequireBound: true})

	// A second vendor, zeta, sells a feature with the same name as the vendor acme's feature.
	c.apply(0, c.sign("zeta-1", 1, entry("z", "pro", 1, "never", "linger: 30m"), zeta))
	c.wantCheckout("not_genuine", acme)
	if free, _ := runExpecting(t, 0, c.adminEnv(), "free", "draw"); free != "1\n" {
		t.Errorf("the failed start left the other vendor's seat in use: free prints %q", free)
	}
	c.apply(0, c.sign("trial", 1, entry("t", "trial", 5, "2099-01-31", ""), acme))
	trial := c.wantCheckout("trial", acme)
	c.wantReleasedCheckout("trial", acme)
	c.wantCheckout("not_genuine", acme, bound)
	c.wantCheckout("no_feature", acme, pro)
	other := c.wantCheckout("zeta-1", zeta)
	c.wantCheckout("no_seats", zeta)

	// The customer buys two seats, and leaves the trial installed.
	purchase := c.sign("order", 2, entry("o", "pro", 2, "2099-06-30", "#@attribute: CORES=8"), acme)
	c.apply(0, purchase)
	c.wantReleasedCheckout("order", acme)
	running := c.wantCheckout("order", acme)
	if cores := running.License().Attributes.Get("cores"); cores != "8" {
		t.Errorf("the signed limit on cores is %q", cores)
	}
	second := c.wantCheckout("order", acme, bound)
	c.wantCheckout("no_seats", acme, pro)
	runExpecting(t, 0, c.adminEnv(), "license", "remove", "trial")
	waitForLicenseExpired(t, trial)

	// The customer adds a seat, and later renews all seats with one license file.
	addition := c.sign("addition", 3, entry("a", "pro", 1, "2099-06-30", ""), acme)
	c.apply(0, addition)
	third, err := c.checkout(acme, pro)
	if err != nil {
		t.Fatal(err)
	}
	renewal := c.sign("order", 4, entry("o", "pro", 3, "2100-06-30", "supersedes: draw\n#@attribute: CORES=16"), acme)
	c.apply(0, renewal)
	eventually(t, "the running program sees the renewal", func() error {
		if l := running.License(); l.Expires.Year() != 2100 || l.Attributes.Get("CORES") != "16" {
			return fmt.Errorf("%+v", l)
		}
		return nil
	})
	c.apply(0, purchase, "replaces a newer one", "superseded entries of addition")
	c.apply(0, renewal)

	// The vendor reduces the license from three seats to two, which revokes the third lease. "final: yes" prevents the customer
	// from applying the earlier licenses again.
	downgrade := "final: yes\n" + entry("o", "pro", 2, "2100-06-30", "supersedes: draw")
	c.apply(0, c.sign("order", 5, downgrade, acme))
	waitForLicenseExpired(t, third)
	if err := cmp.Or(second.Close(), running.Session().Renew(t.Context())); err != nil || !running.Valid() {
		t.Fatalf("a licensed program lost its seat: %v", err)
	}
	c.wantReleasedCheckout("order", acme)
	c.apply(cli.ExitNotAllowed, renewal, "final")
	c.apply(0, addition, "unchanged") // it is still installed, and stays superseded
	runExpecting(t, 0, c.adminEnv(), "license", "remove", "addition")
	c.apply(cli.ExitNotAllowed, addition, "final")

	// The vendor rotates its key and signs the license with both keys. The customer's configuration needs no change, and the
	// seats are not doubled.
	c.wantCheckout("not_genuine", rotated)
	runExpecting(t, 0, c.adminEnv(), "license", "apply", c.sign("order", 5, downgrade, acme, rotated))
	c.wantReleasedCheckout("order", acme)
	c.wantReleasedCheckout("order", rotated)
	c.wantCheckout("order", rotated)
	c.wantCheckout("no_seats", acme)

	// The vendor revokes the license. A restart of all nodes does not make the cluster forget the revocation.
	c.apply(0, c.sign("order", 6, "final: yes\nrevoked: yes", acme, rotated), "revoked by acme on 2026-01-06")
	waitForLicenseExpired(t, running)
	if err := other.Session().Renew(t.Context()); err != nil || !other.Valid() {
		t.Errorf("the other vendor's program lost its seat: %v", err)
	}
	if err := cmp.Or(c.Stop(), c.Start()); err != nil {
		t.Fatal(err)
	}
	c.waitForVoters(t)
	c.apply(cli.ExitNotAllowed, c.sign("order", 5, downgrade, acme), "revoked")
	c.wantCheckout("not_genuine", acme)
	_, note := runExpecting(t, 0, c.adminEnv(), "license", "list")
	wantWords(t, "license list", note, "license order was revoked", "final")
}

func waitForLicenseExpired(t *testing.T, l *client.Lease) {
	t.Helper()
	eventually(t, "the lease to expire with its license", func() error {
		if l.Valid() || l.Reason() != lease.LicenseExpired {
			return fmt.Errorf("valid: %t, reason: %q", l.Valid(), l.Reason())
		}
		return nil
	})
}

// applyOnTerminal runs "license apply" on a terminal, types an answer, and returns the exit code.
func (c *licensee) applyOnTerminal(file, answer string) int {
	keyboard, attach := openTerminal(c.t)
	cmd := exec.CommandContext(c.t.Context(), programUnderTest(c.t), "license", "apply", "--replace", file)
	cmd.Env = append(dev.WithoutSettings(os.Environ()), environment(c.adminEnv())...)
	attach(cmd)
	cmd.Stderr = cmd.Stdin.(*os.File)
	fmt.Fprintln(keyboard, answer)
	_ = cmd.Run() // the exit code reports any failure
	return cmd.ProcessState.ExitCode()
}

// Deployed programs reject a replacement license that is no longer signed with the vendor's old key, or no longer bound to the
// cluster. Both "license sign" and "license apply" warn about such a license, and on a terminal the user can cancel.
func TestCLIWarnsIfDeployedProgramsWouldRejectANewLicense(t *testing.T) {
	t.Parallel()
	old, rotated := newKeyPair(t, "acme"), newKeyPair(t, "acme")
	c := newLicensee(t, old.public, rotated.public)
	const entry = "\nfeature: draw\nversion: 1.0\ncount: 2\nexpiry: never\nserial: s1\n"
	installed := c.sign("order", 1, entry, old, rotated)
	c.apply(0, installed)
	sign := func(day int, more ...string) (file, warnings string) {
		document := writeTempFile(t, "order.txt", fmt.Sprintf("seatkeeper-license/1\nlicense: order\nvendor: acme\ntenant: default\ncluster: any\nissued: 2026-02-%02d\nfinal: yes\n%s", day, entry))
		args := []string{"license", "sign", document, "--previous", installed, "--key", rotated.signerFile}
		signed, warnings := runExpecting(t, 0, nil, append(args, more...)...)
		return writeTempFile(t, "order.lic", signed), warnings
	}
	lockouts := []string{"is not signed with acme+", "is not bound to the cluster's key"}

	if _, warnings := sign(1, "--key", old.signerFile, "--for", c.licenseRequestFile); warnings != "" {
		t.Errorf("a correct renewal causes warnings:\n%s", warnings)
	}
	careless, warnings := sign(1)
	wantWords(t, "license sign", warnings, lockouts...)
	_, warnings = runExpecting(t, 0, c.adminEnv(), "license", "apply", "--replace", "--dry-run", careless)
	wantWords(t, "the dry run", warnings, lockouts...)

	if code := c.applyOnTerminal(careless, "no"); code != cli.ExitError1 {
		t.Errorf("exit code %d after the answer no", code)
	}
	c.wantCheckout("order", old)

	_, warnings = runExpecting(t, 0, c.adminEnv(), "license", "apply", "--replace", careless)
	wantWords(t, "license apply in a script", warnings, lockouts...)
	c.wantCheckout("not_genuine", old)
}
