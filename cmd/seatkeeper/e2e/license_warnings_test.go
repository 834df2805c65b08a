//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"testing"

	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/cli"
	"github.com/seatkeeper/seatkeeper/cmd/seatkeeper/internal/dev"
)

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

// A replacement license locks out deployed programs if it lacks the vendor's old key or the binding to the cluster. Both "license
// sign" and "license apply" warn about that, and on a terminal the user can decline.
func TestReplacementLicenseThatLocksOutProgramsCausesWarnings(t *testing.T) {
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
