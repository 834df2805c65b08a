//go:build linux

package e2e

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/config"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/license"
	"github.com/seatkeeper/seatkeeper/rpc/client"
)

// buildAgainstRelease builds a program from testdata with the SDK of a release.
func buildAgainstRelease(t *testing.T, commit, name string) string {
	t.Helper()
	source, program := releasedSource(t, commit), filepath.Join(t.TempDir(), name)
	if err := os.CopyFS(filepath.Join(source, name), os.DirFS("testdata/"+name)); err != nil {
		t.Fatal(err)
	}
	goBuild(t, source, "-o", program, "./"+name)
	return program
}

type keyPair struct{ signerFile, public string }

func newKeyPair(t *testing.T, vendor string) keyPair {
	signer, public, err := license.GenerateKey(vendor)
	if err != nil {
		t.Fatal(err)
	}
	return keyPair{writeTempFile(t, "signer.key", signer), public}
}

// customer is a cluster with TLS and authentication, of which programs can reach only one follower.
type customer struct {
	*secureStory
	adminEnv, programEnv map[string]string
	licenseRequestFile   string
	releasedPrograms     map[string]string // the path of a program, by the commit of its SDK
}

func startCustomer(t *testing.T, trusted ...string) *customer {
	c := &customer{releasedPrograms: map[string]string{}}
	c.secureStory = startSecure(t, func(cfg *config.Config) { cfg.TrustedKeys = trusted })
	leader := c.waitForLeader(c.clientEnv("ann", ""))
	token, _ := c.cli(0, c.clientEnv("ann", ""), "acl", "bootstrap")
	c.adminEnv = c.clientEnv("ann", strings.TrimSpace(token))
	token, _ = c.cli(0, c.adminEnv, "token", "create", "--role", "client")
	c.programEnv = c.clientEnv("ann", strings.TrimSpace(token))
	c.programEnv["SEATKEEPER_ADDR"] = "https://" + c.Nodes[slices.IndexFunc(c.Nodes, func(n *dev.Node) bool { return n != leader })].API
	c.programEnv["SEATKEEPER_FORWARD"], c.programEnv["XDG_CONFIG_HOME"] = "true", t.TempDir()
	eventually(t, "the cluster's key", func() error {
		code, out, stderr := run(t, c.adminEnv, "license", "request")
		if c.licenseRequestFile = writeTempFile(t, "request.txt", out); code != 0 {
			return errors.New(stderr)
		}
		return nil
	})
	return c
}

// sign signs a license and returns the name of its file. The license is bound to the cluster unless its ID is "trial". The text
// argument follows the required lines of the header.
func (c *customer) sign(id string, day int, text string, keys ...keyPair) string {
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
	c.cli(0, nil, args...)
	return document + ".lic"
}

func (c *customer) apply(want int, file string, words ...string) {
	c.t.Helper()
	out, stderr := c.cli(want, c.adminEnv, "license", "apply", "--replace", file)
	wantWords(c.t, "license apply", out+stderr, words...)
}

// checkout acts as a program that is built with the current SDK. The seat is held until the test ends.
func (c *customer) checkout(key keyPair, more ...client.Option) (*client.Lease, error) {
	cfg := client.Config{Addresses: []string{c.programEnv["SEATKEEPER_ADDR"]}, Forward: true, Token: c.programEnv["SEATKEEPER_TOKEN"], CACert: c.programEnv["SEATKEEPER_CACERT"],
		ClientCert: c.programEnv["SEATKEEPER_CLIENT_CERT"], ClientKey: c.programEnv["SEATKEEPER_CLIENT_KEY"],
		VendorKeys: []string{key.public}, MarkFile: filepath.Join(c.t.TempDir(), "marks"), CheckInterval: time.Second}
	l, err := client.Checkout(c.t.Context(), "draw", client.WithConfig(cfg), client.WithSession(client.SessionConfig{BorrowFolder: c.t.TempDir()}), client.Options(more...))
	if err == nil {
		c.t.Cleanup(func() { _ = l.Close() })
	}
	return l, err
}

// wantCheckout checks out a seat. The want argument is the expected license ID, or the expected error reason.
func (c *customer) wantCheckout(want string, key keyPair, more ...client.Option) *client.Lease {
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

// wantReleasedCheckouts is like wantCheckout, for programs that were built with the released SDKs and exit immediately.
func (c *customer) wantReleasedCheckouts(want string, key keyPair) {
	c.t.Helper()
	for commit, program := range c.releasedPrograms {
		cmd := exec.CommandContext(c.t.Context(), program, "draw", key.public)
		cmd.Env = dev.WithoutSettings(os.Environ())
		for name, value := range c.programEnv {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
			c.t.Fatalf("a program of release %.7s got %s, want %s (%v)", commit, out, want, err)
		}
	}
}

func TestProgramsFollowLicenseLifecycleFromTrialToRevocation(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	acme, rotated, zeta := newKeyPair(t, "acme"), newKeyPair(t, "acme"), newKeyPair(t, "zeta")
	c := startCustomer(t, acme.public, zeta.public)
	for _, commit := range sdkReleases {
		c.releasedPrograms[commit] = buildAgainstRelease(t, commit, "shippedprogram")
	}
	entry := func(serial, variant string, count int, expiry, more string) string {
		if variant != "trial" {
			more += "\nborrow: 168h" // with this term, the paid pool sorts after the trial's pool
		}
		return fmt.Sprintf("\nfeature: draw\nversion: 1.0\ncount: %d\nexpiry: %s\nserial: %s\nshare: none\nvariant: %s\nend-at-expiry: yes\n%s", count, expiry, serial, variant, more)
	}
	pro, bound := client.WithVariant("pro"), client.WithConfig(client.Config{RequireBound: true})

	// A second vendor sells a feature of the same name.
	c.apply(0, c.sign("zeta-1", 1, entry("z", "pro", 1, "never", "linger: 30m"), zeta))
	c.wantCheckout("not_genuine", acme)
	if free, _ := c.cli(0, c.adminEnv, "free", "draw"); free != "1\n" {
		t.Errorf("the failed start left the other vendor's seat in use: free prints %q", free)
	}
	c.apply(0, c.sign("trial", 1, entry("t", "trial", 5, "2099-01-31", ""), acme))
	trial := c.wantCheckout("trial", acme)
	c.wantReleasedCheckouts("trial", acme)
	c.wantCheckout("not_genuine", acme, bound)
	c.wantCheckout("no_feature", acme, pro)
	other := c.wantCheckout("zeta-1", zeta)
	c.wantCheckout("no_seats", zeta)

	// The customer buys two seats, and leaves the trial installed.
	purchase := c.sign("order", 2, entry("o", "pro", 2, "2099-06-30", "#@attribute: CORES=8"), acme)
	c.apply(0, purchase)
	c.wantReleasedCheckouts("order", acme)
	running := c.wantCheckout("order", acme)
	if cores := running.License().Attributes.Get("cores"); cores != "8" {
		t.Errorf("the signed limit on cores is %q", cores)
	}
	second := c.wantCheckout("order", acme, bound)
	c.wantCheckout("no_seats", acme, pro)
	c.cli(0, c.adminEnv, "license", "remove", "trial")
	waitForLicenseExpired(t, trial)

	// The customer adds a seat, and later renews all seats in one file.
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

	// A downgrade that is marked as final revokes the lease that it no longer covers, and cannot be undone.
	downgrade := "final: yes\n" + entry("o", "pro", 2, "2100-06-30", "supersedes: draw")
	c.apply(0, c.sign("order", 5, downgrade, acme))
	waitForLicenseExpired(t, third)
	if err := cmp.Or(second.Close(), running.Session().Renew(t.Context())); err != nil || !running.Valid() {
		t.Fatalf("a licensed program lost its seat: %v", err)
	}
	c.wantReleasedCheckouts("order", acme)
	c.apply(cli.ExitNotAllowed, renewal, "final")
	c.apply(cli.ExitNotAllowed, addition, "final")

	// The vendor rotates its key. The customer's configuration stays the same, and the seats count once.
	c.wantCheckout("not_genuine", rotated)
	c.cli(0, c.adminEnv, "license", "apply", c.sign("order", 5, downgrade, acme, rotated))
	c.wantReleasedCheckouts("order", acme)
	c.wantReleasedCheckouts("order", rotated)
	c.wantCheckout("order", rotated)
	c.wantCheckout("no_seats", acme)

	// The vendor revokes the license. A restart of all nodes does not make the cluster forget that.
	c.apply(0, c.sign("order", 6, "final: yes\nrevoked: yes", acme, rotated), "revoked by acme on 2026-01-06")
	waitForLicenseExpired(t, running)
	if err := other.Session().Renew(t.Context()); err != nil || !other.Valid() {
		t.Errorf("the other vendor's program lost its seat: %v", err)
	}
	if err := cmp.Or(c.Stop(), c.Start()); err != nil {
		t.Fatal(err)
	}
	c.waitForLeader(c.adminEnv)
	c.apply(cli.ExitNotAllowed, c.sign("order", 5, downgrade, acme), "revoked")
	c.wantCheckout("not_genuine", acme)
	_, note := c.cli(0, c.adminEnv, "license", "list")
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
